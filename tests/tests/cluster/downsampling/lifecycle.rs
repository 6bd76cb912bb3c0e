//! The undo period of downsampling is a cluster-wide setting, and partitions that were restored by an undo can be
//! reopened for writes.

use super::*;
use common_cluster::DownsamplingStage;
use tests::vtctl::{vtctl, vtctl_json};

const DEFAULT_TRASH_SECONDS: u64 = 12 * 3_600;

#[test]
fn a_short_trash_period_on_one_node_does_not_end_undo_and_undone_partitions_reopen() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, fixture) = start_cluster_with_spans(&layout(folder.path()));
    assert!(cluster.storage[2].stop().success());
    cluster.storage[2].start_again_with_flags(&["--retention.trashPeriod=0s".to_owned()]);
    cluster.wait("the status names the flag", || {
        let status = cluster.status("/cluster/status");
        status["flags_that_differ"]
            .to_string()
            .contains("--retention.trashPeriod=0")
    });
    cluster.wait_in_sync();
    assert_eq!(report(&cluster.storage[2]).unwrap().undo_seconds, DEFAULT_TRASH_SECONDS);

    let both = [fixture.first_day, fixture.first_day + 1];
    send_admin_request(&cluster, &set_rules_request());
    fixture.wait_for(&cluster, &both);
    for record in report(&cluster.storage[2]).unwrap().downsampling.days.values() {
        let has_time = matches!(record.stage, DownsamplingStage::Undoable { left_seconds, .. } if left_seconds > DEFAULT_TRASH_SECONDS / 2);
        assert!(has_time, "{record:?}");
    }

    let addr = cluster.storage[0].http_addr().to_string();
    let first = fixture.first_day.to_string();
    let reopen = ["reopen", &first, "--yes", "--addr", &addr];
    let rejected = vtctl(&reopen, &[]);
    assert!(rejected.stderr.contains("vtctl downsampling undo"), "{rejected:?}");
    // The third partition has the ends of traces that cross midnight.
    cluster.wait("all partitions are downsampled", || {
        report(&cluster.storage[0]).is_some_and(|report| report.downsampling.days.len() == 3)
    });
    for day in fixture.first_day.until(fixture.first_day + 3) {
        send_admin_request(&cluster, &DownsamplingRequest::Undo { day });
    }
    vtctl_json(&reopen);
    let late = fixture.request(TRACES..TRACES + 1);
    cluster.wait("the late trace is accepted", || {
        let (status, body) = cluster.insert[0].post_protobuf("/v1/traces", &late);
        status == 200 && !body.contains("read-only partition")
    });
    let mut expected = fixture.expected(&[]);
    expected.insert(TRACES, (3, 1));
    cluster.wait("the late trace is stored", || {
        query_visible_traces(&cluster).as_ref() == Some(&expected)
    });
}
