//! TraceQL to conditions on whole traces, which storage nodes judge.

mod field;
mod shown;
pub(crate) mod tags;

pub(crate) use field::value;
pub(crate) use shown::Shown;

use super::traceql::Type;
use super::traceql::ast::{self, Body, Combination, Constant, Metrics, Query, Spanset, Summary};
use common::query::traces::{Aggregate, Choice, Scalar, Stage, SummariesQuery, candidates};
use common::query::{Arithmetic, Comparison, Filter, Order};
use std::fmt::Display;
use std::sync::Arc;

/// A search for traces.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Search {
    /// Which spans the first set has
    pub filter: Filter,
    pub stages: Vec<Stage>,
    pub order: Order,
    /// What is shown of each span
    pub shown: Vec<Shown>,
    /// The types of what sets are grouped and judged by, by name
    types: Vec<(Arc<str>, Type)>,
}

/// A query that cannot be answered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum PlanError {
    /// It is TraceQL, but this program has no answer to it yet.
    #[error("not supported yet: {0}")]
    NotServed(String),
    #[error("{0}")]
    Invalid(String),
}

impl Search {
    /// What a query for traces asks.
    pub(crate) fn new(query: &Query) -> Result<Self, PlanError> {
        let Body::Traces(stages) = &query.body else {
            let expected = "a search returns traces: use /api/metrics/query_range for metrics queries such as";
            return Err(PlanError::Invalid(format!("{expected} `{query}`")));
        };
        let mut planner = Planner::default();
        let planned = planner.stages(stages)?;
        Ok(Self {
            order: order(query)?,
            shown: shown::all(stages),
            types: planner.types,
            ..Self::of_stages(planned)
        })
    }

    /// A search that shows nothing of spans.
    fn of_stages(stages: Vec<Stage>) -> Self {
        let mut stages = stages.into_iter().peekable();
        let filter = match stages.next_if(|first| matches!(first, Stage::Choose(Choice::Spans(_)))) {
            Some(Stage::Choose(Choice::Spans(filter))) => filter,
            _ => Filter::All,
        };
        Self {
            filter,
            stages: stages.collect(),
            order: Order::Newest,
            shown: Vec::new(),
            types: Vec::new(),
        }
    }

    /// The same as a part of a plan.
    pub(crate) fn summaries(&self, limit: usize, spans_per_set: usize) -> SummariesQuery {
        let columns = self.shown.iter().map(|shown| shown.value.clone()).collect();
        SummariesQuery {
            stages: self.stages.clone(),
            ..SummariesQuery::new(limit, self.order, spans_per_set, columns)
        }
    }

    /// A condition on single spans that all those meet which are found, and maybe others.
    pub(crate) fn of_spans(&self) -> Filter {
        candidates(&self.filter, &self.stages)
    }

    /// The same of all spans that a query looks at, be it for traces or for numbers.
    pub(crate) fn spans_of(query: &Query) -> Result<Filter, PlanError> {
        match &query.body {
            Body::Traces(stages) => Self::spans_of_stages(stages),
            Body::Metrics(metrics) => Self::spans_of_metrics(metrics),
        }
    }

    fn spans_of_stages(stages: &[ast::Stage]) -> Result<Filter, PlanError> {
        Ok(Self::of_stages(Planner::default().stages(stages)?).of_spans())
    }

    fn spans_of_metrics(metrics: &Metrics) -> Result<Filter, PlanError> {
        match metrics {
            Metrics::Of { stages, .. } => Self::spans_of_stages(stages),
            Metrics::Ranked { of, .. } | Metrics::Where(of, ..) => Self::spans_of_metrics(of),
            Metrics::Math(_, sides) => {
                let sides = [Self::spans_of_metrics(&sides.0)?, Self::spans_of_metrics(&sides.1)?];
                Ok(Filter::any(sides.into()))
            }
            Metrics::Number(_) => Ok(Filter::None),
        }
    }

    /// The type of what sets are grouped or judged by.
    pub(crate) fn type_of(&self, name: &str) -> Type {
        let known = self.types.iter().find(|(known, _)| **known == *name);
        known.map_or(Type::Any, |(_, type_of)| *type_of)
    }
}

/// Tempo's other hints say how it shall do its work, which changes no answer here.
fn order(query: &Query) -> Result<Order, PlanError> {
    let Some(hint) = query.hints.iter().find(|hint| hint.name == "order") else {
        return Ok(Order::Newest);
    };
    match &hint.value {
        Constant::Text(order) if &**order == "newest" => Ok(Order::Newest),
        Constant::Text(order) if &**order == "slowest" => Ok(Order::Slowest),
        other => Err(PlanError::Invalid(format!(
            "order must be \"newest\" or \"slowest\", got {other}"
        ))),
    }
}

/// Whether a comparison of a count with a number holds for no spans only, as `count() = 0` and `1 > count()` do.
fn is_for_no_spans(left: &ast::Scalar, how: Comparison, right: &ast::Scalar) -> bool {
    let (counted, how, number) = match (left, right) {
        (counted, ast::Scalar::Value(number)) => (counted, how, number),
        (ast::Scalar::Value(number), counted) => (counted, how.mirrored(), number),
        _ => return false,
    };
    let number = match number {
        Constant::Int(number) => *number as f64,
        Constant::Float(number) => *number,
        _ => return false,
    };
    let holds = |count: f64| count.partial_cmp(&number).is_some_and(|order| how.accepts(order));
    is_count(counted) && holds(0.0) && !holds(1.0) && !holds(f64::MAX)
}

fn is_count(scalar: &ast::Scalar) -> bool {
    match scalar {
        ast::Scalar::Pipeline(_, of) => is_count(of),
        other => matches!(other, ast::Scalar::Aggregate(ast::Aggregate::Count)),
    }
}

#[derive(Default)]
struct Planner {
    /// The query in parentheses that numbers are of, as their names begin
    within: String,
    types: Vec<(Arc<str>, Type)>,
}

impl Planner {
    fn stages(&mut self, stages: &[ast::Stage]) -> Result<Vec<Stage>, PlanError> {
        stages
            .iter()
            .filter_map(|stage| self.stage(stage).transpose())
            .collect()
    }

    /// What chooses no spans is no stage of a plan.
    fn stage(&mut self, stage: &ast::Stage) -> Result<Option<Stage>, PlanError> {
        Ok(Some(match stage {
            ast::Stage::Spans(spans) => Stage::Choose(self.choice(spans)?),
            ast::Stage::Where(left, how, right) if is_for_no_spans(left, *how, right) => {
                return Err(PlanError::Invalid(format!(
                    "`{stage}` can never match: count() counts only matching spans. To find traces that lack certain spans, query their \
                     roots: `{{ name = \"payment\" }} !<< {{ nestedSetParent < 0 }}`"
                )));
            }
            ast::Stage::Where(left, how, right) => Stage::Where {
                left: self.scalar(left)?,
                how: *how,
                right: self.scalar(right)?,
            },
            ast::Stage::GroupBy(by) => Stage::GroupBy {
                by: value(by),
                name: self.named(stage, by.type_of()),
            },
            ast::Stage::Select(_) => return Ok(None),
            ast::Stage::Coalesce => Stage::Merge,
        }))
    }

    /// Notes the type of what answers show under this name.
    fn named(&mut self, name: &impl Display, type_of: Type) -> Arc<str> {
        let name: Arc<str> = format!("{}{name}", self.within).into();
        self.types.push((name.clone(), type_of));
        name
    }

    fn choice(&mut self, spans: &Spanset) -> Result<Choice, PlanError> {
        let (how, sides) = match spans {
            Spanset::Filter(field) => return Ok(Choice::Spans(field::condition(field))),
            Spanset::Pipeline(stages) => return self.stages(stages).map(Choice::Stages),
            Spanset::LookedUp(spans, _) => return self.choice(spans),
            Spanset::Combined(how, sides) => (how, sides),
        };
        let sides = Box::new((self.choice(&sides.0)?, self.choice(&sides.1)?));
        Ok(match *how {
            Combination::Both => Choice::Both(sides),
            Combination::Either => Choice::Either(sides),
            Combination::Related(how, keep) => Choice::Related { how, keep, sides },
            Combination::Linked(..) => {
                return Err(PlanError::NotServed(format!(
                    "links between traces at this position, `{spans}`"
                )));
            }
        })
    }

    fn scalar(&mut self, scalar: &ast::Scalar) -> Result<Scalar, PlanError> {
        Ok(match scalar {
            ast::Scalar::Value(constant) => Scalar::Value(field::constant(constant)),
            ast::Scalar::Arithmetic(how, sides) => {
                let (left, mut right) = (self.scalar(&sides.0)?, self.scalar(&sides.1)?);
                if field::keeps_rest(*how, [sides.0.type_of(), sides.1.type_of()]) {
                    right = Scalar::Arithmetic(Arithmetic::Multiply, Box::new((right, Scalar::Value(1f64.into()))));
                }
                Scalar::Arithmetic(*how, Box::new((left, right)))
            }
            ast::Scalar::Pipeline(stages, of) => {
                let within = format!("{}{}|", self.within, Spanset::Pipeline(stages.clone()));
                let stages = self.stages(stages)?;
                let outer = std::mem::replace(&mut self.within, within);
                let of = self.scalar(of);
                self.within = outer;
                Scalar::Of(Box::new((stages, of?)))
            }
            ast::Scalar::Aggregate(ast::Aggregate::Count) => {
                Scalar::Aggregate(Aggregate::Count, self.named(scalar, Type::Number))
            }
            ast::Scalar::Aggregate(ast::Aggregate::Of(how, of)) => {
                let name = self.named(scalar, of.type_of());
                let aggregate = match how {
                    Summary::Min => Aggregate::Least,
                    Summary::Max => Aggregate::Greatest,
                    Summary::Avg => Aggregate::Average,
                    Summary::Sum => Aggregate::Sum,
                };
                Scalar::Aggregate(aggregate(value(of)), name)
            }
        })
    }
}
