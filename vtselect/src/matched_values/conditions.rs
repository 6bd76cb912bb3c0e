//! The conditions of a query whose matching values can be listed, and their evaluation on a span.

use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::eval::{self, ColumnValue, CompiledFilter};
use common_plan::query::traces::{SpanSetStage, candidate_filter};
use common_plan::query::{Column, QueryPlan, QueryShape, SpanField, SpanFilter};
use vtselect_logsql::ast::{FieldTest, FilterValues, LogsqlFilter, Pipe};
use vtselect_logsql::plan::split_filter;

/// Receives a column, the text of a matching value, and the test that the text has passed.
pub(super) type MatchVisitor<'v> = dyn FnMut(&Column, &str, &dyn Fn(&str) -> bool) + 'v;

/// The span filters of a query. A TraceQL query has one for each `{ … }`.
#[derive(Default)]
pub(crate) struct ValueConditions {
    filters: Vec<ListedFilter>,
    /// True if the query has further conditions on values, such as a comparison of two fields.
    pub(super) has_unlisted: bool,
}

struct ListedFilter {
    /// Only the values of spans that match this are listed.
    whole: CompiledFilter,
    /// Each is a test of one column, or a search of many.
    conditions: Vec<CompiledFilter>,
}

impl ValueConditions {
    pub(crate) fn from_logsql(filter: &LogsqlFilter) -> Result<Self, QueryError> {
        let mut conditions = Self::default();
        conditions.add_logsql(filter)?;
        Ok(conditions)
    }

    /// Takes the filters of a plan, for the spans in `range`.
    pub(crate) fn from_plan(plan: &QueryPlan, range: TimeRange) -> Result<Self, QueryError> {
        let mut conditions = Self::default();
        conditions.add_filter(&plan.filter, range)?;
        if let QueryShape::Summaries(query) = &plan.shape {
            for filter in query.stages.iter().flat_map(SpanSetStage::span_filters) {
                conditions.add_filter(filter, range)?;
            }
        }
        Ok(conditions)
    }

    fn add_logsql(&mut self, filter: &LogsqlFilter) -> Result<(), QueryError> {
        let split = split_filter(filter);
        self.add_filter(&split.pushed, split.range)?;
        let residual = match &split.residual {
            Some(LogsqlFilter::And(parts)) => parts.as_slice(),
            other => other.as_slice(),
        };
        for part in residual {
            match part {
                // This is how LogsQL tests another span of the same trace.
                LogsqlFilter::Field(field, FieldTest::In(FilterValues::Query(subquery))) if field == "trace_id" => {
                    self.add_logsql(&subquery.query.filter)?;
                    let mut pipes = subquery.query.pipes.iter();
                    self.has_unlisted |= pipes.any(|pipe| !matches!(pipe, Pipe::Fields(_)));
                }
                LogsqlFilter::Not(_) => {}
                _ => self.has_unlisted = true,
            }
        }
        Ok(())
    }

    fn add_filter(&mut self, filter: &SpanFilter, range: TimeRange) -> Result<(), QueryError> {
        let mut conditions = Vec::new();
        for condition in filter.positive_conditions() {
            match condition {
                SpanFilter::Test(column, _) if identifies_nobody(column) => {}
                SpanFilter::Test(..) | SpanFilter::AnyField(_) => conditions.push(condition.compile()?),
                SpanFilter::All | SpanFilter::None => {}
                _ => self.has_unlisted = true,
            }
        }
        if !conditions.is_empty() {
            let in_range = SpanFilter::between(SpanField::Start, range.start.0, range.end.0);
            // A span is tested without its trace, so conditions on the trace count as true.
            let whole = candidate_filter(filter, &[]).and(in_range).compile()?;
            self.filters.push(ListedFilter { whole, conditions });
        }
        Ok(())
    }

    /// True if no span can have a value to list.
    pub(crate) fn is_empty(&self) -> bool {
        self.filters.is_empty()
    }

    /// Calls `visit` for each value of the span that satisfies a condition, once for each such condition.
    pub(super) fn for_each_match(&self, span: &Span, visit: &mut MatchVisitor<'_>) {
        let matching = self.filters.iter().filter(|filter| eval::matches(&filter.whole, span));
        for condition in matching.flat_map(|filter| &filter.conditions) {
            visit_matches(condition, span, visit);
        }
    }
}

/// Filters on these fields are common, and their values would crowd out the others.
fn identifies_nobody(column: &Column) -> bool {
    use SpanField::{Duration, End, Kind, Start, StatusCode};
    matches!(column, Column::Field(Kind | StatusCode | Start | End | Duration))
}

/// The callbacks return false, so that the search continues after a match.
fn visit_matches(condition: &CompiledFilter, span: &Span, visit: &mut MatchVisitor<'_>) {
    match condition {
        CompiledFilter::Test(column, predicate) => {
            let accepts = |text: &str| predicate.matches(&ColumnValue::Text(text.into()));
            eval::any_value(column, span, &mut |value| {
                let text = value.field_text();
                if !text.is_empty() && predicate.matches(&value) {
                    visit(column, &text, &accepts);
                }
                false
            });
        }
        CompiledFilter::AnyField(search) => {
            let (fields, filter) = &**search;
            let accepts = |text: &str| filter.matches(text);
            fields.any_match(span, &accepts, &mut |column, text| {
                visit(column, text, &accepts);
                false
            });
        }
        _ => {}
    }
}
