//! Applies stored erasure requests after a restore.
//!
//! A restore downloads the requests that its backup lacks. The node applies them to its disk before it serves anything,
//! and then submits them like new requests, which covers object storage and nodes that join later.

use super::objects::{ErasureObject, ErasureObjectKind, decode, encode};
use crate::backups::blocking;
use crate::backups::error::BackupError;
use crate::backups::format::BackupRecord;
use crate::backups::location::BackupLocation;
use crate::backups::service::BackupService;
use crate::job::{BackgroundJob, JobRunner};
use crate::snapshots::{RESTORED_ERASURES_DIR, RestoredErasures};
use bytes::Bytes;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ErasureChange, ErasureId, ErasureRequest};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use vtstorage_disk::directory::{create_synced_directory, sync_directory};
use vtstorage_engine::store::Engine;

impl BackupLocation {
    /// Durably writes the objects that a restore of `backup` applies into a new directory, unless there are none.
    pub(in crate::backups) async fn download_erasures(
        &self,
        backup: &BackupRecord,
        directory: &Path,
        skip_damaged: bool,
    ) -> Result<RestoredErasures, BackupError> {
        let listing = self.list_erasures().await?;
        let applicable = self.erasures_for(&backup.deployment, &listing).await?;
        let mut restored = RestoredErasures::default();
        for object in applicable.requests(|object| object.may_be_missing_from(backup)) {
            let (request, list) = match self.read_erasure(&object).await {
                Err(error) if skip_damaged && error.is_damage() => {
                    restored.unapplied.insert(object.id, format!("{object} (damaged)"));
                    continue;
                }
                read => read?,
            };
            write_restored(directory, &object, encode(&request, &list)?).await?;
            restored.applied.insert(object.id);
            // The name shows the author, in case a test has taken over by mistake.
            tracing::info!(%object, spans = request.spans, "the restore applies an erasure request");
        }
        for object in &applicable.0 {
            if object.kind == ErasureObjectKind::Withdrawn {
                write_restored(directory, object, Bytes::new()).await?;
            }
        }
        // Only the operator knows whether another deployment was a restore test or a replacement.
        for object in listing.requests(|object| object.may_be_missing_from(backup)) {
            if !restored.applied.contains(&object.id) {
                restored
                    .unapplied
                    .entry(object.id)
                    .or_insert_with(|| object.to_string());
            }
        }
        for object in restored.unapplied.values() {
            tracing::warn!(
                %object,
                "an erasure request is not applied: it is damaged, or its deployment has not taken over this backup"
            );
        }
        Ok(restored)
    }
}

async fn write_restored(directory: &Path, object: &ErasureObject, content: Bytes) -> io::Result<()> {
    let path = directory.join(object.file_name());
    let directory = directory.to_owned();
    blocking(move || {
        create_synced_directory(&directory)?;
        let mut file = File::create(path)?;
        file.write_all(&content)?;
        file.sync_all()?;
        sync_directory(&directory)
    })
    .await
}

/// Returns the downloaded objects of one kind that have not been processed, oldest first.
async fn restored_files(path: &Path, kind: ErasureObjectKind) -> io::Result<Vec<(PathBuf, ErasureId)>> {
    let directory = path.join(RESTORED_ERASURES_DIR);
    let mut files: Vec<PathBuf> = blocking(move || match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    })
    .await?;
    files.sort();
    let with_id = |file: PathBuf| {
        let object = ErasureObject::from_file_name(file.file_name()?.to_str()?)?;
        (object.kind == kind).then_some((file, object.id))
    };
    Ok(files.into_iter().filter_map(with_id).collect())
}

/// Reads a restored request, and makes sure that the store has its list.
async fn load_restored(file: &Path, engine: &Engine) -> Result<ErasureRequest, BackupError> {
    let path = file.to_owned();
    let object = blocking(move || fs::read(path)).await?;
    let (request, list) = decode(&file.display().to_string(), &object.into())?;
    if engine.erasure_step(request.id).is_none() {
        engine.store_erasure_list(request.id, list).await?;
    }
    Ok(request)
}

/// Hides the data on this node's disk that was erased after its backup was taken. Must be called before the node serves
/// requests or runs erasure passes. `path` is its `--storageDataPath`.
///
/// # Errors
/// Fails if the disk fails.
pub async fn hide_restored_erasures(path: &Path, engine: &Engine) -> io::Result<()> {
    let mut requests = Vec::new();
    for (file, _) in restored_files(path, ErasureObjectKind::Request).await? {
        requests.push(load_restored(&file, engine).await.map_err(io::Error::other)?);
    }
    if requests.is_empty() {
        return Ok(());
    }
    tracing::warn!(
        requests = requests.len(),
        "applying the erasure requests from the backup location. They list only ids, so run their filters again"
    );
    engine.hide_erased(requests).await.map_err(io::Error::other)
}

impl BackupService {
    /// Submits the requests that came with a restored backup. Returns at once if there are none.
    pub(in crate::backups) async fn submit_restored_erasures(&self) {
        if self.path.join(RESTORED_ERASURES_DIR).exists() {
            let job = RestoredErasureJob { service: self };
            JobRunner::watching(self.metadata.states()).run(job).await;
        }
    }

    pub(super) async fn commit_erasure(&self, change: ErasureChange) -> Result<(), BackupError> {
        Ok(self.metadata.commit(ClusterCommand::Erase(change)).await?)
    }

    /// Withdraws the requests that the original had withdrawn, as soon as they are complete here. Otherwise the restored
    /// requests could exceed `--erase.maxEntries`, which would block new ones.
    async fn repeat_withdrawals(&self, has_submitted_all: bool) -> Result<(), BackupError> {
        let markers = restored_files(&self.path, ErasureObjectKind::Withdrawn).await?;
        if markers.is_empty() {
            return Ok(());
        }
        let state = self.metadata.newest_state().await?;
        for (file, id) in markers {
            match state.erasures.get(id) {
                None if !has_submitted_all => continue,
                Some(erasure) if erasure.is_active() => {
                    let is_complete = state.members.keys().all(|node| erasure.done_by.contains(node))
                        && self.engine.cold_partitions().folders_out_of_reach(erasure).is_empty();
                    if !is_complete {
                        continue;
                    }
                    self.commit_erasure(ErasureChange::Withdraw(id)).await?;
                }
                _ => {}
            }
            blocking(move || fs::remove_file(file)).await?;
        }
        Ok(())
    }
}

struct RestoredErasureJob<'s> {
    service: &'s BackupService,
}

impl BackgroundJob for RestoredErasureJob<'_> {
    const NAME: &'static str = "restored_erasures";
    const INTERVAL: Duration = Duration::from_secs(60);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(5));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = BackupError;

    async fn step(&mut self) -> Result<(), BackupError> {
        let service = self.service;
        let requests = restored_files(&service.path, ErasureObjectKind::Request).await?;
        // Withdrawals come first, because a registry that is full of active requests rejects further ones.
        service.repeat_withdrawals(requests.is_empty()).await?;
        for (file, _) in requests {
            let request = load_restored(&file, &service.engine).await?;
            // This has no effect if the backup has the request, or another node has submitted it.
            service.commit_erasure(ErasureChange::Submit(request.into())).await?;
            blocking(move || fs::remove_file(file)).await?;
        }
        Ok(())
    }
}
