//! The names that senders use for tenants where no tenants file defines any. Such a name selects no tenant, so without
//! this record, clients with different names would share one and not know it.

use common_model::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum number of tenants with a name. Every state update sends the whole list to all nodes.
pub const MAX_BOUND_NAMES: usize = 1_000;

/// For each tenant, the first name under which it has received spans.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BoundTenantNames(pub BTreeMap<TenantId, String>);

impl BoundTenantNames {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, tenant: TenantId) -> Option<String> {
        self.0.get(&tenant).cloned()
    }

    /// Records the name, unless the tenant already has one or the list is full. Returns true if it did.
    pub(crate) fn bind(&mut self, tenant: TenantId, name: &str) -> bool {
        if self.0.contains_key(&tenant) || self.0.len() >= MAX_BOUND_NAMES {
            return false;
        }
        self.0.insert(tenant, name.to_owned());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_name_stays_and_the_list_is_bounded() {
        let mut names = BoundTenantNames::default();
        assert!(names.bind(TenantId(0), "payroll"));
        assert!(!names.bind(TenantId(0), "shop"));
        assert_eq!(names.get(TenantId(0)).as_deref(), Some("payroll"));
        for tenant in 1..=MAX_BOUND_NAMES as u64 {
            names.bind(TenantId(tenant), "shop");
        }
        assert_eq!(names.0.len(), MAX_BOUND_NAMES);
        let json = serde_json::to_string(&names).unwrap();
        assert_eq!(serde_json::from_str::<BoundTenantNames>(&json).unwrap(), names);
    }
}
