//! Who takes what was kept for a node: the node itself and, where nobody is read for that any more, its heirs, who have the slots
//! now. The node may be no member any more. Or all disks are lost that should have had these spans: what came after that is only
//! with the nodes that kept it, and is stored as if it came now.

use crate::cluster::ClusterNode;
use crate::engine::store::part_of;
use crate::hints::{Recipient, Recipients};
use crate::transfer::Route;
use async_trait::async_trait;
use common::cluster::{ClusterState, NodeId, PeerNode, ReplicaWrite, Slot, SlotSet};
use common::contract::WriteError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Writes up to this size are cut where they are sent.
const INLINE: u32 = 1 << 20;

/// How hints reach them; `route` is the way to members.
pub fn recipients(route: Route, cluster: Arc<ClusterNode>) -> Recipients {
    Arc::new(move |id| {
        let is_member = cluster.state()?.member(id).is_some();
        let node = if is_member { Some(route(id)?) } else { None };
        Some(Arc::new(NodeOrHeirs {
            node,
            route: route.clone(),
            cluster: cluster.clone(),
        }))
    })
}

struct NodeOrHeirs {
    /// `None`: it is no member any more
    node: Option<Arc<dyn PeerNode>>,
    route: Route,
    cluster: Arc<ClusterNode>,
}

#[async_trait]
impl Recipient for NodeOrHeirs {
    async fn deliver(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let state = self.cluster.state().ok_or_else(no_member)?;
        let is_lost = |slot: &Slot| state.placement.is_lost(*slot, write.epoch);
        let (lost, held): (Vec<Slot>, Vec<Slot>) = write.slots().partition(is_lost);
        let held: SlotSet = held.into_iter().collect();
        if let Some(node) = self.node.as_ref().filter(|_| !held.is_empty()) {
            node.deliver(within(&write, &held, &state).await?).await?;
        }
        for (heir, slots) in heirs(&state, lost) {
            let node = (self.route)(heir).ok_or_else(no_member)?;
            // Not as a hint: the epoch must be open, so that it is not over before all is there.
            let epoch = state.epoch;
            let write = within(&write, &slots, &state).await?;
            node.write(ReplicaWrite { epoch, ..write }).await?;
        }
        Ok(())
    }
}

fn no_member() -> WriteError {
    WriteError::Unavailable("no such member".to_owned())
}

/// Who has the slots now that are `lost`, and which of them.
fn heirs(state: &ClusterState, lost: Vec<Slot>) -> BTreeMap<NodeId, SlotSet> {
    let mut heirs: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
    for slot in lost {
        for owner in state.placement.owners(slot) {
            heirs.entry(*owner).or_default().insert(slot);
        }
    }
    heirs
}

/// What of a write lies in some slots. Nobody gets more: a span that somebody has under its own epoch would count twice.
async fn within(write: &ReplicaWrite, slots: &SlotSet, state: &ClusterState) -> Result<ReplicaWrite, WriteError> {
    if write.slots().all(|slot| slots.contains(slot)) {
        return Ok(write.clone());
    }
    let (whole, slots, of) = (write.clone(), slots.clone(), state.settings.slots);
    let cut = move || part_of(&whole, &slots, of);
    let cut = match write.length <= INLINE {
        true => cut(),
        false => tokio::task::spawn_blocking(cut)
            .await
            .map_err(|error| WriteError::Unavailable(error.to_string()))?,
    };
    cut.map_err(|error| WriteError::Invalid(error.to_string()))
}
