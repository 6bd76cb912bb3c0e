//! The record of the backup or snapshot from which a node's data was restored.

use super::DATA_DIR;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// It is inside the span store's directory, so that it appears and disappears with the data. Snapshots do not copy it.
const RECORD_FILE: &str = "restored.json";

/// The content of `data/restored.json`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreRecord {
    /// The backup location, or the directory of the snapshot.
    pub from: String,
    /// The name of the backup or snapshot. It is never `latest`.
    pub name: String,
    /// When the backup or snapshot was created, in milliseconds since 1970.
    pub created_unix_ms: u64,
    /// The deployment that made the backup. `None` for a snapshot.
    pub deployment: Option<String>,
    /// The position of the restored node in the backup. `None` for a snapshot.
    pub node: Option<usize>,
}

impl RestoreRecord {
    /// Reads the record of the node whose `--storageDataPath` is `path`. Returns `None` if the node was not restored, or
    /// by a release before 0.5.0.
    ///
    /// # Errors
    /// Fails if the record is unreadable.
    pub fn read(path: &Path) -> io::Result<Option<Self>> {
        let file = path.join(DATA_DIR).join(RECORD_FILE);
        match fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(record) => Ok(Some(record)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", file.display()))),
        }
    }

    /// Replaces the record atomically and durably.
    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        let directory = path.join(DATA_DIR);
        let temporary = directory.join(RECORD_FILE).with_extension("new");
        let mut file = File::create(&temporary)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(temporary, directory.join(RECORD_FILE))?;
        File::open(directory)?.sync_all()
    }
}
