//! Point-in-time copies of the data directory, made with hard links. A checkpoint takes neither time nor space until
//! the store deletes files that it references.

use super::directory::{DataDirectory, exists};
use super::rocks::RocksStore;
use rocksdb::checkpoint::Checkpoint;
use std::path::Path;
use vtstorage_disk::directory::sync_directory;
use vtstorage_disk::error::StorageError;

impl RocksStore {
    /// Creates a copy of `data/` at `target`, including the store's metadata files. Memtables are flushed first, so
    /// little of RocksDB's log has to be copied.
    pub(crate) fn checkpoint(&self, target: &Path) -> Result<(), StorageError> {
        Checkpoint::new(self.db())?.create_checkpoint(target)?;
        self.directory().copy_metadata_files(target)
    }
}

impl DataDirectory {
    /// Copies the store's metadata files into a RocksDB checkpoint.
    fn copy_metadata_files(&self, target: &Path) -> Result<(), StorageError> {
        let corruption_file = exists(&self.data.join(Self::CORRUPTION_FILE))?.then_some(Self::CORRUPTION_FILE);
        for name in Self::METADATA_FILES.into_iter().chain(corruption_file) {
            let from = self.data.join(name);
            let to = target.join(name);
            let copied = std::fs::copy(&from, &to).and_then(|_| std::fs::File::open(&to)?.sync_all());
            copied.map_err(|e| StorageError::Directory(format!("{}: {e}", to.display())))?;
        }
        sync_directory(target).map_err(|e| StorageError::Directory(format!("{}: {e}", target.display())))
    }
}
