//! Requests and responses of `/cluster/bucket`, the paths below it, and `/cluster/reopen`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The status of tiered storage.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BucketStatusResponse {
    /// The bucket's URL.
    pub url: String,
    /// This deployment's folder in the bucket.
    pub folder: Option<String>,
    /// The age at which partitions move to the bucket.
    pub after_days: u32,
    /// The partitions in the bucket.
    pub days: Vec<ColdPartitionInfo>,
    /// Date of the partition that is being uploaded.
    pub moving: Option<String>,
    /// Ids of the nodes that have not finished this upload.
    pub awaited: Vec<String>,
    /// Date of the cold partition that is being downsampled.
    pub thinning: Option<String>,
    /// Number of partitions on this node that are due to be moved.
    pub days_waiting: u32,
    /// Partitions in the bucket before this date were reopened. Absent once their new spans are merged into them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reopened_before: Option<String>,
    pub predecessors: Vec<PredecessorFolderInfo>,
    /// The last error, or the reason why the next partition cannot move.
    pub trouble: Option<String>,
    pub warnings: Vec<String>,
}

/// A partition in the bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ColdPartitionInfo {
    /// The partition's date.
    pub day: String,
    pub spans: u64,
    pub bytes: u64,
    /// Size of the copy that queries do not read, if there is both a full and a downsampled copy.
    pub hidden_bytes: u64,
    /// True if the partition has objects in a folder of another deployment.
    pub foreign: bool,
    /// True if the storage nodes still have a local copy.
    pub on_disks: bool,
}

/// The folder of a deployment that this one was restored, cloned or adopted from.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct PredecessorFolderInfo {
    pub folder: String,
    pub state: PredecessorFolderState,
    /// Number of partitions that are not adopted yet. `null` until the folder has been listed.
    pub days_to_adopt: Option<usize>,
}

/// Who owns the folder. Nothing is deleted in a `foreign` folder.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PredecessorFolderState {
    Foreign,
    TakingOver,
    Owned,
}

/// A request to repair the bucket or to take over folders in it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketActionRequest {
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to discard the spans in missing or corrupt objects.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketDiscardRequest {
    /// The date of a partition, or `all`. Also accepted under the name `repair`.
    #[serde(alias = "repair")]
    pub discard: String,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to make read-only partitions writable again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReopenRequest {
    /// Date of the first partition to make writable. Defaults to the one after the newest partition that is
    /// downsampled or in the bucket.
    pub from: Option<String>,
    /// The date from which partitions become read-only again. Defaults to the day after tomorrow.
    pub until: Option<String>,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}
