//! RocksDB's column families and their options.
//!
//! Blocks are compressed by their own codecs, written once and deleted whole, so their column family uses no
//! compression and its files are compacted only once. Index keys are small and numerous, so their column family is
//! compressed and uses size-tiered (universal) compaction.

use super::keys;
use super::partition::Partition;
use crate::store::policy::compaction_plan::MAX_GROUP_BYTES;
use crate::store::policy::rewrite_space::MAX_STEP_BYTES;
use crate::store::setup::config::StorageConfig;
use common_base::memory::MemoryConsumer;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedTablePinningTier, Cache, DBCompactionStyle, DBCompressionType,
    Env, LogLevel, LruCacheOptions, Options, SliceTransform, SstFileWriter, UniversalCompactOptions,
};
use std::collections::BTreeMap;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// Column family of accepted messages.
pub(crate) const WAL: &str = "wal";
/// Column family of accepted request ids.
pub(crate) const SEEN: &str = "seen";
/// Column family of unreadable WAL records.
pub(crate) const QUARANTINE: &str = "quarantine";
/// Column family of hints: writes stored for other nodes.
pub(crate) const HINTS: &str = "hints";
/// Column family of the hint metadata that is loaded at startup.
pub(crate) const HINT_INDEX: &str = "hint_index";
/// Column family of events that wait for their spans.
pub(crate) const EVENTS: &str = "events";
/// Column family of everything else that belongs to no partition.
pub(crate) const META: &str = "default";

/// The families that every store has.
pub(super) const FIXED: [&str; 7] = [META, WAL, SEEN, QUARANTINE, HINTS, HINT_INDEX, EVENTS];

/// The fixed families that are read in full at every start.
pub(crate) const READ_AT_START: [&str; 6] = [META, WAL, SEEN, QUARANTINE, HINT_INDEX, EVENTS];

/// Minimum and maximum number of files that RocksDB keeps open.
const OPEN_FILES_RANGE: (i32, i32) = (256, 4_096);
/// An open file pins about this much of its index in the block cache, even if that is full.
const PINNED_BYTES_PER_FILE: usize = 40 * KIB;

/// Base-2 logarithm of the number of block cache shards.
const CACHE_SHARD_BITS: i32 = 2;

const KIB: usize = 1 << 10;
pub(super) const MIB: usize = 1 << 20;

/// Total memtable size of all families, with ample memory.
pub(super) const WRITE_BUFFER_BYTES: usize = 64 * MIB;
/// Maximum size of RocksDB's own log.
const MAX_ROCKSDB_LOG_BYTES: u64 = 64 * MIB as u64;

/// Returns the total memtable size of all families.
pub(crate) fn write_buffer_bytes(config: &StorageConfig) -> usize {
    let share = config.memory_budget.share(MemoryConsumer::WriteBuffers);
    share.as_usize().min(WRITE_BUFFER_BYTES)
}

/// Returns as many files as half of the process's limit and the block cache allow, clamped to a reasonable range.
/// Reopening a file costs several reads.
fn max_open_files(cache_bytes: usize) -> i32 {
    let (min, max) = OPEN_FILES_RANGE;
    let half = common_base::open_files::limit() / 2;
    let count = half.min((cache_bytes / PINNED_BYTES_PER_FILE) as u64);
    i32::try_from(count).unwrap_or(max).clamp(min, max)
}

/// With less free space at startup, RocksDB does not flush its log to files during recovery, because they might not
/// fit.
const MIN_FREE_BYTES_FOR_RECOVERY_FLUSH: u64 = 256 * MIB as u64;

/// How often a flush also searches for files that a dropped partition left behind. By default, they take disk space
/// for six hours.
const OBSOLETE_FILE_SEARCH_PERIOD: Duration = Duration::from_secs(300);

pub(super) fn database_options(free_bytes: u64, cache_bytes: usize) -> Result<Options, StorageError> {
    // Preallocated log space would count as used disk space.
    let text = format!(
        "allow_fallocate=false;avoid_flush_during_recovery={}",
        free_bytes < MIN_FREE_BYTES_FOR_RECOVERY_FLUSH
    );
    let mut options = Options::default().get_options_from_string(text)?;
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_background_jobs(2);
    options.set_max_open_files(max_open_files(cache_bytes));
    options.set_max_total_wal_size(MAX_ROCKSDB_LOG_BYTES);
    options.set_recycle_log_file_num(0);
    options.set_manifest_preallocation_size(64 * KIB);
    options.set_max_manifest_file_size(4 * MIB);
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(MIB);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_skip_stats_update_on_db_open(true);
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_delete_obsolete_files_period_micros(OBSOLETE_FILE_SEARCH_PERIOD.as_micros() as u64);
    options.set_bytes_per_sync(4 * MIB as u64);
    Ok(options)
}

/// Returns the options of the named family.
pub(super) fn family_options(name: &str, cache: &Cache) -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    match name {
        WAL => {
            // `trim_wal` flushes long before this size. After the disk was full, RocksDB waits until this much space is
            // free.
            options.set_write_buffer_size(WRITE_BUFFER_BYTES);
            options.set_arena_block_size(MIB);
            options.set_block_based_table_factory(&table_options(cache, 16 * KIB));
        }
        HINTS | EVENTS => {
            options.set_write_buffer_size(16 * MIB);
            options.set_arena_block_size(256 * KIB);
            options.set_block_based_table_factory(&table_options(cache, 16 * KIB));
        }
        META | SEEN | QUARANTINE | HINT_INDEX => {
            options.set_write_buffer_size(4 * MIB);
            options.set_arena_block_size(32 * KIB);
            options.set_block_based_table_factory(&table_options(cache, 16 * KIB));
        }
        name if Partition::is_chunks(name) => chunk_options(&mut options, cache),
        _ => index_options(&mut options, cache),
    }
    options
}

/// Returns the size of a partition index file with these entries. The file is built in memory.
pub(crate) fn index_file_size(entries: &BTreeMap<Vec<u8>, Vec<u8>>) -> Result<u64, StorageError> {
    if entries.is_empty() {
        return Ok(0);
    }
    let mut options = Options::default();
    index_options(&mut options, &block_cache(0));
    options.set_env(&Env::mem_env()?);
    let mut file = SstFileWriter::create(&options);
    file.open("/index.sst")?;
    entries.iter().try_for_each(|(key, value)| file.put(key, value))?;
    file.finish()?;
    Ok(file.file_size())
}

/// Creates a block cache with few shards. An entry larger than a shard, such as the whole index of a large file, would
/// be reread on every lookup.
pub(super) fn block_cache(bytes: usize) -> Cache {
    let mut options = LruCacheOptions::default();
    options.set_capacity(bytes);
    options.set_num_shard_bits(CACHE_SHARD_BITS);
    Cache::new_lru_cache_opts(&options)
}

fn table_options(cache: &Cache, block_size: usize) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(block_size);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(6);
    table
}

/// Chunks come in ascending order and are large. `reclaim` starts all their compactions, because RocksDB would choose
/// them without regard to the free space.
fn chunk_options(options: &mut Options, cache: &Cache) {
    options.set_disable_auto_compactions(true);
    options.set_write_buffer_size(16 * MIB);
    options.set_max_write_buffer_number(3);
    options.set_arena_block_size(256 * KIB);
    // More than a step, so that a combined file is not cut in the middle of a block.
    options.set_target_file_size_base(MAX_STEP_BYTES + MAX_STEP_BYTES / 8);
    options.set_max_compaction_bytes(MAX_GROUP_BYTES);
    options.set_max_bytes_for_level_base(1 << 30);
    let mut table = table_options(cache, 4 * KIB);
    // A filter with one entry per block. Without it, a scan of a block reads the first chunk of every newer file in
    // level 0, and a lookup reads from every file whose tombstones span the block.
    options.set_prefix_extractor(SliceTransform::create_fixed_prefix(keys::CHUNK_PREFIX_LEN));
    table.set_bloom_filter(16.0, false);
    table.set_whole_key_filtering(false);
    // Reads bypass the cache, so an index that is not pinned with its open file would be reread every time.
    table.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::All);
    table.set_index_block_restart_interval(8);
    options.set_block_based_table_factory(&table);
}

/// Number of sorted runs at which RocksDB compacts an index.
pub(super) const INDEX_COMPACTION_TRIGGER: i32 = 8;

/// Trace keys arrive in random order, so sorted runs of similar size are merged, about eight at a time. A filter on the
/// key prefix, which excludes the block id, avoids reading runs that do not contain a trace.
fn index_options(options: &mut Options, cache: &Cache) {
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(8 * MIB);
    options.set_max_write_buffer_number(3);
    options.set_arena_block_size(32 * KIB);
    options.set_prefix_extractor(SliceTransform::create_fixed_prefix(keys::TRACE_PREFIX_LEN));
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_level_zero_file_num_compaction_trigger(INDEX_COMPACTION_TRIGGER);
    options.set_level_zero_slowdown_writes_trigger(40);
    options.set_level_zero_stop_writes_trigger(80);
    let mut universal = UniversalCompactOptions::default();
    universal.set_min_merge_width(4);
    universal.set_size_ratio(20);
    // There are few tombstones, so full compactions would gain nothing.
    universal.set_max_size_amplification_percent(1_000);
    options.set_universal_compaction_options(&universal);
    let mut table = table_options(cache, 8 * KIB);
    table.set_block_restart_interval(32);
    table.set_ribbon_filter(10.0);
    table.set_whole_key_filtering(false);
    // Partitioned index and filters: a lookup reads one piece of each, instead of all those of a file with many traces.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(8 * KIB);
    options.set_block_based_table_factory(&table);
}
