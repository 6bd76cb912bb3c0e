//! Restores a node's data directory from a snapshot.

use super::{
    DATA_DIR, MANIFEST_FILE, META_DIR, RESTORED_ERASURES_DIR, RestoreRecord, RestoredErasures, STORE_NAME_FILE,
    SnapshotManifest,
};
use common_server::checkpoint_file::CheckpointFile;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use vtstorage_disk::directory::create_synced_directory;
use vtstorage_engine::store::{UnusedStore, lock_directory, mark_restored};
use vtstorage_raft::disk::RocksDisk;
use vtstorage_raft::{BackupIdentity, enter_restored_cluster};

/// Staging directory of an unfinished restore.
const RESTORING_DIR: &str = "restoring";
/// The name of a replaced store inside the staging directory, with which it is deleted.
const REPLACED_DIR: &str = "replaced";
/// Maximum number of snapshots suggested in the error message when the given directory is not a snapshot.
const MAX_SUGGESTED_SNAPSHOTS: usize = 3;

/// The kind of node that is restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// A standalone node.
    Standalone,
    /// A cluster node. All nodes of a backup keep their node ids and form a cluster with a new cluster id.
    ClusterMember,
}

/// A restore in progress. Its files are collected in a staging directory, and moved into place at the end.
pub(crate) struct StagedRestore {
    /// The node's `--storageDataPath`.
    path: PathBuf,
    mode: RestoreMode,
    replaces_unused_store: bool,
    /// Without it, a second process could reset the staging directory, or write to the store that is being replaced.
    _lock: File,
}

impl StagedRestore {
    /// Returns `None` if the node already has data. Must be called before anything in `path` is opened.
    pub(crate) fn begin(path: &Path, mode: RestoreMode) -> io::Result<Option<Self>> {
        create_synced_directory(path)?;
        // Locked first, so that no store appears after the check. A node with data reports a failure when it opens it.
        let lock = lock_directory(path);
        if path.join(DATA_DIR).try_exists()? {
            tracing::info!(path = %path.display(), "skipping the restore: the data directory already contains data");
            return Ok(None);
        }
        let meta = path.join(META_DIR);
        // After an interrupted restore, the metadata may already have been moved into place.
        if meta.try_exists()? && !path.join(RESTORING_DIR).try_exists()? {
            return Err(io::Error::other(format!(
                "cannot restore: {} exists, but there is no span data",
                meta.display()
            )));
        }
        Ok(Some(Self {
            path: path.to_owned(),
            mode,
            replaces_unused_store: false,
            _lock: lock.map_err(io::Error::other)?,
        }))
    }

    /// Begins a restore that deletes `store` if it succeeds. The node must have no cluster metadata.
    pub(crate) fn replacing(store: UnusedStore, path: &Path, mode: RestoreMode) -> Self {
        Self {
            path: path.to_owned(),
            mode,
            replaces_unused_store: true,
            _lock: store.into_lock(),
        }
    }

    /// Returns the empty directory into which the caller writes the files of the snapshot.
    pub(crate) async fn staging_dir(&self, manifest: &SnapshotManifest) -> io::Result<PathBuf> {
        if self.mode == RestoreMode::Standalone && manifest.cluster.is_some() {
            return Err(io::Error::other(
                "the snapshot comes from a cluster node and contains only part of the cluster's spans",
            ));
        }
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || reset_staging_dir(&path)).await?
    }

    /// Creates a data directory that has only the record.
    pub(crate) async fn finish_empty(self, record: RestoreRecord) -> io::Result<()> {
        let commit = move || {
            let restoring = reset_staging_dir(&self.path)?;
            fs::create_dir(restoring.join(DATA_DIR))?;
            record.write(&restoring)?;
            self.commit(&restoring)
        };
        tokio::task::spawn_blocking(commit).await?
    }

    /// Atomically turns the staged files, which must be durable, into the node's data.
    pub(crate) async fn finish(self, manifest: &SnapshotManifest, record: RestoreRecord) -> io::Result<()> {
        let restoring = self.path.join(RESTORING_DIR);
        if manifest.cluster.is_some() {
            let disk = RocksDisk::open(&restoring.join(META_DIR))?;
            let backup = BackupIdentity {
                name: manifest.name.clone(),
                created_unix_ms: manifest.made_unix_ms,
                id: manifest.backup_id.clone(),
                label: (record.name != manifest.name).then(|| record.name.clone()),
            };
            let (old, _) = enter_restored_cluster(&disk, &backup).await?;
            tracing::info!(%old, %backup, "the restored node belongs to a new cluster, not to that of the backup");
        }
        let commit = move || {
            mark_restored(&restoring)?;
            record.write(&restoring)?;
            self.commit(&restoring)
        };
        tokio::task::spawn_blocking(commit).await?
    }

    /// After a crash, the node has its previous store, the restored one, or none, and then restores again.
    fn commit(&self, restoring: &Path) -> io::Result<()> {
        if self.replaces_unused_store {
            // It records days without spans, so remote write would count all restored spans again, as late ones.
            remove_if_exists(&self.path.join(CheckpointFile::NAME))?;
            fs::rename(self.path.join(DATA_DIR), restoring.join(REPLACED_DIR))?;
        }
        // A restored store never takes the name of the directory's previous store.
        remove_if_exists(&self.path.join(STORE_NAME_FILE))?;
        File::open(&self.path)?.sync_all()?;
        move_into_place(restoring, &self.path)
    }
}

/// Atomically makes a copy of the snapshot in `from` the node's data. `collect_erasures` writes the requests that the
/// snapshot lacks into the directory that it is given.
///
/// # Errors
/// Fails if the snapshot cannot be read or copied, or if it comes from another kind of node.
pub(crate) async fn restore<F: Future<Output = io::Result<RestoredErasures>>>(
    staged: StagedRestore,
    from: &Path,
    collect_erasures: impl FnOnce(SnapshotManifest, PathBuf) -> F,
) -> io::Result<()> {
    let manifest = SnapshotManifest::read(from).map_err(|error| no_snapshot_error(from, &error))?;
    let source = from.to_owned();
    let target = staged.staging_dir(&manifest).await?;
    let erasures_dir = target.join(RESTORED_ERASURES_DIR);
    tokio::task::spawn_blocking(move || copy_snapshot(&source, &target)).await??;
    let record = RestoreRecord {
        // After the copy, so that requests made meanwhile are included.
        erasures: collect_erasures(manifest.clone(), erasures_dir).await?,
        from: from.display().to_string(),
        name: manifest.name.clone(),
        created_unix_ms: manifest.made_unix_ms,
        snapshot_node: manifest.node.clone(),
        ..RestoreRecord::default()
    };
    staged.finish(&manifest, record).await?;
    tracing::info!(name = manifest.name, from = %from.display(), "restored a snapshot");
    Ok(())
}

/// Removes what an interrupted restore has left, and returns the empty staging directory.
fn reset_staging_dir(path: &Path) -> io::Result<PathBuf> {
    let restoring = path.join(RESTORING_DIR);
    // The staging directory goes last, because it marks the others as leftovers.
    for leftover in [META_DIR, RESTORED_ERASURES_DIR, RESTORING_DIR] {
        let leftover = path.join(leftover);
        if leftover.try_exists()? {
            fs::remove_dir_all(leftover)?;
        }
    }
    fs::create_dir_all(&restoring)?;
    Ok(restoring)
}

fn remove_if_exists(file: &Path) -> io::Result<()> {
    if file.try_exists()? {
        fs::remove_file(file)?;
    }
    Ok(())
}

fn error_with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Explains why there is nothing to restore, and suggests snapshots found inside the directory.
fn no_snapshot_error(from: &Path, error: &io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::NotFound {
        return error_with_path(from, error);
    }
    let entries = fs::read_dir(from).into_iter().flatten().flatten();
    let candidates = entries
        .map(|entry| entry.path())
        .filter(|path| path.join(MANIFEST_FILE).exists());
    let mut candidates: Vec<String> = candidates.map(|path| path.display().to_string()).collect();
    candidates.sort();
    candidates.truncate(MAX_SUGGESTED_SNAPSHOTS);
    let hint = if candidates.is_empty() {
        format!(
            "a value that is not a URL must be a snapshot directory, which contains the file {MANIFEST_FILE}. For a \
             backup from `vtctl backup create`, use its --backup.url followed by its name or `latest`, such as \
             s3://BUCKET/PREFIX/latest or file:///FOLDER/NAME"
        )
    } else {
        format!("did you mean {}?", candidates.join(" or "))
    };
    let problem = if from.is_dir() {
        "holds no snapshot"
    } else {
        "does not exist"
    };
    io::Error::new(
        error.kind(),
        format!("--storage.restoreFrom: {} {problem}; {hint}", from.display()),
    )
}

/// Copies the files instead of linking them, because both directories may be written to later.
fn copy_snapshot(from: &Path, target: &Path) -> io::Result<()> {
    for part in [DATA_DIR, META_DIR] {
        let source = from.join(part);
        if source.try_exists()? {
            copy_dir(&source, &target.join(part)).map_err(|error| error_with_path(&source, &error))?;
        }
    }
    Ok(())
}

fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        fs::copy(entry.path(), &target)?;
        File::open(&target)?.sync_all()?;
    }
    File::open(to)?.sync_all()
}

/// Moves the restored directories into place. The data moves last, so its presence means that the restore is complete.
fn move_into_place(restoring: &Path, path: &Path) -> io::Result<()> {
    for part in [RESTORED_ERASURES_DIR, META_DIR, DATA_DIR] {
        let from = restoring.join(part);
        if from.try_exists()? {
            fs::rename(from, path.join(part))?;
        }
        File::open(path)?.sync_all()?;
    }
    fs::remove_dir_all(restoring)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshots::SnapshotName;

    fn write_snapshot(directory: &Path, cluster: Option<&str>) {
        let name: SnapshotName = "monday".parse().unwrap();
        fs::create_dir_all(directory.join(DATA_DIR)).unwrap();
        fs::write(directory.join("data/CURRENT"), "a").unwrap();
        let mut manifest = SnapshotManifest::new(&name, 1);
        manifest.cluster = cluster.map(str::to_owned);
        manifest.write(directory).unwrap();
    }

    async fn restore(path: &Path, from: &Path, mode: RestoreMode) -> io::Result<()> {
        match StagedRestore::begin(path, mode)? {
            Some(staged) => super::restore(staged, from, async |_, _| Ok(RestoredErasures::default())).await,
            None => Ok(()),
        }
    }

    #[test]
    fn error_for_a_bare_backup_name_shows_the_url_form() {
        let error = no_snapshot_error(Path::new("latest"), &io::Error::from(io::ErrorKind::NotFound)).to_string();
        for expected in ["not a URL", "s3://BUCKET/PREFIX/latest"] {
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_running_restore_keeps_other_processes_out() {
        let root = tempfile::tempdir().unwrap();
        let _first = StagedRestore::begin(root.path(), RestoreMode::Standalone).unwrap();
        let second = StagedRestore::begin(root.path(), RestoreMode::Standalone);
        assert!(second.is_err_and(|error| error.to_string().contains("in use")));
    }

    #[tokio::test]
    async fn interrupted_restore_starts_over() {
        let root = tempfile::tempdir().unwrap();
        let from = root.path().join("from");
        let path = root.path().join("node");
        write_snapshot(&from, None);
        fs::create_dir_all(path.join("restoring/data")).unwrap();
        fs::write(path.join("restoring/data/half"), "b").unwrap();
        restore(&path, &from, RestoreMode::ClusterMember).await.unwrap();
        assert_eq!(fs::read_to_string(path.join("data/CURRENT")).unwrap(), "a");
        assert!(!path.join("data/half").exists() && !path.join(RESTORING_DIR).exists());
    }

    #[tokio::test]
    async fn existing_data_is_not_overwritten() {
        let root = tempfile::tempdir().unwrap();
        let from = root.path().join("from");
        let path = root.path().join("node");
        write_snapshot(&from, None);
        fs::create_dir_all(path.join(DATA_DIR)).unwrap();
        restore(&path, &from, RestoreMode::Standalone).await.unwrap();
        assert!(!path.join("data/CURRENT").exists());
        fs::rename(path.join(DATA_DIR), path.join(META_DIR)).unwrap();
        let error = restore(&path, &from, RestoreMode::ClusterMember)
            .await
            .unwrap_err()
            .to_string();
        assert!(error.ends_with("exists, but there is no span data"), "{error}");
    }

    #[tokio::test]
    async fn non_snapshots_and_partial_cluster_data_are_rejected() {
        let root = tempfile::tempdir().unwrap();
        let from = root.path().join("from");
        let path = root.path().join("node");
        let error = restore(&path, &from, RestoreMode::Standalone)
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("from does not exist") && error.contains("file:///"),
            "{error}"
        );
        write_snapshot(&from, Some("c0ffee"));
        let parent_error = restore(&path, root.path(), RestoreMode::ClusterMember)
            .await
            .unwrap_err()
            .to_string();
        let expected = format!("holds no snapshot; did you mean {}?", from.display());
        assert!(parent_error.ends_with(&expected), "{parent_error}");
        let error = restore(&path, &from, RestoreMode::Standalone)
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains("only part of the cluster's spans"), "{error}");
        assert!(!path.join(DATA_DIR).exists());
    }
}
