//! Groups of the spans that conditions on whole traces leave over, with numbers of them: what [`AggregateQuery`] and
//! [`DifferencesQuery`] do for single spans.
//!
//! [`AggregateQuery`]: crate::query::AggregateQuery

use super::judge::{Judge, SpanCells};
use super::table::TraceSpans;
use super::{Stage, SummariesQuery, TraceProgram};
use crate::contract::{QueryError, ThinnedMark};
use crate::query::eval::{ColumnValue, CompiledExpr};
use crate::query::scalar::Bucket;
use crate::query::states::{State, StateMut};
use crate::query::{
    Column, DifferencesQuery, Expr, FieldValues, Filter, FunctionKind, GroupKey, Groups, KeyValue, Order, SpanField,
    any_result, first_result,
};
use crate::span::{Trace, weight};
use crate::time::{TimeRange, UnixNanos};
use crate::value::AttrValue;
use serde::{Deserialize, Serialize};
use std::convert::Infallible;

/// Groups the spans that are left in any set, each once, and that start within the plan's time range.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SpanGroupsQuery {
    pub stages: Vec<Stage>,
    /// No key: one group of all spans, there even if there are none.
    pub by: Vec<SpanKey>,
    pub functions: Vec<SpanFunction>,
    /// Where some are given, spans are grouped by each of these fields apart. Keys then begin with the field and its value, as those of
    /// a [`DifferencesQuery`] do; spans without a value do not count
    pub of_each: Vec<FieldValues>,
}

/// One part of a group's key.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SpanKey {
    pub of: Expr,
    pub bucket: Option<Bucket>,
}

/// A statistics function over the spans of a group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SpanFunction {
    /// `Count`, `Sum`, `Min`, `Max` or `Quantile`
    pub kind: FunctionKind,
    /// The number that is computed with. Spans without one do not count; without an expression, all do
    pub of: Option<Expr>,
}

/// A [`SpanGroupsQuery`] made ready.
#[derive(Clone, Debug)]
pub struct SpanGrouping {
    program: TraceProgram,
    by: Vec<(CompiledExpr, GroupKey)>,
    functions: Vec<Option<CompiledExpr>>,
    fresh: Vec<State>,
    of_each: Vec<Field>,
    /// The place of the weights among the columns of the program; `None` where each span counts once
    weights: Option<usize>,
}

/// A field by which spans are grouped.
#[derive(Clone, Debug)]
struct Field {
    /// How keys begin
    name: Vec<u8>,
    column: Column,
    /// The column's place among those of the program; `None` for what each span has at hand
    place: Option<usize>,
    /// As [`FieldValues::values`]
    told_apart: Vec<Vec<u8>>,
}

impl SpanGroupsQuery {
    /// The groups of no spans.
    pub fn empty_groups(&self) -> Groups {
        let fresh = self.new_states();
        let of_field = if self.of_each.is_empty() { 0 } else { 2 };
        let mut groups = Groups::new(of_field + self.by.len(), &fresh);
        if of_field + self.by.len() == 0 {
            groups.place(&[], &fresh);
        }
        groups
    }

    /// As [`AggregateQuery::is_by_trace`](crate::query::AggregateQuery::is_by_trace).
    pub fn is_by_trace(&self) -> bool {
        let trace = Expr::from(Column::Field(SpanField::TraceId));
        self.by.iter().any(|key| key.of == trace && key.bucket.is_none())
    }

    fn new_states(&self) -> Vec<State> {
        self.functions
            .iter()
            .map(|function| function.kind.new_state())
            .collect()
    }

    pub(in crate::query) fn check(&self, filter: &Filter) -> Result<(), QueryError> {
        SpanGrouping::new(filter, self).map(drop)
    }
}

impl SpanGrouping {
    /// Groups the spans that are left of those that `filter` holds for.
    ///
    /// # Errors
    /// For a bad regular expression, and for functions that traces have not.
    pub fn new(filter: &Filter, query: &SpanGroupsQuery) -> Result<Self, QueryError> {
        use FunctionKind::{Count, Max, Min, Quantile, Sum};
        for function in &query.functions {
            if !matches!(function.kind, Count | Sum | Min | Max | Quantile { .. }) {
                let message = format!(
                    "{:?} is not supported for aggregations over whole traces",
                    function.kind
                );
                return Err(QueryError::Invalid(message));
            }
        }
        let stages = SummariesQuery {
            stages: query.stages.clone(),
            ..SummariesQuery::new(0, Order::Newest, 0, Vec::new())
        };
        let keys = query.by.iter().map(|key| &key.of);
        let fields: Vec<Expr> = query.of_each.iter().map(|field| field.column.clone().into()).collect();
        let weights = Expr::from(weight::column());
        let read: Vec<&Expr> = keys
            .chain(query.functions.iter().filter_map(|f| f.of.as_ref()))
            .chain(&fields)
            .chain([&weights])
            .collect();
        let by = query.by.iter().map(|SpanKey { of, bucket }| {
            // Of what is computed, zeros are values.
            let column = match of {
                Expr::Column(column) => column.clone(),
                _ => Column::span(""),
            };
            let bucket = *bucket;
            Ok((of.compile()?, GroupKey { column, bucket }))
        });
        let functions = query.functions.iter();
        let program = TraceProgram::new(filter, &stages)?.reading(&read);
        let weights = program.columns().iter().position(|column| *column == weight::column());
        Ok(Self {
            of_each: query
                .of_each
                .iter()
                .filter_map(|field| Field::new(field, &program))
                .collect(),
            weights: weights.filter(|_| !query.is_by_trace()),
            program,
            by: by.collect::<Result<_, QueryError>>()?,
            functions: functions
                .map(|function| function.of.as_ref().map(Expr::compile).transpose())
                .collect::<Result<_, _>>()?,
            fresh: query.new_states(),
        })
    }

    /// What it has to know of spans.
    pub fn program(&self) -> &TraceProgram {
        &self.program
    }

    /// Adds the spans of a trace, each as often as its weight says.
    pub fn add(&self, spans: &TraceSpans<'_>, range: TimeRange, groups: &mut Groups, thinned: &ThinnedMark) {
        let judge = Judge::new(self.program.columns(), spans);
        let mut left: Vec<u32> = self
            .program
            .sets(&judge)
            .into_iter()
            .flat_map(|set| set.spans)
            .collect();
        left.sort_unstable();
        left.dedup();
        left.retain(|span| range.contains(UnixNanos(spans.node(*span).start)) && !spans.is_excluded_from_groups(*span));
        let (mut end, mut key, mut text) = (Vec::new(), Vec::new(), String::new());
        for span in left {
            let cells = judge.cells(span);
            let weight = weight::of_value(self.weights.and_then(|place| spans.cells(place, span).next()));
            thinned.set_if(weight > 1);
            end.clear();
            for (of, part) in &self.by {
                match first_result(of, &cells) {
                    Some(value) => part.write(KeyValue::of(&part.column, &value, &mut text), &mut end),
                    None => KeyValue::Nothing.write(&mut end),
                }
            }
            if self.of_each.is_empty() {
                self.count(&cells, weight, &end, groups);
            }
            for field in &self.of_each {
                key.clear();
                if field.write(&judge, span, &mut text, &mut key) {
                    key.extend_from_slice(&end);
                    self.count(&cells, weight, &key, groups);
                }
            }
        }
    }

    /// Adds a span to the group with a key.
    fn count(&self, cells: &SpanCells<'_>, weight: u32, key: &[u8], groups: &mut Groups) {
        let place = groups.place(key, &self.fresh);
        for (number, (of, fresh)) in self.functions.iter().zip(&self.fresh).enumerate() {
            let Some(state) = groups.states_mut(number).and_then(|states| states.get_mut(place)) else {
                continue;
            };
            match (of, state) {
                (None, StateMut::Count(count)) => count.add(weight.into()),
                (None, _) => {}
                (Some(of), state) => state.update_times(fresh, weight.into(), |mut state| {
                    any_result(of, cells, &mut |value| update(&mut state, value));
                }),
            }
        }
    }

    /// The same for a trace whose spans are at hand.
    pub fn add_trace(&self, trace: &Trace, range: TimeRange, groups: &mut Groups, thinned: &ThinnedMark) {
        let Ok(()) = self.program.table(&trace.spans).each_trace(|_, spans| {
            self.add(&spans, range, groups, thinned);
            Ok::<_, Infallible>(())
        });
    }
}

impl Field {
    /// `None` for columns that differences do not look at.
    fn new(field: &FieldValues, program: &TraceProgram) -> Option<Self> {
        let mut name = Vec::new();
        DifferencesQuery::write_field(Some(&field.column), &mut name).then(|| Self {
            name,
            column: field.column.clone(),
            place: program.columns().iter().position(|known| *known == field.column),
            told_apart: field.values.clone(),
        })
    }

    /// Writes how the key of a span begins; false if it has no value.
    fn write(&self, judge: &Judge<'_>, span: u32, text: &mut String, key: &mut Vec<u8>) -> bool {
        let value = match self.place {
            Some(place) => judge.spans.cells(place, span).next().cloned(),
            None => judge.first(&self.column, span),
        };
        let Some(value) = value else { return false };
        let value = KeyValue::of(&self.column, &value, text);
        if value == KeyValue::Nothing {
            return false;
        }
        key.extend_from_slice(&self.name);
        value.write(key);
        let written = key.get(self.name.len()..).unwrap_or_default();
        if !self.told_apart.is_empty() && self.told_apart.iter().all(|told_apart| told_apart != written) {
            key.truncate(self.name.len());
            DifferencesQuery::write_other(key);
        }
        true
    }
}

/// Adds the value if it is a number.
fn update(state: &mut StateMut<'_>, value: &ColumnValue<'_>) -> bool {
    if let Some(whole) = value.whole().and_then(|whole| i64::try_from(whole).ok()) {
        match state {
            StateMut::Count(count) => count.add(1),
            StateMut::Sum(sum) => sum.update_i64(whole),
            StateMut::Extreme(extreme) => extreme.update_i64(whole),
            StateMut::Quantile(quantile) => quantile.update_i64(whole),
            _ => {}
        }
        return true;
    }
    let AttrValue::Double(number) = value.to_value() else {
        return false;
    };
    match state {
        StateMut::Count(count) => count.add(1),
        StateMut::Sum(sum) => sum.update_f64(number),
        StateMut::Extreme(extreme) => extreme.update_f64(number),
        StateMut::Quantile(quantile) => quantile.update_f64(number),
        _ => {}
    }
    !number.is_nan()
}
