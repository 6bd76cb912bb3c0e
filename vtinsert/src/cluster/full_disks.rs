//! Keeps full disks from making all replicas of a slot stale. A full node cannot receive its hints, and a stale one can
//! neither serve queries nor hand its spans to a new node. So such a slot would stay unreadable, and adding a node
//! would free no space.

use super::outcomes::{IncompleteWrite, ReplicaOutcome};
use super::sink::ReplicatedSink;
use common_cluster::{ClusterMember, NodeId};
use common_plan::contract::WriteError;
use std::collections::BTreeMap;

impl ReplicatedSink {
    /// Checks that the full nodes that missed a write can be marked as stale.
    ///
    /// # Errors
    /// Returns the error of a full node that has spans without another in-sync replica. The client retries later.
    pub(super) fn check_full_replicas(
        &self,
        outcomes: &[ReplicaOutcome],
        write: &IncompleteWrite,
    ) -> Result<(), WriteError> {
        let mut full: BTreeMap<NodeId, &WriteError> = BTreeMap::new();
        for outcome in outcomes
            .iter()
            .filter(|outcome| write.missing.contains_key(&outcome.node))
        {
            if let Err(error @ WriteError::ReadOnly { .. }) = &outcome.result {
                full.insert(outcome.node, error);
            }
        }
        if full.is_empty() {
            return Ok(());
        }
        let state = self.state()?;
        // A node that is merely down catches up when it returns, and is no reason to reject writes.
        let is_behind = |member: &ClusterMember| {
            self.stale_markers.is_marked(member) && (member.full || self.peers.is_up(member.id))
        };
        let would_be_stale = |node: &NodeId| full.contains_key(node) || state.member(*node).is_some_and(is_behind);
        let is_marked = |node: &NodeId| {
            state
                .member(*node)
                .is_some_and(|member| self.stale_markers.is_marked(member))
        };
        let is_full = |node: &NodeId| full.contains_key(node) || state.member(*node).is_some_and(|member| member.full);
        // If all are stale already and one has the space to catch up, a rejection would gain nothing.
        let recovers = |replicas: &[NodeId]| replicas.iter().all(is_marked) && !replicas.iter().all(is_full);
        for entry in state.placement.slots.iter().flatten() {
            if let Some(error) = entry.replicas.iter().find_map(|node| full.get(node))
                && entry.replicas.iter().all(would_be_stale)
                && !recovers(&entry.replicas)
            {
                return Err(WriteError::clone(error));
            }
        }
        Ok(())
    }
}
