//! Flags for snapshots.

use std::path::PathBuf;

/// Flags for restoring a node from a snapshot at startup.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct SnapshotConfig {
    /// Snapshot directory to restore from if the node has no data yet (see docs/operate/backup.md). Ignored if the node
    /// already has data
    #[arg(long = "storage.restoreFrom", value_name = "DIR")]
    pub storage_restore_from: Option<PathBuf>,
}
