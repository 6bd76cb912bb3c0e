//! Digests of slots: which spans are stored, in a few numbers.

use super::export::range_of;
use super::identity::{Identities, Unreadable};
use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use crate::engine::store::{HeadBatch, Sight, View, background};
use crate::leaf::Leaf;
use crate::leaf::extent::RowExtent;
use common::cluster::{Extent, ExtentRange, Slot, SlotDigest, SlotSet};
use common::erasure::Doors;
use common::ids::TraceId;
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

#[cfg(test)]
mod tests;

/// Spans whose hashes are held at a time, where slots are not larger.
const HELD: u64 = 4 << 20;

impl Leaf<'_> {
    /// The digest of each slot in the extent that has spans, over heads and blocks.
    /// Traces that an order to erase names are left out: two nodes do not carry it out at the same moment.
    ///
    /// # Errors
    /// When some of it cannot be read.
    pub async fn digest(self, extent: Extent) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let (view, lacks) = self.0.stored_view_of(TimeRange::ALL, Some(&extent));
        if lacks {
            return Err(StorageError::corrupt("store", "some data is damaged"));
        }
        let (finder, doors) = (self.0.block_finder(), self.0.doors());
        background::done(move || digest_apart(&view, &extent, &doors, &|block, why| finder.unreadable(block, why)))
            .await
    }

    /// The same of one day (since 1970-01-01, UTC) that is closed and final, without the traces that `doors` may name.
    ///
    /// # Errors
    /// When some of it cannot be read.
    pub async fn digest_of_day(
        self,
        extent: Extent,
        day: u32,
        doors: Arc<Doors>,
    ) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let is_early = |head: &HeadBatch| UnixNanos(head.min_start).day() <= day;
        if self.0.stored_view().batches().any(is_early) {
            self.0.force_flush().await?;
        }
        let (view, lacks) = self.0.view_for(Sight::Shown, range_of(day), Some(&extent));
        if lacks {
            return Err(StorageError::corrupt("store", "part of the partition is damaged"));
        }
        let (view, finder) = (view.of_days(range_of(day)), self.0.block_finder());
        let work = move || {
            digest_of(&view, &extent, &doors, false, &|block, why| {
                finder.unreadable(block, why)
            })
        };
        background::done(work).await
    }
}

/// A span that is in both editions of its day counts twice.
pub(super) fn digest_apart(
    view: &View,
    extent: &Extent,
    doors: &Doors,
    unreadable: &Unreadable<'_>,
) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
    digest_of(view, extent, doors, true, unreadable)
}

/// Looks at some slots after the others, so that memory is bounded.
fn digest_of(
    view: &View,
    extent: &Extent,
    doors: &Doors,
    are_editions_apart: bool,
    unreadable: &Unreadable<'_>,
) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
    let heads = view.batches().map(|head| head.batch.rows.len() as u64).sum::<u64>();
    let rows = heads + view.blocks().map(|block| u64::from(block.summary.rows)).sum::<u64>();
    let passes = (rows / HELD + 1).min(u64::from(extent.slots.max(1)));
    let mut all = BTreeMap::new();
    for pass in 0..passes {
        let part = (0..extent.slots).map(Slot);
        let part: SlotSet = part.filter(|slot| u64::from(slot.0) % passes == pass).collect();
        let mut hashes = BySlot::new();
        let mut identities = Identities::new(None, |trace, identity: &[u8], _| {
            let hash = TraceId::hash(&trace);
            if !doors.may_name(hash) {
                let slot = Slot::of_hash(hash, extent.slots);
                hashes.entry(slot).or_default().push(xxh3_64(identity));
            }
        });
        if are_editions_apart {
            identities = identities.with_editions_apart();
        }
        identities.visit_view(view, &RowExtent::new(restricted(extent, &part)), unreadable)?;
        all.extend(into_digests(hashes));
    }
    Ok(all)
}

fn restricted(extent: &Extent, slots: &SlotSet) -> Extent {
    let range = |range: &ExtentRange| ExtentRange {
        epochs: range.epochs,
        slots: range.slots.intersection(slots),
    };
    Extent {
        slots: extent.slots,
        ranges: extent.ranges.iter().map(range).collect(),
    }
}

/// Digests of spans that are in no store.
pub(crate) struct Digests {
    slots: u16,
    hashes: BySlot,
}

impl Digests {
    pub(crate) fn new(slots: u16) -> Self {
        let hashes = BySlot::new();
        Self { slots, hashes }
    }

    pub(crate) fn add(&mut self, batch: &SpanBatch, doors: &Doors) {
        let mut identities = Identities::new(None, |trace, identity: &[u8], _| {
            let hash = TraceId::hash(&trace);
            if !doors.may_name(hash) {
                let slot = Slot::of_hash(hash, self.slots);
                self.hashes.entry(slot).or_default().push(xxh3_64(identity));
            }
        });
        (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
    }

    pub(crate) fn finish(self) -> BTreeMap<Slot, SlotDigest> {
        into_digests(self.hashes).collect()
    }
}

/// Hashes of identities by slot.
pub(super) type BySlot = BTreeMap<Slot, Vec<u64>>;

pub(super) fn into_digests(hashes: BySlot) -> impl Iterator<Item = (Slot, SlotDigest)> {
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
