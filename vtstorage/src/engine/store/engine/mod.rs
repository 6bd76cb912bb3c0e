//! The engine as its users see it: open, write, look, flush, merge, shut down. Each method hands on to the room that does
//! the work. What only the node of a cluster asks for is in `replica`, what concerns damage in `damage`, the bin in `bin`.

mod bin;
mod damage;
mod editions;
mod erasure;
mod moved;
mod open;
mod replica;
mod tenants;
mod usage;

pub use editions::Surplus;

use crate::engine::error::StorageError;
use crate::engine::store::control::background::{blocking, no_thread};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::View;
use crate::engine::store::policy::editions::Sight;
use crate::engine::store::policy::limits::WaitingLimit;
use crate::engine::store::setup::config::StorageConfig;
use crate::engine::store::setup::disk_watch::{DiskWatch, SilentDisk};
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::setup::failpoint::Failpoints;
use crate::engine::store::trace_index::BlockFinder;
use crate::engine::store::upkeep::gauges::{self, EngineStats};
use crate::reserve::Reserve;
use async_trait::async_trait;
use common::cluster::{AskedLimit, Flagged, Incarnation, Room, StoreFigures};
use common::contract::{BatchWrite, SpanSink, WriteError};
use common::schedule::WorkPool;
use common::today::Now;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

/// The store of one node. Dropping it stops its threads; what was acknowledged is in the log.
#[derive(Debug)]
pub struct Engine {
    pub(in crate::engine::store) inner: Arc<StoreInner>,
    pool: Arc<WorkPool>,
    disk_watch: DiskWatch,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Engine {
    /// Opens the data directory, makes it if there is none, and recovers what was acknowledged. Blocks.
    pub fn open(config: StorageConfig) -> Result<Arc<Self>, StorageError> {
        let failpoints = config.debug_failpoint.as_deref().map(Failpoints::aborting);
        let failpoints = failpoints
            .transpose()
            .map_err(StorageError::Config)?
            .unwrap_or_default();
        Self::open_in(
            config,
            Environment {
                failpoints,
                ..Environment::default()
            },
        )
    }

    /// Opens the store with another clock, another disk, or steps to stop at.
    pub fn open_in(config: StorageConfig, environment: Environment) -> Result<Arc<Self>, StorageError> {
        config.check().map_err(StorageError::Config)?;
        gauges::describe();
        // Before anything is opened: on a disk that hangs that never ends, and somebody has to say so.
        let disk_watch = DiskWatch::start(&config.storage_data_path).map_err(no_thread)?;
        let pool = Arc::new(WorkPool::new("vt-query", config.query_threads()).map_err(no_thread)?);
        let engine = Arc::new(Self {
            inner: open::open(&config, &environment)?,
            pool,
            disk_watch,
            threads: Mutex::default(),
        });
        engine.start("vt-flush", StoreInner::run_flushes)?;
        engine.start("vt-merge", StoreInner::run_merges)?;
        engine.start("vt-maintenance", StoreInner::run_maintenance)?;
        engine.start("vt-expiry", StoreInner::run_expiry)?;
        engine.start("vt-scrub", StoreInner::run_scrub)?;
        engine.start("vt-sync", StoreInner::run_syncs)?;
        engine.start("vt-weigh", StoreInner::run_weighing)?;
        Ok(engine)
    }

    fn start(&self, name: &str, run: fn(&StoreInner)) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        let thread = std::thread::Builder::new()
            .name(name.into())
            .spawn(move || run(&inner))
            .map_err(no_thread)?;
        self.threads.lock().push(thread);
        Ok(())
    }

    /// What queries see now: all that was acknowledged before and is not in the bin, each span once. It has the days that any tenant
    /// sees; [`Self::view_of`] has those of one.
    pub fn view(&self) -> View {
        let mut view = self.inner.view_for(Sight::Shown);
        view.keep_from_each(self.inner.retention_floor.shown());
        view
    }

    /// Finds the blocks of traces for as long as it is held, also when the engine itself is gone.
    pub fn block_finder(&self) -> BlockFinder {
        BlockFinder(self.inner.clone())
    }

    /// Between which two times it is now.
    pub fn now(&self) -> Now {
        self.inner.now()
    }

    /// The newest day that there are spans of, in days since 1970-01-01, UTC; 0 where there are none.
    pub fn newest_day(&self) -> u32 {
        self.inner.heads.view().newest_day()
    }

    /// Whether there are spans that started on this day.
    pub fn has_spans_of(&self, day: u32) -> bool {
        self.inner.heads.view().has_spans_of(day)
    }

    /// For how long a store that is alone keeps spans, in seconds, and what its flag asks for instead.
    pub fn retention(&self) -> Flagged<u64> {
        self.inner.retention.get()
    }

    /// The day that age is counted from, in days since 1970-01-01, UTC.
    pub fn today(&self) -> Option<u32> {
        self.inner.day.today()
    }

    /// The first day that is shown now, of tenants that are not listed.
    pub fn first_day_kept(&self) -> u32 {
        self.inner.window().first_day
    }

    /// The first day that a store which is alone would keep with another retention, in seconds.
    pub fn first_day_kept_for(&self, seconds: u64) -> u32 {
        let by_age = self.inner.window_of(Duration::from_secs(seconds)).first_day;
        by_age.max(self.inner.own_bin.lock().record.first_with_room)
    }

    /// An operator has a store that is alone keep spans for so many seconds. What is too old then goes into the bin.
    ///
    /// # Errors
    /// When it cannot be written down: then all stays as it was.
    pub async fn decide_retention(&self, seconds: u64) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.decide_retention(seconds)).await?;
        self.maintain().await
    }

    /// The threads that queries run on.
    pub fn query_pool(&self) -> &Arc<WorkPool> {
        &self.pool
    }

    /// A random id of this data: another one than before means that the disk was lost or replaced.
    pub fn incarnation(&self) -> Incarnation {
        self.inner.rocks.directory().incarnation
    }

    /// A number that grows while spans come, and with each start: what was stored before it grew is on the disk. If it is ever
    /// smaller than before, the disk was put back to an earlier state.
    pub fn log_mark(&self) -> u64 {
        self.inner.log_marks.last()
    }

    /// Returns when the store can take no more writes until it is opened anew, and says why.
    pub async fn failed(&self) -> StorageError {
        let mut failure = self.inner.failure.subscribe();
        let failed = failure.wait_for(Option::is_some).await;
        failed
            .ok()
            .and_then(|failure| failure.clone())
            .unwrap_or(StorageError::Closed)
    }

    /// Disk space for when there is none.
    pub(crate) fn reserve(&self) -> Arc<Reserve> {
        self.inner.rocks.directory().reserve.clone()
    }

    /// As [`Self::failed`], without waiting.
    pub fn has_failed(&self) -> bool {
        self.inner.rocks.stopped().is_some()
    }

    /// The disk if it does not answer: who writes waits until it does.
    pub fn silent_disk(&self) -> Option<SilentDisk> {
        self.disk_watch.silent()
    }

    /// To be called when the process is told to end, before anything waits for that: it then ends also where the disk does not answer,
    /// as a closed store would never come to be.
    pub fn end_though_disk_hangs(&self) {
        if let Err(error) = self.disk_watch.end_process_if_silent() {
            tracing::warn!(%error, "cannot start the disk watchdog: this process will not exit by itself if the disk hangs");
        }
    }

    /// The disk is nearly full: writes are refused.
    pub fn is_read_only(&self) -> bool {
        self.inner.read_only.load(Ordering::Relaxed)
    }

    /// How much room the disk has for spans, if it may be full to so many percent; 0: to the last byte.
    pub fn room(&self, max_percent: u8) -> Room {
        self.inner.room(max_percent)
    }

    /// A limit of the disk that waits until somebody accepts it, as it would delete days.
    pub fn waiting_limit(&self) -> Option<WaitingLimit> {
        let limits = self.inner.limits.lock();
        limits.waiting.and_then(|_| self.inner.waiting_limit.lock().clone())
    }

    /// The same, as nodes tell each other of it.
    pub fn asked_limit(&self) -> Option<AskedLimit> {
        let WaitingLimit {
            limit, first_day_kept, ..
        } = self.waiting_limit()?;
        Some(AskedLimit {
            limit,
            first_day_kept,
            is_accepted: false,
        })
    }

    /// Has the limit hold that waits: days may be deleted.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn accept_limits(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.accept_limits()).await
    }

    /// Where days have to make room, only so many thousandths of the disk count of what others have on it: all nodes have that
    /// much.
    pub fn tolerate_foreign(&self, permille: u32) {
        self.inner.space.lock().foreign_permille = permille;
    }

    /// It was shut down: writes are refused.
    pub fn is_closed(&self) -> bool {
        self.inner.closed.load(Ordering::Relaxed)
    }

    /// How full it is, and whether it is well.
    pub fn figures(&self) -> StoreFigures {
        let stats = self.stats();
        StoreFigures {
            disk_bytes: stats.disk.total,
            free_bytes: stats.disk.free,
            data_bytes: stats.chunk_bytes + stats.index_bytes,
            spans: stats.rows + stats.head_rows as u64,
            days: u32::try_from(stats.partitions).unwrap_or(u32::MAX),
            damaged: self.unreadable_parts(),
            is_read_only: stats.read_only,
            bin: self.inner.bin_figures(),
        }
    }

    /// All figures of the store.
    pub fn stats(&self) -> EngineStats {
        self.inner.stats()
    }

    /// Returns when all spans acknowledged before are in blocks, and RocksDB's memory is in files.
    pub async fn force_flush(&self) -> Result<(), StorageError> {
        self.inner.flush_heads().await?;
        let inner = self.inner.clone();
        blocking(move || {
            inner.purge()?;
            inner.rocks.flush_all()?;
            inner.reclaim_events()?;
            inner.publish();
            Ok(())
        })
        .await
    }

    /// Returns when all that was acknowledged before outlives a power cut.
    pub async fn sync(&self) -> Result<(), StorageError> {
        let syncer = &self.inner.syncer;
        syncer.synced(syncer.written()).await
    }

    /// Merges all blocks that are worth it; returns when done.
    pub async fn force_merge(&self) -> Result<(), StorageError> {
        self.inner.ensure_open()?;
        let done = self.inner.merges.force();
        done.await.map_err(|_| StorageError::Closed)?
    }

    /// Does now what is otherwise done by the clock: free space, retention, deletion of what no query sees.
    pub async fn maintain(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.maintain(true)).await
    }

    /// Refuses further writes, syncs the log, and stops the background work. Spans that are in no block stay in the
    /// log and are replayed at the next start. Queries go on.
    pub async fn shutdown(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        let threads = std::mem::take(&mut *self.threads.lock());
        blocking(move || {
            stop(&inner, threads);
            inner.log_marks.end(&inner.rocks, (inner.environment.now)())
        })
        .await
    }

    /// Makes `data`, which must not exist and lie on the same file system, a directory as this store's own: with all
    /// spans that were acknowledged before the call, and perhaps some that come meanwhile.
    ///
    /// # Errors
    /// When it cannot be made, or the store is shut down.
    pub async fn checkpoint(&self, data: PathBuf) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || {
            inner.ensure_open()?;
            // Chunks that are written meanwhile could be missing in a copy that has their header, and damage that is repaired
            // meanwhile could be missing in the copy's record, but not what it took.
            let _commit = inner.commit.lock();
            inner.rocks.checkpoint(&data)
        })
        .await
    }
}

fn stop(inner: &StoreInner, threads: Vec<JoinHandle<()>>) {
    inner.closed.store(true, Ordering::Relaxed);
    let signals = [
        &inner.flushes.signal,
        &inner.merges.signal,
        &inner.maintenance,
        &inner.expiry.signal,
        &inner.weighing,
        &inner.syncer.signal,
        &inner.damages.signal,
    ];
    signals.iter().for_each(|signal| signal.stop());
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

#[async_trait]
impl SpanSink for Engine {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        self.inner.write(batch).await
    }
}
