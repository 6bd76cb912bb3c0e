//! The flags of snapshots.

use std::path::PathBuf;

/// Where a node begins.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct SnapshotConfig {
    /// Directory of a snapshot to start from if the node has no data yet (see docs/operate/backup.md). A node that has data
    /// ignores it
    #[arg(long = "storage.restoreFrom", value_name = "DIR")]
    pub storage_restore_from: Option<PathBuf>,
}
