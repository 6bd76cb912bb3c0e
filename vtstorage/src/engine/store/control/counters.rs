//! What the store counts. Names are those of VictoriaTraces where it has the figure.

use std::sync::atomic::{AtomicU64, Ordering};

/// A counter of the metrics that the store can also read.
#[derive(Debug)]
pub(crate) struct Counter {
    name: &'static str,
    count: AtomicU64,
}

impl Counter {
    const fn new(name: &'static str) -> Self {
        Self {
            name,
            count: AtomicU64::new(0),
        }
    }

    pub(crate) fn increment(&self) {
        self.add(1);
    }

    pub(crate) fn add(&self, n: u64) {
        if n > 0 {
            self.count.fetch_add(n, Ordering::Relaxed);
            metrics::counter!(self.name).increment(n);
        }
    }

    pub(crate) fn get(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}

macro_rules! counters {
    ($($(#[$doc:meta])* $field:ident = $name:literal: $help:literal,)*) => {
        /// All counters of a store.
        #[derive(Debug)]
        pub(crate) struct Counters {
            $($(#[$doc])* pub(crate) $field: Counter,)*
        }

        impl Default for Counters {
            fn default() -> Self {
                $(metrics::describe_counter!($name, $help);
                metrics::counter!($name).increment(0);)*
                Self { $($field: Counter::new($name),)* }
            }
        }
    };
}

counters! {
    repeated_requests = "vt_repeated_requests_total": "requests that were acknowledged again without being stored again",
    repeated_spans = "vt_repeated_spans_total": "records of a span that had come before: repeats, finished versions and second parts",
    repeat_lookups = "vt_repeat_lookups_total": "spans that were looked for among the stored ones when they came",
    joined_events = "vt_genai_events_joined_total": "gen_ai.* events, sent as log records, that have met their span",
    dropped_events = "vt_genai_events_dropped_total": "gen_ai.* events whose span did not come in time, or that found no room",
    overloaded_writes = "vt_overloaded_writes_total": "batches refused because spans came faster than they were written",
    flushes = "vt_flushes_total": "how often spans in memory were written to disk as blocks",
    flush_failures = "vt_flush_failures_total": "attempts to write spans in memory to disk as blocks that failed",
    merges = "vt_merges_total": "merges of blocks",
    merged_rows = "vt_rows_merged_total": "spans rewritten by merges",
    merge_failures = "vt_merge_failures_total": "merges that failed",
    refused_names = "vt_catalogue_names_refused_total": "span names beyond --storage.maxNamesPerService, once per flush",
    expired_rows = "vt_rows_expired_total": "spans that had grown too old when they were to be written as blocks",
    tenants_expired_rows = "vt_tenant_rows_deleted_total": "spans that their tenant no longer kept, deleted from days that other tenants keep",
    erased_rows = "vt_rows_erased_total": "stored spans that were erased, or lost an attribute, by an order",
    erased_arrivals = "vt_erased_arrivals_total": "spans that an order to erase names, and that came again: dropped, or stored without the attribute",
    closed_arrivals = "vt_closed_day_spans_dropped_total": "spans of closed days that reached this storage node, and were dropped",
    surplus_rows = "vt_edition_rows_deleted_total": "spans deleted with an edition of a day: the whole one once it is thinned for good, the thinned one after an undo",
    dropped_partitions = "vt_partitions_dropped_total": "partitions dropped by retention",
    quarantined_records = "vt_quarantined_records_total": "log records that could not be read and were put aside",
    log_losses = "vt_log_losses_total": "starts at which the log lacked acknowledged spans, or may have lacked them",
    damaged_blocks = "vt_damaged_blocks_total": "blocks that were found damaged and put aside",
    repaired_blocks = "vt_repaired_blocks_total": "damaged blocks whose spans were fetched from replicas",
    scrubbed_bytes = "vt_scrub_bytes_total": "bytes of blocks and indexes that were read to look for damage",
    scrubs = "vt_scrub_passes_total": "how often all that is stored was looked at for damage",
    stored_hints = "vt_hints_stored_total": "writes kept for nodes that were away",
    delivered_hints = "vt_hints_delivered_total": "hints that their nodes have taken",
    unreadable_hints = "vt_hints_unreadable_total": "hints that cannot be read: their nodes stay out of sync",
    refused_hints = "vt_hints_refused_total": "hints refused because of --cluster.maxHintBytes",
    sync_failures = "vt_wal_sync_failures_total": "failed syncs of the log",
}
