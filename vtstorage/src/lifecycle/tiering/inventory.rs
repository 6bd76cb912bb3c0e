//! Keeps a node's local information about cold partitions up to date: the indexes of its slots, so that a recent trace
//! can be read without accessing object storage, and the storage usage of each tenant.

use super::metadata::TieringSnapshot;
use super::{TieringError, TieringService, runs_of_all_variants, visible_runs};
use crate::lifecycle::metadata_store::owned_extent;
use common_cluster::{DailyUsage, UsageByDay};
use common_model::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_object_storage::{BucketStore, RunDescriptor};

/// Interval at which missing indexes and newly assigned slots are detected.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The result of the last inventory of the cold partitions.
#[derive(Default)]
pub(super) struct ColdInventory {
    /// The runs that this inventory covers.
    runs: Vec<RunDescriptor>,
    /// Time of the last refresh; `None` if it failed.
    refreshed_at: Option<Instant>,
    /// Usage of each tenant, by manifest.
    usage_by_manifest: BTreeMap<String, BTreeMap<TenantId, DailyUsage>>,
    usage_by_tenant: Arc<BTreeMap<TenantId, UsageByDay>>,
}

impl ColdInventory {
    /// True if a partition has spans of a tenant that no longer retains it.
    pub(super) fn has_expired_tenant_data(&self, snapshot: &TieringSnapshot) -> bool {
        let has_expired = |(tenant, days): (&TenantId, &UsageByDay)| {
            days.keys().any(|day| snapshot.may_delete_tenant_day(*tenant, *day))
        };
        self.usage_by_tenant.iter().any(has_expired)
            && self.runs == runs_of_all_variants(&snapshot.tiering, |_| true, None)
    }

    /// Computes the usage of each tenant. A run whose manifest cannot be read counts as empty.
    async fn compute_usage(&mut self, bucket: &BucketStore, runs: &[RunDescriptor]) -> Result<(), TieringError> {
        let mut cached = std::mem::take(&mut self.usage_by_manifest);
        let mut outcome = Ok(());
        let mut usage_by_tenant: BTreeMap<TenantId, UsageByDay> = BTreeMap::new();
        for run in runs {
            let tenants = match cached.remove(&run.manifest) {
                Some(tenants) => tenants,
                None => match bucket.tenant_usage(run).await {
                    Ok(tenants) => tenants,
                    Err(error) => {
                        outcome = outcome.and(Err(error.into()));
                        continue;
                    }
                },
            };
            for (tenant, usage) in &tenants {
                let daily_usage = usage_by_tenant.entry(*tenant).or_default().entry(run.day).or_default();
                *daily_usage = [*daily_usage, *usage].into_iter().sum();
            }
            self.usage_by_manifest.insert(run.manifest.clone(), tenants);
        }
        self.usage_by_tenant = usage_by_tenant.into();
        outcome
    }
}

impl TieringService {
    pub(super) async fn refresh_inventory(
        &self,
        bucket: &BucketStore,
        inventory: &mut ColdInventory,
    ) -> Result<(), TieringError> {
        // Checked before the snapshot is taken, so that a listing that is committed in between is not missed.
        let awaits_listing = self.awaits_listing();
        let Some(snapshot) = self
            .metadata
            .try_snapshot()
            .filter(|snapshot| snapshot.tiering.folder.is_some())
        else {
            return Ok(());
        };
        let all_runs = runs_of_all_variants(&snapshot.tiering, |_| true, None);
        let is_current = inventory.runs == all_runs
            && inventory
                .refreshed_at
                .is_some_and(|refreshed_at| refreshed_at.elapsed() < REFRESH_INTERVAL);
        // While the bucket is down, each of possibly many runs would wait for its timeout.
        if is_current || self.health_error.lock().is_some() {
            return Ok(());
        }
        let owned_runs = runs_of_all_variants(
            &snapshot.tiering,
            |_| true,
            Some(&owned_extent(&snapshot.state, self.metadata.store.node_id()).slot_set()),
        );
        let index_result = bucket.sync_local_indexes(&all_runs, &owned_runs).await;
        // As on local disks, quotas count the full variant until downsampling is final.
        let usage_result = inventory
            .compute_usage(bucket, &visible_runs(&snapshot.tiering, None, |_| true, None))
            .await;
        self.engine
            .with_tiering_status(|findings| findings.tenant_usage = inventory.usage_by_tenant.clone());
        let outcome = usage_result.and(index_result.map_err(TieringError::from));
        // A predecessor may have replaced the missing objects. A real loss is reported after the adoption.
        let may_be_outdated = awaits_listing || self.first_outdated_partition(&snapshot.tiering).is_some();
        let is_data_loss = outcome.as_ref().is_err_and(TieringError::is_data_loss);
        let outcome = if is_data_loss && (may_be_outdated || self.have_runs_changed(&all_runs).await) {
            Ok(())
        } else {
            outcome
        };
        (inventory.runs, inventory.refreshed_at) = (all_runs, outcome.is_ok().then(Instant::now));
        outcome
    }

    /// True if `runs` are known to be outdated. A node that is catching up with the Raft log sees runs that have since
    /// been deleted. The next round checks the current ones.
    async fn have_runs_changed(&self, runs: &[RunDescriptor]) -> bool {
        let latest = self.metadata.latest_snapshot().await;
        latest.is_ok_and(|latest| runs_of_all_variants(&latest.tiering, |_| true, None) != runs)
    }
}
