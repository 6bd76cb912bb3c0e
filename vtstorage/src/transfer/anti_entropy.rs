//! Anti-entropy sync: fetches from another replica the spans of a partition that this node lacks. Used for block
//! repair, and wherever replicas must be identical.

use super::context::TransferContext;
use super::error::TransferError;
use super::pull::{ReplicaPull, extent_for_pass, restrict_to_slots};
use common_cluster::{ClusterState, Extent, ExtentRange, NodeId, PullScope, SlotSet, SpanPullRequest, plan_peer_sync};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::store::Engine;

/// Fetches the spans of a partition that other replicas have and this node lacks.
pub struct AntiEntropySync {
    context: Arc<TransferContext>,
    engine: Arc<Engine>,
}

impl AntiEntropySync {
    pub(super) fn new(context: Arc<TransferContext>, engine: Arc<Engine>) -> Self {
        Self { context, engine }
    }

    /// Stores the spans of these days and slots that any other replica has and this node lacks, and returns their
    /// number. It covers only sealed epochs, so the partitions must no longer receive writes. Replicas can differ
    /// without any fault if a write reached only one of them, was not acknowledged, and was never retried.
    ///
    /// # Errors
    /// Fails if a replica cannot send all its spans, or they cannot be stored.
    pub async fn sync_from_replicas(&self, days: RangeInclusive<Date>, slots: &SlotSet) -> Result<u64, WriteError> {
        let fetched = self.fetch_from_all(days, slots).await;
        fetched.map_err(|error| WriteError::Unavailable(format!("cannot fetch spans from other replicas: {error}")))
    }

    async fn fetch_from_all(&self, days: RangeInclusive<Date>, slots: &SlotSet) -> Result<u64, TransferError> {
        let state = self.context.cluster.newest_state().await?;
        let mut spans = 0;
        if state.transfers.paused {
            return Err(TransferError::Paused);
        }
        for (other, shared) in plan_peer_sync(&state, self.context.cluster.id(), state.sealed) {
            let shared = restrict_to_slots(&shared, slots);
            for day in days.start().through(*days.end()) {
                spans += self.fetch_day(other, day, &shared, &state).await?;
            }
        }
        Ok(spans)
    }

    /// Fetches a replica's spans of one partition within an extent, a few slots at a time. Returns the number of spans
    /// that were missing.
    pub(super) async fn fetch_day(
        &self,
        from: NodeId,
        day: Date,
        extent: &Extent,
        state: &ClusterState,
    ) -> Result<u64, TransferError> {
        let passes = Leaf(&self.engine).repair_pass_count(day, extent.slots);
        let mut spans = 0;
        for pass in 0..passes {
            let extent = extent_for_pass(extent, pass, passes);
            if !extent.is_empty() {
                spans += self.fetch(from, day, extent, state).await?;
            }
        }
        self.context.metrics.repaired_spans.increment(spans);
        Ok(spans)
    }

    async fn fetch(&self, from: NodeId, day: Date, extent: Extent, state: &ClusterState) -> Result<u64, TransferError> {
        let _guard = self.context.extents_lock.read().await;
        let mut known = Leaf(&self.engine).known_spans(day, extent.clone()).await?;
        // If an epoch closes when only one owner has stored a request, the others store its retry under the next one.
        let siblings = sibling_epochs(state, day, &extent);
        if !siblings.is_empty() {
            known.skip(Leaf(&self.engine).known_spans(day, siblings).await?);
        }
        let request = SpanPullRequest {
            extent: extent.clone(),
            scope: PullScope::Day(day),
            version: state.version,
        };
        let repair_id = UnixNanos::now().0;
        let mut spans = 0;
        let mut pull = ReplicaPull::open(&self.context, from, request).await?;
        while let Some(write) = pull.next_write().await? {
            let stored = Leaf(&self.engine).store_missing(write, extent.slots, repair_id, &mut known);
            spans += stored.await.map_err(TransferError::Store)?;
        }
        // `known` now includes the fetched spans. Read them back, to verify that the store has them all.
        if Leaf(&self.engine).known_spans(day, extent).await?.contains_all(&known) {
            Ok(spans)
        } else {
            Err(TransferError::Storage(StorageError::corrupt(
                "repair",
                "some of the stored spans are missing",
            )))
        }
    }
}

/// Returns the other epochs of the history entries that `extent` covers in part. An entry is read, moved and dropped as
/// a whole, so a span that is stored under any of its epochs is not missing.
fn sibling_epochs(state: &ClusterState, day: Date, extent: &Extent) -> Extent {
    // Once a partition has been closed, the epoch of a row also determines whether it is visible and kept.
    let boundaries = &state.downsampling.read_only_boundaries;
    if boundaries.iter().any(|boundary| day < boundary.before) || state.downsampling.reopened.contains_key(&day) {
        return Extent::default();
    }
    let mut siblings: BTreeMap<(Epoch, Epoch), SlotSet> = BTreeMap::new();
    for range in &extent.ranges {
        let (first, last) = range.epochs;
        for slot in range.slots.iter() {
            let mut entries = state.placement.epoch_ranges(slot).map(|(epochs, _)| epochs);
            let Some((from, end)) = entries.find(|(from, end)| *from <= first && last <= *end) else {
                continue;
            };
            // An epoch that this state does not know may have other owners.
            let end = end.min(state.epoch);
            if from < first {
                siblings.entry((from, Epoch(first.0 - 1))).or_default().insert(slot);
            }
            if last < end {
                siblings.entry((Epoch(last.0 + 1), end)).or_default().insert(slot);
            }
        }
    }
    let ranges = siblings
        .into_iter()
        .map(|(epochs, slots)| ExtentRange { epochs, slots });
    Extent {
        slots: extent.slots,
        ranges: ranges.collect(),
    }
}
