//! Storage nodes lose their disks, including their cluster state, one after another: the next one as soon as the
//! cluster reports that it is in sync. Each rejoins with a new id at the same address and is repaired from the other
//! nodes.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::json;

#[test]
fn disks_are_replaced_as_soon_as_the_cluster_is_in_sync_and_no_span_is_lost() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().start();
    let load = under_load::load(41);
    under_load::preload(&cluster, &load, 300);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        for node in [1, 2] {
            let before = cluster.span_counts()[node];
            cluster.storage[node].kill();
            cluster.storage[node].wipe_disk();
            load.wait_for_more(50);
            cluster.storage[node].start_again();
            let (status, body) = cluster.storage[node].get("/-/ready");
            let is_repaired = || cluster.span_counts()[node] >= before;
            assert!(
                status == 503 || is_repaired(),
                "other nodes have the only replica of some spans: {body}"
            );
            // Poll without the `wait` parameter, so that a single premature "in sync" response is enough to lose spans.
            cluster.wait("the cluster reports that it is in sync", || {
                cluster.storage[0].get("/cluster/in_sync").0 == 200
            });
            assert!(cluster.span_counts()[node] >= before);
            let transfers = cluster.status("/cluster/transfers");
            assert_eq!(transfers["slots_left"], 0, "{transfers}");
        }
        cluster.wait("the repaired nodes are ready", || {
            cluster.storage.iter().all(|node| node.get("/-/ready").0 == 200)
        });
    });
    load.check(&cluster.select[0]);
    cluster.wait_until_rebalanced();
    cluster.wait_for_equal_digests();
    cluster.wait("nothing is missing", || {
        let status = cluster.status("/cluster/status");
        (&status["reasons"], &status["lost_slots"]) == (&json!([]), &json!(0))
    });
}
