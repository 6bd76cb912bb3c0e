//! Structure across traces: `{A} <<- {B}` are the spans B that link to an A, `{A} ->> {B}` those that an A links to. A store judges one
//! trace at a time. So the left side is looked up first, and becomes a condition on ids.

use super::error::{ApiError, quoted};
use super::plan::Search;
use super::session::TempoSession;
use super::traceql::ast::{
    Body, Combination, Constant, Field, Link, LinkedSides, Metrics, Operator, Query, Scalar, Spanset, Stage,
};
use super::traceql::attribute::{Intrinsic, Name};
use common::ids::{SpanId, TenantId, TraceId};
use common::query::{Answer, FoundTrace, Plan, Shape};
use common::time::{TimeRange, UnixNanos};
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// Traces and spans that a side may have which is looked up first.
const MAX_TRACES: usize = 10_000;
const MAX_SPANS: usize = 20_000;

/// Traces that are read together for their links.
const TRACES_AT_ONCE: usize = 256;

/// Linked spans are often older than those that link to them: they are looked for in this time before and after the range, too.
const AROUND: u64 = 3_600_000_000_000;

/// Spans by their traces.
type Ids = BTreeMap<TraceId, BTreeSet<SpanId>>;

/// The same query, in which conditions on ids stand for structure across traces.
pub(super) async fn resolved(
    asking: &TempoSession,
    tenant: TenantId,
    range: TimeRange,
    query: Query,
) -> Result<Query, ApiError> {
    let range = TimeRange {
        start: UnixNanos(range.start.0.saturating_sub(AROUND)),
        end: UnixNanos(range.end.0.saturating_add(AROUND)),
    };
    let links = Links { asking, tenant, range };
    let body = match query.body {
        Body::Traces(stages) => Body::Traces(links.stages(stages).await?),
        Body::Metrics(metrics) => Body::Metrics(links.metrics(metrics).await?),
    };
    Ok(Query { body, ..query })
}

struct Links<'a> {
    asking: &'a TempoSession,
    tenant: TenantId,
    range: TimeRange,
}

type Resolved<'f, T> = BoxFuture<'f, Result<T, ApiError>>;

impl Links<'_> {
    fn metrics(&self, metrics: Metrics) -> Resolved<'_, Metrics> {
        Box::pin(async move {
            Ok(match metrics {
                Metrics::Of { stages, function, by } => Metrics::Of {
                    stages: self.stages(stages).await?,
                    function,
                    by,
                },
                Metrics::Ranked { of, highest, count } => Metrics::Ranked {
                    of: self.metrics(*of).await?.into(),
                    highest,
                    count,
                },
                Metrics::Where(of, how, number) => Metrics::Where(self.metrics(*of).await?.into(), how, number),
                Metrics::Math(how, sides) => {
                    let sides = (self.metrics(sides.0).await?, self.metrics(sides.1).await?);
                    Metrics::Math(how, sides.into())
                }
                Metrics::Number(number) => Metrics::Number(number),
            })
        })
    }

    fn stages(&self, stages: Vec<Stage>) -> Resolved<'_, Vec<Stage>> {
        Box::pin(async move {
            let mut resolved = Vec::with_capacity(stages.len());
            for stage in stages {
                resolved.push(match stage {
                    Stage::Spans(spans) => Stage::Spans(self.spans(spans).await?),
                    Stage::Where(left, how, right) => {
                        Stage::Where(self.scalar(left).await?, how, self.scalar(right).await?)
                    }
                    stage => stage,
                });
            }
            Ok(resolved)
        })
    }

    fn scalar(&self, scalar: Scalar) -> Resolved<'_, Scalar> {
        Box::pin(async move {
            Ok(match scalar {
                Scalar::Arithmetic(how, sides) => {
                    let sides = (self.scalar(sides.0).await?, self.scalar(sides.1).await?);
                    Scalar::Arithmetic(how, sides.into())
                }
                Scalar::Pipeline(stages, of) => Scalar::Pipeline(self.stages(stages).await?, of),
                scalar => scalar,
            })
        })
    }

    fn spans(&self, spans: Spanset) -> Resolved<'_, Spanset> {
        Box::pin(async move {
            let text = match &spans {
                Spanset::Combined(Combination::Linked(..), _) => spans.to_string(),
                _ => String::new(),
            };
            let (how, sides) = match spans {
                Spanset::Filter(_) | Spanset::LookedUp(..) => return Ok(spans),
                Spanset::Pipeline(stages) => return self.stages(stages).await.map(Spanset::Pipeline),
                Spanset::Combined(how, sides) => (how, *sides),
            };
            let (left, right) = (self.spans(sides.0).await?, self.spans(sides.1).await?);
            match how {
                Combination::Linked(link, sides) => {
                    let found = self.linked(link, sides, left, right).await?;
                    Ok(Spanset::LookedUp(found.into(), text.into()))
                }
                how => Ok(Spanset::Combined(how, Box::new((left, right)))),
            }
        })
    }

    /// The spans of the right side that are linked like that to the left one, or those of both sides.
    async fn linked(&self, link: Link, sides: LinkedSides, left: Spanset, right: Spanset) -> Result<Spanset, ApiError> {
        let found = match link {
            Link::ToLeft => and(right, linking_to(&self.found(&left).await?)),
            Link::ToRight => and(right, being(&self.targets(&left).await?)),
        };
        if sides == LinkedSides::Right {
            return Ok(found);
        }
        let others = match link {
            Link::ToLeft => and(left, being(&self.targets(&found).await?)),
            Link::ToRight => and(left, linking_to(&self.found(&found).await?)),
        };
        Ok(Spanset::Combined(Combination::Either, Box::new((found, others))))
    }

    /// The spans of a side.
    async fn found(&self, side: &Spanset) -> Result<Ids, ApiError> {
        let query = Query {
            body: Body::Traces(vec![Stage::Spans(side.clone())]),
            hints: Vec::new(),
        };
        let search = Search::new(&query)?;
        let plan = Plan {
            tenant: self.tenant,
            range: self.range,
            filter: search.filter.clone(),
            shape: Shape::Summaries(search.summaries(MAX_TRACES + 1, MAX_SPANS + 1)),
        };
        let Answer::Summaries { found, .. } = self.asking.ask(plan).await? else {
            return Err(ApiError::unexpected());
        };
        let mut ids = Ids::new();
        for trace in &found {
            let spans = trace.sets.iter().flat_map(|set| &set.spans).map(|span| span.span_id);
            ids.entry(trace.trace_id).or_default().extend(spans);
        }
        check(&ids, side)?;
        Ok(ids)
    }

    /// The spans that those of a side link to.
    async fn targets(&self, side: &Spanset) -> Result<Ids, ApiError> {
        let has_links = Field::Binary(
            Operator::Compare(common::query::Comparison::NotEqual),
            Box::new((field(Intrinsic::LinkSpanId, "link:spanID"), Field::Value(Constant::Nil))),
        );
        let linking = self.found(&and(side.clone(), has_links)).await?;
        let traces: Vec<TraceId> = linking.keys().copied().collect();
        let mut targets = Ids::new();
        for traces in traces.chunks(TRACES_AT_ONCE) {
            let plan = Plan::traces_by_id(self.tenant, traces.to_vec());
            let Answer::Traces { found, .. } = self.asking.ask(plan).await? else {
                return Err(ApiError::unexpected());
            };
            for FoundTrace { trace, .. } in found {
                let is_linking = |id| linking.get(&trace.trace_id).is_some_and(|ids| ids.contains(&id));
                let spans = trace.spans.iter().filter(|span| is_linking(span.span_id));
                for link in spans.flat_map(|span| &span.links) {
                    targets.entry(link.trace_id).or_default().insert(link.span_id);
                }
            }
            check(&targets, side)?;
        }
        Ok(targets)
    }
}

fn check(ids: &Ids, side: &Spanset) -> Result<(), ApiError> {
    let spans: usize = ids.values().map(BTreeSet::len).sum();
    match ids.len() > MAX_TRACES || spans > MAX_SPANS {
        true => Err(ApiError::bad_request(format!(
            "links are followed for at most {MAX_SPANS} spans of {MAX_TRACES} traces, and {} matches more: narrow the filter or the \
             time range",
            quoted(side)
        ))),
        false => Ok(()),
    }
}

/// The spans of a side for which a condition holds.
fn and(side: Spanset, condition: Field) -> Spanset {
    Spanset::Pipeline(vec![Stage::Spans(side), Stage::Spans(Spanset::Filter(condition))])
}

/// Spans with a link to one of these.
fn linking_to(ids: &Ids) -> Field {
    one_of(
        ids,
        field(Intrinsic::LinkTraceId, "link:traceID"),
        field(Intrinsic::LinkSpanId, "link:spanID"),
    )
}

/// These spans.
fn being(ids: &Ids) -> Field {
    one_of(
        ids,
        field(Intrinsic::TraceId, "trace:id"),
        field(Intrinsic::SpanId, "span:id"),
    )
}

fn field(intrinsic: Intrinsic, name: &'static str) -> Field {
    Field::Attribute(Name::Intrinsic(intrinsic, name).into())
}

/// Ids of spans are random: one of another trace in the list is never met.
fn one_of(ids: &Ids, trace: Field, span: Field) -> Field {
    if ids.is_empty() {
        return Field::Value(Constant::Bool(false));
    }
    let is_in = |of: Field, list: String| {
        let list = Field::Value(Constant::Text(list.into()));
        Field::Binary(Operator::Like, Box::new((of, list)))
    };
    Field::All(vec![
        is_in(trace, list(ids.keys())),
        is_in(span, list(ids.values().flatten().collect::<BTreeSet<_>>())),
    ])
}

/// As regular expressions have lists, which are looked up.
fn list(ids: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let mut list = String::new();
    for id in ids {
        let separator = if list.is_empty() { "" } else { "|" };
        // Writing to a text does not fail.
        let _ = write!(list, "{separator}{id}");
    }
    list
}
