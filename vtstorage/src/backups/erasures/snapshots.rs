//! Writes erasure requests into the snapshots of this node, so that a restore of them applies the requests.

use super::directory::ErasureDirectory;
use super::export::missing_objects;
use super::objects::{ErasureObject, ErasureObjectKind};
use crate::backups::error::BackupError;
use crate::backups::service::BackupService;
use crate::job::{BackgroundJob, JobRunner};
use bytes::Bytes;
use common_base::backoff::Backoff;
use common_cluster::{ErasureRegistry, ErasureRequest};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// An object that a snapshot needs and does not have.
pub(super) struct MissingObject {
    pub(super) snapshot: PathBuf,
    pub(super) object: ErasureObject,
    request: ErasureRequest,
}

impl BackupService {
    /// Runs until the future is dropped.
    pub(in crate::backups) async fn maintain_snapshots(&self) {
        let job = SnapshotErasureJob { service: self };
        JobRunner::watching(self.metadata.states()).run(job).await;
    }

    pub(super) async fn missing_from_snapshots(&self, registry: &ErasureRegistry) -> io::Result<Vec<MissingObject>> {
        let mut missing = Vec::new();
        if registry.is_empty() {
            return Ok(missing);
        }
        for (path, snapshot) in self.snapshots.list_directories().await? {
            let listing = ErasureDirectory::within(&path).list().await?;
            for (object, request) in missing_objects(registry, &listing, None) {
                if !snapshot.finished_erasures.contains(&object.id) {
                    missing.push(MissingObject {
                        snapshot: path.clone(),
                        object,
                        request: request.clone(),
                    });
                }
            }
        }
        Ok(missing)
    }

    /// Stops restores of this node's snapshots from applying a request.
    pub(super) async fn revoke_in_snapshots(&self, request: &ErasureRequest) -> io::Result<()> {
        let marker = ErasureObject::anonymous(request, ErasureObjectKind::Revoked);
        let _guard = self.snapshots.lock_changes().await;
        for (path, _) in self.snapshots.list_directories().await? {
            ErasureDirectory::within(&path).write(&marker, Bytes::new()).await?;
        }
        Ok(())
    }
}

struct SnapshotErasureJob<'s> {
    service: &'s BackupService,
}

impl BackgroundJob for SnapshotErasureJob<'_> {
    const NAME: &'static str = "snapshot_erasures";
    const INTERVAL: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = BackupError;

    async fn step(&mut self) -> Result<(), BackupError> {
        let service = self.service;
        let Some(state) = service.metadata.state() else {
            return Ok(());
        };
        // Otherwise a write could create the directory of a deleted snapshot again.
        let _guard = service.snapshots.lock_changes().await;
        // A failed snapshot does not block the others.
        let mut outcome = Ok(());
        for missing in service.missing_from_snapshots(&state.erasures).await? {
            if let Some(content) = service.object_content(&missing.object, &missing.request).await? {
                let directory = ErasureDirectory::within(&missing.snapshot);
                outcome = outcome.and(directory.write(&missing.object, content).await);
            }
        }
        Ok(outcome?)
    }
}
