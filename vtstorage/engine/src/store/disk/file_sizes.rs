//! The disk usage of the store's files, and how much of it deleting them would free.

use super::rocks::RocksStore;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use vtstorage_disk::error::StorageError;

/// The total size of some files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct FileSizes {
    pub(crate) bytes: u64,
    /// Size of the files that have other hard links, for example in a snapshot.
    pub(crate) linked_bytes: u64,
}

impl RocksStore {
    /// Returns the file sizes of each column family, by family name.
    pub(crate) fn file_sizes(&self) -> Result<BTreeMap<String, FileSizes>, StorageError> {
        let mut sizes: BTreeMap<String, FileSizes> = BTreeMap::new();
        for file in self.db().live_files()? {
            let path = self.directory().data.join(file.name.trim_start_matches('/'));
            let size = file.size as u64;
            let links = fs::metadata(path).map_or(1, |meta| meta.nlink());
            let sizes = sizes.entry(file.column_family_name).or_default();
            sizes.bytes += size;
            sizes.linked_bytes += if links > 1 { size } else { 0 };
        }
        Ok(sizes)
    }
}
