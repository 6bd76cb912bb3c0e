//! Garbage collection of the spans of which a node is no longer a replica: everything in sealed epochs that the
//! placement assigns to other nodes.
//!
//! Each block mixes all slots of its node, so dropping a few slots rewrites the whole store. A pass therefore first
//! counts these *foreign rows*, which takes them out of the reported sizes, and lets most of them expire in place.
//!
//! Rewriting a large store takes days. It runs in short steps, each with the newest cluster state, so that transfers
//! continue in between.

use super::context::{POLL_INTERVAL, TransferContext};
use super::error::TransferError;
use super::foreign_slots::{endangered_slots, garbage_extent, has_pending_transfers};
use super::gc_progress::ReplicaGcProgress;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ClusterState, Extent, HeartbeatReports, NodeId, SlotSet};
use common_model::ids::Epoch;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLockWriteGuard;
use tokio::time::{Instant, sleep, timeout};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{DiscardCursor, DiscardProgress, DiscardStep, ForeignRowSearch};

/// How long a step waits for the extents lock before it lets transfers run for as long.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The time between two passes while more transfers follow. Even one that rewrites nothing reads all trace ids.
const PAUSE_DURING_TRANSFERS: Duration = Duration::from_secs(300);
/// The same while the space is needed.
const PAUSE_WHILE_RECLAIMING: Duration = Duration::from_secs(5);

/// One pass over all blocks. It outlives failures, so that a retry does not read the same blocks again.
struct GcPass {
    state_at_start: Arc<ClusterState>,
    /// The highest threshold of its steps.
    min_garbage_percent: u8,
    /// Earlier epochs are known to have no new garbage.
    first_epoch: Epoch,
    is_counted: bool,
    /// `None` if no block is left to rewrite.
    next: Option<DiscardCursor>,
    /// The first step that skipped a partition, and why.
    first_failure: Option<(DiscardCursor, StorageError)>,
    /// The foreign slots that a step has left in place, because they had no live and intact replica.
    spared_slots: SlotSet,
    dropped_spans: u64,
    needs_reclaim: bool,
}

impl GcPass {
    fn new(state_at_start: Arc<ClusterState>, min_garbage_percent: u8) -> Self {
        Self {
            state_at_start,
            min_garbage_percent,
            first_epoch: Epoch(0),
            is_counted: false,
            next: None,
            first_failure: None,
            spared_slots: SlotSet::new(),
            dropped_spans: 0,
            needs_reclaim: false,
        }
    }

    /// True if a new pass could find garbage in the blocks that this one has visited.
    fn is_outdated(&self, state: &ClusterState, node: NodeId, min_garbage_percent: u8) -> bool {
        self.first_outdated_epoch(state, node, min_garbage_percent).is_some()
    }

    /// Returns the first epoch in which a new pass could find garbage.
    fn first_outdated_epoch(&self, state: &ClusterState, node: NodeId, min_garbage_percent: u8) -> Option<Epoch> {
        let earlier: &ClusterState = &self.state_at_start;
        // Hints may deliver spans of slots that have moved away.
        let staleness = |state: &ClusterState| state.member(node).map(|member| (member.generation, member.in_sync()));
        let has_caught_up = state.in_sync(node) && staleness(state) != staleness(earlier);
        let has_moved =
            state.placement != earlier.placement || state.transfers.former_slots != earlier.transfers.former_slots;
        if min_garbage_percent < self.min_garbage_percent || has_caught_up || has_moved {
            return Some(Epoch(0));
        }
        // An epoch is sealed every day, which must not cause all blocks to be read again.
        (state.sealed != earlier.sealed).then_some(Epoch(earlier.sealed.0 + 1))
    }

    /// True if some of the spared slots have a live and intact replica again.
    fn has_spared_needlessly(&self, state: &ClusterState, live: &HeartbeatReports) -> bool {
        !self.spared_slots.is_empty() && !self.spared_slots.without(&endangered_slots(state, live)).is_empty()
    }

    /// Returns the foreign slots according to `state`.
    fn extent(&self, context: &TransferContext, state: &ClusterState) -> Extent {
        let node = context.cluster.id();
        let mut epochs = context.replicas.epochs().split_off(&self.first_epoch);
        // According to the placement, a removed node is a replica of nothing, so it would drop all its spans.
        if state.member(node).is_none() {
            epochs.clear();
        }
        garbage_extent(state, node, &epochs)
    }

    /// Counts the foreign rows, unless that is done. Returns by how many they have grown.
    async fn count(&mut self, context: &TransferContext) -> Result<u64, TransferError> {
        if self.is_counted {
            return Ok(0);
        }
        let search = ForeignRowSearch {
            extent: self.extent(context, &self.state_at_start),
            first_epoch: self.first_epoch,
            min_garbage_percent: self.min_garbage_percent,
        };
        let before = context.replicas.foreign_spans();
        self.next = context.replicas.count_foreign_rows(search).await?;
        self.is_counted = true;
        Ok(context.replicas.foreign_spans().saturating_sub(before))
    }

    /// Runs the remaining steps.
    async fn run(&mut self, context: &TransferContext, shared: &ReplicaGcProgress) -> Result<(), TransferError> {
        loop {
            // Without the extents lock, because this waits for readers and compactions.
            if self.needs_reclaim {
                context.replicas.reclaim_space().await?;
                self.needs_reclaim = false;
            }
            let Some(from) = self.next else { return Ok(()) };
            let counted_before = context.replicas.foreign_spans();
            let progress = self.run_step(context, shared, from).await?;
            // The metric already has the spans that were counted.
            let counted = counted_before.saturating_sub(context.replicas.foreign_spans());
            let uncounted = progress.dropped_spans.saturating_sub(counted);
            context.metrics.dropped_spans.increment(uncounted);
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
        shared: &ReplicaGcProgress,
        from: DiscardCursor,
    ) -> Result<DiscardProgress, TransferError> {
        // Take the lock before reading the state. An attempt that completed in between would have made this node a
        // replica of spans that the older state considers garbage.
        let _guard = lock_extents(context).await;
        let state = context.cluster.newest_state().await?;
        let foreign = self.extent(context, &state);
        if foreign.is_empty() {
            return Ok(DiscardProgress::default());
        }
        // This node's own copy of the reports may predate damage that the cluster's status already shows.
        let reports = context.cluster.newest_heartbeat_reports().await?;
        let endangered = endangered_slots(&state, &reports);
        self.spared_slots.extend(&foreign.slot_set().intersection(&endangered));
        let extent = foreign.within(&foreign.slot_set().without(&endangered));
        if extent.is_empty() {
            return Ok(DiscardProgress::default());
        }
        let min_garbage_percent = shared.min_garbage_percent(context, &state);
        self.min_garbage_percent = self.min_garbage_percent.max(min_garbage_percent);
        let step = DiscardStep {
            extent,
            from,
            min_garbage_percent,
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
        let min_garbage_percent = self.progress.min_garbage_percent(&self.context, &state);
        if self.unfinished_pass.is_none() {
            self.unfinished_pass = self.due_pass(&state, min_garbage_percent);
        }
        let Some(pass) = &mut self.unfinished_pass else {
            return self.end_reclaim_if_done(&state, min_garbage_percent).await;
        };
        let new_spans = pass.count(&self.context).await?;
        // The first pass after a start finds spans that an earlier process has given up.
        if self.last_pass.is_some() {
            self.context.metrics.dropped_spans.increment(new_spans);
        }
        pass.run(&self.context, &self.progress).await?;
        let spans = std::mem::take(&mut pass.dropped_spans);
        if spans > 0 {
            tracing::info!(spans, "dropped spans that have moved to other nodes");
        }
        let id = self.context.cluster.id();
        if let Some((from, error)) = pass.first_failure.take() {
            // A partition that keeps failing must not hide new garbage in earlier ones.
            if pass.is_outdated(&state, id, min_garbage_percent) {
                *pass = GcPass::new(state, min_garbage_percent);
            } else {
                pass.next = Some(from);
            }
            return Err(error.into());
        }
        // Without foreign rows, a lower threshold is no reason to read all blocks again.
        if self.context.replicas.foreign_spans() == 0 {
            pass.min_garbage_percent = 0;
        }
        self.progress.record(pass.state_at_start.clone());
        self.last_pass = self.unfinished_pass.take();
        self.last_gc = Instant::now();
        Ok(())
    }

    /// Ends reclaiming once no foreign row is left, and no transfer will leave more.
    async fn end_reclaim_if_done(&self, state: &ClusterState, min_garbage_percent: u8) -> Result<(), TransferError> {
        let cluster = &self.context.cluster;
        let node = cluster.id();
        let is_complete = |pass: &GcPass| pass.spared_slots.is_empty() && !pass.is_outdated(state, node, 0);
        if min_garbage_percent > 0
            || has_pending_transfers(state, node)
            || !self.last_pass.as_ref().is_some_and(is_complete)
        {
            return Ok(());
        }
        self.progress.end_reclaim();
        if state.transfers.reclaiming.contains(node) {
            let version = state.version;
            cluster
                .propose(ClusterCommand::ReportReclaimed { node, version })
                .await?;
        }
        Ok(())
    }

    /// Returns the next pass, if it is time for one.
    fn due_pass(&self, state: &Arc<ClusterState>, min_garbage_percent: u8) -> Option<GcPass> {
        let id = self.context.cluster.id();
        let is_rebalancing = has_pending_transfers(state, id);
        let first_epoch = match &self.last_pass {
            // Hints for slots that have moved away can fill the disk again before the node has caught up.
            Some(_) if state.member(id).is_some_and(|member| member.full && !member.in_sync()) => {
                return (self.last_gc.elapsed() >= PAUSE_WHILE_RECLAIMING).then(|| GcPass::new(state.clone(), 0));
            }
            // `keep-history` ends the transfers without a change of the placement.
            Some(pass) if !is_rebalancing && has_pending_transfers(&pass.state_at_start, id) => Some(Epoch(0)),
            Some(pass) if pass.has_spared_needlessly(state, &self.context.cluster.heartbeat_reports()) => {
                Some(Epoch(0))
            }
            Some(pass) => pass.first_outdated_epoch(state, id, min_garbage_percent),
            None => return Some(GcPass::new(state.clone(), min_garbage_percent)),
        };
        let pause = if min_garbage_percent == 0 {
            PAUSE_WHILE_RECLAIMING
        } else {
            PAUSE_DURING_TRANSFERS
        };
        let first_epoch = first_epoch.filter(|_| !is_rebalancing || self.last_gc.elapsed() >= pause)?;
        // Counts can drift, so old ones are renewed whenever there is a pass: at least daily.
        let has_counts = self.context.replicas.foreign_spans() > 0;
        Some(GcPass {
            first_epoch: if has_counts { Epoch(0) } else { first_epoch },
            ..GcPass::new(state.clone(), min_garbage_percent)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::Placement;
    use vtstorage_raft::testing::state_with_members;

    #[test]
    fn pass_is_repeated_when_the_disk_fills_or_the_placement_changes() {
        let node = NodeId(1);
        let mut state = state_with_members(1..=2);
        let pass = GcPass::new(Arc::new(state.clone()), 50);
        assert!(!pass.is_outdated(&state, node, 50));
        assert!(pass.is_outdated(&state, node, 0));
        state.placement = Placement::new(vec![vec![NodeId(2)]]);
        assert!(pass.is_outdated(&state, node, 50));
    }
}
