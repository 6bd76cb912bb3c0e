//! Snapshots: named point-in-time copies of a node's data, for backups.
//!
//! ```text
//! <storageDataPath>/snapshots/<name>/
//!   snapshot.json        creation time, cluster and backup id
//!   data/                hard links to the node's data
//!   meta/                hard links to the cluster metadata, on a cluster node
//!   restored-erasures/   later erasure requests, which a restore applies
//! ```
//!
//! `restore` initializes a node's directory from a copy of a snapshot. This module does not interpret the contents
//! of the directories.

mod config;
mod manager;
mod manifest;
mod name;
mod prepared;
mod restore;
mod restore_record;
mod router;

pub use config::SnapshotConfig;
pub(crate) use manager::SnapshotView;
pub use manager::{ClusterSnapshotSource, SnapshotError, SnapshotManager};
pub use manifest::SnapshotManifest;
pub(crate) use manifest::finished_erasures;
pub use name::{BackupId, SnapshotName};
pub use restore::RestoreMode;
pub(crate) use restore::{StagedRestore, restore};
pub use restore_record::{NewerBackup, RestoreRecord, RestoredErasures};
pub(crate) use router::SnapshotApiDoc;
pub use router::snapshot_router;

pub(crate) const SNAPSHOTS_DIR: &str = "snapshots";
const MANIFEST_FILE: &str = "snapshot.json";
pub(crate) const DATA_DIR: &str = "data";
pub(crate) const META_DIR: &str = "meta";
/// Holds the name under which a standalone store writes to object storage. It is not part of snapshots, so a restored
/// store gets a new identity.
pub(crate) const STORE_NAME_FILE: &str = "bucket-owner";
/// Exists in the span store's directory once the node has started without `--storage.restoreFrom`. Releases before
/// 0.5.0 wrote neither this file nor a [`RestoreRecord`].
pub(crate) const NO_RESTORE_FILE: &str = "no-restore";
/// In a snapshot, holds the erasure requests that it lacks. In a restored node, holds them until they are submitted.
pub(crate) const RESTORED_ERASURES_DIR: &str = "restored-erasures";
