//! The time to undo downsampling belongs to the cluster, and partitions that are whole again can be reopened.

use super::*;
use common::cluster::ThinStage;
use common::date::Date;
use tests::vtctl::{vtctl, vtctl_json};

const DEFAULT_TRASH_SECONDS: u64 = 12 * 3_600;

#[test]
fn one_short_trash_period_ends_no_undo_and_undone_partitions_are_reopened() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (mut cluster, days) = filled(&layout(folder.path()));
    assert!(cluster.storage[2].stop().success());
    cluster.storage[2].start_again_with_flags(&["--retention.binPeriod=0s".to_owned()]);
    cluster.wait("the status names the flag", || {
        let status = cluster.status("/cluster/status");
        status["flags_that_differ"]
            .to_string()
            .contains("--retention.binPeriod=0")
    });
    cluster.wait_in_sync();
    assert_eq!(report(&cluster.storage[2]).unwrap().undo_seconds, DEFAULT_TRASH_SECONDS);

    let both = [days.first, days.first + 1];
    order(&cluster, &rules());
    days.wait_for(&cluster, &both);
    for record in report(&cluster.storage[2]).unwrap().keeping.days.values() {
        let has_time = matches!(record.stage, ThinStage::Undoable { left_seconds, .. } if left_seconds > DEFAULT_TRASH_SECONDS / 2);
        assert!(has_time, "{record:?}");
    }

    let addr = cluster.storage[0].http_addr().to_string();
    let first = Date(days.first).to_string();
    let reopen = ["reopen", &first, "--yes", "--addr", &addr];
    let refused = vtctl(&reopen, &[]);
    assert!(refused.stderr.contains("vtctl downsampling undo"), "{refused:?}");
    // The third partition has the ends of traces that cross midnight.
    cluster.wait("all partitions are downsampled", || {
        report(&cluster.storage[0]).is_some_and(|report| report.keeping.days.len() == 3)
    });
    for day in days.first..days.first + 3 {
        order(&cluster, &KeepOrder::Undo { day });
    }
    vtctl_json(&reopen);
    let late = days.request(TRACES..TRACES + 1);
    cluster.wait("the late trace is accepted", || {
        let (status, answer) = cluster.insert[0].post_for_text("/v1/traces", &late);
        status == 200 && !answer.contains("read-only partition")
    });
    let mut expected = days.expected(&[]);
    expected.insert(TRACES, (3, 1));
    cluster.wait("it is stored", || seen(&cluster).as_ref() == Some(&expected));
}
