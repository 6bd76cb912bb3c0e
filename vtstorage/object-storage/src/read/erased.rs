//! Hides erased data in objects that cannot be rewritten yet.
//!
//! Queries treat the listed rows as superseded. A span that only loses an attribute is read from a block in memory
//! instead. The lists of services, operations and attribute keys are not filtered.

use super::caches::allocate_block_ids;
use crate::COLD_EPOCH;
use crate::format::stored_in_memory;
use crate::rewrite::SPANS_PER_BATCH;
use common_cluster::ErasureId;
use common_model::erasure::{ErasureList, TombstoneSet};
use common_model::ids::{TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::RowEdits;
use vtstorage_format::batch::{DecodeLimits, SpanBatch};
use vtstorage_format::block::{BlockId, BlockOptions, CachePolicy, StoredBlock, encode};
use vtstorage_format::rows::{DedupRevision, RowSet, RowSource as _, SupersededRows};

/// One tenant's erasure lists that have not been applied to the objects.
pub type PendingErasures = BTreeMap<ErasureId, Arc<ErasureList>>;

/// The masks of the blocks that have erased data.
pub(super) type BlockMasks = BTreeMap<BlockId, Arc<BlockMask>>;

/// The effect of erasures on one block.
#[derive(Default)]
pub(super) struct BlockMask {
    pub(super) hidden_rows: Arc<SupersededRows>,
    /// The hidden spans that only lose an attribute, without it.
    pub(super) replacements: Vec<Arc<StoredBlock>>,
}

impl BlockMask {
    /// Applies the tombstones to the block's spans of `traces`.
    pub(super) fn compute(
        block: &StoredBlock,
        tenant: TenantId,
        traces: &[TraceId],
        tombstones: &TombstoneSet,
    ) -> Result<Self, StorageError> {
        let open = block.open()?;
        let mut source = open.rows(CachePolicy::NoFill);
        let mut rows = RowSet::empty(block.summary.rows);
        for trace in traces {
            for row in source.trace_rows(tenant, *trace)? {
                rows.insert(row);
            }
        }
        let mut mask = Self::default();
        if rows.is_empty() {
            return Ok(mask);
        }
        let row_numbers: Vec<u32> = rows.iter().collect();
        let edits = RowEdits::from_tombstones(&source.read_rows(&rows.ranges())?, tombstones)?.rows;
        let hidden = edits.iter().filter_map(|(index, _)| row_numbers.get(*index).copied());
        mask.hidden_rows.add(DedupRevision::FIRST, hidden);

        let redacted: Vec<Span> = edits.into_iter().filter_map(|(_, span)| span).collect();
        for spans in redacted.chunks(SPANS_PER_BATCH) {
            let batch = SpanBatch::decode(tenant, COLD_EPOCH, protobuf(spans), DecodeLimits::default())?;
            for encoded in encode(&[Arc::new(batch)], &BlockOptions::default())? {
                let replacement = stored_in_memory(allocate_block_ids(1), encoded)?;
                mask.replacements.push(Arc::new(replacement));
            }
        }
        Ok(mask)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let replaced: u64 = self.replacements.iter().map(|block| block.summary.bytes).sum();
        size_of::<Self>() + self.hidden_rows.len() * size_of::<(DedupRevision, u32)>() + replaced as usize
    }
}
