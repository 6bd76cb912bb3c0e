//! Determines which folder of which bucket this store owns, using the [`FolderMarker`] next to the folder.
//!
//! If the marker is missing, the flags name another bucket or the bucket has lost it. If it names a job that the store
//! does not know, or a lease that another process renews, this store is a copy of the folder's owner. In all these
//! cases nothing is written to the folder and, most importantly, nothing is deleted.

use super::lease::{LeaseStatus, LeaseVerdict, LeaseWatch};
use super::marker::{FolderMarker, JobId, StoredMarker};
use super::metadata::TieringSnapshot;
use super::read_only::{check_predecessor_exists, folder_exists};
use super::{POLL_INTERVAL, TieringError, TieringService};
use crate::snapshots::STORE_NAME_FILE;
use common_cluster::{ErasureStage, RecoveryChange, TieringChange, TieringFolder, TieringState};
use futures::future::BoxFuture;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use vtstorage_disk::directory::sync_directory;
use vtstorage_object_storage::{BucketStore, WriterIdentity};

/// Intervals between health checks of the bucket: while it is healthy, and otherwise.
const PROBE_INTERVALS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(2));

/// This store's folder, as it was just verified in the bucket.
pub(super) struct OwnedFolder {
    pub(super) snapshot: TieringSnapshot,
    pub(super) name: String,
    pub(super) marker: FolderMarker,
}

impl OwnedFolder {
    pub(super) fn writer(&self, generation: u64) -> WriterIdentity {
        let owner = self.name.clone();
        WriterIdentity { owner, generation }
    }

    /// Returns the id for the next job.
    pub(super) fn next_job(&self) -> JobId {
        JobId {
            generation: self.snapshot.tiering.generation + 1,
            token: rand::random(),
        }
    }
}

/// Reads the name of a standalone store. If it has none, creates one if `create_if_missing` is true, and otherwise
/// returns an empty string.
pub(crate) fn load_store_name(directory: &Path, create_if_missing: bool) -> io::Result<String> {
    let path = directory.join(STORE_NAME_FILE);
    let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let existing = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read.map_err(with_path)?,
    };
    if !existing.is_empty() || !create_if_missing {
        return Ok(existing);
    }
    let name = format!("{:016x}", rand::random::<u64>());
    let mut file = std::fs::File::create(&path).map_err(with_path)?;
    let written = file.write_all(name.as_bytes()).and_then(|()| file.sync_all());
    // The store's objects in the bucket are found by this name.
    written
        .and_then(|()| sync_directory(directory))
        .map(|()| name)
        .map_err(with_path)
}

/// Returns a folder with a new name. Nothing is written yet.
pub(super) fn new_folder(bucket: &BucketStore, snapshot: &TieringSnapshot) -> TieringFolder {
    TieringFolder {
        url: bucket.url().to_owned(),
        name: format!("{}-{:016x}", snapshot.context.today, rand::random::<u64>()),
        store: snapshot.store.clone(),
    }
}

impl TieringService {
    /// Reads the folder's marker first and the latest state second. In this order, the marker can be ahead of the state
    /// only if another store has written it.
    async fn read_marker_and_state(
        &self,
        bucket: &BucketStore,
    ) -> Result<(TieringSnapshot, Option<StoredMarker>), TieringError> {
        let own_folder = self
            .metadata
            .try_snapshot()
            .and_then(|snapshot| snapshot.tiering.folder.clone());
        let stored = match &own_folder {
            Some(own_folder) => FolderMarker::read(bucket, &own_folder.name).await?,
            None => None,
        };
        let snapshot = self.metadata.latest_snapshot().await?;
        if snapshot.tiering.folder != own_folder {
            return Err(TieringError::FolderChanged);
        }
        Ok((snapshot, stored))
    }

    /// Fails unless the folder is at the configured URL and its marker belongs to this store. Does not check the lease.
    pub(super) async fn verify_folder(&self, bucket: &BucketStore) -> Result<OwnedFolder, TieringError> {
        let (snapshot, stored) = self.read_marker_and_state(bucket).await?;
        let own_folder = snapshot.tiering.folder.clone().ok_or(TieringError::NotOwner)?;
        if snapshot.tiering.awaits_takeover {
            check_predecessor_exists(bucket, &snapshot.tiering).await?;
            return Ok(OwnedFolder {
                name: own_folder.name,
                marker: FolderMarker::new(JobId::last(&snapshot.tiering)),
                snapshot,
            });
        }
        let stored = stored.filter(|_| own_folder.url == bucket.url());
        let marker = stored
            .ok_or_else(|| TieringError::no_marker(bucket, &own_folder))?
            .marker;
        if own_folder.store != snapshot.store || !marker.job.is_known_to(&snapshot.tiering) {
            return Err(TieringError::NotOwner);
        }
        let folder = own_folder.name;
        Ok(OwnedFolder {
            snapshot,
            name: folder,
            marker,
        })
    }

    /// Verifies that this node may modify the folder. Must be called before anything is written or deleted.
    pub(super) async fn verify_write_access(&self, bucket: &BucketStore) -> Result<OwnedFolder, TieringError> {
        let own_folder = self.verify_folder(bucket).await?;
        if !own_folder.snapshot.tiering.excluded_members.is_empty() {
            return Err(TieringError::SuspendedAfterForcedRecovery);
        }
        if own_folder.snapshot.tiering.awaits_takeover != bucket.is_read_only() {
            return Err(TieringError::FolderChanged);
        }
        if self.metadata.store.is_leader() && !bucket.is_read_only() && !self.lease.holds(&own_folder.marker) {
            self.lease.set_status(LeaseStatus::NotHeld);
            return Err(TieringError::NotOwner);
        }
        Ok(own_folder)
    }

    /// Runs `work`, which deletes objects, and cancels it as soon as [`Self::verify_write_access`] fails. Its requests
    /// are retried for minutes, and another store may own the folder by then. `work` must be safe to repeat.
    pub(super) async fn run_while_owner(
        &self,
        bucket: &BucketStore,
        work: BoxFuture<'_, Result<(), TieringError>>,
    ) -> Result<(), TieringError> {
        let watch = async {
            loop {
                sleep(self.lease.renewal_interval()).await;
                self.verify_write_access(bucket).await?;
            }
        };
        tokio::select! {
            result = work => result,
            ownership_error = watch => ownership_error,
        }
    }

    /// On the leader, ensures that a folder exists, that this node holds its lease, and that the marker is up to date.
    /// Returns the resulting state, or `None` while waiting for the lease.
    pub(super) async fn ensure_folder(
        &self,
        bucket: &BucketStore,
        watch: &mut Option<LeaseWatch>,
    ) -> Result<Option<TieringSnapshot>, TieringError> {
        let term = self.metadata.store.term();
        let snapshot = self.metadata.latest_snapshot().await?;
        if snapshot.tiering.awaits_takeover {
            return Ok(Some(snapshot));
        }
        // This does not parse the marker, which only its owner may repair.
        if let Some(folder) = &snapshot.tiering.folder
            && folder.store != snapshot.store
            && folder_exists(bucket, &folder.name).await?
        {
            self.leave_folder(bucket, &snapshot, "this deployment was restored from a backup")
                .await?;
            return self.metadata.snapshot().map(Some);
        }
        let (snapshot, stored) = self.read_marker_and_state(bucket).await?;
        if !self.is_coordinator(&snapshot) || self.metadata.store.term() != term {
            return Ok(None);
        }
        match (&snapshot.tiering.folder, stored) {
            (Some(own_folder), None) if !snapshot.tiering.days.is_empty() => {
                return Err(TieringError::no_marker(bucket, own_folder));
            }
            (Some(own_folder), Some(_)) if own_folder.store != snapshot.store => {
                return Err(TieringError::FolderChanged);
            }
            (Some(_), Some(stored)) if !stored.marker.job.is_known_to(&snapshot.tiering) => {
                let reason = "another deployment has taken over the folder, or has written to it since this deployment's disks \
                     were copied";
                self.leave_folder(bucket, &snapshot, reason).await?;
            }
            (Some(own_folder), Some(stored)) => match self.lease.evaluate(&stored.marker, term, watch) {
                LeaseVerdict::Free => self.resume_folder(bucket, own_folder, &stored, &snapshot).await?,
                verdict => {
                    let host = stored.marker.lease.map(|lease| lease.host).unwrap_or_default();
                    if verdict == LeaseVerdict::Undecided {
                        self.lease.set_status(LeaseStatus::Waiting(host));
                        return Ok(None);
                    }
                    let reason =
                        format!("this deployment is a clone of one on {host}, which is running and holds the lease");
                    self.leave_folder(bucket, &snapshot, &reason).await?;
                }
            },
            _ => self.create_folder(bucket, &snapshot).await?,
        }
        self.metadata.snapshot().map(Some)
    }

    /// Continues in a folder whose lease is free or held by this node.
    async fn resume_folder(
        &self,
        bucket: &BucketStore,
        own_folder: &TieringFolder,
        stored: &StoredMarker,
        snapshot: &TieringSnapshot,
    ) -> Result<(), TieringError> {
        let url = bucket.url().to_owned();
        let is_behind = stored.marker.job.generation < snapshot.tiering.generation;
        if own_folder.url != url && is_behind {
            return Err(TieringError::no_marker(bucket, own_folder));
        }
        if self.lease.holds(&stored.marker) {
            self.lease.set_status(LeaseStatus::Held);
        } else {
            self.lease
                .acquire(bucket, &own_folder.name, Some(stored), snapshot)
                .await?;
        }
        if own_folder.url != url {
            tracing::info!(from = own_folder.url, to = url, "the bucket URL has changed");
            let relocated = TieringFolder {
                url,
                ..own_folder.clone()
            };
            self.metadata.commit(TieringChange::SetFolder(relocated)).await?;
        } else if is_behind {
            let job = JobId::last(&snapshot.tiering);
            self.lease.record_job(bucket, &own_folder.name, job).await?;
        }
        Ok(())
    }

    async fn create_folder(&self, bucket: &BucketStore, snapshot: &TieringSnapshot) -> Result<(), TieringError> {
        let folder = new_folder(bucket, snapshot);
        // Write the marker first, so that a bucket that rejects writes is never recorded in the state.
        self.lease.acquire(bucket, &folder.name, None, snapshot).await?;
        self.commit_folder(snapshot, folder.clone(), false).await?;
        tracing::info!(
            url = bucket.url(),
            folder = folder.name,
            "tiered storage uses this folder in the bucket"
        );
        if let Some(warning) = self.own_folder_warning(snapshot) {
            tracing::warn!(folder = folder.name, "{warning}");
        }
        Ok(())
    }

    /// Leaves a folder that belongs to another store, and stops writing to the bucket until a takeover.
    async fn leave_folder(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        reason: &str,
    ) -> Result<(), TieringError> {
        self.lease.set_status(LeaseStatus::NotHeld);
        self.commit_folder(snapshot, new_folder(bucket, snapshot), true).await?;
        tracing::warn!(
            folder = snapshot.tiering.folder.as_ref().map(|former| former.name.as_str()),
            why = reason,
            "this deployment reads its former folder, but writes nothing to the bucket. If the folder's owner is \
             permanently gone, run `vtctl bucket take-over`"
        );
        Ok(())
    }

    async fn commit_folder(
        &self,
        snapshot: &TieringSnapshot,
        folder: TieringFolder,
        awaits_takeover: bool,
    ) -> Result<(), TieringError> {
        let found_on = self.engine.now().latest.day();
        let finished = snapshot
            .erasures
            .0
            .iter()
            .take_while(|erasure| erasure.stage != ErasureStage::Erasing);
        let erased = finished.last().map_or(0, |erasure| erasure.number);
        self.commit_recovery_change(RecoveryChange::NewFolder {
            folder,
            found_on,
            erased,
            awaits_takeover,
        })
        .await
    }

    /// Maintains the lease and checks the bucket's health, even while idle, so that a fault is detected before a
    /// partition is due.
    pub(super) async fn run_health_checks(&self) {
        loop {
            let tiering = self.engine.cold_partitions();
            let was_leader = self.metadata.store.is_leader();
            let outcome = self.check_health(&tiering).await;
            let is_healthy = outcome.is_ok() && tiering.folder.is_some();
            let interval = if is_healthy {
                PROBE_INTERVALS.0
            } else {
                PROBE_INTERVALS.1
            };
            *self.health_error.lock() = outcome.err().map(|error| error.to_string());
            let next_check = Instant::now() + interval.min(self.lease.renewal_interval());
            while Instant::now() < next_check && self.metadata.store.is_leader() == was_leader {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    pub(super) async fn check_health(&self, tiering: &TieringState) -> Result<(), TieringError> {
        let (Some(bucket), Some(own_folder)) = (&self.bucket, &tiering.folder) else {
            return Ok(());
        };
        if tiering.awaits_takeover {
            return check_predecessor_exists(bucket, tiering).await;
        }
        let stored = FolderMarker::read(bucket, &own_folder.name).await?;
        let stored = stored.ok_or_else(|| TieringError::no_marker(bucket, own_folder))?;
        // Queries still work after such a failure. If the lease is lost, the next job reports it.
        if let Err(error) = self.maintain_lease(bucket, &own_folder.name, &stored.marker).await {
            tracing::warn!(why = %error, "cannot renew or release the lease on the folder in the bucket");
        }
        Ok(())
    }

    pub(super) async fn check_marker_exists(&self, tiering: &TieringState) -> Result<(), TieringError> {
        let (Some(bucket), Some(own_folder)) = (&self.bucket, &tiering.folder) else {
            return Ok(());
        };
        if tiering.awaits_takeover {
            return check_predecessor_exists(bucket, tiering).await;
        }
        match FolderMarker::read(bucket, &own_folder.name).await? {
            Some(_) => Ok(()),
            None => Err(TieringError::no_marker(bucket, own_folder)),
        }
    }
}
