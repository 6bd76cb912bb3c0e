//! The only replica of some slots is lost. Partitions in the bucket stay complete, before and after the loss is
//! accepted.

use crate::tiering::*;
use crate::{node_join, under_load};
use tests::vtctl::vtctl;

#[test]
fn partitions_in_the_bucket_outlive_the_only_replica() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let mut layout = node_join::fast_rebalancing_layout().replication_factor(1);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let mut cluster = layout.start();
    fixture.send(&cluster.insert[0], &AGES);
    let baseline = fixture.baseline_responses(&cluster.select[0]);
    // The range ends with the newest partition in the bucket, which is also still on disk.
    let end = fixture.range_since(2).0 - 1;
    let tiered = format!("/select/logsql/query?query=*%7Ccount()n&start=0&end={end}&{NO_PARTIAL_RESPONSE}");
    let expected = cluster.select[0].get(&tiered);
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&fixture.bucket_flags());
    }
    fixture.wait_until_tiered(&cluster, &baseline);

    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    cluster.storage[1].start_again();
    cluster.wait("the data loss is detected", || {
        cluster.status("/cluster/status")["lost_slots"].as_u64() > Some(0)
    });
    let is_complete = || cluster.select[0].get(&tiered) == expected;
    cluster.wait("the partitions in the bucket are complete", is_complete);
    assert!(
        count_spans(&cluster.select[0]).is_err(),
        "later partitions must be incomplete"
    );
    assert_eq!(cluster.status("/cluster/status")["slots_to_copy"], 0);

    let addr = cluster.storage[0].http_addr().to_string();
    let preview = vtctl(&["discard-lost-spans", "--addr", &addr], &[]).stderr;
    let safe = format!("to {}: safe in the bucket", fixture.today - 3);
    assert!(
        preview.contains(&safe) && preview.contains("% of each day's traces"),
        "{preview}"
    );
    run_admin_command(&cluster.storage[0], "discard-lost-spans");
    eventually(|| count_spans(&cluster.select[0]));
    assert!(is_complete());
}
