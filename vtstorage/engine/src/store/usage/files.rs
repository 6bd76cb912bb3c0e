//! Measures the contents of the data directory other than blocks and their index, by file size.

use super::{UsageMeter, bytes_in_chunks, bytes_in_headers};
use crate::store::disk::families::{HINT_INDEX, HINTS, SEEN, WAL};
use crate::store::memory::view::StoreView;
use common_plan::query::usage::DiskCategory;
use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Maximum depth of a file in a subdirectory of the data directory. The limit also stops at symlink cycles.
const MAX_DEPTH: usize = 4;

impl UsageMeter {
    /// Returns the size of each part of the data directory other than the blocks of `view`, which take `block_bytes`
    /// with their index.
    pub(super) fn non_block_usage(&self, view: &StoreView, block_bytes: u64) -> Vec<(DiskCategory, u64)> {
        let size = |family: &str| self.context.rocks.family_size(family);
        // Small blocks and new headers are temporarily only in RocksDB's log. They count as blocks, so they are
        // subtracted from the log.
        let mut replaced = 0;
        let mut only_logged = 0;
        for partition in view.partitions() {
            let files = size(&partition.partition.chunks);
            let chunks = bytes_in_chunks(partition);
            replaced += files.saturating_sub(chunks);
            only_logged += chunks.saturating_sub(files);
            only_logged += bytes_in_headers(partition).saturating_sub(size(&partition.partition.index));
        }
        let root = &self.context.config.storage_data_path;
        let mut files = FileSizeCounter::default();
        let data = files.measure(&self.context.rocks.directory().data, MAX_DEPTH);
        let log = (files.log_bytes + size(WAL) + size(SEEN)).saturating_sub(only_logged);
        let hints = size(HINTS) + size(HINT_INDEX);
        vec![
            (DiskCategory::Wal, log),
            (DiskCategory::Replaced, replaced),
            (DiskCategory::Hints, hints),
            (
                DiskCategory::Other,
                data.saturating_sub(block_bytes + log + replaced + hints),
            ),
            (DiskCategory::Reserve, files.measure(&root.join("reserve"), 0)),
            (DiskCategory::Consensus, files.measure(&root.join("meta"), MAX_DEPTH)),
            // Counted last, because snapshots contain hard links to the other files.
            (
                DiskCategory::Snapshots,
                files.measure(&root.join("snapshots"), MAX_DEPTH),
            ),
        ]
    }
}

/// Sums file sizes, counting hard-linked files only once.
#[derive(Default)]
struct FileSizeCounter {
    /// The files counted so far, by device and inode.
    seen: HashSet<(u64, u64)>,
    /// Total size of RocksDB's log files among them.
    log_bytes: u64,
}

impl FileSizeCounter {
    /// Returns the size of a file or directory, excluding files that were counted under another name. Files that are
    /// deleted concurrently count as 0.
    fn measure(&mut self, path: &Path, depth: usize) -> u64 {
        match (fs::metadata(path), depth.checked_sub(1)) {
            (Ok(folder), Some(remaining_depth)) if folder.is_dir() => {
                let entries = fs::read_dir(path).into_iter().flatten().flatten();
                entries.map(|entry| self.measure(&entry.path(), remaining_depth)).sum()
            }
            (Ok(file), _) if file.is_file() && self.seen.insert((file.dev(), file.ino())) => {
                if path.extension().is_some_and(|extension| extension == "log") {
                    self.log_bytes += file.len();
                }
                file.len()
            }
            _ => 0,
        }
    }
}
