//! An insert node does not reach one storage node, which all others reach: it keeps its throughput, and the storage node stays in
//! sync.

use super::under_load;
use std::time::{Duration, Instant};
use tests::cluster::Layout;
use tests::netns::Network;

/// Three storage nodes, an insert and a select node.
const PLACES: [u8; 5] = [0, 1, 2, 3, 4];
const INSERT: u8 = 3;

#[test]
fn it_writes_by_way_of_the_others() {
    let _turn = under_load::turn();
    let test = || {
        let Some(network) = Network::new(5) else { return };
        let mut cluster = Layout::default().start_on(&network, &PLACES);
        let load = under_load::load(33);
        under_load::run(&mut cluster, &load, |cluster| {
            let time_of = |requests: usize| {
                let begun = Instant::now();
                load.wait_for_more(requests);
                begun.elapsed()
            };
            let before = time_of(300);
            network.cut_between(INSERT, 2);
            // The first ones find out, and the node is marked once.
            time_of(30);
            cluster.wait_in_sync();
            let (marks, after) = (cluster.insert[0].metric("vt_insert_marks_total"), time_of(300));
            println!("requests in {before:?}, then as many in {after:?}, {marks:?} marks");
            assert!(
                after < before * 2 + Duration::from_secs(2),
                "{before:?}, then {after:?}"
            );
            assert_eq!(cluster.insert[0].metric("vt_insert_marks_total"), marks);
            network.mend_between(INSERT, 2);
            cluster.wait("it is reached again", || {
                let up = format!("vt_insert_node_up{{node=\"{}\"}}", cluster.storage[2].http_addr());
                cluster.insert[0].metric(&up) == Some(1.0)
            });
        });
        load.check(&cluster.select[0]);
    };
    // A thread of its own, which moves to another network namespace.
    std::thread::spawn(test).join().expect("the test");
}
