//! Labels, order and formatting of response fields. Unlisted fields, such as those of a later release, come last.

use common_model::date::Date;

/// The most important fields first. Nested fields are ordered by their own names.
const FIELD_ORDER: &[&str] = &[
    "slot",
    "tenant_id",
    "addr",
    "addrs",
    "from_addr",
    "to_addr",
    "leaves_addr",
    "state",
    "live",
    "in_sync",
    "leader",
    "leader_addr",
    "mark",
    "generation",
    "closing",
    "healthy",
    "fully_replicated",
    "reasons",
    "warnings",
    "failing_jobs",
    "restore",
    "app_version",
    "commit",
    "disk",
    "has_majority",
    "backup_id",
    "backup_ids",
    "old_days",
    "as_of",
    "note",
    "left",
    "out_of_sync",
    "out_of_sync_addrs",
    "under_replicated",
    "under_replicated_slots",
    "unreadable_slots",
    "lost_slots",
    "bytes_left",
    "seconds_left",
    "reclaimable_bytes",
    "slots_left",
    "slots_to_copy",
    "slots_to_move",
    "slots_waiting",
    "parts_to_repair",
    "paused",
    "keeps_history",
    "members",
    "slots",
    "full",
    "stopped",
    "voter",
    "zone",
    "weight",
    "replication_factor",
    "retention_seconds",
    "trash_period_seconds",
    "bucket_after_days",
    "bucket_local_copy_seconds",
    "lifecycle_blocked",
    "read_only_before",
    "closing_paused_until",
    "flags_that_differ",
    "waiting",
    "flag",
    "accept",
    "effect",
    "bin",
    "first_day",
    "last_day",
    "until",
    "undo",
    "oldest_day",
    "kept_from",
    "tenants",
    "retention_days",
    "max_bytes",
    "at_limit",
    "quota",
    "today",
    "clock_days_ahead",
    "transfers",
    "attempt",
    "first_epoch",
    "last_epoch",
    "replicas",
    "history",
    "from",
    "to",
    "leaves",
    "epoch",
    "sealed",
    "version",
    "term",
    "cluster",
    "settings",
    "node",
    "damaged_blocks",
    "lease_ms",
    "is_leader",
    "id",
    "incarnation",
    "voters",
    "learners",
    "changing",
    "last_log",
    "applied",
    "snapshot",
    "purged",
    "matched",
    "ended",
    "queries",
    "tenant",
    "user",
    "client",
    "seconds",
    "cpu_seconds",
    "memory_bytes",
    "waited_for_place_seconds",
    "waited_for_thread_seconds",
    "waited_for_client_seconds",
    "waited_for_memory_seconds",
    "query",
    // Scripts address the columns of `vtctl members` by position, so new columns go last.
    "crowded",
];

/// Fields that can be determined only with a Raft quorum. An empty value means that it is currently unknown.
const QUORUM_FIELDS: &[&str] = &[
    "in_sync",
    "fully_replicated",
    "bytes_left",
    "leader",
    "out_of_sync",
    "under_replicated",
    "under_replicated_slots",
    "unreadable_slots",
    "lost_slots",
    "slots_to_copy",
    "slots_to_move",
    "parts_to_repair",
];

/// Pairs of a JSON field name and the standard term that tables show for it.
const LABELS: &[(&str, &str)] = &[
    ("accept", "confirm"),
    ("bin", "trash"),
    ("crowded", "disk_pressure"),
    ("damaged_blocks", "corrupt_blocks"),
    ("has_majority", "has_quorum"),
    ("made", "created"),
    ("mark", "stale"),
    ("old_days", "old_partitions"),
    ("rights", "permissions"),
    ("thinning", "downsampling"),
    ("trouble", "last_error"),
    ("waited_for_place_seconds", "waited_in_queue_seconds"),
    ("waiting", "pending_changes"),
];

/// Returns the label of a field. The names of nested fields are joined by dots.
pub(crate) fn label(path: &str) -> String {
    let labels = path.split('.').map(|name| {
        let found = LABELS.iter().find(|(field, _)| *field == name);
        found.map_or(name, |(_, label)| *label)
    });
    labels.collect::<Vec<_>>().join(".")
}

/// Returns the sort key of a field.
pub(crate) fn rank(name: &str) -> usize {
    let index = FIELD_ORDER.iter().position(|field| *field == name);
    index.unwrap_or(FIELD_ORDER.len())
}

/// Formats the value of a field for display.
pub(crate) fn format_value(name: &str, text: &str) -> String {
    let last = name.rsplit('.').next().unwrap_or(name);
    match text {
        "" if QUORUM_FIELDS.contains(&last) => "unknown".to_owned(),
        "away" if last == "state" => "down".to_owned(),
        days if last == "oldest_day" => days
            .parse()
            .map_or_else(|_| days.to_owned(), |day| Date(day).to_string()),
        seconds if matches!(last, "seconds_left" | "ingestion_seconds") => match seconds.parse::<u64>() {
            Ok(count) if count >= 60 => format!("{count} ({}h{:02}m)", count / 3_600, count / 60 % 60),
            _ => seconds.to_owned(),
        },
        bytes if matches!(last, "bytes_left" | "missing_bytes" | "reclaimable_bytes") => match bytes.parse::<u64>() {
            Ok(count) if count >= 1 << 30 => format!("{count} ({} GiB)", count >> 30),
            _ => bytes.to_owned(),
        },
        text => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn days_are_shown_as_dates_and_empty_quorum_fields_as_unknown() {
        assert_eq!(format_value("oldest_day", "20799"), "2026-12-12");
        assert_eq!(format_value("oldest_day", "x"), "x");
        assert_eq!(format_value("node.in_sync", ""), "unknown");
        assert_eq!(format_value("seconds_left", "7500"), "7500 (2h05m)");
        assert_eq!(format_value("mark", ""), "");
    }

    #[test]
    fn each_field_has_one_rank() {
        let names: BTreeSet<&str> = FIELD_ORDER.iter().copied().collect();
        assert_eq!(names.len(), FIELD_ORDER.len());
        assert!(QUORUM_FIELDS.iter().all(|name| names.contains(name)));
    }
}
