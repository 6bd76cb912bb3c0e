//! Finds the records of some suspects: first their rows, by ids and starts alone, and then the spans of those that have several.

use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::block::{BlockId, BlockRows, Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, RowSet, RowSource as _, SupersededRows, Values};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::recent::{SpanKey, Starts};
use crate::engine::store::memory::view::{HeadBatch, View};
use common::ids::{Epoch, TenantId, TraceId};
use common::query::{Column, SpanField};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use hashbrown::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Of one span id so many stored spans are read. A sender that gives all spans the same ids would have all of them read with each
/// request.
const MAX_STORED: usize = 64;

/// Records, the oldest first, and the row of each.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) records: Vec<Span>,
    pub(crate) rows: Vec<(Arc<SupersededRows>, u32)>,
    /// Under which each is stored
    pub(crate) epochs: Vec<Epoch>,
}

impl Found {
    /// Keeps the records that `is_wanted` accepts, given their epoch.
    pub(super) fn retain(&mut self, is_wanted: impl Fn(&Span, Epoch) -> bool) {
        let all = std::mem::take(self);
        for ((record, row), epoch) in all.records.into_iter().zip(all.rows).zip(all.epochs) {
            if is_wanted(&record, epoch) {
                self.records.push(record);
                self.rows.push(row);
                self.epochs.push(epoch);
            }
        }
    }

    /// Adds rows of a source, which are the rows `read` of a batch.
    fn add(
        &mut self,
        (source, epoch, rows): (&Arc<SupersededRows>, Epoch, &Rows),
        batch: &SpanBatch,
        read: impl Iterator<Item = usize>,
    ) -> Result<(), StorageError> {
        let mut reader = SpanReader::new(batch);
        for ((row, _), read) in rows.iter().zip(read) {
            self.records.push(reader.span(read)?);
            self.rows.push((source.clone(), *row));
            self.epochs.push(epoch);
        }
        Ok(())
    }

    fn add_head(&mut self, head: &HeadBatch, rows: &Rows) -> Result<(), StorageError> {
        let read = rows.iter().map(|(row, _)| *row as usize);
        self.add((&head.superseded, head.batch.epoch, rows), &head.batch, read)
    }

    fn add_block(&mut self, block: &StoredBlock, rows: &Rows) -> Result<(), StorageError> {
        let mut wanted = RowSet::empty(block.summary.rows);
        rows.iter().for_each(|(row, _)| wanted.insert(*row));
        let batch = block.open()?.rows(Caching::Keep).read_rows(&wanted.ranges())?;
        self.add((&block.superseded, block.epoch(), rows), &batch, 0..)
    }
}

/// Rows of one source, ascending, with their ids.
type Rows = Vec<(u32, SpanKey)>;

/// A search for the records of some spans.
pub(crate) struct Search<'a> {
    store: &'a StoreInner,
    view: &'a View,
    tenant: TenantId,
    /// `None` for all
    epoch: Option<Epoch>,
    wanted: HashMap<SpanKey, &'a Starts>,
    /// When the records may start
    range: TimeRange,
}

impl<'a> Search<'a> {
    pub(crate) fn new(
        store: &'a StoreInner,
        view: &'a View,
        tenant: TenantId,
        epoch: Option<Epoch>,
        suspects: &[(&SpanKey, &'a Starts)],
    ) -> Self {
        let ranges = || suspects.iter().map(|(_, starts)| starts.range());
        let first = ranges().map(|range| *range.start()).min().unwrap_or_default();
        let last = ranges().map(|range| *range.end()).max().unwrap_or_default();
        Self {
            store,
            view,
            tenant,
            epoch,
            wanted: suspects.iter().map(|(key, starts)| (**key, *starts)).collect(),
            range: TimeRange::new(UnixNanos(first), UnixNanos(last)),
        }
    }

    /// The records of those suspects of a batch that have several. Heads are looked at only if some suspects `are_recent`.
    pub(super) fn records(&self, arrived: &HeadBatch, are_recent: bool) -> Result<Found, StorageError> {
        let mut own = self.rows_of_head(arrived);
        let rows = own.iter().filter_map(|(row, _)| arrived.batch.rows.get(*row as usize));
        let mut counts = HashMap::new();
        let mut found = self.read(rows.map(|row| (row.hash, row.trace_id)), are_recent, &mut counts)?;
        for (_, key) in &own {
            count(&mut counts, *key);
        }
        own.retain(|(_, key)| counts.get(key).is_some_and(|records| *records > 1));
        found.add_head(arrived, &own)?;
        Ok(found)
    }

    /// All stored records of the spans, which are of these traces.
    pub(crate) fn stored(&self, traces: impl Iterator<Item = TraceId>) -> Result<Found, StorageError> {
        self.read(traces.map(|trace| (trace.hash(), trace)), true, &mut HashMap::new())
    }

    /// Reads the stored records, and counts them by their ids. `traces` have their hashes.
    fn read(
        &self,
        traces: impl Iterator<Item = (u64, TraceId)>,
        in_heads: bool,
        counts: &mut HashMap<SpanKey, usize>,
    ) -> Result<Found, StorageError> {
        let mut blocks = self.rows_of_blocks(traces)?;
        let heads = self.view.batches().filter(|head| in_heads && self.may_be_in(head));
        let mut heads: Vec<_> = heads.map(|head| (head, self.rows_of_head(head))).collect();
        let in_blocks = blocks.iter_mut().map(|(_, rows)| rows);
        for rows in in_blocks.chain(heads.iter_mut().map(|(_, rows)| rows)) {
            rows.retain(|(_, key)| count(counts, *key) <= MAX_STORED);
        }
        let mut found = Found::default();
        for (block, rows) in blocks.iter().filter(|(_, rows)| !rows.is_empty()) {
            self.unless_damaged(block, found.add_block(block, rows))?;
        }
        for (head, rows) in heads.iter().filter(|(_, rows)| !rows.is_empty()) {
            found.add_head(head, rows)?;
        }
        Ok(found)
    }

    fn may_be_in(&self, head: &HeadBatch) -> bool {
        head.batch.tenant == self.tenant && self.may_be_among(head.batch.epoch, head.min_start, head.max_start)
    }

    /// Of spans under an epoch that start from `first` to `last`.
    fn may_be_among(&self, epoch: Epoch, first: u64, last: u64) -> bool {
        self.epoch.is_none_or(|own| own == epoch) && self.range.overlaps(UnixNanos(first), UnixNanos(last))
    }

    fn is_wanted(&self, key: SpanKey, start: u64) -> bool {
        self.range.contains(UnixNanos(start)) && self.wanted.get(&key).is_some_and(|starts| starts.contains(start))
    }

    fn rows_of_head(&self, head: &HeadBatch) -> Rows {
        let rows = (0..).zip(&head.batch.rows);
        let wanted = rows.filter(|(_, row)| self.is_wanted((row.hash, row.span_id), row.start));
        let mut rows: Rows = wanted.map(|(number, row)| (number, (row.hash, row.span_id))).collect();
        if let Some(current) = self.view.current_rows_of_head(head) {
            rows.retain(|(row, _)| current.contains(*row));
        }
        rows
    }

    fn rows_of_blocks(
        &self,
        traces: impl Iterator<Item = (u64, TraceId)>,
    ) -> Result<Vec<(Arc<StoredBlock>, Rows)>, StorageError> {
        let may_have_any = |block: &Arc<StoredBlock>| {
            self.may_be_among(block.epoch(), block.summary.min_start, block.summary.max_start)
        };
        let days = self.view.of_days(self.range);
        if !days.blocks().rev().any(may_have_any) {
            return Ok(Vec::new());
        }
        let traces: BTreeSet<(u64, TraceId)> = traces.collect();
        let hashes: Vec<u64> = traces.iter().map(|(hash, _)| *hash).collect();
        let indexed = self.store.blocks_of_traces(&days, self.tenant, &hashes)?;
        let mut blocks: BTreeMap<BlockId, (Arc<StoredBlock>, Vec<_>)> = BTreeMap::new();
        for (trace, indexed) in traces.into_iter().zip(indexed) {
            for block in indexed.into_iter().filter(may_have_any) {
                let (_, traces) = blocks.entry(block.id).or_insert_with(|| (block, Vec::new()));
                traces.push(trace);
            }
        }
        let with_rows = |(block, traces): (Arc<StoredBlock>, Vec<_>)| {
            let rows = self.unless_damaged(&block, self.rows_of_block(&block, &traces))?;
            Ok((block, rows))
        };
        blocks.into_values().map(with_rows).collect()
    }

    /// `traces` are in the order of their hashes, as rows are.
    fn rows_of_block(&self, block: &StoredBlock, traces: &[(u64, TraceId)]) -> Result<Rows, StorageError> {
        let open = block.open()?;
        let mut source = open.rows(Caching::Keep);
        let mut of_traces: Vec<(u32, u64)> = Vec::new();
        for (hash, id) in traces {
            let rows = source.trace_rows(self.tenant, *id)?;
            of_traces.extend(rows.into_iter().map(|row| (row, *hash)));
        }
        if let Some(current) = self.view.current_rows_of_block(block) {
            of_traces.retain(|(row, _)| current.contains(*row));
        }
        let rows = of_traces.iter().map(|(row, _)| *row);
        let ids = column(&mut source, SpanField::SpanId, rows, |values, place| match values {
            Values::SpanIds(ids) => ids.get(place).copied(),
            _ => None,
        })?;
        let keys = of_traces.iter().zip(ids).map(|((row, hash), id)| (*row, (*hash, id)));
        let with_id: Rows = keys.filter(|(_, key)| self.wanted.contains_key(key)).collect();
        let rows = with_id.iter().map(|(row, _)| *row);
        let starts = column(&mut source, SpanField::Start, rows, |values, place| match values {
            Values::UInt(starts) => starts.get(place),
            _ => None,
        })?;
        let with_starts = with_id.into_iter().zip(starts);
        let wanted = with_starts.filter(|((_, key), start)| self.is_wanted(*key, *start));
        Ok(wanted.map(|(row, _)| row).collect())
    }

    /// A damaged block is put aside soon, and nobody sees its records then.
    fn unless_damaged<T: Default>(
        &self,
        block: &StoredBlock,
        read: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        match read {
            Err(why) if why.is_damage() => {
                self.store.damages.unreadable(block, &why);
                Ok(T::default())
            }
            read => read,
        }
    }
}

/// Counts one more record of a span id, and gives their number.
fn count(counts: &mut HashMap<SpanKey, usize>, key: SpanKey) -> usize {
    let records = counts.entry(key).or_default();
    *records += 1;
    *records
}

/// The values in some rows, which ascend, of a field that every span has.
fn column<T>(
    source: &mut BlockRows<'_>,
    field: SpanField,
    rows: impl Iterator<Item = u32>,
    value: impl Fn(&Values, usize) -> Option<T>,
) -> Result<Vec<T>, StorageError> {
    let mut wanted = RowSet::empty(source.rows());
    rows.for_each(|row| wanted.insert(row));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let lacking = || StorageError::corrupt("column", "a span lacks a required value");
    let Loaded { rows, values } = source.load(&Column::Field(field), &wanted)?.ok_or_else(lacking)?;
    let places = rows.row_numbers(values.len()).enumerate();
    let places = places.filter(|(_, row)| wanted.contains(*row));
    let found: Vec<T> = places.filter_map(|(place, _)| value(&values, place)).collect();
    match found.len() == wanted.count() as usize {
        true => Ok(found),
        false => Err(lacking()),
    }
}
