//! The human-readable form of erasure counts and erasure requests.

use super::uncovered::{MemberCommands, write_uncovered};
use crate::escaped_output::{escape_line, quote, write_warning};
use common_server::api::erasure::{
    AffectedSnapshot, BackupExposure, ErasureCounts, ErasureEstimate, ErasureProgressState, ErasureStatusResponse,
    NodeErasureStatus,
};
use common_server::api::matched_values::MatchedValues;
use std::io::{self, Write};

pub(super) fn pluralize(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn format_counts(counts: &ErasureCounts) -> String {
    let traces = pluralize(counts.traces, "trace");
    let spans = pluralize(counts.spans, "span");
    let data = match (&counts.key, &counts.level) {
        (Some(key), Some(level)) => format!("the {level} attribute {} of {spans} in {traces}", quote(key)),
        _ if counts.what == "traces" => format!("{traces} with {spans}"),
        _ => format!("{spans} of {traces}"),
    };
    match (&counts.first_day, &counts.last_day) {
        (Some(first), Some(last)) if first != last => format!("{data}, from {first} to {last}"),
        (Some(day), _) => format!("{data}, on {day}"),
        _ => data,
    }
}

fn write_snapshots(out: &mut impl Write, snapshots: &[AffectedSnapshot]) -> io::Result<()> {
    if !snapshots.is_empty() {
        writeln!(
            out,
            "The files of these snapshots may contain the data. A restore of them applies the erasure to what the filter \
             found, but a restore of an earlier copy does so only with --backup.url:"
        )?;
    }
    snapshots
        .iter()
        .try_for_each(|snapshot| writeln!(out, "  {} on {}", snapshot.name, snapshot.node))
}

/// `count` is the number of traces or spans that the filter found.
fn write_backups(out: &mut impl Write, exposure: &BackupExposure, count: u64) -> io::Result<()> {
    if !exposure.backups.is_empty() {
        writeln!(
            out,
            "These backups may contain the data, and are not changed. A restore brings back any matches that exist only \
             there, such as downsampled, expired or deleted spans. Delete the backups, or erase again after a restore:"
        )?;
    }
    for backup in &exposure.backups {
        let effect = match count {
            0 => "",
            _ if backup.stays_erased => ": the data that the filter found stays erased after a restore",
            _ => ": a restore does not apply this erasure",
        };
        writeln!(out, "  {}{effect}", backup.name)?;
    }
    for warning in &exposure.backup_warnings {
        write_warning(out, warning)?;
    }
    Ok(())
}

/// Fields and values come from spans, so they are escaped: a line break could imitate a command that vtctl prints.
fn write_matched_values(out: &mut impl Write, matched: &MatchedValues) -> io::Result<()> {
    if !matched.values.is_empty() {
        writeln!(
            out,
            "The filter matches these values. If any belong to someone else, narrow it:"
        )?;
    }
    for value in &matched.values {
        let field = escape_line(&value.field);
        let text = quote(&value.value);
        let spans = pluralize(value.spans, "span");
        match &value.excerpt {
            None => writeln!(out, "  {field} = {text}: {spans}")?,
            Some(excerpt) => writeln!(out, "  {field} contains {text}: {spans}, as in {}", quote(excerpt))?,
        }
    }
    for reason in &matched.left_out {
        write_warning(out, reason)?;
    }
    Ok(())
}

pub(super) fn write_estimate(out: &mut impl Write, estimate: &ErasureEstimate) -> io::Result<()> {
    if estimate.counts.count == 0 {
        let has_others = estimate.uncovered.archive.is_some() || !estimate.uncovered.members.is_empty();
        let place = if has_others { " in this deployment" } else { "" };
        writeln!(out, "No stored data matches{place}.")?;
        write_matched_values(out, &estimate.matched)?;
        if estimate.counts.entries > 0 {
            writeln!(
                out,
                "To record the ids here, and to erase spans of them that are in transit or on a node that is down, run \
                 again with --count 0 --yes."
            )?;
        }
        write_snapshots(out, &estimate.snapshots)?;
        write_backups(out, &estimate.exposure, 0)?;
        return write_uncovered(out, &estimate.uncovered, &estimate.counts, MemberCommands::Shown);
    }
    writeln!(out, "Found {}. Example traces:", format_counts(&estimate.counts))?;
    estimate.examples.iter().try_for_each(|id| writeln!(out, "  {id}"))?;
    write_matched_values(out, &estimate.matched)?;
    for node in &estimate.away {
        writeln!(
            out,
            "{node} is down. It will erase the data when it returns, before it serves queries."
        )?;
    }
    if let Some(bucket) = &estimate.bucket {
        writeln!(
            out,
            "Some of the data is in the bucket {bucket}. The affected objects are rewritten, and the old ones are deleted. If the \
             bucket has versioning, soft delete, object lock or replication, it keeps the old objects, and vt cannot detect \
             that. After a restore, they remain until you run `vtctl bucket take-over`."
        )?;
    }
    write_snapshots(out, &estimate.snapshots)?;
    write_backups(out, &estimate.exposure, estimate.counts.count)?;
    write_uncovered(out, &estimate.uncovered, &estimate.counts, MemberCommands::Withheld)
}

/// True if all responding nodes have erased what they can, and the rest requires `vtctl bucket take-over`.
pub(super) fn needs_takeover(record: &ErasureStatusResponse) -> bool {
    let mut erasing = record
        .nodes
        .iter()
        .filter(|node| node.state == ErasureProgressState::Erasing)
        .peekable();
    erasing.peek().is_some() && erasing.all(|node| node.needs_takeover)
}

/// True if all responding nodes have finished, and others have not.
pub(super) fn waits_for_down_nodes(record: &ErasureStatusResponse) -> bool {
    let has_node = |state| record.nodes.iter().any(|node| node.state == state);
    has_node(ErasureProgressState::NodeDown) && !has_node(ErasureProgressState::Erasing)
}

/// True if nodes are still erasing, and each of them reports an error.
pub(super) fn is_failing(record: &ErasureStatusResponse) -> bool {
    let erasing = || (record.nodes.iter()).filter(|node| node.state == ErasureProgressState::Erasing);
    erasing().next().is_some() && erasing().all(|node| node.error.is_some())
}

/// Returns a one-line summary of an erasure request.
pub(super) fn format_summary(record: &ErasureStatusResponse) -> String {
    let by = record
        .user
        .as_ref()
        .map(|user| format!(" by {}", quote(user)))
        .unwrap_or_default();
    let reason = if record.reason.is_empty() {
        String::new()
    } else {
        format!(" ({})", quote(&record.reason))
    };
    let down = record
        .nodes
        .iter()
        .filter(|node| node.state == ErasureProgressState::NodeDown);
    let down: Vec<&str> = down.map(|node| node.node.as_str()).collect();
    let state = match record.doors.as_str() {
        "closed" if waits_for_down_nodes(record) => format!("incomplete until these nodes return: {}", down.join(", ")),
        "closed" if needs_takeover(record) => "incomplete until `vtctl bucket take-over`".to_owned(),
        "closed" => record.state.to_string(),
        ended => format!("done, {ended}"),
    };
    let number = record.number;
    let requested_at = &record.ordered_at;
    let counts = format_counts(&record.counts);
    format!("Request {number}, {requested_at}{by}{reason}: {counts}: {state}")
}

pub(super) fn write_status(out: &mut impl Write, record: &ErasureStatusResponse) -> io::Result<()> {
    writeln!(out, "{}", format_summary(record))?;
    for node in &record.nodes {
        writeln!(out, "  {}", format_node(node))?;
    }
    write_snapshots(out, &record.snapshots)?;
    write_backups(out, &record.exposure, record.counts.count)?;
    write_uncovered(out, &record.uncovered, &record.counts, MemberCommands::Shown)
}

pub(super) fn format_node(node: &NodeErasureStatus) -> String {
    let detail = match node.state {
        ErasureProgressState::Erasing if node.blocks > 0 => {
            format!(", {} of {}", node.blocks_done, pluralize(node.blocks, "block"))
        }
        ErasureProgressState::NodeDown => {
            "; it will erase the data when it returns, before it serves queries".to_owned()
        }
        _ => String::new(),
    };
    let error = node
        .error
        .as_ref()
        .map(|error| format!(" ({})", escape_line(error)))
        .unwrap_or_default();
    format!("{}: {}{detail}{error}", node.node, node.state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_without_matches_names_snapshots_and_backups() {
        let response = r#"{"what":"traces","count":0,"traces":0,"spans":0,"entries":0,"examples":[],"list":"","away":[],
            "snapshots":[{"node":"a","name":"sunday"}],"backups":[{"name":"monday","stays_erased":true}],
            "backup_warnings":["not copied"]}"#;
        let mut out = Vec::new();
        write_estimate(&mut out, &serde_json::from_str(response).unwrap()).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("  sunday on a\n"), "{text}");
        assert!(text.ends_with("  monday\nWarning: not copied.\n"), "{text}");
    }

    #[test]
    fn responses_of_newer_releases_are_printed() {
        // A newer release may add fields and values.
        let response = r#"{"number":7,"state":"paused","doors":"closed","tenant":"0:0","user":null,"priority":1,
            "ordered_at":"2026-12-20T08:00:00Z","reason":"","what":"attribute","key":"k","level":"entity","count":2,"entries":2,
            "traces":1,"spans":2,"first_day":null,"last_day":null,"filter_sha256":"","snapshots":[],"nodes":[
            {"node":"a","state":"queued","blocks_done":0,"blocks":3,"error":null,"needs_takeover":false},
            {"node":"b","state":"erasing","blocks_done":1,"blocks":3,"error":"disk full","needs_takeover":false},
            {"node":"c","state":"away","blocks_done":0,"blocks":0,"error":null,"needs_takeover":false}]}"#;
        let expected = r#"Request 7, 2026-12-20T08:00:00Z: the entity attribute "k" of 2 spans in 1 trace: paused
  a: queued
  b: erasing, 1 of 3 blocks (disk full)
  c: down; it will erase the data when it returns, before it serves queries
"#;
        let mut out = Vec::new();
        write_status(&mut out, &serde_json::from_str(response).unwrap()).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
