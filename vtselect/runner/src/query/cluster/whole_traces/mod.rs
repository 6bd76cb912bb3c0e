//! Runs plans that need whole traces. Normally one node holds all epochs of a slot and evaluates its traces. If no
//! usable node does, the slot is *split* into *parts* on several nodes. This module finds the *crossing* traces,
//! which have spans in more than one part, and `split_traces` evaluates them.
//!
//! | Module | Purpose |
//! |---|---|
//! | `reads` | The assignment of the extent to nodes, which changes when one fails |
//! | `parts` | Asks each part when its spans start, and derives which traces it must list |
//! | `crossing` | Looks up the listed traces in the other parts |
//! | `calls`, `duplicates` | The search of the service graph, which lists far fewer traces |
//! | `late_parents` | Handles the spans that arrive after that search |
//! | `summaries`, `groups` | Combine the results of the nodes with those of the crossing traces |
//! | `fetched` | Fetches traces in batches |
//! | `candidates` | Fetches all candidates, where the crossing traces cannot be found |
//! | `repeated` | Uses the same search to count each span once, in all plans |

mod calls;
mod candidates;
mod crossing;
mod duplicates;
mod fetched;
mod groups;
mod late_parents;
mod parts;
mod reads;
pub(super) mod repeated;
mod summaries;

use super::extent_reader::{ExtentReader, FanoutContext};
use common_cluster::{Extent, ReadPlan, SlotSet};
use common_plan::contract::QueryError;
use common_plan::query::parts::TraceGrouping;
use common_plan::query::{QueryPlan, QueryShape};
use reads::NodeReads;
use std::sync::Arc;
use std::time::Duration;

/// Limits the load of a query that is repeated while the traces in flight at a placement change are completed.
const CONCURRENT_WRITE_BACKOFF: Duration = Duration::from_millis(250);

/// Why an attempt to evaluate some reads has sent no result.
enum Interruption {
    /// A node has failed, and these reads replace the attempted ones. They have more parts, so the attempts end.
    Reassigned(NodeReads),
    /// The trace ids do not fit into one request, or into memory.
    TooManyTraces,
    /// A missing parent has arrived in another part. Ended epochs gain no further orphans, so the attempts end.
    ConcurrentWrite,
    Failed(QueryError),
}

impl From<QueryError> for Interruption {
    fn from(error: QueryError) -> Self {
        Self::Failed(error)
    }
}

/// Executes a plan that [needs whole traces](QueryShape::needs_whole_traces).
async fn execute(fanout: FanoutContext, plan: Arc<QueryPlan>, extent: Extent) -> Result<(), QueryError> {
    let deferred = ExtentReader::run_from(fanout.clone(), plan.clone(), None, extent).await?;
    execute_deferred(fanout, plan, deferred).await
}

/// Executes the reads that an [`ExtentReader`] has left out, because they split slots.
async fn execute_deferred(
    fanout: FanoutContext,
    plan: Arc<QueryPlan>,
    deferred: Vec<ReadPlan>,
) -> Result<(), QueryError> {
    if deferred.is_empty() {
        return Ok(());
    }
    let state = fanout.state()?;
    let mut pending = vec![NodeReads::new(&fanout, &state, deferred)];
    while let Some(reads) = pending.pop() {
        let split_slots = reads.split_slots();
        match evaluate(&fanout, &plan, &reads).await {
            Ok(()) => {}
            Err(Interruption::Failed(error)) => return Err(error),
            Err(Interruption::Reassigned(reads)) => pending.push(reads),
            Err(Interruption::ConcurrentWrite) => {
                tokio::time::sleep(CONCURRENT_WRITE_BACKOFF).await;
                fanout.output.context.check()?;
                pending.push(reads);
            }
            Err(Interruption::TooManyTraces) if split_slots.len() > 1 => pending.extend(reads.subdivide()),
            Err(Interruption::TooManyTraces) => pending.push(fetch_slots(&fanout, &plan, &reads, &split_slots).await?),
        }
    }
    Ok(())
}

async fn evaluate(fanout: &FanoutContext, plan: &QueryPlan, reads: &NodeReads) -> Result<(), Interruption> {
    let grouping = match &plan.shape {
        QueryShape::Summaries(query) => return summaries::evaluate(fanout, plan, query, reads).await,
        QueryShape::SpanGroups(query) => TraceGrouping::Spans(query.clone()),
        QueryShape::ServiceGraph(query) => TraceGrouping::Calls(query.clone()),
        QueryShape::Restricted(query) => query.grouping.clone(),
        _ => return Err(QueryError::Invalid("the plan cannot be evaluated in parts".into()).into()),
    };
    groups::evaluate(fanout, plan, &grouping, reads).await
}

/// Treats every candidate trace in `slots` as crossing, which is exact but slow. Returns the reads of the other slots.
async fn fetch_slots(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    reads: &NodeReads,
    slots: &SlotSet,
) -> Result<NodeReads, QueryError> {
    candidates::evaluate(fanout, plan, reads.extent().within(slots)).await?;
    Ok(reads.without(slots))
}
