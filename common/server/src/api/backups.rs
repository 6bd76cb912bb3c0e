//! Requests and responses of `/internal/backup/…`. Each operation runs as a task, whose result the client polls.

use super::admin::AdminErrorResponse;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoResponses, ToSchema};

/// The prefix of the snapshots from which backups are uploaded. Nodes delete abandoned snapshots with this prefix.
pub const BACKUP_SNAPSHOT_PREFIX: &str = "vtctl-backup-";

/// The name that selects the newest complete backup.
pub const LATEST_BACKUP: &str = "latest";

/// Names a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupNameRequest {
    pub name: String,
}

/// Uploads a snapshot as this node's part of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupUploadRequest {
    /// The name of a backup that has begun.
    pub name: String,
    /// The snapshot's name, which starts with `vtctl-backup-`. The node deletes the snapshot afterwards.
    pub snapshot: String,
}

/// Completes a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupCommitRequest {
    pub name: String,
    /// The `manifest` of each node's upload.
    pub manifests: Vec<String>,
    /// Let this backup replace earlier ones even if they have data that it lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
}

/// Deletes one backup, or the backups that a policy does not keep. Without a name, it also deletes abandoned
/// incomplete backups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupDeleteRequest {
    /// The backup to delete. Cannot be combined with a policy.
    pub name: Option<String>,
    /// Keep this many of the newest complete backups.
    pub keep_last: Option<u32>,
    /// Keep the backups that are at most this much older than the newest complete one.
    pub keep_within_seconds: Option<u64>,
    /// Only report which backups would be deleted.
    pub dry_run: bool,
}

/// Makes this deployment the successor of another in the backup location.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupTakeOverRequest {
    /// The other deployment's id. By default, the one that this deployment was restored or cloned from.
    pub deployment: Option<String>,
    /// Only describe the effect.
    pub dry_run: bool,
}

/// Identifies a task on the node that started it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupTaskId {
    pub task: String,
}

/// Describes the responses of the routes that start a task.
#[derive(IntoResponses)]
pub enum BackupTaskResponses {
    /// The task has started
    #[response(status = 200)]
    Started(BackupTaskId),
    /// The node has no `--backup.url`, or too many tasks
    #[response(status = 409)]
    Rejected(AdminErrorResponse),
}

/// The state of a task. It has ended if `result` or `error` is set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupTaskStatus {
    /// Progress of an upload or a verification.
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// The result, with the schema that the operation names.
    pub result: Option<Value>,
    pub error: Option<String>,
    /// The cause of some errors: `backup_conflict` or `unknown_predecessor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_code: Option<String>,
}

/// Describes what a takeover did or, for a dry run, would do.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupTakeOverResult {
    /// The description, for an operator to read.
    pub effect: String,
    /// True if there are neither backups nor erasure requests to take over.
    pub changes_nothing: bool,
}

/// Whether a backup can be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BackupState {
    Complete,
    /// It is still running, has failed or was interrupted.
    Incomplete,
    /// An object is missing or corrupt.
    Damaged,
}

/// A backup in the backup location.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupInfo {
    pub name: String,
    pub state: BackupState,
    /// When the backup began, in RFC 3339 format. `null` if its record is corrupt.
    pub created: Option<String>,
    /// Id of the cluster or single node that was backed up. `null` if its record is corrupt.
    pub deployment: Option<String>,
    /// Addresses of the storage nodes, in the order in which `--storage.restoreNode` counts them.
    pub nodes: Vec<String>,
    /// Size of the files of all nodes.
    pub bytes: u64,
    /// The part of `bytes` that the location did not have yet.
    pub uploaded_bytes: u64,
    #[serde(default)]
    pub contents: BackupSummary,
}

/// The spans that a backup has, and those that it lacks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupSummary {
    /// Number of stored spans, without the trash and tiered storage. Replicas count once. `null` if the backup
    /// does not record it.
    pub spans: Option<u64>,
    /// Oldest first.
    pub days: Vec<BackupDay>,
    /// Number of slots that had lost all replicas of some spans.
    pub lost_slots: usize,
    /// The days of which a node had quarantined data, or data that a restore had skipped.
    pub damaged_days: Vec<String>,
    /// Set if an earlier backup has data that this one lacks. This one then expires no others.
    pub degraded: Option<String>,
}

/// The spans of one day at the time of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupDay {
    /// A UTC date, such as `2026-12-20`.
    pub day: String,
    pub spans: u64,
    /// True if these spans are only in tiered storage, and not in the backup.
    pub tiered_only: bool,
}

/// The backups in the backup location, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupListResult {
    pub url: String,
    /// Id of the responding cluster or single node.
    pub deployment: String,
    pub backups: Vec<BackupInfo>,
    /// The deployments whose backups the responding one has taken over.
    #[serde(default)]
    pub taken_over: Vec<String>,
}

/// The result of one node's upload.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupUploadResult {
    /// The name of the object that lists the node's files.
    pub manifest: String,
}

/// The result of reading a whole backup. It is intact if `problems` is empty.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupVerifyResult {
    pub name: String,
    /// Number of objects that were checked.
    pub objects: u64,
    pub bytes: u64,
    /// Describes the missing and corrupt objects. A long list is shortened.
    pub problems: Vec<String>,
    /// The backups that need these objects.
    pub damaged_backups: Vec<String>,
    #[serde(default)]
    pub contents: BackupSummary,
}

/// The result of deleting backups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupDeleteResult {
    /// The backups that were deleted, or would be.
    pub deleted: Vec<String>,
    /// Size of the deleted objects. 0 in a dry run.
    pub freed_bytes: u64,
    pub warnings: Vec<String>,
}
