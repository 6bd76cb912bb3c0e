//! Lets queries of cold partitions succeed even if local replicas are lost. All functions are pure.
//!
//! The node that serves the newest epoch of a slot also reads that slot from object storage. If a query covers only
//! cold partitions, earlier epochs add nothing to its result, so it does not matter that no node has them anymore.

use common_cluster::{ClusterState, Extent, ExtentRange, SlotSet};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_plan::contract::QueryContext;
use common_plan::query::{QueryPlan, QueryShape};

/// Returns `extent`, which must cover all epochs of its slots, without the lost epochs that cannot affect the result.
pub(super) fn skip_lost_epochs(
    state: &ClusterState,
    plan: &QueryPlan,
    context: &QueryContext,
    extent: Extent,
) -> Extent {
    let is_cold = last_day_read(plan).is_some_and(|day| day < state.tiering.bucket_only_before);
    // Storage nodes choose between disk and object storage based on the cluster state at the start of the query, which
    // must already include the loss.
    let began_after_loss = context
        .first_version()
        .is_some_and(|version| version >= state.placed_at);
    if !is_cold || !began_after_loss {
        return extent;
    }
    let has_lost_epochs = |slot: &_| {
        let mut history = state.placement.history(*slot).iter();
        history.any(|entry| entry.replicas.is_empty())
    };
    let slots: SlotSet = extent.slot_set().iter().filter(has_lost_epochs).collect();
    if slots.is_empty() {
        return extent;
    }
    let mut narrowed = extent.within(&extent.slot_set().without(&slots));
    narrowed.ranges.push(ExtentRange {
        epochs: (state.epoch, Epoch(u32::MAX)),
        slots,
    });
    narrowed
}

/// Returns the day of the newest partition that the result depends on, or `None` if the time range does not limit it.
fn last_day_read(plan: &QueryPlan) -> Option<Date> {
    let last_day = plan.range.end.day();
    match plan.shape {
        QueryShape::Ranking { .. } | QueryShape::Rows(_) | QueryShape::Columns | QueryShape::Aggregate(_) => {
            Some(last_day)
        }
        QueryShape::Differences(_) | QueryShape::DifferencesOf(..) | QueryShape::DifferencesOverTime(..) => {
            Some(last_day)
        }
        // These read whole traces, which may continue after midnight.
        QueryShape::Search { .. }
        | QueryShape::Summaries(_)
        | QueryShape::SpanGroups(_)
        | QueryShape::Part(_)
        | QueryShape::Restricted(_)
        | QueryShape::ServiceGraph(_) => Some(last_day + 1),
        QueryShape::TracesById(_) | QueryShape::Catalog(_) | QueryShape::Usage(_) | QueryShape::Reserved(_) => None,
    }
}
