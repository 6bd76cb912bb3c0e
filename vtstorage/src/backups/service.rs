//! The backup service of a node, and its background work: the metric, erasure requests and abandoned snapshots.

use super::comparison::find_degraded;
use super::config::ConfiguredBackups;
use super::erasures::ErasureArchiveStatus;
use super::error::BackupError;
use super::location::{BackupCatalog, BackupLocation};
use super::ownership::{BackupLeaseJob, NodeOwnership};
use super::tasks::BackupTasks;
use crate::job::{BackgroundJob, JobRunner};
use crate::lifecycle::{MetadataStore, load_store_name};
use crate::snapshots::{SnapshotManager, SnapshotName};
use common_base::backoff::Backoff;
use common_cluster::{BackupOwner, ClusterState, ErasureId};
use common_server::api::backups::BackupListResult;
use metrics::{describe_gauge, gauge};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_engine::leaf::SpanCounter;
use vtstorage_engine::store::Engine;

/// How often a node reads the location, which other nodes and operators also change.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

pub struct BackupService {
    location: Option<BackupLocation>,
    /// The node's `--storageDataPath`.
    pub(super) path: PathBuf,
    /// Identifies a standalone store. A restored store gets a new name, just as a restored cluster gets a new id.
    pub(super) standalone_name: String,
    pub(super) ownership: NodeOwnership,
    pub(super) engine: Arc<Engine>,
    pub(super) metadata: Arc<dyn MetadataStore>,
    pub(super) snapshots: Arc<SnapshotManager>,
    pub(super) tasks: BackupTasks,
    pub(super) erasure_archive: ErasureArchiveStatus,
    /// The snapshots that are being uploaded.
    pub(super) uploading: Mutex<BTreeSet<SnapshotName>>,
    pub(super) span_counter: Arc<Mutex<SpanCounter>>,
}

impl BackupService {
    /// Creates the service. The caller must run [`Self::run`]. `path` is the node's `--storageDataPath`.
    ///
    /// # Errors
    /// Fails if the name of a standalone store cannot be read or persisted.
    pub fn new(
        configured: ConfiguredBackups,
        path: &Path,
        engine: Arc<Engine>,
        metadata: Arc<dyn MetadataStore>,
        snapshots: Arc<SnapshotManager>,
    ) -> io::Result<Arc<Self>> {
        let needs_name = configured.location.is_some() && metadata.state().is_some_and(|state| state.is_standalone());
        Ok(Arc::new(Self {
            location: configured.location,
            path: path.to_owned(),
            standalone_name: load_store_name(path, needs_name)?,
            ownership: NodeOwnership::load(path, configured.lease_period),
            engine,
            metadata,
            snapshots,
            tasks: BackupTasks::default(),
            erasure_archive: ErasureArchiveStatus::default(),
            uploading: Mutex::default(),
            span_counter: Arc::default(),
        }))
    }

    /// Runs the background work until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(
            self.submit_restored_erasures(),
            self.maintain_snapshots(),
            self.maintain_location()
        );
    }

    async fn maintain_location(&self) {
        if self.location.is_none() {
            return;
        }
        describe_gauge!(
            "vt_backup_last_success_timestamp_seconds",
            "Start time of this deployment's newest complete backup in --backup.url; 0 if there is none"
        );
        gauge!("vt_backup_last_success_timestamp_seconds").set(0.0);
        describe_gauge!(
            "vt_backup_degraded",
            "1 if this deployment's newest complete backup lacks data that an earlier one has, which stops expiry"
        );
        gauge!("vt_backup_degraded").set(0.0);
        let job = BackupLocationJob {
            service: self,
            refreshed_at: None,
            deployment: String::new(),
            exported: None,
        };
        let runner = JobRunner::watching(self.metadata.states());
        let lease_runner = JobRunner::default();
        tokio::join!(runner.run(job), lease_runner.run(BackupLeaseJob::new(self)));
    }

    pub(super) fn location(&self) -> Result<&BackupLocation, BackupError> {
        self.location.as_ref().ok_or(BackupError::NotConfigured)
    }

    /// Returns the id of this deployment's backups, for reading. A clone may still have the id of its original, so
    /// writers use [`Self::owned_deployment`].
    pub(super) fn deployment(&self) -> Result<String, BackupError> {
        let state = self.metadata.require_state()?;
        Ok(self.owner(&state).deployment)
    }

    pub(super) fn owner(&self, state: &ClusterState) -> BackupOwner {
        if state.is_standalone() {
            state.backup_owner.for_store(&self.standalone_name)
        } else {
            state.backup_owner.for_store(&state.cluster.to_string())
        }
    }

    /// Reads the records of all backups, and updates the metrics from them.
    pub(super) async fn refresh_catalog(&self) -> Result<BackupCatalog, BackupError> {
        let deployment = self.deployment()?;
        let catalog = self.location()?.catalog().await?;
        // A date in the future would silence the alert until then.
        let newest = catalog
            .complete()
            .find(|backup| backup.record.deployment == deployment && !backup.record.is_from_the_future());
        let created_unix_ms = newest.map_or(0, |backup| backup.record.created_unix_ms);
        gauge!("vt_backup_last_success_timestamp_seconds").set((created_unix_ms / 1_000) as f64);
        let lineage = self.location()?.lineage(&catalog, &deployment).await?;
        let degraded = find_degraded(&catalog.history(&lineage));
        let is_degraded = newest.is_some_and(|backup| degraded.contains_key(&backup.name));
        gauge!("vt_backup_degraded").set(f64::from(u8::from(is_degraded)));
        Ok(catalog)
    }

    pub(super) async fn list(&self) -> Result<BackupListResult, BackupError> {
        let location = self.location()?;
        let deployment = self.deployment()?;
        let catalog = self.refresh_catalog().await?;
        let mut taken_over = location.lineage(&catalog, &deployment).await?;
        taken_over.remove(&deployment);
        Ok(BackupListResult {
            url: location.url(),
            deployment,
            backups: location.describe(&catalog).await?,
            taken_over: taken_over.into_iter().collect(),
        })
    }
}

struct BackupLocationJob<'s> {
    service: &'s BackupService,
    refreshed_at: Option<Instant>,
    /// The deployment id at the last refresh.
    deployment: String,
    /// The erasure requests that the location is known to reflect, and whether each was active.
    exported: Option<BTreeMap<ErasureId, bool>>,
}

impl BackgroundJob for BackupLocationJob<'_> {
    const NAME: &'static str = "backup_location";
    const INTERVAL: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = BackupError;

    async fn step(&mut self) -> Result<(), BackupError> {
        let Some(state) = self.service.metadata.state() else {
            return Ok(());
        };
        let deployment = self.service.owner(&state).deployment;
        if self.deployment != deployment || self.refreshed_at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL) {
            self.service.delete_abandoned_snapshots().await?;
            self.service.refresh_catalog().await?;
            self.refreshed_at = Some(Instant::now());
            self.deployment = deployment;
            self.exported = None;
        }
        let erasures = state.erasures.0.iter();
        let erasures = Some(
            erasures
                .map(|erasure| (erasure.request.id, erasure.is_active()))
                .collect(),
        );
        if self.exported != erasures && self.service.export_erasures(&state.erasures).await? {
            self.exported = erasures;
        }
        Ok(())
    }
}
