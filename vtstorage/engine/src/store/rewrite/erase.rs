//! Rewrites the blocks that contain erased data. The trace index identifies the candidates. Partitions in the trash are
//! treated like all others.

use super::{BlockEdit, BlockRewriter};
use crate::store::disk::compaction::CompactionReason;
use crate::store::memory::view::StoreView;
use crate::store::span_codec::RowEdits;
use common_model::date::Date;
use common_model::erasure::{ErasureList, TombstoneSet};
use common_model::ids::{TenantId, TraceId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, CachePolicy, StoredBlock};
use vtstorage_format::rows::{DedupRevision, RowSet, RowSource as _};

/// Number of traces that are looked up together.
const TRACES_PER_LOOKUP: usize = 4_096;

/// The listed traces that each block may contain, ordered by partition. It has only the ids of the blocks, so that it
/// pins none.
type ErasureCandidates = BTreeMap<(Date, BlockId), BTreeMap<TenantId, Vec<TraceId>>>;

impl BlockRewriter {
    /// Replaces blocks until none contains listed data. The tombstones of the lists must be installed, and no head may
    /// contain such data. A merge may produce another such block while others are being replaced. `report_progress`
    /// receives the number of checked blocks and the total.
    pub(crate) fn erase_from_blocks(
        &self,
        lists: &[Arc<ErasureList>],
        report_progress: impl Fn(u64, u64),
    ) -> Result<(), StorageError> {
        let tombstones = TombstoneSet::from_lists(lists);
        let mut clean = BTreeSet::new();
        let mut checked = 0;
        loop {
            let candidates = self.find_erasure_candidates(&self.heads.view(), lists, &clean)?;
            let total = checked + candidates.len() as u64;
            let mut is_clean = true;
            for ((day, id), traces) in candidates {
                let started = Instant::now();
                let filter = |block: &StoredBlock| plan_edit(block, &traces, &tombstones);
                let erased_rows = match self.blocks.current_block(day, id) {
                    Some(block) => self.rewrite(block, Some(CompactionReason::Erasure), filter)?,
                    // The next round finds the block that has replaced it.
                    None => Some(0),
                };
                if let Some(rows) = erased_rows {
                    is_clean = false;
                    self.context.counters.erased_rows.add(rows);
                } else {
                    clean.insert(id);
                }
                checked += 1;
                report_progress(checked, total);
                self.throttle_for_queries(started);
            }
            if is_clean {
                return Ok(());
            }
        }
    }

    fn find_erasure_candidates(
        &self,
        view: &StoreView,
        lists: &[Arc<ErasureList>],
        clean: &BTreeSet<BlockId>,
    ) -> Result<ErasureCandidates, StorageError> {
        let mut candidates = ErasureCandidates::new();
        for list in lists {
            for traces in list.traces().chunks(TRACES_PER_LOOKUP) {
                self.context.ensure_open()?;
                let hashes: Vec<u64> = traces.iter().map(TraceId::hash).collect();
                let found = self.blocks.blocks_of_traces(view, list.tenant(), &hashes)?;
                for (trace, blocks) in traces.iter().zip(found) {
                    for block in blocks.into_iter().filter(|block| !clean.contains(&block.id)) {
                        let candidate = candidates.entry((block.day, block.id)).or_default();
                        candidate.entry(list.tenant()).or_default().push(*trace);
                    }
                }
            }
        }
        Ok(candidates)
    }
}

/// Returns the changes that an erasure requires in one block, if any.
fn plan_edit(
    block: &StoredBlock,
    traces: &BTreeMap<TenantId, Vec<TraceId>>,
    tombstones: &TombstoneSet,
) -> Result<Option<BlockEdit>, StorageError> {
    let open = block.open()?;
    let row_count = block.summary.rows;
    let mut source = open.rows(CachePolicy::NoFill);
    let superseded = block.superseded.as_of(DedupRevision::LATEST, row_count);
    let mut removed = RowSet::empty(row_count);
    let mut replacements = Vec::new();
    let mut has_superseded = false;
    for (tenant, traces) in traces {
        let mut rows = RowSet::empty(row_count);
        for trace in traces {
            source
                .trace_rows(*tenant, *trace)?
                .into_iter()
                .for_each(|row| rows.insert(row));
        }
        if rows.is_empty() {
            continue;
        }
        has_superseded |= superseded
            .as_ref()
            .is_some_and(|superseded| rows.iter().any(|row| superseded.contains(row)));
        let row_numbers: Vec<u32> = rows.iter().collect();
        let mut changed = Vec::new();
        for (index, replacement) in RowEdits::from_tombstones(&source.read_rows(&rows.ranges())?, tombstones)?.rows {
            let row = row_numbers
                .get(index)
                .ok_or_else(|| StorageError::corrupt("block", "more rows than were read"))?;
            removed.insert(*row);
            changed.extend(replacement.map(|span| (*row, span)));
        }
        replacements.push((*tenant, changed));
    }
    // Superseded rows are invisible, but are earlier records of data that may have to be erased. Every rewrite drops
    // them.
    let needs_rewrite = !removed.is_empty() || has_superseded;
    Ok(needs_rewrite.then_some(BlockEdit::EditRows { removed, replacements }))
}
