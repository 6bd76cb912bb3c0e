//! Restores a node's data directory from a snapshot.

use super::{
    DATA_DIR, MANIFEST_FILE, META_DIR, RESTORED_ERASURES_DIR, RestoreRecord, STORE_NAME_FILE, SnapshotManifest,
};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use vtstorage_engine::store::UnusedStore;
use vtstorage_engine::store::mark_restored;
use vtstorage_raft::disk::RocksDisk;
use vtstorage_raft::{BackupIdentity, enter_restored_cluster};

/// Staging directory of an unfinished restore.
const RESTORING_DIR: &str = "restoring";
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
}

impl StagedRestore {
    /// Returns `None` if the node already has data. Must be called before anything in `path` is opened.
    pub(crate) fn begin(path: &Path, mode: RestoreMode) -> io::Result<Option<Self>> {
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
        let path = path.to_owned();
        Ok(Some(Self { path, mode }))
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
            mark_restored(&restoring)?;
            record.write(&restoring)?;
            move_into_place(&restoring, &self.path)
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
            record.write(&restoring)?;
            move_into_place(&restoring, &self.path)
        };
        tokio::task::spawn_blocking(commit).await?
    }
}

/// Atomically copies the snapshot in `from` into `path`, the `--storageDataPath` of a node that has no data yet. If the
/// node has data, only logs that. Must be called before anything in `path` is opened.
///
/// # Errors
/// Fails if the snapshot cannot be read or copied, or if it comes from another kind of node.
pub(crate) async fn restore(path: &Path, from: &Path, mode: RestoreMode) -> io::Result<()> {
    let Some(staged) = StagedRestore::begin(path, mode)? else {
        return Ok(());
    };
    let manifest = SnapshotManifest::read(from).map_err(|error| no_snapshot_error(from, &error))?;
    let source = from.to_owned();
    let target = staged.staging_dir(&manifest).await?;
    tokio::task::spawn_blocking(move || copy_snapshot(&source, &target)).await??;
    let record = RestoreRecord {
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

/// Deletes the store of a node that has no cluster metadata. It is moved first, so that a crash leaves no partial store.
pub(crate) fn discard_unused_store(path: &Path, store: UnusedStore) -> io::Result<()> {
    let restoring = reset_staging_dir(path)?;
    store.move_to(&restoring.join(DATA_DIR)).map_err(io::Error::other)?;
    File::open(path)?.sync_all()?;
    fs::remove_dir_all(restoring)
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
    // A restored store never takes the name of the directory's previous store.
    let store_name = path.join(STORE_NAME_FILE);
    if store_name.try_exists()? {
        fs::remove_file(store_name)?;
    }
    fs::create_dir_all(&restoring)?;
    Ok(restoring)
}

fn error_with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Explains why there is nothing to restore, and suggests snapshots found inside the directory.
fn no_snapshot_error(from: &Path, error: &io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::NotFound || !from.is_dir() {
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
            "a snapshot directory contains the file {MANIFEST_FILE}. For a backup from `vtctl backup create`, use \
             file:///FOLDER/NAME"
        )
    } else {
        format!("did you mean {}?", candidates.join(" or "))
    };
    io::Error::new(
        error.kind(),
        format!("--storage.restoreFrom: {} holds no snapshot; {hint}", from.display()),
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
        assert!(error.contains("from"), "{error}");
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
