//! Hinted handoff for owners that missed a write. Each such owner is marked as stale through Raft, and other nodes
//! store hints for it until there are enough replicas.

use super::coalesce::WritePurpose;
use super::outcomes::{ReplicaTracker, is_back_pressure, required_replicas};
use super::routing::RoutingTable;
use super::sink::ReplicatedSink;
use super::stale_markers::CommittedStaleMarker;
use common_cluster::{ClusterMember, ClusterState, NodeId, SlotSet};
use common_model::ids::Epoch;
use common_plan::contract::{BatchWrite, WriteError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Number of times a node may reject hints before another node is tried. The first rejection may be caused by an
/// outdated stale marker.
const MAX_HINT_ATTEMPTS: u32 = 2;
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Progress of the hinted handoff for a batch that some owners missed.
struct HintedHandoff<'a> {
    sink: &'a ReplicatedSink,
    batch: &'a BatchWrite,
    epoch: Epoch,
    tracker: ReplicaTracker,
    /// Slots that each owner is missing and for which no hint is stored yet.
    missing: BTreeMap<NodeId, SlotSet>,
    /// For each owner, the marker generation under which its hints were rejected.
    rejected_generations: BTreeMap<NodeId, u64>,
    /// Number of times each node failed to store hints.
    failures: BTreeMap<NodeId, u32>,
    /// Nodes without free space for hints, with the error that each returned.
    full_nodes: BTreeMap<NodeId, WriteError>,
    /// The stale marker of each owner that missed the write.
    markers: BTreeMap<NodeId, CommittedStaleMarker>,
}

impl ReplicatedSink {
    /// Ensures that hints are stored for all owners with `missing` slots, and that none of these owners can still serve
    /// reads as if it had them. Retries until it succeeds or cannot succeed, so the caller must apply a timeout.
    pub(super) async fn hand_off_missed_writes(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        tracker: ReplicaTracker,
        missing: BTreeMap<NodeId, SlotSet>,
    ) -> Result<(), WriteError> {
        let hinted: SlotSet = missing.values().flat_map(SlotSet::iter).collect();
        let mut handoff = HintedHandoff {
            sink: self,
            batch,
            epoch,
            tracker,
            missing,
            rejected_generations: BTreeMap::new(),
            failures: BTreeMap::new(),
            full_nodes: BTreeMap::new(),
            markers: BTreeMap::new(),
        };
        while !handoff.missing.is_empty() {
            handoff.run_round().await?;
        }
        // Wait only after the hints are stored, so that the leases expire while the hints are being written.
        for (target, marker) in handoff.markers {
            self.stale_markers.wait_for_lease_end(target, marker).await;
        }
        self.peers.metrics.hinted.increment(1);
        let factor = usize::from(self.state()?.settings.replication_factor);
        if hinted.iter().any(|slot| handoff.tracker.replica_count(slot) < factor) {
            self.peers.metrics.under_replicated.increment(1);
        }
        Ok(())
    }
}

/// Error for an epoch that was sealed when only some owners had stored their part. From then on all nodes reject hints
/// for that epoch. If this counted as a node failure, one node after another would be marked as stale until none served
/// reads.
fn epoch_sealed_error() -> WriteError {
    WriteError::Unavailable(
        "the placement of spans has changed, and the previous placement no longer accepts writes".to_owned(),
    )
}

impl HintedHandoff<'_> {
    /// Marks all owners with missing slots as stale, and makes one attempt to store hints for them.
    async fn run_round(&mut self) -> Result<(), WriteError> {
        // Both steps come before marking: a removed node cannot be marked, and a recovered node need not be.
        self.drop_removed_owners()?;
        self.write_to_recovered_owners().await?;
        let markers = self.missing.keys().map(|target| {
            let rejected_generation = self.rejected_generations.get(target).copied().unwrap_or(0);
            self.sink.stale_markers.ensure_marked(*target, rejected_generation)
        });
        let markers = match futures::future::try_join_all(markers).await {
            Ok(markers) => markers,
            // A node has left the cluster in the meantime. The next round drops it.
            Err(_) if self.any_owner_removed()? => return Ok(()),
            Err(error) => return Err(error),
        };
        let missing = std::mem::take(&mut self.missing);
        for ((target, slots), marker) in missing.into_iter().zip(markers) {
            self.markers.insert(target, marker);
            let remaining = self.store_hints(target, marker, slots).await?;
            if !remaining.is_empty() {
                self.missing.insert(target, remaining);
            }
        }
        if !self.missing.is_empty() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// Writes the missing slots directly to owners that have recovered in the meantime, since their markers no longer
    /// accept hints.
    async fn write_to_recovered_owners(&mut self) -> Result<(), WriteError> {
        let state = self.sink.state()?;
        let peers = &self.sink.peers;
        let recovered = self.missing.iter().filter(|(target, _)| peers.has_recovered(**target));
        let recovered: Vec<_> = recovered.map(|(target, slots)| ([*target].into(), slots)).collect();
        if recovered.is_empty() {
            return Ok(());
        }
        let route = Arc::new(RoutingTable::from_assignment(state.settings.slots, recovered));
        for outcome in self
            .sink
            .send(self.batch, self.epoch, WritePurpose::Replica, route)
            .await?
        {
            match outcome.result {
                Ok(()) => self.record_owner_write(outcome.node, &outcome.slots),
                Err(error) if is_back_pressure(&error) => return Err(error),
                // The owner will be marked as stale again.
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn record_owner_write(&mut self, owner: NodeId, slots: &SlotSet) {
        self.tracker.add_replica(owner, slots);
        if let Some(missing) = self.missing.remove(&owner) {
            let remaining = missing.without(slots);
            if !remaining.is_empty() {
                self.missing.insert(owner, remaining);
            }
        }
    }

    fn any_owner_removed(&self) -> Result<bool, WriteError> {
        let state = self.sink.state()?;
        Ok(self.missing.keys().any(|target| state.member(*target).is_none()))
    }

    /// Drops owners that are no longer members. Their replacements get the spans of this epoch from the other owners.
    fn drop_removed_owners(&mut self) -> Result<(), WriteError> {
        let state = self.sink.state()?;
        let tracker = &self.tracker;
        let mut lost = None;
        self.missing.retain(|target, slots| {
            let is_member = state.member(*target).is_some();
            if !is_member && slots.iter().any(|slot| tracker.replica_count(slot) == 0) {
                lost = Some(*target);
            }
            is_member
        });
        match lost {
            None => Ok(()),
            Some(node) => Err(WriteError::Unavailable(format!(
                "node {node} is no longer a member of the cluster, and no other node has its spans"
            ))),
        }
    }

    /// Stores hints for one owner. Returns the slots that still have no hint.
    async fn store_hints(
        &mut self,
        target: NodeId,
        marker: CommittedStaleMarker,
        slots: SlotSet,
    ) -> Result<SlotSet, WriteError> {
        let state = self.sink.state()?;
        let in_sync = state
            .members
            .values()
            // A node with a full disk cannot store a replica, just like a node that is down.
            .filter(|member| !self.sink.stale_markers.is_marked(member) && !member.full)
            .count();
        let required = required_replicas(state.settings.replication_factor, in_sync, self.sink.min_replicas);
        let assignment = self
            .tracker
            .assign_hints(&slots, &self.hint_candidates(&state, target), required);
        let mut remaining = assignment.unassigned;
        if !remaining.is_empty() {
            // A node with a full disk still responds, so it must not be marked as down. The client gets the disk error
            // and retries.
            if let Some(error) = self.full_nodes.values().next() {
                return Err(error.clone());
            }
            self.mark_unresponsive_nodes(&state, required).await?;
        }
        if assignment.holders.is_empty() {
            return Ok(remaining);
        }
        let holders = assignment
            .holders
            .iter()
            .map(|(holder, slots)| ([*holder].into(), slots));
        let route = Arc::new(RoutingTable::from_assignment(state.settings.slots, holders));
        let purpose = WritePurpose::Hint {
            target,
            generation: marker.generation,
        };
        for outcome in self.sink.send(self.batch, self.epoch, purpose, route).await? {
            match outcome.result {
                Ok(()) => self.tracker.add_replica(outcome.node, &outcome.slots),
                Err(error) if is_back_pressure(&error) => return Err(error),
                // Another node may have free space.
                Err(error @ WriteError::ReadOnly { .. }) => {
                    self.full_nodes.insert(outcome.node, error);
                    remaining.extend(&outcome.slots);
                }
                Err(WriteError::StaleEpoch(_)) => {
                    // A prompt retry would otherwise use the same epoch, fail again, and mark more owners as stale.
                    self.sink.wait_until_sealed(self.epoch, &state).await;
                    return Err(epoch_sealed_error());
                }
                Err(_) => {
                    // Either the holder failed or the marker no longer accepts hints. The next round allows for both.
                    *self.failures.entry(outcome.node).or_default() += 1;
                    self.rejected_generations.insert(target, marker.generation);
                    self.sink.view.refresh(state.version);
                    remaining.extend(&outcome.slots);
                }
            }
        }
        Ok(remaining)
    }

    /// Returns the nodes that can store hints for `target`, best first: in-sync nodes come before those that are
    /// catching up. Ties are broken by request ID, which spreads the load and sends a retried request to the same node.
    fn hint_candidates(&self, state: &ClusterState, target: NodeId) -> Vec<NodeId> {
        let markers = &self.sink.stale_markers;
        let peers = &self.sink.peers;
        let is_eligible = |member: &&ClusterMember| {
            let is_stale_and_down = markers.is_marked(member) && !peers.is_up(member.id);
            member.id != target
                && !is_stale_and_down
                && !self.is_down(member.id)
                && !self.full_nodes.contains_key(&member.id)
        };
        let mut eligible: Vec<&ClusterMember> = state.members.values().filter(is_eligible).collect();
        let first = usize::try_from(self.batch.request_id.0 % eligible.len().max(1) as u128).unwrap_or(0);
        eligible.rotate_left(first);
        eligible.sort_by_key(|member| (!peers.is_up(member.id), markers.is_marked(member), member.full));
        eligible.into_iter().map(|member| member.id).collect()
    }

    fn is_down(&self, node: NodeId) -> bool {
        let failures = self.failures.get(&node).copied().unwrap_or(0);
        failures >= MAX_HINT_ATTEMPTS || failures > 0 && !self.sink.peers.is_up(node)
    }

    /// Called when too few nodes are available for the `required` replicas. Marks nodes that do not accept hints as
    /// stale. Once the cluster agrees that they are down, fewer replicas are required.
    async fn mark_unresponsive_nodes(&self, state: &ClusterState, required: usize) -> Result<(), WriteError> {
        let unresponsive = self.failures.keys().filter(|node| self.is_down(**node));
        let unmarked: BTreeSet<NodeId> = unresponsive
            .filter(|node| {
                state
                    .member(**node)
                    .is_some_and(|member| !self.sink.stale_markers.is_marked(member))
            })
            .copied()
            .collect();
        if unmarked.is_empty() {
            let unresponsive = self.sink.peers.describe_unresponsive();
            return Err(WriteError::Unavailable(format!(
                "too few storage nodes are available to store {required} replicas: {}",
                unresponsive.as_deref().unwrap_or("some nodes do not accept hints")
            )));
        }
        for node in unmarked {
            self.sink.stale_markers.ensure_marked(node, 0).await?;
        }
        Ok(())
    }
}
