//! `vtctl preview-alerts`: lists the alerts that the notifier would have sent in a past time range.

use super::escaped_output::write_warning;
use super::requests::query_string;
use super::table::format_table;
use super::tenant::TenantRef;
use clap::Args;
use common_base::config::Period;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

/// A week takes thousands of queries. The node limits their number and the time of each.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
const COLUMNS: [&str; 6] = ["start", "duration", "severity", "environment", "suspect", "summary"];

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct AlertPreviewArguments {
    /// Start of the range: 2026-12-20, 2026-12-20T08:00:00Z, Unix seconds, or now-7d
    #[arg(long, value_name = "TIME", default_value = "now-1d")]
    start: String,
    /// End of the range. Default: now
    #[arg(long, value_name = "TIME")]
    end: Option<String>,
    /// Interval between two evaluations, from 1s to 1h. A longer one is faster, but misses short incidents
    #[arg(long = "notifier.interval", value_name = "DURATION")]
    interval: Option<String>,
    /// Percentage of harmed requests from which an incident is critical
    #[arg(long = "notifier.criticalPercent", value_name = "PERCENT")]
    critical_percent: Option<String>,
    /// Regular expression for the environments whose incidents are only warnings
    #[arg(long = "notifier.nonProduction", value_name = "REGEX")]
    non_production: Option<String>,
    /// Whether to list every confirmed anomaly instead of incidents
    #[arg(long = "notifier.allFindings", value_name = "BOOL")]
    all_findings: Option<bool>,
    /// Additional labels of all alerts, separated by commas
    #[arg(long = "notifier.labels", value_name = "LABELS")]
    labels: Option<String>,
    /// Tenant id such as 1:0, or tenant name. Default: the user's own tenant, or 0:0
    #[arg(long, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
}

/// The lines of the response, as one document.
#[derive(Default, Serialize)]
pub(crate) struct AlertPreview {
    alerts: Vec<ListedAlert>,
    failed_steps: Vec<PreviewStep>,
    /// `None` if the node stopped early
    totals: Option<PreviewTotals>,
}

/// A line has one of these fields. Newer nodes may add other kinds of lines.
#[derive(Deserialize)]
struct PreviewLine {
    step: Option<PreviewStep>,
    alert: Option<ListedAlert>,
    totals: Option<PreviewTotals>,
}

#[derive(Deserialize, Serialize)]
struct PreviewStep {
    time: String,
    error: Option<String>,
}

#[derive(Deserialize, Serialize)]
struct ListedAlert {
    start: String,
    duration_seconds: u32,
    is_resolved: bool,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Deserialize, Serialize)]
struct PreviewTotals {
    critical: u64,
    other: u64,
    steps: u64,
    failed_steps: u64,
    warning: Option<String>,
}

impl AlertPreviewArguments {
    pub(crate) fn path(&self) -> String {
        let all_findings = self.all_findings.map(|is_enabled| is_enabled.to_string());
        let parameters = [
            ("start", Some(self.start.as_str())),
            ("end", self.end.as_deref()),
            ("interval", self.interval.as_deref()),
            ("critical_percent", self.critical_percent.as_deref()),
            ("non_production", self.non_production.as_deref()),
            ("all_findings", all_findings.as_deref()),
            ("labels", self.labels.as_deref()),
        ];
        format!("/select/alerts/preview?{}", query_string(parameters))
    }
}

impl AlertPreview {
    pub(crate) fn parse(body: &str) -> Result<Self, serde_json::Error> {
        let mut preview = Self::default();
        for text in body.lines() {
            let line: PreviewLine = serde_json::from_str(text)?;
            preview.alerts.extend(line.alert);
            preview
                .failed_steps
                .extend(line.step.filter(|step| step.error.is_some()));
            preview.totals = line.totals;
        }
        preview.alerts.sort_by(|a, b| a.start.cmp(&b.start));
        Ok(preview)
    }

    /// Returns the reason why alerts may be missing, if there is one.
    pub(crate) fn incomplete_reason(&self) -> Option<String> {
        let Some(totals) = &self.totals else {
            return Some("the preview was cancelled before the end of the range".to_owned());
        };
        let first = self.failed_steps.first()?;
        Some(format!(
            "{} of {} evaluations failed, so alerts may be missing. The first was for {}: {}",
            totals.failed_steps,
            totals.steps,
            first.time,
            first.error.as_deref().unwrap_or_default()
        ))
    }

    pub(crate) fn print(&self, out: &mut impl Write) -> io::Result<()> {
        if !self.alerts.is_empty() {
            let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
            rows.extend(self.alerts.iter().map(ListedAlert::to_row));
            writeln!(out, "{}", format_table(&rows))?;
        }
        if let Some(totals) = &self.totals {
            writeln!(
                out,
                "Alerts: {} critical, {} other. Evaluations: {}.",
                totals.critical, totals.other, totals.steps
            )?;
            if let Some(warning) = &totals.warning {
                write_warning(out, warning)?;
            }
        }
        Ok(())
    }
}

impl ListedAlert {
    fn to_row(&self) -> Vec<String> {
        let mut duration = Period::from_secs(u64::from(self.duration_seconds)).to_string();
        if !self.is_resolved {
            duration.push('+');
        }
        let mut severity = cell(&self.labels, "severity");
        if self.labels.get("outage").is_some_and(|value| value == "true") {
            severity.push_str(" (outage)");
        }
        vec![
            self.start.clone(),
            duration,
            severity,
            cell(&self.labels, "environment"),
            cell(&self.labels, "suspect"),
            cell(&self.annotations, "summary"),
        ]
    }
}

fn cell(values: &BTreeMap<String, String>, name: &str) -> String {
    values.get(name).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_steps_and_an_early_end_are_reported() {
        let reason = |lines: &[&str]| {
            AlertPreview::parse(&lines.join("\n"))
                .unwrap()
                .incomplete_reason()
                .unwrap()
        };
        let step = r#"{"step":{"time":"2026-01-01T00:00:00Z","error":"storage is down"}}"#;
        let totals = r#"{"totals":{"critical":0,"other":0,"steps":1,"failed_steps":1}}"#;
        assert!(reason(&[step, totals]).ends_with("2026-01-01T00:00:00Z: storage is down"));
        assert!(reason(&[step]).contains("cancelled"));
    }
}
