//! Finds the top rows in a sort order. The most promising sources are scanned first. Each result raises the threshold
//! for the remaining sources, and the scan ends when none of them can reach it.

use super::rank::{RankedSourceRow, RowRank, SortableNumber, SourceRow, TopRows};
use super::source::ScanSource;
use crate::leaf::fanout;
use crate::leaf::filter::FieldBound;
use crate::leaf::query::LeafQuery;
use common_model::value::AttrValue;
use common_plan::query::{Column, RowOrder, SpanField, TraceOrder};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

/// Returns the sources, and the top `limit` rows, each with the index of its source.
pub(super) fn find_top_rows(
    query: &Arc<LeafQuery>,
    order: &RowOrder,
    limit: usize,
) -> Result<(Arc<[ScanSource]>, Vec<SourceRow>), StorageError> {
    let (column, descending) = match order {
        RowOrder::ByNumber { column, descending } => (column.clone(), *descending),
        RowOrder::Newest | RowOrder::Any => (Column::Field(SpanField::Start), true),
    };
    let mut heads: Vec<ScanSource> = query.candidate_heads().cloned().map(ScanSource::Head).collect();
    heads.sort_by_key(|head| Reverse(head.max_start()));
    let blocks = query.candidate_blocks_in(match (&column, descending) {
        (Column::Field(SpanField::Duration), true) => TraceOrder::Slowest,
        _ => TraceOrder::Newest,
    })?;
    let scan = Arc::new(TopRowsScan {
        query: query.clone(),
        column,
        descending,
        limit,
        found: Mutex::new(TopRowsState {
            top: TopRows::new(limit),
            reserved_bytes: 0,
        }),
    });
    let mut sources = Vec::new();
    scan.scan_in_order(heads.into_iter(), &mut sources)?;
    scan.scan_in_order(blocks.map(ScanSource::Block), &mut sources)?;
    let mut found = scan.found.lock();
    query.context.release(found.reserved_bytes);
    let top = std::mem::replace(&mut found.top, TopRows::new(0));
    Ok((sources.into(), top.into_rows()))
}

/// Shared state of the threads that scan sources for the top rows.
struct TopRowsScan {
    query: Arc<LeafQuery>,
    column: Column,
    descending: bool,
    limit: usize,
    found: Mutex<TopRowsState>,
}

struct TopRowsState {
    top: TopRows,
    reserved_bytes: usize,
}

impl TopRowsScan {
    /// Scans sources until the rest cannot contribute. Rows refer to them by their index in `taken`.
    fn scan_in_order(
        self: &Arc<Self>,
        sources: impl Iterator<Item = ScanSource>,
        taken: &mut Vec<ScanSource>,
    ) -> Result<(), StorageError> {
        let numbered = sources.map(|source| {
            taken.push(source.clone());
            (taken.len() - 1, source)
        });
        let scan = self.clone();
        fanout::for_each_in_order(&self.query.pool, numbered, move |(index, source)| {
            scan.scan_source(*index, source)
        })
    }

    /// Adds the top rows of a source. Breaks if neither it nor any later source can contribute.
    fn scan_source(&self, index: usize, source: &ScanSource) -> Result<ControlFlow<()>, StorageError> {
        let threshold = self.found.lock().top.threshold();
        if self.can_stop(threshold, source) {
            return Ok(ControlFlow::Break(()));
        }
        if !source.may_match(&self.query) {
            return Ok(ControlFlow::Continue(()));
        }
        let found = source.read(&self.query, |reader| {
            let found = self.top_rows_in_source(reader.source(), threshold)?;
            if found.is_some() {
                source.record_block_scanned(&self.query);
            }
            Ok(found.unwrap_or_default())
        })?;
        let mut state = self.found.lock();
        state.top.add(
            found
                .into_iter()
                .map(|(rank, row)| (rank, index as u32, row))
                .collect::<Vec<RankedSourceRow>>(),
        );
        let bytes = state.top.memory_bytes();
        if let Some(more) = bytes.checked_sub(state.reserved_bytes) {
            state.reserved_bytes = bytes;
            self.query.context.reserve(more, "sorting rows")?;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns the value that a row must exceed to be included, if the order is descending.
    fn lower_bound(&self, threshold: Option<RowRank>) -> Option<f64> {
        threshold?
            .number
            .filter(|_| self.descending)
            .map(SortableNumber::to_double)
    }

    /// True if neither this source nor any later one can change the result.
    fn can_stop(&self, threshold: Option<RowRank>, source: &ScanSource) -> bool {
        let max_value = match self.column {
            Column::Field(SpanField::Start) => source.max_start(),
            Column::Field(SpanField::Duration) => source.max_duration(),
            _ => return false,
        };
        self.lower_bound(threshold)
            .is_some_and(|min_value| (max_value as f64) < min_value)
    }

    /// Returns the rows that exceed the threshold, with their ranks, or `None` if statistics rule out the source.
    fn top_rows_in_source(
        &self,
        source: &mut dyn RowSource,
        threshold: Option<RowRank>,
    ) -> Result<Option<Vec<(RowRank, u32)>>, StorageError> {
        let number = threshold.and_then(|rank| rank.number).map(SortableNumber::to_double);
        if let Some(number) = number {
            let (min, max) = if self.descending {
                (number, f64::INFINITY)
            } else {
                (f64::NEG_INFINITY, number)
            };
            if !source.may_be_within(&self.column, min, max) {
                return Ok(None);
            }
        }
        let mut bounds = vec![self.query.start_time_bound()];
        if let (Column::Field(field @ (SpanField::Start | SpanField::Duration)), Some(min_value)) =
            (&self.column, self.lower_bound(threshold))
        {
            bounds.insert(
                0,
                FieldBound {
                    field: *field,
                    // The conversion to a double may have rounded up.
                    min: min_value.next_down() as u64,
                    max: u64::MAX,
                },
            );
        }
        let Some(matching) = self.query.filter.select(source, self.query.tenant(), &bounds)? else {
            return Ok(None);
        };
        self.query.record_rows_scanned(source);
        if matching.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let mut ranked = self.ranks(source, matching)?;
        if let Some(threshold) = threshold {
            ranked.retain(|(rank, _)| *rank > threshold);
        }
        if ranked.len() > self.limit {
            ranked.select_nth_unstable_by(self.limit, |a, b| b.0.cmp(&a.0));
            ranked.truncate(self.limit);
        }
        Ok(Some(ranked))
    }

    /// Returns the rank of each matching row.
    fn ranks(&self, source: &mut dyn RowSource, matching: RowSet) -> Result<Vec<(RowRank, u32)>, StorageError> {
        let mut out = Vec::with_capacity(matching.count() as usize);
        let mut without_number = matching.clone();
        if let Some(loaded) = source.load(&self.column, &matching)? {
            let mut with_number = RowSet::empty(matching.row_count());
            for_each_number(&loaded, |row, number| {
                if matching.contains(row) {
                    out.push((RowRank::new(Some(number), self.descending), row));
                    with_number.insert(row);
                }
            });
            without_number.subtract(&with_number);
        }
        out.extend(
            without_number
                .iter()
                .map(|row| (RowRank::new(None, self.descending), row)),
        );
        Ok(out)
    }
}

/// Calls `visit` with each numeric value and its row.
fn for_each_number(loaded: &LoadedColumn, mut visit: impl FnMut(u32, SortableNumber)) {
    let LoadedColumn { rows, values } = loaded;
    let mut row_numbers = rows.row_numbers(values.len());
    let mut emit = |number: Option<SortableNumber>| {
        if let (Some(row), Some(number)) = (row_numbers.next(), number) {
            visit(row, number);
        }
    };
    match values {
        LoadedValues::Const { value, count } => (0..*count).for_each(|_| emit(to_sortable_number(value))),
        LoadedValues::Int(ints) => ints
            .iter_signed()
            .for_each(|int| emit(Some(SortableNumber::from_int(int.into())))),
        LoadedValues::UInt(ints) => ints
            .iter()
            .for_each(|int| emit(Some(SortableNumber::from_int(int.into())))),
        LoadedValues::Double(doubles) => doubles
            .iter()
            .for_each(|double| emit(SortableNumber::from_double(*double))),
        LoadedValues::Mixed(values) => values.iter().for_each(|value| emit(to_sortable_number(value))),
        LoadedValues::Dict { .. }
        | LoadedValues::Str(_)
        | LoadedValues::Bool(_)
        | LoadedValues::TraceIds(_)
        | LoadedValues::SpanIds(_) => {}
    }
}

fn to_sortable_number(value: &AttrValue) -> Option<SortableNumber> {
    match value {
        AttrValue::Int(int) => Some(SortableNumber::from_int((*int).into())),
        AttrValue::Double(double) => SortableNumber::from_double(*double),
        _ => None,
    }
}
