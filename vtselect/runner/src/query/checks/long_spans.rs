//! Warns if a count misses a long span. Spans count when they start, but arrive when they end, so an alert never sees a
//! span that is longer than its window. Storage rules out most blocks by their latest start and longest duration.

use crate::query::QuerySession;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryCaveats};
use common_plan::query::{QueryPlan, SpanField, SpanFilter};
use std::fmt::Display;
use std::time::Duration;

/// Limits the search for spans that started before a window. By default, older partitions may be in object storage and
/// reject spans anyway. A span that claims to be longer counts when it starts.
pub const MAX_SPAN_DURATION: Duration = Duration::from_secs(7 * 86_400);

/// Longer windows belong to reports and error budgets, which miss hardly any span.
const MAX_ALERT_WINDOW: Duration = Duration::from_secs(6 * 3_600);

/// Exporters delay all spans by about this long, so shorter ones are no special case.
const MIN_LONG_DURATION: Duration = Duration::from_secs(10);

/// Returns a filter for the spans that take longer than `threshold`, and end from `first` to `last`, inclusive.
pub fn long_spans_ending_in(threshold: Duration, first: u64, last: u64) -> SpanFilter {
    let nanos = |duration: Duration| duration.as_nanos().cast_signed();
    // Storage prunes by the end only if its upper bound is a valid time.
    let last = i128::from(last).min(i64::MAX.into());
    let is_long = SpanFilter::between(SpanField::Duration, nanos(threshold) + 1, nanos(MAX_SPAN_DURATION));
    is_long.and(SpanFilter::between(SpanField::End, first, last))
}

/// A time range that is short enough for an alert.
#[derive(Clone, Copy, Debug)]
pub struct AlertWindow {
    range: TimeRange,
    width: Duration,
}

impl AlertWindow {
    pub fn new(range: TimeRange) -> Option<Self> {
        // Languages differ in whether a range includes its bounds.
        let nanos = range.end.0.checked_sub(range.start.0)?.saturating_add(1);
        let width = Duration::from_millis(nanos / 1_000_000);
        (range.start.0 > 0 && width <= MAX_ALERT_WINDOW).then_some(Self { range, width })
    }

    fn threshold(self) -> Duration {
        (self.width / 2).max(MIN_LONG_DURATION)
    }

    /// Returns the start times and the filter of the long spans that end in the window, but started before it.
    pub fn missed_spans(self) -> (TimeRange, SpanFilter) {
        let TimeRange { start, end } = self.range;
        let earlier = TimeRange::new(start.saturating_sub(MAX_SPAN_DURATION), UnixNanos(start.0 - 1));
        (earlier, long_spans_ending_in(self.threshold(), start.0, end.0))
    }

    /// Adds the caveat for the outcome of a search for [`Self::missed_spans`]. Returns true if there is one.
    pub fn report(self, has_missed_spans: Result<bool, impl Display>, caveats: &QueryCaveats) -> bool {
        let message = match has_missed_spans {
            Ok(false) => return false,
            Ok(true) => format!(
                "spans longer than {:?} ended in the latest window of {:?}, but are not counted in it because they \
                 started earlier: use a longer window, or alert on the series of remote write",
                self.threshold(),
                self.width
            ),
            // The check reads older partitions than the query, whose result does not depend on them.
            Err(error) => format!("cannot check whether the result misses long spans: {error}"),
        };
        caveats.add(CaveatReason::LongSpans, &message);
        true
    }
}

impl QuerySession {
    pub(super) async fn check_long_spans(&self, plan: &QueryPlan) {
        let Some(window) = AlertWindow::new(plan.range) else {
            return;
        };
        self.record_range(plan.range);
        let (earlier, is_missed) = window.missed_spans();
        // Usually there are no such spans at all, and the lookups that some filters need are saved. That is not
        // worth a second round trip.
        let mut outcome = if self.has_remote_members() {
            Ok(true)
        } else {
            self.has_span(earlier, is_missed.clone()).await
        };
        if matches!(outcome, Ok(true)) {
            outcome = self
                .has_span(earlier, is_missed.and(plan.candidate_filter().into_owned()))
                .await;
        }
        // A partial result already says that it may lack spans.
        if outcome.is_ok() || !self.is_partial() {
            window.report(outcome, self.caveats());
        }
    }
}
