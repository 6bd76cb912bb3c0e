//! Counts the spans of a tenant in VictoriaTraces as vt would: by the day of their start, and without duplicates.

use super::{QUERY_PATH, VictoriaTracesSource, span_filter};
use crate::import::comparison::{DailyCounts, part_of_day};
use crate::import::source::SourceError;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use serde::Deserialize;
use std::ops::Range;

/// VictoriaTraces keeps all distinct IDs of a query in memory, so a day with more rows is counted in parts.
const ROWS_PER_QUERY: u64 = 1_000_000;

#[derive(Deserialize)]
struct CountRow {
    spans: String,
    /// Absent if the query has no groups.
    #[serde(default)]
    start_time_unix_nano: String,
}

impl VictoriaTracesSource {
    /// Counts the spans that start in the window, and that a search of the window finds.
    pub(in crate::import::source) async fn count_spans(&self, window: &Range<u64>) -> Result<DailyCounts, SourceError> {
        // `_time` is the end of a span that was sent as JSON. Numeric filters would round the start to a double.
        let starts = format!(
            "start_time_unix_nano:string_range(\"{:019}\", \"{:019}\")",
            window.start, window.end
        );
        let by_day = format!("stats by (start_time_unix_nano:{NANOS_PER_DAY}) count_uniq(trace_id, span_id) spans");
        let mut counts = DailyCounts::new();
        for day in UnixNanos(window.start).day().through(UnixNanos(window.end - 1).day()) {
            let searched = part_of_day(day, window);
            let total = format!("{} | stats count() spans", span_filter(&searched));
            let total: Vec<CountRow> = self.query(&total).await?;
            let rows = total.first().map_or(Ok(0), |row| self.parse_number(&row.spans))?;
            for part in divide(searched, rows.div_ceil(ROWS_PER_QUERY)) {
                let logsql = format!("{} {starts} | {by_day}", span_filter(&part));
                for row in self.query::<CountRow>(&logsql).await? {
                    let start = UnixNanos(self.parse_number(&row.start_time_unix_nano)?);
                    let count = counts.entry(start.day()).or_default();
                    *count = count.saturating_add(self.parse_number(&row.spans)?);
                }
            }
        }
        Ok(counts)
    }

    fn parse_number(&self, text: &str) -> Result<u64, SourceError> {
        text.parse()
            .map_err(|error: std::num::ParseIntError| self.0.invalid_response(QUERY_PATH, &error))
    }
}

/// Cuts a window that is not empty into at most this number of parts.
fn divide(window: Range<u64>, parts: u64) -> impl Iterator<Item = Range<u64>> {
    let length = (window.end - window.start).div_ceil(parts.max(1));
    let starts = (0..parts).map(move |part| window.start + part * length);
    starts
        .take_while(move |start| *start < window.end)
        .map(move |start| start..window.end.min(start + length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cover_the_window_once() {
        let parts = |count| Vec::from_iter(divide(10..20, count).map(|part| (part.start, part.end)));
        assert!(parts(0).is_empty());
        assert_eq!(parts(1), [(10, 20)]);
        assert_eq!(parts(3), [(10, 14), (14, 18), (18, 20)]);
        assert_eq!(parts(99).len(), 10);
    }
}
