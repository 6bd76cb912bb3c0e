//! Counts a span once if it has records on both sides of a placement change. Stores merge records only within one entry
//! of a slot's history, so these stay apart until rebalancing has joined the entries and verification has run.
//!
//! The nodes leave out the *repeated* traces, which have a span id more than once. This process fetches their records,
//! merges them and evaluates the plan on the result.
//!
//! | Module | Purpose |
//! |---|---|
//! | `epochs` | Tells which epochs may have records of the same span |
//! | `search` | Finds the repeated traces |
//! | `single_spans` | Evaluates the plans that do not need whole traces |
//! | `summaries` | Evaluates searches |

mod epochs;
mod search;
mod single_spans;
mod summaries;

use super::Interruption;
use super::fetched::{ExtentFetcher, in_slot_order};
use crate::query::cluster::extent_reader::{ExtentReader, FanoutContext};
use crate::query::cluster::search::merge_chunks;
use crate::query::cluster::verification::may_have_merged;
use common_cluster::{Extent, Slot};
use common_model::ids::Epoch;
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::parts::{HiddenSpans, HiddenTraces, RestrictedQuery, TraceGrouping};
use common_plan::query::{QueryPlan, QueryShape};
use futures::future::{BoxFuture, FutureExt as _};
use search::RepeatedTraces;
use std::sync::Arc;

/// How often a result is discarded because a span was repeated during its evaluation. Without a limit, a query would not
/// end while a client replays its queue.
const MAX_DISCARDED_RESULTS: usize = 2;

/// Executes a plan that reads single spans or needs whole traces.
pub(in crate::query::cluster) async fn execute(
    mut fanout: FanoutContext,
    plan: QueryPlan,
    extent: Extent,
) -> Result<(), QueryError> {
    // An erasure must find every record. A live tail recognizes repeated spans itself, and also reads outside its range.
    let options = fanout.output.context.options();
    if options.for_erasure || options.hints.arrivals.is_some() || !depends_on_repeats(&plan) {
        return run_on_nodes(fanout, plan, extent).await;
    }
    let first_state = fanout.state()?;
    if first_state.verification.unverified_merges_from().is_some() {
        fanout.replica_reads = Some(Arc::default());
    }
    let mut pending = vec![extent];
    while let Some(extent) = pending.pop() {
        match evaluate_until_stable(&fanout, &plan, &extent).boxed().await {
            Ok(unread) => pending.extend(unread),
            Err(Interruption::Failed(error)) => return Err(error),
            Err(_) => pending.extend(halves(&extent)?),
        }
    }
    // A search on a replica that has merged its records says nothing about one that has not.
    if let Some(reads) = &fanout.replica_reads
        && may_have_merged(&first_state, &*fanout.state()?)
        && reads.has_switched_replicas()
    {
        fanout.output.context.caveats().add(
            CaveatReason::SuspectedDuplicates,
            "this query switched replicas while verification merged repeated spans, which may count twice in it",
        );
    }
    Ok(())
}

/// False for a search without conditions on whole traces, because stores merge the records of its matches.
fn depends_on_repeats(plan: &QueryPlan) -> bool {
    match &plan.shape {
        QueryShape::Summaries(query) => !query.stages.is_empty() || plan.filter.needs_trace(),
        shape => shape.reads_single_spans() || shape.needs_whole_traces(),
    }
}

/// Divides an extent with too many traces by slot.
fn halves(extent: &Extent) -> Result<[Extent; 2], QueryError> {
    let slots: Vec<Slot> = extent.slot_set().iter().collect();
    if slots.len() < 2 {
        return Err(QueryError::Unavailable(
            "too many traces have spans on both sides of a placement change to count each span once: shorten the \
             time range, or wait until rebalancing and verification have ended"
                .into(),
        ));
    }
    let half = extent.within(&slots.iter().copied().take(slots.len() / 2).collect());
    Ok([extent.without(&half), half])
}

/// Evaluates the plan and sends its result. A second search shows whether the nodes may have counted a record that
/// arrived after the first. Returns the parts of the extent that are still to be evaluated.
async fn evaluate_until_stable(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
) -> Result<Vec<Extent>, Interruption> {
    let context = &fanout.output.context;
    let epoch = fanout.state()?.epoch;
    let Some(mut repeated) = search::find(fanout, plan, extent).await? else {
        return Ok(evaluate_without_repeats(fanout, plan, epoch, extent).boxed().await?);
    };
    // Rows may be too many to hold back.
    let is_streamed = matches!(plan.shape, QueryShape::Rows(_));
    let max_discarded = if is_streamed { 0 } else { MAX_DISCARDED_RESULTS };
    for _ in 0..max_discarded {
        let (inner, chunks) = fanout.subquery();
        let evaluation = evaluate(inner, plan, extent, &repeated);
        let (evaluated, merged) = tokio::join!(evaluation, merge_chunks(plan, context, chunks));
        let (result, memory) = merged?;
        evaluated?;
        let Some(more) = search::find_more(fanout, plan, extent, Some(&repeated)).await? else {
            // The consumer reserves the memory of the result itself.
            drop(memory);
            fanout.output.send(Ok(result), None).await?;
            return Ok(Vec::new());
        };
        repeated = more;
    }
    evaluate(fanout.clone(), plan, extent, &repeated).await?;
    warn_of_more(fanout, plan, extent, Some(&repeated)).await?;
    Ok(Vec::new())
}

/// Evaluates an extent that cannot have repeated spans in `epoch`. If a later epoch begins meanwhile, it returns the
/// slots that are still unread, and searches the others.
async fn evaluate_without_repeats(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    epoch: Epoch,
    extent: &Extent,
) -> Result<Vec<Extent>, QueryError> {
    let shared = Arc::new(plan.clone());
    let (deferred, unread) = ExtentReader::run_in_epoch(fanout.clone(), shared.clone(), epoch, extent.clone()).await?;
    super::execute_deferred(fanout.clone(), shared, deferred)
        .boxed()
        .await?;
    if fanout.state()?.epoch != epoch {
        let read = unread.iter().fold(extent.clone(), |read, part| read.without(part));
        warn_of_more(fanout, plan, &read, None).await?;
    }
    Ok(unread)
}

/// Adds a caveat to a result that is already sent, if the extent now has other repeated traces than the `known` ones.
async fn warn_of_more(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
    known: Option<&RepeatedTraces>,
) -> Result<(), QueryError> {
    let has_more = match search::find_more(fanout, plan, extent, known).boxed().await {
        Ok(more) => more.is_some(),
        Err(Interruption::Failed(error)) => return Err(error),
        // The result is sent, so the extent must not be divided and evaluated again.
        Err(_) => true,
    };
    if has_more {
        fanout.output.context.caveats().add(
            CaveatReason::SuspectedDuplicates,
            "spans from before a placement change were sent again during this query, and may count twice in it",
        );
    }
    Ok(())
}

async fn evaluate(
    fanout: FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
    repeated: &RepeatedTraces,
) -> Result<(), QueryError> {
    if repeated.traces.is_empty() {
        return run_on_nodes(fanout, plan.clone(), extent.clone()).await;
    }
    let grouping = match &plan.shape {
        QueryShape::Summaries(query) => return summaries::evaluate(&fanout, plan, query, extent, repeated).await,
        QueryShape::SpanGroups(query) => TraceGrouping::Spans(query.clone()),
        QueryShape::ServiceGraph(query) => TraceGrouping::Calls(query.clone()),
        QueryShape::Restricted(query) => query.grouping.clone(),
        _ => return single_spans::evaluate(fanout, plan, extent, repeated).await,
    };
    let traces = in_slot_order(&repeated.traces);
    let mut node_plan = plan.clone();
    let mut hidden = node_plan.take_hidden_spans();
    hidden.push(HiddenSpans {
        starts: plan.range.into(),
        traces: HiddenTraces::Listed(traces.clone()),
    });
    node_plan.shape = QueryShape::Restricted(RestrictedQuery { grouping, hidden });
    run_on_nodes(fanout.clone(), node_plan, extent.clone()).await?;
    let fetcher = ExtentFetcher::new(&fanout, plan.tenant, extent.clone());
    fetcher.send_groups(plan, repeated.horizon, &traces).await
}

fn run_on_nodes(fanout: FanoutContext, plan: QueryPlan, extent: Extent) -> BoxFuture<'static, Result<(), QueryError>> {
    if plan.shape.needs_whole_traces() {
        super::execute(fanout, Arc::new(plan), extent).boxed()
    } else {
        ExtentReader::run(fanout, Arc::new(plan), extent).boxed()
    }
}
