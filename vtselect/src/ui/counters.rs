//! Reads the counters of this process from its own metrics.

use serde::Serialize;

/// The counters shown on the status page. They start at zero when the process starts.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub(super) struct StatusCounters {
    /// Accepted spans; `null` if other processes handle ingestion
    pub(super) spans_taken: Option<u64>,
    /// Rejected spans by reason
    pub(super) rejected: Vec<RejectedSpanCount>,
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

impl StatusCounters {
    /// Parses the text that `/metrics` serves.
    pub(super) fn parse(metrics: &str) -> Self {
        let mut counters = Self::default();
        for line in metrics.lines().filter(|line| !line.starts_with('#')) {
            let Some((series, value)) = line.rsplit_once(' ') else {
                continue;
            };
            let value = value.parse::<f64>().unwrap_or_default() as u64;
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            match name {
                "vt_rows_ingested_total" => *counters.spans_taken.get_or_insert_default() += value,
                "vt_rows_dropped_total" if value > 0 => counters.rejected.push(RejectedSpanCount {
                    reason: labels.split('"').nth(1).unwrap_or_default().to_owned(),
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
}
