//! What the data directory holds beside blocks and their index, by the lengths of its files.

use super::{bytes_in_chunks, bytes_in_headers};
use crate::engine::store::disk::families::{HINT_INDEX, HINTS, SEEN, WAL};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::View;
use common::query::usage::DiskPart;
use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// No file lies deeper in a folder of the data directory. The bound also ends links that lead in a circle.
const DEPTH: usize = 4;

impl StoreInner {
    /// The parts of the data directory that are not the blocks of `view`, which take `of_blocks` bytes with their index.
    pub(super) fn beside_blocks(&self, view: &View, of_blocks: u64) -> Vec<(DiskPart, u64)> {
        let size = |family: &str| self.rocks.family_size(family);
        // Small blocks and new headers are only in RocksDB's log for a while. They count as what they are, and so not for the log.
        let (mut replaced, mut only_logged) = (0, 0);
        for day in view.partitions() {
            let (files, chunks) = (size(&day.partition.chunks), bytes_in_chunks(day));
            replaced += files.saturating_sub(chunks);
            only_logged += chunks.saturating_sub(files);
            only_logged += bytes_in_headers(day).saturating_sub(size(&day.partition.index));
        }
        let (root, mut files) = (&self.config.storage_data_path, Files::default());
        let data = files.bytes(&self.rocks.directory().data, DEPTH);
        let log = (files.of_logs + size(WAL) + size(SEEN)).saturating_sub(only_logged);
        let hints = size(HINTS) + size(HINT_INDEX);
        vec![
            (DiskPart::Log, log),
            (DiskPart::Replaced, replaced),
            (DiskPart::Hints, hints),
            (DiskPart::Other, data.saturating_sub(of_blocks + log + replaced + hints)),
            (DiskPart::Reserve, files.bytes(&root.join("reserve"), 0)),
            (DiskPart::Consensus, files.bytes(&root.join("meta"), DEPTH)),
            // Last, as they have links to the files of the others.
            (DiskPart::Snapshots, files.bytes(&root.join("snapshots"), DEPTH)),
        ]
    }
}

/// The files that were counted so far.
#[derive(Default)]
struct Files {
    /// By device and inode
    known: HashSet<(u64, u64)>,
    /// Bytes of those that are a log of RocksDB
    of_logs: u64,
}

impl Files {
    /// The bytes of a file or a folder, without files that were counted under another name. What goes meanwhile has none.
    fn bytes(&mut self, path: &Path, depth: usize) -> u64 {
        match (fs::metadata(path), depth.checked_sub(1)) {
            (Ok(folder), Some(below)) if folder.is_dir() => {
                let entries = fs::read_dir(path).into_iter().flatten().flatten();
                entries.map(|entry| self.bytes(&entry.path(), below)).sum()
            }
            (Ok(file), _) if file.is_file() && self.known.insert((file.dev(), file.ino())) => {
                if path.extension().is_some_and(|ending| ending == "log") {
                    self.of_logs += file.len();
                }
                file.len()
            }
            _ => 0,
        }
    }
}
