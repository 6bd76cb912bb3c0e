//! Garbage collection of the spans of which a node is no longer a replica: everything in sealed epochs that the
//! placement assigns to other nodes.

use super::context::{POLL_INTERVAL, TransferContext};
use super::error::TransferError;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, Extent, ExtentRange, NodeId, Placement, Slot, SlotSet};
use common_model::ids::Epoch;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Garbage collection waits at most this long for the transfers that involve this node.
const MAX_GC_DELAY: Duration = Duration::from_secs(300);

/// The placement and the last sealed epoch for which the node has completed garbage collection.
#[derive(Clone, Debug, Default)]
pub struct ReplicaGcProgress(Arc<Mutex<Option<(Placement, Epoch)>>>);

impl ReplicaGcProgress {
    fn record(&self, state: &ClusterState) {
        *self.0.lock() = Some((state.placement.clone(), state.sealed));
    }

    fn is_up_to_date(&self, state: &ClusterState) -> bool {
        let collected = self.0.lock();
        collected
            .as_ref()
            .is_some_and(|(placement, sealed)| *placement == state.placement && *sealed == state.sealed)
    }

    /// True if the node holds only spans of which it is a replica, and no transfers to or from it are pending.
    pub fn is_settled(&self, state: &ClusterState, node: NodeId) -> bool {
        self.is_up_to_date(state) && !has_pending_transfers(state, node)
    }
}

/// Returns the extent of the `stored` epochs that a node can drop according to `state`. It excludes everything that a
/// transfer to this node covers, because that may complete at any moment.
fn garbage_extent(state: &ClusterState, node: NodeId, stored: &BTreeSet<Epoch>) -> Extent {
    let slots = state.settings.slots;
    let sealed = stored.iter().copied().filter(|epoch| *epoch <= state.sealed);
    let ranges = sealed.map(|epoch| ExtentRange {
        epochs: (epoch, epoch),
        slots: foreign_slots(state, node, epoch),
    });
    Extent {
        slots,
        ranges: ranges.filter(|range| !range.slots.is_empty()).collect(),
    }
}

/// Returns the slots of an epoch for which this node neither is a replica nor is about to become one.
fn foreign_slots(state: &ClusterState, node: NodeId, epoch: Epoch) -> SlotSet {
    let is_foreign = |slot: &Slot| {
        let replicas = state.placement.replicas(*slot, epoch);
        // Spans that count as lost may be here after all, if the disk was only missing temporarily. They are read again
        // once the loss is accepted, provided that no other node owns the slot.
        let may_be_recovered = replicas.is_empty() && state.placement.owners(*slot) == [node];
        !replicas.contains(&node) && !may_be_recovered
    };
    let foreign: SlotSet = (0..state.settings.slots).map(Slot).filter(is_foreign).collect();
    let incoming = state.transfers.targeting(node).filter(|transfer| {
        let (first, last) = transfer.spec.epochs;
        first <= epoch && epoch <= last
    });
    incoming.fold(foreign, |remaining, transfer| remaining.without(&transfer.spec.slots))
}

/// True if any spans that the node holds, or is to hold, still have to be transferred.
fn has_pending_transfers(state: &ClusterState, node: NodeId) -> bool {
    (0..state.settings.slots).map(Slot).any(|slot| {
        let owners = state.placement.owners(slot);
        state.placement.epoch_ranges(slot).any(|(_, entry)| {
            entry.misplaced_count(owners) > 0 && (owners.contains(&node) || entry.replicas.contains(&node))
        })
    })
}

/// Collects garbage whenever the placement has changed and this node's transfers are done.
pub(super) struct ReplicaGcJob {
    context: Arc<TransferContext>,
    progress: ReplicaGcProgress,
    last_gc: Instant,
}

impl BackgroundJob for ReplicaGcJob {
    const NAME: &'static str = "replica_gc";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, POLL_INTERVAL);
    type Error = TransferError;

    async fn step(&mut self) -> Result<(), TransferError> {
        let cluster = &self.context.cluster;
        // Once Raft has stopped, the state never changes again, and nothing may be dropped because of it.
        let is_raft_running = cluster.states().has_changed().is_ok();
        let Some(state) = cluster.state().filter(|_| is_raft_running) else {
            return Ok(());
        };
        // Each collection rewrites all affected blocks, so one after all transfers costs less than one after each.
        let should_wait = has_pending_transfers(&state, cluster.id()) && self.last_gc.elapsed() < MAX_GC_DELAY;
        if self.progress.is_up_to_date(&state) || should_wait {
            return Ok(());
        }
        self.context.collect_garbage().await?;
        self.progress.record(&state);
        self.last_gc = Instant::now();
        Ok(())
    }

    /// Failures are expected while the cluster has no leader.
    fn log_failure(&self, error: &TransferError) {
        tracing::debug!(why = %error, "postponed dropping the spans that have moved to other nodes");
    }
}

impl ReplicaGcJob {
    pub(super) fn new(context: Arc<TransferContext>, progress: ReplicaGcProgress) -> Self {
        Self {
            context,
            progress,
            last_gc: Instant::now(),
        }
    }
}

impl TransferContext {
    /// Drops the spans of which only other nodes are replicas, according to the latest cluster state.
    async fn collect_garbage(&self) -> Result<(), TransferError> {
        // Take the lock before reading the state. An attempt that completed in between would have made this node a
        // replica of spans that the older state considers garbage.
        let _guard = self.extents_lock.write().await;
        let state = self.cluster.newest_state().await?;
        let id = self.cluster.id();
        // According to the placement, a removed node is a replica of nothing, so it would drop all its spans.
        if state.member(id).is_none() {
            return Ok(());
        }
        let extent = garbage_extent(&state, id, &self.replicas.epochs());
        if extent.is_empty() {
            return Ok(());
        }
        let dropped = self.replicas.discard(extent).await?;
        self.metrics.dropped_spans.increment(dropped);
        if dropped > 0 {
            tracing::info!(spans = dropped, "dropped spans that have moved to other nodes");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{PlacementEntry, SlotTransfer, TransferSpec};
    use common_model::date::Date;
    use vtstorage_raft::testing::state_with_members;

    const X: NodeId = NodeId(1);
    const Y: NodeId = NodeId(2);

    fn entry(from: u32, replicas: &[NodeId]) -> PlacementEntry {
        PlacementEntry {
            from: Epoch(from),
            replicas: replicas.to_vec(),
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        }
    }

    /// Slot 0 moved from X to Y in epoch 3. The other slots are on X.
    fn state() -> ClusterState {
        let mut state = state_with_members(1..=2);
        state.placement.slots = vec![vec![entry(0, &[X])]; 16];
        state.placement.slots[0] = vec![entry(0, &[Y]), entry(3, &[Y])];
        state.epoch = Epoch(3);
        state.sealed = Epoch(2);
        state
    }

    fn slots(extent: &Extent) -> Vec<(u32, Vec<u16>)> {
        let range = |range: &ExtentRange| (range.epochs.0.0, range.slots.iter().map(|slot| slot.0).collect());
        extent.ranges.iter().map(range).collect()
    }

    #[test]
    fn slots_of_other_nodes_in_sealed_epochs_are_garbage() {
        let stored = [1, 2, 3].map(Epoch).into();
        assert_eq!(
            slots(&garbage_extent(&state(), X, &stored)),
            [(1, vec![0]), (2, vec![0])]
        );
        assert!(garbage_extent(&state(), X, &[Epoch(3)].into()).is_empty());
    }

    #[test]
    fn sole_owner_keeps_spans_that_count_as_lost() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[]), entry(3, &[X])];
        state.placement.slots[2] = vec![entry(0, &[]), entry(3, &[X, Y])];
        let stored = [2].map(Epoch).into();
        assert_eq!(slots(&garbage_extent(&state, X, &stored)), [(2, vec![0, 2])]);
    }

    #[test]
    fn slots_of_an_incoming_transfer_are_not_garbage() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        let spec = TransferSpec {
            slots: [Slot(1)].into_iter().collect(),
            epochs: (Epoch(0), Epoch(2)),
            from: X,
            to: Y,
            replaces: Some(X),
        };
        let stored = [2].map(Epoch).into();
        let expected: Vec<u16> = (1..16).collect();
        assert_eq!(slots(&garbage_extent(&state, Y, &stored)), [(2, expected)]);
        state.transfers.running.insert(
            1,
            SlotTransfer {
                id: 1,
                spec,
                attempt: 1,
            },
        );
        let expected: Vec<u16> = (2..16).collect();
        assert_eq!(slots(&garbage_extent(&state, Y, &stored)), [(2, expected)]);
    }

    #[test]
    fn transfers_are_pending_until_all_slots_are_on_their_owners() {
        let mut state = state();
        assert!(!has_pending_transfers(&state, X) && !has_pending_transfers(&state, Y));
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        assert!(
            has_pending_transfers(&state, Y)
                && has_pending_transfers(&state, X)
                && !has_pending_transfers(&state, NodeId(3))
        );
    }
}
