//! Reference evaluation of a query plan over a list of spans.

use super::{parts, usage};
use common_model::ids::TraceId;
use common_model::span::{Span, SpanKind, Trace};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::eval::{self, CompiledFilter};
use common_plan::query::graph::{ServiceGraphQuery, add_trace_calls};
use common_plan::query::parts::{RestrictedQuery, TraceGrouping};
use common_plan::query::traces::{
    CompiledSpanGroupsQuery, CompiledTraceQuery, SearchRange, SpanGroupsQuery, SummariesQuery, TraceHorizon,
};
use common_plan::query::{
    AttrLevel, CatalogQuery, QueryPlan, QueryResult, QueryShape, RankedTrace, ScanStats, ServiceOperation, TraceOrder,
    span_results,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Evaluates `plan` over all spans of its tenant. The spans must be deduplicated, as in a store
/// ([`common_model::span::dedup`]).
///
/// When spans are counted, a span with a [weight](QueryContext::weigh) counts that many times. It counts once in
/// traces, rows, groups within a single trace, and storage usage.
///
/// Catalog queries ignore the time range and the filter. Spans whose resource has no service name belong to the empty
/// service name.
pub fn evaluate_plan(plan: &QueryPlan, spans: &[Span], context: &QueryContext) -> Result<QueryResult, QueryError> {
    plan.check()?;
    let mut result = match &plan.shape {
        QueryShape::TracesById(ids) => traces_by_id(ids, spans),
        QueryShape::Search { order, .. } => search(plan, *order, spans, context)?,
        QueryShape::Ranking { order, .. } => without_spans(search(plan, *order, spans, context)?),
        QueryShape::Catalog(query) => catalog(query, spans),
        QueryShape::Reserved(reserved) => match *reserved {},
        QueryShape::Rows(_)
        | QueryShape::Aggregate(_)
        | QueryShape::Columns
        | QueryShape::Differences(_)
        | QueryShape::DifferencesOf(..)
        | QueryShape::DifferencesOverTime(..) => single_spans(plan, spans, context)?,
        QueryShape::ServiceGraph(query) => service_graph(plan, query, spans, &|_| false, context)?,
        QueryShape::Part(query) => parts::evaluate(query, plan.range, spans, &matching(plan, spans)?),
        QueryShape::Restricted(query) => restricted(plan, query, spans, context)?,
        QueryShape::Usage(query) => QueryResult::Groups {
            groups: usage::groups(query, &matching(plan, spans)?),
            stats: scan_stats(spans),
        },
        QueryShape::SpanGroups(query) => span_groups(plan, query, spans, &|_| true, context)?,
        QueryShape::Summaries(query) => summaries(plan, query, spans, context)?,
    };
    result.finish(plan);
    Ok(result)
}

/// Returns the spans that conditions on whole traces see in a store with this horizon.
pub fn spans_within_horizon(spans: &[Span], horizon: TraceHorizon) -> Vec<Span> {
    let traces = by_trace(spans).into_values();
    traces
        .flat_map(|trace| horizon.apply(&trace).into_owned().spans)
        .collect()
}

fn by_trace(spans: &[Span]) -> BTreeMap<TraceId, Trace> {
    let mut lists: BTreeMap<TraceId, Vec<Span>> = BTreeMap::new();
    for span in spans {
        lists.entry(span.trace_id).or_default().push(span.clone());
    }
    lists
        .into_iter()
        .map(|(id, spans)| (id, Trace::new(id, spans)))
        .collect()
}

fn traces_by_id(ids: &[TraceId], spans: &[Span]) -> QueryResult {
    let requested: BTreeSet<_> = ids.iter().collect();
    let traces = by_trace(spans)
        .into_values()
        .filter(|trace| requested.contains(&trace.trace_id));
    QueryResult::Traces {
        found: traces.map(|trace| RankedTrace { rank: 0, trace }).collect(),
        stats: ScanStats::default(),
    }
}

/// Returns the spans that match the plan.
fn matching<'s>(plan: &QueryPlan, spans: &'s [Span]) -> Result<Vec<&'s Span>, QueryError> {
    let filter = plan.filter.compile()?;
    Ok(spans.iter().filter(|span| matches_plan(plan, &filter, span)).collect())
}

/// Repeats each matching span according to its weight.
fn single_spans(plan: &QueryPlan, spans: &[Span], context: &QueryContext) -> Result<QueryResult, QueryError> {
    let mut weighted = Vec::new();
    for span in matching(plan, spans)? {
        let weight = span_results::weight(&plan.shape, span, context);
        weighted.extend(std::iter::repeat_n(span, weight as usize));
    }
    let mut result = span_results::evaluate(&plan.shape, &weighted, context)?;
    if let Some(stats) = result.stats_mut() {
        *stats = scan_stats(spans);
    }
    Ok(result)
}

fn matches_plan(plan: &QueryPlan, filter: &CompiledFilter, span: &Span) -> bool {
    plan.range.contains(span.start) && eval::matches(filter, span)
}

fn search(
    plan: &QueryPlan,
    order: TraceOrder,
    spans: &[Span],
    context: &QueryContext,
) -> Result<QueryResult, QueryError> {
    let filter = plan.filter.compile()?;
    let range = SearchRange::for_plan(plan, context);
    let is_match = |span: &&Span| range.includes(span.start, span.duration_nanos()) && eval::matches(&filter, *span);
    let mut found = Vec::new();
    for trace in by_trace(spans).into_values() {
        context.check()?;
        let matching = trace.spans.iter().filter(is_match);
        let rank = matching
            .map(|span| match order {
                TraceOrder::Newest => span.start.0,
                TraceOrder::Slowest => span.duration_nanos(),
            })
            .max();
        if let Some(rank) = rank {
            found.push(RankedTrace { rank, trace });
        }
    }
    Ok(QueryResult::Traces {
        found,
        stats: scan_stats(spans),
    })
}

fn summaries(
    plan: &QueryPlan,
    query: &SummariesQuery,
    spans: &[Span],
    context: &QueryContext,
) -> Result<QueryResult, QueryError> {
    let program = CompiledTraceQuery::with_summaries(&plan.filter, query)?;
    let mut found = Vec::new();
    for trace in by_trace(spans).into_values() {
        context.check()?;
        found.extend(program.summarize_trace(&trace, SearchRange::for_plan(plan, context)));
    }
    Ok(QueryResult::Summaries {
        found,
        stats: scan_stats(spans),
    })
}

fn restricted(
    plan: &QueryPlan,
    query: &RestrictedQuery,
    spans: &[Span],
    context: &QueryContext,
) -> Result<QueryResult, QueryError> {
    let matchers: Vec<_> = query.hidden.iter().map(|hidden| hidden.traces.compile()).collect();
    let is_hidden = |span: &Span| {
        let mut all = query.hidden.iter().zip(&matchers);
        all.any(|(hidden, traces)| hidden.starts.contains(span.start) && traces.matches(span.trace_id))
    };
    match &query.grouping {
        TraceGrouping::Calls(query) => service_graph(plan, query, spans, &is_hidden, context),
        TraceGrouping::Spans(query) => {
            let filter = plan.candidate_filter().compile()?;
            let is_candidate = |span: &Span| matches_plan(plan, &filter, span) && !is_hidden(span);
            span_groups(plan, query, spans, &is_candidate, context)
        }
    }
}

/// Groups the spans of the traces that have a candidate span.
fn span_groups(
    plan: &QueryPlan,
    query: &SpanGroupsQuery,
    spans: &[Span],
    is_candidate: &dyn Fn(&Span) -> bool,
    context: &QueryContext,
) -> Result<QueryResult, QueryError> {
    let grouping = CompiledSpanGroupsQuery::new(&plan.filter, query, context.sampling_rules())?;
    let mut groups = query.empty_groups();
    for trace in by_trace(spans).into_values() {
        context.check()?;
        if trace.spans.iter().any(is_candidate) {
            grouping.add_trace(&trace, plan.range, &mut groups, context);
        }
    }
    let stats = scan_stats(spans);
    Ok(QueryResult::Groups { groups, stats })
}

fn service_graph(
    plan: &QueryPlan,
    query: &ServiceGraphQuery,
    spans: &[Span],
    is_hidden: &dyn Fn(&Span) -> bool,
    context: &QueryContext,
) -> Result<QueryResult, QueryError> {
    let filter = plan.filter.compile()?;
    let is_match = |span: &Span| matches_plan(plan, &filter, span) && !is_hidden(span);
    let mut groups = query.empty_groups();
    for trace in by_trace(spans).into_values() {
        add_trace_calls(query, &trace, &is_match, &mut groups, context)?;
    }
    Ok(QueryResult::Groups {
        groups,
        stats: scan_stats(spans),
    })
}

fn without_spans(mut result: QueryResult) -> QueryResult {
    if let QueryResult::Traces { found, .. } = &mut result {
        found.iter_mut().for_each(|found| found.trace.spans.clear());
    }
    result
}

fn scan_stats(spans: &[Span]) -> ScanStats {
    ScanStats {
        rows_scanned: spans.len() as u64,
        ..ScanStats::default()
    }
}

fn catalog(query: &CatalogQuery, spans: &[Span]) -> QueryResult {
    match query {
        CatalogQuery::Services => {
            QueryResult::Services(spans.iter().map(|span| Arc::from(&*span.service_name())).collect())
        }
        CatalogQuery::Operations { service, kind } => QueryResult::Operations(operations(service, *kind, spans)),
        CatalogQuery::AttributeNames => {
            let mut names = BTreeSet::new();
            for span in spans {
                for level in AttrLevel::ALL {
                    names.extend(eval::attributes(level, span).iter().map(|a| (level, a.key.clone())));
                }
            }
            QueryResult::AttributeNames(names)
        }
    }
}

fn operations(service: &str, kind: Option<SpanKind>, spans: &[Span]) -> BTreeSet<ServiceOperation> {
    let service_spans = spans.iter().filter(|span| span.service_name() == service);
    let kind_spans = service_spans.filter(|span| kind.is_none_or(|kind| span.kind == kind));
    kind_spans
        .map(|span| ServiceOperation {
            name: span.name.clone(),
            kind: span.kind,
        })
        .collect()
}
