//! Metrics of what spans use: bytes on the disks, their price, and the CPU time of queries. Their selections are prepared as those of
//! spans, and then ask storage for usage in place of an aggregate.

use super::error::ApiError;
use super::metric::{Family, Metric, Number, metric};
use super::selection::{Prepared, Scale};
use super::series::Series;
use crate::query::windows::Windows;
use crate::query::{GigabytePrice, PRICE_FLAG};
use common::query::Shape;
use common::query::usage::{SpanUsage, UsageQuery, Used};
use common::time::UnixNanos;

const COST: &str = "traces_usage_monthly_cost";

const fn of_bytes(name: &'static str, of: Family, help: &'static str) -> Metric {
    metric(name, of, Number::Count, help)
}

/// A selector has to name them in full: they need every storage node, which a pattern that happens to match them should not.
pub(super) const USAGE_METRICS: &[Metric] = &[
    of_bytes(
        "traces_usage_stored_bytes",
        Family::Usage,
        "disk bytes of all stored spans that started before this time",
    ),
    of_bytes(
        "traces_usage_key_stored_bytes",
        Family::UsageByKey,
        "disk bytes of stored spans, by attribute key",
    ),
    of_bytes(COST, Family::Usage, "monthly cost of the stored bytes"),
    of_bytes(
        "traces_usage_bytes_total",
        Family::Usage,
        "disk bytes of stored spans, by span start time",
    ),
    of_bytes(
        "traces_usage_key_bytes_total",
        Family::UsageByKey,
        "disk bytes of stored spans, by attribute key",
    ),
    metric(
        "traces_usage_query_cpu_seconds_total",
        Family::Usage,
        Number::Total { parts: 1e9 },
        "CPU time of queries, by the values that they filter on",
    ),
];

impl Metric {
    pub(super) fn is_of_usage(&self) -> bool {
        matches!(self.of, Family::Usage | Family::UsageByKey)
    }

    /// Whether it says what is stored up to a time, and not what came in a window.
    pub(super) fn is_stock(&self) -> bool {
        self.is_of_usage() && !self.name.ends_with("_total")
    }
}

impl Prepared {
    /// The same with a plan of usage, if that is what its metric is of.
    ///
    /// # Errors
    /// For a rate of what is no counter.
    pub(super) fn for_usage(mut self) -> Result<Self, ApiError> {
        let metric = self.selection.metric;
        let (true, Shape::Aggregate(query)) = (metric.is_of_usage(), &self.plan.shape) else {
            return Ok(self);
        };
        let windows = &mut self.selection.windows;
        if metric.is_stock() {
            if self.selection.scale != Scale::Latest {
                let why = format!(
                    "{} is a gauge: apply rate() to traces_usage_bytes_total instead",
                    metric.name
                );
                return Err(ApiError::bad_request(why));
            }
            windows.width = windows.range().end.0.saturating_add(1);
        }
        let of_labels = query.by.iter().take(query.by.len() - self.part_keys);
        let usage = SpanUsage {
            by_part: metric.of == Family::UsageByKey,
            by: of_labels.map(|key| key.column.clone()).collect(),
            bounds: bounds(windows),
        };
        self.labels
            .iter_mut()
            .for_each(|(_, _, first)| *first += usage.part_keys());
        self.part_keys = usize::from(!usage.bounds.is_empty());
        self.functions = match metric.number {
            Number::Total { .. } => vec![Used::CPU],
            _ => vec![Used::BYTES],
        };
        self.plan.range = windows.range();
        self.plan.shape = Shape::Usage(UsageQuery::Spans(usage));
        Ok(self)
    }
}

/// Where windows begin and end; a single one is the plan's range.
fn bounds(windows: &Windows) -> Vec<UnixNanos> {
    let steps = (0..windows.count as u64).filter(|_| windows.count > 1);
    let ends = steps.map(|step| windows.first_end.0.saturating_add(step.saturating_mul(windows.step)));
    let mut bounds: Vec<u64> = ends.flat_map(|end| [end.saturating_sub(windows.width), end]).collect();
    bounds.sort_unstable();
    bounds.dedup();
    bounds.into_iter().map(UnixNanos).collect()
}

/// Makes money of the bytes of the metric that is about money.
///
/// # Errors
/// Where there is no price.
pub(super) fn priced(
    metric: &Metric,
    mut series: Vec<Series>,
    price: Option<GigabytePrice>,
) -> Result<Vec<Series>, ApiError> {
    if metric.name == COST {
        let price = price.ok_or_else(|| ApiError::bad_request(format!("{COST} needs the flag --{PRICE_FLAG}")))?;
        let values = series.iter_mut().flat_map(|series| series.values.iter_mut().flatten());
        values.for_each(|bytes| *bytes = price.of(*bytes));
    }
    Ok(series)
}
