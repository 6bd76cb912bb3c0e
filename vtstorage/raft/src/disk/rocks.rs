//! The metadata store, in a dedicated RocksDB instance. A single thread writes; batches that queue up during a sync
//! share the next sync.

use super::{MetaBatch, MetaChange, MetaDisk, MetaFamily, MetaRecord};
use common_macros::boxed_async;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamilyDescriptor, DBRecoveryMode, DBWithThreadMode, IteratorMode, MultiThreaded, Options, WriteBatch,
    WriteOptions,
};
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use vtstorage_disk::directory::create_synced_directory;
use vtstorage_disk::error::StorageError;
use vtstorage_disk::reserve::DiskReserve;
use vtstorage_disk::sync_marker_file::{SyncMarkerFile, SyncMarkerRecord};

type MetaDb = DBWithThreadMode<MultiThreaded>;

/// A batch and the channel that receives its result.
struct CommitJob {
    batch: MetaBatch,
    done: oneshot::Sender<io::Result<()>>,
}

/// A metadata store in a RocksDB directory. Dropping it waits for writes in progress.
pub struct RocksDisk {
    db: Arc<MetaDb>,
    /// `None` only during drop.
    jobs: Option<Mutex<Sender<CommitJob>>>,
    writer: Option<JoinHandle<()>>,
    /// True once the writer must stop waiting for free disk space.
    shutting_down: Arc<AtomicBool>,
}

impl fmt::Debug for RocksDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RocksDisk").field("path", &self.db.path()).finish()
    }
}

/// RocksDB checks for free space every five seconds. Releasing more of the reserve before the next check would not
/// help, and that space would be missing at the next start.
const RESERVE_RELEASE_INTERVAL: Duration = Duration::from_secs(6);
/// Name of the sync marker file, which records how many writes the WAL must contain.
const SYNC_MARKER_FILE: &str = "witness";
/// Key under which the number of writes so far is stored.
const WRITE_COUNT_KEY: &[u8] = b"writes";
/// Interval between write attempts while the disk is full.
const FULL_DISK_RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl RocksDisk {
    /// Opens the directory, creating it if necessary. Blocks.
    ///
    /// # Errors
    /// Fails if the directory cannot be opened or another process has it open. Fails with
    /// [`io::ErrorKind::InvalidData`] if writes were lost. The store must not be used then, because other nodes rely on
    /// this node's votes and acknowledgments.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_with_reserve(path, None)
    }

    /// Like [`Self::open`], but releases part of `reserve` when the disk is full.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub(crate) fn open_with_reserve(path: &Path, reserve: Option<Arc<DiskReserve>>) -> io::Result<Self> {
        // Every write is synced before it is acknowledged, so a crash leaves at most one incomplete record at the end
        // of the WAL.
        Self::open_with_mode(path, reserve, DBRecoveryMode::TolerateCorruptedTailRecords)
    }

    /// Opens the store even if writes were lost, and recovers everything before the first lost write. Only for a node
    /// that no other node relies on.
    ///
    /// # Errors
    /// Like [`Self::open`], if nothing can be read.
    pub(crate) fn open_corrupt(path: &Path, reserve: Option<Arc<DiskReserve>>) -> io::Result<Self> {
        Self::open_with_mode(path, reserve, DBRecoveryMode::PointInTime)
    }

    fn open_with_mode(path: &Path, reserve: Option<Arc<DiskReserve>>, mode: DBRecoveryMode) -> io::Result<Self> {
        create_synced_directory(path)?;
        let (sync_marker_file, marker) = SyncMarkerFile::open(&path.join(SYNC_MARKER_FILE))?;
        let db = loop {
            match MetaDb::open_cf_descriptors(&options(mode)?, path, column_families()) {
                Err(error) if is_full(&error) && reserve.as_ref().is_some_and(|reserve| reserve.release_step()) => {}
                opened => break opened.map_err(to_io_error)?,
            }
        };
        let writes = db.get(WRITE_COUNT_KEY).map_err(to_io_error)?;
        let writes = writes.and_then(|writes| Some(u64::from_be_bytes(writes.try_into().ok()?)));
        let writes = writes.unwrap_or_default();
        let synced_writes = marker.map_or(0, |marker| marker.mark);
        if writes < synced_writes && mode != DBRecoveryMode::PointInTime {
            let message = format!("the last {} writes are missing from the WAL", synced_writes - writes);
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        let db = Arc::new(db);
        let shutting_down = Arc::new(AtomicBool::default());
        let (jobs, job_receiver) = mpsc::channel();
        let writer = MetaDiskWriter {
            db: db.clone(),
            write_count: writes.max(synced_writes),
            sync_marker_file,
            reserve,
            shutting_down: shutting_down.clone(),
        };
        let writer = std::thread::Builder::new()
            .name("vt-meta".into())
            .spawn(move || writer.run(&job_receiver))?;
        Ok(Self {
            db,
            jobs: Some(Mutex::new(jobs)),
            writer: Some(writer),
            shutting_down,
        })
    }

    /// Returns all readable records of a column family, sorted by key, without modifying the directory. Blocks.
    ///
    /// # Errors
    /// Fails if nothing can be read.
    pub(crate) fn load_read_only(path: &Path, family: MetaFamily) -> io::Result<Vec<MetaRecord>> {
        let options = options(DBRecoveryMode::PointInTime)?;
        let db =
            MetaDb::open_cf_descriptors_read_only(&options, path, column_families(), false).map_err(to_io_error)?;
        load(&db, family)
    }

    /// Makes writes fail on a full disk instead of waiting for free space. Call it before shutting down the tasks that
    /// wait for writes.
    pub fn stop_waiting_for_space(&self) {
        self.shutting_down.store(true, Ordering::Relaxed);
    }

    /// Creates a checkpoint of the store in `into`, which must not exist and must be on the same file system. Blocks.
    ///
    /// # Errors
    /// Fails if the checkpoint cannot be created.
    pub fn checkpoint(&self, into: &Path) -> io::Result<()> {
        let checkpoint = Checkpoint::new(&*self.db).map_err(io::Error::other)?;
        checkpoint.create_checkpoint(into).map_err(io::Error::other)
    }
}

impl Drop for RocksDisk {
    fn drop(&mut self) {
        self.stop_waiting_for_space();
        self.jobs = None;
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("the cluster metadata writer panicked");
        }
    }
}

#[boxed_async]
impl MetaDisk for RocksDisk {
    fn load(&self, family: MetaFamily) -> io::Result<Vec<MetaRecord>> {
        load(&self.db, family)
    }

    async fn commit(&self, batch: MetaBatch) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        let sent = self.jobs.as_ref().map(|jobs| {
            let jobs = jobs.lock().unwrap_or_else(PoisonError::into_inner);
            jobs.send(CommitJob { batch, done })
        });
        match sent {
            Some(Ok(())) => written.await.unwrap_or_else(|_| Err(writer_stopped_error())),
            _ => Err(writer_stopped_error()),
        }
    }
}

fn writer_stopped_error() -> io::Error {
    io::Error::other("the cluster metadata writer has stopped")
}

fn load(db: &MetaDb, family: MetaFamily) -> io::Result<Vec<MetaRecord>> {
    let records = db.iterator_cf(&cf_handle(db, family)?, IteratorMode::Start);
    let records = records.map(|record| record.map(|(key, value)| (key.into_vec(), value.into_vec())));
    records.collect::<Result<_, _>>().map_err(to_io_error)
}

fn is_full(error: &rocksdb::Error) -> bool {
    matches!(StorageError::from(error.clone()), StorageError::DiskFull(_))
}

fn to_io_error(error: rocksdb::Error) -> io::Error {
    let error = StorageError::from(error);
    if error.is_corruption() {
        io::Error::new(io::ErrorKind::InvalidData, error)
    } else {
        io::Error::other(error)
    }
}

fn column_families() -> Vec<ColumnFamilyDescriptor> {
    let names = MetaFamily::ALL.map(MetaFamily::name).into_iter();
    // RocksDB would otherwise create the default column family with large buffers. After the disk was full, it waits
    // until that much space is free.
    let names = names.chain([rocksdb::DEFAULT_COLUMN_FAMILY_NAME]);
    names
        .map(|name| ColumnFamilyDescriptor::new(name, small_buffer_options()))
        .collect()
}

/// Metadata is small, so these options use little memory and few files.
fn options(mode: DBRecoveryMode) -> io::Result<Options> {
    // Preallocated WAL space would account for most of a small node's disk usage.
    let options = small_buffer_options().get_options_from_string("allow_fallocate=false");
    let mut options = options.map_err(io::Error::other)?;
    options.set_manifest_preallocation_size(64 << 10);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Each command logs the whole state. On a full node, that takes the space in which moved spans are dropped.
    options.set_max_total_wal_size(2 << 20);
    // By default, RocksDB's text log grows without a limit, and its manifest up to a gigabyte.
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_log_level(rocksdb::LogLevel::Warn);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_manifest_file_size(4 << 20);
    options.set_max_open_files(64);
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(mode);
    Ok(options)
}

fn small_buffer_options() -> Options {
    let mut options = Options::default();
    options.set_write_buffer_size(2 << 20);
    options.set_max_write_buffer_number(2);
    options
}

/// State of the writer thread.
struct MetaDiskWriter {
    db: Arc<MetaDb>,
    /// Number of writes so far.
    write_count: u64,
    sync_marker_file: SyncMarkerFile,
    reserve: Option<Arc<DiskReserve>>,
    shutting_down: Arc<AtomicBool>,
}

impl MetaDiskWriter {
    /// Runs until all senders are dropped. After an error, every later job fails with it, because the contents of the
    /// disk are unknown.
    fn run(mut self, jobs: &Receiver<CommitJob>) {
        let mut failure: Option<String> = None;
        while let Ok(first) = jobs.recv() {
            let waiting: Vec<CommitJob> = std::iter::once(first).chain(jobs.try_iter()).collect();
            if failure.is_none() {
                failure = self.write(&waiting).err().map(|error| error.to_string());
            }
            for job in waiting {
                let result = failure
                    .as_ref()
                    .map_or(Ok(()), |error| Err(io::Error::other(error.clone())));
                // The caller may have stopped waiting for the result.
                let _ = job.done.send(result);
            }
        }
    }

    fn write(&mut self, jobs: &[CommitJob]) -> io::Result<()> {
        let writes = self.write_count + 1;
        let mut last_release = None;
        while let Err(error) = self.try_write(jobs, writes)? {
            // The write had no effect and was not acknowledged, so it can be retried. Exiting instead would also stop
            // the queries that this node can still serve.
            if self.shutting_down.load(Ordering::Relaxed) {
                return Err(io::Error::other(error));
            }
            let is_due = last_release.is_none_or(|at: Instant| at.elapsed() >= RESERVE_RELEASE_INTERVAL);
            if is_due && self.reserve.as_ref().is_some_and(|reserve| reserve.release_step()) {
                last_release = Some(Instant::now());
            } else {
                tracing::debug!(%error, "cluster metadata writes are waiting for free disk space");
            }
            std::thread::sleep(FULL_DISK_RETRY_INTERVAL);
        }
        self.write_count = writes;
        let marker = SyncMarkerRecord {
            mark: writes,
            boot: String::new(),
            unsynced: false,
            ended: false,
        };
        if let Err(error) = self.sync_marker_file.write(&marker) {
            tracing::warn!(
                %error,
                "cannot write the sync marker of the cluster metadata; a loss of metadata might go undetected"
            );
        }
        Ok(())
    }

    /// The inner error means that the disk is full. The outer error is permanent.
    fn try_write(&self, jobs: &[CommitJob], writes: u64) -> io::Result<Result<(), rocksdb::Error>> {
        let mut write_batch = WriteBatch::default();
        for change in jobs.iter().flat_map(|job| &job.batch.changes) {
            match change {
                MetaChange::Put(family, key, value) => write_batch.put_cf(&cf_handle(&self.db, *family)?, key, value),
                MetaChange::DeleteRange(family, from, to) => {
                    write_batch.delete_range_cf(&cf_handle(&self.db, *family)?, from, to);
                }
            }
        }
        write_batch.put(WRITE_COUNT_KEY, writes.to_be_bytes());
        let mut options = WriteOptions::default();
        options.set_sync(true);
        match self.db.write_opt(write_batch, &options) {
            Err(error) if !is_full(&error) => Err(io::Error::other(error)),
            result => Ok(result),
        }
    }
}

fn cf_handle(db: &MetaDb, family: MetaFamily) -> io::Result<Arc<rocksdb::BoundColumnFamily<'_>>> {
    db.cf_handle(family.name())
        .ok_or_else(|| io::Error::other(format!("no column family {}", family.name())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_testing::small_disk::SmallDisk;

    #[tokio::test]
    async fn committed_batches_survive_reopening() {
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let mut batch = MetaBatch::default();
        for key in 0..5_u8 {
            batch.put(MetaFamily::Log, [key], vec![key; 3]);
        }
        batch.put(MetaFamily::Node, *b"id", b"x".to_vec());
        disk.commit(batch).await.unwrap();
        let mut batch = MetaBatch::default();
        batch.delete_range(MetaFamily::Log, [1], [4]);
        disk.commit(batch).await.unwrap();
        drop(disk);
        let disk = RocksDisk::open(root.path()).unwrap();
        let keys = |family| -> Vec<Vec<u8>> { disk.load(family).unwrap().into_iter().map(|(key, _)| key).collect() };
        assert_eq!(keys(MetaFamily::Log), [[0], [4]]);
        assert_eq!(keys(MetaFamily::Node), [b"id".to_vec()]);
        assert!(keys(MetaFamily::State).is_empty());
    }

    #[tokio::test]
    async fn small_store_uses_little_disk_space() {
        use std::os::unix::fs::MetadataExt as _;
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let mut batch = MetaBatch::default();
        batch.put(MetaFamily::Log, [1], vec![1]);
        disk.commit(batch).await.unwrap();
        let files = std::fs::read_dir(root.path()).unwrap();
        let used_bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum();
        assert!(used_bytes < 1 << 20, "{used_bytes} bytes");
    }

    #[tokio::test]
    async fn wal_stays_small_while_the_state_is_rewritten() {
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let wal_bytes = || -> u64 {
            let paths = std::fs::read_dir(root.path()).unwrap().map(|file| file.unwrap().path());
            let logs = paths.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
            logs.filter_map(|path| path.metadata().ok())
                .map(|file| file.len())
                .sum()
        };
        for round in 0..14_u8 {
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::State, [0], vec![round; 256 << 10]);
            disk.commit(batch).await.unwrap();
        }
        let deadline = Instant::now() + Duration::from_secs(60);
        while wal_bytes() > 3 << 20 {
            assert!(Instant::now() < deadline, "the WAL has {} bytes", wal_bytes());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test]
    async fn concurrent_batches_are_all_written() {
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let commits = (0..50_u8).map(|key| {
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::Log, [key], vec![key]);
            disk.commit(batch)
        });
        for done in futures::future::join_all(commits).await {
            done.unwrap();
        }
        assert_eq!(disk.load(MetaFamily::Log).unwrap().len(), 50);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn writes_wait_for_free_space_on_a_full_disk() {
        let Some(small) = SmallDisk::new(200) else { return };
        let disk = RocksDisk::open(&small.path().join("meta")).unwrap();
        small.fill();
        let many = (0..20_u8).map(|key| {
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::Log, [key], vec![key; 10_000]);
            disk.commit(batch)
        });
        let (written, ()) = tokio::join!(futures::future::join_all(many), async { small.free_space() });
        written.into_iter().for_each(|written| written.unwrap());
        assert_eq!(disk.load(MetaFamily::Log).unwrap().len(), 20);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn reserve_is_released_on_a_full_disk() {
        let Some(small) = SmallDisk::new(200) else { return };
        let reserve = Arc::new(DiskReserve::open(&small.path().join("reserve")).unwrap());
        reserve.fill(180 << 20, 0);
        let path = small.path().join("meta");
        for key in 0..2 {
            small.fill();
            let disk = RocksDisk::open_with_reserve(&path, Some(reserve.clone())).unwrap();
            small.fill();
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::Log, [key], vec![key; 100_000]);
            disk.commit(batch).await.unwrap();
        }
    }
}
