//! Storing anew what was lost of a day: of spans that a replica gives, those that are not here.

use super::export::message;
use super::identity::{Identities, Unreadable};
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::{View, background};
use crate::leaf::Leaf;
use crate::leaf::extent::RowExtent;
use common::cluster::{Extent, ReplicaWrite};
use common::contract::WriteError;
use common::ids::RequestId;
use hashbrown::HashMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// Spans that are looked at together, where slots are not larger: so much memory is taken.
const HELD: u64 = 4 << 20;

/// Which spans of a day are stored, of some slots and epochs.
#[derive(Debug, Default)]
pub struct DaySpans {
    /// By the hash of its identity the duration of each
    spans: HashMap<u128, u64>,
    /// What is given, in messages: for their request ids
    given: u64,
}

impl DaySpans {
    /// The number of spans.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Whether the record is new: what was lost may be the end of a span whose beginning is here.
    pub(super) fn add(&mut self, identity: &[u8], duration: u64) -> bool {
        let is_new = !self.has(identity, duration);
        if is_new {
            self.spans.insert(xxh3_128(identity), duration);
        }
        is_new
    }

    pub(super) fn has(&self, identity: &[u8], duration: u64) -> bool {
        let known = self.spans.get(&xxh3_128(identity));
        known.is_some_and(|known| *known >= duration)
    }

    /// Whether all spans of another are in it.
    pub fn has_all_of(&self, other: &Self) -> bool {
        other.spans.keys().all(|span| self.spans.contains_key(span))
    }
}

impl Leaf<'_> {
    /// How many parts the slots are to be cut into, so that one part's spans of a day can be known at a time.
    pub fn portions(self, day: u32, slots: u16) -> u16 {
        let view = self.0.stored_view();
        portions_of(&view, view.blocks().filter(|block| block.day == day), slots)
    }

    /// Which spans of a day are stored in the extent and can be read.
    ///
    /// # Errors
    /// When a block cannot be read that was not known as damaged.
    pub async fn known(self, day: u32, extent: Extent) -> Result<DaySpans, StorageError> {
        let (view, finder) = (self.0.stored_view(), self.0.block_finder());
        background::done(move || known(&view, day, extent, &|block, why| finder.unreadable(block, why))).await
    }

    /// Stores those spans of a write that are not known, and knows them then. `repair` is of this attempt only. The number
    /// of spans.
    ///
    /// # Errors
    /// As of any write.
    pub async fn refill(
        self,
        write: ReplicaWrite,
        slots: u16,
        repair: u64,
        known: &mut DaySpans,
    ) -> Result<u64, WriteError> {
        let batch = self.0.decoded(&write)?;
        let mut is_new = Vec::with_capacity(batch.rows.len());
        let mut identities = Identities::new(None, |_, identity: &[u8], duration| {
            is_new.push(known.add(identity, duration));
        })
        .with_editions_apart();
        (0..batch.rows.len()).for_each(|row| identities.visit_row(&batch, row));
        let rows = is_new.iter().enumerate().filter(|(_, new)| **new);
        let missing: Vec<usize> = rows.map(|(row, _)| row).collect();
        if missing.is_empty() {
            return Ok(0);
        }
        let spans = missing.len() as u64;
        known.given += 1;
        let mut write = message(&batch, &missing, slots)?;
        let id = [repair, known.given].map(u64::to_be_bytes).concat();
        write
            .parts
            .iter_mut()
            .for_each(|part| part.id = RequestId(xxh3_128(&id)));
        loop {
            match self.0.write_copy(write.clone(), slots).await {
                // Its clients go first.
                Err(WriteError::Overloaded { retry_after, .. }) => tokio::time::sleep(retry_after).await,
                outcome => return outcome.map(|()| spans),
            }
        }
    }
}

/// The number of parts for the spans in heads and in some blocks.
pub(super) fn portions_of<'v>(view: &View, blocks: impl Iterator<Item = &'v Arc<StoredBlock>>, slots: u16) -> u16 {
    let heads = view.batches().map(|head| head.batch.rows.len() as u64).sum::<u64>();
    let rows = heads + blocks.map(|block| u64::from(block.summary.rows)).sum::<u64>();
    u16::try_from(rows / HELD + 1).unwrap_or(slots).min(slots.max(1))
}

fn known(view: &View, day: u32, extent: Extent, unreadable: &Unreadable<'_>) -> Result<DaySpans, StorageError> {
    let mut known = DaySpans::default();
    let mut identities = Identities::new(Some(day), |_, identity: &[u8], duration| {
        known.add(identity, duration);
    })
    .with_editions_apart();
    identities.visit_view(view, &RowExtent::new(extent), unreadable)?;
    Ok(known)
}
