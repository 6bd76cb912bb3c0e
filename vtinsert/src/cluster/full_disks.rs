//! Keeps full disks from making all replicas of a slot stale. A full node cannot receive its hints, and a stale one can
//! neither serve queries nor hand its spans to a new node. So such a slot would stay unreadable, and adding a node
//! would free no space.
//!
//! Such writes are rejected, if possible before any part is sent. Disks often stay full until the placement changes,
//! and the retry of a partly stored request would then be stored twice.

use super::outcomes::{IncompleteWrite, ReplicaOutcome, ReplicationVerdict, evaluate_outcomes, required_replicas};
use super::routing::RoutingTable;
use super::sink::{ReplicatedSink, split_batch};
use common_cluster::{ClusterMember, ClusterState, NodeId};
use common_plan::contract::{BatchWrite, WriteError};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Time to wait for the cluster to reassign the slots of nodes whose disks are full.
const DISK_FULL_REASSIGN_TIMEOUT: Duration = Duration::from_secs(5);

impl ReplicatedSink {
    /// Dry run of a write along `route` under `placement`, in which exactly the nodes that are known to be full fail.
    ///
    /// # Errors
    /// Returns the error with which the write would end.
    pub(super) async fn check_known_full_disks(
        &self,
        batch: &BatchWrite,
        mut placement: Arc<ClusterState>,
        mut route: Arc<RoutingTable>,
    ) -> Result<(), WriteError> {
        loop {
            let state = self.state()?;
            let full = self.peers.full_nodes(&state);
            let mut owners = route.groups().iter();
            let Some(error) = owners
                .find_map(|group| group.iter().find_map(|node| full.get(node)))
                .cloned()
            else {
                return Ok(());
            };
            let outcomes = predict_outcomes(batch, route.clone(), &full, self.max_added_bytes).await?;
            let ReplicationVerdict::Incomplete(write) = evaluate_outcomes(&outcomes) else {
                return Ok(());
            };
            self.check_full_replicas(&outcomes, &write)?;
            let with_space = state.members.len().saturating_sub(full.len());
            if with_space < required_replicas(state.settings.replication_factor, with_space, self.min_replicas) {
                return Err(error);
            }
            let Some(error) = write.disk_full_error else {
                return Ok(());
            };
            self.wait_for_reassignment(&placement, error).await?;
            placement = self.state()?;
            route = Arc::new(self.routing_table(&placement)?.limited_to(&write.unplaced));
        }
    }

    /// Waits for a successor to `placement`, in which all owners of some slot are full.
    ///
    /// # Errors
    /// Returns `error` if there is none in time.
    pub(super) async fn wait_for_reassignment(
        &self,
        placement: &ClusterState,
        error: WriteError,
    ) -> Result<(), WriteError> {
        let state = self.state()?;
        let full = self.peers.full_nodes(&state);
        // If all disks are full there will be no new placement, so the client need not wait for one.
        let may_move = state
            .members
            .values()
            .any(|member| member.is_active() && !full.contains_key(&member.id));
        if may_move && self.wait_for_newer_epoch(placement, DISK_FULL_REASSIGN_TIMEOUT).await {
            Ok(())
        } else {
            Err(error)
        }
    }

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

async fn predict_outcomes(
    batch: &BatchWrite,
    route: Arc<RoutingTable>,
    full: &HashMap<NodeId, WriteError>,
    max_added_bytes: usize,
) -> Result<Vec<ReplicaOutcome>, WriteError> {
    let mut outcomes = Vec::new();
    for piece in split_batch(batch, route, max_added_bytes).await? {
        outcomes.extend(piece.group.iter().map(|node| ReplicaOutcome {
            node: *node,
            slots: piece.slots.clone(),
            result: full.get(node).cloned().map_or(Ok(()), Err),
        }));
    }
    Ok(outcomes)
}
