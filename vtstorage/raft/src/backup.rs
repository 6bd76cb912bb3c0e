//! Identifies the backup that a node was restored from, so that nodes can reject a mixture of backups.

use common_plan::query::scalar::format_rfc3339;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// Snapshots without a backup id that were created further apart than this belong to different backups. The limit is
/// much longer than a backup takes, and shorter than the interval of hourly backups.
const MAX_SNAPSHOT_SPREAD: Duration = Duration::from_secs(30 * 60);

/// Identifies a backup, as described by one of its snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupIdentity {
    pub name: String,
    /// Creation time of this node's snapshot, in milliseconds since the Unix epoch.
    #[serde(rename = "made_unix_ms")]
    pub created_unix_ms: u64,
    /// Shared by all snapshots of the backup. Scripts that call the snapshot route may set none.
    pub id: Option<String>,
    /// The name in the backup location, where it differs from the snapshot's `name`. Only used in messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
}

impl BackupIdentity {
    /// False if two snapshots certainly belong to different backups. The provisional cluster id covers the state version
    /// too.
    pub(super) fn matches(&self, other: &Self) -> bool {
        let spread = Duration::from_millis(self.created_unix_ms.abs_diff(other.created_unix_ms));
        self.name == other.name && self.id == other.id && (self.id.is_some() || spread <= MAX_SNAPSHOT_SPREAD)
    }
}

impl fmt::Display for BackupIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = i64::try_from(self.created_unix_ms / 1_000).unwrap_or(i64::MAX);
        let created_at = format_rfc3339(seconds.saturating_mul(1_000_000_000));
        let name = self.label.as_ref().unwrap_or(&self.name);
        match &self.id {
            Some(id) => write!(f, "{name} created at {created_at} (backup id {id})"),
            None => write!(f, "{name} created at {created_at} (no backup id)"),
        }
    }
}
