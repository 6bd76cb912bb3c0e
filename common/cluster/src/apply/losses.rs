//! Adds the commands that give up spans to the [`LossRegistry`](crate::LossRegistry).

use crate::{
    ClusterCommand, ClusterEvent, ClusterState, DataLoss, FeatureLevel, LossCause, RecoveryChange, TieringChange,
};

/// Runs after every command that has changed the state.
pub(super) fn reconcile(state: &mut ClusterState, command: &ClusterCommand, events: &[ClusterEvent]) {
    // Members of release 0.7.0 must reach the same state.
    if state.level < FeatureLevel::DURABILITY {
        return;
    }
    let cause = match command {
        ClusterCommand::Tiering(TieringChange::Recover(
            RecoveryChange::DiscardLostObjects { .. } | RecoveryChange::Abandon,
        )) => LossCause::DiscardedObjects,
        _ if events.contains(&ClusterEvent::LossAccepted) => LossCause::DiscardedSlots,
        _ => return,
    };
    let id = state.version;
    state.losses.events.insert(DataLoss { cause, id });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, ClusterSettings, NodeId, Placement, SlotSet, TenantChange, TenantPolicy};
    use common_model::date::Date;
    use common_model::ids::TenantId;

    const TODAY: Date = Date(20_000);

    fn cluster(level: FeatureLevel) -> ClusterState {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 1,
            retention_seconds: 7 * 86_400,
        };
        let mut state = ClusterState {
            level,
            placement: Placement::new(vec![vec![NodeId(1)]]),
            ..ClusterState::new(ClusterId(1), settings)
        };
        set_today(&mut state, TODAY);
        state
    }

    fn set_today(state: &mut ClusterState, day: Date) {
        state.apply(&ClusterCommand::SetToday { day, is_jump: true }).unwrap();
    }

    #[test]
    fn each_discard_of_lost_slots_is_recorded_once_all_members_support_that() {
        for (level, expected) in [(FeatureLevel::VERIFICATION, 0), (FeatureLevel::NEWEST, 2)] {
            let mut state = cluster(level);
            for _ in 0..2 {
                state.record_lost_spans(&SlotSet::all(1), TODAY);
                state.apply(&ClusterCommand::AcceptLoss).unwrap();
                // The repetition has nothing to discard.
                state.apply(&ClusterCommand::AcceptLoss).unwrap();
            }
            assert_eq!(state.losses.events.len(), expected);
        }
    }

    #[test]
    fn restoring_evicted_days_brings_back_only_those_in_the_trash() {
        let mut state = cluster(FeatureLevel::NEWEST);
        state.apply(&ClusterCommand::SetOldestDay(TODAY - 2)).unwrap();
        assert_eq!(state.evicted_within_retention(None), Some(TODAY - 2));
        let mut undone = state.clone();
        undone.apply(&ClusterCommand::RestoreDaysFrom(Date::MIN)).unwrap();
        assert_eq!(undone.kept_from(), TODAY - 8);
        assert_eq!(undone.evicted_within_retention(None), None);

        state.apply(&ClusterCommand::EmptyTrash { before: TODAY - 4 }).unwrap();
        state.apply(&ClusterCommand::RestoreDaysFrom(Date::MIN)).unwrap();
        assert_eq!(state.kept_from(), TODAY - 4);
        assert_eq!(state.evicted_within_retention(None), Some(TODAY - 4));
    }

    #[test]
    fn an_eviction_matters_until_its_days_leave_the_retention_of_the_tenant() {
        let mut state = cluster(FeatureLevel::NEWEST);
        let tenant = TenantId(5);
        let policy = TenantPolicy {
            retention_days: Some(30),
            ..TenantPolicy::default()
        };
        let change = TenantChange::Set { tenant, policy };
        state.apply(&ClusterCommand::Tenant(change)).unwrap();
        state.apply(&ClusterCommand::SetOldestDay(TODAY - 2)).unwrap();
        set_today(&mut state, TODAY + 4);
        assert_eq!(state.evicted_within_retention(None), Some(TODAY - 2));
        set_today(&mut state, TODAY + 5);
        assert_eq!(state.evicted_within_retention(None), None);
        assert_eq!(
            state.evicted_within_retention(state.tenants.get(tenant)),
            Some(TODAY - 2)
        );
    }
}
