//! What is asked of the store about tenants with a retention or a quota of their own.

use super::Engine;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::{self, blocking};
use common::cluster::{DayStock, DayStocks, GeneralDays, ListedTenants, TenantChange};
use common::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Engine {
    /// Those whose days are not the general ones.
    pub fn listed_tenants(&self) -> Arc<ListedTenants> {
        self.inner.retention_floor.tenants()
    }

    /// The first day that a tenant sees.
    pub fn first_day_of(&self, tenant: TenantId) -> u32 {
        self.inner.retention_floor.shown().of(tenant)
    }

    /// The first day that tenants see which are not listed.
    pub fn general_first_day(&self) -> u32 {
        self.inner.retention_floor.shown().general()
    }

    /// The first day that all tenants see: nothing from it on is in a bin.
    pub fn first_day_of_all(&self) -> u32 {
        self.inner.retention_floor.shown().latest()
    }

    /// What this store goes by while it is alone, or went by before it became a node of a cluster.
    pub fn own_tenants(&self) -> (ListedTenants, GeneralDays) {
        let own = self.inner.own_bin.lock();
        (own.tenants.clone(), own.general(self.inner.day.today()))
    }

    /// Changes the retention or the quota of a tenant in a store that is alone.
    ///
    /// # Errors
    /// When it cannot be meant, or cannot be written down: then all stays as it was.
    pub async fn change_tenant(&self, change: TenantChange) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.change_own_tenants(|tenants, general| tenants.change(&change, general))).await
    }

    /// A cluster has taken over what this store went by while it was alone.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn forget_own_tenants(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        let forget = |tenants: &mut ListedTenants, _: &GeneralDays| {
            *tenants = ListedTenants::default();
            Ok(())
        };
        blocking(move || inner.change_own_tenants(forget)).await
    }

    /// What is stored of these tenants, by day: also of days in their bins, and of those that are being deleted.
    ///
    /// # Errors
    /// When blocks cannot be read.
    pub async fn stocks_of(&self, tenants: Vec<TenantId>) -> Result<BTreeMap<TenantId, DayStocks>, StorageError> {
        let inner = self.inner.clone();
        blocking(move || {
            let mut all: BTreeMap<_, _> = tenants.into_iter().map(|tenant| (tenant, DayStocks::new())).collect();
            let spans = inner.spans_by_tenant_and_day(&(0..u32::MAX), |tenant| all.contains_key(&tenant));
            let bytes = inner.stored_bytes()?;
            for ((tenant, day), spans) in spans {
                if let Some(days) = all.get_mut(&tenant) {
                    let bytes = bytes.get(&(tenant, day)).copied().unwrap_or_default();
                    days.insert(day, DayStock { spans, bytes });
                }
            }
            Ok(all)
        })
        .await
    }

    /// Does now what a thread otherwise does soon: deletes the spans that their tenants no longer keep.
    ///
    /// # Errors
    /// When the disk fails, or a block with such spans cannot be read.
    pub async fn expire(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        background::done(move || inner.expire()).await
    }
}
