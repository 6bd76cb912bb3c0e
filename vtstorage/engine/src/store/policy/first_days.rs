//! The first day from which each tenant's spans are visible, or stored. This module has no side effects.

use common_cluster::{TenantOverrides, TenantRetention};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::collections::BTreeMap;

/// A first day for each tenant.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TenantFirstDays {
    default_day: Date,
    /// Only the tenants whose first day differs from the default.
    overrides: BTreeMap<TenantId, Date>,
    earliest: Date,
    latest: Date,
}

impl TenantFirstDays {
    pub(crate) fn new(
        default_day: Date,
        tenants: &TenantOverrides,
        first_day: impl Fn(&TenantRetention) -> Date,
    ) -> Self {
        let listed = tenants.iter().map(|(tenant, days)| (tenant, first_day(days)));
        let overrides: BTreeMap<TenantId, Date> = listed.filter(|(_, day)| *day != default_day).collect();
        Self {
            default_day,
            earliest: overrides.values().copied().fold(default_day, Date::min),
            latest: overrides.values().copied().fold(default_day, Date::max),
            overrides,
        }
    }

    pub(crate) fn for_tenant(&self, tenant: TenantId) -> Date {
        self.overrides.get(&tenant).copied().unwrap_or(self.default_day)
    }

    /// Returns the first day of tenants without their own settings.
    pub(crate) fn default_day(&self) -> Date {
        self.default_day
    }

    /// Returns the first day of the tenant with the longest retention.
    pub(crate) fn earliest(&self) -> Date {
        self.earliest
    }

    /// Returns the first day of the tenant with the shortest retention.
    pub(crate) fn latest(&self) -> Date {
        self.latest
    }
}
