//! The store's statistics and gauge metrics. Names match those of VictoriaTraces where it has an equivalent metric.

use crate::store::disk::families::write_buffer_bytes;
use crate::store::inner::StoreInner;
use crate::store::policy::cache_budget::CacheBudget;
use crate::store::policy::forecast;
use crate::store::setup::disk_space::DiskSpace;
use common_base::memory::MemoryConsumer;
use common_model::date::Date;

/// Registers the descriptions of the gauges.
pub(crate) fn describe() {
    for (name, help) in GAUGES {
        metrics::describe_gauge!(*name, *help);
    }
    metrics::gauge!("vt_retention_blocked").set(0.0);
    metrics::gauge!("vt_last_wal_loss_timestamp_seconds").increment(0.0);
    // Initial values until retention first runs.
    metrics::gauge!("vt_retention_disk_limit_used_ratio").set(0.0);
    metrics::gauge!("vt_retention_limit_waiting").set(0.0);
    metrics::gauge!("vt_disk_full_forecast_seconds").set(forecast::HORIZON.as_secs_f64());
}

/// Statistics of the store at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct EngineStats {
    pub partitions: usize,
    pub blocks: usize,
    /// Spans in blocks, without those that have moved to other nodes
    pub rows: u64,
    /// Size of those that have moved. It is a part of `chunk_bytes` and `index_bytes`.
    pub reclaimable_bytes: u64,
    /// Approximate memory of the cached block headers and the block summaries.
    pub header_bytes: usize,
    /// Spans not in blocks yet
    pub head_rows: usize,
    /// Memory of those spans.
    pub head_bytes: usize,
    /// Size of their WAL records.
    pub wal_bytes: u64,
    /// Size of the chunk files. `index_bytes` covers the files of headers, index and catalog.
    pub chunk_bytes: u64,
    pub index_bytes: u64,
    /// Memory of RocksDB's memtables
    pub memtable_bytes: u64,
    pub cached_bytes: u64,
    pub seen_requests: usize,
    pub active_merges: usize,
    pub pending_merges: usize,
    pub merges: u64,
    pub disk: DiskSpace,
    pub read_only: bool,
}

impl StoreInner {
    pub(crate) fn stats(&self) -> EngineStats {
        let partitions = self.heads.partitions();
        let heads = self.heads.head_stats();
        let lists = || partitions.values().map(|view| &view.blocks);
        let superseded: usize = lists().flatten().map(|block| block.superseded.len()).sum();
        let summary_bytes: usize = lists().map(|list| list.stats().memory_bytes).sum();
        let (active_merges, pending_merges) = self.merges.counts();
        let size = |name: &str| self.rocks.family_size(name);
        let stored_rows = lists().map(|list| list.stats().rows).sum::<u64>() - superseded as u64;
        let foreign = self.foreign_usage(&(Date::MIN..Date::MAX));
        EngineStats {
            partitions: partitions.len(),
            blocks: lists().map(|list| list.len()).sum(),
            rows: stored_rows.saturating_sub(foreign.spans),
            reclaimable_bytes: foreign.bytes,
            head_rows: heads.rows,
            head_bytes: heads.bytes,
            wal_bytes: heads.wal_bytes,
            chunk_bytes: partitions.values().map(|view| size(&view.partition.chunks)).sum(),
            index_bytes: partitions.values().map(|view| size(&view.partition.index)).sum(),
            memtable_bytes: self.rocks.memtable_size(),
            cached_bytes: self.blocks.chunks().cached_bytes(),
            seen_requests: self.writer.seen_requests(),
            header_bytes: self.blocks.chunks().header_bytes() + summary_bytes,
            active_merges,
            pending_merges,
            merges: self.context.counters.merges.get(),
            disk: self.disk.space(),
            read_only: self.disk.is_read_only(),
        }
    }

    /// Sets the gauges.
    pub(crate) fn publish_metrics(&self) {
        let stats = self.stats();
        let gauge = |name: &'static str, value: f64| metrics::gauge!(name).set(value);
        gauge("vt_partitions", stats.partitions as f64);
        gauge("vt_storage_blocks", stats.blocks as f64);
        gauge("vt_storage_rows", stats.rows as f64);
        gauge("vt_storage_reclaimable_bytes", stats.reclaimable_bytes as f64);
        gauge("vt_head_spans", stats.head_rows as f64);
        gauge("vt_head_bytes", stats.head_bytes as f64);
        gauge(
            "vt_genai_events_waiting_bytes",
            self.writer.events().pending_bytes() as f64,
        );
        gauge("vt_wal_bytes", stats.wal_bytes as f64);
        gauge("vt_header_bytes", stats.header_bytes as f64);
        gauge("vt_memtable_bytes", stats.memtable_bytes as f64);
        gauge("vt_cache_bytes", stats.cached_bytes as f64);
        gauge("vt_seen_requests", stats.seen_requests as f64);
        gauge("vt_damaged_blocks", self.blocks.corruption().count() as f64);
        gauge(
            "vt_trace_join_pending_blocks",
            self.adjacency_builder.pending_blocks() as f64,
        );
        let trash = self.trash_stats().unwrap_or_default();
        gauge("vt_bin_spans", trash.spans as f64);
        gauge("vt_bin_bytes", trash.bytes as f64);
        gauge("vt_bin_deadline_timestamp_seconds", trash.until as f64);
        self.hints.publish_metrics();
        let rocks = self.rocks.health();
        gauge("vt_rocksdb_background_errors", rocks.background_errors as f64);
        gauge("vt_rocksdb_writes_stopped", f64::from(u8::from(rocks.writes_stopped)));
        gauge(
            "vt_rocksdb_delayed_write_bytes_per_second",
            rocks.delayed_write_rate as f64,
        );
        gauge("vt_free_disk_space_bytes", stats.disk.free as f64);
        gauge("vt_total_disk_space_bytes", stats.disk.total as f64);
        gauge("vt_storage_is_read_only", f64::from(u8::from(stats.read_only)));
        metrics::gauge!("vt_data_size_bytes", "type" => "storage").set(stats.chunk_bytes as f64);
        metrics::gauge!("vt_data_size_bytes", "type" => "indexdb").set(stats.index_bytes as f64);
        self.publish_memory_metrics(&stats);
    }

    fn publish_memory_metrics(&self, stats: &EngineStats) {
        let config = &self.context.config;
        let publish = |consumer: MemoryConsumer, used: u64, limit: u64| {
            consumer.report_limit(limit);
            consumer.usage_gauge().set(used as f64);
        };
        publish(
            MemoryConsumer::Heads,
            (stats.head_bytes + self.heads.readers.retained_bytes()) as u64,
            config.storage_max_head_bytes.bytes(),
        );
        publish(
            MemoryConsumer::WriteBuffers,
            stats.memtable_bytes,
            write_buffer_bytes(config) as u64,
        );
        publish(
            MemoryConsumer::Deduplication,
            config.deduplication_bytes(stats.seen_requests) as u64,
            config.deduplication_bytes(config.storage_max_seen_requests) as u64,
        );
        let metadata_bytes = self.metadata_bytes();
        publish(
            MemoryConsumer::Metadata,
            metadata_bytes,
            config.memory_budget.share(MemoryConsumer::Metadata).bytes(),
        );
        publish(
            MemoryConsumer::Caches,
            stats.cached_bytes + self.blocks.chunks().header_bytes() as u64 + self.rocks.cached_bytes(),
            CacheBudget::beside_metadata(config, metadata_bytes).total(),
        );
    }

    /// Returns the memory that grows with the stored data.
    pub(super) fn metadata_bytes(&self) -> u64 {
        let partitions = self.heads.partitions();
        let of_partitions = partitions
            .values()
            .map(|view| view.blocks.stats().memory_bytes + view.catalog.memory_bytes());
        (of_partitions.sum::<usize>() + self.rollups.index().memory_bytes() + self.blocks.adjacency().bytes()) as u64
    }
}

/// The name and the description of each gauge.
const GAUGES: &[(&str, &str)] = &[
    (
        "vt_partitions",
        "Daily partitions on this node, including those in the trash",
    ),
    ("vt_storage_blocks", "Blocks on disk; merges reduce their number"),
    (
        "vt_storage_rows",
        "Spans on disk, in blocks, without those that have moved to other nodes",
    ),
    (
        "vt_storage_reclaimable_bytes",
        "Disk space of spans that have moved to other nodes. `vtctl transfers reclaim` frees it",
    ),
    (
        "vt_group_filter_pending_blocks",
        "Blocks on disk without a group filter, which searches cannot skip",
    ),
    (
        "vt_trace_join_pending_blocks",
        "Blocks on disk whose traces have not been looked up yet, so that queries on whole traces must do that",
    ),
    (
        "vt_group_filter_bytes",
        "Disk space used by group filters, as a part of the index",
    ),
    (
        "vt_head_spans",
        "Spans in memory and in the write-ahead log that are not in a block yet",
    ),
    ("vt_head_bytes", "Memory used by spans that are not in a block yet"),
    (
        "vt_wal_bytes",
        "Size of the write-ahead log of spans that are not in a block yet",
    ),
    (
        "vt_header_bytes",
        "Memory used by block metadata, such as time ranges and tenants",
    ),
    ("vt_memtable_bytes", "Memory of RocksDB's write buffers"),
    ("vt_cache_bytes", "Memory of cached parts of blocks"),
    (
        "vt_seen_requests",
        "Requests of the last hour that are remembered, so that a client's retry is not stored twice",
    ),
    (
        "vt_damaged_blocks",
        "Unreadable parts of the stored data; queries omit them until they are readable again or repaired",
    ),
    (
        "vt_free_disk_space_bytes",
        "Free space on the disk of --storageDataPath",
    ),
    (
        "vt_disk_full_forecast_seconds",
        "Time until the disk is full, at most 30 days, if spans arrive at their recent rate and only retention \
             frees space",
    ),
    ("vt_total_disk_space_bytes", "Size of the disk of --storageDataPath"),
    (
        "vt_storage_is_read_only",
        "1 while writes are rejected because the disk is nearly full (--storage.minFreeDiskSpaceBytes)",
    ),
    (
        "vt_data_size_bytes",
        "Size on disk: type storage is the spans, type indexdb is their indexes",
    ),
    (
        "vt_hints",
        "Hints (writes stored here for a node that was unreachable), by target node",
    ),
    ("vt_hint_bytes", "Size of the hints stored here, by target node"),
    (
        "vt_hint_age_seconds",
        "Age of the oldest hint stored here, by target node",
    ),
    ("vt_active_merges", "Block merges in progress"),
    ("vt_pending_merges", "Queued block merges"),
    (
        "vt_scrub_progress_ratio",
        "Progress of the current scrub (corruption check), from 0 to 1",
    ),
    (
        "vt_genai_events_waiting_bytes",
        "Size of the gen_ai.* events that wait for their span",
    ),
    (
        "vt_rocksdb_background_errors",
        "Failed RocksDB flushes and compactions since the process started",
    ),
    (
        "vt_rocksdb_writes_stopped",
        "1 while RocksDB stalls writes until its flushes or compactions catch up",
    ),
    (
        "vt_rocksdb_delayed_write_bytes_per_second",
        "Rate to which RocksDB throttles writes because compactions are behind; 0 when it does not throttle",
    ),
    (
        "vt_clock_ahead_seconds",
        "How far this machine's clock is ahead of the reference date for retention, in steps of whole days; negative if behind",
    ),
    (
        "vt_retention_blocked",
        "1 while disk usage exceeds the --retention flags and dropping old partitions would free no space",
    ),
    (
        "vt_last_wal_loss_timestamp_seconds",
        "When this process found that its WAL may lack acknowledged spans that no other replica has; 0 if it has not",
    ),
    (
        "vt_retention_disk_limit_used_ratio",
        "Disk usage as a fraction of the --retention.maxDisk limit: above 1, the oldest partitions are deleted. 0 \
         without a limit",
    ),
    (
        "vt_retention_limit_waiting",
        "1 while a new --retention.maxDisk limit is already exceeded and needs confirmation before it deletes partitions",
    ),
    (
        "vt_bin_spans",
        "Spans in the trash: queries do not return them, but a longer retention would restore them",
    ),
    ("vt_bin_bytes", "Size on disk of the partitions in the trash"),
    (
        "vt_bin_deadline_timestamp_seconds",
        "Time when the first spans in the trash will be deleted, unless their disk space is needed earlier; 0 if the \
         trash is empty",
    ),
];
