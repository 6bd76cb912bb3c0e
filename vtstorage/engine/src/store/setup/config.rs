//! The flags of the storage engine. They are independent of the flags of other roles.

use super::cache_size::CacheSize;
use super::rollup_config::RollupConfig;
use common_base::config::{ByteSize, EffectiveFlags, Period};
use common_base::memory::{MemoryBudget, MemoryConsumer};
use std::path::PathBuf;
use vtstorage_disk::error::ConfigError;

/// Upper bound for `--storage.maxRecentSpans`. The memory is allocated up front, so a mistyped value must not silently
/// kill the process.
const MAX_RECENT_SPANS: usize = 1_000_000_000;

/// Approximate memory for remembering one span and one request.
const BYTES_PER_RECENT_SPAN: usize = 7;
const BYTES_PER_SEEN_REQUEST: usize = 64;

/// When written batches reach the disk itself. A killed process loses nothing in any mode; the mode decides what a
/// power cut or a crash of the operating system can take from this node. Where other nodes have copies, it is fetched
/// from them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum WalSync {
    /// Can lose spans acknowledged since the last sync. A sync starts one second after the previous one ends.
    Interval,
    /// Loses nothing: a batch is acknowledged after an fsync, which all waiting batches share.
    #[default]
    Always,
    /// Can lose whatever the operating system has not yet written to disk.
    Off,
}

/// Flags of the storage engine.
#[derive(Clone, Debug, clap::Args)]
pub struct StorageConfig {
    /// Directory for stored spans. It is created if it does not exist
    #[arg(long = "storageDataPath", default_value = "vtstorage-data")]
    pub storage_data_path: PathBuf,

    /// How long spans are kept, at least one day. A number without a unit means months. A longer period takes effect at
    /// the next start, in a cluster for all storage nodes. A shorter period would delete spans, so it takes effect only
    /// after you confirm it with `vtctl settings`. Without this flag, an existing deployment keeps its current
    /// retention
    #[arg(long = "retentionPeriod", default_value = "7d", value_parser = Period::parse_months)]
    pub retention_period: Period,

    /// Whether the flag above was given. A default deletes nothing in a store that there is already
    #[arg(skip = true)]
    pub retention_is_given: bool,

    /// True if a cluster decides what this store retains. Nothing is then deleted until the store has been given that
    /// decision
    #[arg(skip = false)]
    pub is_cluster_member: bool,

    /// Not a flag: the budget of the whole process.
    #[arg(skip)]
    pub memory_budget: MemoryBudget,

    /// How long deleted partitions stay in the trash. They are hidden from queries but remain on disk, so a longer
    /// retention restores them. Only time during which the process runs is counted. They are deleted earlier if their
    /// disk space is needed. In a cluster, the longest value among the storage nodes applies. 0: delete immediately
    #[arg(long = "retention.trashPeriod", default_value = "12h")]
    pub retention_trash_period: Period,

    /// The longest retention that a user with the tenant_admin permission may give a tenant. Users with the admin
    /// permission may exceed it, and existing retentions stay. In a cluster, set it on all storage nodes. 0: no limit
    #[arg(long = "retention.maxForTenantAdmins", default_value = "0", value_parser = Period::parse_retention)]
    pub retention_max_for_tenant_admins: Period,

    /// Reject spans that start further in the future than this
    #[arg(long = "futureRetention", default_value = "2d")]
    pub future_retention: Period,

    /// Delete the oldest daily partition while the stored spans use more disk space than this. The two newest
    /// partitions are never deleted. Neither are partitions that a snapshot still holds, because that would free no
    /// space. A new limit that is already exceeded deletes nothing until you confirm it with `vtctl settings`. 0: no
    /// limit. Cannot be combined with --retention.maxDiskUsagePercent
    #[arg(long = "retention.maxDiskSpaceUsageBytes", default_value = "0")]
    pub retention_max_disk_space_usage_bytes: ByteSize,

    /// Delete the oldest daily partition while more than this percentage of the disk is in use. The two newest
    /// partitions are never deleted. Neither are partitions that a snapshot still holds, because that would free no
    /// space. Nothing is deleted if unrelated files alone exceed the limit or, in a cluster, because of files that
    /// exist on only one host. A new limit that is already exceeded deletes nothing until you confirm it with `vtctl
    /// settings`. 0: no limit. Cannot be combined with --retention.maxDiskSpaceUsageBytes
    #[arg(long = "retention.maxDiskUsagePercent", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub retention_max_disk_usage_percent: u8,

    /// The node rejects writes when free disk space, minus the space that unflushed spans will need, is below this. It
    /// always keeps about 5 % of its data size free, up to 192 MiB, because deleting spans from blocks needs space
    #[arg(long = "storage.minFreeDiskSpaceBytes", default_value = "10MB")]
    pub storage_min_free_disk_space_bytes: ByteSize,

    /// When the write-ahead log (WAL) is synced to disk. This determines how many acknowledged spans a power failure or
    /// an operating system crash can lose. always: before each response, so nothing is lost. interval: every second,
    /// so about the last second is lost. off: left to the operating system, usually within 30 seconds. Killing the
    /// process loses nothing in any mode. In a cluster, a node fetches lost spans from the other replicas, unless all
    /// of them lost power at the same time
    #[arg(long = "storage.walSync", value_enum, default_value_t = WalSync::Always)]
    pub storage_wal_sync: WalSync,

    /// Maximum time a span stays in memory before it is written to a block. Durability does not depend on it: the
    /// write-ahead log covers it
    #[arg(long = "storage.flushInterval", default_value = "5m")]
    pub storage_flush_interval: Period,

    /// Memory for spans that are not in a block yet. When it is half full, they are flushed to disk as blocks. When it
    /// is full, writes wait, and are rejected if the wait is too long. The default is lower with little memory
    /// (--memory.allowedBytes)
    #[arg(long = "storage.maxHeadBytes", default_value = "80MiB")]
    pub storage_max_head_bytes: ByteSize,

    /// Number of recent requests to remember, so that a request that a client retries is stored only once. A request is
    /// remembered for an hour, or for less if this limit is reached. The default is lower with little memory
    /// (--memory.allowedBytes)
    #[arg(long = "storage.maxSeenRequests", default_value_t = 1_000_000)]
    pub storage_max_seen_requests: usize,

    /// Number of recent spans to remember, at 7 bytes each, so that duplicates are detected without reading the disk.
    /// Spans that start as early as evicted ones are looked up on disk, which is equally exact but uses more CPU. The
    /// default is lower with little memory (--memory.allowedBytes)
    #[arg(long = "storage.maxRecentSpans", default_value_t = 3_000_000)]
    pub storage_max_recent_spans: usize,

    /// Drops gen_ai.* events, sent as log records, that have waited this long for their span. A restart resets the
    /// timer. By default they wait until their retention ends. Set it if you sample spans but not their log records
    #[arg(long = "storage.maxEventWait")]
    pub storage_max_event_wait: Option<Period>,

    /// Disk space for gen_ai.* events that wait for their span. Above it, further ones are rejected with status 429.
    /// Tenants that use less than an equal share may continue until twice as much is used
    #[arg(long = "storage.maxWaitingEventBytes", default_value = "256MiB")]
    pub storage_max_waiting_event_bytes: ByteSize,

    /// Maximum number of daily partitions that are open for writing at the same time
    #[arg(long = "storage.maxOpenPartitions", help_heading = "Tuning", default_value_t = 8)]
    pub storage_max_open_partitions: usize,

    /// Memory for caching parts of blocks in their stored, compressed form. `auto`: 1/8 of the caches' share of
    /// --memory.allowedBytes
    #[arg(long = "storage.cacheBytes", help_heading = "Tuning", default_value_t = CacheSize::Auto)]
    pub storage_cache_bytes: CacheSize,

    /// Memory for caching decoded columns, which queries share. A query over more data than fits decodes it each time.
    /// `auto`: half of the caches' share of --memory.allowedBytes
    #[arg(long = "storage.pageCacheBytes", help_heading = "Tuning", default_value_t = CacheSize::Auto)]
    pub storage_page_cache_bytes: CacheSize,

    /// Memory for caching the index of traces, and the indexes and filters of RocksDB's files. `auto`: 1/8 of the
    /// caches' share of --memory.allowedBytes
    #[arg(long = "storage.blockCacheBytes", help_heading = "Tuning", default_value_t = CacheSize::Auto)]
    pub storage_block_cache_bytes: CacheSize,

    /// Memory for caching the headers of blocks. Every query reads headers first; those that do not fit are read from
    /// disk again. `auto`: a quarter of the caches' share of --memory.allowedBytes
    #[arg(long = "storage.headerCacheBytes", help_heading = "Tuning", default_value_t = CacheSize::Auto)]
    pub storage_header_cache_bytes: CacheSize,

    /// Maximum number of span names per service and day in the list of operations. Spans with further names are stored,
    /// but their names are not listed
    #[arg(long = "storage.maxNamesPerService", default_value_t = 10_000)]
    pub storage_max_names_per_service: usize,

    /// Maximum number of attributes that get a column of their own, per block and level (span, event, link). Further
    /// attributes share one column, and searches for them read more
    #[arg(long = "storage.maxColumnsPerBlock", help_heading = "Tuning", default_value_t = 1_024, value_parser = parse_max_columns)]
    pub storage_max_columns_per_block: usize,

    /// Rate, in bytes per second, at which stored data is checked for corruption in the background, so that damage is
    /// found before a query reads it. 0: no checks
    #[arg(long = "storage.scrubBytesPerSecond", default_value = "4MiB")]
    pub storage_scrub_bytes_per_second: ByteSize,

    /// Number of threads that run queries. 0: one per CPU, but at most one per 32 MiB of --memory.allowedBytes
    #[arg(long = "storage.queryThreads", default_value_t = 0)]
    pub storage_query_threads: usize,

    /// How far before its time range a query looks for the other spans of every trace, to evaluate conditions on whole
    /// traces, to summarize the traces that it finds and to find calls between services. It looks further only for traces
    /// that have no root since then.
    /// Lookups by trace id, retention rules and erasures always see all spans of a trace. 0: search all partitions for
    /// every trace, so the cost of these queries grows with the retention
    #[arg(long = "storage.maxTraceDuration", default_value = "1d")]
    pub storage_max_trace_duration: Period,

    #[command(flatten)]
    pub rollups: RollupConfig,

    /// Stops the process at a named step of writing, for tests of recovery: name, or name:hits.
    #[arg(long = "debug.failpoint", hide = true)]
    pub debug_failpoint: Option<String>,

    /// Time between two applications of retention and disk limits. Tests shorten it.
    #[arg(long = "debug.retentionInterval", hide = true, default_value = "30s")]
    pub debug_retention_interval: Period,
}

/// Column numbers have 16 bits, and intrinsic fields use some of them.
const MAX_COLUMNS: usize = 60_000;

fn parse_max_columns(text: &str) -> Result<usize, ConfigError> {
    let number: usize = text.parse().map_err(|_| ConfigError::NotANumber(text.to_owned()))?;
    match number {
        1..=MAX_COLUMNS => Ok(number),
        found => Err(ConfigError::OutOfRange {
            found,
            max: MAX_COLUMNS,
        }),
    }
}

impl StorageConfig {
    /// Records which flags were set explicitly, for those where it matters.
    #[must_use]
    pub fn with_explicit_flags(self, flags: &EffectiveFlags) -> Self {
        Self {
            retention_is_given: flags.is_explicitly_set("retentionPeriod"),
            ..self
        }
    }

    /// Lowers the limits that the operator has not set to their shares of the budget.
    pub fn apply_memory_budget(&mut self, budget: MemoryBudget, flags: &mut EffectiveFlags) {
        self.memory_budget = budget;
        let heads = budget.share(MemoryConsumer::Heads);
        flags.limit_default("storage.maxHeadBytes", &mut self.storage_max_head_bytes, heads);
        let half = budget.share(MemoryConsumer::Deduplication).as_usize() / 2;
        flags.limit_default(
            "storage.maxRecentSpans",
            &mut self.storage_max_recent_spans,
            half / BYTES_PER_RECENT_SPAN,
        );
        flags.limit_default(
            "storage.maxSeenRequests",
            &mut self.storage_max_seen_requests,
            half / BYTES_PER_SEEN_REQUEST,
        );
    }

    /// Returns the approximate memory for deduplication while this many requests are remembered.
    pub(crate) fn deduplication_bytes(&self, requests: usize) -> usize {
        let span_bytes = self.storage_max_recent_spans.saturating_mul(BYTES_PER_RECENT_SPAN);
        requests
            .saturating_mul(BYTES_PER_SEEN_REQUEST)
            .saturating_add(span_bytes)
    }

    /// Validates the combination of flags.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        if self.retention_period < Period::from_days(1) {
            return Err(ConfigError::RetentionTooShort {
                period: self.retention_period.to_string(),
            });
        }
        if self.retention_max_disk_space_usage_bytes.bytes() > 0 && self.retention_max_disk_usage_percent > 0 {
            return Err(ConfigError::ConflictingDiskLimits);
        }
        if self.storage_max_recent_spans > MAX_RECENT_SPANS {
            return Err(ConfigError::TooManyRecentSpans { max: MAX_RECENT_SPANS });
        }
        Ok(())
    }

    /// Returns the number of threads in the query pool.
    pub(crate) fn query_threads(&self) -> usize {
        match self.storage_query_threads {
            0 => self.memory_budget.query_threads(),
            threads => threads,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(clap::Parser)]
    struct StorageTestFlags {
        #[command(flatten)]
        storage: StorageConfig,
    }

    fn parse(flags: &[&str]) -> StorageConfig {
        StorageTestFlags::parse_from(std::iter::once(&"x").chain(flags)).storage
    }

    #[test]
    fn defaults_are_valid() {
        assert_eq!(parse(&[]).check(), Ok(()));
    }

    #[test]
    fn invalid_flags_are_rejected() {
        let short = parse(&["--retentionPeriod=5h"]).check();
        assert!(matches!(short, Err(ConfigError::RetentionTooShort { .. })));
        let many = parse(&["--storage.maxRecentSpans=30000000000"]).check();
        assert!(matches!(many, Err(ConfigError::TooManyRecentSpans { .. })));
        let both = [
            "--retention.maxDiskSpaceUsageBytes=1GB",
            "--retention.maxDiskUsagePercent=80",
        ];
        assert_eq!(parse(&both).check(), Err(ConfigError::ConflictingDiskLimits));
        assert!(StorageTestFlags::try_parse_from(["x", "--storage.maxColumnsPerBlock=70000"]).is_err());
    }
}
