//! Evaluates plans in this process, for the traces that no single storage node or member of a federation holds.

use common_model::ids::TraceId;
use common_model::span::{Span, Trace};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::graph::add_trace_calls;
use common_plan::query::parts::HiddenSpans;
use common_plan::query::traces::{CompiledSpanGroupsQuery, SearchRange, TraceHorizon, TraceSummary};
use common_plan::query::{
    AggregateGroups, Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TraceOrder, eval,
};
use std::cmp::Reverse;
use std::sync::Arc;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Large enough to amortize the round trip that fetches them.
pub(super) const TRACES_PER_BATCH: usize = 512;

/// Factor by which the limit of a search grows if too many of its matches were fragments of crossing traces.
pub(super) const LIMIT_GROWTH_FACTOR: usize = 4;

/// Orders the results of a search, best first.
pub(super) type SortKey = (Reverse<u64>, TraceId);

/// Adds a trace to the groups of a plan.
pub(super) type TraceGrouper = Arc<dyn Fn(&Trace, &mut AggregateGroups) -> Result<(), QueryError> + Send + Sync>;

pub(super) fn sort_key(summary: &TraceSummary) -> SortKey {
    (Reverse(summary.rank), summary.trace_id)
}

/// Returns the times and the filter of the spans through which a trace could reach `min_rank` in a search.
pub(super) fn candidates_from_rank(
    plan: &QueryPlan,
    order: TraceOrder,
    min_rank: u64,
    context: &QueryContext,
) -> (SearchRange, SpanFilter) {
    let mut range = SearchRange::for_plan(plan, context);
    let mut filter = plan.candidate_filter().into_owned();
    match order {
        TraceOrder::Newest if min_rank < plan.range.start.0 => {}
        TraceOrder::Newest => range = TimeRange::new(UnixNanos(min_rank), plan.range.end).into(),
        TraceOrder::Slowest => {
            let long_enough = Predicate::Int {
                min: min_rank.into(),
                max: u64::MAX.into(),
            };
            filter = filter.and(SpanFilter::Test(Column::Field(SpanField::Duration), long_enough));
        }
    }
    (range, filter)
}

/// Returns the plan's empty groups, and the function that fills them.
pub(super) fn compile_grouping(
    plan: &QueryPlan,
    horizon: TraceHorizon,
    context: QueryContext,
) -> Result<(AggregateGroups, TraceGrouper), QueryError> {
    let mut plan = plan.clone();
    let is_hidden = compile_hidden_spans(plan.take_hidden_spans());
    let range = plan.range;
    let filter = plan.candidate_filter().compile()?;
    let is_candidate =
        move |span: &Span| range.contains(span.start) && eval::matches(&filter, span) && !is_hidden(span);
    match &plan.shape {
        QueryShape::SpanGroups(query) => {
            let grouping = CompiledSpanGroupsQuery::new(&plan.filter, query, context.sampling_rules())?;
            let add_trace: TraceGrouper = Arc::new(move |trace: &Trace, groups: &mut AggregateGroups| {
                if trace.spans.iter().any(&is_candidate) {
                    grouping.add_trace(&horizon.apply(trace), range, groups, &context);
                }
                Ok(())
            });
            Ok((query.empty_groups(), add_trace))
        }
        QueryShape::ServiceGraph(query) => {
            let graph_query = query.clone();
            let add_trace: TraceGrouper = Arc::new(move |trace: &Trace, groups: &mut AggregateGroups| {
                add_trace_calls(&graph_query, trace, &is_candidate, groups, &context)
            });
            Ok((query.empty_groups(), add_trace))
        }
        _ => Err(QueryError::Invalid("the plan does not group whole traces".into())),
    }
}

fn compile_hidden_spans(hidden: Vec<HiddenSpans>) -> impl Fn(&Span) -> bool {
    let compile = |spans: HiddenSpans| (spans.starts, spans.traces.compile());
    let matchers: Vec<_> = hidden.into_iter().map(compile).collect();
    move |span| {
        let mut matchers = matchers.iter();
        matchers.any(|(starts, traces)| starts.contains(span.start) && traces.matches(span.trace_id))
    }
}

pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, QueryError> {
    // Servers have several threads. A simulation has one, and a second would make its runs unrepeatable.
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return Ok(work());
    }
    let outcome = tokio::task::spawn_blocking(work).await;
    outcome.map_err(|error| QueryError::Storage(error.to_string()))
}
