//! The sync marker file: a small file next to a store's WAL that records how far the WAL was synced, and how the
//! process ended. A store opens with whatever it finds in its WAL. Missing data (the host stopped before a sync, the
//! disk lost it, a bit flipped) can be detected only with this separate record.

use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

/// The content of the sync marker file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SyncMarkerRecord {
    /// Number of the last sync marker that is certain to be in the WAL.
    pub mark: u64,
    /// Boot id of the host when the record was written.
    pub boot: String,
    /// True if writes that were acknowledged after the marker may not be on disk yet.
    pub unsynced: bool,
    /// True if the process shut down cleanly.
    pub ended: bool,
}

/// An open sync marker file. It is overwritten in place within one disk sector, so that a write is never torn.
#[derive(Debug)]
pub struct SyncMarkerFile(File);

const FILE_PREFIX: &str = "vtstorage witness 1 ";
const FILE_BYTES: usize = 512;

/// Returns the id of the host's current boot, or an empty string if the system does not provide one.
pub fn boot_id() -> String {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    id.unwrap_or_default().trim().to_owned()
}

impl SyncMarkerFile {
    /// Opens or creates the file. Also returns its record, or `None` if the file is new or corrupt.
    ///
    /// # Errors
    /// Fails if the file can be neither read nor created.
    pub fn open(path: &Path) -> io::Result<(Self, Option<SyncMarkerRecord>)> {
        let content = match std::fs::read(path) {
            Ok(bytes) => Some(bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let record = content.as_deref().and_then(parse);
        if content.is_some_and(|content| !content.is_empty()) && record.is_none() {
            tracing::warn!(path = %path.display(), "cannot verify the WAL: the sync marker is corrupt");
        }
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        Ok((Self(file), record))
    }

    /// Overwrites the record, without syncing it.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, record: &SyncMarkerRecord) -> io::Result<()> {
        let fields = serde_json::to_string(record)?;
        let text = format!("{FILE_PREFIX}{:016x} {fields}", xxh3_64(fields.as_bytes()));
        self.0
            .write_all_at(format!("{text:<width$}\n", width = FILE_BYTES - 1).as_bytes(), 0)
    }

    /// Makes the last written record survive a power failure.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

fn parse(bytes: &[u8]) -> Option<SyncMarkerRecord> {
    let text = std::str::from_utf8(bytes).ok()?.trim_end();
    let (sum, fields) = text.strip_prefix(FILE_PREFIX)?.split_once(' ')?;
    let has_valid_checksum = u64::from_str_radix(sum, 16).ok()? == xxh3_64(fields.as_bytes());
    serde_json::from_str(fields).ok().filter(|_| has_valid_checksum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_returns_the_last_written_record() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("witness");
        let (file, initial) = SyncMarkerFile::open(&path).unwrap();
        assert_eq!(initial, None);
        let mut record = SyncMarkerRecord {
            mark: u64::MAX,
            boot: boot_id(),
            unsynced: false,
            ended: false,
        };
        file.write(&record).unwrap();
        (record.mark, record.ended) = (7, true);
        file.write(&record).unwrap();
        file.sync().unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), FILE_BYTES as u64);
        assert_eq!(SyncMarkerFile::open(&path).unwrap().1, Some(record));
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace(":7", ":8")).unwrap();
        assert_eq!(
            SyncMarkerFile::open(&path).unwrap().1,
            None,
            "a flipped bit must be detected"
        );
    }
}
