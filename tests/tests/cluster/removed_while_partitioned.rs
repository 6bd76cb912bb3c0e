//! A node is partitioned from the cluster, replaced by the other nodes and removed. It cannot be notified, and finds
//! out when the partition heals.

use super::network_partition::with_network;
use super::under_load;
use serde_json::json;
use tests::cluster::{Cluster, ClusterLayout};

const ISOLATED_HOST: u8 = 2;
/// The host of each process: three storage nodes, an insert node and a select node.
const NODE_HOSTS: [u8; 5] = [0, 1, ISOLATED_HOST, 3, 3];

fn member_count(cluster: &Cluster) -> usize {
    cluster.status("/cluster/members")["members"]
        .as_array()
        .map_or(0, Vec::len)
}

#[test]
fn the_node_rejoins_without_a_restart() {
    let _turn = under_load::acquire_cluster_permit();
    with_network(|network| {
        let layout = ClusterLayout {
            storage_flags: vec!["--cluster.epochGrace=2s".to_owned()],
            ..ClusterLayout::default()
        };
        let cluster = layout.start_on(network, &NODE_HOSTS);
        let load = under_load::load(74);
        load.run(0, &cluster.insert_urls()[0], 50);
        cluster.wait_in_sync();
        let addr = cluster.storage[2].http_addr().to_string();
        network.disconnect(ISOLATED_HOST);
        let request = json!({ "node": addr }).to_string();
        let send_admin_request = |path: &str| {
            cluster.storage[0]
                .admin_request(path, "application/json", request.as_bytes())
                .0
        };
        cluster.wait("the unreachable node is replaced", || {
            send_admin_request("/cluster/repair") == 200
        });
        cluster.wait("the node is removed", || {
            send_admin_request("/cluster/remove");
            member_count(&cluster) == 2
        });
        // The insert node may not know of the removal yet, so an exporter may need its one retry.
        let urls = cluster.insert_urls();
        std::thread::scope(|scope| {
            let _stop = load.stop_on_drop();
            scope.spawn(|| load.run_on_cluster(1, &urls, under_load::EXPORT_PAUSE));
            load.wait_for_more(100);
        });

        let pid = cluster.storage[2].pid();
        network.reconnect(ISOLATED_HOST);
        cluster.storage[2].wait_for_log("removed from the cluster while it was unreachable");
        cluster.wait("the node has rejoined", || member_count(&cluster) == 3);
        cluster.wait_in_sync();
        assert_eq!(cluster.storage[2].pid(), pid);
        load.check(&cluster.select[0]);
    });
}
