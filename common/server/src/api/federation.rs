//! The status of the other deployments that a node queries.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub const FEDERATION_STATUS_PATH: &str = "/select/federation";

/// The remote members and the archive of a node.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct FederationStatusResponse {
    /// One entry for each URL. Empty without federation.
    pub members: Vec<FederationMemberStatus>,
}

/// One URL of a member or of the archive.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct FederationMemberStatus {
    pub name: String,
    pub url: String,
    pub role: FederationMemberRole,
    /// True if the URL responds, accepts the credentials, and does not duplicate another member.
    pub is_up: bool,
    /// The id of a cluster, or of a vtsingle process. `null` until the URL has responded.
    pub deployment_id: Option<String>,
    /// Only spans that start at or after this time count, in RFC 3339.
    pub from: Option<String>,
    /// Only spans that start before this time count, in RFC 3339.
    pub until: Option<String>,
    /// The reason why the URL is not up.
    pub error: Option<String>,
}

/// All queries read a member, whereas only lookups by id read the archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum FederationMemberRole {
    Member,
    Archive,
}
