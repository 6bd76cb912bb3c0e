//! An operator mistakes partitioned nodes for lost ones and runs `vtctl unsafe-force-recovery` on the minority side.
//! Both sides accept spans. When the partition heals, they rejoin automatically.

use super::network_partition::with_network;
use super::under_load;
use tests::cluster::{Cluster, ClusterLayout};
use tests::netns::IsolatedNetwork;
use tests::sample;

/// The host of the third storage node, the second insert node and the second select node.
const ISOLATED_HOST: u8 = 2;
/// The host of each process: three storage nodes, two insert nodes and two select nodes.
const NODE_HOSTS: [u8; 7] = [0, 1, ISOLATED_HOST, 3, ISOLATED_HOST, 3, ISOLATED_HOST];

fn start(network: &IsolatedNetwork) -> Cluster {
    let layout = ClusterLayout {
        insert: 2,
        select: 2,
        ..ClusterLayout::default()
    };
    layout.start_on(network, &NODE_HOSTS)
}

#[test]
fn both_sides_rejoin_with_all_accepted_spans() {
    let _turn = under_load::acquire_cluster_permit();
    with_network(|network| {
        let mut cluster = start(network);
        let urls = cluster.insert_urls();
        let [before, majority_load, minority_load] = [71, 72, 73].map(under_load::load);
        before.run(0, &urls[0], 50);
        cluster.wait_in_sync();
        network.disconnect(ISOLATED_HOST);
        majority_load.run(0, &urls[0], 50);

        network.run_on(ISOLATED_HOST, || {
            let request = br#"{"majority":true}"#;
            cluster.wait("forced recovery succeeds", || {
                let node = &cluster.storage[2];
                let response = node.admin_request("/cluster/repair", "application/json", request);
                response.0 == 200
            });
        });
        // Restart the node, as its supervisor would.
        cluster.storage[2].wait();
        cluster.storage[2].start_again();
        network.run_on(ISOLATED_HOST, || {
            cluster.wait("the isolated node accepts spans", || {
                let first = sample::trace(&format!("{:032x}", 1), "first", 1).to_string();
                let response = cluster.insert[1].post("/v1/traces", "application/json", first.as_bytes());
                response.0 == 200
            });
            minority_load.run(0, &urls[1], 50);
        });
        majority_load.run(1, &urls[0], 50);

        network.reconnect(ISOLATED_HOST);
        cluster.storage[2].wait();
        cluster.storage[2].start_again();
        cluster.wait_in_sync();
        for select in 0..2 {
            for load in [&before, &majority_load, &minority_load] {
                cluster.wait("all slots are readable", || {
                    cluster.select[select].get(&load.count_path("stats_query")).0 == 200
                });
                load.check(&cluster.select[select]);
            }
        }
        cluster.wait_until_rebalanced();
        cluster.wait_for_equal_digests();
        for load in [&before, &majority_load, &minority_load] {
            load.check(&cluster.select[0]);
        }
    });
}
