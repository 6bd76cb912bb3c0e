//! Routes a hint to its target node or, for slots whose spans count as lost, to their current owners.
//!
//! The target may no longer be a member, or all disks that should have had these spans may be lost. Later writes then
//! exist only as hints on their holders, and are stored like new writes.

use crate::hints::{HintRecipient, HintRecipientLookup};
use crate::transfer::PeerLookup;
use common_cluster::{ClusterState, NodeId, PeerNode, ReplicaWrite, SlotSet};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_engine::store::restrict_to_slots;
use vtstorage_raft::ClusterNode;

/// Writes up to this size in bytes are split on the calling task instead of a blocking thread.
const MAX_INLINE_SPLIT_BYTES: u32 = 1 << 20;

/// Returns the lookup of hint recipients. `route` maps a member's id to its client.
pub fn hint_recipient_lookup(route: PeerLookup, cluster: Arc<ClusterNode>) -> HintRecipientLookup {
    Arc::new(move |id| {
        let is_member = cluster.state()?.member(id).is_some();
        let node = if is_member { Some(route(id)?) } else { None };
        Some(Arc::new(RedirectingHintRecipient {
            target: id,
            node,
            route: route.clone(),
            cluster: cluster.clone(),
        }))
    })
}

struct RedirectingHintRecipient {
    target: NodeId,
    /// `None` if the target is no longer a member.
    node: Option<Arc<dyn PeerNode>>,
    route: PeerLookup,
    cluster: Arc<ClusterNode>,
}

#[boxed_async]
impl HintRecipient for RedirectingHintRecipient {
    async fn deliver(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let state = self.cluster.state().ok_or_else(not_a_member_error)?;
        let holder = self.cluster.id();
        let orphaned = state.orphaned_slots(holder, self.target, &write);
        let intact: SlotSet = write.slots().filter(|slot| !orphaned.contains(*slot)).collect();
        let is_awaited = !intact.is_empty() && state.awaits_hints(holder, self.target);
        if let Some(node) = self.node.as_ref().filter(|_| is_awaited) {
            node.deliver_hint(write_for_slots(&write, &intact, &state).await?)
                .await?;
        }
        for (owner, slots) in slots_by_current_owner(&state, &orphaned) {
            let node = (self.route)(owner).ok_or_else(not_a_member_error)?;
            let epoch = state.epoch;
            let write = write_for_slots(&write, &slots, &state).await?;
            node.redirect_hint(self.target, ReplicaWrite { epoch, ..write }).await?;
        }
        Ok(())
    }
}

fn not_a_member_error() -> WriteError {
    WriteError::Unavailable("no such member".to_owned())
}

/// Groups slots by their current owners.
fn slots_by_current_owner(state: &ClusterState, slots: &SlotSet) -> BTreeMap<NodeId, SlotSet> {
    let mut slots_by_owner: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
    for slot in slots.iter() {
        for owner in state.placement.owners(slot) {
            slots_by_owner.entry(*owner).or_default().insert(slot);
        }
    }
    slots_by_owner
}

/// Returns the part of a write that belongs to `slots`. A recipient must get no more than that: a span that it already
/// has under the original epoch would count twice.
async fn write_for_slots(
    write: &ReplicaWrite,
    slots: &SlotSet,
    state: &ClusterState,
) -> Result<ReplicaWrite, WriteError> {
    if write.slots().all(|slot| slots.contains(slot)) {
        return Ok(write.clone());
    }
    let full_write = write.clone();
    let slots = slots.clone();
    let slot_count = state.settings.slots;
    let split = move || restrict_to_slots(&full_write, &slots, slot_count);
    let split = if write.length <= MAX_INLINE_SPLIT_BYTES {
        split()
    } else {
        tokio::task::spawn_blocking(split)
            .await
            .map_err(|error| WriteError::Unavailable(error.to_string()))?
    };
    split.map_err(|error| WriteError::Invalid(error.to_string()))
}
