//! Anti-entropy sync: fetches from another replica the spans of a partition that this node lacks. Used for verification,
//! block repair, downsampling and tiering. It only adds spans, so it is safe with any source.

use super::context::TransferContext;
use super::error::TransferError;
use super::pull::ReplicaPull;
use common_cluster::{
    ClusterState, DigestKind, Extent, NodeId, PullItem, PullScope, SlotSet, SpanPullRequest, TransferStep,
    differing_slots, plan_peer_sync,
};
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use std::mem::discriminant;
use std::ops::RangeInclusive;
use std::sync::Arc;
use vtstorage_engine::leaf::{DuplicateSearch, KnownSpans};

/// Makes replicas equal before their partitions are downsampled or tiered.
pub struct AntiEntropySync {
    context: Arc<TransferContext>,
}

impl AntiEntropySync {
    pub(super) fn new(context: Arc<TransferContext>) -> Self {
        Self { context }
    }

    /// Merges the duplicates of these days that verification has not reached yet. Then stores the spans of `slots` that
    /// any other replica has and this node lacks, and returns their number. It covers only sealed epochs, so the
    /// partitions must no longer receive writes.
    ///
    /// # Errors
    /// Fails if a replica cannot send all its spans, or they cannot be stored.
    pub async fn sync_from_replicas(&self, days: RangeInclusive<Date>, slots: &SlotSet) -> Result<u64, WriteError> {
        let fetched = self.fetch_from_all(days, slots).await;
        fetched.map_err(|error| WriteError::Unavailable(format!("cannot fetch spans from other replicas: {error}")))
    }

    async fn fetch_from_all(&self, days: RangeInclusive<Date>, slots: &SlotSet) -> Result<u64, TransferError> {
        let context = &*self.context;
        let state = &*context.cluster.newest_state().await?;
        let node = context.cluster.id();
        if let Some(epoch) = state.unmerged_from() {
            context.replicas.apply_state(state);
            let starts = TimeRange::new(days.start().start(), days.end().end());
            let search = DuplicateSearch::FromEpoch(epoch);
            let merged = context
                .replicas
                .merge_duplicates(state.held_extent(node), starts, search);
            merged.await.map_err(TransferError::Store)?;
        }
        let mut spans = 0;
        for (source, shared) in plan_peer_sync(state, node, state.sealed) {
            let sync = ReplicaSync { context, state, source };
            for day in days.start().through(*days.end()) {
                spans += sync.fetch_missing(&shared.within(slots), day.time_range()).await?;
            }
        }
        Ok(spans)
    }
}

/// A comparison with one other node, under one cluster state.
pub(super) struct ReplicaSync<'a> {
    pub(super) context: &'a TransferContext,
    pub(super) state: &'a ClusterState,
    pub(super) source: NodeId,
}

impl ReplicaSync<'_> {
    /// Compares each partition from `first_day` on of which the source has spans, and returns the parts that differ.
    pub(super) async fn differing_partitions(
        &self,
        extent: &Extent,
        first_day: Date,
    ) -> Result<Vec<(Date, Extent)>, TransferError> {
        let mut partitions = Vec::new();
        for entry in self.state.split_by_entry(extent) {
            let mut remaining = Some(TimeRange::new(first_day.start(), UnixNanos::MAX));
            while let Some(range) = remaining {
                let theirs = self.source_digests(DigestKind::Partition, &entry, range).await?;
                remaining = range.after(theirs.end);
                let day = theirs.end.day();
                if theirs.digests.is_empty() || self.state.tiering.days.contains_key(&day) {
                    continue;
                }
                let replicas = &self.context.replicas;
                let ours = replicas.comparison_digests(DigestKind::Partition, entry.clone(), day.time_range());
                let differing = entry.within(&differing_slots(&theirs.digests, &ours.await?.digests));
                if !differing.is_empty() {
                    partitions.push((day, differing));
                }
            }
        }
        Ok(partitions)
    }

    /// Stores the source's spans that this node lacks, and returns their number. `starts` must be within one day.
    pub(super) async fn fetch_missing(&self, extent: &Extent, starts: TimeRange) -> Result<u64, TransferError> {
        self.context.replicas.apply_state(self.state);
        let mut spans = 0;
        // An entry is read, moved and dropped as a whole, so a span that is only in another entry is missing.
        for entry in self.state.split_by_entry(extent) {
            spans += self.fetch_entry(&entry, starts).await?;
        }
        Ok(spans)
    }

    /// Compares the range in steps, and fetches the slots that differ in each.
    async fn fetch_entry(&self, extent: &Extent, starts: TimeRange) -> Result<u64, TransferError> {
        let replicas = &self.context.replicas;
        self.ensure_current(extent, starts.start.day())?;
        let mut spans = 0;
        let mut remaining = Some(starts);
        while let Some(range) = remaining {
            let step = self.source_digests(DigestKind::Step, extent, range).await?;
            let starts = TimeRange::new(range.start, step.end);
            let known = replicas.known_spans(extent.clone(), starts).await?;
            let differing = extent.within(&differing_slots(&step.digests, &known.digests));
            if !differing.is_empty() {
                spans += self.fetch(&differing, starts, &known).await?;
            }
            remaining = range.after(step.end);
        }
        Ok(spans)
    }

    async fn source_digests(
        &self,
        kind: DigestKind,
        extent: &Extent,
        starts: TimeRange,
    ) -> Result<TransferStep, TransferError> {
        let request = self.request(extent, PullScope::Digests(kind, starts));
        ReplicaPull::describe_step(self.context, self.source, request, starts).await
    }

    async fn fetch(&self, extent: &Extent, starts: TimeRange, known: &KnownSpans) -> Result<u64, TransferError> {
        let context = self.context;
        let request = self.request(extent, PullScope::Step(starts));
        let mut pull = ReplicaPull::open(context, self.source, request).await?;
        let mut spans = 0;
        loop {
            let item = pull.next().await?;
            let bytes = match &item {
                PullItem::Write(write) => write.payload.len(),
                PullItem::Block(block) => block.len(),
                PullItem::Step(_) => return Err(TransferError::OutsideExtent),
                PullItem::End => return Ok(spans),
            };
            context.require_repair_space(bytes as u64).await?;
            // Checked under the lock, so that no spans arrive after garbage collection has dropped their slot.
            let _guard = context.extents_lock.read().await;
            self.ensure_current(extent, starts.start.day())?;
            let stored = context.replicas.store_missing(item, extent.clone(), starts, known);
            let stored = stored.await.map_err(TransferError::Store)?;
            context.metrics.repaired_spans.increment(stored);
            spans += stored;
        }
    }

    fn request(&self, extent: &Extent, scope: PullScope) -> SpanPullRequest {
        SpanPullRequest {
            extent: extent.clone(),
            scope,
            version: self.state.version,
            accepts_partial: !self.state.holds(self.source, extent),
        }
    }

    /// Fails if the source's view of a partition may have spans that were removed on purpose since it was taken.
    pub(super) fn ensure_current(&self, extent: &Extent, day: Date) -> Result<(), TransferError> {
        let current = self.context.cluster.state().ok_or(TransferError::Aborted)?;
        if current.transfers.paused {
            return Err(TransferError::Paused);
        }
        let lifecycle = |state: &ClusterState| {
            let stage = state
                .downsampling
                .days
                .get(&day)
                .map(|record| discriminant(&record.stage));
            let last_erasure = state.erasures.0.last().map(|erasure| erasure.number);
            (stage, state.tiering.days.contains_key(&day), last_erasure)
        };
        let is_retained = current.retains(self.context.cluster.id(), extent, self.state.version);
        if lifecycle(&current) == lifecycle(self.state) && is_retained {
            Ok(())
        } else {
            Err(TransferError::StateChanged)
        }
    }
}

/// Leaves out the trash, and the partitions that tiering has taken over, which compares them itself.
pub(super) fn compared_range(state: &ClusterState) -> TimeRange {
    let first_day = state.first_day_visible_to_any().max(state.downsampling.tiered_before);
    TimeRange::new(first_day.start(), UnixNanos::MAX)
}
