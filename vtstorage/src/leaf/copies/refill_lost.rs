//! Storing anew what the log has lost: of the spans that a replica gives, those that are not here. They may be of any
//! day, so that it is looked up for each trace where its spans lie, and only these blocks are read.

use super::identity::Identities;
use super::refill::{DaySpans, portions_of};
use crate::engine::batch::SpanBatch;
use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use crate::engine::store::{BlockFinder, View, background};
use crate::leaf::Leaf;
use crate::leaf::extent::RowExtent;
use common::cluster::{Extent, ReplicaWrite};
use common::contract::WriteError;
use common::ids::TraceId;
use common::time::UnixNanos;
use hashbrown::HashSet;

/// What was stored of some slots at one time, and what came of it since by [`Leaf::refill_lost`].
pub struct Stored {
    view: View,
    finder: BlockFinder,
    extent: RowExtent,
    /// Blocks whose spans are known
    read: HashSet<(u32, BlockId)>,
    known: DaySpans,
}

impl Leaf<'_> {
    /// How many parts the slots are to be cut into, so that one part's spans that came since a time can be known at
    /// once.
    pub fn portions_since(self, since: UnixNanos, slots: u16) -> u16 {
        let mut view = self.0.stored_view();
        view.keep_blocks_from(self.0.first_block_since(since));
        portions_of(&view, view.blocks(), slots)
    }

    /// What is stored now in the extent.
    pub fn stored(self, extent: Extent) -> Stored {
        let (view, extent) = (self.0.stored_view(), RowExtent::new(extent));
        let mut known = DaySpans::default();
        Identities::new(None, adding_to(&mut known))
            .with_editions_apart()
            .visit_heads(&view, &extent);
        Stored {
            view,
            finder: self.0.block_finder(),
            extent,
            read: HashSet::new(),
            known,
        }
    }

    /// Stores those spans of a write that are not stored. `repair` is of this attempt only. The number of spans.
    ///
    /// # Errors
    /// As of any write, and when a block cannot be read.
    pub async fn refill_lost(
        self,
        write: ReplicaWrite,
        slots: u16,
        repair: u64,
        stored: Stored,
    ) -> Result<(Stored, u64), WriteError> {
        let batch = self.0.decoded(&write)?;
        let looked = background::done(move || stored.look_up(&batch)).await;
        let mut stored = looked?;
        let spans = self.refill(write, slots, repair, &mut stored.known).await?;
        Ok((stored, spans))
    }
}

fn adding_to(known: &mut DaySpans) -> impl FnMut(TraceId, &[u8], u64) {
    |_, identity, duration| {
        known.add(identity, duration);
    }
}

impl Stored {
    /// Comes to know all that is stored of the traces in a batch.
    fn look_up(mut self, batch: &SpanBatch) -> Result<Self, StorageError> {
        let mut is_known = Vec::with_capacity(batch.rows.len());
        let mut identities = Identities::new(None, |_, identity: &[u8], duration| {
            is_known.push(self.known.has(identity, duration))
        })
        .with_editions_apart();
        (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
        let rows = batch.rows.iter().zip(&is_known);
        let mut hashes: Vec<u64> = rows.filter(|(_, known)| !**known).map(|(row, _)| row.hash).collect();
        hashes.dedup();
        let blocks = self.finder.blocks_of_traces(&self.view, batch.tenant, &hashes)?;
        for block in blocks.into_iter().flatten() {
            if self.read.insert((block.day, block.id)) {
                let mut identities = Identities::new(None, adding_to(&mut self.known)).with_editions_apart();
                let visited = identities.visit_block(&self.view, &block, &self.extent);
                visited.inspect_err(|why| self.finder.unreadable(&block, why))?;
            }
        }
        Ok(self)
    }
}
