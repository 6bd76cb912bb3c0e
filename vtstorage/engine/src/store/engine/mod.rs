//! The public interface of the engine: open, write, read, flush, merge, shut down. Each method delegates to the module
//! that does the work. Methods that only cluster nodes use are in `replica`, those for corrupt data in `corruption`,
//! and those for the trash in `trash`.

mod corruption;
mod erasure;
mod events;
mod open;
mod replica;
mod rollups;
mod standalone;
mod tenants;
mod tiering;
mod transfer;
mod trash;
mod usage;
mod variants;

pub use variants::ObsoleteBlocks;

use crate::store::blocks::BlockFinder;
use crate::store::control::background::{blocking, thread_spawn_error};
use crate::store::control::replication_memory::ReplicationMemory;
use crate::store::corruption::Scrubber;
use crate::store::digest_records::DigestRecords;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::inner::StoreInner;
use crate::store::maintenance::gauges::{self, EngineStats};
use crate::store::memory::readers::HeadReaderGuard;
use crate::store::memory::view::StoreView;
use crate::store::merge::Merger;
use crate::store::policy::limits::PendingLimitDetails;
use crate::store::policy::variants::VariantSelector;
use crate::store::setup::config::StorageConfig;
use crate::store::setup::disk_watchdog::{DiskWatchdog, UnresponsiveDisk};
use crate::store::setup::environment::StoreEnvironment;
use crate::store::setup::failpoint::FailpointConfig;
use common_base::memory::MemoryBudget;
use common_cluster::{DiskCapacity, Incarnation, PendingDiskLimit, StoreStats};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::today::CurrentTimeBounds;
use common_plan::contract::{BatchWrite, QueryContext, SpanSink, WriteError};
use common_plan::schedule::QueryThreadPool;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use vtstorage_disk::error::StorageError;
use vtstorage_disk::reserve::DiskReserve;

/// The store of one node. Dropping it stops its threads; all acknowledged writes are in the WAL.
#[derive(Debug)]
pub struct Engine {
    pub(in crate::store) inner: Arc<StoreInner>,
    block_finder: BlockFinder,
    pub(crate) replication_memory: Arc<ReplicationMemory>,
    pub(crate) digest_records: Arc<DigestRecords>,
    pool: Arc<QueryThreadPool>,
    disk_watchdog: DiskWatchdog,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// The state of the store when a checkpoint began. The checkpoint has at least the spans of `view`.
#[derive(Debug)]
pub struct CheckpointContents {
    /// As from [`Engine::view`].
    pub view: StoreView,
    pub corrupt_parts: Vec<CorruptPart>,
}

impl Engine {
    /// Opens the data directory, creating it if necessary, and recovers all acknowledged writes. Blocks the calling
    /// thread.
    pub fn open(config: StorageConfig) -> Result<Arc<Self>, StorageError> {
        let failpoints = config.debug_failpoint.as_deref().map(FailpointConfig::aborting);
        let failpoints = failpoints.transpose()?.unwrap_or_default();
        Self::open_with_environment(
            config,
            StoreEnvironment {
                failpoints,
                ..StoreEnvironment::default()
            },
        )
    }

    /// Opens the store with a custom environment: another clock, disk or failpoints.
    pub fn open_with_environment(
        config: StorageConfig,
        environment: StoreEnvironment,
    ) -> Result<Arc<Self>, StorageError> {
        config.check()?;
        gauges::describe();
        // Started before anything is opened: on a hung disk, opening never finishes, and that must be reported.
        let disk_watchdog = DiskWatchdog::start(&config.storage_data_path).map_err(thread_spawn_error)?;
        let pool = Arc::new(QueryThreadPool::new("vt-query", config.query_threads()).map_err(thread_spawn_error)?);
        let inner = open::open(&config, &environment)?;
        let scrubber = Scrubber::new(inner.context.clone(), inner.blocks.clone());
        let merger = Merger::new(
            inner.context.clone(),
            inner.heads.clone(),
            inner.blocks.clone(),
            inner.merges.clone(),
            inner.disk.clone(),
            inner.reclaimer.clone(),
        );
        let engine = Arc::new(Self {
            block_finder: BlockFinder::new(inner.blocks.clone()),
            replication_memory: Arc::new(ReplicationMemory::new(config.memory_budget)),
            digest_records: Arc::new(DigestRecords::new(
                inner.context.clone(),
                inner.blocks.clone(),
                inner.disk.clone(),
            )),
            inner,
            pool,
            disk_watchdog,
            threads: Mutex::default(),
        });
        engine.spawn_worker("vt-flush", |store| store.flusher.run())?;
        engine.spawn_worker("vt-merge", move |_| merger.run())?;
        engine.spawn_worker("vt-compact", |store| store.reclaimer.run())?;
        engine.spawn_worker("vt-maintenance", StoreInner::run_maintenance)?;
        engine.spawn_worker("vt-expiry", |store| store.expiry.run())?;
        engine.spawn_worker("vt-scrub", move |_| scrubber.run())?;
        engine.spawn_worker("vt-retry", StoreInner::run_retries)?;
        engine.spawn_worker("vt-sync", |store| store.syncer.run())?;
        engine.spawn_worker("vt-weigh", |store| store.usage.run())?;
        engine.spawn_worker("vt-filter", |store| store.filter_builder.run())?;
        engine.spawn_worker("vt-join", |store| store.adjacency_builder.run())?;
        Ok(engine)
    }

    fn spawn_worker(&self, name: &str, run: impl FnOnce(&StoreInner) + Send + 'static) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        let thread = std::thread::Builder::new()
            .name(name.into())
            .spawn(move || run(&inner))
            .map_err(thread_spawn_error)?;
        self.threads.lock().push(thread);
        Ok(())
    }

    /// Runs blocking work on the store's components, without blocking the async runtime.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&StoreInner) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let inner = self.inner.clone();
        blocking(move || work(&inner)).await
    }

    /// Returns the current snapshot for queries: every acknowledged span that is not in the trash, exactly once. It
    /// covers the days that are visible to any tenant; [`Self::tenant_view`] covers those of one tenant.
    pub fn view(&self) -> StoreView {
        visible_view(&self.inner)
    }

    /// Returns a handle that finds the blocks of traces. It stays usable after the engine is dropped.
    pub fn block_finder(&self) -> BlockFinder {
        self.block_finder.clone()
    }

    /// Registers a query whose view has `bytes` of heads. It may be stopped if it keeps them long after their flush.
    pub(crate) fn register_head_reader(&self, context: &QueryContext, bytes: usize) -> Option<HeadReaderGuard> {
        self.inner.heads.readers.register(context, bytes)
    }

    pub(crate) fn arrival_log(&self) -> &super::ArrivalLog {
        &self.inner.heads.arrivals
    }

    pub(crate) fn arrival_index(&self) -> super::ArrivalIndex {
        self.inner.flusher.arrivals().clone()
    }

    /// Returns the earliest and latest possible value of the current time.
    pub fn now(&self) -> CurrentTimeBounds {
        self.inner.retained_days.now()
    }

    /// Returns the newest day that has spans, or [`Date::MIN`] if there are none.
    pub fn newest_day(&self) -> Date {
        self.inner.heads.view().newest_day()
    }

    /// Whether there are spans that started on this day.
    pub fn has_spans_on(&self, day: Date) -> bool {
        self.inner.heads.view().has_spans_on(day)
    }

    /// Returns the reference date for retention.
    pub fn today(&self) -> Option<Date> {
        self.inner.retention_floor.today()
    }

    /// The threads that queries run on.
    pub fn query_pool(&self) -> &Arc<QueryThreadPool> {
        &self.pool
    }

    /// Returns the memory budget of the process.
    pub(crate) fn memory_budget(&self) -> MemoryBudget {
        self.inner.context.config.memory_budget
    }

    /// Returns the random id of this data. A changed id means that the disk was lost or replaced.
    pub fn incarnation(&self) -> Incarnation {
        self.inner.rocks.directory().incarnation
    }

    /// Returns the number of the last sync marker. It increases while spans arrive and with each start, and everything
    /// stored before an increase is durable. If it ever decreases, the disk was rolled back.
    pub fn last_sync_marker(&self) -> u64 {
        self.inner.syncer.markers().last_synced()
    }

    /// Waits until the store can accept no more writes without being reopened, and returns the cause.
    pub async fn wait_for_failure(&self) -> StorageError {
        self.inner.disk.wait_for_failure().await
    }

    /// Returns the reserved disk space that is released when the disk is full.
    pub fn reserve(&self) -> Arc<DiskReserve> {
        self.inner.rocks.directory().reserve.clone()
    }

    /// True if the store has failed: the non-waiting form of [`Self::wait_for_failure`].
    pub fn has_failed(&self) -> bool {
        self.inner.rocks.fatal_error().is_some()
    }

    /// Returns the disk's status if it is not responding. Writers block until it responds.
    pub fn unresponsive_disk(&self) -> Option<UnresponsiveDisk> {
        self.disk_watchdog.unresponsive()
    }

    /// Makes the process exit even if the disk hangs, in which case the store could never be closed. Call it when
    /// shutdown is requested, before anything waits for the shutdown.
    pub fn exit_if_disk_stalls(&self) {
        if let Err(error) = self.disk_watchdog.exit_if_unresponsive() {
            tracing::warn!(%error, "cannot start the disk watchdog: this process will not exit by itself if the disk hangs");
        }
    }

    /// True if writes are rejected because the disk is nearly full.
    pub fn is_read_only(&self) -> bool {
        self.inner.disk.is_read_only()
    }

    /// True if a rewrite that drops spans is waiting for free disk space.
    pub fn is_rewrite_waiting(&self) -> bool {
        self.inner.reclaimer.is_rewrite_waiting()
    }

    /// True while writes are rejected because the heads are full and no flush finishes.
    pub fn are_writes_stalled(&self) -> bool {
        self.inner.flusher.are_writes_stalled()
    }

    /// Returns the free disk space that ingestion does not need, for work that gives it back.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.inner.disk.spare_bytes()
    }

    /// Returns the disk space that background work may fill.
    pub(crate) fn growth_bytes(&self) -> u64 {
        self.inner.disk.growth_bytes()
    }

    /// Returns the day before which a disk limit or a quota has evicted a tenant's spans within their retention; 0 if
    /// there is none.
    pub(crate) fn evicted_before(&self, tenant: TenantId) -> Date {
        self.inner.retention_floor.evicted_before(tenant)
    }

    /// Returns the disk capacity for spans if the disk may be filled to `max_percent` percent; 0 allows filling it
    /// completely.
    pub fn disk_capacity(&self, max_percent: u8) -> DiskCapacity {
        self.inner.disk_capacity(max_percent)
    }

    /// True if a disk usage limit is in effect.
    pub fn has_disk_limit(&self) -> bool {
        let limits = self.inner.limits.lock().effective;
        limits.max_bytes > 0 || limits.max_percent > 0
    }

    /// Returns the disk usage limit that needs confirmation because it would delete partitions.
    pub fn pending_limit(&self) -> Option<PendingLimitDetails> {
        let limits = self.inner.limits.lock();
        limits.pending.and_then(|_| self.inner.pending_limit.lock().clone())
    }

    /// Like `pending_limit`, in the form that nodes report to each other.
    pub fn pending_limit_report(&self) -> Option<PendingDiskLimit> {
        let PendingLimitDetails {
            limit, first_day_kept, ..
        } = self.pending_limit()?;
        Some(PendingDiskLimit {
            limit,
            first_day_kept,
            is_accepted: false,
        })
    }

    /// Confirms the pending disk usage limit, which may delete partitions.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn confirm_limits(&self) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.confirm_limits()).await
    }

    /// Sets how much of the space used by unrelated files counts when partitions are evicted, in thousandths of the
    /// disk. This is the amount that all nodes have.
    pub fn set_unrelated_permille(&self, permille: u32) {
        self.inner.eviction.lock().unrelated_permille = permille;
    }

    /// True if the engine was shut down and rejects writes.
    pub fn is_closed(&self) -> bool {
        self.inner.context.is_closed()
    }

    /// Returns a summary of the store's disk usage and health.
    pub fn summary(&self) -> StoreStats {
        let stats = self.stats();
        StoreStats {
            disk_bytes: stats.disk.total,
            free_bytes: stats.disk.free,
            // Until they are flushed, spans take their space in the WAL.
            data_bytes: stats.chunk_bytes + stats.index_bytes + stats.wal_bytes,
            spans: stats.rows + stats.head_rows as u64,
            days: u32::try_from(self.inner.heads.day_count()).unwrap_or(u32::MAX),
            damaged: self.corrupt_part_count(),
            is_read_only: stats.read_only,
            bin: self.inner.trash_stats(),
        }
    }

    /// Returns the store's detailed statistics.
    pub fn stats(&self) -> EngineStats {
        self.inner.stats()
    }

    /// Returns once all previously acknowledged spans are in blocks, and RocksDB's memtables are flushed.
    pub async fn force_flush(&self) -> Result<(), StorageError> {
        self.inner.flusher.flush_heads().await?;
        self.blocking(move |inner| {
            inner.blocks.purge()?;
            inner.rocks.flush_all()?;
            inner.writer.events().reclaim_events()?;
            inner.publish_metrics();
            Ok(())
        })
        .await
    }

    /// Returns once all previously acknowledged writes would survive a power failure.
    pub async fn sync(&self) -> Result<(), StorageError> {
        let syncer = &self.inner.syncer;
        syncer.wait_for_sync(syncer.record_write()).await
    }

    /// Merges all blocks that can be merged, and returns when that is done.
    pub async fn force_merge(&self) -> Result<(), StorageError> {
        self.inner.context.ensure_open()?;
        let done = self.inner.merges.force();
        done.await.map_err(|_| StorageError::Closed)?
    }

    /// Runs the periodic maintenance now: checks free space, applies retention, and deletes data that no query
    /// references.
    pub async fn maintain(&self) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.maintain(true)).await
    }

    /// Rejects further writes, syncs the WAL and stops background work. Spans that are not in a block stay in the WAL
    /// and are replayed at the next start. Queries keep working.
    pub async fn shutdown(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        let threads = std::mem::take(&mut *self.threads.lock());
        blocking(move || {
            stop(&inner, threads);
            inner.syncer.markers().shutdown(&inner.rocks, inner.context.now())
        })
        .await
    }

    /// Creates a copy of the store's data directory at `data`, which must not exist and must be on the same file
    /// system. It contains all spans that were acknowledged before the call, and possibly some that arrive during it.
    ///
    /// # Errors
    /// If the copy cannot be created, or the store is shut down.
    pub async fn checkpoint(&self, data: PathBuf) -> Result<CheckpointContents, StorageError> {
        self.blocking(move |inner| {
            inner.context.ensure_open()?;
            // Without the lock, the copy could contain a block's header but not its chunks. And corruption that is
            // repaired concurrently could be missing from the copy's corruption record while the copy still lacks the
            // affected spans.
            let _commit = inner.blocks.lock_commit();
            let contents = CheckpointContents {
                view: visible_view(inner),
                corrupt_parts: inner.blocks.corruption().parts(),
            };
            inner.rocks.checkpoint(&data)?;
            Ok(contents)
        })
        .await
    }
}

fn visible_view(inner: &StoreInner) -> StoreView {
    let mut view = inner.view_for(VariantSelector::Visible);
    view.retain_from_per_tenant(inner.retention_floor.visible_from());
    view
}

fn stop(inner: &StoreInner, threads: Vec<JoinHandle<()>>) {
    inner.context.close();
    inner.flusher.stop();
    inner.merges.signal.stop();
    inner.maintenance_signal.stop();
    inner.expiry.stop();
    inner.usage.stop();
    inner.filter_builder.stop();
    inner.adjacency_builder.stop();
    inner.rollups.cancel_builds();
    inner.syncer.stop();
    inner.blocks.corruption().signal.stop();
    inner.blocks.corruption().retry_signal.stop();
    inner.reclaimer.stop();
    for thread in threads {
        if thread.join().is_err() {
            tracing::error!("a storage thread panicked");
        }
    }
    inner.rocks.stop_background_work();
}

impl Drop for Engine {
    fn drop(&mut self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        if !threads.is_empty() {
            stop(&self.inner, threads);
        }
    }
}

#[boxed_async]
impl SpanSink for Engine {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        self.inner.writer.write(batch).await
    }
}
