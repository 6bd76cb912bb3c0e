//! Garbage collection of the spans of which a node is no longer a replica: everything in sealed epochs that the
//! placement assigns to other nodes.
//!
//! A pass over a large store takes days. It runs in short steps, each with the newest cluster state, so that transfers
//! continue in between.

use super::context::{POLL_INTERVAL, TransferContext};
use super::error::TransferError;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{
    ClusterState, Extent, ExtentRange, HeartbeatReports, NodeId, Placement, Slot, SlotSet, pending_replica_changes,
};
use common_model::ids::Epoch;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLockWriteGuard;
use tokio::time::{Instant, sleep, timeout};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{DiscardCursor, DiscardProgress, DiscardStep};

/// How long a step waits for the extents lock before it lets transfers run for as long.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// How eagerly garbage is collected, from least to most. Each transfer turns a few more rows of nearly every block into
/// garbage, so collecting all of it after each one would rewrite the store many times.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum GcMode {
    /// More transfers will follow.
    Lazy,
    /// More transfers will follow, but the disk is short of space.
    Eager,
    Complete,
}

impl GcMode {
    fn choose(state: &ClusterState, node: NodeId, is_short_of_space: bool) -> Self {
        let has_disk_pressure = state.member(node).is_some_and(|member| member.disk_pressure);
        if !has_pending_transfers(state, node) {
            Self::Complete
        } else if has_disk_pressure || is_short_of_space {
            Self::Eager
        } else {
            Self::Lazy
        }
    }

    /// The share of a block's rows that must be garbage for the block to be rewritten.
    fn min_garbage_percent(self) -> u8 {
        match self {
            Self::Lazy => 25,
            Self::Eager => 5,
            Self::Complete => 0,
        }
    }

    /// The time between two passes. Even one that rewrites nothing reads the trace ids of all blocks.
    fn pause(self) -> Duration {
        match self {
            Self::Lazy => Duration::from_secs(300),
            Self::Eager => Duration::from_secs(5),
            Self::Complete => Duration::ZERO,
        }
    }
}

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
        // The next transfer resumes from the partial copy that a canceled one has left.
        let awaits_transfer =
            !replicas.is_empty() && state.placement.owners(*slot).contains(&node) && is_moving(state, *slot, node);
        !replicas.contains(&node) && !may_be_recovered && !awaits_transfer
    };
    let foreign: SlotSet = (0..state.settings.slots).map(Slot).filter(is_foreign).collect();
    // A node that returns gets these slots back, and their transfers then keep the spans that it still has.
    let foreign = match state.transfers.former_slots.get(&node) {
        Some(former) => foreign.without(former),
        None => foreign,
    };
    let incoming = state.transfers.targeting(node).filter(|transfer| {
        let (first, last) = transfer.spec.epochs;
        first <= epoch && epoch <= last
    });
    incoming.fold(foreign, |remaining, transfer| remaining.without(&transfer.spec.slots))
}

/// True if any spans that the node holds, or is to hold, still have to be transferred.
fn has_pending_transfers(state: &ClusterState, node: NodeId) -> bool {
    let mut running = state.transfers.running.values();
    running.any(|transfer| transfer.spec.from == node || transfer.spec.to == node)
        || (0..state.settings.slots).any(|slot| is_moving(state, Slot(slot), node))
}

/// Like [`has_pending_transfers`], for one slot. History that is kept in place does not count.
fn is_moving(state: &ClusterState, slot: Slot, node: NodeId) -> bool {
    let is_owner = state.placement.owners(slot).contains(&node);
    state.placement.history(slot).iter().any(|entry| {
        (is_owner || entry.replicas.contains(&node))
            && pending_replica_changes(state, &HeartbeatReports::new(), slot, entry) > 0
    })
}

/// One pass over all blocks. It outlives failures, so that a retry does not read the same blocks again.
struct GcPass {
    state_at_start: Arc<ClusterState>,
    /// The least eager mode of its steps.
    mode: GcMode,
    /// Earlier epochs are known to have no garbage.
    first_epoch: Epoch,
    /// `None` once it has visited all blocks.
    next: Option<DiscardCursor>,
    /// The first step that skipped a partition, and why.
    first_failure: Option<(DiscardCursor, StorageError)>,
    dropped_spans: u64,
    needs_reclaim: bool,
}

impl GcPass {
    fn new(state_at_start: Arc<ClusterState>, mode: GcMode) -> Self {
        Self {
            state_at_start,
            mode,
            first_epoch: Epoch(0),
            next: Some(DiscardCursor::default()),
            first_failure: None,
            dropped_spans: 0,
            needs_reclaim: false,
        }
    }

    /// True if a new pass could find garbage in the blocks that this one has visited.
    fn is_outdated(&self, state: &ClusterState, node: NodeId, mode: GcMode) -> bool {
        self.first_outdated_epoch(state, node, mode).is_some()
    }

    /// Returns the first epoch in which a new pass could find garbage.
    fn first_outdated_epoch(&self, state: &ClusterState, node: NodeId, mode: GcMode) -> Option<Epoch> {
        let earlier: &ClusterState = &self.state_at_start;
        // Hints may deliver spans of slots that have moved away.
        let staleness = |state: &ClusterState| state.member(node).map(|member| (member.generation, member.in_sync()));
        let has_caught_up = state.in_sync(node) && staleness(state) != staleness(earlier);
        let has_moved =
            state.placement != earlier.placement || state.transfers.former_slots != earlier.transfers.former_slots;
        if mode > self.mode || has_caught_up || has_moved {
            return Some(Epoch(0));
        }
        // An epoch is sealed every day, which must not cause all blocks to be read again.
        (state.sealed != earlier.sealed).then_some(Epoch(earlier.sealed.0 + 1))
    }

    /// Runs the remaining steps.
    async fn run(&mut self, context: &TransferContext) -> Result<(), TransferError> {
        loop {
            // Without the extents lock, because this waits for readers and compactions.
            if self.needs_reclaim {
                context.replicas.reclaim_space().await?;
                self.needs_reclaim = false;
            }
            let Some(from) = self.next else { return Ok(()) };
            let progress = self.run_step(context, from).await?;
            context.metrics.dropped_spans.increment(progress.dropped_spans);
            self.dropped_spans += progress.dropped_spans;
            self.needs_reclaim = progress.dropped_spans > 0;
            self.next = progress.next;
            if self.first_failure.is_none() {
                self.first_failure = progress.error.map(|error| (from, error));
            }
        }
    }

    /// Drops some of the spans of which only other nodes are replicas, according to the latest cluster state.
    async fn run_step(
        &mut self,
        context: &TransferContext,
        from: DiscardCursor,
    ) -> Result<DiscardProgress, TransferError> {
        // Take the lock before reading the state. An attempt that completed in between would have made this node a
        // replica of spans that the older state considers garbage.
        let _guard = lock_extents(context).await;
        let state = context.cluster.newest_state().await?;
        let id = context.cluster.id();
        let extent = garbage_extent(&state, id, &context.replicas.epochs().split_off(&self.first_epoch));
        // According to the placement, a removed node is a replica of nothing, so it would drop all its spans.
        if state.member(id).is_none() || extent.is_empty() {
            return Ok(DiscardProgress::default());
        }
        let mode = GcMode::choose(&state, id, context.replicas.is_short_of_space());
        self.mode = self.mode.min(mode);
        let step = DiscardStep {
            extent,
            from,
            min_garbage_percent: mode.min_garbage_percent(),
        };
        Ok(context.replicas.discard_step(step).await?)
    }
}

/// Acquires the extents lock for writing. A waiting writer blocks new readers, so without the timeout one long repair
/// would stop all transfers.
async fn lock_extents(context: &TransferContext) -> RwLockWriteGuard<'_, ()> {
    loop {
        if let Ok(guard) = timeout(LOCK_TIMEOUT, context.extents_lock.write()).await {
            return guard;
        }
        sleep(LOCK_TIMEOUT).await;
    }
}

/// Collects garbage whenever there may be more of it.
pub(super) struct ReplicaGcJob {
    context: Arc<TransferContext>,
    progress: ReplicaGcProgress,
    unfinished_pass: Option<GcPass>,
    last_pass: Option<GcPass>,
    last_gc: Instant,
    has_store_failed: bool,
}

impl BackgroundJob for ReplicaGcJob {
    const NAME: &'static str = "replica_gc";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(30));
    type Error = TransferError;

    async fn step(&mut self) -> Result<(), TransferError> {
        let outcome = self.collect_if_due().await;
        self.has_store_failed = matches!(outcome, Err(TransferError::Storage(_)));
        outcome
    }

    /// The backoff is only for failures of the store, whose retries are expensive.
    async fn wait_for_wakeup(&mut self) {
        if self.has_store_failed {
            pending::<()>().await;
        }
        sleep(POLL_INTERVAL).await;
    }

    fn log_failure(&self, error: &TransferError) {
        // These are expected while the cluster has no leader, and at shutdown.
        if matches!(
            error,
            TransferError::Propose(_) | TransferError::Storage(StorageError::Closed)
        ) {
            tracing::debug!(why = %error, "postponed dropping the spans that have moved to other nodes");
        } else {
            tracing::warn!(why = %error, "cannot drop the spans that have moved to other nodes yet");
        }
    }
}

impl ReplicaGcJob {
    pub(super) fn new(context: Arc<TransferContext>, progress: ReplicaGcProgress) -> Self {
        Self {
            context,
            progress,
            unfinished_pass: None,
            last_pass: None,
            last_gc: Instant::now(),
            has_store_failed: false,
        }
    }

    async fn collect_if_due(&mut self) -> Result<(), TransferError> {
        let cluster = &self.context.cluster;
        // Once Raft has stopped, the state never changes again, and nothing may be dropped because of it.
        let is_raft_running = cluster.states().has_changed().is_ok();
        let Some(state) = cluster.state().filter(|_| is_raft_running) else {
            return Ok(());
        };
        let id = cluster.id();
        let mode = GcMode::choose(&state, id, self.context.replicas.is_short_of_space());
        let garbage_from = match &self.last_pass {
            Some(pass) => pass.first_outdated_epoch(&state, id, mode),
            None => Some(Epoch(0)),
        };
        // Hints for slots that have moved away can fill the disk again before the node has caught up.
        let may_be_refilled = state.member(id).is_some_and(|member| member.full && !member.in_sync());
        let paused = self.last_gc.elapsed();
        let is_due =
            (garbage_from.is_some() && paused >= mode.pause()) || (may_be_refilled && paused >= GcMode::Eager.pause());
        if self.unfinished_pass.is_none() && is_due {
            self.unfinished_pass = Some(GcPass {
                first_epoch: garbage_from.filter(|_| !may_be_refilled).unwrap_or(Epoch(0)),
                ..GcPass::new(state.clone(), mode)
            });
        }
        let Some(pass) = &mut self.unfinished_pass else {
            return Ok(());
        };
        pass.run(&self.context).await?;
        let spans = std::mem::take(&mut pass.dropped_spans);
        if spans > 0 {
            tracing::info!(spans, "dropped spans that have moved to other nodes");
        }
        if let Some((from, error)) = pass.first_failure.take() {
            // A partition that keeps failing must not hide new garbage in earlier ones.
            if pass.is_outdated(&state, id, mode) {
                *pass = GcPass::new(state, mode);
            } else {
                pass.next = Some(from);
            }
            return Err(error.into());
        }
        if pass.mode == GcMode::Complete {
            self.progress.record(&pass.state_at_start);
        }
        self.last_pass = self.unfinished_pass.take();
        self.last_gc = Instant::now();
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
    fn owner_keeps_a_partial_copy_between_two_transfers() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        let expected: Vec<u16> = (2..16).collect();
        assert_eq!(slots(&garbage_extent(&state, Y, &[Epoch(2)].into())), [(2, expected)]);
    }

    #[test]
    fn collection_is_lazy_during_transfers_unless_the_disk_is_short_of_space() {
        let mut state = state();
        assert_eq!(GcMode::choose(&state, X, false), GcMode::Complete);
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        assert_eq!(GcMode::choose(&state, X, false), GcMode::Lazy);
        assert_eq!(GcMode::choose(&state, X, true), GcMode::Eager);
        state.transfers.keeps_history = true;
        assert_eq!(GcMode::choose(&state, X, false), GcMode::Complete);
    }

    #[test]
    fn pass_is_repeated_when_the_disk_fills_or_the_placement_changes() {
        let mut state = state();
        let pass = GcPass::new(Arc::new(state.clone()), GcMode::Lazy);
        assert!(!pass.is_outdated(&state, X, GcMode::Lazy));
        assert!(pass.is_outdated(&state, X, GcMode::Eager));
        state.placement.slots[1] = vec![entry(0, &[Y])];
        assert!(pass.is_outdated(&state, X, GcMode::Lazy));
    }

    #[test]
    fn slots_of_an_incoming_transfer_are_not_garbage() {
        let mut state = state();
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
        state.transfers.keeps_history = true;
        assert!(!has_pending_transfers(&state, X) && !has_pending_transfers(&state, Y));
    }
}
