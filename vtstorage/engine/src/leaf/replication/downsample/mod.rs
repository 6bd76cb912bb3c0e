//! Builds the downsampled variant of a partition: a copy of the retained spans, stored next to the full variant. It
//! depends only on the rules and on spans that all replicas share, so every replica gets the same result. `rules` finds
//! the traces that retention rules match, and `selector` selects the rows of a block. `cold` does both for blocks in
//! object storage.

mod cold;
mod inherited_models;
mod rules;
mod selector;

pub use cold::{downsample_block, traces_in_block};
pub use rules::TenantTraceSet;

use super::digest::{HashesBySlot, digest_with_distinct_variants, into_digests};
use crate::leaf::Leaf;
use crate::leaf::extent::ExtentFilter;
use crate::store::{Failpoint, HeadBatch, StoreView, VariantSelector, background};
use common_cluster::{Extent, ReplicaWrite, RetentionRules, Slot, SlotDigest, SlotSet, SlotTally};
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use common_model::ids::RequestId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use selector::{DownsampleSelector, SelectedSpans};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use vtstorage_disk::error::{RETRY_AFTER_READ_ONLY, StorageError};
use xxhash_rust::xxh3::xxh3_128;

/// The input for building a downsampled variant.
pub struct DownsampleRequest<'a> {
    pub day: Date,
    pub rules: &'a RetentionRules,
    /// The slots and epochs for which the store has complete data, in this partition and in the adjacent ones.
    pub extent: Extent,
    /// Target number of spans evaluated together, which bounds the traces and span identities in memory. A single
    /// larger slot exceeds it.
    pub spans_per_pass: u64,
    /// Polled periodically. Returning false aborts the attempt.
    pub should_continue: &'a (dyn Fn() -> bool + Sync),
}

/// Progress of a downsampled variant that is being written.
#[derive(Default)]
struct DownsampleProgress {
    /// Keyed by slot. Until the end, the checksums cover only the weights.
    tallies: BTreeMap<u16, SlotTally>,
    digests: BTreeMap<Slot, SlotDigest>,
    /// Makes request ids unique to this attempt.
    nonce: u64,
    message_count: u64,
}

impl Leaf<'_> {
    /// Builds the downsampled variant durably, replacing the remains of any earlier attempt, and verifies it by reading
    /// it back. Returns a tally for each slot of the extent. The partition and the adjacent ones must be complete, and
    /// the downsampled variant must not be visible to queries.
    ///
    /// # Errors
    /// Fails if data cannot be read, evaluated or written, or if the attempt is aborted. The full variant is never
    /// modified.
    pub async fn build_downsampled_variant(
        self,
        request: &DownsampleRequest<'_>,
    ) -> Result<BTreeMap<u16, SlotTally>, WriteError> {
        request.check_aborted()?;
        self.0.clear_downsampled_variant(request.day).await?;
        let tombstones = self.0.tombstones();
        let slots = request.extent.slot_set();
        let mut progress = DownsampleProgress {
            tallies: slots.iter().map(|slot| (slot.0, SlotTally::default())).collect(),
            nonce: UnixNanos::now().0,
            ..DownsampleProgress::default()
        };
        let rows = self
            .0
            .variant_sizes_by_day()
            .get(&request.day)
            .map_or(0, |variants| variants.full.spans);
        let slots: Vec<Slot> = slots.iter().collect();
        let passes = (rows / request.spans_per_pass.max(1) + 1) as usize;
        // Adjacent slots share a pass, because the rows of a block are sorted by slot.
        for pass_slots in slots.chunks(slots.len().div_ceil(passes).max(1)) {
            let extent = request.extent.within(&pass_slots.iter().copied().collect::<SlotSet>());
            self.downsample_slots(request, extent, &tombstones, &mut progress)
                .await?;
        }
        let started = Instant::now();
        self.0.flush().await?;
        self.0.sync().await?;
        self.throttle(started).await?;
        self.verify_downsampled(request, tombstones, &progress.digests).await?;
        for (slot, digest) in progress.digests {
            let tally = progress.tallies.entry(slot.0).or_default();
            (tally.after, tally.sum) = (digest.spans, tally.sum.wrapping_add(digest.sum));
        }
        self.0.hit_failpoint(Failpoint::VariantBuilt)?;
        Ok(progress.tallies)
    }

    /// Returns a view of a time range. Fails unless its blocks contain all spans of that range.
    fn complete_view(self, variant: VariantSelector, range: TimeRange) -> Result<StoreView, StorageError> {
        let (view, is_incomplete) = self.0.view_for(variant, range, None);
        if is_incomplete {
            return Err(StorageError::corrupt(
                "store",
                "the partition or an adjacent one is damaged",
            ));
        }
        // Happens when a late event was attached to a span, which now exists only in a head.
        let is_within = |head: &HeadBatch| range.overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start));
        if view
            .batches()
            .any(|head| !head.batch.epoch.is_downsampled() && is_within(head))
        {
            Err(StorageError::corrupt(
                "downsampled copy",
                "a span changed during downsampling",
            ))
        } else {
            Ok(view.blocks_in_range(range))
        }
    }

    async fn downsample_slots(
        self,
        request: &DownsampleRequest<'_>,
        extent: Extent,
        tombstones: &Arc<TombstoneSet>,
        progress: &mut DownsampleProgress,
    ) -> Result<(), WriteError> {
        let day = request.day;
        let slots = extent.slots;
        // Each pass takes its own view, because a view keeps erased and merged blocks on disk while it is held.
        let three_day_view = self.complete_view(
            VariantSelector::MostComplete,
            TimeRange::new(day.saturating_sub(1).start(), (day + 1).end()),
        )?;
        let view = three_day_view.blocks_in_range(day.time_range());
        let selector = Arc::new(DownsampleSelector {
            matched_traces: self.match_rules(request, &view, &extent).await?,
            one_in: request.rules.one_in,
            adjacent_views: [(day > Date::MIN).then(|| day - 1), Some(day + 1)]
                .into_iter()
                .flatten()
                .map(|day| three_day_view.blocks_in_range(day.time_range()))
                .collect(),
            view: view.clone(),
            extent: ExtentFilter::new(extent),
            slots,
            finder: self.0.block_finder(),
            tombstones: tombstones.clone(),
        });
        let mut identities = HashesBySlot::new();
        let mut weights = HashesBySlot::new();
        for block in view.blocks().cloned().collect::<Vec<_>>() {
            request.check_aborted()?;
            let selector = selector.clone();
            let started = Instant::now();
            let selected: SelectedSpans = background::run(move || selector.select_from_block(&block)).await?;
            for (slot, rows) in selected.evaluated_rows {
                progress.tallies.entry(slot.0).or_default().before += rows;
            }
            for (all, more) in [(&mut identities, selected.identities), (&mut weights, selected.weights)] {
                (more.into_iter()).for_each(|(slot, hashes)| all.entry(slot).or_default().extend(hashes));
            }
            for write in selected.writes {
                self.write_retained(write, slots, progress).await?;
            }
            self.0.hit_failpoint(Failpoint::VariantBlockWritten)?;
            self.throttle(started).await?;
        }
        progress.digests.extend(into_digests(identities));
        for (slot, digest) in into_digests(weights) {
            progress.tallies.entry(slot.0).or_default().sum = digest.sum;
        }
        Ok(())
    }

    /// If queries are arriving, sleeps for a multiple of the time elapsed since `started`.
    async fn throttle(self, started: Instant) -> Result<(), StorageError> {
        let pause = self.0.query_throttle();
        let work = move || {
            pause(started);
            Ok(())
        };
        background::run(work).await
    }

    async fn write_retained(
        self,
        mut write: ReplicaWrite,
        slots: u16,
        progress: &mut DownsampleProgress,
    ) -> Result<(), WriteError> {
        // The store would reject this write only when it rejects those of clients too.
        if self.0.spare_bytes() < u64::from(write.length) {
            return Err(WriteError::ReadOnly {
                reason: "free disk space is below what ingestion and the downsampled copy need together".into(),
                retry_after: RETRY_AFTER_READ_ONLY,
            });
        }
        progress.message_count += 1;
        let id = [u64::MAX, progress.nonce, progress.message_count]
            .map(u64::to_be_bytes)
            .concat();
        (write.parts.iter_mut()).for_each(|part| part.id = RequestId(xxh3_128(&id)));
        loop {
            match self.0.write_transferred(write.clone(), slots).await {
                // Client writes take priority.
                Err(WriteError::Overloaded { retry_after, .. }) => tokio::time::sleep(retry_after).await,
                outcome => return outcome,
            }
        }
    }

    /// Fails unless the blocks contain exactly the selected spans.
    async fn verify_downsampled(
        self,
        request: &DownsampleRequest<'_>,
        tombstones: Arc<TombstoneSet>,
        expected: &BTreeMap<Slot, SlotDigest>,
    ) -> Result<(), StorageError> {
        let view = self.complete_view(VariantSelector::Downsampled, request.day.time_range())?;
        let extent = request.extent.clone();
        let finder = self.0.block_finder();
        let read = move || {
            digest_with_distinct_variants(&view, &extent, &tombstones, &|block, error| {
                finder.report_unreadable(block, error)
            })
        };
        if background::run(read).await? == *expected {
            Ok(())
        } else {
            Err(StorageError::corrupt(
                "downsampled copy",
                "the stored spans differ from the selected spans",
            ))
        }
    }
}

impl DownsampleRequest<'_> {
    fn check_aborted(&self) -> Result<(), WriteError> {
        if (self.should_continue)() {
            Ok(())
        } else {
            Err(WriteError::Unavailable("the attempt was aborted".to_owned()))
        }
    }
}
