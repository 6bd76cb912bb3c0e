//! The data that a request reads in addition to its first tenant in this deployment.

use common_model::ids::TenantId;

/// Results may be shared only between requests with the same tenant and scope. The default adds nothing, so background
/// jobs and administration never read other tenants or deployments.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct QueryScope {
    /// The caller is authorized for each of them.
    pub other_tenants: Vec<TenantId>,
    pub members: MemberSelection,
}

/// The members of a federation that a request reads.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum MemberSelection {
    /// Only this deployment, without its archive.
    #[default]
    Local,
    All,
    Named(Vec<String>),
}
