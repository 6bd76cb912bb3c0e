//! Visits and replaces the columns that a plan references.

use super::parts::TraceGrouping;
use super::traces::{SpanGroupsQuery, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage};
use super::usage::UsageQuery;
use super::{
    AggregateQuery, Column, Predicate, QueryPlan, QueryShape, RowOrder, RowProjection, RowsQuery, SpanExpr, SpanFilter,
    TrackedFieldValues,
};

type ColumnVisitor<'v> = dyn FnMut(&mut Column) + 'v;

/// Returns the expression that replaces a column, if any.
type ColumnSubstitution<'s> = dyn Fn(&Column) -> Option<SpanExpr> + 's;

/// Visits the leaves of filters and expressions.
trait LeafVisitor {
    /// Called for each [`SpanFilter::Test`].
    fn visit_test(&mut self, test: &mut SpanFilter);
    /// Called for each [`SpanExpr::Column`].
    fn visit_value(&mut self, value: &mut SpanExpr);
}

impl LeafVisitor for ColumnVisitor<'_> {
    fn visit_test(&mut self, test: &mut SpanFilter) {
        if let SpanFilter::Test(column, _) = test {
            self(column);
        }
    }

    fn visit_value(&mut self, value: &mut SpanExpr) {
        if let SpanExpr::Column(column) = value {
            self(column);
        }
    }
}

struct Substituter<'s>(&'s ColumnSubstitution<'s>);

impl LeafVisitor for Substituter<'_> {
    fn visit_test(&mut self, test: &mut SpanFilter) {
        let SpanFilter::Test(column, predicate) = test else {
            return;
        };
        let Some(expr) = (self.0)(column) else { return };
        let predicate = predicate.clone();
        *test = match expr {
            // Stores skip spans by the condition. Only `Predicate::Field` can match a missing value.
            SpanExpr::When(args) if !matches!(predicate, Predicate::Field(_)) => {
                let (condition, value) = *args;
                condition.and(SpanFilter::Value(Box::new((value, predicate))))
            }
            expr => SpanFilter::Value(Box::new((expr, predicate))),
        };
    }

    fn visit_value(&mut self, value: &mut SpanExpr) {
        if let SpanExpr::Column(column) = value
            && let Some(expr) = (self.0)(column)
        {
            *value = expr;
        }
    }
}

impl QueryPlan {
    /// Replaces columns with expressions in the conditions of a [`QueryShape::Summaries`]. Unlike a column, an expression
    /// may read other spans of the trace. Other shapes are left as they are.
    pub fn substitute_columns(&mut self, substitution: &ColumnSubstitution<'_>) {
        if let QueryShape::Summaries(query) = &mut self.shape {
            visit_filter(&mut self.filter, &mut Substituter(substitution));
            visit_stages(&mut query.stages, &mut Substituter(substitution));
        }
    }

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
    /// See [`QueryPlan::substitute_columns`].
    pub fn substitute_columns(&mut self, substitution: &ColumnSubstitution<'_>) {
        visit_expr(self, &mut Substituter(substitution));
    }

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

fn visit_stages<V: LeafVisitor + ?Sized>(stages: &mut [SpanSetStage], visit: &mut V) {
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

fn visit_selector<V: LeafVisitor + ?Sized>(selector: &mut SpanSelector, visit: &mut V) {
    match selector {
        SpanSelector::Spans(filter) => visit_filter(filter, visit),
        SpanSelector::Stages(stages) => visit_stages(stages, visit),
        SpanSelector::Both(sides) | SpanSelector::Either(sides) | SpanSelector::Related { sides, .. } => {
            visit_selector(&mut sides.0, visit);
            visit_selector(&mut sides.1, visit);
        }
    }
}

fn visit_scalar<V: LeafVisitor + ?Sized>(scalar: &mut SpanSetScalar, visit: &mut V) {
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

fn visit_filter<V: LeafVisitor + ?Sized>(filter: &mut SpanFilter, visit: &mut V) {
    match filter {
        SpanFilter::All | SpanFilter::None | SpanFilter::AnyField(_) => {}
        SpanFilter::And(filters) | SpanFilter::Or(filters) => {
            filters.iter_mut().for_each(|filter| visit_filter(filter, visit))
        }
        SpanFilter::Not(filter) => visit_filter(filter, visit),
        SpanFilter::Test(..) => visit.visit_test(filter),
        SpanFilter::Value(test) => visit_expr(&mut test.0, visit),
        SpanFilter::Compare(sides) => {
            visit_expr(&mut sides.0, visit);
            visit_expr(&mut sides.2, visit);
        }
    }
}

fn visit_expr<V: LeafVisitor + ?Sized>(expr: &mut SpanExpr, visit: &mut V) {
    match expr {
        SpanExpr::Value(_) | SpanExpr::Trace(_) => {}
        SpanExpr::Column(_) => visit.visit_value(expr),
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
