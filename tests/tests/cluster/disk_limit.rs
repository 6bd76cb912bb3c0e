//! A disk limit that an operator has set deletes days within the retention. Reports and queries name the first day that
//! is left.

use super::under_load;
use common_model::time::UnixNanos;
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::{Workload, now};
use tests::vtctl::vtctl;

fn assert_kept_from(cluster: &Cluster, load: &Workload, day: &str) {
    cluster.wait("the settings name the first day", || {
        cluster.storage[0].get_json("/cluster/settings")["kept_from"] == day
    });
    let warnings = cluster.storage[0].get_json("/cluster/status")["warnings"].to_string();
    assert!(warnings.contains(&format!("before {day} were deleted")), "{warnings}");
    // This endpoint fails if it cannot read stored spans.
    cluster.wait("a count succeeds, and names the first day", || {
        let (status, body) = cluster.select[0].get(&load.count_path("stats_query"));
        status == 200 && body.contains(&format!("complete only from {day} on"))
    });
    let bound = format!("complete only from {day} on");
    let usage = cluster.select[0].get_json("/select/usage?by=service&start=now-6d");
    assert!(usage["warnings"].to_string().contains(&bound), "{usage}");
    let folder = tempfile::tempdir().expect("temporary directory");
    let days = format!("{}..{day}", UnixNanos(now()).day() - 4);
    let addr = format!("--addr={}", cluster.select[0].http_addr());
    let export = vtctl(
        &["export", &days, &addr, &format!("--out={}", folder.path().display())],
        &[],
    );
    assert_eq!(export.stderr.matches(&bound).count(), 1, "{export:?}");
}

#[test]
fn evicted_days_are_reported_also_after_a_restart() {
    let _turn = under_load::acquire_cluster_permit();
    // No limit deletes the two newest partitions.
    let flags = ["--retention.maxDiskSpaceUsageBytes=1KB", "--debug.retentionInterval=1s"];
    let layout = ClusterLayout {
        storage: 2,
        storage_flags: flags.map(str::to_owned).to_vec(),
        ..ClusterLayout::default()
    };
    let mut cluster = layout.start();
    let start = now();
    let load = Workload::new(start, 91, &[0, 1, 2, 3]).light();
    load.run(0, &cluster.insert_urls()[0], 20);
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
    let yesterday = (UnixNanos(start).day() - 1).to_string();
    assert_kept_from(&cluster, &load, &yesterday);

    cluster.storage.iter_mut().for_each(|node| node.kill());
    cluster.storage.iter_mut().for_each(|node| node.start_again());
    cluster.wait_in_sync();
    assert_kept_from(&cluster, &load, &yesterday);
}
