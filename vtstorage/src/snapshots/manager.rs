//! Creates, lists and deletes the snapshots of a node.

use super::name::{InvalidBackupId, InvalidSnapshotName};
use super::prepared::{PREPARE_TIMEOUT, PreparedBackup};
use super::{
    BackupId, DATA_DIR, META_DIR, SNAPSHOTS_DIR, STORE_NAME_FILE, SnapshotManifest, SnapshotName, finished_erasures,
};
use common_cluster::ClusterState;
use common_model::time::UnixNanos;
use common_server::api::backups::BACKUP_SNAPSHOT_PREFIX;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vtstorage_disk::directory::{create_synced_directory, sync_directory};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{CheckpointContents, Engine};
use vtstorage_raft::disk::RocksDisk;
use vtstorage_raft::{ClusterNode, metadata};

/// Temporary directories of unfinished operations. No snapshot name can start with a dot.
const CREATING_DIR: &str = ".making";
const DELETING_DIR: &str = ".deleting";
/// Maximum number of attempts to create a snapshot while the cluster state keeps changing.
const MAX_CREATE_ATTEMPTS: usize = 5;

/// The reason why a snapshot operation failed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    InvalidName(#[from] InvalidSnapshotName),
    #[error(transparent)]
    BackupId(#[from] InvalidBackupId),
    #[error(
        "snapshot {0} was not prepared with this backup_id in the last {seconds} seconds: call /internal/snapshot/prepare on all \
         members first",
        seconds = PREPARE_TIMEOUT.as_secs()
    )]
    NotPrepared(SnapshotName),
    #[error("snapshot {0} already exists")]
    Exists(SnapshotName),
    #[error("there is no snapshot {0}")]
    NotFound(SnapshotName),
    #[error("the cluster state keeps changing")]
    StateKeepsChanging,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The cluster metadata that a snapshot of a cluster node includes in addition to its data.
#[derive(Clone)]
pub struct ClusterSnapshotSource {
    pub disk: Arc<RocksDisk>,
    pub node: Arc<ClusterNode>,
}

/// The spans and the metadata of a snapshot, in a form that can be read without opening its files.
pub(crate) struct SnapshotView {
    pub(crate) state: Arc<ClusterState>,
    pub(crate) checkpoint: CheckpointContents,
}

/// Manages the snapshots of one node.
pub struct SnapshotManager {
    engine: Arc<Engine>,
    cluster: Option<ClusterSnapshotSource>,
    folder: PathBuf,
    /// Serializes the creation and deletion of snapshots.
    change_lock: tokio::sync::Mutex<()>,
    prepared: Mutex<HashMap<SnapshotName, PreparedBackup>>,
    /// The views of the snapshots that `vtctl backup` is about to upload. Counting their spans may take too long for
    /// the request that creates them.
    views: Mutex<HashMap<SnapshotName, SnapshotView>>,
}

impl SnapshotManager {
    /// Creates the manager and removes the leftovers of operations that a restart interrupted. `path` is the node's
    /// `--storageDataPath`; `cluster` is `None` on a standalone node.
    pub fn new(path: &Path, engine: Arc<Engine>, cluster: Option<ClusterSnapshotSource>) -> Self {
        let folder = path.join(SNAPSHOTS_DIR);
        for leftover in [CREATING_DIR, DELETING_DIR] {
            drop(StagingDirGuard(folder.join(leftover)));
        }
        Self {
            engine,
            cluster,
            folder,
            change_lock: tokio::sync::Mutex::default(),
            prepared: Mutex::default(),
            views: Mutex::default(),
        }
    }

    /// Creates a snapshot of all writes that were acknowledged before the call. Generates a name if none is given.
    ///
    /// # Errors
    /// Fails if a snapshot of this name exists, or if it cannot be created.
    pub async fn create(&self, name: Option<SnapshotName>) -> Result<SnapshotManifest, SnapshotError> {
        let name = name.unwrap_or_else(|| SnapshotName::from_timestamp(UnixNanos::now()));
        self.create_snapshot(name, None).await
    }

    /// Prepares the snapshot for a backup. All members must be prepared before the first one creates its snapshot.
    pub fn prepare(&self, name: SnapshotName, id: BackupId) {
        let mut prepared = self.prepared.lock();
        prepared.retain(|_, backup| !backup.is_expired());
        prepared.insert(name, PreparedBackup::new(id, self.engine.pin_hints()));
    }

    /// Like [`Self::create`], for a backup that was prepared.
    ///
    /// # Errors
    /// Also fails if the backup was not prepared, or if the preparation has expired.
    pub async fn create_prepared(&self, name: SnapshotName, id: BackupId) -> Result<SnapshotManifest, SnapshotError> {
        self.create_snapshot(name, Some(id)).await
    }

    async fn create_snapshot(
        &self,
        name: SnapshotName,
        id: Option<BackupId>,
    ) -> Result<SnapshotManifest, SnapshotError> {
        // Hint delivery resumes when this is dropped, whatever the outcome.
        let prepared = self.prepared.lock().remove(&name);
        let _guard = self.change_lock.lock().await;
        let path = self.directory(&name);
        let staging_guard = StagingDirGuard(self.folder.join(CREATING_DIR));
        let staging_dir = staging_guard.0.clone();
        for _ in 0..MAX_CREATE_ATTEMPTS {
            let staging = staging_dir.clone();
            let target = path.clone();
            if blocking(move || prepare_staging_dir(&staging, &target)).await? {
                return Err(SnapshotError::Exists(name));
            }
            let mut manifest = self.new_manifest(&name);
            let state = match &self.cluster {
                Some(cluster) => cluster.node.state(),
                None => Some(self.engine.standalone_state()),
            };
            if let Some(state) = &state {
                manifest.deployment = self.deployment(state).await?;
                manifest.finished_erasures = finished_erasures(state);
            }
            let checkpoint = self.engine.checkpoint(staging_dir.join(DATA_DIR)).await?;
            let version = self.checkpoint_metadata(&staging_dir).await?;
            if let Some(id) = &id {
                // After the checkpoint: the pin must have lasted until then.
                if !prepared.as_ref().is_some_and(|prepared| prepared.covers(id)) {
                    return Err(SnapshotError::NotPrepared(name));
                }
                manifest.backup_id = Some(id.to_string());
            }
            // Data from one placement is inconsistent with metadata from another.
            if version == manifest.version {
                let written = manifest.clone();
                blocking(move || commit_snapshot(&written, &staging_dir, &path)).await?;
                tracing::info!(%name, backup_id = manifest.backup_id, "created a snapshot");
                if let Some(state) = state.filter(|_| name.as_str().starts_with(BACKUP_SNAPSHOT_PREFIX)) {
                    self.views.lock().insert(name, SnapshotView { state, checkpoint });
                }
                return Ok(manifest);
            }
        }
        Err(SnapshotError::StateKeepsChanging)
    }

    /// Returns the id of this deployment in its backup location, if it has one.
    async fn deployment(&self, state: &ClusterState) -> io::Result<Option<String>> {
        let store = if state.is_standalone() {
            let file = self.folder.with_file_name(STORE_NAME_FILE);
            match blocking(move || fs::read_to_string(file)).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
                name => name?,
            }
        } else {
            state.cluster.to_string()
        };
        Ok((!store.is_empty()).then(|| state.backup_owner.for_store(&store).deployment))
    }

    /// No snapshot is created or deleted until the guard is dropped.
    pub(crate) async fn lock_changes(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.change_lock.lock().await
    }

    /// Hard-links the metadata into a directory, after the data. Returns the version of the cluster state in that
    /// copy, which may be durable shortly before the node exposes it.
    async fn checkpoint_metadata(&self, target: &Path) -> Result<Option<u64>, SnapshotError> {
        let Some(cluster) = &self.cluster else {
            return Ok(None);
        };
        let disk = cluster.disk.clone();
        let meta = target.join(META_DIR);
        let version = blocking(move || {
            disk.checkpoint(&meta)?;
            metadata::state_version(&meta)
        });
        Ok(version.await?)
    }

    /// Returns the view of a backup's snapshot once. A restart loses it.
    pub(crate) fn take_view(&self, name: &SnapshotName) -> Option<SnapshotView> {
        self.views.lock().remove(name)
    }

    /// Returns the directory of a snapshot, which may not exist.
    pub(crate) fn directory(&self, name: &SnapshotName) -> PathBuf {
        self.folder.join(name.as_str())
    }

    /// Returns all snapshots, sorted by name.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub async fn list(&self) -> Result<Vec<SnapshotManifest>, SnapshotError> {
        let snapshots = self.list_directories().await?;
        Ok(snapshots.into_iter().map(|(_, manifest)| manifest).collect())
    }

    /// Like [`Self::list`], with the directory of each snapshot, which an operator may have renamed.
    pub(crate) async fn list_directories(&self) -> io::Result<Vec<(PathBuf, SnapshotManifest)>> {
        let folder = self.folder.clone();
        blocking(move || read_manifests(&folder)).await
    }

    /// Deletes a snapshot, which frees the space that only it still uses.
    ///
    /// # Errors
    /// Fails if there is no snapshot of this name, or if it cannot be deleted.
    pub async fn delete(&self, name: SnapshotName) -> Result<(), SnapshotError> {
        let _guard = self.change_lock.lock().await;
        let path = self.directory(&name);
        drop(self.take_view(&name));
        let deleting = self.folder.join(DELETING_DIR);
        if !blocking(move || delete_snapshot_dir(&path, &deleting)).await? {
            return Err(SnapshotError::NotFound(name));
        }
        tracing::info!(%name, "deleted a snapshot");
        Ok(())
    }

    fn new_manifest(&self, name: &SnapshotName) -> SnapshotManifest {
        let mut manifest = SnapshotManifest::new(name, UnixNanos::now().0 / 1_000_000);
        let Some(ClusterSnapshotSource { node, .. }) = &self.cluster else {
            return manifest;
        };
        manifest.cluster = node.cluster().map(|id| id.to_string());
        manifest.node = Some(node.id().to_string());
        if let Some(state) = node.state() {
            manifest.version = Some(state.version);
            manifest.members = Some(state.members.keys().map(ToString::to_string).collect());
        }
        manifest
    }
}

/// Removes an incomplete or half-deleted snapshot directory when dropped, unless it was renamed first. Such a directory
/// would keep unneeded files on disk without appearing in any listing.
struct StagingDirGuard(PathBuf);

impl Drop for StagingDirGuard {
    fn drop(&mut self) {
        if let Err(error) = remove_dir_if_exists(&self.0) {
            let path = self.0.display();
            tracing::warn!(%error, %path, "the remains of an incomplete snapshot use disk space: delete them");
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::from)?
}

/// Creates an empty staging directory. Returns true, and does nothing, if the target `path` already exists.
fn prepare_staging_dir(staging_dir: &Path, path: &Path) -> io::Result<bool> {
    if path.try_exists()? {
        return Ok(true);
    }
    remove_dir_if_exists(staging_dir)?;
    create_synced_directory(staging_dir).map(|()| false)
}

/// Writes the manifest durably, then renames the snapshot to its final name.
fn commit_snapshot(manifest: &SnapshotManifest, staging_dir: &Path, path: &Path) -> io::Result<()> {
    manifest.write(staging_dir)?;
    fs::rename(staging_dir, path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

fn read_manifests(folder: &Path) -> io::Result<Vec<(PathBuf, SnapshotManifest)>> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut manifests = Vec::new();
    for entry in entries {
        let entry = entry?;
        let is_name = |name: &str| name.parse::<SnapshotName>().is_ok();
        if entry.file_name().to_str().is_some_and(is_name) {
            manifests.push((entry.path(), SnapshotManifest::read(&entry.path())?));
        }
    }
    manifests.sort_by(|(_, a), (_, b)| a.name.cmp(&b.name));
    Ok(manifests)
}

/// Deletes a snapshot and returns true if it existed. It is renamed before its files are removed.
fn delete_snapshot_dir(path: &Path, deleting: &Path) -> io::Result<bool> {
    remove_dir_if_exists(deleting)?;
    match fs::rename(path, deleting) {
        Ok(()) => {
            // Otherwise a power failure could bring back the snapshot, or a part of it.
            path.parent().map_or(Ok(()), sync_directory)?;
            remove_dir_if_exists(deleting).map(|()| true)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn remove_dir_if_exists(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtstorage_engine::store::testing::open;

    #[tokio::test(flavor = "multi_thread")]
    async fn leftover_temporary_directories_are_removed() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("snapshots");
        let leftovers = || [CREATING_DIR, DELETING_DIR].map(|leftovers| folder.join(leftovers).exists());
        for name in [CREATING_DIR, DELETING_DIR] {
            fs::create_dir_all(folder.join(name).join(DATA_DIR)).unwrap();
        }
        let engine = open(root.path(), &[]);
        let snapshots = SnapshotManager::new(root.path(), engine, None);
        assert_eq!(leftovers(), [false, false]);
        snapshots.create(Some("monday".parse().unwrap())).await.unwrap();
        assert!(folder.join("monday").join(DATA_DIR).exists());
        assert_eq!(leftovers(), [false, false]);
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
        let snapshots = SnapshotManager::new(root.path(), open(root.path(), &[]), None);
        let is_unprepared = |result| matches!(result, Err(SnapshotError::NotPrepared(_)));
        assert!(is_unprepared(snapshots.create_prepared(monday(), id("a")).await));
        snapshots.prepare(monday(), id("b"));
        assert!(is_unprepared(snapshots.create_prepared(monday(), id("a")).await));
        snapshots.prepare(monday(), id("a"));
        tokio::time::pause();
        tokio::time::advance(PREPARE_TIMEOUT).await;
        tokio::time::resume();
        assert!(is_unprepared(snapshots.create_prepared(monday(), id("a")).await));
        assert_eq!(snapshots.list().await.unwrap(), []);

        snapshots.prepare(monday(), id("a"));
        let manifest = snapshots.create_prepared(monday(), id("a")).await.unwrap();
        assert_eq!(manifest.backup_id.as_deref(), Some("a"));
        assert_eq!(snapshots.list().await.unwrap(), [manifest]);
    }

    #[tokio::test]
    async fn hints_are_not_deleted_until_the_snapshot_is_made_or_the_preparation_expires() {
        let root = tempfile::tempdir().unwrap();
        let engine = open(root.path(), &[]);
        let hints = engine.hints(u64::MAX);
        let snapshots = SnapshotManager::new(root.path(), engine, None);
        let remove = || hints.remove(common_cluster::NodeId(1), Vec::new());

        snapshots.prepare(monday(), id("a"));
        tokio::time::pause();
        let prepared_at = tokio::time::Instant::now();
        remove().await.unwrap();
        assert!(prepared_at.elapsed() >= PREPARE_TIMEOUT / 2);

        snapshots.prepare(monday(), id("a"));
        let prepared_at = tokio::time::Instant::now();
        snapshots.create_prepared(monday(), id("a")).await.unwrap();
        remove().await.unwrap();
        assert!(prepared_at.elapsed() < PREPARE_TIMEOUT / 2);
    }
}
