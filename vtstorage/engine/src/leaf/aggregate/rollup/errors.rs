//! Rollups of failed spans by the pattern of their error. They are separate from those of all spans, where untidy
//! messages would cost a service its span names.

use super::durations::BucketRange;
use super::plan::{CellFunction, KeyPart, MatchedSeries, RollupPlan};
use super::spans::{self, COMMON_DIMENSIONS, SpanSeries};
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::LeafQuery;
use common_model::time::UnixNanos;
use common_plan::query::derived::{ErrorColumn, exception_type_column, failed_filter};
use common_plan::query::parts::TimeRanges;
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, GroupKeyValue, SpanField, SpanFilter, eval,
};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use vtstorage_format::rollup::{Projection, RollupBuilder, RollupKind, SeriesKey};
use vtstorage_format::rows::{RowSet, RowSource};

/// Plans may filter by this many of the [`dimensions`].
const FILTER_DIMENSIONS: usize = COMMON_DIMENSIONS + 1;

fn dimensions() -> Vec<Column> {
    let mut all = spans::dimensions(&[]);
    all.truncate(COMMON_DIMENSIONS);
    all.extend([
        Column::Field(SpanField::Name),
        exception_type_column(),
        ErrorColumn::Pattern.column(),
    ]);
    all
}

/// Returns the columns that a cell summarizes in place of durations.
fn measures() -> [Column; 2] {
    [Column::Field(SpanField::Start), ErrorColumn::Hash.column()]
}

/// Returns the plan for an aggregation of failed spans, or `None` if these rollups cannot answer it.
pub(in crate::leaf::aggregate) fn plan_for_errors(
    query: &LeafQuery,
    aggregation: &AggregateQuery,
) -> Option<RollupPlan> {
    let filter = &query.plan.filter;
    let dimensions = selects_only_failures(filter).then(dimensions)?;
    if !spans::depends_only_on(filter, &dimensions[..FILTER_DIMENSIONS]) {
        return None;
    }
    let mut keys = Vec::new();
    let mut series_keys = Vec::new();
    for key in &aggregation.by {
        if let Some(index) = dimensions.iter().position(|column| *column == key.column) {
            series_keys.push((key.clone(), index));
            keys.push(KeyPart::Series);
        } else {
            keys.push(KeyPart::time_bucket(key)?);
        }
    }
    let compiled = filter.compile().ok()?;
    let function_count = aggregation.functions.len();
    let context = query.context.clone();
    let match_series = move |key: SeriesKey<'_>| {
        let series = SpanSeries::from_key(key)?;
        let matched = MatchedSeries {
            key_values: series_keys
                .iter()
                .map(|(key, index)| key_value(key, &series, *index))
                .collect(),
            is_included: vec![true; function_count],
            weight: series.weight(&context),
        };
        eval::matches(&compiled, &series.representative(&dimensions)).then_some(matched)
    };
    Some(RollupPlan {
        kind: RollupKind::Errors,
        projection: Projection::Operations,
        keys,
        functions: aggregation.functions.iter().map(cell_function).collect::<Option<_>>()?,
        durations: BucketRange::ALL,
        hidden_starts: TimeRanges::default(),
        match_series: Box::new(match_series),
        may_match_folded: spans::folded_series_test(filter)?,
    })
}

fn selects_only_failures(filter: &SpanFilter) -> bool {
    match filter {
        SpanFilter::And(filters) => filters.iter().any(selects_only_failures),
        other => *other == failed_filter(),
    }
}

fn key_value(key: &GroupKey, series: &SpanSeries, dimension: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    match series.values.get(dimension).and_then(Option::as_ref) {
        Some(value) => key.write(
            GroupKeyValue::from_value(&key.column, value, &mut String::new()),
            &mut bytes,
        ),
        None => key.write(GroupKeyValue::Missing, &mut bytes),
    }
    bytes
}

fn cell_function(function: &AggregateFunction) -> Option<CellFunction> {
    let measure = |column: &Column| measures().iter().position(|measure| measure == column);
    match (&function.kind, function.columns.as_slice(), &function.condition) {
        (FunctionKind::Count, [], None) => Some(CellFunction::Count(0, BucketRange::ALL)),
        (FunctionKind::Min, [column], None) => measure(column).map(CellFunction::Min),
        (FunctionKind::Max, [column], None) => measure(column).map(CellFunction::Max),
        _ => None,
    }
}

/// Adds the failed spans of `blocks` that `query` sees.
pub(super) fn add_blocks(
    query: &LeafQuery,
    blocks: &[Arc<StoredBlock>],
    builder: &mut RollupBuilder<2>,
) -> Result<(), StorageError> {
    let failed = RowFilter::compile(&failed_filter())?;
    for block in blocks {
        if builder.is_abandoned() {
            break;
        }
        query.read_block_with(block, CachePolicy::NoFill, |source| {
            match failed.select(source, query.tenant(), &[])? {
                Some(rows) if !rows.is_empty() => add_rows(query, source, &rows, builder),
                _ => Ok(()),
            }
        })?;
    }
    Ok(())
}

fn add_rows(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    rows: &RowSet,
    builder: &mut RollupBuilder<2>,
) -> Result<(), StorageError> {
    let matched = MatchedRows::new(rows);
    let [starts, hashes] = measures().map(|column| spans::load_numbers(source, &column, &matched));
    // No plan filters these series by their duration.
    let durations = vec![0; matched.len];
    let series = spans::series_numbers(query, source, &matched, &dimensions(), &durations, builder)?;
    for ((series, start), hash) in series.into_iter().zip(starts?).zip(hashes?) {
        builder.add(series, UnixNanos(start), [start, hash], None);
    }
    Ok(())
}
