//! Replaces the blocks that contain erased data, in the same way as `discard`. The trace index identifies the
//! candidates. Partitions in the trash are treated like all others.

use super::sources::BlockSources;
use crate::engine::block::{BlockId, CachePolicy, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{DedupRevision, RowSet, RowSource as _};
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::StoreView;
use crate::engine::store::write::RowEdits;
use common::erasure::{ErasureList, TombstoneSet};
use common::ids::{TenantId, TraceId};
use common::otlp::encode::protobuf;
use common::span::Span;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Number of traces that are looked up together, and of modified spans that are decoded together.
const BATCH_SIZE: usize = 4_096;

/// The space of replaced blocks is reclaimed whenever it reaches this size, because one request may affect every block
/// of a store.
const RECLAIM_THRESHOLD_BYTES: u64 = 1 << 30;

/// While queries are running, a pass sleeps this many times as long as it worked. Its low priority alone does not
/// protect them: cores share their caches, and a query finds no decoded pages of a new block.
const THROTTLE_FACTOR: u32 = 6;
/// Upper bound for that sleep. A block that took longer spent most of its time waiting for the CPU or the disk.
const MAX_THROTTLE_SLEEP: Duration = Duration::from_millis(1_500);

/// A block, and the listed traces that it may contain.
struct ErasureCandidate {
    block: Arc<StoredBlock>,
    traces: BTreeMap<TenantId, Vec<TraceId>>,
}

/// The changes that an erasure requires in one block.
struct BlockEdit {
    /// Rows that are deleted or modified.
    removed_rows: RowSet,
    /// The replacements of the modified rows.
    replacements: Vec<(TenantId, Vec<(u32, Span)>)>,
    /// True if some rows of the traces are superseded. They are invisible, but are earlier records of data that may
    /// have to be erased.
    has_superseded: bool,
    /// Size of the block's chunks.
    bytes: u64,
}

impl StoreInner {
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
        let mut replaced_bytes = 0;
        loop {
            let candidates = self.find_erasure_candidates(&self.heads.view(), lists, &clean)?;
            let total = checked + candidates.len() as u64;
            let mut is_clean = true;
            for ErasureCandidate { block, traces } in candidates {
                self.ensure_open()?;
                let started = Instant::now();
                let edit = plan_edit(&block, &traces, &tombstones)
                    .inspect_err(|e| self.corruption.report_unreadable(&block, e))?;
                if edit.removed_rows.is_empty() && !edit.has_superseded {
                    clean.insert(block.id);
                } else {
                    is_clean = false;
                    self.replace_edited(block, &edit)?;
                    replaced_bytes += edit.bytes;
                    if replaced_bytes >= RECLAIM_THRESHOLD_BYTES || self.read_only.load(Ordering::Relaxed) {
                        self.reclaim_replaced()?;
                        replaced_bytes = 0;
                    }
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

    /// Call this after working on a block. Sleeps if queries have started since the previous block.
    pub(crate) fn throttle_for_queries(&self, started: Instant) {
        if self.erasures.has_queries.swap(false, Ordering::Relaxed) {
            std::thread::sleep((started.elapsed() * THROTTLE_FACTOR).min(MAX_THROTTLE_SLEEP));
        }
    }

    fn reclaim_replaced(&self) -> Result<(), StorageError> {
        self.purge()?;
        let days = self.rocks.days_with_erased_data()?.into_iter();
        let mut healthy = days.filter(|day| !self.corruption.is_compaction_blocked(*day));
        healthy.try_for_each(|day| self.rocks.compact_family(&Partition::new(day).chunks))
    }

    fn find_erasure_candidates(
        &self,
        view: &StoreView,
        lists: &[Arc<ErasureList>],
        clean: &BTreeSet<BlockId>,
    ) -> Result<Vec<ErasureCandidate>, StorageError> {
        let mut candidates: BTreeMap<BlockId, ErasureCandidate> = BTreeMap::new();
        for list in lists {
            for traces in list.traces().chunks(BATCH_SIZE) {
                self.ensure_open()?;
                let hashes: Vec<u64> = traces.iter().map(TraceId::hash).collect();
                let found = self.blocks_of_traces(view, list.tenant(), &hashes)?;
                for (trace, blocks) in traces.iter().zip(found) {
                    for block in blocks.into_iter().filter(|block| !clean.contains(&block.id)) {
                        let traces = BTreeMap::new();
                        let candidate = candidates.entry(block.id).or_insert(ErasureCandidate { block, traces });
                        candidate.traces.entry(list.tenant()).or_default().push(*trace);
                    }
                }
            }
        }
        Ok(candidates.into_values().collect())
    }

    /// Applies an edit to a block, unless a merge has replaced it in the meantime.
    fn replace_edited(&self, block: Arc<StoredBlock>, edit: &BlockEdit) -> Result<(), StorageError> {
        // Recorded first: after a crash, nothing else would show that this partition's files contain erased data.
        self.rocks.mark_erased_data(&[block.day])?;
        let mut sources = BlockSources::default();
        let traces = sources.add_block(&block, Some(&edit.removed_rows));
        let traces = traces.inspect_err(|e| self.corruption.report_unreadable(&block, e))?;
        for (tenant, changed) in &edit.replacements {
            for changed in changed.chunks(BATCH_SIZE) {
                let batch = self.decode(*tenant, block.epoch(), protobuf(changed.iter().map(|(_, span)| span)))?;
                sources.add_replacements(&block, changed.iter().map(|(row, _)| *row).collect(), batch)?;
            }
        }
        if self.replace_blocks(block.day, &[(block, traces)], sources)? {
            self.counters.erased_rows.add(edit.removed_rows.count().into());
        }
        Ok(())
    }
}

fn plan_edit(
    block: &StoredBlock,
    traces: &BTreeMap<TenantId, Vec<TraceId>>,
    tombstones: &TombstoneSet,
) -> Result<BlockEdit, StorageError> {
    let open = block.open()?;
    let row_count = block.summary.rows;
    let mut source = open.rows(CachePolicy::NoFill);
    let superseded = block.superseded.as_of(DedupRevision::LATEST, row_count);
    let mut edit = BlockEdit {
        removed_rows: RowSet::empty(row_count),
        replacements: Vec::new(),
        has_superseded: false,
        bytes: open.header.bytes,
    };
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
        edit.has_superseded |= superseded
            .as_ref()
            .is_some_and(|superseded| rows.iter().any(|row| superseded.contains(row)));
        let row_numbers: Vec<u32> = rows.iter().collect();
        let mut changed = Vec::new();
        for (index, replacement) in RowEdits::from_tombstones(&source.read_rows(&rows.ranges())?, tombstones)?.rows {
            let row = row_numbers
                .get(index)
                .ok_or_else(|| StorageError::corrupt("block", "more rows than were read"))?;
            edit.removed_rows.insert(*row);
            changed.extend(replacement.map(|span| (*row, span)));
        }
        edit.replacements.push((*tenant, changed));
    }
    Ok(edit)
}
