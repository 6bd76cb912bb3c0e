//! A node is drained under load: all its spans move to the other nodes, and it then leaves the cluster. When restarted
//! with its old disk, it joins like any new node.

use super::node_join::{fast_rebalancing_layout, is_balanced};
use super::under_load;
use serde_json::json;
use tests::cluster::ClusterLayout;

#[test]
fn a_drained_node_hands_over_all_spans_and_leaves() {
    let _turn = under_load::acquire_cluster_permit();
    let layout = ClusterLayout {
        storage: 4,
        ..fast_rebalancing_layout()
    };
    let mut cluster = layout.start();
    let load = under_load::load(40);
    // With few spans, the distribution could be uneven by chance.
    under_load::preload(&cluster, &load, 600);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        let addr = cluster.storage[3].http_addr().to_string();
        cluster.admin_request("/cluster/drain", &json!({ "node": addr }));
        cluster.wait("the node has left", || {
            let members = cluster.status("/cluster/members");
            members["members"].as_array().is_some_and(|members| members.len() == 3)
        });
        let mut drained = cluster.storage.remove(3);
        cluster.wait("the node tells the operator to stop it", || {
            let departed = &cluster.status("/cluster/status")["left"];
            let drained_status = drained.get("/cluster/status").1;
            let advice = "you can stop and disable its service";
            *departed == json!([addr]) && drained_status.contains(advice) && drained.log().contains(advice)
        });
        drained.kill();
        cluster.wait_until_rebalanced();
        // Spans keep arriving while the nodes are counted one after another.
        cluster.wait("the remaining nodes are balanced", || {
            is_balanced(&cluster.span_counts())
        });
        drained.start_again();
        cluster.storage.push(drained);
        cluster.wait_in_sync();
        cluster.wait_until_rebalanced();
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
    let spans = cluster.span_counts();
    assert!(is_balanced(&spans), "{spans:?}");
    assert_eq!(
        cluster.status("/cluster/status")["left"],
        json!([]),
        "the node must have rejoined"
    );
}
