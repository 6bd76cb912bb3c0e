//! Responses about retention rules and partitions, and their human-readable form.

use crate::usage::{format_money, format_size, format_table};
use common::date::Date;
use serde::Deserialize;
use std::fmt::{self, Display, Formatter};

#[derive(Deserialize)]
pub(super) struct DownsamplingOverviewReply {
    pub(super) rules: Option<ActiveRulesInfo>,
    closed_before: Option<String>,
    bucket: Option<ActiveBucketInfo>,
    currency: String,
    kinds: Vec<PartitionTableRow>,
    total: PartitionTableRow,
    days: Vec<PartitionTableRow>,
    warnings: Vec<RunbookWarning>,
    silent: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct ActiveRulesInfo {
    names: Vec<String>,
    full_days: u32,
    one_in: u32,
    pub(super) text: String,
}

#[derive(Deserialize)]
struct ActiveBucketInfo {
    url: String,
    after_days: u32,
}

/// A table row for one partition, or a subtotal or total of several.
#[derive(Deserialize)]
struct PartitionTableRow {
    day: Option<String>,
    days: Option<usize>,
    kept: Option<String>,
    spans: u64,
    disk_bytes: u64,
    bucket_bytes: u64,
    monthly_cost: Option<f64>,
    spans_before: Option<u64>,
    undo_until: Option<u64>,
    note: Option<String>,
}

#[derive(Deserialize)]
struct RunbookWarning {
    text: String,
    runbook: String,
}

impl Display for DownsamplingOverviewReply {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.rules {
            Some(rules) => writeln!(f, "{rules}")?,
            None => writeln!(f, "No retention rules are set, so no partition is downsampled.")?,
        }
        if let Some(ActiveBucketInfo { url, after_days }) = &self.bucket {
            writeln!(
                f,
                "Partitions move to object storage {after_days} days after their end ({url})."
            )?;
        }
        if let Some(day) = &self.closed_before {
            writeln!(f, "Partitions before {day} are read-only.")?;
        }
        let all = || self.days.iter().chain(&self.kinds).chain([&self.total]);
        let has_costs = all().any(|row| row.monthly_cost.is_some());
        let mut header: Vec<String> = ["day", "kept", "spans", "on_disks", "in_bucket"]
            .map(String::from)
            .into();
        header.extend(has_costs.then(|| format!("{}/month", self.currency)));
        header.push("note".to_owned());
        let rows = std::iter::once(header).chain(all().map(|row| row.cells(has_costs)));
        write!(f, "\n{}", format_table(&rows.collect::<Vec<_>>()))?;
        for node in &self.silent {
            writeln!(f, "warning: {node} did not respond, so its data is not included")?;
        }
        let mut warnings = self.warnings.iter();
        warnings.try_for_each(|RunbookWarning { text, runbook }| {
            writeln!(f, "warning: {text} (see {runbook} in docs/runbooks.md)")
        })
    }
}

impl Display for ActiveRulesInfo {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let names = if self.names.is_empty() {
            "none".to_owned()
        } else {
            self.names.join(", ")
        };
        write!(
            f,
            "Partitions are downsampled {} days after their end. Rules: {names}. ",
            self.full_days
        )?;
        match self.one_in {
            0 => write!(f, "All other traces are deleted."),
            one_in => write!(f, "Of the other traces, one in {one_in} is kept."),
        }
    }
}

impl PartitionTableRow {
    fn cells(&self, has_costs: bool) -> Vec<String> {
        let label = match (&self.day, self.days) {
            (Some(day), _) => day.clone(),
            (None, Some(1)) => "1 day".to_owned(),
            (None, Some(days)) => format!("{days} days"),
            (None, None) => "total".to_owned(),
        };
        let kept = match self.kept.as_deref().unwrap_or_default() {
            "bucket" => "whole in bucket".to_owned(),
            other => other.replace('_', " "),
        };
        let spans = self.spans.to_string();
        let mut cells = vec![
            label,
            kept,
            spans,
            format_size(self.disk_bytes),
            format_size(self.bucket_bytes),
        ];
        cells.extend(has_costs.then(|| self.monthly_cost.map_or_else(|| "?".to_owned(), format_money)));
        let before = self.spans_before.map(|spans| format!("downsampled from {spans} spans"));
        let undo = self
            .undo_until
            .map(|until| format!("can be undone until {}", format_minute(until)));
        let notes: Vec<String> = before.into_iter().chain(undo).chain(self.note.clone()).collect();
        cells.push(notes.join(", "));
        cells
    }
}

fn format_minute(seconds: u64) -> String {
    let day = Date(u32::try_from(seconds / 86_400).unwrap_or(u32::MAX));
    format!("{day}T{:02}:{:02}Z", seconds % 86_400 / 3_600, seconds % 3_600 / 60)
}

#[derive(Deserialize)]
pub(super) struct RulesTrialReply {
    outcome: Option<PartitionTrialResult>,
    pub(super) warnings: Vec<String>,
    notes: Vec<String>,
}

#[derive(Deserialize)]
struct PartitionTrialResult {
    day: String,
    spans_read: u64,
    currency: String,
    stored: TrialTableRow,
    rules: Vec<TrialTableRow>,
    by_rules: TrialTableRow,
    over_midnight: TrialTableRow,
    sample: TrialTableRow,
    kept: TrialTableRow,
    saved: TrialTableRow,
}

#[derive(Deserialize)]
struct TrialTableRow {
    name: Option<String>,
    traces: u64,
    spans: u64,
    bytes: u64,
    monthly_cost: Option<f64>,
}

impl Display for RulesTrialReply {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(outcome) = &self.outcome {
            write!(f, "{outcome}")?;
        }
        self.notes.iter().try_for_each(|note| writeln!(f, "note: {note}"))?;
        self.warnings
            .iter()
            .try_for_each(|warning| writeln!(f, "warning: {warning}"))
    }
}

impl Display for PartitionTrialResult {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let row = |label: String, figures: &TrialTableRow| {
            let share = format!("{:.1}%", 100.0 * figures.bytes as f64 / self.stored.bytes.max(1) as f64);
            let mut cells = vec![
                label,
                figures.traces.to_string(),
                figures.spans.to_string(),
                format_size(figures.bytes),
                share,
            ];
            cells.extend(figures.monthly_cost.map(format_money));
            cells
        };
        let mut header: Vec<String> = [self.day.as_str(), "traces", "spans", "bytes", "share"]
            .map(String::from)
            .into();
        header.extend(self.stored.monthly_cost.map(|_| format!("{}/month", self.currency)));
        let mut rows = vec![header, row("stored".to_owned(), &self.stored)];
        rows.extend(
            (self.rules.iter())
                .map(|figures| row(format!("rule {}", figures.name.as_deref().unwrap_or_default()), figures)),
        );
        let sums = [
            ("any rule", &self.by_rules),
            ("over midnight", &self.over_midnight),
            ("sample of the rest", &self.sample),
            ("kept", &self.kept),
            ("saved", &self.saved),
        ];
        rows.extend(sums.map(|(label, figures)| row(label.to_owned(), figures)));
        write!(f, "{}", format_table(&rows))?;
        if self.spans_read < self.stored.spans {
            writeln!(
                f,
                "note: estimated from {} spans (--retention.trialSpans)",
                self.spans_read
            )?;
        }
        Ok(())
    }
}
