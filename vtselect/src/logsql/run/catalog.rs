//! Executes `field_names` and `facets` over all fields. Storage counts the columns that spans have, and the values of
//! each column, so no whole span has to be read unless spans have very many fields.

use common_plan::query::states::State;
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, QueryPlan, QueryResult, QueryShape,
};
use std::collections::BTreeMap;

use super::LogsqlEngine;
use super::engine::PlanAnnotations;
use vtselect_logsql::ast::Pipe;
use vtselect_logsql::ast::pipes::{FacetsPipe, FieldNamesPipe};
use vtselect_logsql::exec::pipes::{CountedTuples, FacetsBuilder, field_name_rows};
use vtselect_logsql::exec::{ArcStr, ExecContext, ExecError, RowBlockSink, RowDemand};
use vtselect_logsql::fields::{MESSAGE, STATUS_CODE, STREAM, STREAM_ID, StreamNameCache, TIME, column_name};
use vtselect_logsql::plan::{AggregatePushdown, start_time_column};

/// Maximum number of functions in one aggregate query.
const MAX_FUNCTIONS_PER_QUERY: usize = 256;

/// Counting a value of a whole span costs as much as scanning this many values of a column in storage.
const SCANNED_VALUES_PER_ROW_VALUE: u128 = 256;

/// By default, a block has columns for this many attributes, and stores the others together.
const ATTRIBUTES_WITH_OWN_COLUMNS: usize = 1_024;

impl LogsqlEngine {
    /// Emits the name of every field with the number of spans that have a value for it.
    pub(super) fn field_names(
        &self,
        plan: QueryPlan,
        pipe: &FieldNamesPipe,
        push: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        let columns = self.count_columns(&plan)?;
        let named = columns.iter().map(|(column, hits)| (column_name(column).into(), *hits));
        let mut hits: BTreeMap<ArcStr, u64> = named.collect();
        // Every span has these fields, just as it has a trace id.
        let spans = hits.get("trace_id").copied().unwrap_or_default();
        if spans > 0 {
            hits.extend([TIME, STREAM, STREAM_ID, MESSAGE, STATUS_CODE].map(|name| (name.into(), spans)));
        }
        push(field_name_rows(pipe, hits)).map(drop)
    }

    /// Emits the most frequent values of every field that does not have too many distinct values.
    pub(super) fn facets(
        &self,
        plan: QueryPlan,
        pipe: &FacetsPipe,
        context: &ExecContext,
        push: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        let spans_by_column = self.count_columns(&plan)?;
        if are_whole_spans_cheaper(&spans_by_column) {
            return self.count_over_rows(plan, &Pipe::Facets(*pipe), context, push);
        }
        let columns: Vec<Column> = spans_by_column.into_keys().collect();
        let max_values = pipe.max_values_per_field;
        let count_distinct = |column: &Column| AggregateFunction {
            kind: FunctionKind::CountUniq {
                limit: max_values.saturating_add(1),
            },
            columns: vec![column.clone()],
            condition: None,
        };
        let states = self.aggregate_columns(&plan, &columns, count_distinct)?;
        let is_within_limit =
            |state: &State| matches!(state, State::Uniq(uniq) if (1..=max_values).contains(&uniq.count()));
        let counted = columns.iter().zip(states).filter(|(_, state)| is_within_limit(state));
        let mut fields: Vec<String> = counted.map(|(column, _)| column_name(column)).collect();
        let start = column_name(&start_time_column());
        if fields.contains(&start) {
            fields.push(TIME.to_owned());
        }
        fields.extend([STREAM, STREAM_ID, MESSAGE, STATUS_CODE].map(str::to_owned));
        fields.sort_unstable();
        fields.dedup();
        let mut facets = FacetsBuilder::new(pipe, context);
        for field in fields {
            let Some(grouping) = AggregatePushdown::count_by(std::slice::from_ref(&field)) else {
                continue;
            };
            let plan = QueryPlan {
                shape: QueryShape::Aggregate(grouping.query.clone()),
                ..plan.clone()
            };
            let (groups, _account) = self.fetch_groups(plan, PlanAnnotations::default())?;
            let mut streams = StreamNameCache::new(self.tenant());
            let mut counted = grouping.with_counts(groups, &mut streams);
            facets.add(&counted.all_rows(), counted.counts())?;
        }
        push(facets.into_rows()).map(drop)
    }

    /// Returns the columns that the matching spans have, each with its number of spans.
    fn count_columns(&self, plan: &QueryPlan) -> Result<BTreeMap<Column, u64>, ExecError> {
        let plan = QueryPlan {
            shape: QueryShape::Columns,
            ..plan.clone()
        };
        let mut merged = QueryResult::empty_for(&plan);
        self.for_each_part(plan, PlanAnnotations::default(), &mut |part| {
            merged.merge(part);
            Ok(RowDemand::More)
        })?;
        match merged {
            QueryResult::Columns { spans, .. } => Ok(spans),
            _ => Ok(BTreeMap::new()),
        }
    }

    /// Computes one function per column over all matching spans, and returns the states.
    fn aggregate_columns(
        &self,
        plan: &QueryPlan,
        columns: &[Column],
        function: impl Fn(&Column) -> AggregateFunction,
    ) -> Result<Vec<State>, ExecError> {
        let mut states = Vec::with_capacity(columns.len());
        for columns in columns.chunks(MAX_FUNCTIONS_PER_QUERY) {
            let query = AggregateQuery {
                by: Vec::<GroupKey>::new(),
                functions: columns.iter().map(&function).collect(),
            };
            let plan = QueryPlan {
                shape: QueryShape::Aggregate(query),
                ..plan.clone()
            };
            let (groups, _account) = self.fetch_groups(plan, PlanAnnotations::default())?;
            states.extend(groups.group_states(0));
        }
        Ok(states)
    }
}

/// True if reading the spans once costs less than reading their columns one by one. Each index of an event or link is
/// a column, but storage reads all indexes to find one. So that cost grows with the square of the events per span.
fn are_whole_spans_cheaper(spans_by_column: &BTreeMap<Column, u64>) -> bool {
    let (mut indexed_columns, mut indexed_values) = (0_u128, 0_u128);
    let (mut other_columns, mut other_values) = (0_usize, 0_u128);
    for (column, spans) in spans_by_column {
        if matches!(column, Column::Event { .. } | Column::Link { .. }) {
            indexed_columns += 1;
            indexed_values += u128::from(*spans);
        } else {
            other_columns += 1;
            other_values += u128::from(*spans);
        }
    }
    let spans = u128::from(spans_by_column.values().copied().max().unwrap_or_default());
    let shared_columns = other_columns.saturating_sub(ATTRIBUTES_WITH_OWN_COLUMNS) as u128;
    let scanned_values =
        spans_by_column.len() as u128 * spans + indexed_columns * indexed_values + shared_columns * other_values;
    scanned_values > SCANNED_VALUES_PER_ROW_VALUE * (indexed_values + other_values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::EventField;

    /// Returns the columns of `spans` spans with `attributes` each, of which `with_events` have `events`.
    fn columns(spans: u64, attributes: u32, with_events: u64, events: u32) -> BTreeMap<Column, u64> {
        let event = |index| Column::Event {
            field: EventField::Name,
            index: Some(index),
        };
        let attributes = (0..attributes).map(|number| (Column::span(format!("key{number}")), spans));
        let events = (0..events).map(|index| (event(index), with_events));
        attributes.chain(events).collect()
    }

    #[test]
    fn whole_spans_are_read_only_if_their_columns_would_be_read_many_times() {
        assert!(!are_whole_spans_cheaper(&BTreeMap::new()));
        assert!(!are_whole_spans_cheaper(&columns(1_000, 500, 1_000, 100)));
        assert!(are_whole_spans_cheaper(&columns(1_000, 20, 1_000, 500)));
        assert!(are_whole_spans_cheaper(&columns(1_000, 2_000, 0, 0)));
        assert!(
            !are_whole_spans_cheaper(&columns(1_000_000_000, 20, 10, 500)),
            "a few large spans do not justify reading all"
        );
    }
}
