//! Groups spans when the only trace-level fields in the query are the name and service of the root span. No trace is
//! evaluated as a whole. Instead, `roots` first finds the root of each trace, and then spans are filtered (`condition`)
//! and grouped column by column, as in any other aggregation.

mod condition;
mod roots;

use self::condition::RootedCondition;
use self::roots::{SourceRoots, TraceRoots};
use super::accumulator::GroupAccumulator;
use super::coded::CodedColumn;
use super::columns::{AggregateColumns, ColumnWithValues};
use super::grouping::RowGrouping;
use super::matched_rows::MatchedRows;
use super::prepared::PreparedAggregation;
use super::update::update;
use crate::leaf::filter::ColumnReuse;
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use crate::leaf::summaries::TraceWindow;
use crate::leaf::{scan, weights};
use common_model::ids::TraceId;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::traces::{SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanSelector, SpanSetStage};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, GroupKey, SpanExpr, SpanField,
    SpanFilter, TraceField,
};
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// A compiled aggregation whose only trace-level fields are those of the root span.
pub(in crate::leaf) struct RootedAggregation {
    condition: RootedCondition,
    keys: Vec<RootedGroupKey>,
    /// An aggregation that has only the functions, without group keys.
    functions: PreparedAggregation,
    empty_groups: AggregateGroups,
}

/// A component of the group key.
enum RootedGroupKey {
    Missing,
    Column(GroupKey),
    Root(TraceField),
    Condition(RootedCondition),
}

impl RootedAggregation {
    /// Returns `None` if the query uses no root field, or if it needs more of the trace than the root. Fails on an
    /// invalid regular expression.
    pub(in crate::leaf) fn new(filter: &SpanFilter, query: &SpanGroupsQuery) -> Result<Option<Self>, QueryError> {
        let functions: Option<Vec<AggregateFunction>> = query.functions.iter().map(to_column_function).collect();
        let (Some(filter), Some(functions)) = (combined_filter(filter, &query.stages), functions) else {
            return Ok(None);
        };
        if !query.per_field.is_empty() || !(filter.needs_trace() || query.by.iter().any(|key| key.expr.needs_trace())) {
            return Ok(None);
        }
        let keys = query.by.iter().map(RootedGroupKey::new).collect::<Result<_, _>>()?;
        let (Some(condition), Some(keys)) = (RootedCondition::new(&filter)?, keys) else {
            return Ok(None);
        };
        let by = Vec::new();
        Ok(Some(Self {
            condition,
            keys,
            functions: PreparedAggregation::new(&AggregateQuery { by, functions })?,
            empty_groups: query.empty_groups(),
        }))
    }

    fn new_accumulator(&self) -> GroupAccumulator {
        GroupAccumulator::with_groups(self.empty_groups.clone(), self.functions.query.new_states())
    }

    /// Adds the matching rows of a source.
    fn add_source(
        &self,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        roots: &TraceRoots,
        accumulator: &mut GroupAccumulator,
    ) -> Result<(), StorageError> {
        let Some(candidates) = query
            .filter
            .select(source, query.tenant(), &[query.start_time_bound()])?
        else {
            return Ok(());
        };
        let roots = roots.for_source(source, query.tenant(), &candidates)?;
        let matching = self
            .condition
            .narrow(source, &roots, roots.rows_where(candidates, |_| true))?;
        for (weight, rows) in weights::split_for_grouping(query, source, matching)? {
            accumulator.add_scaled(weight, |accumulator| self.add_rows(source, &roots, &rows, accumulator))?;
        }
        Ok(accumulator.update_reservation(&query.context)?)
    }

    /// Adds each row once, ignoring weights.
    fn add_rows(
        &self,
        source: &mut dyn RowSource,
        roots: &SourceRoots,
        rows: &RowSet,
        accumulator: &mut GroupAccumulator,
    ) -> Result<(), StorageError> {
        let matched = MatchedRows::new(rows);
        let keys = self.keys.iter().map(|key| key.encode(source, roots, &matched));
        let grouping = RowGrouping::from_keys(keys.collect::<Result<_, _>>()?, matched.len);
        let group_indexes = accumulator.get_or_insert_groups(&grouping);
        let aggregation = &self.functions;
        let mut columns = AggregateColumns::new(&aggregation.columns, ColumnReuse::new(&aggregation.columns), &matched);
        for (function_index, function) in aggregation.functions.iter().enumerate() {
            function
                .columns
                .iter()
                .try_for_each(|column| columns.load(source, *column))?;
            update(
                function,
                &columns,
                &grouping,
                None,
                &mut accumulator.states(function_index, &group_indexes),
            );
        }
        accumulator.record_added_spans(matched.len);
        Ok(())
    }
}

/// Groups the spans of `traces` that are in `counted_sources`. `traces` may contain duplicates. Most of their roots
/// are in `window`.
///
/// Returns the traces that still need a full evaluation because several of their spans have no parent, and the groups
/// of all other traces with the number of bytes reserved for them.
pub(in crate::leaf) fn group_spans(
    query: &Arc<LeafQuery>,
    aggregation: &Arc<RootedAggregation>,
    traces: &[TraceId],
    counted_sources: Vec<ScanSource>,
    window: TraceWindow,
) -> Result<(Vec<TraceId>, (AggregateGroups, usize)), StorageError> {
    let mut total = aggregation.new_accumulator();
    let roots = TraceRoots::find(query, traces, window)?;
    let idle: Arc<Mutex<Vec<GroupAccumulator>>> = Arc::default();
    let aggregation = aggregation.clone();
    let shared_roots = roots.clone();
    let accumulators = idle.clone();
    scan::for_each(query, counted_sources, move |query, reader| {
        let accumulator = idle.lock().pop();
        let mut accumulator = accumulator.unwrap_or_else(|| aggregation.new_accumulator());
        let result = aggregation.add_source(query, reader.source(), &shared_roots, &mut accumulator);
        // Put the accumulator back even if the block is corrupt, because the query may continue without that block.
        idle.lock().push(accumulator);
        result.map(ControlFlow::Continue)
    })?;
    let accumulators = std::mem::take(&mut *accumulators.lock());
    accumulators.into_iter().try_for_each(|other| total.merge(other))?;
    total.update_reservation(&query.context)?;
    Ok((roots.ambiguous_traces(), total.into_groups()))
}

/// Returns one filter for the spans that remain after all stages, or `None` if that depends on other spans of their
/// span set.
fn combined_filter(first: &SpanFilter, stages: &[SpanSetStage]) -> Option<SpanFilter> {
    stages.iter().try_fold(first.clone(), |combined, stage| match stage {
        SpanSetStage::Select(SpanSelector::Spans(filter)) => Some(combined.and(filter.clone())),
        SpanSetStage::GroupBy { .. } | SpanSetStage::Merge => Some(combined),
        SpanSetStage::Select(_) | SpanSetStage::Where { .. } => None,
    })
}

/// Converts a span function to the equivalent column aggregate. Column aggregates also parse numbers from strings, so
/// only counts and functions of the duration are equivalent.
fn to_column_function(SpanFunction { kind, input: argument }: &SpanFunction) -> Option<AggregateFunction> {
    let columns = match (kind, argument) {
        (FunctionKind::Count, None) => Vec::new(),
        (_, Some(SpanExpr::Column(duration @ Column::Field(SpanField::Duration)))) => vec![duration.clone()],
        _ => return None,
    };
    Some(AggregateFunction {
        kind: kind.clone(),
        columns,
        condition: None,
    })
}

impl RootedGroupKey {
    fn new(SpanGroupKey { expr, bucket }: &SpanGroupKey) -> Result<Option<Self>, QueryError> {
        Ok(match (expr, *bucket) {
            (SpanExpr::Column(column @ (Column::Field(_) | Column::Attr { .. })), bucket) => {
                let column = column.clone();
                Some(Self::Column(GroupKey { column, bucket }))
            }
            (SpanExpr::Value(AttrValue::Empty), None) => Some(Self::Missing),
            (SpanExpr::Trace(field), None) => field.root_column().map(|_| Self::Root(*field)),
            (SpanExpr::Holds(filter), None) => RootedCondition::new(filter)?.map(Self::Condition),
            _ => None,
        })
    }

    fn encode(
        &self,
        source: &mut dyn RowSource,
        roots: &SourceRoots,
        matched: &MatchedRows<'_>,
    ) -> Result<CodedColumn, StorageError> {
        Ok(match self {
            Self::Missing => CodedColumn::without_values(matched.len),
            Self::Column(key) => {
                let loaded = source.load(&key.column, matched.rows)?;
                let column = &key.column;
                let loaded = loaded.as_ref();
                CodedColumn::from_key(key, ColumnWithValues { column, loaded }, matched)
            }
            Self::Root(field) => roots.encode_field(*field, matched),
            Self::Condition(condition) => {
                CodedColumn::from_row_set(&condition.narrow(source, roots, matched.rows.clone())?, matched)
            }
        })
    }
}
