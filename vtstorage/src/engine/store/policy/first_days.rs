//! From which day on each tenant's spans are shown, or stored. It decides and touches nothing.

use common::cluster::{ListedTenants, TenantDays};
use common::ids::TenantId;
use std::collections::BTreeMap;

/// A first day for each tenant, since 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct FirstDays {
    general: u32,
    /// Only those with another one
    others: BTreeMap<TenantId, u32>,
    earliest: u32,
    latest: u32,
}

impl FirstDays {
    pub(crate) fn new(general: u32, tenants: &ListedTenants, first_day: impl Fn(&TenantDays) -> u32) -> Self {
        let listed = tenants.iter().map(|(tenant, days)| (tenant, first_day(days)));
        let others: BTreeMap<TenantId, u32> = listed.filter(|(_, day)| *day != general).collect();
        Self {
            general,
            earliest: others.values().copied().fold(general, u32::min),
            latest: others.values().copied().fold(general, u32::max),
            others,
        }
    }

    pub(crate) fn of(&self, tenant: TenantId) -> u32 {
        self.others.get(&tenant).copied().unwrap_or(self.general)
    }

    /// Of tenants that are not listed.
    pub(crate) fn general(&self) -> u32 {
        self.general
    }

    /// Of the tenant that keeps most.
    pub(crate) fn earliest(&self) -> u32 {
        self.earliest
    }

    /// Of the tenant that keeps least.
    pub(crate) fn latest(&self) -> u32 {
        self.latest
    }
}
