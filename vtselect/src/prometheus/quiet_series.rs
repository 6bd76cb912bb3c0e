//! Finds the series that have no spans in the windows of a query, but had some earlier. A counter keeps its value when
//! traffic stops, so its rate is 0. Without these series, an alert on a low rate would resolve in a total outage.
//!
//! The lookup is a separate plan that only counts, over whole minutes, so that storage can use rollups for it.

use super::label::{AttributeLabels, builtin_labels};
use super::metric::{MetricValueKind, SpanMetricFamily};
use super::selection::{MetricSelection, PlannedSelection, SelectionWindowFunction};
use super::series::{PromqlSeries, SERIES_OVERHEAD_BYTES};
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::graph::CallFunction;
use common_plan::query::{AggregateFunction, QueryShape};
use std::collections::BTreeSet;
use std::time::Duration;
use vtselect_runner::query::windows::SlidingWindows;

pub(super) const MINUTE_NANOS: u64 = 60_000_000_000;

/// How long an alert on a low rate keeps firing after the last span, if rollups cover the selection.
pub(super) const OUTAGE_LOOKBACK: Duration = Duration::from_secs(86_400);

/// How far back a selection looks for quiet series. The durations are the query's `lookback_delta`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum QuietSeriesLookback {
    None,
    /// The series that a selector without a range returns at the last step, if rollups cover the selection. A chart of
    /// at least that length needs no lookup.
    Recent(Duration),
    /// The query tests for low values, so the lookup is worth a scan.
    Outage(Duration),
}

impl MetricSelection {
    /// Returns the selection of the series that had spans before this one's windows, or `None` if none is needed.
    pub(super) fn earlier_selection(&self) -> Option<Self> {
        let is_counter = self.metric.value_kind != MetricValueKind::Info && !self.metric.is_usage();
        let is_change = matches!(
            self.window_function,
            SelectionWindowFunction::Rate | SelectionWindowFunction::Increase
        );
        if !is_counter || !is_change || self.has_gaps {
            return None;
        }
        let range = self.windows.range();
        let since = match self.quiet_series {
            QuietSeriesLookback::Recent(lookback) if self.is_covered_by_rollups() => {
                UnixNanos(range.end.0.saturating_add(1)).saturating_sub(lookback)
            }
            QuietSeriesLookback::None | QuietSeriesLookback::Recent(_) => return None,
            QuietSeriesLookback::Outage(lookback) if self.is_covered_by_rollups() => {
                range.start.saturating_sub(lookback.max(OUTAGE_LOOKBACK))
            }
            QuietSeriesLookback::Outage(lookback) => range.start.saturating_sub(lookback),
        };
        if since >= range.start {
            return None;
        }
        let start = since.0 / MINUTE_NANOS * MINUTE_NANOS;
        let end = range.start.0.div_ceil(MINUTE_NANOS).saturating_mul(MINUTE_NANOS);
        Some(Self {
            windows: SlidingWindows::single(UnixNanos(end), end - start),
            ..self.clone()
        })
    }

    /// True if the selection depends on no attribute, so that its series can be found without reading spans.
    pub(super) fn is_covered_by_rollups(&self) -> bool {
        let family = self.metric.family;
        let labels = self.required_labels(&AttributeLabels::default());
        matches!(
            family,
            SpanMetricFamily::Spans | SpanMetricFamily::CollectorSpans | SpanMetricFamily::Calls
        ) && labels
            .iter()
            .all(|label| builtin_labels(family).contains(&label.as_str()))
    }
}

impl PlannedSelection {
    /// Replaces the functions of the plan with a single count. The series stay the same, but their values are lost.
    pub(super) fn without_values(mut self) -> Self {
        match &mut self.plan.shape {
            QueryShape::Aggregate(query) => {
                query.functions = vec![AggregateFunction::count(None)];
            }
            QueryShape::ServiceGraph(query) => {
                query.functions = vec![match self.selection.metric.value_kind {
                    MetricValueKind::Failures => CallFunction::Failed,
                    _ if self.selection.metric.is_message_wait() => CallFunction::Waits,
                    _ => CallFunction::Calls,
                }];
            }
            _ => return self,
        }
        self.function_indexes.fill(0);
        self
    }
}

/// Adds the `earlier` series that are missing from `series`, with the value 0 at each of `step_count` steps.
///
/// # Errors
/// Fails if the query exceeds its memory limit.
pub(super) fn add_quiet_series(
    series: &mut Vec<PromqlSeries>,
    mut earlier: Vec<PromqlSeries>,
    step_count: usize,
    context: &QueryContext,
) -> Result<(), QueryError> {
    let active: BTreeSet<_> = series.iter().map(|series| &series.labels).collect();
    earlier.retain(|series| !active.contains(&series.labels));
    let bytes = SERIES_OVERHEAD_BYTES + step_count * size_of::<Option<f64>>();
    context.reserve(earlier.len() * bytes, "computing series")?;
    series.extend(earlier.into_iter().map(|series| PromqlSeries {
        values: vec![Some(0.0); step_count],
        ..series
    }));
    series.sort_by(|a, b| a.labels.cmp(&b.labels));
    Ok(())
}
