//! Counts long spans in the window in which they end, for remote write. A span arrives after its end, which may be long
//! after the window of its start was written.
//!
//! Short spans still count when they start, as in all queries. Every span thus belongs to exactly one window, which
//! depends only on the span, so adjacent windows add up no matter which node computes them.

use super::error::PromApiError;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::PlanHints;
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, GroupKey, GroupKeyValue, QueryPlan, QueryShape,
    SpanField, SpanFilter,
};
use std::collections::BTreeSet;
use std::time::Duration;
use vtselect_runner::query::QuerySession;
use vtselect_runner::query::checks::{MAX_SPAN_DURATION, long_spans_ending_in};

/// The precision with which the starts of long spans are located. A service graph plan reads this far around its range
/// in any case.
const START_BUCKET_NANOS: u64 = 600_000_000_000;

/// Candidates for the last part of a window, in minutes. The part before it can be counted without a filter if none of
/// its spans outlasts the window.
const RECENT_PART_MINUTES: [u64; 3] = [1, 10, 60];

const MINUTE_NANOS: u64 = 60_000_000_000;

/// The rule that assigns spans to windows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LongSpanCounting {
    /// Spans longer than this count when they end.
    pub(super) threshold: Duration,
}

impl LongSpanCounting {
    /// Returns the range in which the spans that count in `window` may start.
    pub(super) fn start_range(window: TimeRange) -> TimeRange {
        TimeRange::new(window.start.saturating_sub(MAX_SPAN_DURATION), window.end)
    }

    /// Runs a plan that returns groups, over the spans that count in the plan's range.
    pub(super) async fn run(
        self,
        session: &QuerySession,
        plan: &QueryPlan,
        hints: PlanHints,
    ) -> Result<AggregateGroups, PromApiError> {
        let window = plan.range;
        let ends_later = self.ends_within(window.end.0.saturating_add(1), u64::MAX);
        let locate = |range, filter: &SpanFilter| {
            locate_starts(session, plan.tenant, range, plan.filter.clone().and(filter.clone()))
        };
        let mut rest = window;
        let mut parts = Vec::new();

        // Without a condition on the end, storage can use rollups and cached calls for most of a day.
        for minutes in RECENT_PART_MINUTES {
            let split = (window.end.0.saturating_add(1) / MINUTE_NANOS).saturating_sub(minutes) * MINUTE_NANOS;
            if split <= window.start.0 {
                break;
            }
            let early = TimeRange::new(window.start, UnixNanos(split - 1));
            if !locate(early, &ends_later).await?.is_empty() {
                continue;
            }
            let groups = run_restricted(session, plan, hints, early, SpanFilter::All).await?;
            // The second check sees the spans that arrived in the meantime.
            if locate(early, &ends_later).await?.is_empty() {
                parts.push(groups);
                rest.start = UnixNanos(split);
                break;
            }
        }

        if let Some(last_earlier) = window.start.0.checked_sub(1) {
            let earlier = TimeRange::new(Self::start_range(window).start, UnixNanos(last_earlier));
            let ends_inside = self.ends_within(window.start.0, window.end.0);
            // Storage prunes blocks by their latest end. A service graph plan also matches up the traces of all other
            // blocks in its range, so the ranges must be narrow.
            let ranges = match plan.shape {
                QueryShape::ServiceGraph(_) => locate(earlier, &ends_inside).await?,
                _ => vec![earlier],
            };
            for range in ranges {
                parts.push(run_restricted(session, plan, hints, range, ends_inside.clone()).await?);
            }
        }

        let mut groups = run_restricted(session, plan, hints, rest, !ends_later).await?;
        let merge = move |_: &_| {
            for part in parts {
                groups.merge(part).map_err(|_| PromApiError::unexpected())?;
            }
            Ok::<_, PromApiError>(groups)
        };
        session.run_on_pool(merge).await
    }

    /// Returns a filter for the long spans that end from `first` to `last`, inclusive.
    fn ends_within(self, first: u64, last: u64) -> SpanFilter {
        long_spans_ending_in(self.threshold, first, last)
    }
}

/// Runs `plan` over the spans that start in `range` and also match `filter`.
pub(super) async fn run_restricted(
    session: &QuerySession,
    plan: &QueryPlan,
    hints: PlanHints,
    range: TimeRange,
    filter: SpanFilter,
) -> Result<AggregateGroups, PromApiError> {
    let restricted = QueryPlan {
        tenant: plan.tenant,
        range,
        filter: plan.filter.clone().and(filter),
        shape: plan.shape.clone(),
    };
    Ok(session.execute_with_hints(restricted, hints).await?.into_groups()?)
}

/// Returns disjoint parts of `range` that contain the starts of all spans that match `filter`.
pub(super) async fn locate_starts(
    session: &QuerySession,
    tenant: TenantId,
    range: TimeRange,
    filter: SpanFilter,
) -> Result<Vec<TimeRange>, PromApiError> {
    let count_by_start = QueryPlan {
        shape: QueryShape::Aggregate(AggregateQuery {
            by: vec![GroupKey {
                column: Column::Field(SpanField::Start),
                bucket: Some(BucketSpec {
                    size: BucketSize::Number(START_BUCKET_NANOS as f64),
                    offset: 0.0,
                }),
            }],
            functions: vec![AggregateFunction::count(None)],
        }),
        tenant,
        range,
        filter: SpanFilter::All,
    };
    let groups = run_restricted(session, &count_by_start, PlanHints::default(), range, filter).await?;
    let bucket_starts: BTreeSet<u64> = (0..groups.len())
        .filter_map(|group| match groups.key(group).next()? {
            GroupKeyValue::Int(start) => u64::try_from(start).ok(),
            _ => None,
        })
        .collect();
    let mut ranges: Vec<TimeRange> = Vec::new();
    for start in bucket_starts {
        let end = UnixNanos(start + START_BUCKET_NANOS - 1).min(range.end);
        match ranges.last_mut() {
            Some(previous) if previous.end.0 + 1 == start => previous.end = end,
            _ => ranges.push(TimeRange::new(UnixNanos(start).max(range.start), end)),
        }
    }
    Ok(ranges)
}
