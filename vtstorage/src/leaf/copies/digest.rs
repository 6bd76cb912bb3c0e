//! Digests of slots: which spans are stored, in a few numbers.

use super::identity::{Identities, Unreadable};
use crate::engine::error::StorageError;
use crate::engine::store::{View, background};
use crate::leaf::Leaf;
use crate::leaf::extent::RowExtent;
use common::cluster::{Extent, ExtentRange, Slot, SlotDigest, SlotSet};
use common::erasure::Doors;
use common::ids::TraceId;
use common::time::TimeRange;
use std::collections::BTreeMap;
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
            return Err(StorageError::corrupt("store", "some of it is damaged"));
        }
        let (finder, doors) = (self.0.block_finder(), self.0.doors());
        background::done(move || digest(&view, &extent, &doors, &|block, why| finder.unreadable(block, why))).await
    }
}

/// Looks at some slots after the others, so that memory is bounded.
fn digest(
    view: &View,
    extent: &Extent,
    doors: &Doors,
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

/// Hashes of identities by slot.
type BySlot = BTreeMap<Slot, Vec<u64>>;

fn into_digests(hashes: BySlot) -> impl Iterator<Item = (Slot, SlotDigest)> {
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
