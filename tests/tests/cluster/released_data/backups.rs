//! Backups that a release has made of its lifecycle state. The current build restores, verifies and expires them.

use super::lifecycle::{LifecycleRecord, WRITABLE, check_state};
use super::startup::{BACKUP, RestoreSource, StartOptions, open_release, open_unpacked};
use super::{RecordedRelease, read_record, request, test_releases_since, unpack, value_matches, write_archives};
use crate::under_load;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;
use tests::deployment::{Deployment, Topology};
use tests::wait::{ensure, eventually};

/// The traces of one [`request`], which are in the backup and were erased after it. A restore returns the responses of
/// the lifecycle state only if it applies the erasure request from the backup location.
const ERASED_TRACES: Range<u64> = 40..45;

fn fixture_name(topology: Topology) -> String {
    format!("{}-backup", topology.name())
}

fn list_and_verify(deployment: &Deployment) -> Value {
    let verification = deployment.run_admin_command(&format!("backup verify {BACKUP}"));
    assert_eq!(verification["problems"], json!([]), "{verification}");
    let list = deployment.run_admin_command("backup list");
    assert_eq!(list["backups"][0]["state"], "complete", "{list}");
    json!({"backups": list["backups"], "verification": verification})
}

fn check_backup(release: &Path, topology: Topology) {
    let name = fixture_name(topology);
    let options = StartOptions {
        restore: Some(RestoreSource::Backup),
        ..StartOptions::default()
    };
    let root = unpack(&release.join(format!("{name}.tar.zst")));
    let deployment = open_unpacked(root, topology, &options);
    let released: Value = read_record(release, &name);
    let found = list_and_verify(&deployment);
    assert!(
        value_matches(&found, &released),
        "released: {released}\nnow:      {found}"
    );
    check_state(&deployment, &LifecycleRecord::read(release, topology));
    if topology == Topology::Single {
        deployment.run_admin_command("backup take-over");
        let created = deployment.run_admin_command("backup create current --keep-last 1");
        assert_eq!(created["expiry"]["deleted"], json!([BACKUP]), "{created}");
    }
}

fn a_single_node_restores_the_backup(release: &Path) {
    check_backup(release, Topology::Single);
}
test_releases_since!(v0_4_0, a_single_node_restores_the_backup);

fn a_cluster_restores_the_backup(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    check_backup(release, Topology::Cluster);
}
test_releases_since!(v0_4_0, a_cluster_restores_the_backup);

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_backups() {
    let release = RecordedRelease::from_environment();
    for topology in [Topology::Single, Topology::Cluster] {
        let today = LifecycleRecord::read(&release.folder, topology).today;
        let mut deployment = open_release(&release.folder, topology, &StartOptions::for_recording(&release));
        deployment
            .insert()
            .send_otlp_json(&request(ERASED_TRACES.start, today.start(WRITABLE)));
        deployment.run_admin_command(&format!("backup create {BACKUP}"));

        let traces: Vec<String> = ERASED_TRACES.map(|number| today.trace_id(WRITABLE, number)).collect();
        deployment.run_admin_command(&format!(
            "erase traces --trace {} --count {}",
            traces.join(","),
            traces.len()
        ));
        eventually(|| {
            let erasure = deployment.select().get_json("/select/erase/2");
            ensure(erasure["state"] == "done", erasure)?;
            let copies = std::fs::read_dir(deployment.root().join("backups/erasures")).map_or(0, Iterator::count);
            ensure(
                copies == 2,
                format!("the backup location has {copies} erasure requests"),
            )
        });

        let has_ownership_marker = deployment.root().join("backups/owners").is_dir();
        assert!(has_ownership_marker, "the backup location has no owner");

        let record = list_and_verify(&deployment);
        deployment.kill_storage();
        for node in deployment.storage() {
            std::fs::remove_dir_all(node.data_dir()).unwrap();
        }
        write_archives(&release.folder, &fixture_name(topology), deployment.root(), &record);
    }
}
