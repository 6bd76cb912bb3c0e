//! An insert node cannot reach one storage node that all other nodes can reach. It keeps its throughput, and the
//! storage node stays in sync.

use super::under_load;
use std::time::{Duration, Instant};
use tests::cluster::ClusterLayout;
use tests::netns::IsolatedNetwork;

/// The host of each process: three storage nodes, an insert node and a select node.
const NODE_HOSTS: [u8; 5] = [0, 1, 2, 3, 4];
const INSERT_HOST: u8 = 3;

#[test]
fn writes_are_relayed_through_the_other_storage_nodes() {
    let _turn = under_load::acquire_cluster_permit();
    let test = || {
        let Some(network) = IsolatedNetwork::new(5) else { return };
        let mut cluster = ClusterLayout::default().start_on(&network, &NODE_HOSTS);
        let load = under_load::load(33);
        under_load::run(&mut cluster, &load, |cluster| {
            let time_requests = |requests: usize| {
                let started = Instant::now();
                load.wait_for_more(requests);
                started.elapsed()
            };
            let before = time_requests(300);
            network.block_traffic(INSERT_HOST, 2);
            // The first requests detect the partition, and the storage node is marked stale once.
            time_requests(30);
            cluster.wait_in_sync();
            let stale_marks = cluster.insert[0].metric("vt_insert_marks_total");
            let after = time_requests(300);
            println!("requests in {before:?}, then as many in {after:?}, {stale_marks:?} stale markers");
            assert!(
                after < before * 2 + Duration::from_secs(2),
                "{before:?}, then {after:?}"
            );
            assert_eq!(cluster.insert[0].metric("vt_insert_marks_total"), stale_marks);
            network.unblock_traffic(INSERT_HOST, 2);
            cluster.wait("the storage node is reachable again", || {
                let up = format!("vt_insert_node_up{{node=\"{}\"}}", cluster.storage[2].http_addr());
                cluster.insert[0].metric(&up) == Some(1.0)
            });
        });
        load.check(&cluster.select[0]);
    };
    // Run in a separate thread, because the test switches to another network namespace.
    std::thread::spawn(test).join().expect("the test");
}
