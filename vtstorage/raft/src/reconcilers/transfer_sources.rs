//! Keeps transfers from reading a node with corrupt data while another replica is intact. They would fail until the node
//! is repaired, and its repair may need the disk space that only these transfers can free.

use common_cluster::{ClusterState, HeartbeatReports, NodeId, TransferSpec};

/// If the source of a transfer has corrupt data, returns the part of it that an intact replica can send instead.
pub(super) fn redirect_from_corrupt_source(
    state: &ClusterState,
    reports: &HeartbeatReports,
    spec: &TransferSpec,
    is_healthy: impl Fn(NodeId) -> bool,
) -> Option<TransferSpec> {
    let is_corrupt = |node| reports.get(&node).is_some_and(|report| report.corrupt_items > 0);
    if !is_corrupt(spec.from) {
        return None;
    }
    let replicas = |slot| state.placement.replicas(slot, spec.epochs.0);
    let mut candidates = spec.slots.iter().flat_map(replicas).copied();
    let from = candidates.find(|node| is_healthy(*node) && state.in_sync(*node) && !is_corrupt(*node))?;
    Some(TransferSpec {
        slots: spec
            .slots
            .iter()
            .filter(|slot| replicas(*slot).contains(&from))
            .collect(),
        from,
        ..*spec
    })
}
