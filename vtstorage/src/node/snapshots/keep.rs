//! A node's snapshots: made, listed, deleted.

use super::name::{InvalidBackupId, NoSnapshotName};
use super::prepared::{PREPARED_FOR, PreparedBackup};
use super::{BackupId, DATA, META, Record, SnapshotName};
use crate::cluster::disk::RocksDisk;
use crate::cluster::{ClusterNode, metadata};
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use common::time::UnixNanos;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What is not finished; no name begins so.
const MAKING: &str = ".making";
const DELETING: &str = ".deleting";
/// How often a snapshot is begun anew because the cluster's state has changed meanwhile.
const ATTEMPTS: usize = 5;

/// Why there is no such snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Name(#[from] NoSnapshotName),
    #[error(transparent)]
    BackupId(#[from] InvalidBackupId),
    #[error(
        "snapshot {0} was not prepared with this backup_id in the last {seconds} seconds: call /internal/snapshot/prepare on all \
         members first",
        seconds = PREPARED_FOR.as_secs()
    )]
    NotPrepared(SnapshotName),
    #[error("snapshot {0} already exists")]
    Exists(SnapshotName),
    #[error("there is no snapshot {0}")]
    Unknown(SnapshotName),
    #[error("the cluster state keeps changing")]
    Unsettled,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What a node of a cluster keeps beside its data.
#[derive(Clone)]
pub struct ClusterPart {
    pub disk: Arc<RocksDisk>,
    pub node: Arc<ClusterNode>,
}

/// The snapshots of one node.
pub struct Snapshots {
    engine: Arc<Engine>,
    of_cluster: Option<ClusterPart>,
    folder: PathBuf,
    /// One change at a time
    changing: tokio::sync::Mutex<()>,
    prepared: Mutex<HashMap<SnapshotName, PreparedBackup>>,
}

impl Snapshots {
    /// `path` is the node's `--storageDataPath`; a node without `of_cluster` is on its own. Clears away what was not finished when
    /// the process ended.
    pub fn new(path: &Path, engine: Arc<Engine>, of_cluster: Option<ClusterPart>) -> Self {
        let folder = path.join("snapshots");
        for left in [MAKING, DELETING] {
            drop(Unfinished(folder.join(left)));
        }
        Self {
            engine,
            of_cluster,
            folder,
            changing: tokio::sync::Mutex::default(),
            prepared: Mutex::default(),
        }
    }

    /// Makes a snapshot of all that was acknowledged before the call; without a name, under one of its own.
    ///
    /// # Errors
    /// When there is one of this name, or it cannot be made.
    pub async fn create(&self, name: Option<SnapshotName>) -> Result<Record, SnapshotError> {
        let name = name.unwrap_or_else(|| SnapshotName::of_time(UnixNanos::now()));
        self.make(name, None).await
    }

    /// Announces the snapshot of a backup. All members must be prepared before the first one makes its snapshot.
    pub fn prepare(&self, name: SnapshotName, id: BackupId) {
        let mut prepared = self.prepared.lock();
        prepared.retain(|_, backup| !backup.is_expired());
        prepared.insert(name, PreparedBackup::new(id, self.engine.pin_hints()));
    }

    /// As [`Self::create`], for a backup that was prepared.
    ///
    /// # Errors
    /// Also when it was not prepared, or too long ago.
    pub async fn create_prepared(&self, name: SnapshotName, id: BackupId) -> Result<Record, SnapshotError> {
        self.make(name, Some(id)).await
    }

    async fn make(&self, name: SnapshotName, id: Option<BackupId>) -> Result<Record, SnapshotError> {
        // Hint delivery resumes when this is dropped, whatever the outcome.
        let prepared = self.prepared.lock().remove(&name);
        let _changing = self.changing.lock().await;
        let path = self.folder.join(name.as_str());
        let unfinished = Unfinished(self.folder.join(MAKING));
        let making = unfinished.0.clone();
        for _ in 0..ATTEMPTS {
            let (clear, taken) = (making.clone(), path.clone());
            if blocking(move || begin(&clear, &taken)).await? {
                return Err(SnapshotError::Exists(name));
            }
            let mut record = self.record(&name);
            let version = self.checkpoint(&making).await?;
            if let Some(id) = &id {
                // After the checkpoint: the pin must have lasted until then.
                if !prepared.as_ref().is_some_and(|prepared| prepared.covers(id)) {
                    return Err(SnapshotError::NotPrepared(name));
                }
                record.backup_id = Some(id.to_string());
            }
            // Data under one placement with metadata of another would not fit.
            if version == record.version {
                let written = record.clone();
                blocking(move || finish(&written, &making, &path)).await?;
                tracing::info!(%name, backup_id = record.backup_id, "created a snapshot");
                return Ok(record);
            }
        }
        Err(SnapshotError::Unsettled)
    }

    /// Links the data, and then the metadata, into a directory. Returns the version of the cluster state in that copy, which
    /// may be durable a moment before the node shows it.
    async fn checkpoint(&self, into: &Path) -> Result<Option<u64>, SnapshotError> {
        self.engine.checkpoint(into.join(DATA)).await?;
        let Some(of_cluster) = &self.of_cluster else {
            return Ok(None);
        };
        let disk = of_cluster.disk.clone();
        let meta = into.join(META);
        let version = blocking(move || {
            disk.checkpoint(&meta)?;
            metadata::state_version(&meta)
        });
        Ok(version.await?)
    }

    /// All of them, by name.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub async fn list(&self) -> Result<Vec<Record>, SnapshotError> {
        let folder = self.folder.clone();
        Ok(blocking(move || list(&folder)).await?)
    }

    /// Gives up a snapshot, and the space that only it still takes.
    ///
    /// # Errors
    /// When there is none of this name, or it cannot be deleted.
    pub async fn delete(&self, name: SnapshotName) -> Result<(), SnapshotError> {
        let _changing = self.changing.lock().await;
        let (path, deleting) = (self.folder.join(name.as_str()), self.folder.join(DELETING));
        if !blocking(move || delete(&path, &deleting)).await? {
            return Err(SnapshotError::Unknown(name));
        }
        tracing::info!(%name, "deleted a snapshot");
        Ok(())
    }

    fn record(&self, name: &SnapshotName) -> Record {
        let mut record = Record::new(name, UnixNanos::now().0 / 1_000_000);
        let Some(ClusterPart { node, .. }) = &self.of_cluster else {
            return record;
        };
        record.cluster = node.cluster().map(|id| id.to_string());
        record.node = Some(node.id().to_string());
        record.version = node.state().map(|state| state.version);
        record
    }
}

/// A directory that is no snapshot, or none any more. It keeps files that nobody needs from being deleted, and no list shows it:
/// so it goes when this is dropped, unless it has got a name.
struct Unfinished(PathBuf);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.0) {
            let path = self.0.display();
            tracing::warn!(%error, %path, "the remains of an incomplete snapshot use disk space: delete them");
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::from)?
}

/// Makes an empty directory for what comes, unless the place that it shall have is taken: whether it is.
fn begin(making: &Path, path: &Path) -> io::Result<bool> {
    if path.try_exists()? {
        return Ok(true);
    }
    remove(making)?;
    fs::create_dir_all(making).map(|()| false)
}

/// Gives a snapshot its name, once it is on the disk.
fn finish(record: &Record, making: &Path, path: &Path) -> io::Result<()> {
    record.write(making)?;
    fs::rename(making, path)?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

fn list(folder: &Path) -> io::Result<Vec<Record>> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut records = Vec::new();
    for entry in entries {
        let entry = entry?;
        let is_name = |name: &str| name.parse::<SnapshotName>().is_ok();
        if entry.file_name().to_str().is_some_and(is_name) {
            records.push(Record::read(&entry.path())?);
        }
    }
    records.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(records)
}

/// Whether there was one. It has no name any more when its files begin to go.
fn delete(path: &Path, deleting: &Path) -> io::Result<bool> {
    remove(deleting)?;
    match fs::rename(path, deleting) {
        Ok(()) => remove(deleting).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::store::testing::open;

    #[tokio::test(flavor = "multi_thread")]
    async fn what_was_not_finished_is_cleared_away() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("snapshots");
        let left = || [MAKING, DELETING].map(|left| folder.join(left).exists());
        for name in [MAKING, DELETING] {
            fs::create_dir_all(folder.join(name).join(DATA)).unwrap();
        }
        let engine = open(root.path(), &[]);
        let snapshots = Snapshots::new(root.path(), engine, None);
        assert_eq!(left(), [false, false]);
        snapshots.create(Some("monday".parse().unwrap())).await.unwrap();
        assert!(folder.join("monday").join(DATA).exists());
        assert_eq!(left(), [false, false]);
    }

    fn monday() -> SnapshotName {
        "monday".parse().unwrap()
    }

    fn id(text: &str) -> BackupId {
        text.parse().unwrap()
    }

    #[tokio::test]
    async fn only_a_prepared_snapshot_gets_a_backup_id() {
        let root = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::new(root.path(), open(root.path(), &[]), None);
        let is_unprepared = |made| matches!(made, Err(SnapshotError::NotPrepared(_)));
        assert!(is_unprepared(snapshots.create_prepared(monday(), id("a")).await));
        snapshots.prepare(monday(), id("b"));
        assert!(is_unprepared(snapshots.create_prepared(monday(), id("a")).await));
        snapshots.prepare(monday(), id("a"));
        tokio::time::pause();
        tokio::time::advance(PREPARED_FOR).await;
        tokio::time::resume();
        assert!(is_unprepared(snapshots.create_prepared(monday(), id("a")).await));
        assert_eq!(snapshots.list().await.unwrap(), []);

        snapshots.prepare(monday(), id("a"));
        let record = snapshots.create_prepared(monday(), id("a")).await.unwrap();
        assert_eq!(record.backup_id.as_deref(), Some("a"));
        assert_eq!(snapshots.list().await.unwrap(), [record]);
    }

    #[tokio::test]
    async fn hints_are_not_deleted_until_the_snapshot_is_made_or_the_preparation_expires() {
        let root = tempfile::tempdir().unwrap();
        let engine = open(root.path(), &[]);
        let hints = engine.hints(u64::MAX);
        let snapshots = Snapshots::new(root.path(), engine, None);
        let remove = || hints.remove(common::cluster::NodeId(1), Vec::new());

        snapshots.prepare(monday(), id("a"));
        tokio::time::pause();
        let prepared_at = tokio::time::Instant::now();
        remove().await.unwrap();
        assert!(prepared_at.elapsed() >= PREPARED_FOR / 2);

        snapshots.prepare(monday(), id("a"));
        let prepared_at = tokio::time::Instant::now();
        snapshots.create_prepared(monday(), id("a")).await.unwrap();
        remove().await.unwrap();
        assert!(prepared_at.elapsed() < PREPARED_FOR / 2);
    }
}
