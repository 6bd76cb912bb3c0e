//! Counts rejected spans by tenant, service and message, for the table of senders in the web UI. The counts are kept
//! only in memory. In a cluster, each insert node publishes them as a notice, which select nodes read.

use crate::report::IngestReport;
use common_cluster::ClusterView;
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_server::http::RejectedExports;
use common_server::rpc::{NoticeExchange, NoticeTopic, REJECTION_REPORT_INTERVAL, RejectionReport, ServiceRejection};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// Every insert node receives the reports of all others, so a report must stay small.
const MAX_ENTRIES: usize = 256;

/// Longer service names are truncated.
const MAX_SERVICE_NAME_BYTES: usize = 200;

/// The rejections of this process, least recent first. An entry expires a day after its latest rejection.
#[derive(Default)]
pub(crate) struct RecentRejections(Mutex<Vec<ServiceRejection>>);

impl RecentRejections {
    /// Counts the rejected spans of a request. `report` must already be redacted, because masking rules may not
    /// recognize a truncated secret.
    pub(crate) fn record(&self, tenant: TenantId, report: &IngestReport, now: UnixNanos) {
        for (service, message, spans) in report.service_rejections() {
            let service = &service[..service.floor_char_boundary(MAX_SERVICE_NAME_BYTES)];
            self.add(ServiceRejection {
                tenant: tenant.0,
                service: service.to_owned(),
                message,
                spans,
                last_at: now.0,
            });
        }
    }

    fn add(&self, mut added: ServiceRejection) {
        let mut entries = self.0.lock();
        remove_expired(&mut entries, UnixNanos(added.last_at));
        let existing = entries.iter().position(|entry| {
            entry.tenant == added.tenant && entry.service == added.service && entry.message == added.message
        });
        if let Some(index) = existing {
            added.spans = added.spans.saturating_add(entries.remove(index).spans);
        }
        entries.push(added);
        if entries.len() > MAX_ENTRIES {
            evict_one(&mut entries);
        }
    }

    /// Returns the entries of all tenants.
    pub(crate) fn report(&self, now: UnixNanos) -> RejectionReport {
        let mut entries = self.0.lock();
        remove_expired(&mut entries, now);
        RejectionReport {
            created_at: now.0,
            rejections: entries.to_vec(),
            is_full: entries.len() >= MAX_ENTRIES,
            requests: Vec::new(),
        }
    }

    /// Publishes the report for the lifetime of the process. An empty report is published too, so that select nodes can
    /// tell a node without rejections from one that they cannot hear.
    pub(crate) async fn publish(self: Arc<Self>, exports: RejectedExports, view: Arc<dyn ClusterView>) {
        let notices = NoticeExchange::new(view, NoticeTopic::Rejections);
        loop {
            let report = exports.add_to(self.report(UnixNanos::now()));
            // The exchange fails until the node has received the cluster state, a moment after startup.
            let pause = match notices.exchange(&report).await {
                Some(_) => REJECTION_REPORT_INTERVAL,
                None => REJECTION_REPORT_INTERVAL / 10,
            };
            tokio::time::sleep(pause).await;
        }
    }
}

fn remove_expired(entries: &mut Vec<ServiceRejection>, now: UnixNanos) {
    entries.retain(|entry| now.0.saturating_sub(entry.last_at) < NANOS_PER_DAY);
}

/// Evicts the least recent entry of the tenant with the most entries, so that one tenant cannot displace the others.
fn evict_one(entries: &mut Vec<ServiceRejection>) {
    let mut counts: HashMap<u64, usize> = HashMap::new();
    for entry in entries.iter() {
        *counts.entry(entry.tenant).or_default() += 1;
    }
    let largest = counts.values().max();
    if let Some(index) = entries.iter().position(|entry| counts.get(&entry.tenant) == largest) {
        entries.remove(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp::validate::{RejectLocation, SpanRejectReason, SpanRejections};

    fn rejected(service: &str, reason: SpanRejectReason) -> IngestReport {
        let mut rejections = SpanRejections::default();
        rejections.add(RejectLocation::Span, reason, 2);
        IngestReport {
            by_service: vec![(service.to_owned(), rejections)],
            ..IngestReport::default()
        }
    }

    #[test]
    fn counts_add_up_until_a_day_passes_without_a_rejection() {
        let recent = RecentRejections::default();
        let report = rejected("shop", SpanRejectReason::InvalidSpanId);
        let counts_at = |time| -> Vec<u64> {
            let entries = recent.report(UnixNanos(time)).rejections;
            entries.iter().map(|entry| entry.spans).collect()
        };
        recent.record(TenantId(1), &report, UnixNanos(0));
        recent.record(TenantId(2), &report, UnixNanos(0));
        recent.record(TenantId(1), &report, UnixNanos(5));
        assert_eq!(counts_at(5), [2, 4]);
        assert_eq!(counts_at(NANOS_PER_DAY), [4]);
        assert!(counts_at(NANOS_PER_DAY + 5).is_empty());
    }

    #[test]
    fn a_tenant_with_many_long_names_displaces_only_its_own_entries() {
        let recent = RecentRejections::default();
        let reason = SpanRejectReason::InvalidSpanId;
        recent.record(TenantId(1), &rejected("shop", reason), UnixNanos(1));
        assert!(!recent.report(UnixNanos(1)).is_full);
        for number in 0..2 * MAX_ENTRIES {
            let service = format!("{number}{}", "é".repeat(MAX_SERVICE_NAME_BYTES));
            recent.record(TenantId(2), &rejected(&service, reason), UnixNanos(2));
        }
        let report = recent.report(UnixNanos(2));
        assert!(report.is_full);
        assert_eq!(report.rejections.len(), MAX_ENTRIES);
        assert_eq!(report.rejections[0].service, "shop");
        let longest = report.rejections.iter().map(|entry| entry.service.len()).max();
        assert!(longest <= Some(MAX_SERVICE_NAME_BYTES));
    }

    #[test]
    fn the_retention_warning_is_added_only_to_the_reason_that_it_explains() {
        let recent = RecentRejections::default();
        for reason in [SpanRejectReason::StartTooOld, SpanRejectReason::InvalidSpanId] {
            let report = IngestReport {
                warning: Some("own retention".to_owned()),
                ..rejected("shop", reason)
            };
            recent.record(TenantId(1), &report, UnixNanos(1));
        }
        let entries = recent.report(UnixNanos(1)).rejections;
        let messages: Vec<&str> = entries.iter().map(|entry| entry.message.as_str()).collect();
        let expected = [
            "start time is older than --retentionPeriod; own retention",
            "span id must be 8 bytes, not zero",
        ];
        assert_eq!(messages, expected);
    }
}
