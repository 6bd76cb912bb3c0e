//! The durable store on a RocksDB of its own. One thread writes; batches that wait while it syncs share the next sync.

use super::{Batch, Change, Family, MetaDisk, Record};
use crate::engine::error::StorageError;
use crate::reserve::Reserve;
use crate::witness::{Testimony, Witness};
use async_trait::async_trait;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamilyDescriptor, DBRecoveryMode, DBWithThreadMode, ErrorKind, IteratorMode, MultiThreaded, Options,
    WriteBatch, WriteOptions,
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

type Db = DBWithThreadMode<MultiThreaded>;

/// A batch and who waits for it.
struct Job {
    batch: Batch,
    done: oneshot::Sender<io::Result<()>>,
}

/// A directory with a RocksDB. Dropping it waits for what is being written.
pub struct RocksDisk {
    db: Arc<Db>,
    /// `None` while it is dropped
    jobs: Option<Mutex<Sender<Job>>>,
    writer: Option<JoinHandle<()>>,
    /// Whether the writer no longer waits for room
    ending: Arc<AtomicBool>,
}

impl fmt::Debug for RocksDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RocksDisk").field("path", &self.db.path()).finish()
    }
}

/// RocksDB looks every five seconds whether there is room again. A piece of the reserve that is given back before that would
/// not help, and would be missing at the next start.
const RECOVERY: Duration = Duration::from_secs(6);
/// The name of the file that says how many writes the log has.
const WITNESS: &str = "witness";
/// The number of writes so far.
const WRITES: &[u8] = b"writes";
/// Between attempts to write while the disk is full.
const PAUSE: Duration = Duration::from_millis(200);

impl RocksDisk {
    /// Opens a directory, or makes it. Blocks.
    ///
    /// # Errors
    /// When it cannot be opened, or another process has it open; and with [`io::ErrorKind::InvalidData`] when it lacks
    /// something that was written: then it must not be used, as others go by what this node has promised.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_with(path, None)
    }

    /// As [`Self::open`]; when the disk is full, some of the `reserve` is given back.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn open_with(path: &Path, reserve: Option<Arc<Reserve>>) -> io::Result<Self> {
        // All is synced before anybody hears of it: what a crash leaves behind is at most an unfinished record at the
        // end.
        Self::open_as(path, reserve, DBRecoveryMode::TolerateCorruptedTailRecords)
    }

    /// Opens it though it may lack something: with all that was written before that. For a node that nobody relies on.
    ///
    /// # Errors
    /// As [`Self::open`], where nothing can be read.
    pub(crate) fn open_damaged(path: &Path, reserve: Option<Arc<Reserve>>) -> io::Result<Self> {
        Self::open_as(path, reserve, DBRecoveryMode::PointInTime)
    }

    fn open_as(path: &Path, reserve: Option<Arc<Reserve>>, mode: DBRecoveryMode) -> io::Result<Self> {
        std::fs::create_dir_all(path)?;
        let (witness, said) = Witness::open(&path.join(WITNESS))?;
        let db = loop {
            match Db::open_cf_descriptors(&options(mode)?, path, families()) {
                Err(error) if is_full(&error) && reserve.as_ref().is_some_and(|reserve| reserve.give_back()) => {}
                opened => break opened.map_err(failed)?,
            }
        };
        let writes = db.get(WRITES).map_err(failed)?;
        let writes = writes.and_then(|writes| Some(u64::from_be_bytes(writes.try_into().ok()?)));
        let (writes, witnessed) = (writes.unwrap_or_default(), said.map_or(0, |said| said.mark));
        if writes < witnessed && mode != DBRecoveryMode::PointInTime {
            let lacking = format!("the last {} writes are missing from the WAL", witnessed - writes);
            return Err(io::Error::new(io::ErrorKind::InvalidData, lacking));
        }
        let (db, ending) = (Arc::new(db), Arc::new(AtomicBool::default()));
        let (jobs, taken) = mpsc::channel();
        let writer = Writer {
            db: db.clone(),
            writes: writes.max(witnessed),
            witness,
            reserve,
            ending: ending.clone(),
        };
        let writer = std::thread::Builder::new()
            .name("vt-meta".into())
            .spawn(move || writer.run(&taken))?;
        Ok(Self {
            db,
            jobs: Some(Mutex::new(jobs)),
            writer: Some(writer),
            ending,
        })
    }

    /// All of a family of the directory as it can be read, by key, without changing anything. Blocks.
    ///
    /// # Errors
    /// When nothing can be read.
    pub(crate) fn peek(path: &Path, family: Family) -> io::Result<Vec<Record>> {
        let options = options(DBRecoveryMode::PointInTime)?;
        let db = Db::open_cf_descriptors_read_only(&options, path, families(), false).map_err(failed)?;
        load(&db, family)
    }

    /// While the disk is full, writes fail from now on instead of waiting for room: to be called before whoever waits
    /// for them is to end.
    pub(crate) fn wait_no_longer(&self) {
        self.ending.store(true, Ordering::Relaxed);
    }

    /// Makes `into`, which must not exist and lie on the same file system, a directory as this one is now. Blocks.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn checkpoint(&self, into: &Path) -> io::Result<()> {
        let checkpoint = Checkpoint::new(&*self.db).map_err(io::Error::other)?;
        checkpoint.create_checkpoint(into).map_err(io::Error::other)
    }
}

impl Drop for RocksDisk {
    fn drop(&mut self) {
        self.wait_no_longer();
        self.jobs = None;
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("the cluster metadata writer panicked");
        }
    }
}

#[async_trait]
impl MetaDisk for RocksDisk {
    fn load(&self, family: Family) -> io::Result<Vec<Record>> {
        load(&self.db, family)
    }

    async fn commit(&self, batch: Batch) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        let sent = self.jobs.as_ref().map(|jobs| {
            let jobs = jobs.lock().unwrap_or_else(PoisonError::into_inner);
            jobs.send(Job { batch, done })
        });
        match sent {
            Some(Ok(())) => written.await.unwrap_or_else(|_| Err(gone())),
            _ => Err(gone()),
        }
    }
}

fn gone() -> io::Error {
    io::Error::other("the cluster metadata writer has stopped")
}

fn load(db: &Db, family: Family) -> io::Result<Vec<Record>> {
    let records = db.iterator_cf(&handle(db, family)?, IteratorMode::Start);
    let records = records.map(|record| record.map(|(key, value)| (key.into_vec(), value.into_vec())));
    records.collect::<Result<_, _>>().map_err(failed)
}

fn is_full(error: &rocksdb::Error) -> bool {
    matches!(StorageError::from(error.clone()), StorageError::Full(_))
}

fn failed(error: rocksdb::Error) -> io::Error {
    match error.kind() {
        ErrorKind::Corruption => io::Error::new(io::ErrorKind::InvalidData, error),
        _ => io::Error::other(error),
    }
}

fn families() -> Vec<ColumnFamilyDescriptor> {
    let names = Family::ALL.map(Family::name).into_iter();
    // RocksDB makes one of this name itself, with large buffers: after the disk was full, it waits until so much is
    // free.
    let names = names.chain([rocksdb::DEFAULT_COLUMN_FAMILY_NAME]);
    names.map(|name| ColumnFamilyDescriptor::new(name, small())).collect()
}

/// Metadata is small: little memory, few files.
fn options(mode: DBRecoveryMode) -> io::Result<Options> {
    // Preallocated space of logs would be most of what a small node takes on disk.
    let options = small().get_options_from_string("allow_fallocate=false");
    let mut options = options.map_err(io::Error::other)?;
    options.set_manifest_preallocation_size(64 << 10);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_total_wal_size(8 << 20);
    options.set_keep_log_file_num(2);
    options.set_max_open_files(64);
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(mode);
    Ok(options)
}

fn small() -> Options {
    let mut options = Options::default();
    options.set_write_buffer_size(2 << 20);
    options.set_max_write_buffer_number(2);
    options
}

/// The thread that writes.
struct Writer {
    db: Arc<Db>,
    /// How many writes there were
    writes: u64,
    witness: Witness,
    reserve: Option<Arc<Reserve>>,
    ending: Arc<AtomicBool>,
}

impl Writer {
    /// Runs until nobody can send any more. After an error every job gets it: it is not known what is on the disk.
    fn run(mut self, jobs: &Receiver<Job>) {
        let mut failed: Option<String> = None;
        while let Ok(first) = jobs.recv() {
            let waiting: Vec<Job> = std::iter::once(first).chain(jobs.try_iter()).collect();
            if failed.is_none() {
                failed = self.write(&waiting).err().map(|error| error.to_string());
            }
            for job in waiting {
                let result = failed
                    .as_ref()
                    .map_or(Ok(()), |error| Err(io::Error::other(error.clone())));
                // Who does not wait any more needs no answer.
                let _ = job.done.send(result);
            }
        }
    }

    fn write(&mut self, jobs: &[Job]) -> io::Result<()> {
        let writes = self.writes + 1;
        let mut given = None;
        while let Err(error) = self.try_write(jobs, writes)? {
            // Nothing of it counts, and nobody has heard of it: it can be written again. To end instead would take away
            // what this node can still answer.
            if self.ending.load(Ordering::Relaxed) {
                return Err(io::Error::other(error));
            }
            let is_due = given.is_none_or(|at: Instant| at.elapsed() >= RECOVERY);
            if is_due && self.reserve.as_ref().is_some_and(|reserve| reserve.give_back()) {
                given = Some(Instant::now());
            } else {
                tracing::debug!(%error, "cluster metadata writes are waiting for free disk space");
            }
            std::thread::sleep(PAUSE);
        }
        self.writes = writes;
        let testimony = Testimony {
            mark: writes,
            boot: String::new(),
            unsynced: false,
            ended: false,
        };
        if let Err(error) = self.witness.say(&testimony) {
            tracing::warn!(
                %error,
                "cannot write the sync marker of the cluster metadata; a loss of metadata might go undetected"
            );
        }
        Ok(())
    }

    /// The inner error says that the disk is full; others are final.
    fn try_write(&self, jobs: &[Job], writes: u64) -> io::Result<Result<(), rocksdb::Error>> {
        let mut written = WriteBatch::default();
        for change in jobs.iter().flat_map(|job| &job.batch.changes) {
            match change {
                Change::Put(family, key, value) => written.put_cf(&handle(&self.db, *family)?, key, value),
                Change::DeleteRange(family, from, to) => {
                    written.delete_range_cf(&handle(&self.db, *family)?, from, to);
                }
            }
        }
        written.put(WRITES, writes.to_be_bytes());
        let mut options = WriteOptions::default();
        options.set_sync(true);
        match self.db.write_opt(written, &options) {
            Err(error) if !is_full(&error) => Err(io::Error::other(error)),
            written => Ok(written),
        }
    }
}

fn handle(db: &Db, family: Family) -> io::Result<Arc<rocksdb::BoundColumnFamily<'_>>> {
    db.cf_handle(family.name())
        .ok_or_else(|| io::Error::other(format!("no column family {}", family.name())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::small_disk::SmallDisk;

    #[tokio::test]
    async fn what_is_committed_is_there_after_opening_again() {
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let mut batch = Batch::default();
        for key in 0..5_u8 {
            batch.put(Family::Log, [key], vec![key; 3]);
        }
        batch.put(Family::Node, *b"id", b"x".to_vec());
        disk.commit(batch).await.unwrap();
        let mut batch = Batch::default();
        batch.delete_range(Family::Log, [1], [4]);
        disk.commit(batch).await.unwrap();
        drop(disk);
        let disk = RocksDisk::open(root.path()).unwrap();
        let keys = |family| -> Vec<Vec<u8>> { disk.load(family).unwrap().into_iter().map(|(key, _)| key).collect() };
        assert_eq!(keys(Family::Log), [[0], [4]]);
        assert_eq!(keys(Family::Node), [b"id".to_vec()]);
        assert!(keys(Family::State).is_empty());
    }

    #[tokio::test]
    async fn little_metadata_takes_little_disk() {
        use std::os::unix::fs::MetadataExt as _;
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let mut batch = Batch::default();
        batch.put(Family::Log, [1], vec![1]);
        disk.commit(batch).await.unwrap();
        let files = std::fs::read_dir(root.path()).unwrap();
        let taken: u64 = files.map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum();
        assert!(taken < 1 << 20, "{taken} bytes");
    }

    #[tokio::test]
    async fn batches_that_wait_together_are_all_written() {
        let root = tempfile::tempdir().unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        let commits = (0..50_u8).map(|key| {
            let mut batch = Batch::default();
            batch.put(Family::Log, [key], vec![key]);
            disk.commit(batch)
        });
        for done in futures::future::join_all(commits).await {
            done.unwrap();
        }
        assert_eq!(disk.load(Family::Log).unwrap().len(), 50);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn writes_wait_for_room_on_a_full_disk() {
        let Some(small) = SmallDisk::new(200) else { return };
        let disk = RocksDisk::open(&small.path().join("meta")).unwrap();
        small.fill();
        let many = (0..20_u8).map(|key| {
            let mut batch = Batch::default();
            batch.put(Family::Log, [key], vec![key; 10_000]);
            disk.commit(batch)
        });
        let (written, ()) = tokio::join!(futures::future::join_all(many), async { small.make_room() });
        written.into_iter().for_each(|written| written.unwrap());
        assert_eq!(disk.load(Family::Log).unwrap().len(), 20);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_reserve_makes_room_on_a_full_disk() {
        let Some(small) = SmallDisk::new(200) else { return };
        let reserve = Arc::new(Reserve::open(&small.path().join("reserve")).unwrap());
        reserve.fill(180 << 20);
        let path = small.path().join("meta");
        for key in 0..2 {
            small.fill();
            let disk = RocksDisk::open_with(&path, Some(reserve.clone())).unwrap();
            small.fill();
            let mut batch = Batch::default();
            batch.put(Family::Log, [key], vec![key; 100_000]);
            disk.commit(batch).await.unwrap();
        }
    }
}
