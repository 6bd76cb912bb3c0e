//! Collects the rejected spans of one tenant from the reports of the processes that receive spans.

use crate::ui::UiStorageBackend;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_server::rpc::{NoticeExchange, NoticeTopic, REJECTION_REPORT_INTERVAL, RejectionReport, RequestRejections};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A node is silent if it has missed this many reports. The margin also covers a difference between the clocks.
const MAX_MISSED_REPORTS: u32 = 6;

/// The spans of a service that all nodes together rejected with one message.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct RejectionTotal {
    pub(super) message: String,
    pub(super) spans: u64,
    pub(super) last_at: UnixNanos,
}

/// How complete the rejections are. Select nodes have no list of insert nodes: they know only those that have reported.
#[derive(PartialEq, Debug, Default, Serialize)]
pub(super) struct RejectionCoverage {
    /// Number of processes with a current report. If there is none, rejections are unknown
    reporting_nodes: usize,
    /// Number of processes that have stopped reporting within the last hour. Their last reports are included
    silent_nodes: usize,
    /// True if a process may have evicted older rejections
    is_truncated: bool,
}

#[derive(Default)]
pub(super) struct TenantRejections {
    /// The latest rejection of each service comes first
    pub(super) by_service: BTreeMap<Arc<str>, Vec<RejectionTotal>>,
    pub(super) coverage: RejectionCoverage,
    /// The requests that were rejected as a whole, by any node and for any tenant
    pub(super) requests: Vec<RequestRejections>,
}

/// Returns reports with the ids of their senders. They have the entries of all tenants.
pub(super) async fn read_reports(storage: &UiStorageBackend) -> Vec<(u64, RejectionReport)> {
    match storage {
        UiStorageBackend::Local { rejections, .. } => vec![(0, rejections())],
        UiStorageBackend::Cluster(view) => {
            let notices = NoticeExchange::for_reading(view.clone(), NoticeTopic::Rejections);
            let reports = notices.exchange(&RejectionReport::default()).await;
            reports.unwrap_or_default()
        }
    }
}

impl TenantRejections {
    /// Adds up the rejected spans of `tenant`, and drops those of all other tenants.
    pub(super) fn from_reports(mut reports: Vec<(u64, RejectionReport)>, tenant: TenantId, now: UnixNanos) -> Self {
        // Each storage node returns its own copy of a report. Select nodes publish empty ones.
        reports.retain(|(_, report)| report.created_at > 0);
        reports.sort_by_key(|(sender, report)| (*sender, Reverse(report.created_at)));
        reports.dedup_by_key(|(sender, _)| *sender);

        let silent_before = now.saturating_sub(REJECTION_REPORT_INTERVAL * MAX_MISSED_REPORTS);
        let mut found = Self::default();
        for (_, report) in reports {
            if report.created_at < silent_before.0 {
                found.coverage.silent_nodes += 1;
            } else {
                found.coverage.reporting_nodes += 1;
            }
            found.coverage.is_truncated |= report.is_full;
            found.requests.extend(report.requests);
            for entry in report.rejections.into_iter().filter(|entry| entry.tenant == tenant.0) {
                let added = RejectionTotal {
                    message: entry.message,
                    spans: entry.spans,
                    last_at: UnixNanos(entry.last_at),
                };
                found.add(entry.service.into(), added);
            }
        }
        for totals in found.by_service.values_mut() {
            totals.sort_by_key(|total| Reverse(total.last_at));
        }
        found
    }

    fn add(&mut self, service: Arc<str>, added: RejectionTotal) {
        let totals = self.by_service.entry(service).or_default();
        match totals.iter_mut().find(|total| total.message == added.message) {
            Some(total) => {
                total.spans = total.spans.saturating_add(added.spans);
                total.last_at = total.last_at.max(added.last_at);
            }
            None => totals.push(added),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_server::rpc::ServiceRejection;

    fn report(seconds: u64, tenant: u64, spans: u64) -> RejectionReport {
        let created_at = UnixNanos::from_secs(seconds).0;
        let entry = ServiceRejection {
            tenant,
            service: "shop".to_owned(),
            message: "too old".to_owned(),
            spans,
            last_at: created_at,
        };
        RejectionReport {
            created_at,
            rejections: vec![entry],
            ..RejectionReport::default()
        }
    }

    #[test]
    fn the_latest_report_of_each_node_counts_once_and_only_for_its_tenant() {
        let reports = vec![
            (1, report(980, 7, 1)),
            (1, report(990, 7, 2)),
            (2, report(500, 7, 10)),
            (1, report(990, 7, 2)),
            (3, report(995, 8, 100)),
            (4, RejectionReport::default()),
        ];
        let found = TenantRejections::from_reports(reports, TenantId(7), UnixNanos::from_secs(1_000));
        let total = RejectionTotal {
            message: "too old".to_owned(),
            spans: 12,
            last_at: UnixNanos::from_secs(990),
        };
        assert_eq!(found.by_service["shop"], [total]);
        let coverage = RejectionCoverage {
            reporting_nodes: 2,
            silent_nodes: 1,
            is_truncated: false,
        };
        assert_eq!(found.coverage, coverage);
    }
}
