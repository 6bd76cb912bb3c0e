//! A cluster with days in its bucket is restored from a backup, or goes on after a forced recovery.

use super::in_cluster::filled;
use crate::bucket::*;
use crate::under_load;
use tests::backup::copy_snapshots;
use tests::cluster::Layout;
use tests::vtctl::vtctl;

fn flags(days: &Days) -> Vec<String> {
    let mut flags = days.flags().to_vec();
    flags.push("--bucket.leasePeriod=6s".to_owned());
    flags
}

fn move_days(cluster: &mut Cluster, days: &Days, answers: &Answers) {
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&flags(days));
    }
    days.wait_until_moved(cluster, answers);
}

/// What `vtctl` says on its standard error when it fails.
fn refusal(node: &Server, words: &str) -> String {
    let words = format!("{words} --yes --addr {}", node.http_addr());
    let outcome = vtctl(&words.split(' ').collect::<Vec<_>>(), &[]);
    assert_eq!(outcome.status.code(), Some(1), "{outcome:?}");
    outcome.stderr
}

#[test]
fn a_restored_cluster_erases_in_the_bucket_once_it_has_taken_over() {
    let _turn = under_load::turn();
    let days = Days::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut original, mut layout, answers) = filled(&days, folder.path());
    move_days(&mut original, &days, &answers);
    original.wait_in_sync();
    order(&original.storage[0], "snapshot create nightly");
    layout.restore_from = copy_snapshots(&original, "nightly", folder.path());
    layout.storage_flags.extend(flags(&days));
    let restored = Layout::start(layout);
    let select = &restored.select[0];
    wait(|| days.check(select, &answers));
    wait(|| {
        let status = restored.status("/cluster/status");
        ensure(status["warnings"].to_string().contains("take-over"), status)
    });

    assert!(refusal(select, &erasure()).contains("vtctl bucket take-over"));
    assert!(is_erased(select).is_err());
    assert!(refusal(&restored.storage[1], "bucket take-over").contains("live owner"));
    days.check(&original.select[0], &answers).unwrap();

    drop(original);
    order(&restored.storage[1], "bucket take-over");
    wait(|| is_erased(select));
    assert_eq!(days.secret.files_in(days.bucket.path()), [] as [PathBuf; 0]);
}

#[test]
fn a_forced_recovery_deletes_nothing_in_the_bucket_until_the_lost_nodes_are_replaced() {
    let _turn = under_load::turn();
    let days = Days::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, _, answers) = filled(&days, folder.path());
    move_days(&mut cluster, &days, &answers);
    let objects = days.objects(&cluster.storage[0]).len();
    cluster.storage[1..].iter_mut().for_each(Server::kill);
    wait(|| {
        let (status, why) = cluster.storage[0].order("/cluster/repair", "application/json", br#"{"majority":true}"#);
        ensure(status == 200, why)
    });
    cluster.storage[0].wait();
    cluster.storage[0].start_again();
    let survivor = &cluster.storage[0];
    wait(|| {
        let report = survivor.get_json("/cluster/bucket");
        ensure(report["trouble"].to_string().contains("forced recovery"), report)
    });
    order(survivor, "settings retention=7d");
    order(survivor, "settings bin=empty");
    let has_expired = || {
        let report = survivor.get_json("/cluster/bucket");
        ensure(report["days"].as_array().unwrap().len() < objects, report)
    };
    wait(has_expired);
    assert_eq!(days.objects(survivor).len(), objects);

    for node in &mut cluster.storage[1..] {
        node.lose_disk();
        node.start_again();
    }
    wait(|| days.is_swept(&cluster.storage[0]));
}
