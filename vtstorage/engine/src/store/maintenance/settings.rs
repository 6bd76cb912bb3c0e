//! Loads the settings that delete data. After a restore they may be outdated, and need confirmation again.

use crate::store::disk::directory::file_error;
use crate::store::inner::StoreInner;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use vtstorage_disk::error::StorageError;

/// Exists from a restore until the store is first opened.
const RESTORED_MARKER: &str = "data/unconfirmed-settings";

/// Marks the closed store in `path`, a `--storageDataPath`, as restored. The caller must sync its `data` directory.
///
/// # Errors
/// Fails if the marker file cannot be written.
pub fn mark_restored(path: &Path) -> io::Result<()> {
    File::create(path.join(RESTORED_MARKER))?.sync_all()
}

impl StoreInner {
    pub(crate) fn load_settings(&self) -> Result<(), StorageError> {
        let marker = self.context.config.storage_data_path.join(RESTORED_MARKER);
        let is_restored = marker.try_exists().map_err(|error| file_error(&marker, &error))?;
        self.load_limits(is_restored)?;
        self.load_standalone_state(is_restored)?;
        // If the result cannot be made durable, as on a full disk, the next start repeats this.
        if is_restored && self.rocks.sync().is_ok() {
            fs::remove_file(&marker).map_err(|error| file_error(&marker, &error))?;
        }
        Ok(())
    }
}
