//! Repairs data lost from the WAL: stores those spans exported by a replica that are missing locally. They may belong
//! to any partition, so each trace is looked up in the index and only its blocks are read.

use super::identity::record_hash;
use super::repair::unknown_rows;
use super::scan::{ScanSource, StepScanner};
use crate::leaf::Leaf;
use crate::store::StepFilter;
use common_cluster::{Extent, ReplicaWrite};
use common_model::time::TimeRange;
use common_plan::contract::WriteError;
use std::collections::HashSet;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::BlockId;

/// A snapshot of the spans stored in an extent, with the hashes of the blocks that were needed recently.
pub struct WalRepairState {
    scanner: StepScanner,
    filter: StepFilter,
    known: HashSet<u64>,
    max_known: usize,
    /// The blocks whose spans are in `known`. `None` until it has those of the heads.
    scanned_blocks: Option<HashSet<BlockId>>,
}

impl Leaf<'_> {
    /// Takes a snapshot of the spans currently stored in the extent, which must be within one history entry per slot.
    pub fn begin_wal_repair(self, extent: Extent) -> WalRepairState {
        let starts = TimeRange::ALL;
        let filter = StepFilter { extent, starts };
        WalRepairState {
            scanner: StepScanner::readable(self, &filter),
            filter,
            known: HashSet::new(),
            max_known: self.0.replication_memory.max_values::<u64>(),
            scanned_blocks: None,
        }
    }

    /// Stores the spans of a write that are missing locally. Returns the updated state and the number of spans stored.
    ///
    /// # Errors
    /// Fails like any other write, and if a block cannot be read.
    pub async fn store_lost_wal_spans(
        self,
        write: ReplicaWrite,
        mut state: WalRepairState,
    ) -> Result<(WalRepairState, u64), WriteError> {
        let batch = self.0.decode_write(&write)?;
        let load = move || state.load_known_spans(&batch).map(|()| (state, batch));
        let (state, batch) = self.0.replication_memory.run(load).await?;
        let missing = unknown_rows(&batch, &state.known);
        let spans = self.store_rows(&batch, &missing, state.filter.extent.slots).await?;
        Ok((state, spans))
    }
}

impl WalRepairState {
    /// Adds the stored spans of the batch's traces to `known`, as far as they fit.
    fn load_known_spans(&mut self, batch: &SpanBatch) -> Result<(), StorageError> {
        if self.known.len() >= self.max_known {
            self.known.clear();
            self.scanned_blocks = None;
        }
        let unknown = unknown_rows(batch, &self.known).into_iter();
        let mut traces: Vec<u64> = unknown
            .filter_map(|row| batch.rows.get(row))
            .map(|row| row.hash)
            .collect();
        traces.dedup();
        let view = &self.scanner.view;
        let blocks = self.scanner.finder.blocks_of_traces(view, batch.tenant, &traces)?;

        let mut sources = Vec::new();
        if self.scanned_blocks.is_none() {
            sources.extend(view.batches().map(ScanSource::Head));
        }
        let scanned = self.scanned_blocks.get_or_insert_default();
        let new_blocks = blocks.iter().flatten().filter(|block| scanned.insert(block.id));
        sources.extend(new_blocks.map(|block| ScanSource::Block(block)));
        for source in sources {
            if self.known.len() >= self.max_known {
                break;
            }
            self.scanner.visit(&self.filter, source, |span, identity| {
                self.known.insert(record_hash(span, identity));
            })?;
        }
        Ok(())
    }
}
