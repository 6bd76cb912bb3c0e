//! A node is cut off, replaced by the others and removed. Nobody can tell it: it finds out when the network is mended.

use super::cut_network::in_network;
use super::under_load;
use serde_json::json;
use tests::cluster::{Cluster, Layout};

const CUT: u8 = 2;
/// Three storage nodes, an insert node, a select node.
const PLACES: [u8; 5] = [0, 1, CUT, 3, 3];

fn members(cluster: &Cluster) -> usize {
    cluster.status("/cluster/members")["members"]
        .as_array()
        .map_or(0, Vec::len)
}

#[test]
fn it_joins_again_without_a_restart() {
    let _turn = under_load::turn();
    in_network(|network| {
        let layout = Layout {
            storage_flags: vec!["--cluster.epochGrace=2s".to_owned()],
            ..Layout::default()
        };
        let cluster = layout.start_on(network, &PLACES);
        let load = under_load::load(74);
        load.run(0, &cluster.insert_urls()[0], 50);
        cluster.wait_in_sync();
        let addr = cluster.storage[2].http_addr().to_string();
        network.cut(CUT);
        let order = json!({ "node": addr }).to_string();
        let give = |path: &str| cluster.storage[0].order(path, "application/json", order.as_bytes()).0;
        cluster.wait("the node is missed, and others take its place", || {
            give("/cluster/repair") == 200
        });
        cluster.wait("it is removed", || {
            give("/cluster/remove");
            members(&cluster) == 2
        });
        load.run(1, &cluster.insert_urls()[0], 50);

        let process = cluster.storage[2].pid();
        network.mend(CUT);
        cluster.storage[2].wait_for_log("removed from the cluster while it was unreachable");
        cluster.wait("it is a member again", || members(&cluster) == 3);
        cluster.wait_in_sync();
        assert_eq!(cluster.storage[2].pid(), process);
        load.check(&cluster.select[0]);
    });
}
