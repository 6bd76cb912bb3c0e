//! The execution report of a query: every plan sent to storage, and how much it read.

use common_plan::query::{QueryPlan, ScanStats};
use std::fmt::Write as _;
use std::time::Duration;

use vtselect_logsql::exec::json;
use vtselect_logsql::value::format_rfc3339;

/// One executed plan and its cost.
#[derive(Debug, Clone)]
pub struct PlanRun {
    pub plan: QueryPlan,
    /// The text of the filter that was applied to the rows afterward.
    pub residual: Option<String>,
    /// The text of the pipes that ran on the result.
    pub pipes: Vec<String>,
    pub stats: ScanStats,
    pub elapsed: Duration,
}

/// All plans of a request in order of completion, so those of subqueries come first.
#[derive(Debug, Clone, Default)]
pub struct ExplainReport {
    pub runs: Vec<PlanRun>,
    /// The spans and calls that all plans together took from rollups.
    pub rollup_rows: u64,
    /// True if the scan statistics are omitted from the output.
    pub hides_scan_stats: bool,
}

impl ExplainReport {
    /// Serializes the report on `query` as a JSON object.
    pub fn to_json(&self, query: &str, elapsed: Duration) -> String {
        let mut out = String::from("{\"query\":");
        json::write_string(&mut out, query);
        if !self.hides_scan_stats {
            let _ = write!(out, ",\"rows_from_rollups\":{}", self.rollup_rows);
        }
        let _ = write!(out, ",\"duration_us\":{},\"plans\":[", elapsed.as_micros());
        for (i, run) in self.runs.iter().enumerate() {
            if i > 0 {
                out.push(',');
            }
            run.write_json(&mut out, self.hides_scan_stats);
        }
        out.push_str("]}");
        out
    }
}

impl PlanRun {
    fn write_json(&self, out: &mut String, hides_scan_stats: bool) {
        let QueryPlan {
            range, filter, shape, ..
        } = &self.plan;
        out.push_str("{\"start\":");
        json::write_string(out, &format_bound(range.start.0));
        out.push_str(",\"end\":");
        json::write_string(out, &format_bound(range.end.0));
        out.push_str(",\"filter\":");
        json::write_string(out, &format!("{filter:?}"));
        out.push_str(",\"shape\":");
        json::write_string(out, &format!("{shape:?}"));
        out.push_str(",\"row_filter\":");
        json::write_string(out, self.residual.as_deref().unwrap_or_default());
        out.push_str(",\"pipes\":");
        out.push_str(&json::encode_array(self.pipes.iter().map(String::as_str)));
        if !hides_scan_stats {
            self.write_scan_stats(out);
        }
        let _ = write!(out, ",\"duration_us\":{}}}", self.elapsed.as_micros());
    }

    fn write_scan_stats(&self, out: &mut String) {
        let ScanStats {
            blocks_considered,
            blocks_scanned,
            rows_scanned,
            bytes_read,
        } = self.stats;
        let pruned = blocks_considered.saturating_sub(blocks_scanned);
        let _ = write!(
            out,
            ",\"blocks_considered\":{blocks_considered},\"blocks_pruned\":{pruned},\"blocks_scanned\":{blocks_scanned},\
             \"rows_scanned\":{rows_scanned},\"bytes_read\":{bytes_read}"
        );
    }
}

/// Formats a bound of the time range. An open bound is the empty string.
fn format_bound(nanos: u64) -> String {
    match i64::try_from(nanos) {
        Ok(0) | Err(_) => String::new(),
        Ok(nanos) => format_rfc3339(nanos),
    }
}
