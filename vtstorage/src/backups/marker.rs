//! The marker that guards a deployment id in the backup location; see [`crate::ownership`].
//!
//! Backups are often kept in versioned or write-once buckets. So each version of a marker is a new object,
//! `owners/<deployment>/<version>`, which only one writer can create, and the lease is renewed only on request.

use super::error::BackupError;
use super::format::{add_header, strip_header};
use super::location::BackupLocation;
use crate::ownership::Lease;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MARKERS_FOLDER: &str = "owners";
/// Number of versions that are not deleted, so that a slow writer still conflicts with the version that it missed.
const KEPT_VERSIONS: usize = 8;
/// Number of times that an operation starts over because the marker has changed.
pub(super) const MAX_MARKER_ATTEMPTS: usize = 16;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DeploymentMarker {
    /// 0 if the location has no marker yet.
    pub(super) version: u64,
    /// The owner's last job. Like the lease, it is `None` once nobody may use the id any more.
    pub(super) job: Option<u64>,
    pub(super) lease: Option<Lease>,
    /// The last job before the id was retired.
    pub(super) retired_job: Option<u64>,
    pub(super) is_renewal_requested: bool,
    /// The deployment that has taken over this one.
    pub(super) successor: Option<String>,
    /// The most recent ones, oldest first.
    pub(super) acquisitions: Vec<LeaseAcquisition>,
    /// The deployments that an acquisition has displaced, by their new ids. Each shares the backups up to the given
    /// start time with the owner.
    pub(super) claims: BTreeMap<String, u64>,
}

/// Records that a deployment took an expired or missing lease. It was moved or rebooted, or it is a clone whose
/// original was down.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct LeaseAcquisition {
    pub(super) replaced_job: Option<u64>,
    pub(super) job: u64,
    /// The start of the newest backup with this deployment id at that time.
    pub(super) newest_backup_unix_ms: Option<u64>,
    pub(super) acquired_unix_ms: u64,
}

impl DeploymentMarker {
    pub(super) fn exists(&self) -> bool {
        self.version > 0
    }

    /// True if the holder has written nothing to the location since it acquired the lease.
    pub(super) fn is_newly_acquired(&self) -> bool {
        self.acquisitions.last().is_some_and(|last| Some(last.job) == self.job)
    }

    /// Returns when a stopped holder first lost the lease after a backup began. Later acquisitions are ignored, or
    /// frequent reboots would keep a backup forever.
    pub(super) fn first_acquisition_after(&self, created_unix_ms: u64) -> Option<u64> {
        self.acquisitions
            .iter()
            .filter(|acquisition| acquisition.replaced_job.is_some())
            .find(|acquisition| acquisition.newest_backup_unix_ms >= Some(created_unix_ms))
            .map(|acquisition| acquisition.acquired_unix_ms)
    }

    /// Makes every deployment that has this id take a new one.
    pub(super) fn retire(&mut self) {
        self.retired_job = self.job.take().or(self.retired_job);
        self.lease = None;
    }
}

fn object_name(deployment: &str, version: u64) -> String {
    format!("{MARKERS_FOLDER}/{deployment}/{version}")
}

impl BackupLocation {
    /// Returns the stored versions of a marker, oldest first.
    async fn marker_versions(&self, deployment: &str) -> Result<Vec<u64>, BackupError> {
        let names = self
            .bucket
            .list_objects(&format!("{MARKERS_FOLDER}/{deployment}"))
            .await?;
        let mut versions: Vec<u64> = names
            .iter()
            .filter_map(|name| name.rsplit('/').next()?.parse().ok())
            .collect();
        versions.sort_unstable();
        Ok(versions)
    }

    /// Returns the newest version of a marker, or an empty marker if there is none.
    pub(super) async fn read_marker(&self, deployment: &str) -> Result<DeploymentMarker, BackupError> {
        let mut versions = self.marker_versions(deployment).await?;
        let Some(version) = versions.pop() else {
            return Ok(DeploymentMarker::default());
        };
        match (self.read_marker_version(deployment, version).await, versions.pop()) {
            // One corrupt object must not stop backups and restores. The owner also knows its previous job, and a
            // takeover is written twice.
            (Err(BackupError::CorruptMarker(_)), Some(previous)) => Ok(DeploymentMarker {
                version,
                // The owner may have responded to this request already, and then waits for a new version.
                is_renewal_requested: false,
                ..self.read_marker_version(deployment, previous).await?
            }),
            (marker, _) => marker,
        }
    }

    async fn read_marker_version(&self, deployment: &str, version: u64) -> Result<DeploymentMarker, BackupError> {
        let name = object_name(deployment, version);
        let object = self.bucket.get_versioned(&name).await?;
        let object = object.ok_or_else(|| BackupError::MarkerChanged(deployment.to_owned()))?;
        match strip_header(&name, &object.bytes) {
            Ok(content) => Ok(serde_json::from_slice(&content)?),
            Err(error) if error.is_damage() => Err(BackupError::CorruptMarker(name)),
            Err(error) => Err(error),
        }
    }

    /// True if `version` is still the newest. It avoids a listing, which costs more and is long in a write-once bucket.
    pub(super) async fn is_newest_marker(&self, deployment: &str, version: u64) -> Result<bool, BackupError> {
        if version == 0 {
            return Ok(self.marker_versions(deployment).await?.is_empty());
        }
        // Versions are deleted oldest first, so the next one cannot be gone while this one exists.
        let next = self
            .bucket
            .get_versioned(&object_name(deployment, version.saturating_add(1)))
            .await?;
        Ok(next.is_none()
            && self
                .bucket
                .get_versioned(&object_name(deployment, version))
                .await?
                .is_some())
    }

    /// Stores a marker that was read and changed as the next version. Returns false if another writer was faster.
    pub(super) async fn write_marker(
        &self,
        deployment: &str,
        mut marker: DeploymentMarker,
    ) -> Result<bool, BackupError> {
        marker.version = marker.version.saturating_add(1);
        let bytes = add_header(&serde_json::to_vec(&marker)?);
        let name = object_name(deployment, marker.version);
        Ok(self.bucket.put_if_unchanged(&name, bytes, None).await?)
    }

    pub(super) async fn delete_old_marker_versions(&self, deployment: &str) -> Result<(), BackupError> {
        let mut versions = self.marker_versions(deployment).await?;
        versions.truncate(versions.len().saturating_sub(KEPT_VERSIONS));
        for version in versions {
            match self.bucket.delete(object_name(deployment, version)).await {
                // A write-once bucket still retains this version, and the later ones.
                Err(error) if error.is_denied() => break,
                deleted => deleted?,
            }
        }
        Ok(())
    }

    /// Asks a deployment to renew its lease. Returns its host if it does, and `None` once the lease has expired.
    pub(super) async fn find_running(&self, deployment: &str) -> Result<Option<String>, BackupError> {
        for _ in 0..MAX_MARKER_ATTEMPTS {
            let mut marker = self.read_marker(deployment).await?;
            let Some(lease) = marker.lease.clone() else {
                return Ok(None);
            };
            let was_requested = std::mem::replace(&mut marker.is_renewal_requested, true);
            if was_requested || self.write_marker(deployment, marker).await? {
                let read = || async move { self.read_marker(deployment).await.map(|marker| marker.lease) };
                let is_renewed = lease.wait_for_renewal(read).await?;
                return Ok(is_renewed.then_some(lease.host));
            }
        }
        Err(BackupError::MarkerChanged(deployment.to_owned()))
    }

    /// Returns the deployment that has taken over `deployment`, the one that has taken over that one, and so on.
    pub(super) async fn successors(&self, deployment: &str) -> Result<Vec<String>, BackupError> {
        let mut successors = Vec::new();
        let mut next = self.read_marker(deployment).await?.successor;
        while let Some(successor) = next {
            if successor == deployment || successors.contains(&successor) {
                break;
            }
            next = self.read_marker(&successor).await?.successor;
            successors.push(successor);
        }
        Ok(successors)
    }
}
