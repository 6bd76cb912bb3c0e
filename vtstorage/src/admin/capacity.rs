//! Reports whether the disks have space for a repair, before and during an outage, and what was deleted for space.

use super::replication_report::node_addr;
use common_base::config::ByteSize;
use common_cluster::{
    ClusterState, HeartbeatReports, NodeId, RebalanceLimits, SpaceShortfall, forecast_outage, plan_rebalancing,
};
use common_model::date::Date;
use common_server::api::cluster_status::OutageInfo;
use metrics::{describe_gauge, gauge};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A longer forecast would mean nothing.
const MAX_INGESTION_SECONDS: u64 = 365 * 86_400;

/// Returns the current outage if nodes with replicas are down. Otherwise returns the worst of the outages of the largest
/// node and of each zone.
pub(super) fn worst_outage(state: &ClusterState, reports: &HeartbeatReports) -> Option<OutageInfo> {
    if reports.is_empty() {
        return None;
    }
    let mut absent = Vec::from_iter(state.placement.replica_nodes());
    absent.retain(|node| !reports.contains_key(node));
    if !absent.is_empty() {
        let addrs: Vec<String> = absent.iter().map(|node| node_addr(state, *node)).collect();
        return Some(outage_info(state, reports, addrs.join(", "), &absent));
    }
    let owners = || state.members.values().filter(|member| member.can_own_slots());
    let mut zones: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for member in owners() {
        zones.entry(&member.zone).or_default().push(member.id);
    }
    let largest = owners().max_by_key(|member| member.weight)?;
    let mut outages = vec![(largest.addr.clone(), vec![largest.id])];
    // A cluster within one zone is not meant to survive its loss.
    if zones.len() > 1 {
        outages.extend(zones.into_iter().map(|(zone, nodes)| (format!("zone {zone}"), nodes)));
    }
    let outages = outages
        .into_iter()
        .map(|(name, lost)| outage_info(state, reports, name, &lost));
    outages.min_by_key(|outage| {
        (
            outage.can_absorb,
            Reverse(outage.missing_bytes),
            outage.ingestion_seconds,
        )
    })
}

fn outage_info(state: &ClusterState, reports: &HeartbeatReports, without: String, lost: &[NodeId]) -> OutageInfo {
    let forecast = forecast_outage(state, reports, lost);
    let mut entries = state.placement.slots.iter().flatten();
    let loses_spans =
        entries.any(|entry| !entry.replicas.is_empty() && entry.replicas.iter().all(|node| lost.contains(node)));
    OutageInfo {
        without,
        can_absorb: !loses_spans && forecast.has_enough_nodes && forecast.shortfalls.is_empty(),
        missing_bytes: forecast
            .shortfalls
            .into_values()
            .map(SpaceShortfall::missing_bytes)
            .max()
            .unwrap_or(0),
        ingestion_seconds: forecast
            .ingestion_time
            .map(|time| time.as_secs().min(MAX_INGESTION_SECONDS)),
    }
}

pub(super) fn outage_warning(outage: &OutageInfo) -> Option<String> {
    (outage.missing_bytes > 0).then(|| {
        format!(
            "if {} stays down, its replicas cannot be recreated: the other nodes need up to {} more disk space each \
             (see VtNoSpaceForRepair in docs/runbooks.md)",
            outage.without,
            ByteSize::rounded(outage.missing_bytes)
        )
    })
}

/// Describes why the replacement of a node that is down would wait, with a leading space.
pub(super) fn describe_waiting_replacement(
    state: &ClusterState,
    reports: &HeartbeatReports,
    node: NodeId,
) -> Option<String> {
    let outage = outage_info(state, reports, node_addr(state, node), &[node]);
    (outage.missing_bytes > 0).then(|| {
        format!(
            " They need up to {} more disk space each, and take over only its new spans until they have that.",
            ByteSize::rounded(outage.missing_bytes)
        )
    })
}

/// One warning for each node to which the leader starts no transfers, because its share would not fit.
pub(super) fn shortfall_warnings(
    state: &ClusterState,
    reports: &HeartbeatReports,
    limits: RebalanceLimits,
) -> Vec<String> {
    let shortfalls = plan_rebalancing(state, limits, reports, |node| reports.contains_key(&node)).shortfalls;
    let warning = |(node, shortfall): (NodeId, SpaceShortfall)| {
        let time = forecast_outage(state, reports, &[]).ingestion_time;
        let time = time.map(|time| format!(", and new spans fit for about {} more hours", time.as_secs() / 3_600));
        format!(
            "transfers to {} are waiting for disk space: its share of the spans needs {}, it has space for {}{}. Start \
             the nodes that are down, enlarge its disk, add a storage node, or give up the oldest days with `vtctl \
             settings retention=…` (see VtTransferWaitsForSpace in docs/runbooks.md)",
            node_addr(state, node),
            ByteSize::rounded(shortfall.needed_bytes),
            ByteSize::rounded(shortfall.available_bytes),
            time.unwrap_or_default(),
        )
    };
    shortfalls.into_iter().map(warning).collect()
}

/// Returns the first day that the longest retention keeps.
pub(super) fn first_day_by_age(state: &ClusterState) -> Option<Date> {
    let today = state.today?;
    let tenant_retentions = state.tenants.iter().filter_map(|(_, days)| days.policy.retention_days);
    let tenant_days = tenant_retentions.map(|days| today.saturating_sub(days));
    Some(tenant_days.fold(state.settings.oldest_day(today), Date::min))
}

/// Warns of the days that a disk usage limit has deleted, until their retention has ended too.
pub(super) fn early_deletion_warning(state: &ClusterState) -> Option<String> {
    let kept_from = state.evicted_before();
    (kept_from > first_day_by_age(state)?).then(|| {
        format!(
            "the spans before {kept_from} were deleted before the end of their retention, because a disk reached its \
             --retention.maxDisk… limit: add disk space, or shorten the retention"
        )
    })
}

pub(super) fn describe_gauges() {
    describe_gauge!(
        "vt_cluster_repair_missing_bytes",
        "Disk space that the fullest remaining node would lack to recreate the replicas of the largest node or zone"
    );
}

/// The gauge keeps its value while there is no quorum.
pub(super) fn update_gauges(state: &ClusterState, reports: &HeartbeatReports) {
    if let Some(outage) = worst_outage(state, reports) {
        gauge!("vt_cluster_repair_missing_bytes").set(outage.missing_bytes as f64);
    }
}
