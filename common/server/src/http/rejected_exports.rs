//! Counts the export requests that were rejected as a whole, for the web UI. Their spans were not read, so the sender is
//! known only by its address. The counts are kept only in memory.

use crate::rpc::{RejectionReport, RequestRejections};
use axum::http::StatusCode;
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;

/// Every insert node receives the reports of all others, and a sender needs no credentials to add an entry.
const MAX_ENTRIES: usize = 128;

/// The rejected exports of all listeners of a process, least recent first. Clones share the counts.
#[derive(Clone, Default)]
pub struct RejectedExports(Arc<Mutex<Vec<RequestRejections>>>);

impl RejectedExports {
    /// Counts a request. `tenant` is `None` unless access control has confirmed that the sender may use it.
    pub(super) fn record(&self, tenant: Option<TenantId>, sender: Option<IpAddr>, status: StatusCode, now: UnixNanos) {
        let mut added = RequestRejections {
            tenant: tenant.map(|tenant| tenant.0),
            address: sender.map(|ip| ip.to_canonical().to_string()).unwrap_or_default(),
            status: status.as_u16().into(),
            requests: 1,
            last_at: now.0,
        };
        let mut entries = self.0.lock();
        remove_expired(&mut entries, now.0);
        let existing = entries.iter().position(|entry| {
            entry.tenant == added.tenant && entry.address == added.address && entry.status == added.status
        });
        if let Some(index) = existing {
            added.requests = entries.remove(index).requests.saturating_add(1);
        }
        entries.push(added);
        if entries.len() > MAX_ENTRIES {
            entries.remove(0);
        }
    }

    /// Adds the entries of all tenants to a report of rejected spans.
    pub fn add_to(&self, report: RejectionReport) -> RejectionReport {
        let mut entries = self.0.lock();
        remove_expired(&mut entries, report.created_at);
        RejectionReport {
            requests: entries.to_vec(),
            is_full: report.is_full || entries.len() >= MAX_ENTRIES,
            ..report
        }
    }
}

fn remove_expired(entries: &mut Vec<RequestRejections>, now: u64) {
    entries.retain(|entry| now.saturating_sub(entry.last_at) < NANOS_PER_DAY);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_addresses_evict_the_least_recent_and_entries_expire_after_a_day() {
        let exports = RejectedExports::default();
        let record = |host: u8| {
            let sender = Some(IpAddr::from([192, 0, 2, host]));
            exports.record(None, sender, StatusCode::UNAUTHORIZED, UnixNanos(1));
        };
        let report_at = |created_at| {
            exports.add_to(RejectionReport {
                created_at,
                ..RejectionReport::default()
            })
        };
        for host in 1..=200 {
            record(host);
            record(0);
        }
        let report = report_at(1);
        assert_eq!((report.is_full, report.requests.len()), (true, MAX_ENTRIES));
        let latest = report.requests.last().unwrap();
        assert_eq!((latest.address.as_str(), latest.requests), ("192.0.2.0", 200));
        assert!(report_at(1 + NANOS_PER_DAY).requests.is_empty());
    }
}
