//! Tracks work that an admin request has assigned to the members, so that it outlives their processes.

use crate::{ClusterState, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The nodes that have not reported on their work, each with the state version from which on it is awaited. Work that
/// was based on an earlier state does not count.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AwaitedNodes(pub(crate) BTreeMap<NodeId, u64>);

impl AwaitedNodes {
    /// Awaits all members from the version that the current command creates.
    pub(crate) fn all_members(state: &ClusterState) -> Self {
        Self(state.members.keys().map(|node| (*node, state.version + 1)).collect())
    }

    /// Records a report that is based on the state of this version. Returns true if it counts.
    pub(crate) fn report(&mut self, node: NodeId, version: u64) -> bool {
        let is_current = self.0.get(&node).is_some_and(|since| *since <= version);
        if is_current {
            self.0.remove(&node);
        }
        is_current
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
