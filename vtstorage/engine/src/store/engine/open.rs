//! Opens the store: first the data directory, then RocksDB and its log, then recovery of their contents.

use crate::store::control::context::StoreContext;
use crate::store::control::corruption::CorruptionTracker;
use crate::store::disk::chunks::ChunkStore;
use crate::store::disk::directory::{DataDirectory, file_error};
use crate::store::disk::families::{READ_AT_START, write_buffer_bytes};
use crate::store::disk::rocks::RocksStore;
use crate::store::disk::wal_open::WalIntegrity;
use crate::store::inner::StoreInner;
use crate::store::policy::cache_budget::CacheBudget;
use crate::store::recovery::{self, WalReplay};
use crate::store::rollups::RollupStore;
use crate::store::setup::config::StorageConfig;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::wal::sync_markers::{SyncMarkerWriter, possible_loss_since};
use common_base::config::ByteSize;
use common_model::date::Date;
use common_plan::query::scalar::format_rfc3339;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_disk::retry::{IO_ERROR_ADVICE, retry_after_io_errors};
use vtstorage_disk::sync_marker_file::SyncMarkerFile;
use vtstorage_format::block::BlockId;

/// Opens the directory and recovers all acknowledged writes. No background thread runs yet.
pub(super) fn open(config: &StorageConfig, environment: &StoreEnvironment) -> Result<Arc<StoreInner>, StorageError> {
    retry_after_io_errors(StorageError::is_io, || try_open(config, environment)).map_err(add_advice)
}

fn try_open(config: &StorageConfig, environment: &StoreEnvironment) -> Result<Arc<StoreInner>, StorageError> {
    loop {
        let directory = DataDirectory::open(&config.storage_data_path)?;
        let reserve = directory.reserve.clone();
        match open_directory(directory, config.clone(), environment.clone()) {
            // Queries must work even if the disk is too full to store anything.
            Err(StorageError::DiskFull(_)) if reserve.release_step() => {}
            opened => return opened,
        }
    }
}

fn open_directory(
    directory: DataDirectory,
    config: StorageConfig,
    environment: StoreEnvironment,
) -> Result<Arc<StoreInner>, StorageError> {
    let corruption = Arc::new(CorruptionTracker::open(
        directory.data.join(DataDirectory::CORRUPTION_FILE),
    )?);
    let caches = CacheBudget::new(&config);
    tracing::info!(
        pages = %ByteSize::new(caches.pages),
        headers = %ByteSize::new(caches.headers),
        chunks = %ByteSize::new(caches.chunks),
        blocks = %ByteSize::new(caches.blocks),
        "memory limits of the storage caches"
    );
    let allowed = config.memory_budget.allowed();
    if caches.total() >= allowed.bytes() {
        tracing::warn!(
            "the flags for caches allow more than the memory budget of {allowed}: the process may be killed"
        );
    }
    let opened = open_database(directory, &config, caches, &environment, &corruption)?;
    let rocks = Arc::new(opened.rocks);
    let chunks = Arc::new(ChunkStore::new(rocks.clone(), caches));
    let recovered = recovery::load(
        &rocks,
        &chunks,
        &corruption,
        &config,
        &environment,
        opened.wal_integrity,
    )?;
    let flushed = recovered.flushed;
    let next_block = BlockId(recovered.next_block);
    let rollups = RollupStore::open(
        &rocks.directory().data,
        config.rollups.clone(),
        config.memory_budget,
        next_block,
    )?
    .into();
    let context = Arc::new(StoreContext::new(config, environment, rocks));
    let inner = StoreInner::new(
        context,
        opened.sync_markers,
        chunks,
        corruption.clone(),
        recovered,
        rollups,
    );
    inner.writer.deduplicator().recover_epoch_groups()?;
    let replay = WalReplay::new(&inner.context, &inner.heads, &corruption, &inner.writer, flushed);
    let is_wal_corrupt = replay.run()?;
    let may_lack_spans = opened.may_have_lost_writes || is_wal_corrupt;
    inner.context.counters.log_losses.add(u64::from(may_lack_spans));
    inner.eraser.load_erasures()?;
    inner.load_variants()?;
    inner.load_settings()?;
    if is_wal_corrupt {
        inner.flusher.recreate_wal()?;
    }
    let events = inner.writer.events();
    events.restore_pending_events(&inner.erasures.lock_tombstones())?;
    if corruption.is_suspect() {
        // Their compactions were disabled until they had been read.
        READ_AT_START
            .iter()
            .for_each(|name| inner.rocks.set_compactions(name, true));
    }
    inner.disk.check_space()?;
    inner.merges.plan_all(&inner.heads);
    inner.publish_metrics();
    Ok(Arc::new(inner))
}

/// An open RocksDB, and the state in which its log was found.
struct OpenedDatabase {
    rocks: RocksStore,
    wal_integrity: WalIntegrity,
    sync_markers: SyncMarkerWriter,
    /// True if acknowledged writes may be missing from the WAL.
    may_have_lost_writes: bool,
}

/// Opens RocksDB and records any WAL loss.
fn open_database(
    directory: DataDirectory,
    config: &StorageConfig,
    sizes: CacheBudget,
    environment: &StoreEnvironment,
    corruption: &CorruptionTracker,
) -> Result<OpenedDatabase, StorageError> {
    let marker_path = directory.data.join(DataDirectory::SYNC_MARKER_FILE);
    let (marker_file, marker_record) = SyncMarkerFile::open(&marker_path).map_err(|e| file_error(&marker_path, &e))?;
    let cache_bytes = usize::try_from(sizes.blocks).unwrap_or(usize::MAX);
    let synced_marker = marker_record.as_ref().map(|marker_record| marker_record.mark);
    // RocksDB stops if a compaction reads a corrupt file.
    let is_compaction_blocked =
        |day: Option<Date>| day.map_or_else(|| corruption.is_suspect(), |day| corruption.is_compaction_blocked(day));
    let (rocks, wal_integrity) = RocksStore::open(
        directory,
        cache_bytes,
        write_buffer_bytes(config),
        is_compaction_blocked,
        synced_marker,
    )?;
    let since = possible_loss_since(
        wal_integrity,
        rocks.last_sync_marker()?,
        marker_record.as_ref(),
        &environment.boot_id,
    );
    if let Some(since) = since {
        // A lost commit also loses spans that arrived some time before it.
        let since = match wal_integrity {
            WalIntegrity::Intact => since,
            WalIntegrity::Corrupt { .. } => since.saturating_sub(config.storage_flush_interval.as_duration()),
        };
        let text = format_rfc3339(since.0.cast_signed());
        tracing::error!(
            since = text,
            "acknowledged spans received after this time may be missing from the WAL"
        );
        // Must be persisted before the sync marker file is overwritten.
        corruption.record_wal_loss(since, (environment.now)())?;
    }
    Ok(OpenedDatabase {
        sync_markers: SyncMarkerWriter::start(
            &rocks,
            (marker_file, marker_record.as_ref()),
            config.storage_wal_sync,
            environment,
        )?,
        rocks,
        wal_integrity,
        may_have_lost_writes: since.is_some(),
    })
}

/// Adds recovery instructions to an error that prevents opening the directory, as opposed to one in a single block.
fn add_advice(error: StorageError) -> StorageError {
    if error.is_io() {
        StorageError::Directory(format!("cannot be read: {error}. {IO_ERROR_ADVICE}"))
    } else if error.is_corruption() {
        StorageError::Directory(format!(
            "damaged and cannot be opened: {error}. Move the directory aside, and keep it until its spans are back. If \
             other nodes have replicas, restart: the node copies its data from them. Otherwise restore a backup. See \
             docs/operate/disaster-recovery.md"
        ))
    } else {
        error
    }
}
