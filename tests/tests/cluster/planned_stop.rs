//! The commands with which the chart stops pods and reverses a scale-down.

use super::node_join::fast_rebalancing_layout;
use serde_json::json;
use tests::cluster::acquire_cluster_permit;
use tests::process::Server;

fn may_stop(node: &Server) -> bool {
    node.admin_request("/cluster/prepare_stop", "application/json", b"").0 == 200
}

#[test]
fn one_node_at_a_time_may_stop() {
    let _permit = acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().start();
    cluster.wait_in_sync();
    let permitted: Vec<usize> = std::thread::scope(|scope| {
        let nodes = cluster.storage.iter().enumerate();
        let requests: Vec<_> = nodes
            .map(|(index, node)| scope.spawn(move || may_stop(node).then_some(index)))
            .collect();
        requests
            .into_iter()
            .filter_map(|request| request.join().unwrap())
            .collect()
    });
    assert!(permitted.len() <= 1, "{permitted:?}");
    let first = permitted.first().copied().unwrap_or(0);
    let second = (first + 1) % cluster.storage.len();
    cluster.wait("the first node may stop", || may_stop(&cluster.storage[first]));
    assert!(!may_stop(&cluster.storage[second]));
    cluster.storage[first].stop();
    assert!(!may_stop(&cluster.storage[second]));
    cluster.storage[first].start_again();
    cluster.wait("the second node may stop", || may_stop(&cluster.storage[second]));
}

#[test]
fn a_drained_node_is_not_ready_until_its_drain_is_canceled() {
    let _permit = acquire_cluster_permit();
    let cluster = fast_rebalancing_layout().start();
    let node = &cluster.storage[2];
    let selector = json!({"node": node.http_addr().to_string()});
    cluster.admin_request("/cluster/drain", &selector);
    cluster.wait(
        "the node has left",
        || matches!(node.get("/-/ready"), (503, reason) if reason.contains("has left the cluster")),
    );
    assert!(may_stop(node));
    cluster.wait("the drain is canceled", || {
        node.admin_request("/cluster/join", "application/json", selector.to_string().as_bytes())
            .0
            == 200
    });
    cluster.wait("the node is a member again", || {
        node.get("/-/ready").0 == 200 && cluster.status("/cluster/status")["members"] == 3
    });
}
