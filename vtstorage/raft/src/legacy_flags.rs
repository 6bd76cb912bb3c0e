//! Guards against members of earlier releases, whose flags could still shorten the retention or lower the replication
//! factor of the whole cluster. An upgraded leader rejects such changes.

use common_cluster::{ClusterCommand, ClusterState, CommandRejection, FeatureLevel, apply};

/// Returns a rejection if `command` reports flags of an earlier release that would reduce the retention or the
/// replication factor.
pub(super) fn check_flag_report(state: &ClusterState, command: &ClusterCommand) -> Option<CommandRejection> {
    let is_report = matches!(command, ClusterCommand::ReportFlags { .. });
    if !is_report || state.level >= FeatureLevel::CONFIRMATIONS {
        return None;
    }
    let mut next = Some(state.clone());
    apply(&mut next, command).ok()?;
    let current = &state.settings;
    let next = &next?.settings;
    let keeps_less =
        next.retention_seconds < current.retention_seconds || next.replication_factor < current.replication_factor;
    keeps_less.then(|| {
        CommandRejection::BadSettings(
            "this node was started with a shorter retention or a lower replication factor than the cluster's: start \
             it with the cluster's values, or upgrade it. `vtctl settings` shows and changes them"
                .into(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;
    use common_cluster::{NodeId, ResolvedFlags};

    #[test]
    fn node_of_an_earlier_release_cannot_reduce_settings() {
        let report = |replicas: u8, days: u64| ClusterCommand::ReportFlags {
            node: NodeId(1),
            flags: ResolvedFlags {
                replication_factor: replicas,
                retention_seconds: days * 86_400,
            },
            restarted: true,
        };
        let old = ClusterState {
            level: FeatureLevel::LOST_HINTS,
            ..state_with_members(1..=2)
        };
        let mut known = Some(old);
        for command in [ClusterCommand::SetRetention { seconds: 30 * 86_400 }, report(2, 30)] {
            apply(&mut known, &command).unwrap();
        }
        let state = known.unwrap();
        let is_rejected = |replicas, days| check_flag_report(&state, &report(replicas, days)).is_some();
        assert!(is_rejected(2, 7) && is_rejected(1, 30));
        assert!(!is_rejected(2, 30) && !is_rejected(3, 60));
        let upgraded = ClusterState {
            level: FeatureLevel::CONFIRMATIONS,
            ..state.clone()
        };
        assert_eq!(
            check_flag_report(&upgraded, &report(1, 7)),
            None,
            "after the upgrade, a reduction needs confirmation"
        );
    }
}
