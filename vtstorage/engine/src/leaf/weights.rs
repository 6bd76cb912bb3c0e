//! Handles rows that represent several spans through a sampling weight ([`common_model::span::weight`]). A source has
//! few distinct weights, so the rows of each weight are counted like any other rows and the result is scaled. A source
//! without weights costs only one check of its column list.

#[cfg(test)]
mod tests;

use super::query::LeafQuery;
use super::scan;
use common_model::span::weight;
use common_plan::contract::QueryError;
use common_plan::query::Column;
use common_plan::query::QueryShape;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

/// Partitions the rows to be counted by their weight. No returned set is empty.
pub(super) fn split_by_weight(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    mut rows: RowSet,
) -> Result<Vec<(u32, RowSet)>, StorageError> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let mut parts: BTreeMap<u32, RowSet> = BTreeMap::new();
    for (row, weight) in weighted_rows(source, &rows)? {
        parts
            .entry(weight)
            .or_insert_with(|| RowSet::empty(rows.row_count()))
            .insert(row);
    }
    query.context.downsampled().set_if(!parts.is_empty());
    parts.values().for_each(|part| rows.subtract(part));
    let unweighted = (!rows.is_empty()).then_some((1, rows));
    Ok(unweighted.into_iter().chain(parts).collect())
}

/// Like `split_by_weight`, for grouping. Groups [within one trace](common_plan::query::AggregateQuery::groups_by_trace)
/// count each row once.
pub(super) fn split_for_grouping(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    rows: RowSet,
) -> Result<Vec<(u32, RowSet)>, StorageError> {
    if is_by_trace(&query.plan.shape) && !rows.is_empty() {
        Ok(vec![(1, rows)])
    } else {
        split_by_weight(query, source, rows)
    }
}

fn is_by_trace(shape: &QueryShape) -> bool {
    match shape {
        QueryShape::Aggregate(groups) => groups.groups_by_trace(),
        QueryShape::SpanGroups(groups) => groups.groups_by_trace(),
        _ => false,
    }
}

/// Flags the result as an estimate if the query counts spans in a downsampled partition. The numbers may be inexact
/// even if no weighted span matches: the sample may have missed all matching spans, or the retention rules may keep no
/// sample.
pub(super) fn flag_downsampled_range(query: &LeafQuery) {
    let counts_spans = match &query.plan.shape {
        QueryShape::Usage(_) => false,
        shape if is_by_trace(shape) || matches!(shape, QueryShape::Rows(_)) => query.context.counts_rows(),
        shape => may_be_counted(shape),
    };
    let is_estimate = counts_spans && query.view.has_downsampled_days(query.plan.range);
    query.context.downsampled().set_if(is_estimate);
}

/// Returns those of `selected` that have a weight above 1, in ascending order, each with its weight.
pub(super) fn weighted_rows(source: &mut dyn RowSource, selected: &RowSet) -> Result<Vec<(u32, u32)>, StorageError> {
    if !source.has_weights() {
        return Ok(Vec::new());
    }
    let Some(LoadedColumn { rows, values }) = source.load(&Column::weight(), selected)? else {
        return Ok(Vec::new());
    };
    let weight = |index: usize| match &values {
        LoadedValues::Mixed(values) => weight::from_value(values.get(index)),
        values => values.int(index).map_or(1, weight::from_int),
    };
    let loaded_rows = rows.row_numbers(values.len()).enumerate();
    let weighted = loaded_rows
        .filter(|(_, row)| selected.contains(*row))
        .map(|(index, row)| (row, weight(index)));
    Ok(weighted.filter(|(_, weight)| *weight > 1).collect())
}

/// Fails if the requesting node does not support weights and would receive weighted spans to count.
pub(super) fn check_client_supports_weights(query: &Arc<LeafQuery>) -> Result<(), StorageError> {
    if !query.context.are_weights_forbidden() || !may_be_counted(&query.plan.shape) {
        return Ok(());
    }
    scan::for_each(query, scan::candidate_sources(query)?, |query, reader| {
        let source = reader.source();
        if source.has_weights()
            && let Some(matching) = query
                .filter
                .select(source, query.tenant(), &[query.start_time_bound()])?
            && !weighted_rows(source, &matching)?.is_empty()
        {
            return Err(QueryError::Invalid(WEIGHTS_UNSUPPORTED_MESSAGE.to_owned()).into());
        }
        Ok(ControlFlow::Continue(()))
    })
}

const WEIGHTS_UNSUPPORTED_MESSAGE: &str = "some of these spans are in a downsampled partition and have sampling weights, which this \
    release of vtselect does not support: upgrade vtselect, or query a later time range";

fn may_be_counted(shape: &QueryShape) -> bool {
    match shape {
        // During rebalancing, vtselect requests all traces and groups their spans itself.
        QueryShape::Ranking { limit, .. } | QueryShape::Search { limit, .. } => *limit == usize::MAX,
        shape => !shape.is_interactive(),
    }
}
