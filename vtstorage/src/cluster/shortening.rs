//! While a member runs an earlier release, its flags can still shorten the retention for all. A leader that knows better does not
//! let them.

use common::cluster::{ClusterState, Command, Level, Refused, apply};

/// Why the leader does not take what a member of an earlier release says of its flags.
pub(super) fn refusal(state: &ClusterState, command: &Command) -> Option<Refused> {
    let is_report = matches!(command, Command::ReportFlags { .. });
    if !is_report || state.level >= Level::GUARDED {
        return None;
    }
    let mut next = Some(state.clone());
    apply(&mut next, command).ok()?;
    let (now, next) = (&state.settings, &next?.settings);
    let keeps_less = next.retention_seconds < now.retention_seconds || next.replication_factor < now.replication_factor;
    keeps_less.then(|| {
        Refused::BadSettings(
            "this node was started with a shorter retention or a lower replication factor than the cluster's: start \
             it with the cluster's values, or upgrade it. `vtctl settings` shows and changes them"
                .into(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::state_of;
    use common::cluster::{NodeId, SettingsOfFlags};

    #[test]
    fn a_node_of_an_earlier_release_shortens_nothing() {
        let report = |copies: u8, days: u64| Command::ReportFlags {
            node: NodeId(1),
            flags: SettingsOfFlags {
                replication_factor: copies,
                retention_seconds: days * 86_400,
            },
            restarted: true,
        };
        let old = ClusterState {
            level: Level::LOST_HINTS,
            ..state_of(1..=2)
        };
        let mut known = Some(old);
        for command in [Command::SetRetention { seconds: 30 * 86_400 }, report(2, 30)] {
            apply(&mut known, &command).unwrap();
        }
        let state = known.unwrap();
        let is_refused = |copies, days| refusal(&state, &report(copies, days)).is_some();
        assert!(is_refused(2, 7) && is_refused(1, 30));
        assert!(!is_refused(2, 30) && !is_refused(3, 60));
        let upgraded = ClusterState {
            level: Level::GUARDED,
            ..state.clone()
        };
        assert_eq!(refusal(&upgraded, &report(1, 7)), None, "then it waits");
    }
}
