//! Requests and responses of `/cluster/settings`, for a cluster and for a standalone node.

use common_base::config::ByteSize;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cluster-wide settings.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterSettingsInfo {
    pub replication_factor: u8,
    /// Number of slots that spans are sharded into.
    pub slots: u16,
    /// The default retention.
    pub retention_seconds: u64,
    /// The reference date for retention.
    pub today: Option<String>,
    /// Date of the oldest retained partition.
    pub kept_from: String,
    /// The bytes per second that each node may copy from others, such as `50MiB`; `unlimited`; or `default` if the
    /// nodes' flags apply.
    #[serde(default)]
    pub transfer_rate: String,
    #[serde(flatten)]
    pub lifecycle: EffectiveLifecycleInfo,
    #[serde(flatten)]
    pub read_only: ReadOnlyPartitionsInfo,
}

/// The trash period and the tiering schedule, which follow from the members' flags. A value is `null` while it is not
/// in effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct EffectiveLifecycleInfo {
    /// How long expired partitions stay in the trash.
    pub trash_period_seconds: Option<u64>,
    /// The age at which partitions move to object storage.
    pub bucket_after_days: Option<u32>,
    /// How long the disks keep a partition after it has moved.
    pub bucket_local_copy_seconds: Option<u64>,
    /// The reason why a value is not in effect.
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

/// The settings of a cluster, with its pending changes and its trash.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterSettingsResponse {
    #[serde(flatten)]
    pub settings: ClusterSettingsInfo,
    /// Pending changes, which need confirmation.
    pub waiting: Vec<PendingChangeInfo>,
    /// The contents of the trash.
    pub bin: Vec<TrashBatchInfo>,
}

/// The settings of a standalone node, with its pending changes and its trash.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StandaloneSettingsResponse {
    /// The default retention.
    pub retention_seconds: u64,
    /// How long expired partitions stay in the trash.
    pub trash_period_seconds: u64,
    /// The reference date for retention.
    pub today: Option<String>,
    /// Date of the oldest retained partition.
    pub kept_from: String,
    #[serde(flatten)]
    pub read_only: ReadOnlyPartitionsInfo,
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

/// Changes exactly one setting of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterSettingsRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_factor: Option<u8>,
    /// The bytes per second that each node may copy from others, such as `50MiB`; `unlimited`; or `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer_rate: Option<String>,
    /// The default retention, in the format of `--retentionPeriod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
    /// The reference date for retention. It is needed if the clocks have jumped and nothing else confirms the new date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub today: Option<String>,
    /// The first day to retain, if it was dropped for lack of disk space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_from: Option<String>,
    /// An action on the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bin: Option<TrashAction>,
    /// Confirms a disk limit set by a flag: partitions are deleted until this percentage of the disk is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_disk_usage_percent: Option<u8>,
    /// Confirms a limit on the disk space that spans use, such as `100GiB`, in the same way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub max_disk_space_usage_bytes: Option<ByteSize>,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// Changes exactly one setting of a standalone node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StandaloneSettingsRequest {
    /// The default retention, in the format of `--retentionPeriod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
    /// The first day to retain, if it was dropped for lack of disk space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_from: Option<String>,
    /// An action on the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bin: Option<TrashAction>,
    /// Confirms a disk limit set by a flag: partitions are deleted until this percentage of the disk is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_disk_usage_percent: Option<u8>,
    /// Confirms a limit on the disk space that spans use, such as `100GiB`, in the same way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub max_disk_space_usage_bytes: Option<ByteSize>,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

impl From<StandaloneSettingsRequest> for ClusterSettingsRequest {
    fn from(request: StandaloneSettingsRequest) -> Self {
        Self {
            replication_factor: None,
            transfer_rate: None,
            retention: request.retention,
            today: None,
            kept_from: request.kept_from,
            bin: request.bin,
            max_disk_usage_percent: request.max_disk_usage_percent,
            max_disk_space_usage_bytes: request.max_disk_space_usage_bytes,
            dry_run: request.dry_run,
        }
    }
}

/// The result of a dry run in a cluster, with the settings as they would be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterSettingsDryRun {
    pub settings: ClusterSettingsInfo,
    /// A description of what the change would do.
    pub effect: String,
}

/// The result of a dry run on a standalone node, with the current settings.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StandaloneSettingsDryRun {
    pub settings: StandaloneSettingsResponse,
    /// A description of what the change would do.
    pub effect: String,
}

/// The new settings, or the result of a dry run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum ClusterSettingsOutcome {
    Applied(ClusterSettingsResponse),
    DryRun(ClusterSettingsDryRun),
}

/// The new settings, or the result of a dry run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum StandaloneSettingsOutcome {
    Applied(StandaloneSettingsResponse),
    DryRun(StandaloneSettingsDryRun),
}
