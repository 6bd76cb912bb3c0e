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
            let size = file.size as u64;
            let sizes = sizes.entry(file.column_family_name).or_default();
            sizes.bytes += size;
            sizes.linked_bytes += if self.is_hard_linked(&file.name) { size } else { 0 };
        }
        Ok(sizes)
    }

    /// True if a file of this column family has another hard link.
    pub(crate) fn has_hard_linked_files(&self, family: &str) -> Result<bool, StorageError> {
        let mut files = self.db().live_files()?.into_iter();
        Ok(files.any(|file| file.column_family_name == family && self.is_hard_linked(&file.name)))
    }

    /// True if deleting a file would free no space, because it has another hard link.
    pub(crate) fn is_hard_linked(&self, file_name: &str) -> bool {
        let path = self.directory().data.join(file_name.trim_start_matches('/'));
        fs::metadata(path).is_ok_and(|meta| meta.nlink() > 1)
    }
}
