//! Link operators, which relate spans across traces. `{A} <<- {B}` selects the B spans that link to an A span, and
//! `{A} ->> {B}` selects the B spans that an A span links to. A store evaluates one trace at a time, so the left side
//! is queried first and then replaced by a condition on ids.

use super::error::{TempoApiError, quote_fragment};
use super::session::TempoSession;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::{QueryPlan, QueryShape, RankedTrace};
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use vtselect_traceql::ast::{
    FieldExpr, FieldOperator, LinkDirection, LinkedSides, MetricsExpr, SpansetExpr, SpansetOp, SpansetScalarExpr,
    TraceQlBody, TraceQlLiteral, TraceQlQuery, TraceQlStage,
};
use vtselect_traceql::attribute::{AttributeName, IntrinsicField};
use vtselect_traceql::plan::TraceQlSearch;

/// Maximum number of traces and spans that a side may match when it is queried first.
const MAX_LINKED_TRACES: usize = 10_000;
const MAX_LINKED_SPANS: usize = 20_000;

/// Number of traces fetched per query when reading their links.
const TRACE_FETCH_BATCH_SIZE: usize = 256;

/// Link targets are often older than the spans that link to them, so the time range is extended by this much at both
/// ends.
const RANGE_MARGIN_NANOS: u64 = 3_600_000_000_000;

/// Span ids grouped by trace id.
type SpanIdsByTrace = BTreeMap<TraceId, BTreeSet<SpanId>>;

/// Returns the query with each link operator replaced by conditions on ids.
pub(super) async fn resolve_links(
    session: &TempoSession,
    tenant: TenantId,
    range: TimeRange,
    query: TraceQlQuery,
) -> Result<TraceQlQuery, TempoApiError> {
    let range = TimeRange {
        start: UnixNanos(range.start.0.saturating_sub(RANGE_MARGIN_NANOS)),
        end: UnixNanos(range.end.0.saturating_add(RANGE_MARGIN_NANOS)),
    };
    let resolver = TraceQlLinkResolver { session, tenant, range };
    let body = match query.body {
        TraceQlBody::Traces(stages) => TraceQlBody::Traces(resolver.resolve_stages(stages).await?),
        TraceQlBody::Metrics(metrics) => TraceQlBody::Metrics(resolver.resolve_metrics(metrics).await?),
    };
    Ok(TraceQlQuery { body, ..query })
}

/// Walks a query and resolves its link operators by running subqueries.
struct TraceQlLinkResolver<'a> {
    session: &'a TempoSession,
    tenant: TenantId,
    range: TimeRange,
}

type LinkResolveFuture<'f, T> = BoxFuture<'f, Result<T, TempoApiError>>;

impl TraceQlLinkResolver<'_> {
    fn resolve_metrics(&self, metrics: MetricsExpr) -> LinkResolveFuture<'_, MetricsExpr> {
        Box::pin(async move {
            Ok(match metrics {
                MetricsExpr::Function { stages, function, by } => MetricsExpr::Function {
                    stages: self.resolve_stages(stages).await?,
                    function,
                    by,
                },
                MetricsExpr::Ranked { input, highest, count } => MetricsExpr::Ranked {
                    input: self.resolve_metrics(*input).await?.into(),
                    highest,
                    count,
                },
                MetricsExpr::Filter(input, op, number) => {
                    MetricsExpr::Filter(self.resolve_metrics(*input).await?.into(), op, number)
                }
                MetricsExpr::Math(op, sides) => {
                    let sides = (
                        self.resolve_metrics(sides.0).await?,
                        self.resolve_metrics(sides.1).await?,
                    );
                    MetricsExpr::Math(op, sides.into())
                }
                MetricsExpr::Number(number) => MetricsExpr::Number(number),
            })
        })
    }

    fn resolve_stages(&self, stages: Vec<TraceQlStage>) -> LinkResolveFuture<'_, Vec<TraceQlStage>> {
        Box::pin(async move {
            let mut resolved = Vec::with_capacity(stages.len());
            for stage in stages {
                resolved.push(match stage {
                    TraceQlStage::Spans(spans) => TraceQlStage::Spans(self.resolve_spanset(spans).await?),
                    TraceQlStage::ScalarFilter(left, op, right) => TraceQlStage::ScalarFilter(
                        self.resolve_scalar(left).await?,
                        op,
                        self.resolve_scalar(right).await?,
                    ),
                    stage => stage,
                });
            }
            Ok(resolved)
        })
    }

    fn resolve_scalar(&self, scalar: SpansetScalarExpr) -> LinkResolveFuture<'_, SpansetScalarExpr> {
        Box::pin(async move {
            Ok(match scalar {
                SpansetScalarExpr::Arithmetic(op, sides) => {
                    let sides = (self.resolve_scalar(sides.0).await?, self.resolve_scalar(sides.1).await?);
                    SpansetScalarExpr::Arithmetic(op, sides.into())
                }
                SpansetScalarExpr::Pipeline(stages, inner) => {
                    SpansetScalarExpr::Pipeline(self.resolve_stages(stages).await?, inner)
                }
                scalar => scalar,
            })
        })
    }

    fn resolve_spanset(&self, spans: SpansetExpr) -> LinkResolveFuture<'_, SpansetExpr> {
        Box::pin(async move {
            let text = match &spans {
                SpansetExpr::Combined(SpansetOp::Linked(..), _) => spans.to_string(),
                _ => String::new(),
            };
            let (op, sides) = match spans {
                SpansetExpr::Filter(_) | SpansetExpr::ResolvedLink(..) => return Ok(spans),
                SpansetExpr::Pipeline(stages) => return self.resolve_stages(stages).await.map(SpansetExpr::Pipeline),
                SpansetExpr::Combined(op, sides) => (op, *sides),
            };
            let left = self.resolve_spanset(sides.0).await?;
            let right = self.resolve_spanset(sides.1).await?;
            match op {
                SpansetOp::Linked(link, sides) => {
                    let found = self.resolve_link_op(link, sides, left, right).await?;
                    Ok(SpansetExpr::ResolvedLink(found.into(), text.into()))
                }
                op => Ok(SpansetExpr::Combined(op, Box::new((left, right)))),
            }
        })
    }

    /// Returns the spans of `right` that are linked to `left` in the given direction, or the linked spans of both
    /// sides.
    async fn resolve_link_op(
        &self,
        direction: LinkDirection,
        sides: LinkedSides,
        left: SpansetExpr,
        right: SpansetExpr,
    ) -> Result<SpansetExpr, TempoApiError> {
        let right_matches = match direction {
            LinkDirection::ToLeft => filter_spanset(right, links_to_any(&self.matching_span_ids(&left).await?)),
            LinkDirection::ToRight => filter_spanset(right, has_any_id(&self.link_target_ids(&left).await?)),
        };
        if sides == LinkedSides::Right {
            return Ok(right_matches);
        }
        let left_matches = match direction {
            LinkDirection::ToLeft => filter_spanset(left, has_any_id(&self.link_target_ids(&right_matches).await?)),
            LinkDirection::ToRight => {
                filter_spanset(left, links_to_any(&self.matching_span_ids(&right_matches).await?))
            }
        };
        Ok(SpansetExpr::Combined(
            SpansetOp::Or,
            Box::new((right_matches, left_matches)),
        ))
    }

    /// Returns the ids of the spans that `side` matches.
    async fn matching_span_ids(&self, side: &SpansetExpr) -> Result<SpanIdsByTrace, TempoApiError> {
        let query = TraceQlQuery {
            body: TraceQlBody::Traces(vec![TraceQlStage::Spans(side.clone())]),
            hints: Vec::new(),
        };
        let search = TraceQlSearch::new(&query)?;
        let plan = QueryPlan {
            tenant: self.tenant,
            range: self.range,
            filter: search.filter.clone(),
            shape: QueryShape::Summaries(search.summaries_query(MAX_LINKED_TRACES + 1, MAX_LINKED_SPANS + 1)),
        };
        let found = self.session.run_plan(plan).await?.into_summaries()?;
        let mut ids = SpanIdsByTrace::new();
        for trace in &found {
            let spans = trace.sets.iter().flat_map(|set| &set.spans).map(|span| span.span_id);
            ids.entry(trace.trace_id).or_default().extend(spans);
        }
        check_limits(&ids, side)?;
        Ok(ids)
    }

    /// Returns the ids of the spans that the spans of `side` link to.
    async fn link_target_ids(&self, side: &SpansetExpr) -> Result<SpanIdsByTrace, TempoApiError> {
        let has_links = FieldExpr::Binary(
            FieldOperator::Compare(common_plan::query::CompareOp::NotEqual),
            Box::new((
                intrinsic_expr(IntrinsicField::LinkSpanId, "link:spanID"),
                FieldExpr::Value(TraceQlLiteral::Nil),
            )),
        );
        let linking = self.matching_span_ids(&filter_spanset(side.clone(), has_links)).await?;
        let traces: Vec<TraceId> = linking.keys().copied().collect();
        let mut targets = SpanIdsByTrace::new();
        for traces in traces.chunks(TRACE_FETCH_BATCH_SIZE) {
            let plan = QueryPlan::traces_by_id(self.tenant, traces.to_vec());
            let found = self.session.run_plan(plan).await?.into_traces()?;
            for RankedTrace { trace, .. } in found {
                let is_linking = |id| linking.get(&trace.trace_id).is_some_and(|ids| ids.contains(&id));
                let spans = trace.spans.iter().filter(|span| is_linking(span.span_id));
                for link in spans.flat_map(|span| &span.links) {
                    targets.entry(link.trace_id).or_default().insert(link.span_id);
                }
            }
            check_limits(&targets, side)?;
        }
        Ok(targets)
    }
}

fn check_limits(ids: &SpanIdsByTrace, side: &SpansetExpr) -> Result<(), TempoApiError> {
    let spans: usize = ids.values().map(BTreeSet::len).sum();
    if ids.len() > MAX_LINKED_TRACES || spans > MAX_LINKED_SPANS {
        Err(TempoApiError::bad_request(format!(
            "links are followed for at most {MAX_LINKED_SPANS} spans of {MAX_LINKED_TRACES} traces, and {} matches more: narrow the filter or the \
             time range",
            quote_fragment(side)
        )))
    } else {
        Ok(())
    }
}

/// Restricts `side` to the spans that match `condition`.
fn filter_spanset(side: SpansetExpr, condition: FieldExpr) -> SpansetExpr {
    SpansetExpr::Pipeline(vec![
        TraceQlStage::Spans(side),
        TraceQlStage::Spans(SpansetExpr::Filter(condition)),
    ])
}

/// Returns a condition that matches spans with a link to one of `ids`.
fn links_to_any(ids: &SpanIdsByTrace) -> FieldExpr {
    id_list_condition(
        ids,
        intrinsic_expr(IntrinsicField::LinkTraceId, "link:traceID"),
        intrinsic_expr(IntrinsicField::LinkSpanId, "link:spanID"),
    )
}

/// Returns a condition that matches the spans in `ids`.
fn has_any_id(ids: &SpanIdsByTrace) -> FieldExpr {
    id_list_condition(
        ids,
        intrinsic_expr(IntrinsicField::TraceId, "trace:id"),
        intrinsic_expr(IntrinsicField::SpanId, "span:id"),
    )
}

fn intrinsic_expr(intrinsic: IntrinsicField, name: &'static str) -> FieldExpr {
    FieldExpr::Attribute(AttributeName::Intrinsic(intrinsic, name).into())
}

/// Matches trace ids and span ids against two independent lists. This is safe because span ids are random: a listed
/// span id does not occur in another listed trace.
fn id_list_condition(ids: &SpanIdsByTrace, trace: FieldExpr, span: FieldExpr) -> FieldExpr {
    if ids.is_empty() {
        return FieldExpr::Value(TraceQlLiteral::Bool(false));
    }
    let is_in = |id_field: FieldExpr, list: String| {
        let list = FieldExpr::Value(TraceQlLiteral::Str(list.into()));
        FieldExpr::Binary(FieldOperator::RegexMatch, Box::new((id_field, list)))
    };
    FieldExpr::All(vec![
        is_in(trace, id_alternation(ids.keys())),
        is_in(span, id_alternation(ids.values().flatten().collect::<BTreeSet<_>>())),
    ])
}

/// Joins ids into a regex alternation (`a|b`), which the planner turns into a set lookup.
fn id_alternation(ids: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let mut list = String::new();
    for id in ids {
        let separator = if list.is_empty() { "" } else { "|" };
        // Writing to a `String` cannot fail.
        let _ = write!(list, "{separator}{id}");
    }
    list
}
