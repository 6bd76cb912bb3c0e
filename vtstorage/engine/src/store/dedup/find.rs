//! Looks up the stored records of duplicate candidates. Rows are first matched by id and start time only. Full spans
//! are read only for candidates that have several records.

use crate::store::blocks::BlockSet;
use crate::store::memory::recent::{CandidateStarts, SpanKey};
use crate::store::memory::view::{HeadBatch, StoreView};
use common_model::ids::{Epoch, TenantId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::{Column, SpanField};
use hashbrown::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::block::{BlockId, BlockRows, CachePolicy, StoredBlock};
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource as _, SupersededRows};

/// Maximum number of stored records read per span id. Without a limit, a sender that uses the same ids for all spans
/// would cause all of them to be read on every request.
const MAX_RECORDS_PER_SPAN_ID: usize = 64;

/// The records found by a lookup, oldest first, with the row of each.
#[derive(Default)]
pub(crate) struct FoundRecords {
    pub(crate) records: Vec<Span>,
    pub(crate) rows: Vec<(Arc<SupersededRows>, u32)>,
    /// The epoch under which each record is stored.
    pub(crate) epochs: Vec<Epoch>,
}

impl FoundRecords {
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

    /// Adds `rows` of a head batch or block. Their spans are read from the rows `batch_rows` of `batch`.
    fn add(
        &mut self,
        (source, epoch, rows): (&Arc<SupersededRows>, Epoch, &KeyedRows),
        batch: &SpanBatch,
        batch_rows: impl Iterator<Item = usize>,
    ) -> Result<(), StorageError> {
        let mut reader = SpanReader::new(batch);
        for ((row, _), batch_row) in rows.iter().zip(batch_rows) {
            self.records.push(reader.span(batch_row)?);
            self.rows.push((source.clone(), *row));
            self.epochs.push(epoch);
        }
        Ok(())
    }

    fn add_head(&mut self, head: &HeadBatch, rows: &KeyedRows) -> Result<(), StorageError> {
        let batch_rows = rows.iter().map(|(row, _)| *row as usize);
        self.add((&head.superseded, head.batch.epoch, rows), &head.batch, batch_rows)
    }

    fn add_block(&mut self, block: &StoredBlock, rows: &KeyedRows) -> Result<(), StorageError> {
        let mut wanted = RowSet::empty(block.summary.rows);
        rows.iter().for_each(|(row, _)| wanted.insert(*row));
        let batch = block.open()?.rows(CachePolicy::Fill).read_rows(&wanted.ranges())?;
        self.add((&block.superseded, block.epoch(), rows), &batch, 0..)
    }
}

/// Rows of one head batch or block in ascending order, with their span keys.
type KeyedRows = Vec<(u32, SpanKey)>;

/// A lookup of the stored records of a set of spans.
pub(crate) struct RecordLookup<'a> {
    blocks: &'a BlockSet,
    view: &'a StoreView,
    tenant: TenantId,
    /// The epoch to search, or `None` for all epochs.
    epoch: Option<Epoch>,
    wanted: HashMap<SpanKey, &'a CandidateStarts>,
    /// The range that contains the start times of all matching records.
    range: TimeRange,
}

impl<'a> RecordLookup<'a> {
    pub(crate) fn new(
        blocks: &'a BlockSet,
        view: &'a StoreView,
        tenant: TenantId,
        epoch: Option<Epoch>,
        candidates: &[(&SpanKey, &'a CandidateStarts)],
    ) -> Self {
        let ranges = || candidates.iter().map(|(_, starts)| starts.range());
        let first = ranges().map(|range| *range.start()).min().unwrap_or_default();
        let last = ranges().map(|range| *range.end()).max().unwrap_or_default();
        Self {
            blocks,
            view,
            tenant,
            epoch,
            wanted: candidates.iter().map(|(key, starts)| (**key, *starts)).collect(),
            range: TimeRange::new(UnixNanos(first), UnixNanos(last)),
        }
    }

    /// Returns the records of those candidates in a batch that have more than one. Heads are searched only if
    /// `any_recent` is true.
    pub(super) fn find_duplicates(&self, incoming: &HeadBatch, any_recent: bool) -> Result<FoundRecords, StorageError> {
        let mut incoming_rows = self.matching_head_rows(incoming);
        let rows = incoming_rows
            .iter()
            .filter_map(|(row, _)| incoming.batch.rows.get(*row as usize));
        let mut counts = HashMap::new();
        let mut found = self.read(rows.map(|row| (row.hash, row.trace_id)), any_recent, &mut counts)?;
        for (_, key) in &incoming_rows {
            increment_count(&mut counts, *key);
        }
        incoming_rows.retain(|(_, key)| counts.get(key).is_some_and(|records| *records > 1));
        found.add_head(incoming, &incoming_rows)?;
        Ok(found)
    }

    /// Returns all stored records of the spans. `traces` are the traces they belong to.
    pub(crate) fn find_stored(&self, traces: impl Iterator<Item = TraceId>) -> Result<FoundRecords, StorageError> {
        self.read(traces.map(|trace| (trace.hash(), trace)), true, &mut HashMap::new())
    }

    /// True if a block or a head may have a record of any of the spans, in the same variant as `epoch`. Compares only
    /// ids and start times.
    pub(crate) fn has_any(&self, traces: impl Iterator<Item = TraceId>, epoch: Epoch) -> Result<bool, StorageError> {
        let is_same_variant = |other: Epoch| other.is_downsampled() == epoch.is_downsampled();
        let blocks = self.matching_rows_by_block(traces.map(|trace| (trace.hash(), trace)))?;
        let mut in_blocks = blocks.iter().filter(|(block, _)| is_same_variant(block.epoch()));
        let mut heads = self.view.batches().filter(|head| is_same_variant(head.batch.epoch));
        Ok(in_blocks.any(|(_, rows)| !rows.is_empty())
            || heads.any(|head| self.may_match_head(head) && !self.matching_head_rows(head).is_empty()))
    }

    /// Reads the stored records and counts them per span key. `traces` yields each trace id with its hash.
    fn read(
        &self,
        traces: impl Iterator<Item = (u64, TraceId)>,
        search_heads: bool,
        counts: &mut HashMap<SpanKey, usize>,
    ) -> Result<FoundRecords, StorageError> {
        let mut blocks = self.matching_rows_by_block(traces)?;
        let heads = self
            .view
            .batches()
            .filter(|head| search_heads && self.may_match_head(head));
        let mut heads: Vec<_> = heads.map(|head| (head, self.matching_head_rows(head))).collect();
        let in_blocks = blocks.iter_mut().map(|(_, rows)| rows);
        for rows in in_blocks.chain(heads.iter_mut().map(|(_, rows)| rows)) {
            rows.retain(|(_, key)| increment_count(counts, *key) <= MAX_RECORDS_PER_SPAN_ID);
        }
        let mut found = FoundRecords::default();
        for (block, rows) in blocks.iter().filter(|(_, rows)| !rows.is_empty()) {
            self.skip_if_corrupt(block, found.add_block(block, rows))?;
        }
        for (head, rows) in heads.iter().filter(|(_, rows)| !rows.is_empty()) {
            found.add_head(head, rows)?;
        }
        Ok(found)
    }

    fn may_match_head(&self, head: &HeadBatch) -> bool {
        head.batch.tenant == self.tenant && self.may_match(head.batch.epoch, head.min_start, head.max_start)
    }

    /// True if spans in `epoch` that start between `first` and `last` may match.
    fn may_match(&self, epoch: Epoch, first: u64, last: u64) -> bool {
        self.epoch.is_none_or(|wanted_epoch| wanted_epoch == epoch)
            && self.range.overlaps(UnixNanos(first), UnixNanos(last))
    }

    fn is_wanted(&self, key: SpanKey, start: u64) -> bool {
        self.range.contains(UnixNanos(start)) && self.wanted.get(&key).is_some_and(|starts| starts.contains(start))
    }

    fn matching_head_rows(&self, head: &HeadBatch) -> KeyedRows {
        let rows = (0..).zip(&head.batch.rows);
        let wanted = rows.filter(|(_, row)| self.is_wanted((row.hash, row.span_id), row.start));
        let mut rows: KeyedRows = wanted.map(|(number, row)| (number, (row.hash, row.span_id))).collect();
        if let Some(current) = self.view.current_rows_of_head(head) {
            rows.retain(|(row, _)| current.contains(*row));
        }
        rows
    }

    fn matching_rows_by_block(
        &self,
        traces: impl Iterator<Item = (u64, TraceId)>,
    ) -> Result<Vec<(Arc<StoredBlock>, KeyedRows)>, StorageError> {
        let may_have_any =
            |block: &Arc<StoredBlock>| self.may_match(block.epoch(), block.summary.min_start, block.summary.max_start);
        let days = self.view.blocks_in_range(self.range);
        if !days.blocks().rev().any(may_have_any) {
            return Ok(Vec::new());
        }
        let traces: BTreeSet<(u64, TraceId)> = traces.collect();
        let hashes: Vec<u64> = traces.iter().map(|(hash, _)| *hash).collect();
        let indexed = self.blocks.blocks_of_traces(&days, self.tenant, &hashes)?;
        let mut blocks: BTreeMap<BlockId, (Arc<StoredBlock>, Vec<_>)> = BTreeMap::new();
        for (trace, indexed) in traces.into_iter().zip(indexed) {
            for block in indexed.into_iter().filter(may_have_any) {
                let (_, traces) = blocks.entry(block.id).or_insert_with(|| (block, Vec::new()));
                traces.push(trace);
            }
        }
        let with_rows = |(block, traces): (Arc<StoredBlock>, Vec<_>)| {
            let rows = self.skip_if_corrupt(&block, self.matching_block_rows(&block, &traces))?;
            Ok((block, rows))
        };
        blocks.into_values().map(with_rows).collect()
    }

    /// `traces` must be sorted by hash, like the rows of a block.
    fn matching_block_rows(&self, block: &StoredBlock, traces: &[(u64, TraceId)]) -> Result<KeyedRows, StorageError> {
        let open = block.open()?;
        let mut source = open.rows(CachePolicy::Fill);
        let mut trace_rows: Vec<(u32, u64)> = Vec::new();
        for (hash, id) in traces {
            let rows = source.trace_rows(self.tenant, *id)?;
            trace_rows.extend(rows.into_iter().map(|row| (row, *hash)));
        }
        if let Some(current) = self.view.current_rows_of_block(block) {
            trace_rows.retain(|(row, _)| current.contains(*row));
        }
        let rows = trace_rows.iter().map(|(row, _)| *row);
        let ids = read_required_field(&mut source, SpanField::SpanId, rows, |values, index| match values {
            LoadedValues::SpanIds(ids) => ids.get(index).copied(),
            _ => None,
        })?;
        let keys = trace_rows.iter().zip(ids).map(|((row, hash), id)| (*row, (*hash, id)));
        let with_id: KeyedRows = keys.filter(|(_, key)| self.wanted.contains_key(key)).collect();
        let rows = with_id.iter().map(|(row, _)| *row);
        let starts = read_required_field(&mut source, SpanField::Start, rows, |values, index| match values {
            LoadedValues::UInt(starts) => starts.get(index),
            _ => None,
        })?;
        let with_starts = with_id.into_iter().zip(starts);
        let wanted = with_starts.filter(|((_, key), start)| self.is_wanted(*key, *start));
        Ok(wanted.map(|(row, _)| row).collect())
    }

    /// Reports a corrupt block and treats it as empty. It will be quarantined soon, which hides its records anyway.
    fn skip_if_corrupt<T: Default>(
        &self,
        block: &StoredBlock,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        match result {
            Err(error) if error.is_unreadable_data() => {
                self.blocks.corruption().report_unreadable(block, &error);
                Ok(T::default())
            }
            result => result,
        }
    }
}

/// Increments the record count of a span key and returns the new count.
fn increment_count(counts: &mut HashMap<SpanKey, usize>, key: SpanKey) -> usize {
    let records = counts.entry(key).or_default();
    *records += 1;
    *records
}

/// Reads the values of a required span field for the given rows, which must be ascending.
fn read_required_field<T>(
    source: &mut BlockRows<'_>,
    field: SpanField,
    rows: impl Iterator<Item = u32>,
    value: impl Fn(&LoadedValues, usize) -> Option<T>,
) -> Result<Vec<T>, StorageError> {
    let mut wanted = RowSet::empty(source.row_count());
    rows.for_each(|row| wanted.insert(row));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let missing_value = || StorageError::corrupt("column", "a span lacks a required value");
    let LoadedColumn { rows, values } = source.load(&Column::Field(field), &wanted)?.ok_or_else(missing_value)?;
    let indexed_rows = rows.row_numbers(values.len()).enumerate();
    let indexed_rows = indexed_rows.filter(|(_, row)| wanted.contains(*row));
    let found: Vec<T> = indexed_rows.filter_map(|(index, _)| value(&values, index)).collect();
    if found.len() == wanted.count() as usize {
        Ok(found)
    } else {
        Err(missing_value())
    }
}
