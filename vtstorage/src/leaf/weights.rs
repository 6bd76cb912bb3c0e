//! Rows that stand for several spans ([`common::span::weight`]). A source has few different weights: the rows of each are counted as
//! any others are, and what comes of it is scaled. So a source without weights costs one look at its list of columns.

#[cfg(test)]
mod tests;

use super::query::Query;
use super::sources;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, RowSet, RowSource, Values};
use common::contract::QueryError;
use common::query::Shape;
use common::span::weight;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Divides rows that are going to be counted by their weights. No part is empty.
pub(super) fn divide(
    query: &Query,
    source: &mut dyn RowSource,
    mut rows: RowSet,
) -> Result<Vec<(u32, RowSet)>, StorageError> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let mut parts: BTreeMap<u32, RowSet> = BTreeMap::new();
    for (row, weight) in above_one(source, &rows)? {
        parts
            .entry(weight)
            .or_insert_with(|| RowSet::empty(rows.rows()))
            .insert(row);
    }
    query.context.thinned().set_if(!parts.is_empty());
    parts.values().for_each(|part| rows.subtract(part));
    let single = (!rows.is_empty()).then_some((1, rows));
    Ok(single.into_iter().chain(parts).collect())
}

/// The same for groups. Those [of one trace](common::query::AggregateQuery::is_by_trace) have each row once.
pub(super) fn divide_for_groups(
    query: &Query,
    source: &mut dyn RowSource,
    rows: RowSet,
) -> Result<Vec<(u32, RowSet)>, StorageError> {
    match is_by_trace(&query.plan.shape) && !rows.is_empty() {
        true => Ok(vec![(1, rows)]),
        false => divide(query, source, rows),
    }
}

fn is_by_trace(shape: &Shape) -> bool {
    match shape {
        Shape::Aggregate(groups) => groups.is_by_trace(),
        Shape::SpanGroups(groups) => groups.is_by_trace(),
        _ => false,
    }
}

/// Marks a query that counts within a thinned day. It is no proof of exact numbers that no span with a weight matches: the sample may
/// have missed them all, or the rules keep no sample.
pub(super) fn mark_thinned_days(query: &Query) {
    let is_counted = match &query.plan.shape {
        Shape::Usage(_) => false,
        shape if is_by_trace(shape) || matches!(shape, Shape::Rows(_)) => query.context.counts_rows(),
        shape => may_be_counted(shape),
    };
    let is_thinned = is_counted && query.view.has_thinned_days(query.plan.range);
    query.context.thinned().set_if(is_thinned);
}

/// Those of the wanted rows that stand for others, ascending, each with its weight.
pub(super) fn above_one(source: &mut dyn RowSource, want: &RowSet) -> Result<Vec<(u32, u32)>, StorageError> {
    if !source.has_weights() {
        return Ok(Vec::new());
    }
    let Some(Loaded { rows, values }) = source.load(&weight::column(), want)? else {
        return Ok(Vec::new());
    };
    let weight = |at: usize| match &values {
        Values::Mixed(values) => weight::of_value(values.get(at)),
        values => values.int(at).map_or(1, weight::of_int),
    };
    let all = rows.row_numbers(values.len()).enumerate();
    let wanted = all
        .filter(|(_, row)| want.contains(*row))
        .map(|(at, row)| (row, weight(at)));
    Ok(wanted.filter(|(_, weight)| *weight > 1).collect())
}

/// Fails if who asks knows no weights, and would get spans that have some for counting them.
pub(super) fn check_asker(query: &Arc<Query>) -> Result<(), StorageError> {
    if !query.context.are_weights_forbidden() || !may_be_counted(&query.plan.shape) {
        return Ok(());
    }
    sources::for_each(query, sources::within(query)?, |query, reader| {
        let source = reader.source();
        if source.has_weights()
            && let Some(matching) = query.filter.select(source, query.tenant(), &[query.range()])?
            && !above_one(source, &matching)?.is_empty()
        {
            return Err(QueryError::Invalid(UPGRADE.to_owned()).into());
        }
        Ok(ControlFlow::Continue(()))
    })
}

const UPGRADE: &str = "some of these spans are in a downsampled partition and have sampling weights, which this \
    release of vtselect does not support: upgrade vtselect, or query a later time range";

fn may_be_counted(shape: &Shape) -> bool {
    match shape {
        // While spans are moved, vtselect asks for all traces and groups their spans itself.
        Shape::Ranking { limit, .. } | Shape::Search { limit, .. } => *limit == usize::MAX,
        shape => !shape.is_for_browsing(),
    }
}
