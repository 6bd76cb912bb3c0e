//! The record of the backup or snapshot from which a node's data was restored.

use super::{DATA_DIR, NO_RESTORE_FILE};
use common_base::atomic_file;
use common_cluster::ErasureId;
use common_model::date::Date;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339_seconds;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io;
use std::path::Path;

/// It is inside the span store's directory, so that it appears and disappears with the data. Snapshots do not copy it.
const RECORD_FILE: &str = "restored.json";

/// The content of `data/restored.json`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreRecord {
    /// The backup location, or the directory of the snapshot.
    pub from: String,
    /// The name of the backup or snapshot. It can be `latest` only with `started_empty`.
    pub name: String,
    /// When the backup or snapshot was created, in milliseconds since 1970.
    pub created_unix_ms: u64,
    /// The deployment that made the backup. `None` for a snapshot.
    pub deployment: Option<String>,
    /// The position of the restored node in the backup. `None` for a snapshot.
    pub node: Option<usize>,
    /// The id of the cluster node whose snapshot was restored. `None` for a backup.
    pub snapshot_node: Option<String>,
    /// True if the backup was selected as `latest`.
    pub was_latest: bool,
    /// True if the backup had no node for this pod. Nothing was restored, and `deployment` is `None`.
    pub started_empty: bool,
    /// The files that `--storage.restoreSkipDamaged` has left out or rebuilt.
    pub skipped_files: BTreeSet<String>,
    /// The backup's span counts for this node, if it has any.
    pub expected_spans: Option<BTreeMap<Date, u64>>,
    /// The part of `expected_spans` that the store lacked. `None` until its first start.
    pub missing_spans: Option<BTreeMap<Date, u64>>,
    /// Describes the data that was already lost when the backup was made.
    pub backup_loss: Option<String>,
    /// The days that only tiered storage had when the backup was made.
    pub cold_days: BTreeSet<Date>,
    pub erasures: RestoredErasures,
    pub newer_backup: Option<NewerBackup>,
}

/// The backup that could have been restored instead: the newest complete one of the same deployment or its successors.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewerBackup {
    pub name: String,
    /// True if its deployment has taken over the one that made the restored backup.
    pub is_from_successor: bool,
}

/// The erasure requests that the restored backup or snapshot lacked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RestoredErasures {
    pub applied: BTreeSet<ErasureId>,
    /// The requests of other deployments and the damaged ones, with the names of their objects.
    pub unapplied: BTreeMap<ErasureId, String>,
}

impl fmt::Display for RestoreRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "node {node} of backup {}", self.name)?,
            None => write!(f, "snapshot {}", self.name)?,
        }
        let created = format_rfc3339_seconds(UnixNanos::from_millis(self.created_unix_ms).0.cast_signed());
        write!(f, " in {} (created {created}", self.from)?;
        if let Some(deployment) = &self.deployment {
            write!(f, " by deployment {deployment}")?;
        }
        f.write_str(")")
    }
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

    /// True if the node at `path` was restored, and has never started without `--storage.restoreFrom` since. Blocks.
    pub(crate) fn is_unacknowledged(path: &Path) -> bool {
        matches!(Self::read(path), Ok(Some(_))) && !path.join(DATA_DIR).join(NO_RESTORE_FILE).exists()
    }

    /// Replaces the record atomically and durably.
    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        atomic_file::write(&path.join(DATA_DIR).join(RECORD_FILE), &serde_json::to_vec(self)?)
    }
}
