//! The export requests that were rejected as a whole, by sender address and status.

use common_model::ids::TenantId;
use common_server::rpc::RequestRejections;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;

#[derive(Serialize)]
pub(super) struct RejectedRequestsRow {
    /// Empty if it is unknown
    address: String,
    /// `null` if the request did not pass access control
    tenant: Option<String>,
    /// The HTTP status, or its equivalent for gRPC
    status: u32,
    requests: u64,
    /// In nanoseconds since the Unix epoch
    last_at: String,
}

/// Adds up the entries of all nodes, latest first. With `only`, it drops those that do not belong to this tenant.
pub(super) fn build_rows(mut entries: Vec<RequestRejections>, only: Option<TenantId>) -> Vec<RejectedRequestsRow> {
    entries.retain(|entry| only.is_none_or(|tenant| entry.tenant == Some(tenant.0)));
    entries.sort_by_key(|entry| Reverse(entry.last_at));
    let mut rows: Vec<RejectedRequestsRow> = Vec::new();
    let mut indexes = BTreeMap::new();
    for entry in entries {
        let key = (entry.tenant, entry.address.clone(), entry.status);
        let index = *indexes.entry(key).or_insert(rows.len());
        if let Some(row) = rows.get_mut(index) {
            row.requests = row.requests.saturating_add(entry.requests);
        } else {
            rows.push(RejectedRequestsRow {
                address: entry.address,
                tenant: entry.tenant.map(|tenant| TenantId(tenant).to_string()),
                status: entry.status,
                requests: entry.requests,
                last_at: entry.last_at.to_string(),
            });
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_sees_neither_other_tenants_nor_senders_without_credentials() {
        let entry = |tenant, status, last_at| RequestRejections {
            tenant,
            address: "192.0.2.1".to_owned(),
            status,
            requests: 2,
            last_at,
        };
        let entries = vec![
            entry(Some(7), 429, 1),
            entry(None, 401, 2),
            entry(Some(8), 429, 3),
            entry(Some(7), 429, 4),
        ];
        let counts = |only| -> Vec<(u32, u64)> {
            let rows = build_rows(entries.clone(), only);
            rows.iter().map(|row| (row.status, row.requests)).collect()
        };
        assert_eq!(counts(None), [(429, 4), (429, 2), (401, 2)]);
        assert_eq!(counts(Some(TenantId(7))), [(429, 4)]);
        assert!(counts(Some(TenantId(0))).is_empty());
    }
}
