//! A cluster with cold partitions is restored from a backup, or continues after a forced recovery.

use super::in_cluster::start_cluster_with_spans;
use crate::tiering::*;
use crate::under_load;
use tests::backup::copy_snapshots;
use tests::cluster::ClusterLayout;
use tests::vtctl::vtctl;

fn flags(fixture: &TieringFixture) -> Vec<String> {
    let mut flags = fixture.bucket_flags().to_vec();
    flags.push("--bucket.leasePeriod=6s".to_owned());
    flags
}

fn tier_partitions(cluster: &mut Cluster, fixture: &TieringFixture, baseline: &ApiResponses) {
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&flags(fixture));
    }
    fixture.wait_until_tiered(cluster, baseline);
}

/// Runs a `vtctl` command that must fail, and returns its standard error.
fn run_failing_command(node: &Server, command: &str) -> String {
    let command = format!("{command} --yes --addr {}", node.http_addr());
    let outcome = vtctl(&command.split(' ').collect::<Vec<_>>(), &[]);
    assert_eq!(outcome.status.code(), Some(1), "{outcome:?}");
    outcome.stderr
}

#[test]
fn a_restored_cluster_erases_in_the_bucket_once_it_has_taken_over() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut original, mut layout, baseline) = start_cluster_with_spans(&fixture, folder.path());
    tier_partitions(&mut original, &fixture, &baseline);
    original.wait_in_sync();
    run_admin_command(&original.storage[0], "snapshot create nightly");
    layout.restore_from = copy_snapshots(&original, "nightly", folder.path());
    layout.storage_flags.extend(flags(&fixture));
    let restored = ClusterLayout::start(layout);
    let select = &restored.select[0];
    eventually(|| fixture.check(select, &baseline));
    eventually(|| {
        let status = restored.status("/cluster/status");
        ensure(status["warnings"].to_string().contains("take-over"), status)
    });

    assert!(run_failing_command(select, &erase_command()).contains("vtctl bucket take-over"));
    assert!(check_erasure_done(select).is_err());
    assert!(run_failing_command(&restored.storage[1], "bucket take-over").contains("live owner"));
    fixture.check(&original.select[0], &baseline).unwrap();

    drop(original);
    run_admin_command(&restored.storage[1], "bucket take-over");
    eventually(|| check_erasure_done(select));
    assert_eq!(fixture.secret.files_in(fixture.bucket.path()), [] as [PathBuf; 0]);
}

#[test]
fn a_forced_recovery_deletes_nothing_in_the_bucket_until_the_lost_nodes_are_replaced() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, _, baseline) = start_cluster_with_spans(&fixture, folder.path());
    tier_partitions(&mut cluster, &fixture, &baseline);
    let objects = fixture.objects(&cluster.storage[0]).len();
    cluster.storage[1..].iter_mut().for_each(Server::kill);
    eventually(|| {
        let (status, body) =
            cluster.storage[0].admin_request("/cluster/repair", "application/json", br#"{"majority":true}"#);
        ensure(status == 200, body)
    });
    cluster.storage[0].wait();
    cluster.storage[0].start_again();
    let survivor = &cluster.storage[0];
    eventually(|| {
        let report = survivor.get_json("/cluster/bucket");
        ensure(report["trouble"].to_string().contains("forced recovery"), report)
    });
    run_admin_command(survivor, "settings retention=7d");
    run_admin_command(survivor, "discard-trash");
    let has_expired = || {
        let report = survivor.get_json("/cluster/bucket");
        ensure(report["days"].as_array().unwrap().len() < objects, report)
    };
    eventually(has_expired);
    assert_eq!(fixture.objects(survivor).len(), objects);

    for node in &mut cluster.storage[1..] {
        node.wipe_disk();
        node.start_again();
    }
    eventually(|| fixture.check_garbage_collected(&cluster.storage[0]));
}
