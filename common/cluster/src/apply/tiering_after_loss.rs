//! Keeps cold partitions complete when all replicas of some slots are lost.
//!
//! The newest cold partition is normally read from the local disks. After a loss, only object storage has all of it.

use crate::{ClusterEvent, ClusterState, FeatureLevel, TieringContext};
use std::sync::Arc;

/// Runs after every command that has changed the state.
pub(super) fn reconcile(state: &mut ClusterState, events: &[ClusterEvent]) {
    let moved_before = state.tiering.cold_before();
    let is_settled = state.tiering.bucket_only_before == moved_before && state.tiering.read_before >= moved_before;
    // A stored log of a lower level must lead to the state that it led to when it was written.
    if state.level < FeatureLevel::RECOVERY || is_settled {
        return;
    }
    let mut entries = state.placement.slots.iter().flatten();
    // A forced recovery records its losses without a command, and the next command may already accept them.
    let has_loss = events.contains(&ClusterEvent::LossAccepted) || entries.any(|entry| entry.replicas.is_empty());
    if has_loss {
        let context = TieringContext::from_state(state);
        let tiering = Arc::make_mut(&mut state.tiering);
        tiering.read_from_bucket(moved_before, &context);
        tiering.bucket_only_before = moved_before;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterCommand, ClusterId, ClusterSettings, ColdPartition, Incarnation, NewMember, NodeId, PartitionOrigin,
        Placement, TieringChange, TieringState, apply,
    };
    use common_model::date::Date;

    const NEWEST_MOVED: Date = Date(20_000);

    fn member(id: u64, incarnation: u128) -> NewMember {
        NewMember {
            id: NodeId(id),
            addr: format!("n{id}:1"),
            zone: String::new(),
            incarnation: Incarnation(incarnation),
        }
    }

    /// Two nodes hold the only slot. The disks of the first `lost_disks` of them are replaced.
    fn after_losing(lost_disks: u64, level: FeatureLevel) -> Option<ClusterState> {
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: 1,
            retention_seconds: 1,
        };
        let mut state = Some(ClusterState {
            level,
            members: [1, 2].map(|id| (NodeId(id), member(id, 1).into())).into(),
            placement: Placement::new(vec![vec![NodeId(1), NodeId(2)]]),
            tiering: Arc::new(TieringState {
                days: [(NEWEST_MOVED, ColdPartition::new(Vec::new(), PartitionOrigin::Own))].into(),
                moved_before: NEWEST_MOVED + 1,
                read_before: NEWEST_MOVED,
                ..TieringState::default()
            }),
            ..ClusterState::new(ClusterId(1), settings)
        });
        for id in 1..=lost_disks {
            let replaced = ClusterCommand::UpdateMember {
                member: member(id, 2),
                last_day: NEWEST_MOVED + 9,
            };
            apply(&mut state, &replaced).unwrap();
        }
        state
    }

    fn is_read_from_bucket(state: Option<&ClusterState>) -> bool {
        state.unwrap().tiering.read_before > NEWEST_MOVED
    }

    #[test]
    fn the_newest_moved_partition_is_read_from_the_bucket_after_a_loss() {
        assert!(!is_read_from_bucket(after_losing(1, FeatureLevel::RECOVERY).as_ref()));
        assert!(!is_read_from_bucket(after_losing(2, FeatureLevel::TIERING).as_ref()));
        let mut state = after_losing(2, FeatureLevel::RECOVERY);
        assert!(is_read_from_bucket(state.as_ref()));
        apply(&mut state, &ClusterCommand::AcceptLoss).unwrap();
        assert!(is_read_from_bucket(state.as_ref()));
    }

    #[test]
    fn the_incomplete_copy_on_the_disks_never_replaces_the_one_in_the_bucket() {
        let move_again = ClusterCommand::Tiering(TieringChange::UploadAgain {
            day: NEWEST_MOVED,
            reason: String::new(),
        });
        assert!(apply(&mut after_losing(1, FeatureLevel::RECOVERY), &move_again).is_ok());
        assert_eq!(
            apply(&mut after_losing(2, FeatureLevel::RECOVERY), &move_again),
            Err(crate::TieringRejection::NoLocalCopy(NEWEST_MOVED).into())
        );
    }
}
