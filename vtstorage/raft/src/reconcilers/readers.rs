//! Leader task that changes the readers of the slots without a gap in their rollups. It announces the next readers,
//! waits until the nodes have built their rollups, and then switches. [`common_cluster::plan_readers`] chooses them.

use crate::core::ClusterCore;
use common_cluster::{
    ClusterCommand, ClusterState, NodeId, ReaderAssignment, ReaderPlan, are_next_readers_outdated,
    are_next_readers_repairing, assign_stand_ins, initial_readers, is_short_of_space, plan_readers,
};
use std::time::Duration;
use tokio::time::Instant;

/// Each switch rebuilds rollups. So while transfers run, surplus replicas wait until they are one in this many slots.
const RELEASE_BATCHES: usize = 4;
/// Longer than the gap between two transfers. After this, transfers are done, paused, or wait for disk space.
const IDLE_BEFORE_RELEASE: Duration = Duration::from_secs(1);
/// The same for a change that only improves the balance, while some history is not on its owners.
const IDLE_BEFORE_BALANCING: Duration = Duration::from_secs(600);
/// Limits both the wait for a batch and the wait for rollups. A node with terabytes builds for hours.
const MAX_WAIT: Duration = Duration::from_secs(6 * 3_600);
/// How long a switch waits for a future reader that sends no heartbeats, and may be restarting.
const MAX_WAIT_FOR_SILENT_NODE: Duration = Duration::from_secs(30);

/// Measures for how long a condition has been true.
#[derive(Default)]
struct ConditionTimer(Option<Instant>);

impl ConditionTimer {
    fn update(&mut self, is_true: bool) -> Duration {
        self.0 = is_true.then(|| self.0.unwrap_or_else(Instant::now));
        self.0.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Changes the readers during one term as the leader.
#[derive(Default)]
pub(super) struct ReaderReconciler {
    /// The plan for the state of `planned_version`.
    plan: Option<ReaderPlan>,
    planned_version: u64,
    /// True if a node has reached its disk limit, so that surplus replicas should not wait for a batch.
    needs_space: bool,
    /// The generation of the last announcement that named a reader under repair.
    announced_during_repair: Option<u64>,
    transfers_idle: ConditionTimer,
    releases_waiting: ConditionTimer,
    announced: ConditionTimer,
    reader_silent: ConditionTimer,
}

impl ReaderReconciler {
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        let reports = core.grantor.live_reports();
        self.needs_space = reports.keys().any(|node| is_short_of_space(state, &reports, *node));
        let prepared = |node| {
            let heartbeat = core.grantor.recent_heartbeat(node)?;
            heartbeat.healthy.then_some(heartbeat.prepared_readers)
        };
        let Some(readers) = self.next_change(state, prepared) else {
            return;
        };
        let is_announcement = readers.next.is_some();
        let changes = state.readers.current.iter().zip(&readers.current);
        let slots = changes.filter(|(old, new)| old != new).count();
        match core.proposer.propose(ClusterCommand::SetReaders(readers)).await {
            Ok(_) if is_announcement => tracing::info!("building rollups before queries switch to other replicas"),
            Ok(_) if slots > 0 => tracing::info!(slots, "queries have switched to other replicas"),
            Ok(_) => {}
            Err(error) => tracing::info!(%error, "cannot change the readers of the slots; retrying"),
        }
    }

    /// `prepared` returns the generation of readers that a node has the rollups for, or `None` if it is not healthy.
    fn next_change(
        &mut self,
        state: &ClusterState,
        prepared: impl Fn(NodeId) -> Option<u64>,
    ) -> Option<ReaderAssignment> {
        let readers = &state.readers;
        if readers.is_unassigned() {
            return Some(readers.switched_to(initial_readers(state)?));
        }
        if self.planned_version != state.version {
            self.planned_version = state.version;
            self.plan = plan_readers(state);
        }
        let awaits_repair = are_next_readers_repairing(state);
        if awaits_repair {
            self.announced_during_repair = Some(readers.generation);
        }
        // Both run in every round, because they update the timers.
        let is_announcement_due = self.is_announcement_due(state);
        let is_switch_due = self.is_switch_due(state, prepared);
        // This comes first, because the plan would replace the former id of a repairing node for good.
        if let Some(readers) = assign_stand_ins(state) {
            return Some(readers);
        }
        let plan = self.plan.as_ref();
        if let Some(urgent) = plan.and_then(|plan| plan.urgent.clone()) {
            return Some(readers.switched_to(urgent));
        }
        // A repair can take days, and must not hold up the release of replicas or the replacement of another reader.
        let has_other_change = plan.is_some_and(|plan| plan.waiting_releases > 0 || plan.replaces_down_reader);
        match &readers.next {
            Some(_) if are_next_readers_outdated(state) => Some(readers.with_next(None)),
            Some(_) if awaits_repair => has_other_change.then(|| readers.with_next(None)),
            // The node has reported its rollups as built while it lacked the spans. A new generation asks again.
            Some(next) if self.announced_during_repair == Some(readers.generation) => {
                Some(readers.with_next(Some(next.clone())))
            }
            Some(next) if is_switch_due => Some(readers.switched_to(next.clone())),
            None if is_announcement_due => Some(readers.with_next(Some(plan?.readers.clone()))),
            _ => None,
        }
    }

    fn is_announcement_due(&mut self, state: &ClusterState) -> bool {
        // Transfers begin only when the previous epoch is sealed.
        let is_sealed = state.sealed.0 >= state.epoch.0.saturating_sub(1);
        // Transfers yield to this work, and continue afterward.
        let is_interrupted = state.downsampling.current_attempt.is_some() || state.tiering.current_upload().is_some();
        let idle_for = self
            .transfers_idle
            .update(is_sealed && state.transfers.running.is_empty());
        let releases = self.plan.as_ref().map_or(0, |plan| plan.waiting_releases);
        let waiting_for = self
            .releases_waiting
            .update(releases > 0 && state.readers.next.is_none());
        let Some(plan) = &self.plan else {
            return false;
        };
        let is_idle = if releases > 0 {
            idle_for >= IDLE_BEFORE_RELEASE
        } else {
            !is_interrupted && idle_for >= IDLE_BEFORE_BALANCING
        };
        plan.replaces_down_reader
            || releases * RELEASE_BATCHES >= usize::from(state.settings.slots)
            || (releases > 0 && self.needs_space)
            || is_idle
            || waiting_for >= MAX_WAIT
            || owners_hold_all_history(state)
    }

    fn is_switch_due(&mut self, state: &ClusterState, prepared: impl Fn(NodeId) -> Option<u64>) -> bool {
        let next = state.readers.next.as_deref().unwrap_or_default();
        let is_building = |node: &NodeId| prepared(*node).is_some_and(|done| done < state.readers.generation);
        let is_silent = |node: &NodeId| next.contains(node) && prepared(*node).is_none();
        let has_silent_reader = state.members.keys().any(is_silent);
        let silent_for = self.reader_silent.update(has_silent_reader);
        let can_build = self.announced_during_repair != Some(state.readers.generation);
        let announced_for = self.announced.update(!next.is_empty() && can_build);
        let must_wait =
            state.members.keys().any(is_building) || (has_silent_reader && silent_for < MAX_WAIT_FOR_SILENT_NODE);
        !must_wait || announced_for >= MAX_WAIT
    }
}

fn owners_hold_all_history(state: &ClusterState) -> bool {
    state.placement.slots.iter().all(|history| {
        let mut owners = history.last().into_iter().flat_map(|entry| &entry.replicas);
        owners.all(|owner| history.iter().all(|entry| entry.replicas.contains(owner)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;
    use common_cluster::{MemberState, Placement, PlacementEntry};
    use common_model::ids::Epoch;
    use tokio::time::advance;

    const OLD: NodeId = NodeId(1);
    const NEW: NodeId = NodeId(2);

    /// Returns a cluster whose 16 slots move from `OLD` to `NEW`, and of which `copied` have arrived.
    fn moving(copied: usize) -> ClusterState {
        let mut state = state_with_members(1..=2);
        state.level = common_cluster::FeatureLevel::NEWEST;
        state.settings.slots = 16;
        state.epoch = Epoch(2);
        state.sealed = Epoch(1);
        state.readers.current = vec![OLD; 16];
        state.placement = Placement::new(vec![vec![OLD]; 16]);
        for (slot, history) in state.placement.slots.iter_mut().enumerate() {
            history[0].replicas.extend((slot < copied).then_some(NEW));
            let newest = PlacementEntry {
                from: Epoch(2),
                replicas: vec![NEW],
                ..history[0].clone()
            };
            history.push(newest);
        }
        state
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_slots_wait_for_a_batch_or_for_the_end_of_transfers() {
        assert!(
            ReaderReconciler::default()
                .next_change(&moving(4), |_| Some(0))
                .is_some()
        );
        let mut reconciler = ReaderReconciler::default();
        assert_eq!(reconciler.next_change(&moving(1), |_| Some(0)), None);
        advance(IDLE_BEFORE_RELEASE).await;
        assert!(reconciler.next_change(&moving(1), |_| Some(0)).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_switch_waits_for_rollups_but_not_for_ever() {
        for (report, wait) in [
            (Some(1), None),
            (Some(0), Some(MAX_WAIT)),
            (None, Some(MAX_WAIT_FOR_SILENT_NODE)),
        ] {
            let mut state = moving(16);
            let mut reconciler = ReaderReconciler::default();
            state.readers = reconciler.next_change(&state, |_| Some(0)).unwrap();
            assert_eq!(state.readers.current, [OLD; 16]);
            if let Some(wait) = wait {
                assert_eq!(reconciler.next_change(&state, |_| report), None);
                advance(wait).await;
            }
            assert_eq!(reconciler.next_change(&state, |_| report).unwrap().current, [NEW; 16]);
        }
    }

    /// Returns a cluster in which both nodes own 16 slots. `NEW` has superseded the reader of half of them.
    fn replaced_disk() -> ClusterState {
        let mut state = moving(0);
        state.readers.current = [[OLD; 8], [NodeId(3); 8]].concat();
        for history in &mut state.placement.slots {
            history[0].lost = 1;
            history[1].replicas = vec![NEW, OLD];
        }
        state
    }

    #[tokio::test(start_paused = true)]
    async fn a_repaired_node_gets_its_slots_back_once_it_has_their_rollups() {
        let mut state = replaced_disk();
        let mut reconciler = ReaderReconciler::default();
        let mut step = |state: &mut ClusterState, prepared: u64| {
            state.version += 1;
            let change = reconciler.next_change(state, |_| Some(prepared));
            change.map(|readers| state.readers = readers).is_some()
        };
        assert!(step(&mut state, 0));
        assert_eq!(state.readers.current, [OLD; 16]);
        let during_repair = state.readers.generation;
        assert!(!step(&mut state, during_repair));
        advance(MAX_WAIT).await;
        assert!(!step(&mut state, during_repair));

        state.placement = Placement::new(vec![vec![NEW, OLD]; 16]);
        assert!(step(&mut state, during_repair));
        assert!(!step(&mut state, during_repair), "the rollups are not built yet");
        assert_eq!(state.readers.current, [OLD; 16]);
        assert!(step(&mut state, during_repair + 1));
        assert_eq!(state.readers.current, [[OLD; 8], [NEW; 8]].concat());
        assert!(!step(&mut state, during_repair + 1));
    }

    #[tokio::test]
    async fn the_readers_settle_if_the_stand_in_goes_down_during_the_repair() {
        let mut state = replaced_disk();
        let mut reconciler = ReaderReconciler::default();
        state.readers = reconciler.next_change(&state, |_| Some(0)).unwrap();
        state.members.get_mut(&OLD).unwrap().state = MemberState::Down;
        state.version += 1;
        assert_eq!(reconciler.next_change(&state, |_| Some(0)), None);
    }

    #[tokio::test]
    async fn a_repair_does_not_hold_up_the_release_of_other_replicas() {
        let mut state = replaced_disk();
        let mut reconciler = ReaderReconciler::default();
        state.readers = reconciler.next_change(&state, |_| Some(0)).unwrap();
        state.placement.slots[0] = moving(1).placement.slots[0].clone();
        state.version += 1;
        let readers = reconciler.next_change(&state, |_| Some(0)).unwrap();
        assert_eq!((readers.current, readers.next), (vec![OLD; 16], None));
    }

    #[tokio::test]
    async fn a_reader_under_disk_pressure_is_replaced_without_waiting() {
        let mut state = moving(1);
        state.members.get_mut(&OLD).unwrap().disk_pressure = true;
        let readers = ReaderReconciler::default().next_change(&state, |_| Some(0)).unwrap();
        assert_eq!(readers.current[..2], [NEW, OLD]);
    }
}
