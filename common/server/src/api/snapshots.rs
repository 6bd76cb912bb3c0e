//! Responses of `/internal/snapshot/…`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A point-in-time copy of one node's data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SnapshotInfo {
    /// Version of the snapshot's format on disk.
    #[serde(default)]
    pub format: u32,
    pub name: String,
    /// Creation time, in milliseconds since 1970.
    pub made_unix_ms: u64,
    /// The cluster id. `null` on a standalone node.
    pub cluster: Option<String>,
    /// The node id. `null` on a standalone node.
    pub node: Option<String>,
    /// Version of the cluster state. The snapshots of a backup are consistent if they all have the same version.
    pub version: Option<u64>,
    /// Shared by all snapshots of one backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_id: Option<String>,
    /// The ids of all members when the snapshot was created. Absent on a standalone node, and if the snapshot does not
    /// record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<String>>,
}

/// Confirms that a snapshot was prepared.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SnapshotPreparedResponse {
    /// The snapshot's name.
    pub prepared: String,
}

/// The snapshot that was created.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SnapshotCreatedResponse {
    pub snapshot: SnapshotInfo,
}

/// The snapshots of one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SnapshotListResponse {
    pub snapshots: Vec<SnapshotInfo>,
}

/// Confirms that a snapshot was deleted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SnapshotDeletedResponse {
    /// The snapshot's name.
    pub deleted: String,
}
