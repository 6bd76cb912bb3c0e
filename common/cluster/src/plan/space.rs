//! The rule for disk space that drains, repairs and all other transfers follow: a node receives stored spans only if its
//! whole share fits below its ceiling.
//!
//! This is all or nothing. If the share does not fit, new spans alone will fill the disk in time, and each copied byte
//! would make that happen sooner.

use crate::{ClusterState, DiskCapacity, HeartbeatReports, NodeId, estimate_slot_bytes, target_shares};
use std::collections::BTreeMap;
use std::time::Duration;

/// Until a first day has ended, the reserve for new spans is this fraction of the stored ones.
const INITIAL_RESERVE_DIVISOR: u64 = 10;
/// The estimated size of a share is too high by up to this fraction while spans are being copied and dropped.
const ESTIMATE_ERROR_DIVISOR: u64 = 10;
const SECONDS_PER_DAY: f64 = 86_400.0;

/// A node's share of the spans is larger than its disk allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceShortfall {
    pub needed_bytes: u64,
    pub available_bytes: u64,
}

impl SpaceShortfall {
    pub fn missing_bytes(self) -> u64 {
        self.needed_bytes.saturating_sub(self.available_bytes)
    }
}

/// Why a node receives spans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ShareChange {
    /// Fewer nodes store the spans, or they store more replicas. The node also needs a reserve for one day of new
    /// spans, because space is freed only once a day.
    Grows,
    /// The node is new, has returned or has a new disk. It becomes no fuller than the others, which may have no reserve
    /// either: a cluster can be limited by its disks instead of its retention.
    Fills,
}

/// Predicts the size of a node from its number of slots.
pub(super) struct SpaceForecast<'a> {
    reports: &'a HeartbeatReports,
    slot_bytes: u64,
    /// The size of one day of one slot. `None` until a first day has ended.
    daily_slot_bytes: Option<u64>,
}

impl<'a> SpaceForecast<'a> {
    pub(super) fn new(state: &ClusterState, reports: &'a HeartbeatReports) -> Self {
        let slot_bytes = estimate_slot_bytes(state, reports).unwrap_or(0);
        let capacities = || reports.values().filter_map(|report| report.capacity);
        let day_bytes: f64 = capacities().map(|capacity| capacity.day_bytes as f64).sum();
        let data_bytes: f64 = capacities().map(|capacity| capacity.data_bytes as f64).sum();
        Self {
            reports,
            slot_bytes,
            daily_slot_bytes: (day_bytes > 0.0).then(|| (slot_bytes as f64 * (day_bytes / data_bytes).min(1.0)) as u64),
        }
    }

    /// Returns what `node` lacks to own this many slots. A node that has not reported its disk is assumed to have space.
    pub(super) fn shortfall(&self, node: NodeId, slots: usize, change: ShareChange) -> Option<SpaceShortfall> {
        let available_bytes = self.capacity(node)?.ceiling_bytes;
        let share = self.slot_bytes.saturating_mul(slots as u64);
        let (needed_bytes, tolerance) = match change {
            ShareChange::Grows => {
                let reserve = self
                    .daily_slot_bytes
                    .unwrap_or(self.slot_bytes / INITIAL_RESERVE_DIVISOR);
                (share.saturating_add(reserve.saturating_mul(slots as u64)), 0)
            }
            ShareChange::Fills => (share, share / ESTIMATE_ERROR_DIVISOR),
        };
        (needed_bytes - tolerance > available_bytes).then_some(SpaceShortfall {
            needed_bytes,
            available_bytes,
        })
    }

    /// Returns the time in which the new spans of this many slots fill `node`, if nothing is copied or expires.
    fn time_until_full(&self, node: NodeId, slots: usize) -> Option<Duration> {
        let capacity = self.capacity(node)?;
        let free_bytes = capacity.ceiling_bytes.saturating_sub(capacity.data_bytes);
        let daily_bytes = self.daily_slot_bytes.unwrap_or(self.slot_bytes) as f64 * slots as f64;
        Duration::try_from_secs_f64(free_bytes as f64 / daily_bytes * SECONDS_PER_DAY).ok()
    }

    fn capacity(&self, node: NodeId) -> Option<DiskCapacity> {
        self.reports.get(&node)?.capacity
    }
}

/// What would happen if some nodes stayed down.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutageForecast {
    /// True if at least as many nodes remain as the replication factor, and the spans have another replica.
    pub has_enough_nodes: bool,
    /// The remaining nodes on which the repair would not fit.
    pub shortfalls: BTreeMap<NodeId, SpaceShortfall>,
    /// For how long the remaining nodes have space for new spans, if nothing is copied or expires. `None` if no spans
    /// are stored yet, or too few nodes remain to take over the slots.
    pub ingestion_time: Option<Duration>,
}

/// Predicts the effect of losing the `lost` nodes, in addition to those that already own no slots.
pub fn forecast_outage(state: &ClusterState, reports: &HeartbeatReports, lost: &[NodeId]) -> OutageForecast {
    let remaining = state.members.values().filter(|member| !lost.contains(&member.id));
    let shares = target_shares(remaining, &state.settings);
    let replicas = usize::from(state.settings.replication_factor);
    let mut outage = OutageForecast {
        has_enough_nodes: replicas > 1 && shares.len() >= replicas,
        shortfalls: BTreeMap::new(),
        ingestion_time: None,
    };
    if shares.len() < replicas {
        return outage;
    }
    let forecast = SpaceForecast::new(state, reports);
    for (node, share) in shares {
        let slots = share.round() as usize;
        if outage.has_enough_nodes
            && let Some(shortfall) = forecast.shortfall(node, slots, ShareChange::Grows)
        {
            outage.shortfalls.insert(node, shortfall);
        }
        let time = forecast.time_until_full(node, slots);
        outage.ingestion_time = outage.ingestion_time.into_iter().chain(time).min();
    }
    outage
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{disk_reports, state_after_join};
    use crate::{
        ClusterCommand, RebalanceLimits, RebalancePlan, check_drain_fits, must_drop_days, next_placement,
        plan_rebalancing,
    };
    use common_model::date::Date;
    use common_model::ids::Epoch;

    fn reassign(mut state: ClusterState, command: ClusterCommand) -> ClusterState {
        state.apply(&command).unwrap();
        let place = ClusterCommand::Place {
            epoch: state.epoch,
            owners: next_placement(&state, state.members.values()),
            last_day: Date(100),
        };
        state.apply(&place).unwrap();
        state.sealed = Epoch(state.epoch.0 - 1);
        state
    }

    fn plan(state: &ClusterState, reports: &HeartbeatReports) -> RebalancePlan {
        let limits = RebalanceLimits { per_node: 1, slots: 64 };
        plan_rebalancing(state, limits, reports, |node| reports.contains_key(&node))
    }

    #[test]
    fn repair_drain_and_forecast_agree() {
        let node = NodeId(3);
        let healthy = state_after_join(3, 3);
        let down = reassign(healthy.clone(), ClusterCommand::SetDown { node });
        for (percent, fits) in [(30, true), (55, true), (63, false), (75, false)] {
            let reports = disk_reports(&[percent; 3]);
            assert_eq!(check_drain_fits(&healthy, &reports, &[node]).is_ok(), fits);
            assert_eq!(forecast_outage(&healthy, &reports, &[node]).shortfalls.is_empty(), fits);
            let plan = plan(&down, &disk_reports(&[percent; 2]));
            assert_eq!(plan.begin.is_empty(), !fits, "{percent} %");
            assert_eq!(plan.shortfalls.len(), if fits { 0 } else { 2 });
        }
    }

    #[test]
    fn repair_leaves_space_for_a_day_of_new_spans() {
        let down = reassign(state_after_join(3, 3), ClusterCommand::SetDown { node: NodeId(3) });
        let mut reports = disk_reports(&[55; 2]);
        for capacity in reports.values_mut().filter_map(|report| report.capacity.as_mut()) {
            capacity.day_bytes = capacity.data_bytes / 3;
        }
        assert!(plan(&down, &reports).begin.is_empty());
    }

    #[test]
    fn higher_replication_factor_waits_for_space() {
        let state = state_after_join(3, 3);
        let mut settings = state.settings.clone();
        settings.replication_factor = 3;
        let state = reassign(state, ClusterCommand::SetSettings(settings));
        assert!(!plan(&state, &disk_reports(&[40; 3])).begin.is_empty());
        assert!(plan(&state, &disk_reports(&[75; 3])).begin.is_empty());
    }

    #[test]
    fn new_disk_is_filled_in_a_full_cluster_unless_it_is_too_small() {
        let state = state_after_join(3, 3);
        let member = crate::NewMember {
            id: NodeId(3),
            addr: "node-3:1".into(),
            zone: String::new(),
            incarnation: crate::Incarnation(99),
        };
        let last_day = Date(100);
        let mut state = reassign(state, ClusterCommand::UpdateMember { member, last_day });
        state.members.get_mut(&NodeId(3)).unwrap().stale_marker = None;
        assert!(
            !plan(&state, &disk_reports(&[75; 3])).begin.is_empty(),
            "a rolled-back disk has most of the spans"
        );
        let mut reports = disk_reports(&[90, 90, 0]);
        assert!(!plan(&state, &reports).begin.is_empty());
        let new_disk = reports.get_mut(&NodeId(3)).unwrap();
        new_disk.capacity.as_mut().unwrap().ceiling_bytes /= 2;
        assert!(plan(&state, &reports).begin.is_empty());
    }

    #[test]
    fn forecast_says_how_long_new_spans_fit() {
        // Each of two nodes has 17 MiB left, and gets 75 / 30 × 1.5 MiB a day.
        let outage = forecast_outage(&state_after_join(3, 3), &disk_reports(&[75; 3]), &[NodeId(1)]);
        assert_eq!(outage.ingestion_time.unwrap().as_secs() / 3_600, 108);
        let outage = forecast_outage(&state_after_join(2, 2), &disk_reports(&[75; 2]), &[NodeId(1)]);
        assert!(!outage.has_enough_nodes && outage.ingestion_time.is_none());
    }

    #[test]
    fn survivors_exceed_their_limit_by_a_margin_before_they_delete_days() {
        let healthy = state_after_join(3, 3);
        assert!(must_drop_days(&healthy, &disk_reports(&[91; 3]), NodeId(1)));
        let down = reassign(healthy, ClusterCommand::SetDown { node: NodeId(3) });
        assert!(!must_drop_days(&down, &disk_reports(&[91; 2]), NodeId(1)));
        assert!(must_drop_days(&down, &disk_reports(&[94; 2]), NodeId(1)));
    }
}
