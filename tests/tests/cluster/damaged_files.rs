//! Bits flip in the files of a storage node, or its log lacks its end: it notices, serves the rest, and fetches what it
//! lost from its replicas.

use super::joined::layout;
use super::under_load;
use std::path::{Path, PathBuf};
use tests::cluster::Cluster;

/// Between two bytes that are changed.
const STEP: usize = 48 << 10;

#[test]
fn damaged_blocks_are_found_and_repaired() {
    let _turn = under_load::turn();
    let mut layout = layout();
    layout.storage_flags.push("--storage.scrubBytesPerSecond=100MiB".into());
    let mut cluster = layout.start();
    let load = under_load::heavy_load(43);
    under_load::store(&cluster, &load, 600);
    under_load::run(&mut cluster, &load, |cluster| {
        let (status, answer) = cluster.storage[1].post("/internal/force_flush", "text/plain", b"");
        assert_eq!(status, 200, "{answer}");
        let before = cluster.spans()[1];
        cluster.storage[1].kill();
        damage(cluster.storage[1].data_dir());
        cluster.storage[1].start_again();
        // Each count that the load takes meanwhile is complete.
        wait_until_repaired(cluster, 1);
        cluster.wait_in_sync();
        assert!(cluster.spans()[1] >= before);
    });
    // Another node loses the end of its log.
    cluster.storage[2].kill();
    cut_off_log(cluster.storage[2].data_dir());
    cluster.storage[2].start_again();
    let metric = |name: &str| cluster.storage[2].metric(name);
    assert_eq!(metric("vt_log_losses_total"), Some(1.0), "it is noticed");
    cluster.wait("what the log has lost is fetched", || {
        metric("vt_damaged_blocks") == Some(0.0)
    });
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

fn wait_until_repaired(cluster: &Cluster, node: usize) {
    let metric = |name: &str| cluster.storage[node].metric(name);
    cluster.wait("damage is found", || metric("vt_damaged_blocks_total") > Some(0.0));
    cluster.wait("damage is repaired", || metric("vt_damaged_blocks") == Some(0.0));
    cluster.wait("repairs are counted", || {
        metric("vt_repaired_blocks_total") > Some(0.0) && metric("vt_refilled_spans_total") > Some(0.0)
    });
}

/// Changes bytes in the largest file of RocksDB, which has spans, where these lie.
fn damage(data_dir: &Path) {
    let size = |path: &PathBuf| path.metadata().expect("a size").len();
    let files = std::fs::read_dir(data_dir.join("data")).expect("the data directory");
    let files = files.map(|file| file.expect("an entry").path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let path = tables.max_by_key(size).expect("files with spans");
    let mut bytes = std::fs::read(&path).expect("a file");
    let spans = bytes.len() / 10 * 6;
    let changed = bytes[..spans].iter_mut().skip(STEP / 8).step_by(STEP);
    changed.for_each(|byte| *byte ^= 0x10);
    std::fs::write(&path, bytes).expect("a file that can be written");
}

/// Takes the last 300 KB off the newest log, as a host does that stops before they are on the disk.
fn cut_off_log(data_dir: &Path) {
    let files = std::fs::read_dir(data_dir.join("data")).expect("the data directory");
    let files = files.map(|file| file.expect("an entry").path());
    let log = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let log = log.max().expect("a log");
    let length = log.metadata().expect("a size").len();
    let file = std::fs::OpenOptions::new()
        .write(true)
        .open(&log)
        .expect("a log that can be written");
    file.set_len(length.saturating_sub(300_000)).expect("a shorter log");
}
