//! What a snapshot says of itself.

use super::{RECORD, SnapshotName};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

const FORMAT: u32 = 1;

/// The file `snapshot.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    format: u32,
    pub name: String,
    /// Milliseconds since 1970
    pub made_unix_ms: u64,
    /// The cluster that the node was a member of
    pub cluster: Option<String>,
    pub node: Option<String>,
    /// Version of the cluster's state. Equal in all snapshots of a backup, they fit together
    pub version: Option<u64>,
    /// Shared by all snapshots of one backup. It also certifies that the node kept its delivered hints from before the first of
    /// these snapshots until this one
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_id: Option<String>,
}

impl Record {
    pub(super) fn new(name: &SnapshotName, made_unix_ms: u64) -> Self {
        Self {
            format: FORMAT,
            name: name.to_string(),
            made_unix_ms,
            cluster: None,
            node: None,
            version: None,
            backup_id: None,
        }
    }

    /// Of the snapshot in a directory.
    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        let record: Self = serde_json::from_slice(&std::fs::read(directory.join(RECORD))?)?;
        match record.format {
            FORMAT => Ok(record),
            other => Err(io::Error::other(format!(
                "the snapshot has format version {other}, but this binary supports version {FORMAT}"
            ))),
        }
    }

    /// It is on the disk when this returns.
    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        let mut file = File::create(directory.join(RECORD))?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        File::open(directory)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_is_that_of_releases() {
        let alone = Record::new(&"monday".parse().unwrap(), 1_700_000_000_000);
        let member = Record {
            cluster: Some("07".into()),
            node: Some("05".into()),
            version: Some(9),
            ..alone.clone()
        };
        let with_id = Record {
            backup_id: Some("c0ffee".into()),
            ..member.clone()
        };
        for (name, record) in [
            ("snapshot", alone),
            ("snapshot of a member", member),
            ("snapshot with a backup id", with_id),
        ] {
            let directory = tempfile::tempdir().unwrap();
            record.write(directory.path()).unwrap();
            let text = std::fs::read_to_string(directory.path().join(RECORD)).unwrap();
            crate::golden::same_text("metadata.txt", name, &text);
            assert_eq!(Record::read(directory.path()).unwrap(), record);
        }
    }
}
