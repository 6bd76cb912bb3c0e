//! Makes the thinned edition of a day: a copy of the spans that are kept, beside the whole one. It looks at nothing but the rules and
//! spans that all replicas share, so each comes to the same. `rules` finds the traces that rules keep, and `choose` goes through a block.
//! `elsewhere` does both for blocks that are not the store's.

mod choose;
mod elsewhere;
mod rules;

pub(crate) use elsewhere::{thinned_rows, traces_in};
pub(crate) use rules::Traces;

use super::digest::{BySlot, digest_apart, into_digests};
use crate::engine::error::StorageError;
use crate::engine::store::{Failpoint, HeadBatch, Sight, View, background};
use crate::leaf::Leaf;
use crate::leaf::extent::RowExtent;
use choose::{Chooser, Chosen};
use common::cluster::{Extent, KeepRules, ReplicaWrite, Slot, SlotDigest, SlotSet, Tally};
use common::contract::WriteError;
use common::erasure::Doors;
use common::ids::RequestId;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

/// What a thinned edition is to be made of.
pub struct EditionOrder<'a> {
    pub day: u32,
    pub rules: &'a KeepRules,
    /// All epochs of slots that the store has all of: of the day, and of those beside it
    pub extent: Extent,
    /// Spans that are judged together, where slots are not larger: so many traces and identities may be held at a time
    pub portion: u64,
    /// Asked from time to time
    pub is_wanted: &'a (dyn Fn() -> bool + Sync),
}

/// An edition while it is written.
#[derive(Default)]
struct Written {
    /// By slot. Their sums are of weights only
    tallies: BTreeMap<u16, Tally>,
    digests: BTreeMap<Slot, SlotDigest>,
    /// For request ids: no other attempt has it
    nonce: u64,
    messages: u64,
}

/// The days from one to another.
fn days(first: u32, last: u32) -> TimeRange {
    let midnight = |day: u32| u64::from(day).saturating_mul(NANOS_PER_DAY);
    let end = midnight(last).saturating_add(NANOS_PER_DAY - 1);
    TimeRange::new(UnixNanos(midnight(first)), UnixNanos(end))
}

impl Leaf<'_> {
    /// Makes it durably, in place of what an earlier attempt has left, and reads it back. Gives a tally for each slot of the extent.
    /// The day and those beside it must be complete, and its thinned edition must not be shown.
    ///
    /// # Errors
    /// When something cannot be read, judged or written, or it is no longer wanted. The whole edition is never touched.
    pub async fn make_edition(self, order: &EditionOrder<'_>) -> Result<BTreeMap<u16, Tally>, WriteError> {
        order.ensure_wanted()?;
        self.0.clear_edition(order.day).await?;
        let (doors, slots) = (self.0.doors(), order.extent.slot_set());
        let mut written = Written {
            tallies: slots.iter().map(|slot| (slot.0, Tally::default())).collect(),
            nonce: UnixNanos::now().0,
            ..Written::default()
        };
        let rows = self.0.editions_by_day().get(&order.day).map_or(0, |of| of.whole.spans);
        let slots: Vec<Slot> = slots.iter().collect();
        let portions = (rows / order.portion.max(1) + 1) as usize;
        // Neighbours together: the rows of a block lie in the order of slots.
        for portion in slots.chunks(slots.len().div_ceil(portions).max(1)) {
            let extent = Extent::of(order.extent.slots, portion.iter().copied().collect::<SlotSet>());
            self.write_portion(order, extent, &doors, &mut written).await?;
        }
        let begun = Instant::now();
        self.0.flush().await?;
        self.0.sync().await?;
        self.rest_after(begun).await?;
        self.read_back(order, doors, &written.digests).await?;
        for (slot, digest) in written.digests {
            let tally = written.tallies.entry(slot.0).or_default();
            (tally.after, tally.sum) = (digest.spans, tally.sum.wrapping_add(digest.sum));
        }
        self.0.hit(Failpoint::EditionMade)?;
        Ok(written.tallies)
    }

    /// The blocks of a range of time, if they have all its spans.
    fn sound_view(self, sight: Sight, range: TimeRange) -> Result<View, StorageError> {
        let (view, lacks) = self.0.view_for(sight, range, None);
        if lacks {
            return Err(StorageError::corrupt(
                "store",
                "the partition or an adjacent one is damaged",
            ));
        }
        // A late event has been joined to a span, which only a head has now.
        let is_within = |head: &HeadBatch| range.overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start));
        match view
            .batches()
            .any(|head| !head.batch.epoch.is_thinned() && is_within(head))
        {
            true => Err(StorageError::corrupt(
                "downsampled copy",
                "a span changed during downsampling",
            )),
            false => Ok(view.of_days(range)),
        }
    }

    async fn write_portion(
        self,
        order: &EditionOrder<'_>,
        extent: Extent,
        doors: &Arc<Doors>,
        written: &mut Written,
    ) -> Result<(), WriteError> {
        let (day, slots) = (order.day, extent.slots);
        // A view for each portion: for as long as one is held, nothing that was erased or merged leaves the disk.
        let around = self.sound_view(Sight::Fullest, days(day.saturating_sub(1), day + 1))?;
        let view = around.of_days(days(day, day));
        let chooser = Arc::new(Chooser {
            found: self.found_by(order, &view, &extent).await?,
            one_in: order.rules.one_in,
            beside: [day.checked_sub(1), Some(day + 1)]
                .into_iter()
                .flatten()
                .map(|day| around.of_days(days(day, day)))
                .collect(),
            view: view.clone(),
            extent: RowExtent::new(extent),
            slots,
            finder: self.0.block_finder(),
            doors: doors.clone(),
        });
        let (mut identities, mut weights) = (BySlot::new(), BySlot::new());
        for block in view.blocks().cloned().collect::<Vec<_>>() {
            order.ensure_wanted()?;
            let (chooser, begun) = (chooser.clone(), Instant::now());
            let chosen: Chosen = background::done(move || chooser.choose(&block)).await?;
            for (slot, rows) in chosen.rows {
                written.tallies.entry(slot.0).or_default().before += rows;
            }
            for (all, more) in [(&mut identities, chosen.identities), (&mut weights, chosen.weights)] {
                (more.into_iter()).for_each(|(slot, hashes)| all.entry(slot).or_default().extend(hashes));
            }
            for write in chosen.writes {
                self.store_kept(write, slots, written).await?;
            }
            self.0.hit(Failpoint::EditionBlockWritten)?;
            self.rest_after(begun).await?;
        }
        written.digests.extend(into_digests(identities));
        for (slot, digest) in into_digests(weights) {
            written.tallies.entry(slot.0).or_default().sum = digest.sum;
        }
        Ok(())
    }

    /// While queries come, many times as long as the work has taken.
    async fn rest_after(self, begun: Instant) -> Result<(), StorageError> {
        let rest = self.0.rest_for_queries();
        let work = move || {
            rest(begun);
            Ok(())
        };
        background::done(work).await
    }

    async fn store_kept(self, mut write: ReplicaWrite, slots: u16, written: &mut Written) -> Result<(), WriteError> {
        written.messages += 1;
        let id = [u64::MAX, written.nonce, written.messages]
            .map(u64::to_be_bytes)
            .concat();
        (write.parts.iter_mut()).for_each(|part| part.id = RequestId(xxh3_128(&id)));
        loop {
            match self.0.write_copy(write.clone(), slots).await {
                // Its clients go first.
                Err(WriteError::Overloaded { retry_after, .. }) => tokio::time::sleep(retry_after).await,
                outcome => return outcome,
            }
        }
    }

    /// Fails unless the blocks have what was chosen, and nothing else.
    async fn read_back(
        self,
        order: &EditionOrder<'_>,
        doors: Arc<Doors>,
        chosen: &BTreeMap<Slot, SlotDigest>,
    ) -> Result<(), StorageError> {
        let view = self.sound_view(Sight::Thinned, days(order.day, order.day))?;
        let (extent, finder) = (order.extent.clone(), self.0.block_finder());
        let read = move || digest_apart(&view, &extent, &doors, &|block, why| finder.unreadable(block, why));
        match background::done(read).await? == *chosen {
            true => Ok(()),
            false => Err(StorageError::corrupt(
                "downsampled copy",
                "the stored spans differ from the selected spans",
            )),
        }
    }
}

impl EditionOrder<'_> {
    fn ensure_wanted(&self) -> Result<(), WriteError> {
        match (self.is_wanted)() {
            true => Ok(()),
            false => Err(WriteError::Unavailable("the attempt was aborted".to_owned())),
        }
    }
}
