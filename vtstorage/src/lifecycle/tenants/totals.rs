//! Counts the spans of a whole cluster, so that a dry run can say how many a change of the default retention affects.

use super::service::TenantPolicyService;
use crate::lifecycle::metadata_store::MetadataError;
use common_cluster::{ClusterState, NodeId};
use common_model::date::Date;
use common_model::ids::TenantId;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The spans of the tenants with the default retention, on all nodes and in object storage, including the trash. Each
/// span counts once, regardless of its replicas.
#[derive(Debug)]
pub(crate) struct ClusterSpanTotals {
    pub(crate) by_day: BTreeMap<Date, u64>,
    /// The reason why the real numbers may differ, if any.
    pub(crate) uncertainty: Option<String>,
}

impl ClusterSpanTotals {
    pub(crate) fn spans_in(&self, days: &Range<Date>) -> u64 {
        let in_range = self.by_day.iter().filter(|(day, _)| days.contains(day));
        in_range.map(|(_, spans)| *spans).fold(0, u64::saturating_add)
    }
}

impl TenantPolicyService {
    pub(crate) async fn collect_span_totals(&self, state: &ClusterState) -> Result<ClusterSpanTotals, MetadataError> {
        let cold_usage = self.engine.with_tiering_status(|status| status.tenant_usage.clone());
        let mut tenants: BTreeSet<TenantId> = cold_usage.keys().copied().collect();
        let mut uncertainty = None;
        let has_unread_partition =
            state.tiering.days.iter().any(|(day, partition)| {
                partition.spans() > 0 && !cold_usage.values().any(|days| days.contains_key(day))
            });
        if has_unread_partition {
            uncertainty = Some("this node has not counted all partitions in the bucket".to_owned());
        }

        // A small tenant may have spans on a few nodes only.
        let request = |node: &NodeId| self.metadata.tenant_usage(*node, Vec::new());
        let responses = join_all(state.members.keys().map(request)).await;
        for (member, response) in state.members.values().zip(responses) {
            match response {
                Ok(Some(usage)) => tenants.extend(usage.tenants.into_keys()),
                Ok(None) | Err(_) => uncertainty = Some(format!("{} did not respond", member.addr)),
            }
        }
        tenants.retain(|tenant| state.tenants.retention_days(*tenant).is_none());

        let usage = self.collect_usage(tenants.iter().copied().collect()).await?;
        let mut by_day: BTreeMap<Date, u64> = BTreeMap::new();
        for tenant in tenants {
            for (day, used) in usage.for_tenant(tenant) {
                let spans = by_day.entry(*day).or_default();
                *spans = spans.saturating_add(used.spans);
            }
        }
        Ok(ClusterSpanTotals {
            by_day,
            uncertainty: usage.uncertainty.or(uncertainty),
        })
    }
}
