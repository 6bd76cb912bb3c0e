//! The lifecycle services and their background jobs, which are the same in `vtsingle` and `vtstorage`.

use super::downsampling::DownsamplingService;
use super::erasure::ErasureService;
use super::metadata_store::MetadataStore;
use super::restore_hold::RestoreHoldJob;
use super::rollups::maintain_rollups;
use super::standalone_import::StandaloneImportJob;
use super::tenants::TenantPolicyService;
use super::tiering::{ConfiguredBucket, TieringService};
use crate::job::JobRunner;
use crate::snapshots::SnapshotManager;
use axum::Router;
use std::io;
use std::sync::Arc;
use tokio::task::JoinSet;
use vtstorage_engine::store::Engine;

/// The services that follow the metadata store on one node.
pub struct LifecycleServices {
    pub erasure: Arc<ErasureService>,
    pub downsampling: Arc<DownsamplingService>,
    pub tiering: Arc<TieringService>,
    tenants: TenantPolicyService,
    engine: Arc<Engine>,
    metadata: Arc<dyn MetadataStore>,
}

impl LifecycleServices {
    /// Creates the services. `addr_flag` is appended to the `vtctl` commands that responses suggest.
    ///
    /// # Errors
    /// Fails if the name that identifies this store in the bucket cannot be read or persisted.
    pub fn new(
        engine: Arc<Engine>,
        metadata: Arc<dyn MetadataStore>,
        snapshots: Arc<SnapshotManager>,
        bucket: ConfiguredBucket,
        addr_flag: String,
    ) -> io::Result<Self> {
        Ok(Self {
            erasure: ErasureService::new(engine.clone(), metadata.clone(), snapshots),
            downsampling: DownsamplingService::new(engine.clone(), metadata.clone()),
            tiering: TieringService::new(engine.clone(), metadata.clone(), bucket)?,
            tenants: TenantPolicyService::new(engine.clone(), metadata.clone(), addr_flag),
            engine,
            metadata,
        })
    }

    /// Starts all background jobs. They run until the result is dropped.
    pub fn spawn_jobs(&self) -> JoinSet<()> {
        let import = StandaloneImportJob {
            engine: self.engine.clone(),
            metadata: self.metadata.clone(),
            store_name: self.tiering.standalone_name().to_owned(),
        };
        let import_runner = JobRunner::watching(self.metadata.states());
        let hold = RestoreHoldJob {
            engine: self.engine.clone(),
            metadata: self.metadata.clone(),
        };
        let hold_runner = JobRunner::watching(self.metadata.states());
        let mut jobs = JoinSet::new();
        jobs.spawn(async move { hold_runner.run(hold).await });
        jobs.spawn(async move { import_runner.run(import).await });
        jobs.spawn(self.tenants.clone().enforce_quotas());
        jobs.spawn(self.erasure.clone().run());
        jobs.spawn(self.downsampling.clone().run());
        jobs.spawn(self.tiering.clone().run());
        jobs.spawn(maintain_rollups(
            self.engine.clone(),
            self.metadata.clone(),
            self.tiering.clone(),
        ));
        jobs
    }

    /// Returns the admin routes for tenants and tiered storage.
    pub fn router(&self) -> Router {
        self.tenants.router().merge(self.tiering.router())
    }
}
