//! A mutable visitor over all columns that a plan references.

use super::parts::TraceGrouping;
use super::traces::{SpanGroupsQuery, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage};
use super::usage::UsageQuery;
use super::{
    AggregateQuery, Column, QueryPlan, QueryShape, RowOrder, RowProjection, RowsQuery, SpanExpr, SpanFilter,
    TrackedFieldValues,
};

type ColumnVisitor<'v> = dyn FnMut(&mut Column) + 'v;

impl QueryPlan {
    /// Calls `visit` for each column, which it may replace. Does not descend into computed columns.
    pub fn for_each_column_mut(&mut self, visit: &mut ColumnVisitor<'_>) {
        visit_filter(&mut self.filter, visit);
        match &mut self.shape {
            QueryShape::TracesById(_)
            | QueryShape::Search { .. }
            | QueryShape::Catalog(_)
            | QueryShape::Reserved(_)
            | QueryShape::Columns
            | QueryShape::Part(_)
            | QueryShape::Ranking { .. }
            | QueryShape::Usage(UsageQuery::Disk | UsageQuery::Rewritten(_)) => {}
            QueryShape::Usage(UsageQuery::Spans(query)) => query.by.iter_mut().for_each(visit),
            QueryShape::Rows(query) => visit_rows_query(query, visit),
            QueryShape::Aggregate(query) => visit_aggregate_query(query, visit),
            QueryShape::Summaries(query) => {
                visit_stages(&mut query.stages, visit);
                query.columns.iter_mut().for_each(|expr| visit_expr(expr, visit));
            }
            QueryShape::ServiceGraph(query) => query.by.iter_mut().for_each(|by| visit(&mut by.key.column)),
            QueryShape::Differences(query) | QueryShape::DifferencesOverTime(query, _) => {
                visit_filter(&mut query.selection, visit)
            }
            QueryShape::DifferencesOf(query, fields) => {
                visit_filter(&mut query.selection, visit);
                visit_fields(fields, visit);
            }
            QueryShape::Restricted(query) => match &mut query.grouping {
                TraceGrouping::Spans(query) => visit_span_groups_query(query, visit),
                TraceGrouping::Calls(query) => query.by.iter_mut().for_each(|by| visit(&mut by.key.column)),
            },
            QueryShape::SpanGroups(query) => visit_span_groups_query(query, visit),
        }
    }
}

impl SpanExpr {
    /// See [`QueryPlan::for_each_column_mut`].
    pub fn for_each_column_mut(&mut self, visit: &mut ColumnVisitor<'_>) {
        visit_expr(self, visit);
    }
}

fn visit_rows_query(query: &mut RowsQuery, visit: &mut ColumnVisitor<'_>) {
    if let RowProjection::Columns(columns) = &mut query.projection {
        columns.iter_mut().for_each(&mut *visit);
    }
    if let RowOrder::ByNumber { column, .. } = &mut query.order {
        visit(column);
    }
}

fn visit_aggregate_query(query: &mut AggregateQuery, visit: &mut ColumnVisitor<'_>) {
    query.by.iter_mut().for_each(|key| visit(&mut key.column));
    for function in &mut query.functions {
        function.columns.iter_mut().for_each(&mut *visit);
        if let Some(condition) = &mut function.condition {
            visit_filter(condition, visit);
        }
    }
}

fn visit_span_groups_query(query: &mut SpanGroupsQuery, visit: &mut ColumnVisitor<'_>) {
    visit_stages(&mut query.stages, visit);
    let keys = query.by.iter_mut().map(|key| &mut key.expr);
    let inputs = query
        .functions
        .iter_mut()
        .filter_map(|function| function.input.as_mut());
    keys.chain(inputs).for_each(|expr| visit_expr(expr, visit));
    visit_fields(&mut query.per_field, visit);
}

fn visit_fields(fields: &mut [TrackedFieldValues], visit: &mut ColumnVisitor<'_>) {
    for field in fields {
        visit(&mut field.column);
    }
}

fn visit_stages(stages: &mut [SpanSetStage], visit: &mut ColumnVisitor<'_>) {
    for stage in stages {
        match stage {
            SpanSetStage::Select(selector) => visit_selector(selector, visit),
            SpanSetStage::GroupBy { by, .. } => visit_expr(by, visit),
            SpanSetStage::Merge => {}
            SpanSetStage::Where { left, right, .. } => {
                visit_scalar(left, visit);
                visit_scalar(right, visit);
            }
        }
    }
}

fn visit_selector(selector: &mut SpanSelector, visit: &mut ColumnVisitor<'_>) {
    match selector {
        SpanSelector::Spans(filter) => visit_filter(filter, visit),
        SpanSelector::Stages(stages) => visit_stages(stages, visit),
        SpanSelector::Both(sides) | SpanSelector::Either(sides) | SpanSelector::Related { sides, .. } => {
            visit_selector(&mut sides.0, visit);
            visit_selector(&mut sides.1, visit);
        }
    }
}

fn visit_scalar(scalar: &mut SpanSetScalar, visit: &mut ColumnVisitor<'_>) {
    use SpanSetAggregate::{Average, Count, Greatest, Least, Sum};
    match scalar {
        SpanSetScalar::Value(_) | SpanSetScalar::Aggregate(Count, _) => {}
        SpanSetScalar::Aggregate(Sum(arg) | Average(arg) | Least(arg) | Greatest(arg), _) => visit_expr(arg, visit),
        SpanSetScalar::Arithmetic(_, sides) => {
            visit_scalar(&mut sides.0, visit);
            visit_scalar(&mut sides.1, visit);
        }
        SpanSetScalar::Subquery(subquery) => {
            visit_stages(&mut subquery.0, visit);
            visit_scalar(&mut subquery.1, visit);
        }
    }
}

fn visit_filter(filter: &mut SpanFilter, visit: &mut ColumnVisitor<'_>) {
    match filter {
        SpanFilter::All | SpanFilter::None => {}
        SpanFilter::And(filters) | SpanFilter::Or(filters) => {
            filters.iter_mut().for_each(|filter| visit_filter(filter, visit))
        }
        SpanFilter::Not(filter) => visit_filter(filter, visit),
        SpanFilter::Test(column, _) => visit(column),
        SpanFilter::Value(test) => visit_expr(&mut test.0, visit),
        SpanFilter::Compare(sides) => {
            visit_expr(&mut sides.0, visit);
            visit_expr(&mut sides.2, visit);
        }
    }
}

fn visit_expr(expr: &mut SpanExpr, visit: &mut ColumnVisitor<'_>) {
    match expr {
        SpanExpr::Value(_) | SpanExpr::Trace(_) => {}
        SpanExpr::Column(column) => visit(column),
        SpanExpr::First(parts) | SpanExpr::Any(parts) => parts.iter_mut().for_each(|part| visit_expr(part, visit)),
        SpanExpr::Arithmetic(_, sides) => {
            visit_expr(&mut sides.0, visit);
            visit_expr(&mut sides.1, visit);
        }
        SpanExpr::Holds(filter) => visit_filter(filter, visit),
        SpanExpr::Parent(inner) => visit_expr(inner, visit),
        SpanExpr::Related(_, args) | SpanExpr::When(args) => {
            visit_filter(&mut args.0, visit);
            visit_expr(&mut args.1, visit);
        }
        SpanExpr::ByText(args) => {
            visit_expr(&mut args.0, visit);
            args.1.iter_mut().for_each(|(_, case)| visit_expr(case, visit));
        }
    }
}
