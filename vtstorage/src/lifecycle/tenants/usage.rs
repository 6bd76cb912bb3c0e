//! Estimates the size of one replica of each tenant's spans from the usage that the nodes report. It does no I/O.
//!
//! Partitions are dropped and spans are rejected based on this estimate, so it is never too high: when in doubt, it is
//! too low.

use common_cluster::{DailyUsage, NodeTenantUsage, UsageByDay};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::collections::BTreeMap;

/// The storage usage of tenants, per day and for one replica.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct TenantUsageEstimate {
    tenants: BTreeMap<TenantId, UsageByDay>,
    /// The reason why the real usage may be higher, if any.
    pub(super) caveat: Option<String>,
}

static NO_USAGE: UsageByDay = UsageByDay::new();

impl TenantUsageEstimate {
    /// Combines the reports of a cluster with `replicas` replicas of each span. `unresponsive` has the addresses of the
    /// members that did not respond.
    pub(super) fn from_node_reports(nodes: &[NodeTenantUsage], unresponsive: &[String], replicas: u64) -> Self {
        // During rebalancing, more nodes hold a span than the replication factor requires. But no node holds it twice,
        // and at most `replicas` settled nodes hold it.
        let is_settled = nodes.iter().all(|node| node.is_settled);
        let per_replica = |reports: &[(DailyUsage, bool)], metric: fn(&DailyUsage) -> u64| {
            let largest = reports.iter().map(|(usage, _)| metric(usage)).max().unwrap_or_default();
            let settled = reports.iter().filter(|(_, is_settled)| *is_settled);
            let total = settled.map(|(usage, _)| metric(usage)).fold(0, u64::saturating_add);
            largest.max(total / replicas.max(1))
        };
        let mut reported: BTreeMap<(TenantId, Date), Vec<(DailyUsage, bool)>> = BTreeMap::new();
        for node in nodes {
            for (tenant, days) in &node.tenants {
                for (day, usage) in days {
                    reported
                        .entry((*tenant, *day))
                        .or_default()
                        .push((*usage, node.is_settled));
                }
            }
        }
        let mut tenants: BTreeMap<TenantId, UsageByDay> = BTreeMap::new();
        for ((tenant, day), reports) in reported {
            let usage = DailyUsage {
                spans: per_replica(&reports, |usage| usage.spans),
                bytes: per_replica(&reports, |usage| usage.bytes),
            };
            tenants.entry(tenant).or_default().insert(day, usage);
        }
        let reason = match unresponsive {
            [] => (!is_settled).then(|| "spans are moving between nodes".to_owned()),
            unresponsive => Some(format!("{} did not respond", unresponsive.join(", "))),
        };
        let caveat = reason.map(|reason| format!("There may be more spans and bytes than shown here: {reason}."));
        Self { tenants, caveat }
    }

    /// Adds the usage in object storage. A partition that is also still on local disks counts once.
    pub(super) fn add_cold_usage(&mut self, tenant: TenantId, days: &UsageByDay) {
        self.tenants.entry(tenant).or_default().extend(days);
    }

    pub(super) fn for_tenant(&self, tenant: TenantId) -> &UsageByDay {
        self.tenants.get(&tenant).unwrap_or(&NO_USAGE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Estimates the usage from nodes that report these byte counts for one tenant and day, with two replicas of each
    /// span.
    fn estimate(bytes: &[u64], unresponsive: &[String], is_settled: bool) -> (u64, bool) {
        let node = |bytes: &u64| NodeTenantUsage {
            tenants: [(
                TenantId(1),
                [(
                    Date(5),
                    DailyUsage {
                        spans: 1,
                        bytes: *bytes,
                    },
                )]
                .into(),
            )]
            .into(),
            is_settled,
        };
        let usage =
            TenantUsageEstimate::from_node_reports(&bytes.iter().map(node).collect::<Vec<_>>(), unresponsive, 2);
        (usage.for_tenant(TenantId(1))[&Date(5)].bytes, usage.caveat.is_some())
    }

    #[test]
    fn estimate_never_exceeds_one_replica() {
        assert_eq!(estimate(&[200, 200, 200], &[], true), (300, false));
        assert_eq!(estimate(&[200, 200], &["c:1".to_owned()], true), (200, true));
        // A fourth node has received its share, and the others have not dropped it yet.
        assert_eq!(estimate(&[200, 200, 200, 150], &[], false), (200, true));
    }

    #[test]
    fn settled_nodes_count_while_others_are_rebalancing() {
        let days = UsageByDay::from([(Date(5), DailyUsage { spans: 1, bytes: 100 })]);
        let node = |index| NodeTenantUsage {
            tenants: [(TenantId(1), days.clone())].into(),
            is_settled: index < 8,
        };
        let nodes: Vec<_> = (0..10).map(node).collect();
        let usage = TenantUsageEstimate::from_node_reports(&nodes, &[], 2);
        assert_eq!(usage.for_tenant(TenantId(1))[&Date(5)].bytes, 400);
    }
}
