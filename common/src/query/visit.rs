//! A walk over all columns that a plan names.

use super::traces::{Aggregate, Choice, Scalar, SpanGroupsQuery, Stage};
use super::usage::UsageQuery;
use super::{AggregateQuery, Column, Expr, FieldValues, Filter, Plan, Projection, RowOrder, RowsQuery, Shape};

type Visit<'v> = dyn FnMut(&mut Column) + 'v;

impl Plan {
    /// Shows `visit` each column, which it may replace; not those that computed columns are made of.
    pub fn each_column_mut(&mut self, visit: &mut Visit<'_>) {
        in_filter(&mut self.filter, visit);
        match &mut self.shape {
            Shape::TracesById(_)
            | Shape::Search { .. }
            | Shape::Catalogue(_)
            | Shape::Calls
            | Shape::Columns
            | Shape::Ranking { .. }
            | Shape::Usage(UsageQuery::Disk | UsageQuery::Rewritten(_)) => {}
            Shape::Usage(UsageQuery::Spans(query)) => query.by.iter_mut().for_each(visit),
            Shape::Rows(query) => in_rows(query, visit),
            Shape::Aggregate(query) => in_groups(query, visit),
            Shape::Summaries(query) => {
                in_stages(&mut query.stages, visit);
                query.columns.iter_mut().for_each(|expr| in_expr(expr, visit));
            }
            Shape::ServiceGraph(query) => query.by.iter_mut().for_each(|by| visit(&mut by.key.column)),
            Shape::Differences(query) | Shape::DifferencesOverTime(query, _) => in_filter(&mut query.selection, visit),
            Shape::DifferencesOf(query, fields) => {
                in_filter(&mut query.selection, visit);
                in_fields(fields, visit);
            }
            Shape::SpanGroups(query) => in_span_groups(query, visit),
        }
    }
}

fn in_rows(query: &mut RowsQuery, visit: &mut Visit<'_>) {
    if let Projection::Columns(columns) = &mut query.projection {
        columns.iter_mut().for_each(&mut *visit);
    }
    if let RowOrder::ByNumber { column, .. } = &mut query.order {
        visit(column);
    }
}

fn in_groups(query: &mut AggregateQuery, visit: &mut Visit<'_>) {
    query.by.iter_mut().for_each(|key| visit(&mut key.column));
    for function in &mut query.functions {
        function.columns.iter_mut().for_each(&mut *visit);
        if let Some(condition) = &mut function.condition {
            in_filter(condition, visit);
        }
    }
}

fn in_span_groups(query: &mut SpanGroupsQuery, visit: &mut Visit<'_>) {
    in_stages(&mut query.stages, visit);
    let keys = query.by.iter_mut().map(|key| &mut key.of);
    let numbers = query.functions.iter_mut().filter_map(|function| function.of.as_mut());
    keys.chain(numbers).for_each(|expr| in_expr(expr, visit));
    in_fields(&mut query.of_each, visit);
}

fn in_fields(fields: &mut [FieldValues], visit: &mut Visit<'_>) {
    for field in fields {
        visit(&mut field.column);
    }
}

fn in_stages(stages: &mut [Stage], visit: &mut Visit<'_>) {
    for stage in stages {
        match stage {
            Stage::Choose(choice) => in_choice(choice, visit),
            Stage::GroupBy { by, .. } => in_expr(by, visit),
            Stage::Merge => {}
            Stage::Where { left, right, .. } => {
                in_scalar(left, visit);
                in_scalar(right, visit);
            }
        }
    }
}

fn in_choice(choice: &mut Choice, visit: &mut Visit<'_>) {
    match choice {
        Choice::Spans(filter) => in_filter(filter, visit),
        Choice::Stages(stages) => in_stages(stages, visit),
        Choice::Both(sides) | Choice::Either(sides) | Choice::Related { sides, .. } => {
            in_choice(&mut sides.0, visit);
            in_choice(&mut sides.1, visit);
        }
    }
}

fn in_scalar(scalar: &mut Scalar, visit: &mut Visit<'_>) {
    use Aggregate::{Average, Count, Greatest, Least, Sum};
    match scalar {
        Scalar::Value(_) | Scalar::Aggregate(Count, _) => {}
        Scalar::Aggregate(Sum(of) | Average(of) | Least(of) | Greatest(of), _) => in_expr(of, visit),
        Scalar::Arithmetic(_, sides) => {
            in_scalar(&mut sides.0, visit);
            in_scalar(&mut sides.1, visit);
        }
        Scalar::Of(of) => {
            in_stages(&mut of.0, visit);
            in_scalar(&mut of.1, visit);
        }
    }
}

fn in_filter(filter: &mut Filter, visit: &mut Visit<'_>) {
    match filter {
        Filter::All | Filter::None => {}
        Filter::And(filters) | Filter::Or(filters) => filters.iter_mut().for_each(|filter| in_filter(filter, visit)),
        Filter::Not(filter) => in_filter(filter, visit),
        Filter::Test(column, _) => visit(column),
        Filter::Value(test) => in_expr(&mut test.0, visit),
        Filter::Compare(sides) => {
            in_expr(&mut sides.0, visit);
            in_expr(&mut sides.2, visit);
        }
    }
}

fn in_expr(expr: &mut Expr, visit: &mut Visit<'_>) {
    match expr {
        Expr::Value(_) | Expr::Trace(_) => {}
        Expr::Column(column) => visit(column),
        Expr::First(parts) | Expr::Any(parts) => parts.iter_mut().for_each(|part| in_expr(part, visit)),
        Expr::Arithmetic(_, sides) => {
            in_expr(&mut sides.0, visit);
            in_expr(&mut sides.1, visit);
        }
        Expr::Holds(filter) => in_filter(filter, visit),
        Expr::Parent(inner) => in_expr(inner, visit),
        Expr::Related(_, of) | Expr::When(of) => {
            in_filter(&mut of.0, visit);
            in_expr(&mut of.1, visit);
        }
        Expr::ByText(of) => {
            in_expr(&mut of.0, visit);
            of.1.iter_mut().for_each(|(_, case)| in_expr(case, visit));
        }
    }
}
