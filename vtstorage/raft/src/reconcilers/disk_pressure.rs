//! Leader task that moves slots away from nodes under disk pressure, and gives those nodes their share back later.
//! [`common_cluster::due_disk_pressure_changes`] selects the nodes, and this task decides when to act.

use crate::core::ClusterCore;
use common_cluster::{ClusterCommand, ClusterState, HeartbeatReports, NodeId, due_disk_pressure_changes};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long disk pressure must last before slots are moved. Merges and snapshots take up space temporarily.
const DISK_PRESSURE_DEBOUNCE: Duration = Duration::from_secs(10);
/// How long a node may stay full after its disk was enlarged. Its store may have to be reopened first.
const ENLARGED_DISK_GRACE: Duration = Duration::from_secs(60);
/// A disk counts as enlarged once it has grown by 1/20. The size of a pooled file system fluctuates.
const ENLARGEMENT_DIVISOR: u64 = 20;

/// A node that gives up its slots (true) or gets its share back (false).
type PressureChange = (NodeId, bool);

/// Handles disk pressure during one term as the leader.
#[derive(Default)]
pub(super) struct DiskPressureReconciler {
    due_since: BTreeMap<PressureChange, Instant>,
    /// Full nodes whose slots the others could not take. Whatever then frees space on the others, such as larger disks
    /// or a shorter retention, usually reaches these nodes too, but their reports and `full` flags change later.
    unrelieved: BTreeSet<NodeId>,
    /// The disk size with which each node became full or came under disk pressure.
    initial_disk_bytes: BTreeMap<NodeId, u64>,
}

impl DiskPressureReconciler {
    pub(super) fn step(&mut self, core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
        let (node, under_pressure) = self.next_change(state, &core.grantor.live_reports())?;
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

    /// Returns the first change that has been due for long enough.
    fn next_change(&mut self, state: &ClusterState, reports: &HeartbeatReports) -> Option<PressureChange> {
        let due = due_disk_pressure_changes(state, reports);
        for member in state.members.values() {
            if !member.full {
                self.unrelieved.remove(&member.id);
            } else if due.is_empty() {
                self.unrelieved.insert(member.id);
            }
            if !member.full && !member.disk_pressure {
                self.initial_disk_bytes.remove(&member.id);
            } else if let Some(bytes) = disk_bytes(reports, member.id) {
                self.initial_disk_bytes.entry(member.id).or_insert(bytes);
            }
        }
        self.due_since.retain(|change, _| due.contains(change));
        for change in &due {
            self.due_since.entry(*change).or_insert_with(Instant::now);
        }
        due.into_iter().find(|change| {
            let delay = self.delay(state, reports, *change);
            self.due_since.get(change).is_some_and(|since| since.elapsed() >= delay)
        })
    }

    /// Returns how long a change must have been due.
    fn delay(&self, state: &ClusterState, reports: &HeartbeatReports, change: PressureChange) -> Duration {
        let (node, under_pressure) = change;
        let sizes = self
            .initial_disk_bytes
            .get(&node)
            .copied()
            .zip(disk_bytes(reports, node));
        let is_enlarged =
            sizes.is_some_and(|(initial, current)| current.saturating_sub(initial) > initial / ENLARGEMENT_DIVISOR);
        let is_newly_full = state.member(node).is_some_and(|member| member.full) && !self.unrelieved.contains(&node);
        let owner_count = state.members.values().filter(|member| member.can_own_slots()).count();
        let lacks_owners = owner_count < usize::from(state.settings.replication_factor);
        match under_pressure {
            true if is_enlarged => ENLARGED_DISK_GRACE,
            true if is_newly_full => Duration::ZERO,
            false if is_enlarged || lacks_owners => Duration::ZERO,
            _ => DISK_PRESSURE_DEBOUNCE,
        }
    }
}

fn disk_bytes(reports: &HeartbeatReports, node: NodeId) -> Option<u64> {
    Some(reports.get(&node)?.capacity?.disk_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;
    use common_cluster::{ClusterMember, DiskCapacity, HeartbeatReport, MemberState};
    use tokio::time::advance;

    /// Disk sizes that are too small and ample for the 90 bytes of spans on each node.
    const SMALL: u64 = 100;
    const LARGE: u64 = 1_000;

    /// The leader of four nodes with two replicas.
    struct TestLeader {
        state: ClusterState,
        reconciler: DiskPressureReconciler,
    }

    impl TestLeader {
        fn new() -> Self {
            let mut state = state_with_members(1..=4);
            state.settings.replication_factor = 2;
            Self {
                state,
                reconciler: DiskPressureReconciler::default(),
            }
        }

        fn member(&mut self, id: u64) -> &mut ClusterMember {
            self.state.members.get_mut(&NodeId(id)).unwrap()
        }

        /// Applies and returns the next change, given the disk sizes that the nodes from 1 on report.
        fn step(&mut self, disks: &[u64]) -> Option<(u64, bool)> {
            let report = |bytes: &u64| HeartbeatReport {
                capacity: Some(DiskCapacity {
                    disk_bytes: *bytes,
                    data_bytes: 90,
                    limit_bytes: bytes * 80 / 100,
                    ..DiskCapacity::default()
                }),
                ..HeartbeatReport::default()
            };
            let reports: HeartbeatReports = (1..).map(NodeId).zip(disks.iter().map(report)).collect();
            let (node, under_pressure) = self.reconciler.next_change(&self.state, &reports)?;
            self.member(node.0).disk_pressure = under_pressure;
            Some((node.0, under_pressure))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn brief_disk_pressure_moves_no_slots() {
        let mut leader = TestLeader::new();
        for disk in [SMALL, LARGE, SMALL, SMALL] {
            assert_eq!(leader.step(&[disk, LARGE, LARGE, LARGE]), None);
            advance(DISK_PRESSURE_DEBOUNCE / 2).await;
        }
        assert_eq!(leader.step(&[SMALL, LARGE, LARGE, LARGE]), Some((1, true)));
    }

    #[tokio::test(start_paused = true)]
    async fn full_node_loses_its_slots_at_once_and_regains_them_when_enlarged() {
        let mut leader = TestLeader::new();
        leader.member(1).full = true;
        assert_eq!(leader.step(&[SMALL, LARGE, LARGE, LARGE]), Some((1, true)));
        assert_eq!(leader.step(&[LARGE; 4]), None);
        leader.member(1).full = false;
        assert_eq!(leader.step(&[LARGE; 4]), Some((1, false)));
    }

    #[tokio::test(start_paused = true)]
    async fn enlarging_all_disks_gives_a_full_node_time_to_recover() {
        let mut leader = TestLeader::new();
        leader.member(1).full = true;
        assert_eq!(leader.step(&[SMALL; 4]), None);
        assert_eq!(leader.step(&[SMALL, LARGE, LARGE, LARGE]), None, "its report is late");
        advance(DISK_PRESSURE_DEBOUNCE).await;
        assert_eq!(leader.step(&[LARGE; 4]), None, "its flag is late");
        advance(ENLARGED_DISK_GRACE).await;
        assert_eq!(leader.step(&[LARGE; 4]), Some((1, true)), "it is still full");
    }

    #[tokio::test(start_paused = true)]
    async fn full_node_without_a_report_keeps_its_slots() {
        let mut leader = TestLeader::new();
        leader.member(4).full = true;
        assert_eq!(leader.step(&[LARGE; 3]), None);
        advance(ENLARGED_DISK_GRACE).await;
        assert_eq!(leader.step(&[LARGE; 3]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_regain_their_shares_together_whichever_is_emptiest() {
        let mut leader = TestLeader::new();
        leader.member(1).disk_pressure = true;
        leader.member(2).disk_pressure = true;
        assert_eq!(leader.step(&[LARGE + 10, LARGE, LARGE, LARGE]), None);
        advance(DISK_PRESSURE_DEBOUNCE).await;
        let disks = [LARGE, LARGE + 10, LARGE, LARGE];
        assert_eq!(leader.step(&disks), Some((2, false)));
        assert_eq!(leader.step(&disks), Some((1, false)));
    }

    #[tokio::test(start_paused = true)]
    async fn node_that_a_drain_needs_regains_its_share_at_once() {
        let mut leader = TestLeader::new();
        leader.member(1).disk_pressure = true;
        leader.member(2).state = MemberState::Draining;
        leader.member(3).state = MemberState::Draining;
        assert_eq!(leader.step(&[LARGE; 4]), Some((1, false)));
    }
}
