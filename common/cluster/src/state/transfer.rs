//! Replicated records of rebalancing: transfers of stored spans between nodes, and their specifications.

use crate::{AwaitedNodes, LossAcceptance, NodeId, SlotSet};
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Describes a replica to create: all spans of some slots that were written under a range of sealed epochs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TransferSpec {
    pub slots: SlotSet,
    /// First and last epoch, inclusive. The range matches exactly one history entry of each slot.
    pub epochs: (Epoch, Epoch),
    /// The replica that the spans are read from.
    pub from: NodeId,
    /// The node that becomes a replica.
    pub to: NodeId,
    /// The replica that the target replaces; `None` if the slots gain a replica.
    #[serde(rename = "leaves")]
    pub replaces: Option<NodeId>,
}

/// A transfer in progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlotTransfer {
    /// Never reused.
    pub id: u64,
    #[serde(rename = "of")]
    pub spec: TransferSpec,
    /// Number of times that the target has started the transfer; 0 if it has not started yet.
    pub attempt: u64,
}

/// All transfers in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RebalancingState {
    /// The id of the most recent transfer.
    pub last_id: u64,
    /// True if no new transfers may be started.
    pub paused: bool,
    /// True if stored spans are not moved merely for balance. The only field that insert and select nodes see.
    #[serde(default)]
    pub keeps_history: bool,
    pub running: BTreeMap<u64, SlotTransfer>,
    /// The rate at which each node may copy spans from others, where 0 means no limit. It replaces the limits of the
    /// nodes' flags.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The slots that a node owned when it was declared down, until it owns slots again. Its disk still has their
    /// spans, even if other nodes have replaced it as a replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub former_slots: BTreeMap<NodeId, SlotSet>,
    /// The nodes that an operator has asked to free the space of moved spans.
    #[serde(default, skip_serializing_if = "AwaitedNodes::is_empty")]
    pub reclaiming: AwaitedNodes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_acceptance: Option<LossAcceptance>,
}

impl RebalancingState {
    /// Returns the transfers that `node` must carry out as their target.
    pub fn targeting(&self, node: NodeId) -> impl Iterator<Item = &SlotTransfer> {
        self.running.values().filter(move |transfer| transfer.spec.to == node)
    }
}
