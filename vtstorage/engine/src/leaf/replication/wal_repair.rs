//! Repairs data lost from the WAL: stores those spans exported by a replica that are missing locally. They may belong
//! to any partition, so each trace is looked up in the index and only its blocks are read.

use super::identity::SpanIdentityVisitor;
use super::repair::{KnownSpans, pass_count};
use crate::leaf::Leaf;
use crate::leaf::extent::ExtentFilter;
use crate::store::{BlockFinder, StoreView, background};
use common_cluster::{Extent, ReplicaWrite};
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use hashbrown::HashSet;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::BlockId;

/// A snapshot of the spans stored for some slots, plus those that [`Leaf::store_lost_wal_spans`] has added since.
pub struct WalRepairState {
    view: StoreView,
    finder: BlockFinder,
    extent: ExtentFilter,
    /// Blocks whose spans are already in `known`.
    scanned_blocks: HashSet<(Date, BlockId)>,
    known: KnownSpans,
}

impl Leaf<'_> {
    /// Returns the number of groups to split the slots into, so that one group's identities of the spans that arrived
    /// since `since` fit in memory.
    pub fn wal_repair_pass_count(self, since: UnixNanos, slots: u16) -> u16 {
        let mut view = self.0.stored_view();
        view.retain_blocks_from(self.0.first_block_since(since));
        pass_count(&view, view.blocks(), slots)
    }

    /// Takes a snapshot of the spans currently stored in the extent.
    pub fn begin_wal_repair(self, extent: Extent) -> WalRepairState {
        let view = self.0.stored_view();
        let extent = ExtentFilter::new(extent);
        let mut known = KnownSpans::default();
        SpanIdentityVisitor::new(None, adding_to(&mut known))
            .with_distinct_variants()
            .visit_heads(&view, &extent);
        WalRepairState {
            view,
            finder: self.0.block_finder(),
            extent,
            scanned_blocks: HashSet::new(),
            known,
        }
    }

    /// Stores the spans of a write that are missing locally. Returns the updated state and the number of spans stored.
    /// `attempt_id` must be unique to this repair attempt.
    ///
    /// # Errors
    /// Fails like any other write, and if a block cannot be read.
    pub async fn store_lost_wal_spans(
        self,
        write: ReplicaWrite,
        slots: u16,
        attempt_id: u64,
        state: WalRepairState,
    ) -> Result<(WalRepairState, u64), WriteError> {
        let batch = self.0.decode_write(&write)?;
        let result = background::run(move || state.load_known_spans(&batch)).await;
        let mut state = result?;
        let spans = self.store_missing(write, slots, attempt_id, &mut state.known).await?;
        Ok((state, spans))
    }
}

fn adding_to(known: &mut KnownSpans) -> impl FnMut(TraceId, &[u8], u64) {
    |_, identity, duration| {
        known.add(identity, duration);
    }
}

impl WalRepairState {
    /// Adds all stored spans of the batch's traces to `known`.
    fn load_known_spans(mut self, batch: &SpanBatch) -> Result<Self, StorageError> {
        let mut is_known = Vec::with_capacity(batch.rows.len());
        let mut identities = SpanIdentityVisitor::new(None, |_, identity: &[u8], duration| {
            is_known.push(self.known.contains(identity, duration))
        })
        .with_distinct_variants();
        (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
        let rows = batch.rows.iter().zip(&is_known);
        let mut hashes: Vec<u64> = rows.filter(|(_, known)| !**known).map(|(row, _)| row.hash).collect();
        hashes.dedup();
        let blocks = self.finder.blocks_of_traces(&self.view, batch.tenant, &hashes)?;
        for block in blocks.into_iter().flatten() {
            if self.scanned_blocks.insert((block.day, block.id)) {
                let mut identities =
                    SpanIdentityVisitor::new(None, adding_to(&mut self.known)).with_distinct_variants();
                let result = identities.visit_block(&self.view, &block, &self.extent);
                result.inspect_err(|error| self.finder.report_unreadable(&block, error))?;
            }
        }
        Ok(self)
    }
}
