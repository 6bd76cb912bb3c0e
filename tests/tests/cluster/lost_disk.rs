//! Storage nodes lose their disks, with all that they knew of the cluster, one after the other: the next one as soon as the
//! cluster says that it is in sync. Each comes back as another node, at the same address, and is refilled from the others.

use super::joined::layout;
use super::under_load;
use serde_json::json;

#[test]
fn disks_are_replaced_as_soon_as_the_cluster_is_in_sync_and_no_span_is_lost() {
    let _turn = under_load::turn();
    let mut cluster = layout().start();
    let load = under_load::load(41);
    under_load::store(&cluster, &load, 300);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_moves();
        for node in [1, 2] {
            let before = cluster.spans()[node];
            cluster.storage[node].kill();
            cluster.storage[node].lose_disk();
            load.wait_for_more(50);
            cluster.storage[node].start_again();
            let (status, why) = cluster.storage[node].get("/-/ready");
            let is_refilled = || cluster.spans()[node] >= before;
            assert!(
                status == 503 || is_refilled(),
                "others have the only copy of some spans: {why}"
            );
            // Without waiting, so that one wrong answer at any moment is enough to lose spans.
            cluster.wait("the cluster says that it is in sync", || {
                cluster.storage[0].get("/cluster/in_sync").0 == 200
            });
            assert!(cluster.spans()[node] >= before);
            let told = cluster.status("/cluster/transfers");
            assert_eq!(told["slots_left"], 0, "{told}");
        }
        cluster.wait("the refilled nodes are ready", || {
            cluster.storage.iter().all(|node| node.get("/-/ready").0 == 200)
        });
    });
    load.check(&cluster.select[0]);
    cluster.wait_until_moved();
    cluster.wait_for_equal_digests();
    cluster.wait("nothing is missing", || {
        let status = cluster.status("/cluster/status");
        (&status["reasons"], &status["lost_slots"]) == (&json!([]), &json!(0))
    });
}
