//! The lease that a release has left on its folder in the bucket. The current build waits for it to expire, and then
//! continues in the same folder.

use super::lifecycle::LifecycleRecord;
use super::startup::{StartOptions, lifecycle_archive, open_unpacked};
use super::{test_releases_since, unpack};
use crate::under_load;
use serde_json::{Value, json};
use std::path::Path;
use tests::deployment::Topology;
use tests::wait::{ensure, eventually};

/// Longer than the test's timeout.
const LONG_PERIOD_MS: u64 = 600_000;

fn read_marker(file: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
}

/// Replaces the marker atomically, because nodes may be reading it.
fn write_marker(file: &Path, marker: &Value) {
    let temporary = file.with_extension("tmp");
    std::fs::write(&temporary, marker.to_string()).unwrap();
    std::fs::rename(temporary, file).unwrap();
}

fn check_lease(release: &Path, topology: Topology) {
    let folder = LifecycleRecord::read(release, topology).folder;
    let root = unpack(&release.join(lifecycle_archive(topology)));
    let file = root.path().join(format!("bucket/{folder}.json"));
    let mut released = read_marker(&file);
    // The id is derived from the boot and an inode number, so a copy on the recording machine can get the same one.
    let holder = released["lease"]["holder"].as_u64().expect("a recorded lease") ^ 1;
    released["lease"]["holder"] = json!(holder);
    // The recorded period could end before the test observes the wait.
    let mut extended = released.clone();
    extended["lease"]["period_ms"] = json!(LONG_PERIOD_MS);
    write_marker(&file, &extended);

    let deployment = open_unpacked(root, topology, &StartOptions::default());
    let reports = || deployment.storage().iter().map(|node| node.get_json("/cluster/bucket"));
    let host = released["lease"]["host"].as_str().unwrap();
    eventually(|| {
        let warnings: Value = reports().map(|report| report["warnings"].clone()).collect();
        let is_waiting = warnings.to_string().contains(&format!("{host} holds the lease"));
        ensure(is_waiting, format!("no node waits for the lease: {warnings}"))
    });
    assert_eq!(read_marker(&file), extended);

    write_marker(&file, &released);
    eventually(|| {
        let marker = read_marker(&file);
        let is_acquired = marker["lease"]["holder"].as_u64().is_some_and(|id| id != holder);
        ensure(is_acquired, format!("no node has acquired the expired lease: {marker}"))
    });
    for report in reports() {
        assert_eq!(report["folder"], folder, "{report}");
    }
}

fn a_single_node_waits_for_the_lease(release: &Path) {
    check_lease(release, Topology::Single);
}
test_releases_since!(v0_4_0, a_single_node_waits_for_the_lease);

fn a_cluster_waits_for_the_lease(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    check_lease(release, Topology::Cluster);
}
test_releases_since!(v0_4_0, a_cluster_waits_for_the_lease);
