//! Counts, for each column, the matching spans that have a value in it.

use super::query::LeafQuery;
use super::rows::SourceReader;
use super::{attribute_keys, scan, weights};
use common_plan::query::{Column, present_columns};
use common_plan::schedule::maybe_yield;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanReader;

/// Number of spans per column.
type SpanCountsByColumn = BTreeMap<Column, u64>;

/// Counts the spans that match the plan, per column.
pub(super) fn count_spans_per_column(query: &Arc<LeafQuery>) -> Result<SpanCountsByColumn, StorageError> {
    if query.context.is_names_only() {
        return attribute_keys::list_column_names(query);
    }
    let totals: Arc<Mutex<SpanCountsByColumn>> = Arc::default();
    let shared = totals.clone();
    scan::for_each(query, scan::candidate_sources(query)?, move |query, reader| {
        let mut counts = SpanCountsByColumn::new();
        count_source(query, reader, &mut counts)?;
        let mut totals = shared.lock();
        for (column, count) in counts {
            *totals.entry(column).or_default() += count;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(std::mem::take(&mut *totals.lock()))
}

fn count_source(
    query: &LeafQuery,
    reader: &mut SourceReader<'_, '_>,
    counts: &mut SpanCountsByColumn,
) -> Result<(), StorageError> {
    let Some(matching) = query.matching_rows(reader.source())? else {
        return Ok(());
    };
    reader.record_scanned(query);
    match reader {
        SourceReader::Block(rows) => {
            for (weight, matching) in weights::split_by_weight(query, *rows, matching, weights::MAX_DISTINCT_WEIGHTS)? {
                rows.count_present(&matching, &mut || Ok(maybe_yield()?), &mut |column, spans| {
                    *counts.entry(column).or_default() += spans * u64::from(weight);
                })?;
            }
        }
        // Heads are small, so their spans are inspected one by one.
        SourceReader::Head(head, _) => {
            let mut spans = SpanReader::new(&head.batch);
            for (i, row) in matching.iter().enumerate() {
                if i % SPANS_PER_LIMIT_CHECK == 0 {
                    maybe_yield()?;
                }
                let span = spans.span(row as usize)?;
                let weight = query.context.weigh(&span);
                present_columns(&span, &mut |column| {
                    *counts.entry(column).or_default() += u64::from(weight);
                });
            }
        }
    }
    Ok(())
}

/// Number of spans between checks of the query's limits.
const SPANS_PER_LIMIT_CHECK: usize = 1_024;
