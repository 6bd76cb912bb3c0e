//! The store's counter metrics. Names match those of VictoriaTraces where it has an equivalent metric.

use std::sync::atomic::{AtomicU64, Ordering};

/// A counter metric whose value the store can also read.
#[derive(Debug)]
pub(crate) struct StoreCounter {
    name: &'static str,
    count: AtomicU64,
}

impl StoreCounter {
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
            $($(#[$doc])* pub(crate) $field: StoreCounter,)*
        }

        impl Default for Counters {
            fn default() -> Self {
                $(metrics::describe_counter!($name, $help);
                metrics::counter!($name).increment(0);)*
                Self { $($field: StoreCounter::new($name),)* }
            }
        }
    };
}

counters! {
    repeated_requests = "vt_repeated_requests_total": "Retried requests that were acknowledged without being stored again",
    repeated_spans = "vt_repeated_spans_total": "Records received for an already known span: duplicates, finished versions and additional parts",
    repeat_lookups = "vt_repeat_lookups_total": "Incoming spans that were looked up in stored data to detect duplicates",
    joined_events = "vt_genai_events_joined_total": "gen_ai.* events, sent as log records, that were attached to their span",
    dropped_events = "vt_genai_events_dropped_total": "gen_ai.* events dropped because they waited for longer than --storage.maxEventWait, or cannot be read",
    throttled_events = "vt_genai_events_throttled_total": "gen_ai.* events whose sender was told to retry, because --storage.maxWaitingEventBytes was reached",
    overloaded_writes = "vt_overloaded_writes_total": "Batches rejected because spans arrived faster than they could be written",
    flushes = "vt_flushes_total": "Flushes of in-memory spans to blocks on disk",
    flush_failures = "vt_flush_failures_total": "Failed flushes of in-memory spans to blocks on disk",
    merges = "vt_merges_total": "Block merges",
    merged_rows = "vt_rows_merged_total": "Spans rewritten by merges",
    merge_failures = "vt_merge_failures_total": "Failed block merges",
    refused_names = "vt_catalogue_names_refused_total": "Span names over the --storage.maxNamesPerService limit, counted once per flush",
    tenants_expired_rows = "vt_tenant_rows_deleted_total": "Spans past their tenant's retention that were deleted from partitions that other tenants still retain",
    erased_rows = "vt_rows_erased_total": "Stored spans that an erasure request deleted or removed an attribute from",
    erased_arrivals = "vt_erased_arrivals_total": "Erased spans that arrived again, and were dropped or stored without the attribute",
    surplus_rows = "vt_edition_rows_deleted_total": "Spans deleted with the full copy of a partition after downsampling, or with the downsampled copy after an undo",
    dropped_partitions = "vt_partitions_dropped_total": "Partitions dropped by retention",
    quarantined_records = "vt_quarantined_records_total": "Unreadable WAL records that were quarantined",
    log_losses = "vt_log_losses_total": "Starts at which acknowledged spans were, or may have been, missing from the WAL",
    damaged_blocks = "vt_damaged_blocks_total": "Damaged blocks that were quarantined",
    repaired_blocks = "vt_repaired_blocks_total": "Damaged blocks whose spans were fetched from replicas",
    scrubbed_bytes = "vt_scrub_bytes_total": "Bytes of blocks and indexes read by the scrubber, which checks for corruption",
    scrubs = "vt_scrub_passes_total": "Completed scrubs (corruption checks) of all stored data",
    stored_hints = "vt_hints_stored_total": "Hints stored: writes for nodes that were unreachable",
    delivered_hints = "vt_hints_delivered_total": "Hints delivered to their target nodes",
    unreadable_hints = "vt_hints_unreadable_total": "Corrupt hints: their target nodes stay out of sync",
    refused_hints = "vt_hints_refused_total": "Hints rejected because of --cluster.maxHintBytes",
    sync_failures = "vt_wal_sync_failures_total": "Failed WAL syncs",
}
