//! Identifies the backup that a node was restored from, so that nodes can reject a mixture of backups.

use common::query::scalar::format_rfc3339;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// Snapshots without a backup id that were made further apart than this belong to different backups. It is much longer than a
/// backup takes, and shorter than the interval of hourly backups.
const MAX_SNAPSHOT_SPREAD: Duration = Duration::from_secs(30 * 60);

/// A backup, as one of its snapshots describes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Backup {
    pub name: String,
    /// When this node's snapshot was made, in milliseconds since 1970
    pub made_unix_ms: u64,
    /// Shared by all snapshots of the backup. Earlier releases, and scripts that call the snapshot route, give none
    pub id: Option<String>,
}

impl Backup {
    /// False if two snapshots certainly belong to different backups. The restored cluster's id covers the state version too.
    pub(super) fn matches(&self, other: &Self) -> bool {
        let spread = Duration::from_millis(self.made_unix_ms.abs_diff(other.made_unix_ms));
        self.name == other.name && self.id == other.id && (self.id.is_some() || spread <= MAX_SNAPSHOT_SPREAD)
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = i64::try_from(self.made_unix_ms / 1_000).unwrap_or(i64::MAX);
        let made = format_rfc3339(seconds.saturating_mul(1_000_000_000));
        match &self.id {
            Some(id) => write!(f, "{} created at {made} (backup id {id})", self.name),
            None => write!(f, "{} created at {made} (no backup id)", self.name),
        }
    }
}
