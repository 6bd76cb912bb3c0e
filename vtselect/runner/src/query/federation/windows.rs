//! Decides which members a plan needs. A trace can continue beyond the window of a member, but is joined only within
//! the maximum trace duration, as in local storage. A member that was retired earlier than that may be down.

use super::fanout::Fanout;
use super::lookup::required_traces;
use super::targets::Target;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::parts::PartQuery;
use common_plan::query::scalar::format_rfc3339;
use common_plan::query::traces::SearchRange;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// What the plans of one request know about its times.
#[derive(Default)]
pub(super) struct RequestTimes {
    /// Covers the ranges of all plans that are no [follow-ups](is_follow_up).
    searched: Mutex<Option<TimeRange>>,
    max_trace_duration: OnceCell<Duration>,
}

/// Removes the targets that cannot affect the result of `plan`, or makes them optional if it is a follow-up.
pub(super) async fn select_targets(fanout: &mut Fanout, plan: &QueryPlan) {
    let has_windows = fanout
        .targets
        .iter()
        .any(|target| target.member.window != TimeRange::ALL);
    if !has_windows || fanout.call.is_lookup {
        return;
    }
    if is_follow_up(fanout, plan) {
        let Some(searched) = *fanout.times.searched.lock() else {
            return;
        };
        let near = with_trace_margin(fanout, searched).await;
        for target in &mut fanout.targets {
            if target.member.clip(near).is_none() {
                *target = Arc::new(target.to_optional());
            }
        }
        return;
    }
    fanout.times.record(plan.range);
    report_gaps(fanout, plan.range);
    if reads_beyond_range(fanout, plan) {
        let near = with_trace_margin(fanout, plan.range).await;
        fanout.targets.retain(|target| target.member.clip(near).is_some());
    }
}

/// Adds a caveat for each period of `range` that lies between the windows, which is usually a mistake in one of them.
fn report_gaps(fanout: &Fanout, range: TimeRange) {
    let mut windows: Vec<TimeRange> = fanout.targets.iter().map(|target| target.member.window).collect();
    windows.sort_by_key(|window| window.start);
    let mut covered_until = windows.first().map_or(UnixNanos::MAX, |first| first.end);
    for window in windows {
        let first_uncovered = UnixNanos(covered_until.0.saturating_add(1));
        if first_uncovered < window.start && range.overlaps(first_uncovered, UnixNanos(window.start.0 - 1)) {
            let [from, until] = [first_uncovered, window.start].map(|time| format_rfc3339(time.0.cast_signed()));
            let message = format!("no member is queried from {from} until {until}: check their `from` and `until`");
            fanout.context.caveats().add_out_of_scope(&message);
        }
        covered_until = covered_until.max(window.end);
    }
}

impl RequestTimes {
    pub(super) fn record(&self, range: TimeRange) {
        let mut searched = self.searched.lock();
        *searched = Some(searched.map_or(range, |searched| searched.hull(range)));
    }
}

/// True if the plan checks an earlier result, or completes traces that were found earlier. Its time range is then not
/// that of the request.
fn is_follow_up(fanout: &Fanout, plan: &QueryPlan) -> bool {
    fanout.context.options().hints.is_check || (plan.range == TimeRange::ALL && required_traces(plan).is_some())
}

/// For other plans, [`Target::clip`] is enough.
fn reads_beyond_range(fanout: &Fanout, plan: &QueryPlan) -> bool {
    plan.shape.needs_whole_traces()
        || matches!(plan.shape, QueryShape::Search { .. })
        || SearchRange::for_plan(plan, &fanout.context).matches_overlap
}

/// Returns the times at which the traces of `range` can have spans, as far as that matters for the windows.
async fn with_trace_margin(fanout: &Fanout, range: TimeRange) -> TimeRange {
    if fanout.targets.iter().all(|target| target.member.clip(range).is_some()) {
        return range;
    }
    let margin = max_trace_duration(fanout, range).await;
    range.widened(margin)
}

/// Returns the lowest `--storage.maxTraceDuration` of the members that have spans of `range`, or [`Duration::MAX`] if
/// none reports one. Only the first call of a request takes a round trip.
pub(super) async fn max_trace_duration(fanout: &Fanout, range: TimeRange) -> Duration {
    let known = &fanout.times.max_trace_duration;
    *known.get_or_init(|| read_max_trace_duration(fanout, range)).await
}

async fn read_max_trace_duration(fanout: &Fanout, range: TimeRange) -> Duration {
    // A range without spans makes the inventory cheap.
    let inventory = QueryPlan {
        tenant: TenantId::default(),
        range: TimeRange::new(UnixNanos(0), UnixNanos(0)),
        filter: SpanFilter::All,
        shape: QueryShape::Part(PartQuery::Inventory { all_days: false }),
    };
    let mut members = BTreeSet::new();
    let to_plan = |target: &Arc<Target>| {
        let is_asked = target.member.clip(range).is_some() && members.insert(target.member.name.clone());
        is_asked.then(|| inventory.clone())
    };
    let plans = fanout.targets.iter().map(to_plan).collect();
    let mut fanout = fanout.scoped();
    fanout.context = fanout.context.auxiliary();
    // The plan itself reports a failure of these members.
    let results = fanout.collect_each(plans).await.unwrap_or_default();
    let limits = results.into_iter().filter_map(|result| match result {
        Some(QueryResult::Inventory(inventory)) => inventory.max_trace_duration,
        _ => None,
    });
    limits.min().unwrap_or(Duration::MAX)
}
