//! Describes the effects of admin requests about nodes, for the operator who has to confirm them. `vtctl` shows the
//! description if `--yes` is missing. This module does no I/O.

use super::loss_estimate::loss_per_day;
use super::replication_report::node_addr;
use common_cluster::{ClusterCommand, ClusterState, NodeId, PlacementEntry, apply};
use common_model::date::Date;

/// Describes draining a node.
pub(super) fn describe_drain(state: &ClusterState, node: NodeId) -> String {
    let addr = node_addr(state, node);
    format!(
        "{addr} will receive no new spans. All its spans will move to the other nodes, which need enough disk space for them. Then the \
         node leaves the cluster. `vtctl cancel-drain {addr}` stops this."
    )
}

/// Describes removing a node, which either leaves immediately or is drained first.
pub(super) fn describe_removal(state: &ClusterState, node: NodeId, leaves_immediately: bool) -> String {
    if leaves_immediately {
        format!(
            "{} holds no spans. It will be permanently removed from the cluster, and any hints (writes that it stores \
             for other nodes) will be lost.",
            node_addr(state, node)
        )
    } else {
        format!(
            "{} still holds spans, and is drained first. {}",
            node_addr(state, node),
            describe_drain(state, node)
        )
    }
}

/// Describes the `commands` that remove a dead node with the last replica of some spans.
pub(super) fn describe_lossy_removal(state: &ClusterState, node: NodeId, commands: &[ClusterCommand]) -> String {
    let mut next = state.clone();
    for command in commands {
        // The request itself reports a rejection.
        drop(next.apply(command));
    }
    let mut effect = format!(
        "{} is unreachable, and no running node has a replica of some of its spans. If it can be started, do that \
         instead. It will be permanently removed from the cluster.",
        node_addr(state, node)
    );
    if let Some(days) = loss_per_day(&next, |entry| entry.replicas.is_empty()) {
        effect.push_str(&format!(" These spans will then count as lost:{days}"));
    }
    effect
}

/// Describes replacing a node that is down with other nodes.
pub(super) fn describe_replacement(state: &ClusterState, node: NodeId) -> String {
    let mut entries = state.placement.slots.iter().flatten();
    if entries.any(|entry| entry.replicas == [node]) {
        return format!(
            "The cluster will no longer wait for {}: the other nodes will take over its slots. Spans of which it has \
             the only replica stay unreadable until it returns or is removed.",
            node_addr(state, node)
        );
    }
    format!(
        "The cluster will no longer wait for {}: the other nodes will create new replicas of its spans immediately, \
         instead of after --cluster.repairAfter.",
        node_addr(state, node)
    )
}

/// Describes discarding the spans that have no replica left.
pub(super) fn describe_accepted_loss(state: &ClusterState) -> String {
    match loss_per_day(state, |entry| entry.replicas.is_empty()) {
        Some(days) => format!(
            "Spans of which no node has a copy will be permanently discarded, and results without them will count as \
             complete:{days}"
        ),
        None => "No spans are lost as far as the cluster knows: this changes nothing.".to_owned(),
    }
}

/// Describes a forced recovery without the voters at these addresses.
pub(super) fn describe_forced_recovery(
    state: &ClusterState,
    lost_voters: &[String],
    may_have_missed_writes: bool,
) -> String {
    let mut effect = format!(
        "The cluster will be recovered from this node, without the votes of {}. Do this only if their disks are lost: \
         if one of them can be restarted, restart it instead, and if they are running but unreachable, wait for the \
         network to recover. This node will exit. You or its supervisor must restart it.",
        lost_voters.join(", ")
    );
    if state.tiering.folder.is_some() {
        effect.push_str(
            " The recovered cluster will not write to or delete from the bucket until the lost voters are removed or replaced.",
        );
    }
    if may_have_missed_writes {
        effect.push_str(
            " Other nodes may have continued without this node: spans stored in the meantime are lost unless another \
             node has them. Results without them will be marked as partial until you run `vtctl discard-lost-spans`.",
        );
    }
    let is_lost_voter = |node: &NodeId| lost_voters.contains(&node_addr(state, *node));
    if let Some(days) = loss_per_day(state, |entry| entry.replicas.iter().all(is_lost_voter)) {
        effect.push_str(&format!(
            " The disks of the lost voters have the only replicas of:{days}"
        ));
    }
    effect
}

/// Describes the data loss if abandoning a node that is down discards the only copy of some writes: the hints that it
/// holds for other nodes.
pub(super) fn describe_discarded_hints(state: &ClusterState, holder: NodeId) -> Option<String> {
    let last_day = state.today.unwrap_or(Date::MAX);
    let mut next = Some(state.clone());
    apply(&mut next, &ClusterCommand::AbandonHints { holder, last_day }).ok()?;
    let is_new_loss = |entry: &PlacementEntry| entry.replicas.is_empty() && entry.from > state.epoch;
    let days = loss_per_day(&next?, is_new_loss)?;
    Some(format!(
        " It may have the only copy of writes that other nodes missed. These are discarded:{days}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{FeatureLevel, Placement, Slot, StaleMarker};
    use vtstorage_raft::testing::state_with_members;

    #[test]
    fn the_node_is_named_by_its_address() {
        let state = state_with_members(1..=3);
        let node = NodeId(2);
        for (effect, part) in [
            (describe_drain(&state, node), "`vtctl cancel-drain n2:1` stops this"),
            (describe_removal(&state, node, true), "n2:1 holds no spans"),
            (
                describe_removal(&state, node, false),
                "n2:1 still holds spans, and is drained first",
            ),
            (describe_replacement(&state, node), "no longer wait for n2:1"),
        ] {
            assert!(effect.contains(part), "{effect}");
        }
    }

    /// Returns a three-node cluster in which nodes 2 and 3 have the only replicas of a quarter of the slots.
    fn cluster() -> ClusterState {
        let mut state = state_with_members(1..=3);
        let owners = |slot| if slot < 4 { [2, 3] } else { [1, 2] }.map(NodeId).to_vec();
        state.placement = Placement::new((0..16).map(owners).collect());
        state.today = Some(Date(20_807));
        state.oldest_day = Date(20_800);
        state
    }

    const QUARTER: &str = "2026-12-13 to 2026-12-20: up to about 25 % of each day's traces";

    #[test]
    fn discarding_lost_spans_states_the_share() {
        let mut state = cluster();
        assert!(describe_accepted_loss(&state).contains("changes nothing"));
        state.record_lost_spans(&(0..4).map(Slot).collect(), Date(20_809));
        assert!(describe_accepted_loss(&state).ends_with(QUARTER));
    }

    #[test]
    fn a_forced_recovery_states_the_share_that_only_the_lost_voters_have() {
        let effect = describe_forced_recovery(&cluster(), &["n2:1".to_owned(), "n3:1".to_owned()], false);
        assert!(effect.ends_with(QUARTER), "{effect}");
        assert!(!describe_forced_recovery(&cluster(), &["n2:1".to_owned()], false).contains('%'));
    }

    #[test]
    fn abandoning_the_only_holder_of_hints_states_the_share() {
        let mut state = cluster();
        state.level = FeatureLevel::NEWEST;
        assert_eq!(describe_discarded_hints(&state, NodeId(1)), None);
        for node in [2, 3] {
            state.members.get_mut(&NodeId(node)).unwrap().stale_marker = Some(StaleMarker {
                generation: 1,
                closing: false,
            });
        }
        assert!(describe_discarded_hints(&state, NodeId(1)).unwrap().ends_with(QUARTER));
    }
}
