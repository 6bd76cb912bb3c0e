//! Replaces the blocks that hold something that is erased, as `discard` does. The trace index says which ones may; days in the bin
//! count as all others do.

use super::sources::Sources;
use crate::engine::block::{BlockId, Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{Revision, RowSet, RowSource as _};
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::View;
use crate::engine::store::write::Sifted;
use common::erasure::{Doors, ErasureList};
use common::ids::{TenantId, TraceId};
use common::otlp::encode::protobuf;
use common::span::Span;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// So many traces are looked up together, and so many spans that have changed are decoded together.
const AT_A_TIME: usize = 4_096;

/// The space of replaced blocks is got back when they take so many bytes: an order may touch every block of a store.
const RECLAIM: u64 = 1 << 30;

/// While queries come, a pass rests so many times as long as it has worked. Its low priority alone does not spare them: cores share their
/// caches, and a query finds nothing of a new block decoded.
const REST: u32 = 6;
/// A block that took longer has mostly waited for the CPU or the disk.
const LONGEST_REST: Duration = Duration::from_millis(1_500);

/// A block with the listed traces that it may hold.
struct Suspect {
    block: Arc<StoredBlock>,
    traces: BTreeMap<TenantId, Vec<TraceId>>,
}

/// What has to become of a block.
struct Edit {
    /// Rows that do not stay as they are
    leaving: RowSet,
    /// What takes the place of some of them
    changed: Vec<(TenantId, Vec<(u32, Span)>)>,
    /// Rows of the traces are superseded. Nobody sees them, but they are earlier records of what may be erased
    has_superseded: bool,
    /// Of its chunks
    bytes: u64,
}

impl StoreInner {
    /// Until no block holds anything of the lists, whose doors are closed, and of which no head holds anything. A merge may bring up
    /// another such block while some are being replaced. `tell` hears how many were looked at, and of how many.
    pub(crate) fn erase_from_blocks(
        &self,
        lists: &[Arc<ErasureList>],
        tell: impl Fn(u64, u64),
    ) -> Result<(), StorageError> {
        let (doors, mut clean) = (Doors::of(lists), BTreeSet::new());
        let (mut looked, mut dead) = (0, 0);
        loop {
            let suspects = self.suspects(&self.heads.view(), lists, &clean)?;
            let (all, mut is_clean) = (looked + suspects.len() as u64, true);
            for Suspect { block, traces } in suspects {
                self.ensure_open()?;
                let begun = Instant::now();
                let edit = edit_of(&block, &traces, &doors).inspect_err(|e| self.damages.unreadable(&block, e))?;
                if edit.leaving.is_empty() && !edit.has_superseded {
                    clean.insert(block.id);
                } else {
                    is_clean = false;
                    self.replace_edited(block, &edit)?;
                    dead += edit.bytes;
                    if dead >= RECLAIM || self.read_only.load(Ordering::Relaxed) {
                        self.reclaim_replaced()?;
                        dead = 0;
                    }
                }
                looked += 1;
                tell(looked, all);
                self.rest_for_queries(begun);
            }
            if is_clean {
                return Ok(());
            }
        }
    }

    /// After the work on one block, if queries have come since the last one.
    pub(crate) fn rest_for_queries(&self, begun: Instant) {
        if self.erasures.has_queries.swap(false, Ordering::Relaxed) {
            std::thread::sleep((begun.elapsed() * REST).min(LONGEST_REST));
        }
    }

    fn reclaim_replaced(&self) -> Result<(), StorageError> {
        self.purge()?;
        let days = self.rocks.unscoured()?.into_iter();
        let mut sound = days.filter(|day| !self.damages.spares(*day));
        sound.try_for_each(|day| self.rocks.scour(&Partition::new(day).chunks))
    }

    fn suspects(
        &self,
        view: &View,
        lists: &[Arc<ErasureList>],
        clean: &BTreeSet<BlockId>,
    ) -> Result<Vec<Suspect>, StorageError> {
        let mut suspects: BTreeMap<BlockId, Suspect> = BTreeMap::new();
        for list in lists {
            for traces in list.traces().chunks(AT_A_TIME) {
                self.ensure_open()?;
                let hashes: Vec<u64> = traces.iter().map(TraceId::hash).collect();
                let found = self.blocks_of_traces(view, list.tenant(), &hashes)?;
                for (trace, blocks) in traces.iter().zip(found) {
                    for block in blocks.into_iter().filter(|block| !clean.contains(&block.id)) {
                        let traces = BTreeMap::new();
                        let suspect = suspects.entry(block.id).or_insert(Suspect { block, traces });
                        suspect.traces.entry(list.tenant()).or_default().push(*trace);
                    }
                }
            }
        }
        Ok(suspects.into_values().collect())
    }

    /// Unless a merge has replaced it meanwhile.
    fn replace_edited(&self, block: Arc<StoredBlock>, edit: &Edit) -> Result<(), StorageError> {
        // First: after a stop nobody would know any more that files of this day hold what was erased.
        self.rocks.note_unscoured(&[block.day])?;
        let mut sources = Sources::default();
        let traces = sources.add_block(&block, Some(&edit.leaving));
        let traces = traces.inspect_err(|e| self.damages.unreadable(&block, e))?;
        for (tenant, changed) in &edit.changed {
            for changed in changed.chunks(AT_A_TIME) {
                let batch = self.decode(*tenant, block.epoch(), protobuf(changed.iter().map(|(_, span)| span)))?;
                sources.add_changed(&block, changed.iter().map(|(row, _)| *row).collect(), batch)?;
            }
        }
        if self.replace_blocks(block.day, &[(block, traces)], sources)? {
            self.counters.erased_rows.add(edit.leaving.count().into());
        }
        Ok(())
    }
}

fn edit_of(
    block: &StoredBlock,
    traces: &BTreeMap<TenantId, Vec<TraceId>>,
    doors: &Doors,
) -> Result<Edit, StorageError> {
    let (open, all) = (block.open()?, block.summary.rows);
    let mut source = open.rows(Caching::Skip);
    let superseded = block.superseded.at(Revision::LATEST, all);
    let mut edit = Edit {
        leaving: RowSet::empty(all),
        changed: Vec::new(),
        has_superseded: false,
        bytes: open.header.bytes,
    };
    for (tenant, traces) in traces {
        let mut rows = RowSet::empty(all);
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
            .is_some_and(|of| rows.iter().any(|row| of.contains(row)));
        let numbers: Vec<u32> = rows.iter().collect();
        let mut changed = Vec::new();
        for (place, rest) in Sifted::of(&source.read_rows(&rows.ranges())?, doors)?.rows {
            let row = numbers
                .get(place)
                .ok_or_else(|| StorageError::corrupt("block", "more rows than were read"))?;
            edit.leaving.insert(*row);
            changed.extend(rest.map(|span| (*row, span)));
        }
        edit.changed.push((*tenant, changed));
    }
    Ok(edit)
}
