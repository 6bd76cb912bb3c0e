//! Describes the results of `vtctl backup` for people.

use crate::table::render_rows;
use crate::usage::format_size;
use common_server::api::backups::{
    BackupDeleteResult, BackupInfo, BackupListResult, BackupState, BackupSummary, BackupVerifyResult,
};

pub(super) fn describe_created(backup: &BackupInfo) -> String {
    format!(
        "Created backup {}: {}, of which {} had to be uploaded.\n{}",
        backup.name,
        format_size(backup.bytes),
        format_size(backup.uploaded_bytes),
        describe_contents(&backup.contents)
    )
}

fn describe_contents(contents: &BackupSummary) -> String {
    let mut text = format!("It has {}.\n", describe_spans(contents));
    let local = contents.days.iter().filter(|day| !day.tiered_only);
    let rows: Vec<Vec<String>> = local.map(|day| vec![day.day.clone(), day.spans.to_string()]).collect();
    if !rows.is_empty() {
        render_rows(&mut text, &rows, "  ");
    }
    text + &describe_gaps(contents, "")
}

fn describe_spans(contents: &BackupSummary) -> String {
    match (contents.spans, describe_days(contents, false)) {
        (Some(spans), Some(days)) => format!("{spans} spans of {days}"),
        (Some(_), None) => "no spans".to_owned(),
        (None, _) => "no recorded span counts".to_owned(),
    }
}

fn describe_days(contents: &BackupSummary, tiered_only: bool) -> Option<String> {
    let days = contents.days.iter().filter(|day| day.tiered_only == tiered_only);
    let days: Vec<&str> = days.map(|day| day.day.as_str()).collect();
    match days[..] {
        [] => None,
        [day] => Some(day.to_owned()),
        [first, .., last] => Some(format!("{} days from {first} to {last}", days.len())),
    }
}

/// Returns one line for each kind of data that a backup lacks.
fn describe_gaps(contents: &BackupSummary, indent: &str) -> String {
    let mut text = String::new();
    if let Some(days) = describe_days(contents, true) {
        text += &format!("{indent}Only in tiered storage, and not in the backup: {days}.\n");
    }
    if contents.lost_slots > 0 {
        text += &format!("{indent}Warning: {} slots had lost spans.\n", contents.lost_slots);
    }
    if !contents.damaged_days.is_empty() {
        let days = contents.damaged_days.join(", ");
        text += &format!("{indent}Warning: a node had damaged data of {days}.\n");
    }
    if let Some(reason) = &contents.degraded {
        text += &format!("{indent}Warning: this backup is degraded. It is {reason}.\n");
    }
    text
}

pub(super) fn describe_list(list: &BackupListResult) -> String {
    if list.backups.is_empty() {
        return format!("There are no backups in {}.\n", list.url);
    }
    let header = [
        "name",
        "state",
        "created",
        "size",
        "uploaded",
        "deployment",
        "nodes",
        "spans",
        "tiered_days",
    ];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    rows.extend(list.backups.iter().map(|backup| list_row(backup, list)));
    let mut text = format!("Backups in {}:\n", list.url);
    render_rows(&mut text, &rows, "  ");
    for BackupInfo { name, contents, .. } in &list.backups {
        if contents.lost_slots > 0 || !contents.damaged_days.is_empty() || contents.degraded.is_some() {
            text += &format!("Backup {name}:\n{}", describe_gaps(contents, "  "));
        }
    }
    text
}

fn list_row(backup: &BackupInfo, list: &BackupListResult) -> Vec<String> {
    let state = match backup.state {
        BackupState::Complete => "complete",
        BackupState::Incomplete => "incomplete",
        BackupState::Damaged => "damaged",
    };
    let deployment = match backup.deployment.as_deref() {
        Some(id) if id == list.deployment => "this",
        Some(id) if list.taken_over.iter().any(|taken| taken == id) => "taken-over",
        other => other.unwrap_or("-"),
    };
    let nodes = backup.nodes.iter().enumerate();
    let nodes: Vec<String> = nodes.map(|(number, addr)| format!("{number}={addr}")).collect();
    let if_committed = |text: String| if nodes.is_empty() { "-".to_owned() } else { text };
    let spans = backup.contents.spans;
    let tiered_days = backup.contents.days.iter().filter(|day| day.tiered_only).count();
    vec![
        backup.name.clone(),
        state.to_owned(),
        backup.created.clone().unwrap_or_else(|| "-".to_owned()),
        if_committed(format_size(backup.bytes)),
        if_committed(format_size(backup.uploaded_bytes)),
        deployment.to_owned(),
        if_committed(nodes.join(" ")),
        spans.map_or_else(|| "-".to_owned(), |spans| spans.to_string()),
        spans.map_or_else(|| "-".to_owned(), |_| tiered_days.to_string()),
    ]
}

pub(super) fn describe_verified(result: &BackupVerifyResult) -> String {
    if result.problems.is_empty() {
        let size = format_size(result.bytes);
        return format!(
            "Backup {} is intact: {} objects, {size}.\n{}",
            result.name,
            result.objects,
            describe_contents(&result.contents)
        );
    }
    let mut text = result.problems.join("\n") + "\n";
    if !result.damaged_backups.is_empty() {
        text += &format!("Damaged backups: {}.\n", result.damaged_backups.join(", "));
    }
    text
}

/// Returns nothing if no backup was deleted and there is no warning.
pub(super) fn describe_deleted(result: &BackupDeleteResult, is_dry_run: bool) -> String {
    let names = result.deleted.join(", ");
    let mut text = if result.deleted.is_empty() {
        String::new()
    } else if is_dry_run {
        format!("These backups will be deleted permanently: {names}.\n")
    } else {
        format!("Deleted {names}, which freed {}.\n", format_size(result.freed_bytes))
    };
    for warning in &result.warnings {
        text += &format!("Warning: {warning}.\n");
    }
    text
}
