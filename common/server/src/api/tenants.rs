//! Requests and responses of `/cluster/tenants`.

use super::admin::AdminEffectResponse;
use common_cluster::QuotaAction;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The tenants that have their own retention or quota. Sizes are per replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantPoliciesResponse {
    /// The default retention.
    pub retention_seconds: u64,
    /// A caveat about the accuracy of the counts and sizes.
    pub note: Option<String>,
    pub tenants: Vec<TenantPolicyInfo>,
    /// The contents of these tenants' trash.
    pub bin: Vec<TenantTrashBatchInfo>,
}

/// A tenant's retention, quota and usage.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantPolicyInfo {
    /// The tenant as `account:project`.
    pub tenant_id: String,
    /// `null` if the default retention applies.
    pub retention_days: Option<u32>,
    /// Date of the tenant's oldest retained partition.
    pub kept_from: String,
    /// Number of retained spans.
    pub spans: u64,
    /// Their size.
    pub bytes: u64,
    /// The storage quota.
    pub max_bytes: Option<u64>,
    /// `null` without a quota.
    pub at_limit: Option<QuotaAction>,
    /// `null` without a quota.
    pub quota: Option<TenantQuotaStatus>,
}

/// The effect of a quota: none (`within`), the oldest partitions are moved to the trash (`dropping`), or new spans are
/// rejected (`refusing`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TenantQuotaStatus {
    Within,
    Dropping,
    #[serde(rename = "refusing")]
    Rejecting,
}

/// Partitions of one tenant that were moved to the trash together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantTrashBatchInfo {
    /// The tenant as `account:project`.
    pub tenant_id: String,
    /// Date of the first partition.
    pub first_day: String,
    /// Date of the last partition.
    pub last_day: String,
    pub spans: u64,
    pub bytes: u64,
    /// When the partitions are deleted permanently, in RFC 3339.
    pub until: String,
    /// The command that restores these partitions.
    pub undo: String,
}

/// Changes a tenant's retention or quota. Omitted settings stay unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantPolicyRequest {
    /// The tenant as `account` or `account:project`. Names are not supported.
    pub tenant: String,
    /// Whole days, such as `30d`, or `default`.
    pub retention: Option<String>,
    /// The storage quota: a size, such as `100GiB`, or `none`.
    pub max_bytes: Option<String>,
    pub at_limit: Option<QuotaAction>,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// The new policies of all tenants or, for a dry run, the effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum TenantPolicyOutcome {
    Applied(TenantPoliciesResponse),
    DryRun(AdminEffectResponse),
}
