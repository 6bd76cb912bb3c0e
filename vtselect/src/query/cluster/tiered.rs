//! Lets queries of partitions in the bucket succeed while replicas on the disks are lost. Pure.
//!
//! The node that is asked for the newest epoch of a slot also reads that slot in the bucket. If a query covers only partitions there,
//! the earlier epochs add nothing to its result, and it does not matter that no node has them any more.

use common::cluster::{ClusterState, Extent, ExtentRange, SlotSet};
use common::contract::QueryContext;
use common::ids::Epoch;
use common::query::{Plan, Shape};

/// `extent`, which has all epochs of its slots, without the lost epochs that cannot affect the result.
pub(super) fn skip_lost_epochs(state: &ClusterState, plan: &Plan, context: &QueryContext, extent: Extent) -> Extent {
    let is_in_bucket = last_day_read(plan).is_some_and(|day| day < state.bucket.bucket_only_before);
    // Storage nodes choose between disk and bucket by the state under which the query began, which must already include the loss.
    let began_after_loss = context
        .first_version()
        .is_some_and(|version| version >= state.placed_at);
    if !is_in_bucket || !began_after_loss {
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

/// The newest partition that the result depends on; `None` if the time range does not limit that.
fn last_day_read(plan: &Plan) -> Option<u32> {
    let last_day = plan.range.end.day();
    match plan.shape {
        Shape::Ranking { .. } | Shape::Rows(_) | Shape::Columns | Shape::Aggregate(_) => Some(last_day),
        Shape::Differences(_) | Shape::DifferencesOf(..) | Shape::DifferencesOverTime(..) => Some(last_day),
        // These read whole traces, which may continue after midnight.
        Shape::Search { .. } | Shape::Summaries(_) | Shape::SpanGroups(_) | Shape::Calls | Shape::ServiceGraph(_) => {
            last_day.checked_add(1)
        }
        Shape::TracesById(_) | Shape::Catalogue(_) | Shape::Usage(_) => None,
    }
}
