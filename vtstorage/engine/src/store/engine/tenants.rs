//! Engine methods for tenants that have their own retention or quota.

use super::Engine;
use crate::store::control::background;
use crate::store::policy::variants::VariantSelector;
use common_base::config::Period;
use common_cluster::{DailyUsage, TenantOverrides, UsageByDay};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Returns the longest retention that a tenant admin may set, if there is a limit.
    pub fn max_retention_for_tenant_admins(&self) -> Option<Period> {
        let max = self.inner.context.config.retention_max_for_tenant_admins;
        Some(max).filter(|max| !max.as_duration().is_zero())
    }

    /// Returns the tenants that do not use the default retention settings.
    pub fn tenant_overrides(&self) -> Arc<TenantOverrides> {
        self.inner.retention_floor.tenants()
    }

    /// Counts the local spans of the days before `before`, including those in a trash.
    pub fn spans_before(&self, before: Date) -> BTreeMap<(TenantId, Date), u64> {
        self.inner.spans_by_tenant_and_day(&(Date::MIN..before), |_| true)
    }

    /// Returns the first day that is visible to a tenant.
    pub fn tenant_first_day(&self, tenant: TenantId) -> Date {
        self.inner.retention_floor.visible_from().for_tenant(tenant)
    }

    /// Returns the first day that is visible to tenants without their own settings.
    pub fn default_first_day(&self) -> Date {
        self.inner.retention_floor.visible_from().default_day()
    }

    /// Returns the storage usage of these tenants by day, including days in their trash and days that are being
    /// deleted, but not the spans that have moved to other nodes. An empty list selects all tenants that have spans.
    ///
    /// # Errors
    /// If blocks are unreadable.
    pub async fn tenant_usage(&self, tenants: Vec<TenantId>) -> Result<BTreeMap<TenantId, UsageByDay>, StorageError> {
        self.blocking(move |inner| {
            let mut by_tenant: BTreeMap<_, _> = tenants.into_iter().map(|tenant| (tenant, UsageByDay::new())).collect();
            let is_selected = |tenant: TenantId| by_tenant.is_empty() || by_tenant.contains_key(&tenant);
            let spans = inner.spans_by_tenant_and_day(&(Date::MIN..Date::MAX), is_selected);
            let view = inner.view_for(VariantSelector::MostComplete);
            let bytes = inner.usage.stored_bytes(&view)?;
            for ((tenant, day), spans) in spans {
                let bytes = bytes.get(&(tenant, day)).copied().unwrap_or_default();
                let stored_spans = spans + inner.foreign_spans_in(&view, tenant, day);
                let bytes = (u128::from(bytes) * u128::from(spans) / u128::from(stored_spans)) as u64;
                let days = by_tenant.entry(tenant).or_default();
                days.insert(day, DailyUsage { spans, bytes });
            }
            Ok(by_tenant)
        })
        .await
    }

    /// Deletes spans that are past their tenant's retention now, instead of waiting for the expiry thread.
    ///
    /// # Errors
    /// On a disk error, or if a block with such spans is unreadable.
    pub async fn expire(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        background::run(move || inner.expiry.expire()).await
    }
}
