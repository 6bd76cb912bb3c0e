//! Slot digests: a span count and a checksum that summarize which spans are stored in a slot.

use super::identity::{SpanIdentityVisitor, UnreadableBlockCallback};
use crate::leaf::Leaf;
use crate::store::{HeadBatch, StepFilter, StoreView, VariantSelector, background};
use common_cluster::{Extent, Slot, SlotDigest, SlotSet};
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use xxhash_rust::xxh3::xxh3_64;

#[cfg(test)]
mod tests;

/// Target number of span hashes in memory at a time. A single larger slot exceeds it.
const MAX_HASHES_PER_PASS: u64 = 4 << 20;

impl Leaf<'_> {
    /// Computes the digest of each non-empty slot in the extent, over heads and blocks. Traces on an erasure list are
    /// excluded, because nodes do not all erase them at the same moment.
    ///
    /// # Errors
    /// Fails if any of the data cannot be read.
    pub async fn digest(self, extent: Extent) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let (view, is_incomplete) = self.0.checked_stored_view(TimeRange::ALL, Some(&extent));
        if is_incomplete {
            return Err(StorageError::corrupt("store", "some data is damaged"));
        }
        let finder = self.0.block_finder();
        let tombstones = self.0.tombstones();
        background::run(move || {
            digest_with_distinct_variants(&view, &extent, &tombstones, &|block, error| {
                finder.report_unreadable(block, error)
            })
        })
        .await
    }

    /// Like `digest`, for one read-only, final partition. Excludes the traces that `tombstones` may list.
    ///
    /// # Errors
    /// Fails if any of the data cannot be read.
    pub async fn partition_digest(
        self,
        extent: Extent,
        day: Date,
        tombstones: Arc<TombstoneSet>,
    ) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let starts_by_day = |head: &HeadBatch| UnixNanos(head.min_start).day() <= day;
        if self.0.stored_view().batches().any(starts_by_day) {
            self.0.force_flush().await?;
        }
        let (view, is_incomplete) = self
            .0
            .view_for(VariantSelector::Visible, day.time_range(), Some(&extent));
        if is_incomplete {
            return Err(StorageError::corrupt("store", "part of the partition is damaged"));
        }
        let view = view.blocks_in_range(day.time_range());
        let finder = self.0.block_finder();
        let work = move || {
            compute_digests(&view, &extent, &tombstones, false, &|block, error| {
                finder.report_unreadable(block, error)
            })
        };
        background::run(work).await
    }
}

/// Computes digests in which a span counts twice if it is in both variants of its partition.
pub(super) fn digest_with_distinct_variants(
    view: &StoreView,
    extent: &Extent,
    tombstones: &TombstoneSet,
    on_unreadable: &UnreadableBlockCallback<'_>,
) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
    compute_digests(view, extent, tombstones, true, on_unreadable)
}

/// Processes the slots in several passes to bound memory usage.
fn compute_digests(
    view: &StoreView,
    extent: &Extent,
    tombstones: &TombstoneSet,
    distinguish_variants: bool,
    on_unreadable: &UnreadableBlockCallback<'_>,
) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
    let head_rows = view.batches().map(|head| head.batch.rows.len() as u64).sum::<u64>();
    let rows = head_rows + view.blocks().map(|block| u64::from(block.summary.rows)).sum::<u64>();
    let passes = (rows / MAX_HASHES_PER_PASS + 1).min(u64::from(extent.slots.max(1)));
    let mut digests = BTreeMap::new();
    for pass in 0..passes {
        let pass_slots = (0..extent.slots).map(Slot);
        let pass_slots: SlotSet = pass_slots.filter(|slot| u64::from(slot.0) % passes == pass).collect();
        let mut builder = DigestBuilder::new(extent.slots);
        let mut identities =
            SpanIdentityVisitor::new(|span, identity| builder.add_span(span.trace, identity, tombstones));
        if distinguish_variants {
            identities = identities.with_distinct_variants();
        }
        let filter = StepFilter {
            extent: extent.within(&pass_slots),
            starts: TimeRange::ALL,
        };
        identities.visit_view(view, &filter, on_unreadable)?;
        digests.extend(builder.finish());
    }
    Ok(digests)
}

/// Computes slot digests span by span, also over batches that are not in the local store.
pub struct DigestBuilder {
    slots: u16,
    hashes: HashesBySlot,
}

impl DigestBuilder {
    pub fn new(slots: u16) -> Self {
        let hashes = HashesBySlot::new();
        Self { slots, hashes }
    }

    pub fn add(&mut self, batch: &SpanBatch, tombstones: &TombstoneSet) {
        let mut identities = SpanIdentityVisitor::new(|span, identity| self.add_span(span.trace, identity, tombstones));
        (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
    }

    fn add_span(&mut self, trace: TraceId, identity: &[u8], tombstones: &TombstoneSet) {
        let hash = trace.hash();
        if !tombstones.may_contain(hash) {
            let slot = Slot::for_hash(hash, self.slots);
            self.hashes.entry(slot).or_default().push(xxh3_64(identity));
        }
    }

    pub fn finish(self) -> BTreeMap<Slot, SlotDigest> {
        into_digests(self.hashes).collect()
    }
}

/// Span identity hashes, grouped by slot.
pub(super) type HashesBySlot = BTreeMap<Slot, Vec<u64>>;

pub(super) fn into_digests(hashes: HashesBySlot) -> impl Iterator<Item = (Slot, SlotDigest)> {
    hashes.into_iter().map(|(slot, mut hashes)| {
        hashes.sort_unstable();
        hashes.dedup();
        let digest = SlotDigest {
            spans: hashes.len() as u64,
            sum: hashes.iter().fold(0, |sum: u64, hash| sum.wrapping_add(*hash)),
        };
        (slot, digest)
    })
}
