//! The first day from which each tenant's spans are visible, or stored. This module has no side effects.

use common_cluster::{TenantOverrides, TenantRetention};
use common_model::ids::TenantId;
use std::collections::BTreeMap;

/// A first day for each tenant, in days since 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TenantFirstDays {
    default_day: u32,
    /// Only the tenants whose first day differs from the default.
    overrides: BTreeMap<TenantId, u32>,
    earliest: u32,
    latest: u32,
}

impl TenantFirstDays {
    pub(crate) fn new(
        default_day: u32,
        tenants: &TenantOverrides,
        first_day: impl Fn(&TenantRetention) -> u32,
    ) -> Self {
        let listed = tenants.iter().map(|(tenant, days)| (tenant, first_day(days)));
        let overrides: BTreeMap<TenantId, u32> = listed.filter(|(_, day)| *day != default_day).collect();
        Self {
            default_day,
            earliest: overrides.values().copied().fold(default_day, u32::min),
            latest: overrides.values().copied().fold(default_day, u32::max),
            overrides,
        }
    }

    pub(crate) fn for_tenant(&self, tenant: TenantId) -> u32 {
        self.overrides.get(&tenant).copied().unwrap_or(self.default_day)
    }

    /// Returns the first day of tenants without their own settings.
    pub(crate) fn default_day(&self) -> u32 {
        self.default_day
    }

    /// Returns the first day of the tenant with the longest retention.
    pub(crate) fn earliest(&self) -> u32 {
        self.earliest
    }

    /// Returns the first day of the tenant with the shortest retention.
    pub(crate) fn latest(&self) -> u32 {
        self.latest
    }
}
