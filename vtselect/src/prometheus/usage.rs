//! Usage metrics: the disk bytes of spans, their cost, and the CPU time of queries. Their selections are first planned
//! like those of span metrics, and the aggregation is then replaced by a usage query.

use super::error::PromApiError;
use super::metric::{MetricValueKind, SpanMetricDef, SpanMetricFamily, metric};
use super::selection::{PlannedSelection, SelectionWindowFunction};
use super::series::PromqlSeries;
use common_model::time::UnixNanos;
use common_plan::query::QueryShape;
use common_plan::query::usage::{SpanUsageQuery, UsageQuery, UsageTotals};
use vtselect_runner::query::windows::SlidingWindows;
use vtselect_runner::query::{GigabytePrice, PRICE_FLAG};

const COST_METRIC: &str = "traces_usage_monthly_cost";

const fn bytes_metric(name: &'static str, family: SpanMetricFamily, help: &'static str) -> SpanMetricDef {
    metric(name, family, MetricValueKind::Count, help)
}

/// A selector must spell out these names. They need every storage node, and a pattern that happens to match them should
/// not have that requirement.
pub(super) const USAGE_METRICS: &[SpanMetricDef] = &[
    bytes_metric(
        "traces_usage_stored_bytes",
        SpanMetricFamily::Usage,
        "disk bytes of all stored spans that started before this time",
    ),
    bytes_metric(
        "traces_usage_key_stored_bytes",
        SpanMetricFamily::UsageByKey,
        "disk bytes of stored spans, by attribute key",
    ),
    bytes_metric(COST_METRIC, SpanMetricFamily::Usage, "monthly cost of the stored bytes"),
    bytes_metric(
        "traces_usage_bytes_total",
        SpanMetricFamily::Usage,
        "disk bytes of stored spans, by span start time",
    ),
    bytes_metric(
        "traces_usage_key_bytes_total",
        SpanMetricFamily::UsageByKey,
        "disk bytes of stored spans, by attribute key",
    ),
    metric(
        "traces_usage_query_cpu_seconds_total",
        SpanMetricFamily::Usage,
        MetricValueKind::Total { scale: 1e9 },
        "CPU time of queries, by the values that they filter on",
    ),
];

impl SpanMetricDef {
    pub(super) fn is_usage(&self) -> bool {
        matches!(self.family, SpanMetricFamily::Usage | SpanMetricFamily::UsageByKey)
    }

    /// True if the metric is the amount stored up to a point in time, as opposed to the amount added in a window.
    pub(super) fn is_usage_gauge(&self) -> bool {
        self.is_usage() && !self.name.ends_with("_total")
    }
}

impl PlannedSelection {
    /// Converts the plan to a usage query if the metric is a usage metric.
    ///
    /// # Errors
    /// Fails if a range function such as `rate()` is applied to a gauge.
    pub(super) fn for_usage(mut self) -> Result<Self, PromApiError> {
        let metric = self.selection.metric;
        let (true, QueryShape::Aggregate(query)) = (metric.is_usage(), &self.plan.shape) else {
            return Ok(self);
        };
        let windows = &mut self.selection.windows;
        if metric.is_usage_gauge() {
            if self.selection.window_function != SelectionWindowFunction::Instant {
                let message = format!(
                    "{} is a gauge: apply rate() to traces_usage_bytes_total instead",
                    metric.name
                );
                return Err(PromApiError::bad_request(message));
            }
            windows.width = windows.range().end.0.saturating_add(1);
        }
        let label_keys = query.by.iter().take(query.by.len() - self.time_key_count);
        let usage = SpanUsageQuery {
            by_part: metric.family == SpanMetricFamily::UsageByKey,
            by: label_keys.map(|key| key.column.clone()).collect(),
            bounds: window_bounds(windows),
        };
        self.labels
            .iter_mut()
            .for_each(|(_, _, first)| *first += usage.part_key_width());
        self.time_key_count = usize::from(!usage.bounds.is_empty());
        self.function_indexes = match metric.value_kind {
            MetricValueKind::Total { .. } => vec![UsageTotals::CPU],
            _ => vec![UsageTotals::BYTES],
        };
        self.plan.range = windows.range();
        self.plan.shape = QueryShape::Usage(UsageQuery::Spans(usage));
        Ok(self)
    }
}

/// Returns the sorted starts and ends of all windows. It is empty for a single window, which the plan's range covers.
fn window_bounds(windows: &SlidingWindows) -> Vec<UnixNanos> {
    let steps = (0..windows.count as u64).filter(|_| windows.count > 1);
    let ends = steps.map(|step| windows.first_end.0.saturating_add(step.saturating_mul(windows.step)));
    let mut bounds: Vec<u64> = ends.flat_map(|end| [end.saturating_sub(windows.width), end]).collect();
    bounds.sort_unstable();
    bounds.dedup();
    bounds.into_iter().map(UnixNanos).collect()
}

/// Converts bytes to cost if `metric` is the cost metric.
///
/// # Errors
/// Fails if no price is configured.
pub(super) fn apply_price(
    metric: &SpanMetricDef,
    mut series: Vec<PromqlSeries>,
    price: Option<GigabytePrice>,
) -> Result<Vec<PromqlSeries>, PromApiError> {
    if metric.name == COST_METRIC {
        let price =
            price.ok_or_else(|| PromApiError::bad_request(format!("{COST_METRIC} needs the flag --{PRICE_FLAG}")))?;
        let values = series.iter_mut().flat_map(|series| series.values.iter_mut().flatten());
        values.for_each(|bytes| *bytes = price.monthly_cost(*bytes));
    }
    Ok(series)
}
