//! Bits flip in the files of a storage node, or its WAL is truncated. The node detects this, serves the intact data,
//! and fetches the lost spans from other replicas.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::Value;
use std::path::{Path, PathBuf};
use tests::cluster::Cluster;

/// Distance between two corrupted bytes.
const CORRUPTION_STRIDE: usize = 48 << 10;

#[test]
fn corrupt_blocks_are_detected_and_repaired() {
    let _turn = under_load::acquire_cluster_permit();
    let mut layout = fast_rebalancing_layout();
    layout.storage_flags.push("--storage.scrubBytesPerSecond=100MiB".into());
    let mut cluster = layout.start();
    let load = under_load::heavy_load(43);
    under_load::preload(&cluster, &load, 600);
    under_load::run(&mut cluster, &load, |cluster| {
        let (status, body) = cluster.storage[1].post("/internal/force_flush", "text/plain", b"");
        assert_eq!(status, 200, "{body}");
        let before = cluster.span_counts()[1];
        cluster.storage[1].kill();
        corrupt_largest_sst(cluster.storage[1].data_dir());
        cluster.storage[1].start_again();
        // Every count query that the load runs in the meantime must be complete.
        wait_until_repaired(cluster, 1);
        cluster.wait_in_sync();
        assert!(cluster.span_counts()[1] >= before);
    });
    // Another node loses the end of its WAL.
    cluster.storage[2].kill();
    truncate_wal(cluster.storage[2].data_dir());
    cluster.storage[2].start_again();
    let metric = |name: &str| cluster.storage[2].metric(name);
    assert_eq!(
        metric("vt_log_losses_total"),
        Some(1.0),
        "the WAL loss must be detected"
    );
    cluster.wait("the spans lost from the WAL are repaired", || {
        metric("vt_damaged_blocks") == Some(0.0)
    });
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

#[test]
fn corrupt_spans_of_the_only_replica_are_saved_from_former_owners() {
    let _turn = under_load::acquire_cluster_permit();
    let mut layout = fast_rebalancing_layout().replication_factor(1);
    layout.storage_flags.push("--storage.scrubBytesPerSecond=100MiB".into());
    let mut cluster = layout.clone().start();
    let load = under_load::heavy_load(42);
    under_load::preload(&cluster, &load, 200);
    let flush = |cluster: &Cluster| {
        for node in &cluster.storage {
            assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
        }
    };
    flush(&cluster);
    cluster.join(&layout);
    cluster.wait("the new node has its share", || {
        cluster.storage[3].get("/cluster/in_sync").0 == 200
    });
    flush(&cluster);
    cluster.storage[3].kill();
    corrupt_largest_sst(cluster.storage[3].data_dir());
    cluster.storage[3].start_again();
    cluster.wait("the corruption is reported", || {
        cluster.status("/cluster/status")["reasons"]
            .to_string()
            .contains("damaged")
    });

    cluster.admin_request("/cluster/transfers/reclaim", &Value::Null);
    cluster.wait("the damage is accepted, and counts succeed", || {
        cluster.storage[3].admin_request("/internal/damage/accept", "", b"").0 == 200
            && cluster.select[0].get(&load.count_path("stats_query")).0 == 200
    });
    cluster.wait("the space is reclaimed", || {
        cluster.storage[0].metric("vt_storage_reclaimable_bytes") == Some(0.0)
    });
    load.check(&cluster.select[0]);
}

fn wait_until_repaired(cluster: &Cluster, node: usize) {
    let metric = |name: &str| cluster.storage[node].metric(name);
    cluster.wait("the corruption is detected", || {
        metric("vt_damaged_blocks_total") > Some(0.0)
    });
    cluster.wait("the corruption is repaired", || {
        metric("vt_damaged_blocks") == Some(0.0)
    });
    cluster.wait("repairs are counted", || {
        metric("vt_repaired_blocks_total") > Some(0.0) && metric("vt_refilled_spans_total") > Some(0.0)
    });
}

/// Flips bits in the largest SST file of RocksDB, in the part of it that holds spans.
fn corrupt_largest_sst(data_dir: &Path) {
    let size = |path: &PathBuf| path.metadata().expect("a size").len();
    let files = std::fs::read_dir(data_dir.join("data")).expect("the data directory");
    let files = files.map(|file| file.expect("an entry").path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let path = tables.max_by_key(size).expect("files with spans");
    let mut bytes = std::fs::read(&path).expect("a file");
    let span_data_len = bytes.len() / 10 * 6;
    let changed = bytes[..span_data_len]
        .iter_mut()
        .skip(CORRUPTION_STRIDE / 8)
        .step_by(CORRUPTION_STRIDE);
    changed.for_each(|byte| *byte ^= 0x10);
    std::fs::write(&path, bytes).expect("a file that can be written");
}

/// Removes the last 300 KB of the newest WAL file, as happens when a host crashes before they are synced.
fn truncate_wal(data_dir: &Path) {
    let files = std::fs::read_dir(data_dir.join("data")).expect("the data directory");
    let files = files.map(|file| file.expect("an entry").path());
    let wal_files = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let wal = wal_files.max().expect("a WAL file");
    let length = wal.metadata().expect("a size").len();
    let file = std::fs::OpenOptions::new()
        .write(true)
        .open(&wal)
        .expect("a writable WAL file");
    file.set_len(length.saturating_sub(300_000)).expect("truncate the WAL");
}
