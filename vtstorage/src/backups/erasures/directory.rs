//! Erasure objects as files in a local directory, which belongs to a snapshot or to a restored node.

use super::objects::{ErasureListing, ErasureObject, decode};
use crate::backups::blocking;
use crate::backups::error::BackupError;
use crate::snapshots::RESTORED_ERASURES_DIR;
use bytes::Bytes;
use common_base::atomic_file;
use common_cluster::ErasureRequest;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use vtstorage_disk::directory::create_synced_directory;

/// The directory exists only once it has an object.
pub(super) struct ErasureDirectory(pub(super) PathBuf);

impl ErasureDirectory {
    /// `parent` is the directory of a snapshot, or a node's `--storageDataPath`.
    pub(super) fn within(parent: &Path) -> Self {
        Self(parent.join(RESTORED_ERASURES_DIR))
    }

    pub(super) async fn list(&self) -> io::Result<ErasureListing> {
        let directory = self.0.clone();
        blocking(move || {
            let entries = match fs::read_dir(directory) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ErasureListing(BTreeSet::new())),
                entries => entries?,
            };
            let mut objects = BTreeSet::new();
            for entry in entries {
                objects.extend(entry?.file_name().to_str().and_then(ErasureObject::from_file_name));
            }
            Ok(ErasureListing(objects))
        })
        .await
    }

    pub(super) async fn read(&self, object: &ErasureObject) -> Result<(ErasureRequest, Bytes), BackupError> {
        let path = self.0.join(object.file_name());
        let name = path.display().to_string();
        decode(&name, &blocking(move || fs::read(path)).await?.into())
    }

    /// Writes an object atomically and durably.
    pub(super) async fn write(&self, object: &ErasureObject, content: Bytes) -> io::Result<()> {
        let directory = self.0.clone();
        let name = object.file_name();
        blocking(move || {
            create_synced_directory(&directory)?;
            atomic_file::write(&directory.join(name), &content)
        })
        .await
    }

    pub(super) async fn remove(&self, object: &ErasureObject) -> io::Result<()> {
        let path = self.0.join(object.file_name());
        blocking(move || fs::remove_file(path)).await
    }
}
