//! Leader task that advances the cluster's current day according to the clocks of the storage nodes. Retention is
//! counted from that day, so a single wrong clock deletes nothing, even if it is the leader's.

use crate::core::ClusterCore;
use crate::peer::NodeDates;
use common_cluster::{ClusterCommand, ClusterState, MemberState};
use common_model::date::Date;
use common_model::today::{ClockEvidence, DayTracker};
use std::time::Duration;
use tokio::time::Instant;

/// Advances the cluster's current day during one term as the leader.
pub(super) struct DayReconciler {
    watch: DayTracker,
    started_at: Instant,
}

impl Default for DayReconciler {
    fn default() -> Self {
        Self {
            watch: DayTracker::default(),
            started_at: Instant::now(),
        }
    }
}

impl DayReconciler {
    /// Returns the command that updates the cluster's current day, if one is due.
    pub(super) fn step(&mut self, core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
        let heartbeats = state
            .members
            .keys()
            .filter_map(|node| core.grantor.recent_heartbeat(*node));
        let node_dates: Vec<NodeDates> = heartbeats.map(|heartbeat| heartbeat.dates).collect();
        self.next_command(state, &node_dates, self.started_at.elapsed())
    }

    fn next_command(
        &mut self,
        state: &ClusterState,
        node_dates: &[NodeDates],
        uptime: Duration,
    ) -> Option<ClusterCommand> {
        let clock = median_clock(state, node_dates)?;
        if let Some(today) = state.today {
            let day = self.watch.advance(today, clock, uptime)?;
            let is_jump = day != today.saturating_add(1);
            return Some(ClusterCommand::SetToday { day, is_jump });
        }
        // A stored state of level 1 lacks the current day, but it can be derived from the oldest day.
        let today = Some(state.oldest_day).filter(|oldest| *oldest > Date::MIN);
        let today = today.map(|oldest| state.settings.today(oldest));
        let newest = node_dates.iter().map(|dates| dates.newest_day).max();
        let newest = newest.filter(|newest| *newest > Date::MIN);
        Some(ClusterCommand::SetToday {
            day: today.unwrap_or_else(|| newest.map_or(clock.day, |newest| newest.min(clock.day))),
            is_jump: true,
        })
    }
}

/// Returns the median day of the nodes' clocks, or `None` while fewer than half of the nodes have reported theirs.
fn median_clock(state: &ClusterState, node_dates: &[NodeDates]) -> Option<ClockEvidence> {
    let mut days: Vec<Date> = node_dates.iter().map(|dates| dates.today).collect();
    days.sort_unstable();
    let members = state.members.values();
    let expected = members.filter(|member| member.state != MemberState::Down).count();
    // With an even count, take the earlier day, which deletes less.
    let day = *days.get(days.len().checked_sub(1)? / 2)?;
    let confirms = |dates: &NodeDates| dates.today == day && dates.has_spans_of_today;
    (2 * days.len() >= expected).then(|| ClockEvidence {
        day,
        is_confirmed: node_dates.iter().any(confirms),
        is_storage_empty: node_dates.len() == state.members.len()
            && node_dates.iter().all(|dates| dates.newest_day == Date::MIN),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;
    use common_cluster::{FeatureLevel, apply};
    use common_model::today::FORWARD_JUMP_DELAY;

    const TODAY: Date = Date(20_000);

    /// Three nodes with a retention of one day.
    struct DayTestCluster {
        state: Option<ClusterState>,
        reconciler: DayReconciler,
        uptime: Duration,
    }

    impl DayTestCluster {
        fn new(oldest_day: Date) -> Self {
            let state = ClusterState {
                level: FeatureLevel::NEWEST,
                oldest_day,
                ..state_with_members(1..=3)
            };
            Self {
                state: Some(state),
                reconciler: DayReconciler::default(),
                uptime: Duration::ZERO,
            }
        }

        /// Runs the reconciler several times, with enough time in between to accept a clock jump. Returns the oldest
        /// retained day afterward.
        fn reconcile(&mut self, days: [Date; 3], newest_day: Date) -> Date {
            let dates = |today: Date| NodeDates {
                today,
                newest_day,
                has_spans_of_today: today == newest_day,
            };
            for _ in 0..3 {
                let state = self.state.as_ref().unwrap();
                if let Some(command) = self.reconciler.next_command(state, &days.map(dates), self.uptime) {
                    apply(&mut self.state, &command).unwrap();
                }
                self.uptime += FORWARD_JUMP_DELAY;
            }
            self.state.as_ref().unwrap().oldest_day
        }
    }

    #[test]
    fn one_wrong_clock_deletes_nothing() {
        let mut cluster = DayTestCluster::new(Date::MIN);
        assert_eq!(cluster.reconcile([TODAY; 3], TODAY), TODAY - 2);
        for wrong in [TODAY + 30, Date(1), Date::MAX] {
            assert_eq!(cluster.reconcile([wrong, TODAY, TODAY], TODAY), TODAY - 2);
        }
        assert_eq!(
            cluster.reconcile([TODAY + 30; 3], TODAY),
            TODAY - 2,
            "three wrong clocks delete nothing either"
        );
        assert_eq!(
            cluster.reconcile([TODAY + 1, TODAY + 1, Date(1)], TODAY),
            TODAY - 1,
            "retention advances despite one wrong clock"
        );
    }

    #[test]
    fn day_advances_after_downtime_once_spans_arrive() {
        let mut cluster = DayTestCluster::new(Date::MIN);
        cluster.reconcile([TODAY; 3], TODAY);
        assert_eq!(
            cluster.reconcile([TODAY + 14; 3], TODAY),
            TODAY - 2,
            "downtime alone expires nothing"
        );
        assert_eq!(cluster.reconcile([TODAY + 14; 3], TODAY + 14), TODAY + 12);
    }

    #[test]
    fn too_few_clocks_give_no_day() {
        let state = state_with_members(1..=5);
        let reported = NodeDates {
            today: TODAY,
            ..NodeDates::default()
        };
        assert_eq!(median_clock(&state, &[reported; 2]), None);
        assert_eq!(median_clock(&state, &[reported; 3]).map(|clock| clock.day), Some(TODAY));
        assert_eq!(median_clock(&state, &[]), None);
    }

    #[test]
    fn upgrade_continues_from_the_day_of_the_first_release() {
        let mut cluster = DayTestCluster::new(TODAY - 2);
        assert_eq!(cluster.reconcile([TODAY; 3], Date::MIN), TODAY - 2);
        assert_eq!(cluster.reconcile([TODAY + 1; 3], Date::MIN), TODAY - 1);
        assert_eq!(cluster.reconcile([TODAY + 30; 3], TODAY), TODAY - 1);
        // A clock was wrong in the past, so all writes are rejected as too old.
        let mut cluster = DayTestCluster::new(TODAY + 400);
        assert_eq!(cluster.reconcile([TODAY; 3], Date::MIN), TODAY - 2);
    }
}
