//! The response of `/cluster/status` on a standalone node.

use super::settings::ClusterSettingsResponse;
use serde::Serialize;
use utoipa::ToSchema;

/// An overview of a standalone node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct StandaloneStatusResponse {
    /// True if `reasons` is empty.
    pub healthy: bool,
    /// Faults of the disk, the stored data and the background jobs, each with its remedy.
    pub reasons: Vec<String>,
    /// Other conditions that need attention.
    pub warnings: Vec<String>,
    /// The backup or snapshot that this node was restored from, and how many of its spans were restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// Names of the background jobs whose last step failed.
    pub failing_jobs: Vec<String>,
    /// The release, such as `0.8.0`.
    pub app_version: String,
    /// The commit that the binary was built from.
    pub commit: String,
    pub disk: StandaloneDiskInfo,
    #[serde(flatten)]
    pub settings: ClusterSettingsResponse,
}

/// The disk that holds the data directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct StandaloneDiskInfo {
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// Space used by spans and their index.
    pub data_bytes: u64,
    /// True if the node rejects spans because the disk is nearly full.
    pub full: bool,
}
