//! The human-readable form of retention rules, partitions and trial results.

use crate::escaped_output::escape_line;
use crate::table::format_table;
use crate::usage::{format_money, format_size};
use common_model::date::Date;
use common_server::api::retention_rules::{
    ActiveRetentionRules, ActiveTieringSettings, PartitionOverviewRow, PartitionStorageClass,
    RetentionOverviewResponse, RetentionWarning, RulesTrialResponse, StorageFootprint, TrialFigures, TrialOutcome,
};
use std::io::{self, Write};

pub(super) fn write_overview(out: &mut impl Write, overview: &RetentionOverviewResponse) -> io::Result<()> {
    match &overview.rules {
        Some(rules) => write_rules(out, rules)?,
        None => writeln!(out, "No retention rules are set, so no partition is downsampled.")?,
    }
    if let Some(ActiveTieringSettings { url, after_days }) = &overview.bucket {
        writeln!(
            out,
            "Partitions move to object storage {after_days} days after their end ({url})."
        )?;
    }
    if let Some(day) = &overview.closed_before {
        writeln!(
            out,
            "Partitions before {day} are read-only, and reject spans until `vtctl reopen`."
        )?;
    }
    write!(out, "\n{}", partition_table(overview))?;
    for node in &overview.silent {
        writeln!(out, "warning: {node} did not respond, so its data is not included")?;
    }
    for RetentionWarning { text, runbook } in &overview.warnings {
        writeln!(out, "warning: {text} (see {runbook} in docs/runbooks.md)")?;
    }
    Ok(())
}

fn write_rules(out: &mut impl Write, rules: &ActiveRetentionRules) -> io::Result<()> {
    let names = if rules.names.is_empty() {
        "none".to_owned()
    } else {
        rules.names.join(", ")
    };
    write!(
        out,
        "Partitions are downsampled {} days after their end. Rules: {names}. ",
        rules.full_days
    )?;
    match rules.one_in {
        0 => writeln!(out, "All other traces are deleted."),
        one_in => writeln!(out, "Of the other traces, one in {one_in} is kept."),
    }
}

/// Formats one row per partition, one subtotal per storage class, and the total.
fn partition_table(overview: &RetentionOverviewResponse) -> String {
    // A subtotal has a cost only if its partitions have one.
    let has_costs =
        overview.total.monthly_cost.is_some() || overview.days.iter().any(|day| day.size.monthly_cost.is_some());
    let row = |label: String, class: String, size: &StorageFootprint, note: String| {
        let mut cells = vec![
            label,
            class,
            size.spans.to_string(),
            format_size(size.disk_bytes),
            format_size(size.bucket_bytes),
        ];
        cells.extend(has_costs.then(|| size.monthly_cost.map_or_else(|| "?".to_owned(), format_money)));
        cells.push(note);
        cells
    };
    let mut header: Vec<String> = ["day", "kept", "spans", "on_disks", "in_bucket"]
        .map(String::from)
        .into();
    header.extend(has_costs.then(|| format!("{}/month", overview.currency)));
    header.push("note".to_owned());
    let mut rows = vec![header];
    for partition in &overview.days {
        rows.push(row(
            partition.day.clone(),
            format_class(&partition.kept),
            &partition.size,
            format_notes(partition),
        ));
    }
    for subtotal in &overview.kinds {
        let label = match subtotal.days {
            1 => "1 day".to_owned(),
            days => format!("{days} days"),
        };
        rows.push(row(label, format_class(&subtotal.kept), &subtotal.size, String::new()));
    }
    rows.push(row("total".to_owned(), String::new(), &overview.total, String::new()));
    format_table(&rows)
}

fn format_class(class: &PartitionStorageClass) -> String {
    match class {
        PartitionStorageClass::Full => "full".to_owned(),
        PartitionStorageClass::Downsampled => "downsampled".to_owned(),
        PartitionStorageClass::FullInBucket => "full in bucket".to_owned(),
        PartitionStorageClass::DownsampledInBucket => "downsampled in bucket".to_owned(),
        PartitionStorageClass::Unknown(name) => name.replace('_', " "),
    }
}

fn format_notes(partition: &PartitionOverviewRow) -> String {
    let before = partition
        .spans_before
        .map(|spans| format!("downsampled from {spans} spans"));
    let undo = partition
        .undo_until
        .map(|until| format!("can be undone until {}", format_minute(until)));
    let notes: Vec<String> = before.into_iter().chain(undo).chain(partition.note.clone()).collect();
    notes.join(", ")
}

fn format_minute(seconds: u64) -> String {
    let day = Date::from_unix_secs(seconds);
    format!("{day}T{:02}:{:02}Z", seconds % 86_400 / 3_600, seconds % 3_600 / 60)
}

pub(super) fn write_trial(out: &mut impl Write, trial: &RulesTrialResponse) -> io::Result<()> {
    if let Some(outcome) = &trial.outcome {
        write_trial_outcome(out, outcome)?;
    }
    trial
        .notes
        .iter()
        .try_for_each(|note| writeln!(out, "note: {}", escape_line(note)))?;
    trial
        .warnings
        .iter()
        .try_for_each(|warning| writeln!(out, "warning: {}", escape_line(warning)))
}

fn write_trial_outcome(out: &mut impl Write, outcome: &TrialOutcome) -> io::Result<()> {
    let row = |label: String, figures: &TrialFigures| {
        let share = format!(
            "{:.1}%",
            100.0 * figures.bytes as f64 / outcome.stored.bytes.max(1) as f64
        );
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
    let mut header: Vec<String> = [outcome.day.as_str(), "traces", "spans", "bytes", "share"]
        .map(String::from)
        .into();
    header.extend(
        outcome
            .stored
            .monthly_cost
            .map(|_| format!("{}/month", outcome.currency)),
    );
    let mut rows = vec![header, row("stored".to_owned(), &outcome.stored)];
    rows.extend(
        outcome
            .rules
            .iter()
            .map(|rule| row(format!("rule {}", rule.name), &rule.figures)),
    );
    let sums = [
        ("any rule", &outcome.by_rules),
        ("over midnight", &outcome.over_midnight),
        ("sample of the rest", &outcome.sample),
        ("kept", &outcome.kept),
        ("saved", &outcome.saved),
    ];
    rows.extend(sums.map(|(label, figures)| row(label.to_owned(), figures)));
    write!(out, "{}", format_table(&rows))?;
    if outcome.spans_read < outcome.stored.spans {
        writeln!(
            out,
            "note: estimated from {} spans (--retention.trialSpans)",
            outcome.spans_read
        )?;
    }
    Ok(())
}
