//! Compiles TraceQL to span filters and trace-level stages, which storage nodes evaluate.

mod field;
mod projection;
mod roots;
pub mod tags;

pub use field::compile_value;
pub(crate) use projection::ProjectedAttribute;

use crate::TraceQlType;
use crate::ast::{
    self, MetricsExpr, SpansetExpr, SpansetOp, TraceQlAggregateOp, TraceQlBody, TraceQlLiteral, TraceQlQuery,
};
use common_plan::query::traces::{
    SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery, candidate_filter,
};
use common_plan::query::{ArithmeticOp, CompareOp, SpanFilter, TraceOrder};
use std::fmt::Display;
use std::sync::Arc;

/// A compiled trace search.
#[derive(Clone, PartialEq, Debug)]
pub struct TraceQlSearch {
    /// Selects the spans of the initial spanset.
    pub filter: SpanFilter,
    pub stages: Vec<SpanSetStage>,
    pub order: TraceOrder,
    /// The attributes returned for each span.
    pub projection: Vec<ProjectedAttribute>,
    /// The types of the grouping keys and aggregates of spansets, by name.
    types: Vec<(Arc<str>, TraceQlType)>,
}

/// The reason why a query cannot be planned.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TraceQlPlanError {
    /// The query is valid TraceQL, but is not supported yet.
    #[error("not supported yet: {0}")]
    Unsupported(String),
    #[error("{0}")]
    Invalid(String),
}

impl TraceQlSearch {
    /// Compiles a search query. Fails for a metrics query.
    pub fn new(query: &TraceQlQuery) -> Result<Self, TraceQlPlanError> {
        let TraceQlBody::Traces(stages) = &query.body else {
            let expected = "a search returns traces: use /api/metrics/query_range for metrics queries such as";
            return Err(TraceQlPlanError::Invalid(format!("{expected} `{query}`")));
        };
        let mut planner = TraceQlPlanner::default();
        let planned = planner.plan_stages(stages)?;
        Ok(Self {
            order: order_from_hints(query)?,
            projection: projection::collect_attributes(stages),
            types: planner.types,
            ..Self::from_stages(planned)
        })
    }

    /// Creates a search that returns no span attributes.
    fn from_stages(stages: Vec<SpanSetStage>) -> Self {
        let mut stages = stages.into_iter().peekable();
        let filter = match stages.next_if(|first| matches!(first, SpanSetStage::Select(SpanSelector::Spans(_)))) {
            Some(SpanSetStage::Select(SpanSelector::Spans(filter))) => filter,
            _ => SpanFilter::All,
        };
        Self {
            filter,
            stages: stages.collect(),
            order: TraceOrder::Newest,
            projection: Vec::new(),
            types: Vec::new(),
        }
    }

    /// Returns the summaries query for a plan that runs this search.
    pub fn summaries_query(&self, limit: usize, spans_per_set: usize) -> SummariesQuery {
        let columns = self
            .projection
            .iter()
            .map(|attribute| attribute.value.clone())
            .collect();
        SummariesQuery {
            stages: self.stages.clone(),
            ..SummariesQuery::new(limit, self.order, spans_per_set, columns)
        }
    }

    /// Returns a span-level filter that matches a superset of the spans that the search finds.
    pub fn candidate_filter(&self) -> SpanFilter {
        candidate_filter(&self.filter, &self.stages)
    }

    /// Returns a span-level filter for a superset of the spans that a search or metrics query examines.
    pub fn candidates_for_query(query: &TraceQlQuery) -> Result<SpanFilter, TraceQlPlanError> {
        match &query.body {
            TraceQlBody::Traces(stages) => Self::candidates_for_stages(stages),
            TraceQlBody::Metrics(metrics) => Self::candidates_for_metrics(metrics),
        }
    }

    fn candidates_for_stages(stages: &[ast::TraceQlStage]) -> Result<SpanFilter, TraceQlPlanError> {
        Ok(Self::from_stages(TraceQlPlanner::default().plan_stages(stages)?).candidate_filter())
    }

    fn candidates_for_metrics(metrics: &MetricsExpr) -> Result<SpanFilter, TraceQlPlanError> {
        match metrics {
            MetricsExpr::Function { stages, .. } => Self::candidates_for_stages(stages),
            MetricsExpr::Ranked { input, .. } | MetricsExpr::Filter(input, ..) => Self::candidates_for_metrics(input),
            MetricsExpr::Math(_, sides) => {
                let sides = [
                    Self::candidates_for_metrics(&sides.0)?,
                    Self::candidates_for_metrics(&sides.1)?,
                ];
                Ok(SpanFilter::any(sides.into()))
            }
            MetricsExpr::Number(_) => Ok(SpanFilter::None),
        }
    }

    /// Returns the type of the grouping key or aggregate called `name`.
    pub fn result_type(&self, name: &str) -> TraceQlType {
        let entry = self.types.iter().find(|(entry, _)| **entry == *name);
        entry.map_or(TraceQlType::Any, |(_, value_type)| *value_type)
    }
}

/// Returns the sort order from the `order` hint. Tempo's other hints tune its execution and do not affect results here.
fn order_from_hints(query: &TraceQlQuery) -> Result<TraceOrder, TraceQlPlanError> {
    let Some(hint) = query.hints.iter().find(|hint| hint.name == "order") else {
        return Ok(TraceOrder::Newest);
    };
    match &hint.value {
        TraceQlLiteral::Str(order) if &**order == "newest" => Ok(TraceOrder::Newest),
        TraceQlLiteral::Str(order) if &**order == "slowest" => Ok(TraceOrder::Slowest),
        other => Err(TraceQlPlanError::Invalid(format!(
            "order must be \"newest\" or \"slowest\", got {other}"
        ))),
    }
}

/// Returns true if a comparison of a count with a number holds only for zero spans, such as `count() = 0` or
/// `1 > count()`.
fn requires_empty_spanset(left: &ast::SpansetScalarExpr, op: CompareOp, right: &ast::SpansetScalarExpr) -> bool {
    let (counted, op, number) = match (left, right) {
        (counted, ast::SpansetScalarExpr::Value(number)) => (counted, op, number),
        (ast::SpansetScalarExpr::Value(number), counted) => (counted, op.mirrored(), number),
        _ => return false,
    };
    let number = match number {
        TraceQlLiteral::Int(number) => *number as f64,
        TraceQlLiteral::Float(number) => *number,
        _ => return false,
    };
    let holds = |count: f64| count.partial_cmp(&number).is_some_and(|order| op.accepts(order));
    is_count(counted) && holds(0.0) && !holds(1.0) && !holds(f64::MAX)
}

fn is_count(scalar: &ast::SpansetScalarExpr) -> bool {
    match scalar {
        ast::SpansetScalarExpr::Pipeline(_, inner) => is_count(inner),
        other => matches!(other, ast::SpansetScalarExpr::Aggregate(ast::TraceQlAggregate::Count)),
    }
}

#[derive(Default)]
struct TraceQlPlanner {
    /// Prefix for the names of aggregates: the parenthesized query that they are computed over.
    name_prefix: String,
    types: Vec<(Arc<str>, TraceQlType)>,
}

impl TraceQlPlanner {
    fn plan_stages(&mut self, stages: &[ast::TraceQlStage]) -> Result<Vec<SpanSetStage>, TraceQlPlanError> {
        stages
            .iter()
            .filter_map(|stage| self.plan_stage(stage).transpose())
            .collect()
    }

    /// Returns `None` for `select()`, which does not affect which spans match.
    fn plan_stage(&mut self, stage: &ast::TraceQlStage) -> Result<Option<SpanSetStage>, TraceQlPlanError> {
        Ok(Some(match stage {
            ast::TraceQlStage::Spans(spans) => SpanSetStage::Select(self.plan_spanset(spans)?),
            ast::TraceQlStage::ScalarFilter(left, op, right) if requires_empty_spanset(left, *op, right) => {
                return Err(TraceQlPlanError::Invalid(format!(
                    "`{stage}` can never match: count() counts only matching spans. To find traces that lack certain spans, query their \
                     roots: `{{ name = \"payment\" }} !<< {{ nestedSetParent < 0 }}`"
                )));
            }
            ast::TraceQlStage::ScalarFilter(left, op, right) => SpanSetStage::Where {
                left: self.plan_scalar(left)?,
                op: *op,
                right: self.plan_scalar(right)?,
            },
            ast::TraceQlStage::GroupBy(by) => SpanSetStage::GroupBy {
                by: compile_value(by),
                name: self.register_name(stage, by.static_type()),
            },
            ast::TraceQlStage::Select(_) => return Ok(None),
            ast::TraceQlStage::Coalesce => SpanSetStage::Merge,
        }))
    }

    /// Records the type of a value that responses return under `name`, and returns the full name.
    fn register_name(&mut self, name: &impl Display, value_type: TraceQlType) -> Arc<str> {
        let name: Arc<str> = format!("{}{name}", self.name_prefix).into();
        self.types.push((name.clone(), value_type));
        name
    }

    fn plan_spanset(&mut self, spans: &SpansetExpr) -> Result<SpanSelector, TraceQlPlanError> {
        let (op, sides) = match spans {
            SpansetExpr::Filter(field) => return Ok(SpanSelector::Spans(field::compile_condition(field))),
            SpansetExpr::Pipeline(stages) => return self.plan_stages(stages).map(SpanSelector::Stages),
            SpansetExpr::ResolvedLink(spans, _) => return self.plan_spanset(spans),
            SpansetExpr::Combined(op, sides) => (op, sides),
        };
        let sides = Box::new((self.plan_spanset(&sides.0)?, self.plan_spanset(&sides.1)?));
        Ok(match *op {
            SpansetOp::And => SpanSelector::Both(sides),
            SpansetOp::Or => SpanSelector::Either(sides),
            SpansetOp::Structural(op, keep) => SpanSelector::Related {
                relation: op,
                mode: keep,
                sides,
            },
            SpansetOp::Linked(..) => {
                return Err(TraceQlPlanError::Unsupported(format!(
                    "links between traces at this position, `{spans}`"
                )));
            }
        })
    }

    fn plan_scalar(&mut self, scalar: &ast::SpansetScalarExpr) -> Result<SpanSetScalar, TraceQlPlanError> {
        Ok(match scalar {
            ast::SpansetScalarExpr::Value(constant) => SpanSetScalar::Value(field::literal_value(constant)),
            ast::SpansetScalarExpr::Arithmetic(op, sides) => {
                let left = self.plan_scalar(&sides.0)?;
                let mut right = self.plan_scalar(&sides.1)?;
                if field::needs_float_division(*op, [sides.0.static_type(), sides.1.static_type()]) {
                    right = SpanSetScalar::Arithmetic(
                        ArithmeticOp::Multiply,
                        Box::new((right, SpanSetScalar::Value(1f64.into()))),
                    );
                }
                SpanSetScalar::Arithmetic(*op, Box::new((left, right)))
            }
            ast::SpansetScalarExpr::Pipeline(stages, inner) => {
                let name_prefix = format!("{}{}|", self.name_prefix, SpansetExpr::Pipeline(stages.clone()));
                let stages = self.plan_stages(stages)?;
                let outer = std::mem::replace(&mut self.name_prefix, name_prefix);
                let inner = self.plan_scalar(inner);
                self.name_prefix = outer;
                SpanSetScalar::Subquery(Box::new((stages, inner?)))
            }
            ast::SpansetScalarExpr::Aggregate(ast::TraceQlAggregate::Count) => {
                SpanSetScalar::Aggregate(SpanSetAggregate::Count, self.register_name(scalar, TraceQlType::Number))
            }
            ast::SpansetScalarExpr::Aggregate(ast::TraceQlAggregate::Field(op, inner)) => {
                let name = self.register_name(scalar, inner.static_type());
                let aggregate = match op {
                    TraceQlAggregateOp::Min => SpanSetAggregate::Least,
                    TraceQlAggregateOp::Max => SpanSetAggregate::Greatest,
                    TraceQlAggregateOp::Avg => SpanSetAggregate::Average,
                    TraceQlAggregateOp::Sum => SpanSetAggregate::Sum,
                };
                SpanSetScalar::Aggregate(aggregate(compile_value(inner)), name)
            }
        })
    }
}
