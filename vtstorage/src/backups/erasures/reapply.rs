//! Applies stored erasure requests after a restore.
//!
//! A restore collects the requests that its backup or snapshot lacks. The node applies them to its disk before it serves
//! anything, and then submits them like new requests, which covers object storage and nodes that join later.

use super::directory::ErasureDirectory;
use super::objects::{ErasureObject, ErasureObjectKind};
use crate::backups::error::BackupError;
use crate::backups::service::BackupService;
use crate::job::{BackgroundJob, JobRunner};
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ErasureChange, ErasureRequest};
use std::io;
use std::path::Path;
use std::time::Duration;
use vtstorage_engine::store::Engine;

/// Returns the collected objects of one kind that have not been processed, oldest first.
async fn restored_objects(directory: &ErasureDirectory, kind: ErasureObjectKind) -> io::Result<Vec<ErasureObject>> {
    let objects = directory.list().await?.0.into_iter();
    Ok(objects.filter(|object| object.kind == kind).collect())
}

/// Reads a restored request, and makes sure that the store has its list.
async fn load_restored(
    directory: &ErasureDirectory,
    object: &ErasureObject,
    engine: &Engine,
) -> Result<ErasureRequest, BackupError> {
    let (request, list) = directory.read(object).await?;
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
    let directory = ErasureDirectory::within(path);
    for object in restored_objects(&directory, ErasureObjectKind::Request).await? {
        let request = load_restored(&directory, &object, engine).await;
        requests.push(request.map_err(io::Error::other)?);
    }
    if requests.is_empty() {
        return Ok(());
    }
    tracing::warn!(
        requests = requests.len(),
        "applying the erasure requests that the restored data lacks. They list only ids, so run their filters again"
    );
    engine.hide_erased(requests).await.map_err(io::Error::other)
}

impl BackupService {
    /// Submits the requests that came with a restored backup. Returns at once if there are none.
    pub(in crate::backups) async fn submit_restored_erasures(&self) {
        if ErasureDirectory::within(&self.path).0.exists() {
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
        let directory = ErasureDirectory::within(&self.path);
        let markers = restored_objects(&directory, ErasureObjectKind::Withdrawn).await?;
        if markers.is_empty() {
            return Ok(());
        }
        let state = self.metadata.newest_state().await?;
        for marker in markers {
            match state.erasures.get(marker.id) {
                None if !has_submitted_all => continue,
                Some(erasure) if erasure.is_active() => {
                    let is_complete = state.members.keys().all(|node| erasure.done_by.contains(node))
                        && self.engine.cold_partitions().folders_out_of_reach(erasure).is_empty();
                    if !is_complete {
                        continue;
                    }
                    self.commit_erasure(ErasureChange::Withdraw(marker.id)).await?;
                }
                _ => {}
            }
            directory.remove(&marker).await?;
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
        let directory = ErasureDirectory::within(&service.path);
        let requests = restored_objects(&directory, ErasureObjectKind::Request).await?;
        // Withdrawals come first, because a registry that is full of active requests rejects further ones.
        service.repeat_withdrawals(requests.is_empty()).await?;
        for object in requests {
            let request = load_restored(&directory, &object, &service.engine).await?;
            // This has no effect if the backup has the request, or another node has submitted it.
            service.commit_erasure(ErasureChange::Submit(request.into())).await?;
            directory.remove(&object).await?;
        }
        Ok(())
    }
}
