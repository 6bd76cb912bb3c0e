//! Rewrites blocks without some of their rows. Every deletion of less than a partition goes through
//! [`BlockRewriter::rewrite`] with its own row filter: slots that have moved away (`discard`), erasure (`erase`), and
//! the tenant retention and obsolete variants in `expiry`.
//!
//! The block is replaced atomically, as in a merge, and running queries continue with the block in their view. A merge
//! may replace the block first, and its output then contains the rows. So a pass repeats until its filter matches no
//! block.
//!
//! A pass must hold no view and only the block that it is working on. Otherwise `reclaim` cannot return the space of
//! the blocks that it has replaced.

mod discard;
mod erase;
mod foreign_rows;

pub use discard::{DiscardCursor, DiscardProgress, DiscardStep};
pub(crate) use discard::{blocks_overlap_extent, heads_overlap_extent};
pub use foreign_rows::ForeignRowSearch;

use crate::store::blocks::{BlockSet, BlockSources};
use crate::store::control::context::StoreContext;
use crate::store::disk::blocks::TraceIndexEntries;
use crate::store::disk::compaction::CompactionReason;
use crate::store::memory::heads::HeadManager;
use crate::store::reclaim::{SpaceReclaimer, Urgency};
use crate::store::span_codec::SpanCodec;
use common_cluster::SlotSet;
use common_model::ids::TenantId;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use vtstorage_format::rows::RowSet;

/// Number of modified spans that are decoded together.
const SPANS_PER_BATCH: usize = 4_096;
/// While queries are running, a pass sleeps this many times as long as it worked. Its low priority alone does not
/// protect them: cores share their caches, and a query finds no decoded pages of a new block.
const THROTTLE_FACTOR: u32 = 6;
/// Upper bound for that sleep. A block that took longer spent most of its time waiting for the CPU or the disk.
const MAX_THROTTLE_SLEEP: Duration = Duration::from_millis(1_500);

/// The change that a row filter requests for one block.
pub(crate) enum BlockEdit {
    /// Removes all rows. Only the trace ids are read, which are needed to remove the block from the index.
    RemoveAll,
    EditRows {
        /// Rows that are deleted or modified.
        removed: RowSet,
        /// The new spans of the modified rows, by tenant and row.
        replacements: Vec<(TenantId, Vec<(u32, Span)>)>,
    },
}

impl BlockEdit {
    pub(crate) fn remove_rows(removed: RowSet) -> Self {
        Self::EditRows {
            removed,
            replacements: Vec::new(),
        }
    }

    /// Turns an edit that leaves none of a block's `rows` into `RemoveAll`, which needs neither decoding nor space.
    fn simplified(self, rows: u32) -> Self {
        if let Self::EditRows { removed, replacements } = &self
            && removed.count() == rows
            && replacements.iter().all(|(_, changed)| changed.is_empty())
        {
            return Self::RemoveAll;
        }
        self
    }
}

/// Removes rows from blocks. It reads and encodes without a lock, so several passes may use it at once.
#[derive(Debug)]
pub(crate) struct BlockRewriter {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    codec: Arc<SpanCodec>,
    reclaimer: Arc<SpaceReclaimer>,
    /// True if a query has started since a pass last checked.
    has_queries: AtomicBool,
}

impl BlockRewriter {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        codec: Arc<SpanCodec>,
        reclaimer: Arc<SpaceReclaimer>,
    ) -> Self {
        Self {
            has_queries: AtomicBool::default(),
            context,
            heads,
            blocks,
            codec,
            reclaimer,
        }
    }

    pub(crate) fn reclaimer(&self) -> &SpaceReclaimer {
        &self.reclaimer
    }

    /// Replaces a block with the result of the edit that `filter` returns for it. With a `compaction` reason, its
    /// partition is added to the compaction list. Checks the free space first, and reclaims space afterward.
    ///
    /// Returns `None` if the filter requests no edit. Otherwise returns the number of removed rows, which is 0 if a
    /// merge has replaced the block in the meantime, or its partition has been dropped.
    pub(crate) fn rewrite(
        &self,
        block: Arc<StoredBlock>,
        compaction: Option<CompactionReason>,
        filter: impl FnOnce(&StoredBlock) -> Result<Option<BlockEdit>, StorageError>,
    ) -> Result<Option<u64>, StorageError> {
        // Expired spans are hidden already, so deleting them only frees space.
        let urgency = match compaction {
            Some(CompactionReason::Expiry) => Urgency::Deferrable,
            Some(CompactionReason::Erasure) | None => Urgency::Required,
        };
        let rows = self.replace_block(block, compaction, urgency, None, filter)?;
        if rows.is_some() {
            self.reclaimer.reclaim_if_due()?;
        }
        Ok(rows)
    }

    /// Like [`Self::rewrite`], for a filter that only removes rows of `slots`. Rollups of other slots remain valid.
    pub(crate) fn rewrite_within_slots(
        &self,
        block: Arc<StoredBlock>,
        slots: SlotSet,
        filter: impl FnOnce(&StoredBlock) -> Result<Option<BlockEdit>, StorageError>,
    ) -> Result<Option<u64>, StorageError> {
        let rows = self.replace_block(block, None, Urgency::Required, Some(slots), filter)?;
        if rows.is_some() {
            self.reclaimer.reclaim_if_due()?;
        }
        Ok(rows)
    }

    /// Like [`Self::rewrite`], but the caller reclaims the space. With `dropped_slots`, the edit affects no others.
    fn replace_block(
        &self,
        block: Arc<StoredBlock>,
        compaction: Option<CompactionReason>,
        urgency: Urgency,
        dropped_slots: Option<SlotSet>,
        filter: impl FnOnce(&StoredBlock) -> Result<Option<BlockEdit>, StorageError>,
    ) -> Result<Option<u64>, StorageError> {
        self.context.ensure_open()?;
        let day = block.day;
        let _pinned_partition = self.blocks.pin_partition(day);
        if self.blocks.current_block(day, block.id).is_none() {
            return Ok(Some(0));
        }
        let report_unreadable = |error: &StorageError| self.blocks.corruption().report_unreadable(&block, error);
        let Some(edit) = filter(&block).inspect_err(report_unreadable)? else {
            return Ok(None);
        };
        let edit = edit.simplified(block.summary.rows);
        let foreign_rows = self
            .foreign_rows_deleted_by(&block, &edit)
            .inspect_err(report_unreadable)?;
        let _reservation = match edit {
            BlockEdit::RemoveAll => None,
            BlockEdit::EditRows { .. } => Some(self.reclaimer.admit_rewrite(&block, urgency)?),
        };
        if let Some(reason) = compaction {
            // Recorded first: after a crash, nothing else would show that this partition's files contain deleted data.
            self.context.rocks.request_compaction(reason, &[day])?;
        }
        let mut sources = BlockSources::default();
        if let Some(slots) = dropped_slots {
            sources.set_dropped_slots(slots);
        }
        let (traces, rows) = match edit {
            BlockEdit::RemoveAll => (
                index_entries(&block).inspect_err(report_unreadable)?,
                block.summary.rows,
            ),
            BlockEdit::EditRows { removed, replacements } => {
                let traces = sources
                    .add_block(&block, Some(&removed))
                    .inspect_err(report_unreadable)?;
                for (tenant, changed) in &replacements {
                    for changed in changed.chunks(SPANS_PER_BATCH) {
                        let otlp = protobuf(changed.iter().map(|(_, span)| span));
                        let batch = self.codec.decode(*tenant, block.epoch(), otlp)?;
                        sources.add_replacements(&block, changed.iter().map(|(row, _)| *row).collect(), batch)?;
                    }
                }
                (traces, removed.count())
            }
        };
        let id = block.id;
        let replaced = self.blocks.replace_blocks(day, &[(block.clone(), traces)], sources)?;
        if replaced {
            self.reclaimer.record_rewrite(&block);
            self.blocks.foreign_rows().subtract(day, block.epoch(), &foreign_rows);
        }
        tracing::debug!(%day, block = id.0, dropped = rows, replaced, "dropped rows of a block");
        Ok(Some(if replaced { rows.into() } else { 0 }))
    }

    /// Records that a query has started, so that running passes yield to queries.
    pub(crate) fn record_query_start(&self) {
        self.has_queries.store(true, Ordering::Relaxed);
    }

    /// Call this after working on a block. Sleeps if queries have started since the previous block.
    pub(crate) fn throttle_for_queries(&self, started: Instant) {
        if self.has_queries.swap(false, Ordering::Relaxed) {
            std::thread::sleep((started.elapsed() * THROTTLE_FACTOR).min(MAX_THROTTLE_SLEEP));
        }
    }
}

/// Reads the trace index entries of a block that is about to be deleted.
fn index_entries(block: &StoredBlock) -> Result<TraceIndexEntries, StorageError> {
    let open = block.open()?;
    let mut entries = TraceIndexEntries::new();
    for tenant in open.header.tenants.iter().map(|entry| TenantId(entry.tenant)) {
        let traces = open.rows(CachePolicy::NoFill).traces(tenant)?;
        entries.extend(traces.iter().map(|(trace, _)| (tenant, trace.hash())));
    }
    // The commit deletes the stored header, but queries with older views continue to read the block.
    block.pin_header(open.header);
    Ok(entries)
}
