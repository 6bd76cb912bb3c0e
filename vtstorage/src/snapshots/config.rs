//! Flags for snapshots.

use std::path::PathBuf;

/// Flags for restoring a node from a snapshot at startup.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct SnapshotConfig {
    /// Backup to restore if the node has no data yet (see docs/operate/backup.md): a backup location followed by the
    /// backup's name or `latest`, such as `s3://BUCKET/PREFIX/latest`, or the directory of a snapshot. Existing data
    /// is never replaced: if it does not come from this backup, the log and `vtctl status` say so.
    /// `latest` fails and lists the candidates if the newest backup is degraded, or several deployments have backups
    #[arg(long = "storage.restoreFrom", value_name = "URL")]
    pub storage_restore_from: Option<PathBuf>,
}
