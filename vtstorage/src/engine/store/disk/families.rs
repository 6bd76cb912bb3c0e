//! The column families of RocksDB, and the options of each.
//!
//! Blocks are compressed by their own codecs, written once and deleted whole: their family compresses nothing, and its
//! files are combined once. Index keys are small and many: theirs is compressed and merged by size.

use super::keys;
use super::partition::Partition;
use crate::engine::error::StorageError;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedTablePinningTier, Cache, DBCompactionStyle, DBCompressionType,
    Env, LogLevel, LruCacheOptions, Options, SliceTransform, SstFileWriter, UniversalCompactOptions,
};
use std::collections::BTreeMap;

/// Column family of accepted messages.
pub(crate) const WAL: &str = "wal";
/// Column family of accepted request ids.
pub(crate) const SEEN: &str = "seen";
/// Column family of WAL records that cannot be read.
pub(crate) const QUARANTINE: &str = "quarantine";
/// Column family of writes that are kept for other nodes.
pub(crate) const HINTS: &str = "hints";
/// Column family of what must be known of these at the start.
pub(crate) const HINT_INDEX: &str = "hint_index";
/// Column family of events that wait for their spans.
pub(crate) const EVENTS: &str = "events";
/// Column family of everything else that belongs to no day.
pub(crate) const META: &str = "default";

/// The families that every store has.
pub(super) const FIXED: [&str; 7] = [META, WAL, SEEN, QUARANTINE, HINTS, HINT_INDEX, EVENTS];

/// Those of them that are read whole at each start.
pub(crate) const READ_AT_START: [&str; 6] = [META, WAL, SEEN, QUARANTINE, HINT_INDEX, EVENTS];

/// Least and greatest number of files that RocksDB holds open; each takes some 10 KiB.
const OPEN_FILES: (i32, i32) = (256, 4_096);
/// The block cache has two to the power of this shards.
const CACHE_SHARD_BITS: i32 = 2;

const KIB: usize = 1 << 10;
pub(super) const MIB: usize = 1 << 20;

/// Memtables of all families together.
pub(super) const WRITE_BUFFERS: usize = 64 * MIB;
/// RocksDB's own log.
const MAX_LOG: u64 = 64 * MIB as u64;

/// Half of the files that the process may open, within reason: one that is opened anew costs several reads.
fn most_open_files() -> i32 {
    let (least, most) = OPEN_FILES;
    let half = common::open_files::limit() / 2;
    i32::try_from(half).unwrap_or(most).clamp(least, most)
}

/// Where less is free at the start, what is in the log is not written to files then: there may be no room for it.
const SCARCE: u64 = 256 * MIB as u64;

pub(super) fn database_options(free: u64) -> Result<Options, StorageError> {
    // Preallocated log space would count as disk that is used.
    let text = format!("allow_fallocate=false;avoid_flush_during_recovery={}", free < SCARCE);
    let mut options = Options::default().get_options_from_string(text)?;
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_background_jobs(2);
    options.set_max_open_files(most_open_files());
    options.set_db_write_buffer_size(WRITE_BUFFERS);
    options.set_max_total_wal_size(MAX_LOG);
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
    options.set_bytes_per_sync(4 * MIB as u64);
    Ok(options)
}

/// The options of the family of this name.
pub(super) fn family_options(name: &str, cache: &Cache) -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    match name {
        WAL => {
            // Flushed by `trim_wal` long before. After the disk was full, RocksDB waits until so much is free.
            options.set_write_buffer_size(WRITE_BUFFERS);
            options.set_arena_block_size(MIB);
            options.set_block_based_table_factory(&table(cache, 16 * KIB));
        }
        HINTS | EVENTS => {
            options.set_write_buffer_size(16 * MIB);
            options.set_arena_block_size(256 * KIB);
            options.set_block_based_table_factory(&table(cache, 16 * KIB));
        }
        META | SEEN | QUARANTINE | HINT_INDEX => {
            options.set_write_buffer_size(4 * MIB);
            options.set_arena_block_size(32 * KIB);
            options.set_block_based_table_factory(&table(cache, 16 * KIB));
        }
        name if Partition::is_chunks(name) => chunk_options(&mut options, cache),
        _ => index_options(&mut options, cache),
    }
    options
}

/// The length of a file of a day's index that has these entries. It is made in memory.
pub(crate) fn size_as_index(entries: &BTreeMap<Vec<u8>, Vec<u8>>) -> Result<u64, StorageError> {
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

/// Few shards: what is larger than one, as a large file's whole index, would be read again at every look.
pub(super) fn block_cache(bytes: usize) -> Cache {
    let mut options = LruCacheOptions::default();
    options.set_capacity(bytes);
    options.set_num_shard_bits(CACHE_SHARD_BITS);
    Cache::new_lru_cache_opts(&options)
}

fn table(cache: &Cache, block_size: usize) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(block_size);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(6);
    table
}

/// So many new files of chunks are combined into one. A full block takes about 2 MB.
pub(crate) const COMBINED_CHUNK_FILES: i32 = 32;

/// Chunks come in ascending order and are large. New files are combined when they leave level 0 (see `StoreInner::write_block`).
/// After that they do not overlap, so compaction moves them without reading.
fn chunk_options(options: &mut Options, cache: &Cache) {
    options.set_write_buffer_size(16 * MIB);
    options.set_max_write_buffer_number(3);
    options.set_arena_block_size(256 * KIB);
    options.set_target_file_size_base(64 * MIB as u64);
    options.set_max_bytes_for_level_base(1 << 30);
    options.set_level_zero_file_num_compaction_trigger(COMBINED_CHUNK_FILES);
    options.set_level_zero_slowdown_writes_trigger(4 * COMBINED_CHUNK_FILES);
    options.set_level_zero_stop_writes_trigger(8 * COMBINED_CHUNK_FILES);
    // Without a list of compression types, RocksDB moves the oldest file out of level 0 alone, with its tombstone.
    options.set_compression_per_level(&[DBCompressionType::None]);
    let mut table = table(cache, 4 * KIB);
    // Reads pass the cache by, so that an index that is not held with its open file would be read each time.
    table.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::All);
    table.set_index_block_restart_interval(8);
    options.set_block_based_table_factory(&table);
}

/// Trace keys come in random order: runs of similar size are merged, some eight at a time, and a filter over the
/// prefix without the block spares reading runs that lack a trace.
fn index_options(options: &mut Options, cache: &Cache) {
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(8 * MIB);
    options.set_max_write_buffer_number(3);
    options.set_arena_block_size(32 * KIB);
    options.set_prefix_extractor(SliceTransform::create_fixed_prefix(keys::TRACE_PREFIX));
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_level_zero_file_num_compaction_trigger(8);
    options.set_level_zero_slowdown_writes_trigger(40);
    options.set_level_zero_stop_writes_trigger(80);
    let mut universal = UniversalCompactOptions::default();
    universal.set_min_merge_width(4);
    universal.set_size_ratio(20);
    // Tombstones are few: full compactions would only cost.
    universal.set_max_size_amplification_percent(1_000);
    options.set_universal_compaction_options(&universal);
    let mut table = table(cache, 8 * KIB);
    table.set_block_restart_interval(32);
    table.set_ribbon_filter(10.0);
    table.set_whole_key_filtering(false);
    // In pieces: a look-up reads one of each, not all that a file of many traces has.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(8 * KIB);
    options.set_block_based_table_factory(&table);
}
