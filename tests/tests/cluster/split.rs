//! An operator takes nodes for lost that are only cut off, and has the node on the smaller side go on (`vtctl unsafe-force-recovery`). Both
//! sides take spans. When the network is mended, they find together by themselves.

use super::cut_network::in_network;
use super::under_load;
use tests::cluster::{Cluster, Layout};
use tests::netns::Network;
use tests::sample;

/// The host of the third storage node, and of the second insert and select node.
const CUT: u8 = 2;
/// Three storage nodes, two insert nodes, two select nodes.
const PLACES: [u8; 7] = [0, 1, CUT, 3, CUT, 3, CUT];

fn start(network: &Network) -> Cluster {
    let layout = Layout {
        insert: 2,
        select: 2,
        ..Layout::default()
    };
    layout.start_on(network, &PLACES)
}

#[test]
fn both_sides_find_together_with_all_that_they_took() {
    let _turn = under_load::turn();
    in_network(|network| {
        let mut cluster = start(network);
        let urls = cluster.insert_urls();
        let [before, larger, smaller] = [71, 72, 73].map(under_load::load);
        before.run(0, &urls[0], 50);
        cluster.wait_in_sync();
        network.cut(CUT);
        larger.run(0, &urls[0], 50);

        network.on(CUT, || {
            let order = br#"{"majority":true}"#;
            cluster.wait("it can go on alone", || {
                let node = &cluster.storage[2];
                let answer = node.order("/cluster/repair", "application/json", order);
                answer.0 == 200
            });
        });
        // As its supervisor does.
        cluster.storage[2].wait();
        cluster.storage[2].start_again();
        network.on(CUT, || {
            cluster.wait("it takes spans alone", || {
                let first = sample::trace(&format!("{:032x}", 1), "first", 1).to_string();
                let answer = cluster.insert[1].post("/v1/traces", "application/json", first.as_bytes());
                answer.0 == 200
            });
            smaller.run(0, &urls[1], 50);
        });
        larger.run(1, &urls[0], 50);

        network.mend(CUT);
        cluster.storage[2].wait();
        cluster.storage[2].start_again();
        cluster.wait_in_sync();
        for select in 0..2 {
            for load in [&before, &larger, &smaller] {
                cluster.wait("all slots are read", || {
                    cluster.select[select].get(&load.count_path("stats_query")).0 == 200
                });
                load.check(&cluster.select[select]);
            }
        }
        cluster.wait_until_moved();
        cluster.wait_for_equal_digests();
        for load in [&before, &larger, &smaller] {
            load.check(&cluster.select[0]);
        }
    });
}
