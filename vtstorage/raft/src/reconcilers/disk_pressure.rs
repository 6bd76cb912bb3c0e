//! Leader task that moves slots away from nodes under disk pressure, and gives those nodes their share back later.
//! [`common_cluster::next_disk_pressure_change`] selects the nodes.

use crate::core::ClusterCore;
use common_cluster::{ClusterCommand, ClusterState, FeatureLevel, NodeId, next_disk_pressure_change};
use std::time::Duration;
use tokio::time::Instant;

/// How long disk pressure must last before slots are moved. Merges and snapshots take up space temporarily.
const DISK_PRESSURE_DEBOUNCE: Duration = Duration::from_secs(10);

/// Handles disk pressure during one term as the leader.
#[derive(Default)]
pub(super) struct DiskPressureReconciler {
    /// The next node to give up its slots (true) or get its share back (false), and since when that has been due.
    pending: Option<((NodeId, bool), Instant)>,
}

impl DiskPressureReconciler {
    pub(super) fn step(&mut self, core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
        if state.level < FeatureLevel::CONFIRMATIONS {
            return None;
        }
        let (node, under_pressure) = self
            .debounce(next_disk_pressure_change(state, &core.grantor.live_reports()), |node| {
                state.member(node).is_some_and(|member| member.full)
            })?;
        let addr = state.member(node).map_or("", |member| member.addr.as_str());
        if under_pressure {
            tracing::warn!(
                %node,
                addr,
                "a storage node has too little free disk space for its share of the spans: moving its slots to other nodes"
            )
        } else {
            tracing::info!(%node, addr, "a storage node is assigned its share of the slots again")
        }
        Some(ClusterCommand::SetDiskPressure {
            node,
            disk_pressure: under_pressure,
        })
    }

    /// Returns `due` once it has been due for long enough. There is no delay for a node that already rejects spans.
    fn debounce(&mut self, due: Option<(NodeId, bool)>, is_full: impl Fn(NodeId) -> bool) -> Option<(NodeId, bool)> {
        let Some((node, under_pressure)) = due else {
            self.pending = None;
            return None;
        };
        let since = match self.pending {
            Some((next, since)) if next == (node, under_pressure) => since,
            _ => Instant::now(),
        };
        self.pending = Some(((node, under_pressure), since));
        let is_urgent = under_pressure && is_full(node);
        (is_urgent || since.elapsed() >= DISK_PRESSURE_DEBOUNCE).then_some((node, under_pressure))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn brief_disk_pressure_moves_no_slots() {
        let mut reconciler = DiskPressureReconciler::default();
        let pressure = Some((NodeId(1), true));
        let relief = Some((NodeId(1), false));
        let not_full = |_| false;
        assert_eq!(reconciler.debounce(pressure, not_full), None);
        tokio::time::advance(DISK_PRESSURE_DEBOUNCE / 2).await;
        assert_eq!(reconciler.debounce(None, not_full), None);
        assert_eq!(reconciler.debounce(pressure, not_full), None);
        tokio::time::advance(DISK_PRESSURE_DEBOUNCE / 2).await;
        assert_eq!(reconciler.debounce(pressure, not_full), None);
        tokio::time::advance(DISK_PRESSURE_DEBOUNCE / 2).await;
        assert_eq!(reconciler.debounce(pressure, not_full), pressure);
        assert_eq!(reconciler.debounce(relief, |_| true), None);
        assert_eq!(
            reconciler.debounce(pressure, |_| true),
            pressure,
            "a full disk is not debounced"
        );
    }
}
