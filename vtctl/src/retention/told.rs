//! The answers about keep rules and days, and how they are printed.

use crate::usage::{money, size, text_of};
use common::date::Date;
use serde::Deserialize;
use std::fmt::{self, Display, Formatter};

#[derive(Deserialize)]
pub(super) struct Overview {
    pub(super) rules: Option<RulesInForce>,
    closed_before: Option<String>,
    bucket: Option<BucketInUse>,
    currency: String,
    kinds: Vec<DaysRow>,
    total: DaysRow,
    days: Vec<DaysRow>,
    warnings: Vec<Warning>,
    silent: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct RulesInForce {
    names: Vec<String>,
    full_days: u32,
    one_in: u32,
    pub(super) text: String,
}

#[derive(Deserialize)]
struct BucketInUse {
    url: String,
    after_days: u32,
}

/// One day, or several.
#[derive(Deserialize)]
struct DaysRow {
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
struct Warning {
    text: String,
    runbook: String,
}

impl Display for Overview {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.rules {
            Some(rules) => writeln!(f, "{rules}")?,
            None => writeln!(f, "No retention rules are set, so no partition is downsampled.")?,
        }
        if let Some(BucketInUse { url, after_days }) = &self.bucket {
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
        let mut head: Vec<String> = ["day", "kept", "spans", "on_disks", "in_bucket"]
            .map(String::from)
            .into();
        head.extend(has_costs.then(|| format!("{}/month", self.currency)));
        head.push("note".to_owned());
        let rows = std::iter::once(head).chain(all().map(|row| row.cells(has_costs)));
        write!(f, "\n{}", text_of(&rows.collect::<Vec<_>>()))?;
        for node in &self.silent {
            writeln!(f, "warning: {node} did not respond, so its data is not included")?;
        }
        let mut warnings = self.warnings.iter();
        warnings.try_for_each(|Warning { text, runbook }| {
            writeln!(f, "warning: {text} (see {runbook} in docs/runbooks.md)")
        })
    }
}

impl Display for RulesInForce {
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

impl DaysRow {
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
        let mut cells = vec![label, kept, spans, size(self.disk_bytes), size(self.bucket_bytes)];
        cells.extend(has_costs.then(|| self.monthly_cost.map_or_else(|| "?".to_owned(), money)));
        let before = self.spans_before.map(|spans| format!("downsampled from {spans} spans"));
        let undo = self
            .undo_until
            .map(|until| format!("can be undone until {}", minute(until)));
        let notes: Vec<String> = before.into_iter().chain(undo).chain(self.note.clone()).collect();
        cells.push(notes.join(", "));
        cells
    }
}

fn minute(seconds: u64) -> String {
    let day = Date(u32::try_from(seconds / 86_400).unwrap_or(u32::MAX));
    format!("{day}T{:02}:{:02}Z", seconds % 86_400 / 3_600, seconds % 3_600 / 60)
}

#[derive(Deserialize)]
pub(super) struct Trial {
    outcome: Option<DayOutcome>,
    pub(super) warnings: Vec<String>,
    notes: Vec<String>,
}

#[derive(Deserialize)]
struct DayOutcome {
    day: String,
    spans_read: u64,
    currency: String,
    stored: Figures,
    rules: Vec<Figures>,
    by_rules: Figures,
    over_midnight: Figures,
    sample: Figures,
    kept: Figures,
    saved: Figures,
}

#[derive(Deserialize)]
struct Figures {
    name: Option<String>,
    traces: u64,
    spans: u64,
    bytes: u64,
    monthly_cost: Option<f64>,
}

impl Display for Trial {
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

impl Display for DayOutcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let row = |label: String, of: &Figures| {
            let share = format!("{:.1}%", 100.0 * of.bytes as f64 / self.stored.bytes.max(1) as f64);
            let mut cells = vec![
                label,
                of.traces.to_string(),
                of.spans.to_string(),
                size(of.bytes),
                share,
            ];
            cells.extend(of.monthly_cost.map(money));
            cells
        };
        let mut head: Vec<String> = [self.day.as_str(), "traces", "spans", "bytes", "share"]
            .map(String::from)
            .into();
        head.extend(self.stored.monthly_cost.map(|_| format!("{}/month", self.currency)));
        let mut rows = vec![head, row("stored".to_owned(), &self.stored)];
        rows.extend((self.rules.iter()).map(|of| row(format!("rule {}", of.name.as_deref().unwrap_or_default()), of)));
        let sums = [
            ("any rule", &self.by_rules),
            ("over midnight", &self.over_midnight),
            ("sample of the rest", &self.sample),
            ("kept", &self.kept),
            ("saved", &self.saved),
        ];
        rows.extend(sums.map(|(label, of)| row(label.to_owned(), of)));
        write!(f, "{}", text_of(&rows))?;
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
