//! The alerts that this node keeps sending.

use super::alert::Alert;
use common_model::ids::TenantId;
use std::collections::BTreeMap;

/// The firing alerts of each tenant that has any.
#[derive(Default)]
pub(super) struct ActiveAlerts {
    by_tenant: BTreeMap<TenantId, Vec<Alert>>,
}

impl ActiveAlerts {
    /// Replaces a tenant's alerts, which must be sorted by their labels. Returns true if one has appeared or
    /// disappeared.
    pub(super) fn update(&mut self, tenant: TenantId, alerts: &[Alert]) -> bool {
        let previous = self.by_tenant.remove(&tenant).unwrap_or_default();
        if !alerts.is_empty() {
            self.by_tenant.insert(tenant, alerts.to_vec());
        }
        let previous_labels = previous.iter().map(|alert| &alert.labels);
        previous_labels.ne(alerts.iter().map(|alert| &alert.labels))
    }

    pub(super) fn tenants(&self) -> impl Iterator<Item = TenantId> {
        self.by_tenant.keys().copied()
    }

    pub(super) fn to_vec(&self) -> Vec<Alert> {
        self.by_tenant.values().flatten().cloned().collect()
    }
}
