//! Requests and responses for rebalancing, and for adding, draining, removing or replacing a storage node.

use super::admin::{AdminEffectResponse, AdminErrorResponse};
use super::cluster_status::{RebalancingProgress, ReplicationSummary};
use serde::{Deserialize, Serialize};
use utoipa::{IntoResponses, ToSchema};

/// The progress of rebalancing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TransfersResponse {
    /// Version of the cluster state.
    pub version: u64,
    /// The current placement epoch.
    pub epoch: u32,
    /// No writes are accepted under this or an earlier epoch.
    pub sealed: u32,
    /// True if an operator has paused rebalancing.
    pub paused: bool,
    /// Slot replicas that still need to be created or moved.
    pub slots_left: usize,
    /// Slots whose transfer cannot start yet.
    pub slots_waiting: usize,
    /// The running transfers.
    pub transfers: Vec<SlotTransferInfo>,
    #[serde(flatten)]
    pub replication: ReplicationSummary,
    #[serde(flatten)]
    pub progress: RebalancingProgress,
}

/// A running transfer of slots from one node to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SlotTransferInfo {
    pub id: u64,
    /// Id of the source node.
    pub from: String,
    pub from_addr: String,
    /// Id of the target node.
    pub to: String,
    pub to_addr: String,
    /// Id of the node whose replica the target replaces. `null` if the transfer adds a replica.
    pub leaves: Option<String>,
    pub leaves_addr: Option<String>,
    /// Number of slots.
    pub slots: usize,
    pub first_epoch: u32,
    pub last_epoch: u32,
    /// Number of times that the target has started the transfer.
    pub attempt: u64,
}

/// Identifies the node that a request is about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeSelector {
    /// The node's id or address.
    pub node: String,
}

/// An admin request about one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeAdminRequest {
    /// The node's id or address.
    pub node: String,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to drain one or more nodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// The node's id or address.
    pub node: String,
    /// Further nodes to drain. None is drained unless the remaining nodes can take over the spans of all.
    #[serde(default)]
    pub other_nodes: Vec<String>,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to recover from lost nodes. Specify exactly one of `node`, `accept_loss` and `majority`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterRepairRequest {
    /// The id or address of a node that is down and should no longer be waited for.
    pub node: Option<String>,
    /// Accept the permanent loss of data that has no replica left.
    #[serde(default)]
    pub accept_loss: bool,
    /// Forced recovery: a majority of the voters have lost their disks, so recover the cluster from this node.
    #[serde(default)]
    pub majority: bool,
    /// Only describe the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// The response to a change that the cluster has committed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct CommittedCommandResponse {
    /// Version of the cluster state that includes the change.
    pub version: u64,
    /// False if the cluster was already in the requested state.
    pub changed: bool,
    /// What happens next, if the request has follow-up work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// Describes the responses of the routes that commit a command without parameters.
#[derive(IntoResponses)]
pub enum CommandResponses {
    /// The change was committed
    #[response(status = 200)]
    Committed(CommittedCommandResponse),
    /// The cluster rejected the change
    #[response(status = 409)]
    Rejected(AdminErrorResponse),
    /// Not applied, or the outcome is unknown
    #[response(status = 503)]
    Unavailable(AdminErrorResponse),
}

/// The response to an accepted forced recovery.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ForcedRecoveryResponse {
    /// What happens next.
    pub note: String,
}

/// The committed change or, for a dry run, its effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum NodeAdminOutcome {
    Committed(CommittedCommandResponse),
    DryRun(AdminEffectResponse),
}

/// The committed change, the start of a forced recovery or, for a dry run, the effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum ClusterRepairOutcome {
    Committed(CommittedCommandResponse),
    ForcedRecovery(ForcedRecoveryResponse),
    DryRun(AdminEffectResponse),
}
