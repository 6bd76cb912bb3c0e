//! Reads the counters of this process from its own metrics.

use common_model::ids::TenantId;
use serde::Serialize;
use std::collections::BTreeMap;

const TENANT_LIMIT_METRIC: &str = "vt_tenant_limit_reached_total";
/// The only tenant limit that rejects queries rather than insert requests.
const TENANT_QUERY_LIMIT: &str = "concurrent queries";

/// The counters shown on the status page. They start at zero when the process starts.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub(super) struct StatusCounters {
    /// Accepted spans; `null` if other processes handle ingestion
    pub(super) spans_taken: Option<u64>,
    /// Rejected spans by reason
    pub(super) rejected: Vec<RejectedSpanCount>,
    /// Insert requests that were rejected as a whole, by limit or other reason. Their spans are not counted
    pub(super) rejected_requests: Vec<RejectedRequestCount>,
    pub(super) queries_running: u64,
    /// Queries that timed out waiting for a concurrency slot
    pub(super) queries_refused: u64,
    pub(super) queries_slow: u64,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct RejectedSpanCount {
    reason: String,
    spans: u64,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct RejectedRequestCount {
    limit: String,
    requests: u64,
}

/// One line of the text that `/metrics` serves.
struct MetricSample<'a> {
    name: &'a str,
    labels: &'a str,
    value: u64,
}

impl<'a> MetricSample<'a> {
    fn parse_all(metrics: &'a str) -> impl Iterator<Item = Self> {
        metrics
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| {
                let (series, value) = line.rsplit_once(' ')?;
                let (name, labels) = series.split_once('{').unwrap_or((series, ""));
                let value = value.parse::<f64>().unwrap_or_default() as u64;
                Some(Self { name, labels, value })
            })
    }

    /// Returns the value of a label. It must not contain commas or quotes.
    fn label(&self, name: &str) -> Option<&'a str> {
        let mut labels = self.labels.split(',');
        labels.find_map(|label| label.strip_prefix(name)?.strip_prefix("=\"")?.split('"').next())
    }

    /// Returns the name of the limit, or another reason, if this sample counts rejected insert requests.
    fn insert_limit(&self) -> Option<&'a str> {
        match self.name {
            TENANT_LIMIT_METRIC => self.label("limit").filter(|limit| *limit != TENANT_QUERY_LIMIT),
            "vt_concurrent_insert_limit_timeout_total" => Some("overload"),
            "vt_insert_requests_lost_total" => self.label("reason"),
            _ => None,
        }
    }
}

/// Returns the sum of a metric's series, from the text that `/metrics` serves.
pub(super) fn metric_sum(metrics: &str, name: &str) -> u64 {
    let samples = MetricSample::parse_all(metrics).filter(|sample| sample.name == name);
    samples.map(|sample| sample.value).sum()
}

/// Returns the rejected insert requests of one tenant, from the text that `/metrics` serves.
pub(super) fn tenant_rejections(metrics: &str, tenant: TenantId) -> Vec<RejectedRequestCount> {
    let tenant = tenant.to_string();
    sum_rejected_requests(MetricSample::parse_all(metrics).filter(|sample| sample.label("tenant") == Some(&*tenant)))
}

fn sum_rejected_requests<'a>(samples: impl Iterator<Item = MetricSample<'a>>) -> Vec<RejectedRequestCount> {
    let mut by_limit: BTreeMap<&str, u64> = BTreeMap::new();
    for sample in samples.filter(|sample| sample.value > 0) {
        if let Some(limit) = sample.insert_limit() {
            *by_limit.entry(limit).or_default() += sample.value;
        }
    }
    let count = |(limit, requests): (&str, u64)| RejectedRequestCount {
        limit: limit.to_owned(),
        requests,
    };
    by_limit.into_iter().map(count).collect()
}

impl StatusCounters {
    /// Parses the text that `/metrics` serves.
    pub(super) fn parse(metrics: &str) -> Self {
        let mut counters = Self {
            rejected_requests: sum_rejected_requests(MetricSample::parse_all(metrics)),
            ..Self::default()
        };
        for sample in MetricSample::parse_all(metrics) {
            let value = sample.value;
            match sample.name {
                "vt_rows_ingested_total" => *counters.spans_taken.get_or_insert_default() += value,
                "vt_rows_dropped_total" if value > 0 => counters.rejected.push(RejectedSpanCount {
                    reason: sample.label("reason").unwrap_or_default().to_owned(),
                    spans: value,
                }),
                "vt_concurrent_select_current" => counters.queries_running = value,
                "vt_concurrent_select_limit_timeout_total" => counters.queries_refused = value,
                "vt_slow_queries_total" => counters.queries_slow = value,
                _ => {}
            }
        }
        counters
            .rejected
            .sort_by_key(|rejected| std::cmp::Reverse(rejected.spans));
        counters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_summed_across_labels() {
        let text = "# HELP vt_rows_ingested_total x\nvt_rows_ingested_total{type=\"a\"} 2\nvt_rows_ingested_total{type=\"b\"} 3\n\
                    vt_rows_dropped_total{reason=\"invalid_span_id\"} 1\nvt_rows_dropped_total{reason=\"invalid_utf8\"} 0\n\
                    vt_rows_dropped_total{reason=\"too_big_timestamp\"} 4\nvt_concurrent_select_current 7\n";
        let counters = StatusCounters::parse(text);
        assert_eq!((counters.spans_taken, counters.queries_running), (Some(5), 7));
        let reasons: Vec<&str> = counters
            .rejected
            .iter()
            .map(|rejected| rejected.reason.as_str())
            .collect();
        assert_eq!(reasons, ["too_big_timestamp", "invalid_span_id"]);
        assert_eq!(StatusCounters::parse("").spans_taken, None);
    }

    #[test]
    fn rejected_requests_are_counted_for_one_tenant_or_for_all() {
        let text = r#"vt_tenant_limit_reached_total{tenant="1:0",limit="stored bytes"} 2
vt_tenant_limit_reached_total{tenant="11:0",limit="stored bytes"} 3
vt_tenant_limit_reached_total{tenant="1:0",limit="concurrent queries"} 7
vt_concurrent_insert_limit_timeout_total 4
vt_insert_requests_lost_total{reason="credentials"} 6"#;
        let count = |limit: &str, requests| RejectedRequestCount {
            limit: limit.to_owned(),
            requests,
        };
        assert_eq!(tenant_rejections(text, TenantId::new(1, 0)), [count("stored bytes", 2)]);
        assert_eq!(
            StatusCounters::parse(text).rejected_requests,
            [count("credentials", 6), count("overload", 4), count("stored bytes", 5)]
        );
    }
}
