//! How the time range of a plan applies to traces: which spans can match, and which spans conditions see.

use crate::contract::QueryContext;
use crate::query::{Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter};
use common_model::span::{Span, Trace};
use common_model::time::{TimeRange, UnixNanos};
use std::borrow::Cow;
use std::time::Duration;

/// The times at which a span makes its trace match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SearchRange {
    pub times: TimeRange,
    /// Also includes the spans that start before `times`, unless they end before it too.
    pub matches_overlap: bool,
}

impl From<TimeRange> for SearchRange {
    fn from(times: TimeRange) -> Self {
        Self {
            times,
            matches_overlap: false,
        }
    }
}

impl SearchRange {
    /// Only lists of traces can match by overlap. Counts of adjacent ranges would no longer add up.
    pub fn for_plan(plan: &QueryPlan, context: &QueryContext) -> Self {
        let is_list = matches!(plan.shape, QueryShape::Summaries(_) | QueryShape::Ranking { .. });
        let has_earlier_times = plan.range.start.0 > 0 && !plan.range.is_empty();
        Self {
            times: plan.range,
            matches_overlap: is_list && has_earlier_times && context.options().hints.matches_overlap,
        }
    }

    /// Returns the times at which an included span of up to `max_duration` nanoseconds can start.
    pub fn starts(self, max_duration: u64) -> TimeRange {
        let lead = if self.matches_overlap { max_duration } else { 0 };
        TimeRange::new(UnixNanos(self.times.start.0.saturating_sub(lead)), self.times.end)
    }

    pub fn includes(self, start: UnixNanos, duration: u64) -> bool {
        self.starts(duration).contains(start)
    }

    /// Returns a filter for the included spans among those that start within [`Self::starts`].
    pub fn to_filter(self) -> SpanFilter {
        if !self.matches_overlap {
            return SpanFilter::All;
        }
        let min = self.times.start.0.into();
        // Stores prune by the end only if its upper bound is a valid time.
        let max = i64::MAX.into();
        let is_late_enough = |field| SpanFilter::Test(Column::Field(field), Predicate::Int { min, max });
        SpanFilter::Or(vec![is_late_enough(SpanField::Start), is_late_enough(SpanField::End)])
    }
}

/// Determines which spans of a trace its conditions and its summary see.
///
/// Searching all earlier partitions for every trace would make the cost of a recent query grow with the retention. So
/// the spans that start before the horizon are left out if the trace has a root after it, and none of them lasts into
/// the time range. A trace that begins with its only root is therefore always complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TraceHorizon {
    pub time: UnixNanos,
    range_start: UnixNanos,
}

impl TraceHorizon {
    /// Leaves out no span.
    pub const UNLIMITED: Self = Self {
        time: UnixNanos(0),
        range_start: UnixNanos(0),
    };

    pub fn new(range: TimeRange, max_trace_duration: Duration) -> Self {
        Self {
            time: range.start.saturating_sub(max_trace_duration),
            range_start: range.start,
        }
    }

    /// True if a span starts before the horizon and lasts into the time range.
    pub fn is_bridged_by(self, start: u64, duration: u64) -> bool {
        start < self.time.0 && start.saturating_add(duration) >= self.range_start.0
    }

    /// Returns the visible part of a trace.
    pub fn apply(self, trace: &Trace) -> Cow<'_, Trace> {
        let is_recent = |span: &Span| span.start >= self.time;
        let spans = || trace.spans.iter();
        if spans().all(is_recent)
            || !spans().any(|span| is_recent(span) && span.parent_span_id.is_none())
            || spans().any(|span| self.is_bridged_by(span.start.0, span.duration_nanos()))
        {
            return Cow::Borrowed(trace);
        }
        Cow::Owned(Trace {
            trace_id: trace.trace_id,
            spans: spans().filter(|span| is_recent(span)).cloned().collect(),
        })
    }
}
