//! Writes that do not wait for a slow owner. Its spans are stored as mirrored hints instead: see
//! [`common_cluster::WriteBypass`]. Whenever that is not possible, the write goes to the slow node as usual.

use super::coalesce::WritePurpose;
use super::outcomes::ReplicaOutcome;
use super::routing::{NodeGroup, RoutingTable};
use super::sink::ReplicatedSink;
use common_cluster::{ClusterMember, ClusterState, NodeId, SlotSet, WriteBypass};
use common_model::ids::Epoch;
use common_plan::contract::{BatchWrite, WriteError};
use futures::future::try_join_all;
use std::sync::Arc;

/// An owner that was left out when a batch was sent.
struct BypassedOwner<'s> {
    id: NodeId,
    bypass: &'s WriteBypass,
    slots: SlotSet,
    /// The number of slots in the cluster.
    slot_count: u16,
}

impl BypassedOwner<'_> {
    /// Routes the owner's slots to `nodes`.
    fn route_to(&self, nodes: &[NodeId]) -> Arc<RoutingTable> {
        Arc::new(RoutingTable::from_assignment(
            self.slot_count,
            [(NodeGroup::from(nodes), &self.slots)],
        ))
    }
}

impl ReplicatedSink {
    /// Sends a batch to the owners in `route`. An owner has no outcome if it holds no read lease and its spans are
    /// stored as mirrored hints.
    pub(super) async fn send_to_owners(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        mut route: Arc<RoutingTable>,
    ) -> Result<Vec<ReplicaOutcome>, WriteError> {
        let state = self.state()?;
        let mut bypassed = Vec::new();
        for member in state.members.values() {
            if let Some(bypass) = self.usable_bypass(&state, member)
                && let Some((others, slots)) = route.without_node(member.id)
            {
                bypassed.push(BypassedOwner {
                    id: member.id,
                    bypass,
                    slots,
                    slot_count: route.slots(),
                });
                route = Arc::new(others);
            }
        }
        let mut outcomes = self.send(batch, epoch, WritePurpose::Replica, route).await?;
        let writes: Vec<_> = bypassed
            .iter()
            .map(|owner| self.hint_or_write(batch, epoch, owner, &outcomes))
            .collect();
        let direct_outcomes = try_join_all(writes).await?;
        outcomes.extend(direct_outcomes.into_iter().flatten());
        Ok(outcomes)
    }

    fn usable_bypass<'s>(&self, state: &ClusterState, member: &'s ClusterMember) -> Option<&'s WriteBypass> {
        let bypass = member.slowness.active_bypass()?;
        // The holders may be owners themselves.
        let other_owners = usize::from(state.settings.replication_factor).saturating_sub(1);
        let has_enough_replicas = other_owners.max(bypass.holders.len()) >= usize::from(self.min_replicas);
        // Waiting for the node usually takes less time than waiting for the end of its lease.
        let has_lost_lease = self.stale_markers.has_lost_lease(member.id, bypass.generation);
        (self.bypasses_slow_nodes && has_enough_replicas && has_lost_lease).then_some(bypass)
    }

    /// Stores the owner's spans as mirrored hints, or else writes them to the owner and returns the outcomes.
    async fn hint_or_write(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        owner: &BypassedOwner<'_>,
        others: &[ReplicaOutcome],
    ) -> Result<Vec<ReplicaOutcome>, WriteError> {
        // Hints come after the other owners' responses: a slot that they reject may be routed again under the next
        // epoch, and must then not exist under this one.
        let has_failed_partner = others
            .iter()
            .any(|other| other.result.is_err() && !other.slots.intersection(&owner.slots).is_empty());
        let holders = owner.bypass.holders;
        if !has_failed_partner && holders.iter().all(|holder| self.peers.is_up(*holder)) {
            let purpose = WritePurpose::MirroredHint {
                target: owner.id,
                generation: owner.bypass.generation,
            };
            let hints = self.send(batch, epoch, purpose, owner.route_to(&holders)).await?;
            if hints.is_empty() {
                // The batch has no spans for this owner.
                return Ok(Vec::new());
            }
            if hints.iter().all(|hint| hint.result.is_ok()) {
                self.peers.metrics.bypassed.increment(1);
                self.probe_latency(batch, epoch, owner).await?;
                return Ok(Vec::new());
            }
        }
        self.send(batch, epoch, WritePurpose::Replica, owner.route_to(&[owner.id]))
            .await
    }

    /// Sends some writes to the owner without waiting for them, because only a real write shows whether it is still
    /// slow. It recognizes the hint later by its request id.
    async fn probe_latency(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        owner: &BypassedOwner<'_>,
    ) -> Result<(), WriteError> {
        if self.peers.claim_latency_probe(owner.id) {
            self.enqueue(batch, epoch, WritePurpose::Replica, owner.route_to(&[owner.id]))
                .await?;
        }
        Ok(())
    }
}
