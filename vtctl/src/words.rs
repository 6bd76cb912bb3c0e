//! The words that nodes use in their answers: in which order they are shown, and what they mean. An answer may have others,
//! of a later release: these come last, as they are.

use common::date::Date;

/// Name and meaning, what an operator looks for first before the rest. Fields within fields go by their own names.
const WORDS: &[(&str, &str)] = &[
    (
        "slot",
        "one of the 1,024 parts into which traces are divided, by the hash of their ids. Nodes hold slots",
    ),
    (
        "tenant_id",
        "account and project of a tenant with a retention or a quota of its own",
    ),
    ("addr", "address of the node"),
    ("addrs", "addresses of the nodes that have copies of the slot"),
    ("from_addr", "address of the node that spans are copied from"),
    ("to_addr", "address of the node that receives them"),
    (
        "leaves_addr",
        "address of the node that gives up its copy afterwards; - if the number of copies grows",
    ),
    (
        "state",
        "active; draining: the node is being emptied; away: the node was given up, and others make new copies of its spans",
    ),
    (
        "live",
        "the node has answered the leader within the last two seconds. Without a majority: it answers the asked node",
    ),
    (
        "in_sync",
        "of a node: it runs and misses no spans. Of the cluster: every span has all its copies on the right nodes",
    ),
    (
        "leader",
        "the node that manages the cluster's state. The voters elect it",
    ),
    ("leader_addr", "its address, in JSON; leader is its id there"),
    (
        "mark",
        "the node missed writes. Other nodes store them as hints. Until it has received them, it answers no queries",
    ),
    ("generation", "of a mark: counts the marks of the node"),
    (
        "closing",
        "of a mark: no node has hints left, and the mark is about to be removed",
    ),
    (
        "reasons",
        "why no storage node may be taken away now, and what to do about it",
    ),
    ("warnings", "what else needs attention, and what to do about it"),
    (
        "has_majority",
        "more than half of the voters can be reached. Otherwise nothing can be changed, and the rest is as old as as_of says",
    ),
    ("backup_id", "random id that all snapshots of one backup share"),
    (
        "backup_ids",
        "of the snapshots with this name. More than one: they cannot be restored together",
    ),
    (
        "old_days",
        "how many days are thinned by keep rules, or in the bucket. `vtctl retention` lists them, with what they cost",
    ),
    ("as_of", "when the information about other nodes was last up to date"),
    (
        "note",
        "what is the matter with the asked node, and what to do about it",
    ),
    (
        "left",
        "nodes that have been emptied and have left the cluster: stop and disable their services",
    ),
    ("out_of_sync", "members that are away or miss spans"),
    (
        "out_of_sync_addrs",
        "their addresses, in JSON; out_of_sync has their ids there",
    ),
    (
        "under_replicated",
        "the slot has fewer copies than it should have on nodes that are in sync",
    ),
    (
        "under_replicated_slots",
        "slots that have fewer copies in sync than they should: another failure may lose spans",
    ),
    (
        "unreadable_slots",
        "slots that no node in sync has completely: answers lack spans",
    ),
    (
        "lost_slots",
        "slots with spans that no node has any more. `vtctl discard-lost-spans` shows the loss per day, and accepts it",
    ),
    (
        "slots_left",
        "copies that are not on the right node yet: slots_to_copy plus slots_to_move",
    ),
    (
        "slots_to_copy",
        "copies of slots that must be made because there are too few",
    ),
    ("slots_to_move", "copies of slots that must move to another node"),
    (
        "slots_waiting",
        "of slots_left: copies that cannot be moved yet, because writes may still arrive or no node in sync has the slot",
    ),
    (
        "parts_to_repair",
        "damaged parts of stores that must be fetched from other nodes",
    ),
    ("paused", "no new transfers begin until `vtctl transfers resume`"),
    ("members", "the storage nodes of the cluster"),
    (
        "slots",
        "number of slots; of a node: number of slots whose new spans it stores",
    ),
    ("full", "the disk of the node is nearly full: it takes no spans"),
    ("stopped", "the node has announced that it stops, and has not come back"),
    ("voter", "the node has a vote when a leader is elected"),
    (
        "zone",
        "value of --cluster.zone. Copies of a span are in different zones",
    ),
    ("replication_factor", "number of copies of each span"),
    ("retention_seconds", "how long spans are kept"),
    (
        "trash_period_seconds",
        "how long expired partitions stay in the trash and downsampling can be undone: the longest --retention.binPeriod",
    ),
    (
        "bucket_after_days",
        "age at which partitions move to the bucket: the longest --bucket.after",
    ),
    (
        "bucket_local_copy_seconds",
        "how long the disks keep a partition that is read from the bucket: the longest --bucket.localCopyPeriod",
    ),
    (
        "lifecycle_blocked",
        "why the trash, downsampling or tiering waits for the flags of a member",
    ),
    (
        "read_only_before",
        "earlier partitions reject spans; see `vtctl reopen --help`",
    ),
    (
        "closing_paused_until",
        "no partition becomes read-only before this day begins",
    ),
    (
        "flags_that_differ",
        "flags that have no effect, because the cluster's settings differ from them. Without an address: of the asked node",
    ),
    (
        "waiting",
        "flags that would delete spans, or copies of them. They are not in force until an operator accepts them",
    ),
    ("flag", "the flag, as nodes were started with it"),
    ("accept", "the command that accepts it"),
    ("effect", "what it would do"),
    (
        "bin",
        "days that are out of sight but still on the disk, with the spans and bytes that the asked node has of them",
    ),
    ("first_day", "the first of these days"),
    ("last_day", "the last of them"),
    ("until", "when they are deleted, unless their space is needed before"),
    ("undo", "the command that brings them back"),
    ("oldest_day", "spans of earlier days are in the bin, or deleted"),
    ("kept_from", "the same day"),
    (
        "tenants",
        "those with a retention or a quota of their own. Their spans and bytes are those of one copy",
    ),
    (
        "retention_days",
        "the tenant sees today and so many days before; - where the general retention holds",
    ),
    (
        "max_bytes",
        "the tenant's quota: what one copy of its spans may take on disk",
    ),
    (
        "at_limit",
        "what happens beyond the quota: refuse new spans, or drop_oldest_day",
    ),
    (
        "quota",
        "within; dropping: the tenant's oldest days have made room; refusing: its new spans are refused",
    ),
    ("today", "the day from which the cluster counts the age of spans"),
    (
        "clock_days_ahead",
        "number of days by which the clock of the asked node is ahead of today; less than 0 if it is behind",
    ),
    ("transfers", "copies that are being made"),
    ("attempt", "how often the transfer was started; 0: not yet"),
    ("first_epoch", "first epoch whose spans the transfer moves"),
    ("last_epoch", "last epoch whose spans the transfer moves"),
    ("replicas", "ids of the nodes that have copies of the slot"),
    (
        "history",
        "which nodes have the spans that were written from an epoch on",
    ),
    (
        "from",
        "id of the node that spans are copied from; in a history: the first epoch",
    ),
    ("to", "id of the node that receives them"),
    ("leaves", "id of the node that gives up its copy afterwards"),
    (
        "epoch",
        "number of the present placement. It grows whenever other nodes get new spans",
    ),
    (
        "sealed",
        "spans of this epoch and of earlier ones are complete and can be moved",
    ),
    ("version", "counts the changes of the cluster's state"),
    ("term", "counts the elections of a leader"),
    ("cluster", "id of the cluster"),
    ("settings", "settings of the whole cluster"),
    ("node", "the asked node"),
    (
        "damaged_blocks",
        "number of blocks of the asked node that cannot be read",
    ),
    (
        "lease_ms",
        "for how many milliseconds the asked node may still answer queries without renewing its lease",
    ),
    ("is_leader", "the asked node is the leader"),
    (
        "id",
        "of a node: chosen at random when its data directory was created; of a transfer: its number",
    ),
    (
        "incarnation",
        "chosen at random when the store of the node was created. If it changes, the earlier data is gone",
    ),
    ("voters", "nodes that have a vote"),
    ("learners", "members without a vote"),
    ("changing", "the list of voters is being changed"),
    ("last_log", "last entry in the command log of the asked node"),
    ("applied", "last entry that the asked node has carried out"),
    ("snapshot", "last entry that its snapshot of the state contains"),
    ("purged", "last entry that it has deleted from the log"),
    ("matched", "last entry that each node has, as far as the leader knows"),
    (
        "ended",
        "why the asked node no longer takes part in the consensus. Of queries: id of the query that was ended",
    ),
    ("queries", "queries that the asked program works on, the oldest first"),
    ("tenant", "account and project that the query is about"),
    ("user", "name of the user who asks, if the program has users"),
    ("client", "address of the client, or of a proxy in front of the program"),
    ("seconds", "time since the query arrived"),
    ("cpu_seconds", "CPU time that the query has used in the asked program"),
    ("memory_bytes", "memory that the query holds now"),
    (
        "waited_for_place_seconds",
        "time that the query waited before it could start (--search.maxConcurrentRequests)",
    ),
    (
        "waited_for_thread_seconds",
        "time that the query waited for its turn on the threads",
    ),
    (
        "waited_for_client_seconds",
        "time that threads of the query waited because its answer was read slowly",
    ),
    (
        "waited_for_memory_seconds",
        "time that the query waited while older ones held the memory (--search.maxMemory, --storage.maxQueryMemory)",
    ),
    ("query", "text of the query"),
    // Scripts count the columns of `vtctl members`: new ones go behind those of releases.
    (
        "crowded",
        "the disk of the node has no room for its share of the spans: the other nodes have it",
    ),
];

/// Of these, nothing means that nobody can say it now.
const KNOWN_BY_MAJORITY: &[&str] = &[
    "in_sync",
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

/// Where a field comes among others.
pub(crate) fn rank(name: &str) -> usize {
    let place = WORDS.iter().position(|(word, _)| *word == name);
    place.unwrap_or(WORDS.len())
}

/// The text of a field, for people.
pub(crate) fn shown(name: &str, text: &str) -> String {
    let last = name.rsplit('.').next().unwrap_or(name);
    match text {
        "" if KNOWN_BY_MAJORITY.contains(&last) => "unknown".to_owned(),
        days if last == "oldest_day" => days
            .parse()
            .map_or_else(|_| days.to_owned(), |day| Date(day).to_string()),
        text => text.to_owned(),
    }
}

/// All words, a line each.
pub(crate) fn explained() -> String {
    let width = WORDS.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines = WORDS
        .iter()
        .map(|(name, meaning)| format!("  {name:width$}  {meaning}\n"));
    format!(
        "What the fields mean (- stands for no value):\n{}",
        lines.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn days_are_dates_and_what_nobody_knows_is_unknown() {
        assert_eq!(shown("oldest_day", "20799"), "2026-12-12");
        assert_eq!(shown("oldest_day", "x"), "x");
        assert_eq!(shown("node.in_sync", ""), "unknown");
        assert_eq!(shown("mark", ""), "");
    }

    #[test]
    fn each_word_is_explained_once() {
        let names: BTreeSet<&str> = WORDS.iter().map(|(name, _)| *name).collect();
        assert_eq!(names.len(), WORDS.len());
        assert!(KNOWN_BY_MAJORITY.iter().all(|name| names.contains(name)));
        assert!(explained().lines().count() > WORDS.len());
    }
}
