//! The only replica of some slots is lost. Partitions in the bucket stay complete, before and after the loss is accepted.

use crate::bucket::*;
use crate::{joined, under_load};
use tests::vtctl::vtctl;

#[test]
fn partitions_in_the_bucket_outlive_the_only_replica() {
    let (_turn, days) = (under_load::turn(), Days::new());
    let mut layout = joined::layout().replication_factor(1);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let mut cluster = layout.start();
    days.send(&cluster.insert[0], &AGES);
    let answers = days.first_answers(&cluster.select[0]);
    // Up to the newest partition in the bucket, which the disks have, too.
    let end = days.since(2).0 - 1;
    let tiered = format!("/select/logsql/query?query=*%7Ccount()n&start=0&end={end}&{WHOLE}");
    let expected = cluster.select[0].get(&tiered);
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&days.flags());
    }
    days.wait_until_moved(&cluster, &answers);

    cluster.storage[1].kill();
    cluster.storage[1].lose_disk();
    cluster.storage[1].start_again();
    cluster.wait("the loss is known", || {
        cluster.status("/cluster/status")["lost_slots"].as_u64() > Some(0)
    });
    let is_complete = || cluster.select[0].get(&tiered) == expected;
    cluster.wait("the partitions in the bucket are complete", is_complete);
    assert!(count(&cluster.select[0]).is_err(), "later partitions are not");
    assert_eq!(cluster.status("/cluster/status")["slots_to_copy"], 0);

    let addr = cluster.storage[0].http_addr().to_string();
    let preview = vtctl(&["discard-lost-spans", "--addr", &addr], &[]).stderr;
    let safe = format!("to {}: safe in the bucket", Date(days.today - 3));
    assert!(
        preview.contains(&safe) && preview.contains("% of each day's traces"),
        "{preview}"
    );
    order(&cluster.storage[0], "discard-lost-spans");
    wait(|| count(&cluster.select[0]));
    assert!(is_complete());
}
