//! Uploads one node's snapshot. A chunk is skipped if the node's previous backup, or an interrupted one, has already
//! stored the same content. A table file that the previous backup has is not even read, because it never changes.

use super::error::BackupError;
use super::format::{BackedUpFile, CHUNK_BYTES, FileChunk, NodeManifest, OBJECTS_FOLDER, ObjectName, SnapshotFilePath};
use super::location::{BackupLocation, StoredBackup};
use super::service::BackupService;
use super::tasks::TaskProgress;
use super::{CONCURRENT_CHUNKS, blocking};
use crate::snapshots::{DATA_DIR, META_DIR, SnapshotError, SnapshotManifest, SnapshotName};
use bytes::Bytes;
use common_model::erasure::sha256;
use common_model::time::UnixNanos;
use common_server::api::backups::{BACKUP_SNAPSHOT_PREFIX, BackupUploadResult};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Stands in for the id and the address of a standalone node.
const STANDALONE_NODE: &str = "vtsingle";

/// A backup's snapshot that is this old and is not being uploaded has been left behind by a crash.
const SNAPSHOT_GRACE_PERIOD: Duration = Duration::from_secs(600);

/// Marks a snapshot as being uploaded until it is dropped.
struct UploadGuard<'s> {
    service: &'s BackupService,
    snapshot: SnapshotName,
}

impl Drop for UploadGuard<'_> {
    fn drop(&mut self) {
        self.service.uploading.lock().remove(&self.snapshot);
    }
}

impl BackupService {
    /// Uploads a snapshot as this node's part of the backup `name`. Deletes the snapshot, whatever the outcome.
    pub(super) async fn upload(
        &self,
        name: &str,
        snapshot: &str,
        progress: &TaskProgress,
    ) -> Result<BackupUploadResult, BackupError> {
        if !snapshot.starts_with(BACKUP_SNAPSHOT_PREFIX) {
            return Err(BackupError::ForeignSnapshot);
        }
        let snapshot: SnapshotName = snapshot.parse().map_err(SnapshotError::from)?;
        if !self.uploading.lock().insert(snapshot.clone()) {
            return Err(BackupError::Conflict(name.to_owned()));
        }
        let guard = UploadGuard {
            service: self,
            snapshot,
        };
        let uploaded = self.upload_snapshot(name, &guard.snapshot, progress).await;
        if let Err(error) = self.snapshots.delete(guard.snapshot.clone()).await {
            tracing::warn!(%error, "cannot delete the snapshot of a backup yet");
        }
        let manifest = uploaded?.as_str().to_owned();
        Ok(BackupUploadResult { manifest })
    }

    async fn upload_snapshot(
        &self,
        name: &str,
        snapshot: &SnapshotName,
        progress: &TaskProgress,
    ) -> Result<ObjectName, BackupError> {
        let location = self.location()?;
        let state = self.metadata.require_state()?;
        let backup = location.find_in_progress(name, &self.owned_deployment().await?).await?;
        // First, because the view keeps deleted blocks on disk.
        let contents = match self.snapshots.take_view(snapshot) {
            Some(view) => Some(self.count_snapshot(view).await?),
            None => None,
        };
        let directory = self.snapshots.directory(snapshot);
        let listed = directory.clone();
        let (snapshot, files) = blocking(move || Ok((SnapshotManifest::read(&listed)?, list_files(&listed)?))).await?;
        let node = snapshot.node.clone().unwrap_or_else(|| STANDALONE_NODE.to_owned());
        let upload = SnapshotUpload {
            location,
            reusable: ReusableObjects::load(location, &node, &backup).await?,
            directory,
            node,
            backup_id: backup.record.id,
            progress,
            uploaded_bytes: AtomicU64::new(0),
            written: Mutex::default(),
        };
        let files = upload.store_files(files).await?;
        let mut manifest = NodeManifest {
            snapshot,
            addr: STANDALONE_NODE.to_owned(),
            members: Vec::new(),
            uploaded_bytes: upload.uploaded_bytes.load(Ordering::Relaxed),
            files,
            contents,
        };
        if !state.is_standalone() {
            let member = state.member(self.metadata.node_id());
            manifest.addr = member.map_or_else(|| upload.node.clone(), |member| member.addr.clone());
            manifest.members = state.members.keys().map(ToString::to_string).collect();
        }
        let bytes = Bytes::from(serde_json::to_vec(&manifest)?);
        upload.put(&sha256(&bytes), bytes).await
    }

    /// Deletes the snapshots of interrupted backups, which would otherwise hold on to disk space forever.
    pub(super) async fn delete_abandoned_snapshots(&self) -> Result<(), BackupError> {
        let cutoff = UnixNanos::now().saturating_sub(SNAPSHOT_GRACE_PERIOD);
        for snapshot in self.snapshots.list().await? {
            let name: SnapshotName = snapshot.name.parse().map_err(SnapshotError::from)?;
            let is_abandoned = snapshot.name.starts_with(BACKUP_SNAPSHOT_PREFIX)
                && UnixNanos::from_millis(snapshot.made_unix_ms) < cutoff
                && !self.uploading.lock().contains(&name);
            if is_abandoned {
                self.snapshots.delete(name).await?;
            }
        }
        Ok(())
    }
}

/// Returns the files of a snapshot, without their chunks.
fn list_files(directory: &Path) -> io::Result<Vec<BackedUpFile>> {
    let mut files = Vec::new();
    for folder in [DATA_DIR, META_DIR] {
        let entries = match fs::read_dir(directory.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && folder == META_DIR => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let metadata = entry.metadata()?;
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            files.push(BackedUpFile {
                path: SnapshotFilePath::try_from(path).map_err(io::Error::other)?,
                bytes: metadata.len(),
                modified_unix_ns: UnixNanos::from(metadata.modified()?).0,
                chunks: Vec::new(),
            });
        }
    }
    Ok(files)
}

/// The objects that a new backup may reference without uploading them. Each belongs to a backup whose record was read
/// after the new backup began, so garbage collection spares it.
#[derive(Default)]
struct ReusableObjects {
    by_sha256: HashMap<String, FileChunk>,
    /// The files of the previous backup.
    files: BTreeMap<SnapshotFilePath, BackedUpFile>,
}

impl ReusableObjects {
    async fn load(location: &BackupLocation, node: &str, current: &StoredBackup) -> Result<Self, BackupError> {
        let catalog = location.catalog().await?;
        let mut stored = location.list_objects(&format!("{OBJECTS_FOLDER}/{node}")).await?;
        let records = || catalog.backups.iter().map(|backup| &backup.record);
        for damaged in records().flat_map(|record| &record.damaged_objects) {
            stored.remove(damaged);
        }
        let mut reusable = Self::default();
        let incomplete = records().filter(|record| !record.is_committed());
        let incomplete_ids: Vec<&str> = incomplete.map(|record| record.id.as_str()).collect();
        for (object, bytes) in &stored {
            if incomplete_ids.contains(&object.backup_id()) {
                reusable.add(FileChunk {
                    object: object.clone(),
                    bytes: *bytes,
                });
            }
        }
        // A restored deployment has no backup of its own at first, but the same files as its predecessor.
        let candidates = records().flat_map(|record| record.nodes.iter().map(move |part| (record, &part.manifest)));
        let previous = candidates
            .filter(|(_, manifest)| manifest.node() == node)
            .max_by_key(|(record, _)| (record.deployment == current.record.deployment, record.created_unix_ms));
        let Some((record, manifest)) = previous else {
            return Ok(reusable);
        };
        let is_own = record.deployment == current.record.deployment;
        let manifest = match location.read_manifest(manifest).await {
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "the previous backup is damaged: uploading all files");
                return Ok(reusable);
            }
            manifest => manifest?,
        };
        for file in manifest.files {
            let is_stored = |chunk: &&FileChunk| stored.get(&chunk.object) == Some(&chunk.bytes);
            let intact: Vec<FileChunk> = file.chunks.iter().filter(is_stored).cloned().collect();
            // Another store may have a different file of the same name.
            if is_own && intact.len() == file.chunks.len() {
                reusable.files.insert(file.path.clone(), file);
            }
            intact.into_iter().for_each(|chunk| reusable.add(chunk));
        }
        Ok(reusable)
    }

    fn add(&mut self, chunk: FileChunk) {
        self.by_sha256.insert(chunk.object.sha256().to_owned(), chunk);
    }

    /// Returns the stored chunks of a table file that the previous backup has.
    fn unchanged_table(&self, file: &BackedUpFile) -> Option<&[FileChunk]> {
        let previous = self.files.get(&file.path)?;
        let is_unchanged = file.path.as_str().ends_with(".sst")
            && previous.bytes == file.bytes
            && previous.modified_unix_ns == file.modified_unix_ns;
        is_unchanged.then_some(&previous.chunks)
    }
}

/// A byte range of a file that has to be read.
struct PendingChunk {
    file_index: usize,
    path: PathBuf,
    offset: u64,
    bytes: u64,
}

impl PendingChunk {
    /// Returns the checksum and the content.
    fn read(&self) -> io::Result<(String, Bytes)> {
        let mut content = vec![0; self.bytes as usize];
        let read = File::open(&self.path).and_then(|file| file.read_exact_at(&mut content, self.offset));
        read.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", self.path.display())))?;
        Ok((sha256(&content), content.into()))
    }
}

struct SnapshotUpload<'u> {
    location: &'u BackupLocation,
    reusable: ReusableObjects,
    directory: PathBuf,
    node: String,
    backup_id: String,
    progress: &'u TaskProgress,
    uploaded_bytes: AtomicU64,
    /// The objects that this upload has written or is writing.
    written: Mutex<BTreeSet<ObjectName>>,
}

impl SnapshotUpload<'_> {
    /// Makes sure that the location has the content of the files, and returns them with their chunks.
    async fn store_files(&self, mut files: Vec<BackedUpFile>) -> Result<Vec<BackedUpFile>, BackupError> {
        let mut pending = Vec::new();
        for (file_index, file) in files.iter_mut().enumerate() {
            if let Some(chunks) = self.reusable.unchanged_table(file) {
                file.chunks = chunks.to_vec();
                continue;
            }
            self.progress.add_total(file.bytes);
            pending.extend(
                (0..file.bytes)
                    .step_by(CHUNK_BYTES as usize)
                    .map(|offset| PendingChunk {
                        file_index,
                        path: self.directory.join(file.path.as_str()),
                        offset,
                        bytes: CHUNK_BYTES.min(file.bytes - offset),
                    }),
            );
        }
        let stores = stream::iter(pending).map(|chunk| self.store_chunk(chunk));
        let stored: Vec<(usize, FileChunk)> = stores.buffered(CONCURRENT_CHUNKS).try_collect().await?;
        for (file_index, chunk) in stored {
            files[file_index].chunks.push(chunk);
        }
        Ok(files)
    }

    async fn store_chunk(&self, pending: PendingChunk) -> Result<(usize, FileChunk), BackupError> {
        let PendingChunk { file_index, bytes, .. } = pending;
        let (hash, content) = blocking(move || pending.read()).await?;
        let object = match self.reusable.by_sha256.get(&hash) {
            Some(stored) if stored.bytes == bytes => stored.object.clone(),
            _ => {
                self.uploaded_bytes.fetch_add(bytes, Ordering::Relaxed);
                self.put(&hash, content).await?
            }
        };
        self.progress.add_done(bytes);
        Ok((file_index, FileChunk { object, bytes }))
    }

    async fn put(&self, sha256: &str, content: Bytes) -> Result<ObjectName, BackupError> {
        let object = ObjectName::new(&self.node, &self.backup_id, sha256);
        // Files may have equal chunks. If the first write fails, so does the whole upload.
        let is_new = self.written.lock().insert(object.clone());
        if is_new {
            self.location.bucket.put(object.as_str(), content).await?;
        }
        Ok(object)
    }
}
