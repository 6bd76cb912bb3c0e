//! Determines the id under which this deployment may write to the backup location; see [`crate::ownership`].
//!
//! Any node may do so. A node is *confirmed* once the marker has a job that its deployment started after the node did,
//! which cannot be part of a copied state. Until then it requests a renewal, and every renewal starts a job. So the
//! response shows whether the lease holder is the node's own cluster or another one.

use super::blocking;
use super::error::BackupError;
use super::marker::{DeploymentMarker, LeaseAcquisition, MAX_MARKER_ATTEMPTS};
use super::service::BackupService;
use crate::job::BackgroundJob;
use crate::ownership::{Lease, MARKER_READS_PER_PERIOD};
use common_base::backoff::Backoff;
use common_cluster::{BackupOwner, BackupOwnerChange, ClusterCommand, ClusterState};
use common_model::time::UnixNanos;
use parking_lot::Mutex;
use std::fs;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// File in the data directory that keeps a node confirmed across restarts. It names the lease holder, so it does not
/// apply to a copy of the directory.
const CONFIRMATION_FILE: &str = "backup-lease";
const MAX_ACQUISITIONS: usize = 32;

/// What this node knows about its right to the deployment id.
pub(super) struct NodeOwnership {
    lease: Lease,
    /// The jobs that the deployment had when this process started.
    inherited_jobs: OnceLock<Vec<u64>>,
    /// The content of [`CONFIRMATION_FILE`].
    confirmation: Mutex<String>,
}

impl NodeOwnership {
    pub(super) fn load(directory: &Path, lease_period: Duration) -> Self {
        Self {
            lease: Lease::for_directory(directory, lease_period),
            inherited_jobs: OnceLock::new(),
            confirmation: Mutex::new(fs::read_to_string(directory.join(CONFIRMATION_FILE)).unwrap_or_default()),
        }
    }
}

/// The reason why ownership is verified.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnershipPurpose {
    /// Responds to a request for renewal. Writes nothing for a deployment without a marker and without backups, whose
    /// credentials may be read-only.
    KeepLease,
    Write,
    StartJob,
}

impl BackupService {
    /// Returns the id under which this deployment may write now. Must be called before anything is written or deleted.
    /// After a move or a reboot, it waits until the previous lease has expired.
    pub(super) async fn owned_deployment(&self) -> Result<String, BackupError> {
        Ok(self.verify_ownership(OwnershipPurpose::Write).await?.0)
    }

    /// Like [`Self::owned_deployment`], and records a new job in the marker. Existing copies of this deployment do not
    /// know the job, so what it writes next never becomes theirs.
    pub(super) async fn start_job(&self) -> Result<String, BackupError> {
        Ok(self.verify_ownership(OwnershipPurpose::StartJob).await?.0)
    }

    /// Like [`Self::owned_deployment`], for a request that may be a dry run.
    pub(super) async fn deployment_for_request(&self, is_dry_run: bool) -> Result<String, BackupError> {
        if is_dry_run {
            Ok(self.verify_ownership(OwnershipPurpose::KeepLease).await?.0)
        } else {
            self.owned_deployment().await
        }
    }

    /// Returns the deployment id and the version of its marker. After each change, it starts over and reads the result.
    async fn verify_ownership(&self, mut purpose: OwnershipPurpose) -> Result<(String, u64), BackupError> {
        let location = self.location()?;
        let mut expired_lease = None;
        for _ in 0..MAX_MARKER_ATTEMPTS {
            // In this order, the marker can be ahead of the state only if another deployment has written it.
            let deployment = self.deployment()?;
            let marker = location.read_marker(&deployment).await?;
            let state = self.newest_state().await?;
            let owner = self.owner(&state);
            if owner.deployment != deployment {
                continue;
            }
            if !marker.exists() {
                let is_needed = purpose != OwnershipPurpose::KeepLease || self.has_backups_to_guard(&owner).await?;
                if !is_needed {
                    return Ok((deployment, marker.version));
                }
                self.acquire_lease(&owner, marker).await?;
                continue;
            }
            let Some(job) = marker.job.filter(|job| owner.knows(*job)) else {
                // The state forgets old jobs, so a marker that was read long ago proves nothing.
                if location.is_newest_marker(&deployment, marker.version).await? {
                    self.resolve_fork(&owner, marker).await?;
                }
                continue;
            };
            if !self.confirm(&owner, job).await? {
                if marker.lease == expired_lease {
                    self.acquire_lease(&owner, marker).await?;
                } else if location.find_running(&deployment).await?.is_none() {
                    expired_lease = marker.lease;
                }
                continue;
            }
            // Others wait for the period in the marker, while this node looks for requests according to its own.
            let period = self.ownership.lease.period();
            let is_period_raised = marker.lease.as_ref().is_some_and(|lease| lease.period() < period);
            let needs_job = match purpose {
                OwnershipPurpose::KeepLease => marker.is_renewal_requested || is_period_raised,
                OwnershipPurpose::Write => marker.is_newly_acquired(),
                OwnershipPurpose::StartJob => true,
            };
            if !needs_job {
                return Ok((deployment, marker.version));
            }
            if self.renew_lease(&owner, marker, rand::random()).await? && purpose == OwnershipPurpose::StartJob {
                purpose = OwnershipPurpose::Write;
            }
        }
        Err(BackupError::MarkerChanged(self.deployment()?))
    }

    /// Returns the newest state. The first call records the inherited jobs: the local state alone may lack some that
    /// are in a copied Raft log.
    async fn newest_state(&self) -> Result<Arc<ClusterState>, BackupError> {
        let state = self.metadata.newest_state().await?;
        self.ownership
            .inherited_jobs
            .get_or_init(|| state.backup_owner.jobs.clone());
        Ok(state)
    }

    fn confirmation(&self, deployment: &str) -> Result<String, BackupError> {
        let url = self.location()?.url();
        Ok(format!("{:016x} {deployment} {url}\n", self.ownership.lease.holder))
    }

    fn is_confirmed(&self, deployment: &str) -> Result<bool, BackupError> {
        let confirmation = self.confirmation(deployment)?;
        Ok(*self.ownership.confirmation.lock() == confirmation)
    }

    /// Confirms this node if the marker's job, which the deployment knows, is new. Returns true if it is confirmed.
    async fn confirm(&self, owner: &BackupOwner, job: u64) -> Result<bool, BackupError> {
        let deployment = &owner.deployment;
        if self.is_confirmed(deployment)? {
            return Ok(true);
        }
        let is_inherited = self
            .ownership
            .inherited_jobs
            .get()
            .is_none_or(|jobs| jobs.contains(&job));
        if is_inherited || owner.imported_jobs.contains(&job) {
            return Ok(false);
        }
        let confirmation = self.confirmation(deployment)?;
        self.ownership.confirmation.lock().clone_from(&confirmation);
        let path = self.path.join(CONFIRMATION_FILE);
        if let Err(error) = blocking(move || fs::write(path, confirmation)).await {
            tracing::warn!(%error, "cannot record the backup lease: after a restart, this node waits for it again");
        }
        Ok(true)
    }

    async fn newest_backup_unix_ms(&self, deployment: &str) -> Result<Option<u64>, BackupError> {
        let catalog = self.location()?.catalog().await?;
        let newest = catalog
            .backups
            .iter()
            .rfind(|backup| backup.record.deployment == deployment);
        Ok(newest.map(|backup| backup.record.created_unix_ms))
    }

    /// Takes a lease that has expired or never existed. Returns false if the marker has changed.
    async fn acquire_lease(&self, owner: &BackupOwner, mut marker: DeploymentMarker) -> Result<bool, BackupError> {
        let acquisition = LeaseAcquisition {
            replaced_job: marker.job,
            job: rand::random(),
            newest_backup_unix_ms: self.newest_backup_unix_ms(&owner.deployment).await?,
            acquired_unix_ms: UnixNanos::now().0 / 1_000_000,
        };
        if marker.acquisitions.len() >= MAX_ACQUISITIONS {
            marker.acquisitions.remove(0);
        }
        marker.acquisitions.push(acquisition);
        self.renew_lease(owner, marker, acquisition.job).await
    }

    /// Writes the marker with a new job and this node's lease. Returns false if the marker has changed.
    async fn renew_lease(
        &self,
        owner: &BackupOwner,
        mut marker: DeploymentMarker,
        job: u64,
    ) -> Result<bool, BackupError> {
        // The state comes first, or a crash would leave a marker that looks like another deployment's.
        let change = BackupOwnerChange::AddJob {
            store: owner.store.clone(),
            deployment: owner.deployment.clone(),
            job,
            current: marker.job,
        };
        self.metadata.commit(ClusterCommand::BackupOwner(change)).await?;
        marker.job = Some(job);
        marker.lease = Some(self.ownership.lease.replacing(marker.lease.as_ref()));
        marker.is_renewal_requested = false;
        self.location()?.write_marker(&owner.deployment, marker).await
    }

    /// Handles a marker whose job this deployment does not know. Usually this deployment is the copy. But if the other
    /// one acquired the lease while this one was down, this one may be the original, and must not lose its backups.
    async fn resolve_fork(&self, owner: &BackupOwner, mut marker: DeploymentMarker) -> Result<(), BackupError> {
        let new_id = format!("{:016x}", rand::random::<u64>());
        if marker.successor.is_some() {
            return self.rename(owner, new_id).await;
        }
        if marker.retired_job.is_some_and(|job| owner.knows(job)) {
            // This deployment may be the real one, whose old volume was started by mistake.
            return self.claim_and_rename(owner, marker, new_id, u64::MAX).await;
        }
        // A confirmed node still runs on the volume that had the lease.
        let is_original = self.is_confirmed(&owner.deployment)?;
        // The first acquisition replaced no job, and a long-running deployment has forgotten that it was its own.
        let may_predate_marker = !is_original && owner.knows_all_jobs();
        let displacement = marker.acquisitions.iter().copied().rfind(|acquisition| {
            !owner.knows(acquisition.job)
                && acquisition
                    .replaced_job
                    .map_or(may_predate_marker, |job| owner.knows(job))
        });
        let Some(displacement) = displacement else {
            return self.rename(owner, new_id).await;
        };
        if is_original && marker.job == Some(displacement.job) {
            // The clone has not used the id yet, so the original can take it back.
            marker.acquisitions.pop();
            self.renew_lease(owner, marker, rand::random()).await?;
            return Ok(());
        }
        let Some(shared_until_unix_ms) = displacement.newest_backup_unix_ms else {
            return self.rename(owner, new_id).await;
        };
        if is_original {
            // Otherwise, the clone's future erasures would apply to the original's backups.
            marker.retire();
        }
        self.claim_and_rename(owner, marker, new_id, shared_until_unix_ms).await
    }

    /// Takes a new id, and keeps a right to the backups up to the given start time. Does nothing if the marker has changed.
    async fn claim_and_rename(
        &self,
        owner: &BackupOwner,
        mut marker: DeploymentMarker,
        new_id: String,
        shared_until_unix_ms: u64,
    ) -> Result<(), BackupError> {
        // The claim comes first, because a renamed deployment no longer reads this marker.
        marker.claims.insert(new_id.clone(), shared_until_unix_ms);
        if self.location()?.write_marker(&owner.deployment, marker).await? {
            self.rename(owner, new_id).await?;
        }
        Ok(())
    }

    async fn rename(&self, owner: &BackupOwner, new_id: String) -> Result<(), BackupError> {
        let change = BackupOwnerChange::Rename {
            store: owner.store.clone(),
            from: owner.deployment.clone(),
            to: new_id,
        };
        self.metadata
            .commit_for_admin(ClusterCommand::BackupOwner(change))
            .await?;
        tracing::warn!(
            former_id = owner.deployment,
            "another deployment has used or taken over this one's id in the backup location. This one continues under a \
             new id, and does not expire the earlier backups. If the other is permanently gone, run `vtctl backup take-over`"
        );
        Ok(())
    }

    /// True if this deployment has backups or a claim on some, so others must be able to see that it is running.
    async fn has_backups_to_guard(&self, owner: &BackupOwner) -> Result<bool, BackupError> {
        if let Some(predecessor) = &owner.predecessor {
            let marker = self.location()?.read_marker(predecessor).await?;
            if marker.claims.contains_key(&owner.deployment) {
                return Ok(true);
            }
        }
        Ok(self.newest_backup_unix_ms(&owner.deployment).await?.is_some())
    }
}

/// On the leader, acquires the lease and renews it on request.
pub(super) struct BackupLeaseJob<'s> {
    service: &'s BackupService,
    verified: Option<VerifiedMarker>,
}

struct VerifiedMarker {
    owner: BackupOwner,
    version: u64,
    read_at: Instant,
}

impl<'s> BackupLeaseJob<'s> {
    pub(super) fn new(service: &'s BackupService) -> Self {
        Self {
            service,
            verified: None,
        }
    }
}

impl BackgroundJob for BackupLeaseJob<'_> {
    const NAME: &'static str = "backup_lease";
    const INTERVAL: Duration = Duration::from_millis(100);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(10));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = BackupError;

    async fn step(&mut self) -> Result<(), BackupError> {
        let service = self.service;
        let Some(state) = service.metadata.state() else {
            return Ok(());
        };
        if service.ownership.inherited_jobs.get().is_none() {
            // Done early on all nodes, so that the next job confirms them without a request.
            service.newest_state().await?;
        }
        if !service.metadata.is_leader() {
            return Ok(());
        }
        let owner = service.owner(&state);
        if let Some(verified) = self.verified.as_mut().filter(|verified| verified.owner == owner) {
            // Without a marker, nobody waits for a renewal.
            let reads = if verified.version == 0 {
                1
            } else {
                MARKER_READS_PER_PERIOD
            };
            if verified.read_at.elapsed() < service.ownership.lease.period() / reads {
                return Ok(());
            }
            if service
                .location()?
                .is_newest_marker(&owner.deployment, verified.version)
                .await?
            {
                verified.read_at = Instant::now();
                return Ok(());
            }
        }
        let (_, version) = service.verify_ownership(OwnershipPurpose::KeepLease).await?;
        let read_at = Instant::now();
        self.verified = Some(VerifiedMarker {
            owner,
            version,
            read_at,
        });
        Ok(())
    }
}
