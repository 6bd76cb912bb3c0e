//! Requests and responses of `/cluster/settings`, for a cluster and for a standalone node.

use common_base::config::ByteSize;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The settings of a cluster or a standalone node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct ClusterSettingsInfo {
    /// The default retention.
    pub retention_seconds: u64,
    /// How long expired partitions stay in the trash. `null` while the members' flags are not in effect.
    pub trash_period_seconds: Option<u64>,
    /// The reference date for retention.
    pub today: Option<String>,
    /// Date of the oldest retained partition.
    pub kept_from: String,
    #[serde(flatten)]
    pub read_only: ReadOnlyPartitionsInfo,
    #[serde(flatten)]
    #[schema(value_type = ClusterOnlySettings)]
    pub cluster: Option<ClusterOnlySettings>,
}

/// The settings that a standalone node omits. The tiering schedule follows from the members' flags, and is `null` while
/// it is not in effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct ClusterOnlySettings {
    #[schema(required = false)]
    pub replication_factor: u8,
    /// Number of slots that spans are sharded into.
    #[schema(required = false)]
    pub slots: u16,
    /// The bytes per second that each node may copy from others, such as `50MiB`; `unlimited`; or `default` if the
    /// nodes' flags apply.
    #[schema(required = false)]
    pub transfer_rate: String,
    /// The age at which partitions move to object storage.
    pub bucket_after_days: Option<u32>,
    /// How long the disks keep a partition after it has moved.
    pub bucket_local_copy_seconds: Option<u64>,
    /// The reason why the trash period or the tiering schedule is not in effect.
    pub lifecycle_blocked: Option<String>,
}

/// Which partitions are read-only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReadOnlyPartitionsInfo {
    /// Partitions before this date accept no spans.
    pub read_only_before: Option<String>,
    /// No further partition becomes read-only until this date.
    pub closing_paused_until: Option<String>,
}

/// The settings, with the pending changes and the trash.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct ClusterSettingsResponse {
    #[serde(flatten)]
    pub settings: ClusterSettingsInfo,
    /// Pending changes, which need confirmation.
    pub waiting: Vec<PendingChangeInfo>,
    /// The contents of the trash.
    pub bin: Vec<TrashBatchInfo>,
}

/// A flag change that would delete spans or replicas, and needs confirmation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct PendingChangeInfo {
    /// The flag with its value.
    pub flag: String,
    /// The nodes that were started with this flag.
    pub addrs: Vec<String>,
    /// A description of the effect.
    pub effect: String,
    /// The command with which an operator confirms the change.
    pub accept: String,
}

/// Partitions that were moved to the trash together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TrashBatchInfo {
    /// Date of the first partition.
    pub first_day: String,
    /// Date of the last partition.
    pub last_day: String,
    /// Number of spans on this node.
    pub spans: u64,
    /// Their size on this node.
    pub bytes: u64,
    /// When the partitions are deleted permanently, in RFC 3339.
    pub until: String,
    /// The command that restores these partitions.
    pub undo: String,
}

/// `empty` deletes the partitions in the trash before the trash period ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TrashAction {
    Empty,
}

/// Changes exactly one setting. A standalone node has no `replication_factor`, `transfer_rate` or `today`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterSettingsRequest {
    pub replication_factor: Option<u8>,
    /// The bytes per second that each node may copy from others, such as `50MiB`; `unlimited`; or `default`.
    pub transfer_rate: Option<String>,
    /// The default retention, in the format of `--retentionPeriod`.
    pub retention: Option<String>,
    /// The reference date for retention. It is needed if the clocks have jumped and nothing else confirms the new date.
    pub today: Option<String>,
    /// The first day to retain, if it was dropped for lack of disk space.
    pub kept_from: Option<String>,
    /// An action on the trash.
    pub bin: Option<TrashAction>,
    /// Confirms a disk limit set by a flag: partitions are deleted until this percentage of the disk is in use.
    pub max_disk_usage_percent: Option<u8>,
    /// Confirms a limit on the disk space that spans use, such as `100GiB`, in the same way.
    #[schema(value_type = Option<String>)]
    pub max_disk_space_usage_bytes: Option<ByteSize>,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of a dry run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct ClusterSettingsDryRun {
    /// The settings of a cluster as they would be, or the current ones of a standalone node.
    pub settings: ClusterSettingsResponse,
    /// A description of what the change would do.
    pub effect: String,
}

/// The new settings, or the result of a dry run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum ClusterSettingsOutcome {
    Applied(ClusterSettingsResponse),
    DryRun(ClusterSettingsDryRun),
}
