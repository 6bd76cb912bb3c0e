//! Numbers the spans of a batch of traces across sources, so that each trace is a range of *span numbers*. Sets of
//! spans are [`RowSet`]s of these numbers.

use super::load::numbers_by_row;
use super::locate::SourceParts;
use super::table::TraceTable;
use crate::leaf::fragments::TraceFragment;
use crate::leaf::query::LeafQuery;
use common_plan::query::SpanField;
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSet;

/// The spans of a batch. Superseded rows have numbers too.
pub(super) struct NumberedSpans {
    /// The traces as parts of a virtual source, whose rows are the span numbers.
    pub(super) traces: Vec<TraceFragment>,
    pub(super) sources: Vec<NumberedSource>,
    pub(super) count: u32,
}

/// The rows that one source has of a batch.
pub(super) struct NumberedSource {
    pub(super) found: SourceParts,
    /// The span number of the first row of each part.
    first_spans: Vec<u32>,
}

impl NumberedSpans {
    /// Numbers the spans of those traces of a table that have these numbers. `row_counts` has an entry for each trace of the table.
    pub(super) fn new(table: &TraceTable, numbers: Range<u32>, row_counts: &[u32]) -> Self {
        let mut count = 0;
        let mut traces = Vec::new();
        let mut next_spans = Vec::with_capacity(numbers.len());
        for trace in numbers.clone() {
            let rows = count..count + row_counts[trace as usize];
            next_spans.push(rows.start);
            count = rows.end;
            traces.extend((!rows.is_empty()).then_some(TraceFragment { trace, rows }));
        }
        let mut sources = Vec::new();
        for found in &table.sources {
            let parts: Vec<TraceFragment> = found.within(numbers.clone()).cloned().collect();
            let take_numbers = |part: &TraceFragment| {
                let next = &mut next_spans[(part.trace - numbers.start) as usize];
                std::mem::replace(next, *next + part.rows.len() as u32)
            };
            if !parts.is_empty() {
                let first_spans = parts.iter().map(take_numbers).collect();
                let source = found.source.clone();
                let found = SourceParts { source, parts };
                sources.push(NumberedSource { found, first_spans });
            }
        }
        Self { traces, sources, count }
    }

    /// Returns two lists with a number for each span. Those of `spans` are their values of `fields`, or 0.
    pub(super) fn load_numbers(
        &self,
        query: &LeafQuery,
        fields: [SpanField; 2],
        spans: &RowSet,
    ) -> Result<[Vec<u64>; 2], StorageError> {
        let mut columns = fields.map(|_| vec![0; self.count as usize]);
        for numbered in &self.sources {
            let rows = numbered.rows_of(spans);
            if rows.is_empty() {
                continue;
            }
            numbered.found.read(query, |source| {
                for (field, column) in fields.iter().zip(&mut columns) {
                    let by_row = numbers_by_row(source, *field, &rows)?;
                    for (part, first) in numbered.found.parts.iter().zip(&numbered.first_spans) {
                        let numbers = &by_row[part.rows.start as usize..part.rows.end as usize];
                        column[*first as usize..][..numbers.len()].copy_from_slice(numbers);
                    }
                }
                Ok(())
            })?;
        }
        Ok(columns)
    }
}

impl NumberedSource {
    /// Adds the numbers of `rows` to `spans`.
    pub(super) fn add_spans(&self, rows: &RowSet, spans: &mut RowSet) {
        for (part, first) in self.found.parts.iter().zip(&self.first_spans) {
            spans.insert_from(*first, rows, part.rows.clone());
        }
    }

    /// Returns the rows of those of `spans` that the source has.
    pub(super) fn rows_of(&self, spans: &RowSet) -> RowSet {
        let mut rows = RowSet::empty(self.found.source.row_count());
        for (part, first) in self.found.parts.iter().zip(&self.first_spans) {
            rows.insert_from(part.rows.start, spans, *first..first + part.rows.len() as u32);
        }
        rows
    }
}
