//! Groups the spans that remain after conditions on whole traces, column by column, as any other aggregation does. The
//! [trace table](TraceTable) supplies the root and the duration of each trace.

use super::accumulator::GroupAccumulator;
use super::coded::CodedColumn;
use super::columns::{AggregateColumns, ColumnWithValues};
use super::grouping::RowGrouping;
use super::matched_rows::MatchedRows;
use super::prepared::PreparedAggregation;
use super::update::update;
use crate::leaf::filter::{ColumnReuse, RowFilter};
use crate::leaf::query::LeafQuery;
use crate::leaf::summaries::{ColumnarSelector, NeededColumns, SourceSlice, SourceTraces, SpanCondition, TraceTable};
use crate::leaf::weights;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::traces::{SpanFunction, SpanGroupKey, SpanGroupsQuery};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, GroupKey, GroupKeyValue, SpanExpr,
    SpanField, SpanFilter, TraceField,
};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// A span groups query that is compiled for columns.
pub(in crate::leaf) struct TraceAggregation {
    selector: Arc<ColumnarSelector>,
    keys: Vec<TraceGroupKey>,
    /// An aggregation that has only the functions, without group keys.
    functions: PreparedAggregation,
    empty_groups: AggregateGroups,
}

/// A component of the group key.
enum TraceGroupKey {
    Missing,
    Column(GroupKey),
    Root(TraceField),
    Condition(SpanCondition),
}

impl TraceAggregation {
    /// Returns `None` if the query needs no trace-level data, or more than columns can express. Fails on an invalid
    /// regular expression.
    pub(in crate::leaf) fn new(filter: &SpanFilter, query: &SpanGroupsQuery) -> Result<Option<Self>, QueryError> {
        let functions: Option<Vec<AggregateFunction>> = query.functions.iter().map(to_column_function).collect();
        let keys = query.by.iter().map(TraceGroupKey::new).collect::<Result<_, _>>()?;
        let selector = ColumnarSelector::new(filter, &query.stages)?;
        let (Some(functions), Some(keys), true) = (functions, keys, selector.is_exact && query.per_field.is_empty())
        else {
            return Ok(None);
        };
        let by = Vec::new();
        let aggregation = Self {
            selector,
            keys,
            functions: PreparedAggregation::new(&AggregateQuery { by, functions })?,
            empty_groups: query.empty_groups(),
        };
        let uses_traces = aggregation.selector.relates_spans() || aggregation.columns() != NeededColumns::NONE;
        Ok(uses_traces.then_some(aggregation))
    }

    pub(in crate::leaf) fn columns(&self) -> NeededColumns {
        self.selector.columns() | NeededColumns::union(self.keys.iter().map(TraceGroupKey::columns))
    }

    /// See [`ColumnarSelector::needs_only_roots`].
    pub(in crate::leaf) fn needs_only_roots(&self) -> bool {
        self.selector.needs_only_roots() && !self.columns().duration
    }

    /// Groups the spans that the traces of `table` have in `slice`, or else in the time range.
    ///
    /// Returns the table of the traces that still need a full evaluation, and the groups of all others with the number
    /// of bytes reserved for them.
    pub(in crate::leaf) fn group_spans(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        table: &TraceTable,
        slice: Option<Arc<SourceSlice>>,
    ) -> Result<(TraceTable, (AggregateGroups, usize)), StorageError> {
        let idle: Arc<Mutex<Vec<GroupAccumulator>>> = Arc::default();
        // A span that was stored under two epochs is in two sources. Like a plain aggregate, one by roots
        // counts it twice. All others count it once, so they must see both sources.
        let split = (self.columns().duration && !self.selector.relates_spans()).then(|| table.split_traces());
        let decidable = split
            .as_ref()
            .map_or_else(|| table.clone(), |split| table.without(split));
        let shared = (self.clone(), idle.clone());
        let (mut undecided, _) = (self.selector).select(query, &decidable, slice, move |query, selected| {
            let (aggregation, idle) = &shared;
            let accumulator = idle.lock().pop();
            let mut accumulator = accumulator.unwrap_or_else(|| aggregation.new_accumulator());
            selected.source.read(query, |source| {
                aggregation.add_source(query, source, selected.traces, selected.rows, &mut accumulator)
            })?;
            idle.lock().push(accumulator);
            Ok(())
        })?;
        if let Some(split) = &split {
            undecided.union(split);
        }
        let mut total = self.new_accumulator();
        let accumulators = std::mem::take(&mut *idle.lock());
        accumulators.into_iter().try_for_each(|other| total.merge(other))?;
        total.update_reservation(&query.context)?;
        Ok((table.restricted_to(&undecided), total.into_groups()))
    }

    fn new_accumulator(&self) -> GroupAccumulator {
        GroupAccumulator::with_groups(self.empty_groups.clone(), self.functions.query.new_states())
    }

    /// Adds the `matching` rows of a source that start in the time range.
    fn add_source(
        &self,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        traces: SourceTraces<'_>,
        mut matching: RowSet,
        accumulator: &mut GroupAccumulator,
    ) -> Result<(), StorageError> {
        let in_range =
            RowFilter::compile(&SpanFilter::All)?.select(source, query.tenant(), &[query.start_time_bound()])?;
        let Some(in_range) = in_range else { return Ok(()) };
        matching.intersect(&in_range);
        for (weight, rows) in weights::split_for_grouping(query, source, matching)? {
            accumulator.add_scaled(weight, |accumulator| self.add_rows(source, traces, &rows, accumulator))?;
        }
        Ok(accumulator.update_reservation(&query.context)?)
    }

    /// Adds each row once, ignoring weights.
    fn add_rows(
        &self,
        source: &mut dyn RowSource,
        traces: SourceTraces<'_>,
        rows: &RowSet,
        accumulator: &mut GroupAccumulator,
    ) -> Result<(), StorageError> {
        let matched = MatchedRows::new(rows);
        let keys = self.keys.iter().map(|key| key.encode(source, traces, &matched));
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

impl TraceGroupKey {
    fn new(SpanGroupKey { expr, bucket }: &SpanGroupKey) -> Result<Option<Self>, QueryError> {
        Ok(match (expr, *bucket) {
            (SpanExpr::Column(column @ (Column::Field(_) | Column::Attr { .. })), bucket) => {
                let column = column.clone();
                Some(Self::Column(GroupKey { column, bucket }))
            }
            (SpanExpr::Value(AttrValue::Empty), None) => Some(Self::Missing),
            (SpanExpr::Trace(field), None) => field.root_column().map(|_| Self::Root(*field)),
            (SpanExpr::Holds(filter), None) => SpanCondition::exact(filter)?.map(Self::Condition),
            _ => None,
        })
    }

    fn columns(&self) -> NeededColumns {
        match self {
            Self::Missing | Self::Column(_) => NeededColumns::NONE,
            Self::Root(field) => NeededColumns::union(NeededColumns::for_field(*field)),
            Self::Condition(condition) => condition.columns(),
        }
    }

    fn encode(
        &self,
        source: &mut dyn RowSource,
        traces: SourceTraces<'_>,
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
            Self::Root(field) => encode_root_field(*field, traces, matched),
            Self::Condition(condition) => {
                CodedColumn::from_row_set(&condition.narrow(source, traces, matched.rows.clone())?, matched)
            }
        })
    }
}

/// Encodes a field of the root for each matched row.
fn encode_root_field(field: TraceField, traces: SourceTraces<'_>, matched: &MatchedRows<'_>) -> CodedColumn {
    let mut coded = CodedColumn::without_values(matched.len);
    let mut text = String::new();
    // Use any attribute column: as for all computed values, empty strings count as values.
    let column = Column::span("");
    let mut codes_by_value: HashMap<Vec<u8>, u32> = HashMap::new();
    let mut code_of_trace = traces.columns.memoized(field, |trace| {
        let mut bytes = Vec::new();
        GroupKeyValue::from_value(&column, &trace.trace_field(field).unwrap_or_default(), &mut text).write(&mut bytes);
        *codes_by_value.entry(bytes).or_insert_with_key(|bytes| {
            coded.values.push(bytes);
            coded.values.len() as u32 - 1
        })
    });
    for part in traces.parts {
        let row_codes = coded.codes.get_mut(matched.positions(&part.rows)).unwrap_or_default();
        if !row_codes.is_empty() {
            row_codes.fill(code_of_trace(part.trace));
        }
    }
    drop(code_of_trace);
    coded
}
