//! Reports the replication status with the same fields and messages in `/cluster/in_sync`, `/cluster/status` and
//! `/cluster/transfers`.

use super::dead_nodes::has_last_replica;
use common_cluster::{
    ClusterMember, ClusterState, HeartbeatReports, MemberState, NodeId, ReplicationStatus, TieringReport,
    are_next_readers_repairing,
};
use common_server::api::cluster_status::{ReplicationBacklog, ReplicationSummary};
use std::collections::BTreeMap;
use vtstorage_raft::pre_restore_addr;

/// Describes the outstanding replication work, as counts and messages. All counts are `null` while the status is
/// unknown, that is, `replication` is `None`.
pub(super) fn replication_summary(state: &ClusterState, replication: Option<&ReplicationStatus>) -> ReplicationSummary {
    ReplicationSummary {
        in_sync: replication.map(ReplicationStatus::is_fully_replicated),
        fully_replicated: replication.map(ReplicationStatus::has_all_replicas),
        backlog: ReplicationBacklog {
            under_replicated_slots: replication.map(|replication| replication.under_replicated_slots().len()),
            unreadable_slots: replication.map(|replication| replication.unreadable.len()),
            lost_slots: replication.map(|replication| replication.lost.len()),
            slots_to_copy: replication.map(|replication| replication.to_copy),
            slots_to_move: replication.map(|replication| replication.to_move),
            parts_to_repair: replication.map(ReplicationStatus::items_to_repair),
            reasons: out_of_sync_reasons(state, replication),
        },
    }
}

/// Formats node ids for a response.
pub(super) fn node_id_strings<'n>(nodes: impl IntoIterator<Item = &'n NodeId>) -> Vec<String> {
    nodes.into_iter().map(ToString::to_string).collect()
}

/// Returns the address of a node, or its id if it is no longer a member.
pub(super) fn node_addr(state: &ClusterState, node: NodeId) -> String {
    state
        .member(node)
        .map_or_else(|| node.to_string(), |member| member.addr.clone())
}

/// Lists the reasons why some spans lack replicas, with the remedy where action is needed. Empty if the cluster is in
/// sync.
fn out_of_sync_reasons(state: &ClusterState, replication: Option<&ReplicationStatus>) -> Vec<String> {
    let Some(replication) = replication else {
        return vec![
            "this node does not know the current state of the other nodes (see has_majority and note)".to_owned(),
        ];
    };
    let missing = replication
        .missing
        .iter()
        .map(|node| missing_node_reason(state, replication, *node));
    let stuck = stuck_drain_reason(state).or_else(|| drain_without_space_reason(state));
    let counted = [
        (replication.to_copy, "slot replicas need to be created"),
        (replication.to_move, "slot replicas need to be moved"),
    ];
    let counted = counted.into_iter().filter(|(count, _)| *count > 0);
    let has_work = replication.misplaced_count() > 0 || state.transfers.loss_acceptance.is_some();
    let paused = state.transfers.paused && has_work;
    let awaits_readers = state.readers.next.is_some() && replication.to_move > 0 && !are_next_readers_repairing(state);
    let corrupt = replication.to_repair.iter().map(|(node, parts)| {
        let addr = node_addr(state, *node);
        format!(
            "{addr} has {parts} damaged parts that are not yet repaired from other replicas (`GET /internal/damage`), \
             or has not finished an erasure (`vtctl erase list`)"
        )
    });
    missing
        .chain(corrupt)
        .chain(loss_reasons(state, replication))
        .chain(counted.map(|(count, description)| format!("{count} {description}")))
        .chain(paused.then(|| "transfers are paused (resume them with `vtctl transfers resume`)".to_owned()))
        .chain(
            awaits_readers
                .then(|| "nodes are building rollups before they take over queries (no action is needed)".to_owned()),
        )
        .chain(stuck)
        .collect()
}

/// Reports lost spans, and the members without replicas that the acceptance of the loss needs. Any other member that
/// holds it up has a reason of its own.
fn loss_reasons(state: &ClusterState, replication: &ReplicationStatus) -> Vec<String> {
    let slots = replication.lost.len();
    if slots == 0 {
        return Vec::new();
    }
    if state.transfers.loss_acceptance.is_none() {
        return vec![format!(
            "{slots} slots have spans with no remaining replica (waiting does not recover them: `vtctl \
             discard-lost-spans` shows the loss per day, saves the copies that other nodes still have, and accepts the rest)"
        )];
    }
    let mut reasons = vec![format!(
        "the nodes are fetching the copies that are left of lost spans in {slots} slots, for which all members must be \
         running. The loss is accepted afterwards"
    )];
    let is_leaving = |member: &&ClusterMember| !member.is_active() && !state.placement.references(member.id);
    for member in state.members.values().filter(is_leaving) {
        let addr = &member.addr;
        reasons.push(format!(
            "{addr} may have copies of lost spans: start it if it is down (if it is permanently lost, run `vtctl remove \
             {addr}`)"
        ));
    }
    reasons
}

/// Explains why draining is stuck, if too few nodes remain to take over the replicas.
fn stuck_drain_reason(state: &ClusterState) -> Option<String> {
    let members_in = |member_state: MemberState| {
        state
            .members
            .values()
            .filter(move |member| member.state == member_state)
    };
    let draining = members_in(MemberState::Draining).next()?;
    let others = members_in(MemberState::Active).count();
    let copies = state.settings.replication_factor;
    let lower_factor_hint = match others {
        0 => String::new(),
        _ => format!(" lower the replication factor (`vtctl settings replication_factor={others}`),"),
    };
    (others < usize::from(copies)).then(|| {
        format!(
            "{} cannot be drained, because a replication factor of {copies} requires {copies} other nodes, and there \
             are {others}: start another node,{lower_factor_hint} or cancel the drain (`vtctl cancel-drain`)",
            draining.addr
        )
    })
}

/// Explains why draining is stuck, if too few of the remaining nodes have the disk space to accept slots.
fn drain_without_space_reason(state: &ClusterState) -> Option<String> {
    let members = || state.members.values();
    let draining = members().find(|member| member.state == MemberState::Draining)?;
    let (without_space, with_space): (Vec<&ClusterMember>, Vec<&ClusterMember>) = members()
        .filter(|member| member.is_active())
        .partition(|member| member.full || member.disk_pressure);
    let addrs: Vec<&str> = without_space.iter().map(|member| member.addr.as_str()).collect();
    (with_space.len() < usize::from(state.settings.replication_factor)).then(|| {
        format!(
            "{} cannot be drained, because there is too little free disk space on {}: free or add space there, start \
             another node, or cancel the drain (`vtctl cancel-drain`)",
            draining.addr,
            addrs.join(", ")
        )
    })
}

/// Explains why a node is out of sync. Being stale is checked last: a node that is down is also stale, but is not
/// receiving the writes that it missed.
fn missing_node_reason(state: &ClusterState, replication: &ReplicationStatus, node: NodeId) -> String {
    let addr = node_addr(state, node);
    let member = state.member(node);
    let is_stopped = member.is_some_and(|member| member.stopped);
    if let Some(former_addr) = pre_restore_addr(&addr) {
        return format!(
            "node {node}, which was {former_addr} in the backup, has not joined since the restore: restore it too (if \
             that is impossible, {})",
            dead_node_advice(state, replication, node, &node.to_string())
        );
    }
    if replication.hung.contains(&node) {
        return format!("the disk of {addr} is not responding: check the disk, or the server of a network volume");
    }
    match (replication.unreachable.contains(&node), is_stopped) {
        (true, true) => format!(
            "{addr} was stopped: start it again (if it is permanently lost, {})",
            dead_node_advice(state, replication, node, &addr)
        ),
        (true, false) => format!(
            "{addr} is unreachable: start it, or fix the network connection to it (if it is permanently lost, {})",
            dead_node_advice(state, replication, node, &addr)
        ),
        (false, true) => format!("{addr} is shutting down"),
        (false, false) if member.is_some_and(|member| member.slowness.active_bypass().is_some()) => {
            format!("{addr} is slow, so it receives its writes later than the other replicas")
        }
        (false, false) => format!(
            "{addr} is running, but has not yet received all the writes that it missed{}",
            unreachable_hint_holders(state, replication, node)
        ),
    }
}

/// Returns the next step in replacing a node that will not return. `name` identifies it in a command.
fn dead_node_advice(state: &ClusterState, replication: &ReplicationStatus, node: NodeId, name: &str) -> String {
    if has_last_replica(state, node, |other| replication.unreachable.contains(&other)) {
        format!("`vtctl remove {name}` gives up the spans of which it has the last replica")
    } else {
        format!("`vtctl repair {name}` replaces it with other nodes")
    }
}

/// Names the unreachable nodes that may hold hints for `node`.
fn unreachable_hint_holders(state: &ClusterState, replication: &ReplicationStatus, node: NodeId) -> String {
    let member = state.member(node);
    let may_have_hints = |holder: &&NodeId| member.is_some_and(|member| member.may_have_hints_on(**holder));
    let holders: Vec<String> = replication
        .unreachable
        .iter()
        .filter(may_have_hints)
        .map(|node| node_addr(state, *node))
        .collect();
    if holders.is_empty() {
        String::new()
    } else {
        format!(
            ". Some may exist only on {}, which is unreachable",
            holders.join(" or ")
        )
    }
}

/// Lists problems that are unrelated to replication, each with its remedy. Empty if there are none.
pub(super) fn cluster_warnings(state: &ClusterState) -> Vec<String> {
    let remedy = "delete snapshots and unrelated files on it, enlarge it, or add a storage node";
    let disk_warning = |member: &ClusterMember| match (member.full, member.disk_pressure) {
        (true, _) => Some(format!(
            "the disk of {} is full, and the node rejects spans: {remedy}",
            member.addr
        )),
        (false, true) => Some(format!(
            "the disk of {} has too little free space for its share of the spans, which other nodes have taken over: {remedy}",
            member.addr
        )),
        (false, false) => None,
    };
    let pending = (!state.pending_changes().is_empty()).then(pending_changes_warning);
    let disk_warnings = state.members.values().filter_map(disk_warning);
    disk_warnings
        .chain(pending)
        .chain(crate::lifecycle::quota_warnings(&state.tenants))
        .chain(lifecycle_warnings(state))
        .collect()
}

pub(super) const WRITES_STALLED: &str = "writes are stalled: the memory buffer is full and no flush finishes, so spans \
     are rejected (see VtWritesStalled in docs/runbooks.md)";

/// One warning for each node whose writes are stalled.
pub(super) fn stall_warnings(state: &ClusterState, reports: &HeartbeatReports) -> Vec<String> {
    let stalled = reports.iter().filter(|(_, report)| report.are_writes_stalled);
    stalled
        .map(|(node, _)| format!("on {}, {WRITES_STALLED}", node_addr(state, *node)))
        .collect()
}

/// One warning for each node that cannot free disk space, because that takes some space first.
pub(super) fn rewrite_warnings(state: &ClusterState, reports: &HeartbeatReports) -> Vec<String> {
    let warning = |node: NodeId| {
        format!(
            "{} is waiting for disk space to drop moved or deleted spans, and another node would not help: delete \
             snapshots or enlarge its disk (see VtRewriteWaitsForSpace in docs/runbooks.md)",
            node_addr(state, node)
        )
    };
    let waiting = reports.iter().filter(|(_, report)| report.is_rewrite_waiting);
    waiting.map(|(node, _)| warning(*node)).collect()
}

/// One warning for each node that holds up a drain, a repair or rebalancing for lack of disk space.
pub(super) fn transfer_warnings(state: &ClusterState, reports: &HeartbeatReports) -> Vec<String> {
    let warning = |node: NodeId| {
        format!(
            "transfers to {} are waiting for disk space: free space on it, empty the trash, enlarge its disk, or add a \
             storage node (see VtTransferWaitsForSpace in docs/runbooks.md)",
            node_addr(state, node)
        )
    };
    let waiting = reports.iter().filter(|(_, report)| report.is_transfer_waiting);
    waiting.map(|(node, _)| warning(*node)).collect()
}

pub(super) fn pending_changes_warning() -> String {
    "flag changes that would delete spans or replicas need confirmation (`vtctl settings` shows their effect and \
     the command to confirm them)"
        .to_owned()
}

/// Lists the problems in the cluster state that block downsampling or tiering.
pub(super) fn lifecycle_warnings(state: &ClusterState) -> impl Iterator<Item = String> {
    let mismatch = state
        .downsampling
        .current_attempt
        .as_ref()
        .and_then(|attempt| attempt.differs.as_ref());
    let mismatch = mismatch
        .map(|reason| format!("a partition cannot be downsampled: {reason} (see VtThinningStuck in docs/runbooks.md)"));
    // Before a takeover, a move is expected to fail if it has to write.
    let failures = state
        .tiering
        .failures
        .as_ref()
        .filter(|_| !state.tiering.awaits_takeover);
    let failed = failures.map(|(_, reason)| {
        format!("tiered storage operations are failing: {reason} (`vtctl downsampling` shows details)")
    });
    mismatch.into_iter().chain(failed)
}

/// One warning for each distinct message in the nodes' bucket reports, with the nodes that report it.
pub(super) fn bucket_warnings(state: &ClusterState, reports: &[(String, TieringReport)]) -> Vec<String> {
    // Every node repeats the cluster's failed move, which `lifecycle_warnings` reports once.
    let failed_move = state.tiering.failures.as_ref().map(|(_, reason)| reason);
    let is_new = |error: &&String| failed_move.is_none_or(|reason| !error.ends_with(reason));
    let mut nodes_by_message: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, report) in reports {
        let errors = report.last_error.iter().filter(is_new);
        let messages = errors.map(|error| {
            format!(
                "bucket {}: {error}; see VtBucketFailing in docs/runbooks.md",
                report.url
            )
        });
        for message in messages.chain(report.warnings.iter().cloned()) {
            nodes_by_message.entry(message).or_default().push(node);
        }
    }
    let warnings = nodes_by_message.into_iter();
    warnings
        .map(|(message, nodes)| format!("{message} (reported by {})", nodes.join(", ")))
        .collect()
}

/// Summarizes how many partitions are downsampled or cold. Returns `None` if there are no such partitions and no
/// retention rules.
pub(super) fn lifecycle_summary(state: &ClusterState) -> Option<String> {
    let days = state.downsampling.days.range(state.oldest_day..);
    let downsampled = days.filter(|(_, record)| record.is_downsampled()).count();
    let cold = state.tiering.days.range(state.oldest_day..).count();
    let is_in_use = state.downsampling.rules.is_some() || downsampled + cold > 0;
    is_in_use.then(|| format!("{downsampled} downsampled, {cold} in the bucket"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{HeartbeatReport, StaleMarker};
    use serde_json::{Value, json};
    use vtstorage_raft::testing::state_with_members;

    fn replication_json(state: &ClusterState, replication: Option<&ReplicationStatus>) -> Value {
        json!(replication_summary(state, replication))
    }

    #[test]
    fn unknown_status_is_null_and_has_a_reason() {
        let report = replication_json(&state_with_members(1..=3), None);
        assert_eq!(report["in_sync"], Value::Null);
        assert_eq!(report["under_replicated_slots"], Value::Null);
        assert!(
            report["reasons"][0].as_str().unwrap().contains("does not know"),
            "{report:?}"
        );
    }

    #[test]
    fn each_reason_names_the_node_or_the_remedy() {
        let mut state = state_with_members(1..=3);
        state.members.get_mut(&NodeId(2)).unwrap().stale_marker = Some(StaleMarker {
            generation: 1,
            closing: false,
        });
        state.transfers.paused = true;
        let replication = ReplicationStatus {
            missing: vec![NodeId(1), NodeId(2)],
            unreachable: [NodeId(1)].into(),
            lost: common_cluster::SlotSet::all(3),
            to_copy: 4,
            to_repair: [(NodeId(3), 1)].into(),
            ..ReplicationStatus::default()
        };
        let report = replication_json(&state, Some(&replication));
        let reason = report["reasons"].to_string();
        for part in [
            "n1:1 is unreachable",
            "n2:1 is running, but has not yet received all the writes",
            "only on n1:1",
            "discard-lost-spans",
            "4 slot replicas",
            "n3:1 has 1 damaged parts",
            "transfers resume",
        ] {
            assert!(reason.contains(part), "{part}: {reason}");
        }
        assert_eq!((&report["in_sync"], &report["lost_slots"]), (&json!(false), &json!(3)));
        assert_eq!(
            replication_json(&state, Some(&ReplicationStatus::default()))["reasons"],
            json!([])
        );
    }

    #[test]
    fn node_that_was_not_restored_is_repaired_by_its_id() {
        let node = NodeId(2);
        let mut state = state_with_members(1..=3);
        state.members.get_mut(&node).unwrap().addr = "n2:1 (before the restore)".to_owned();
        let reason = missing_node_reason(&state, &ReplicationStatus::default(), node);
        assert!(reason.contains(&format!("`vtctl repair {node}`")), "{reason}");
    }

    #[test]
    fn down_node_is_not_reported_as_catching_up() {
        let mut state = state_with_members(1..=3);
        let marker = StaleMarker {
            generation: 1,
            closing: false,
        };
        state.members.get_mut(&NodeId(2)).unwrap().stale_marker = Some(marker);
        let mut replication = ReplicationStatus {
            missing: vec![NodeId(2)],
            unreachable: [NodeId(2)].into(),
            ..ReplicationStatus::default()
        };
        let reason =
            |state: &ClusterState, replication: &ReplicationStatus| missing_node_reason(state, replication, NodeId(2));
        assert!(reason(&state, &replication).starts_with("n2:1 is unreachable: start it"));
        state.members.get_mut(&NodeId(2)).unwrap().stopped = true;
        assert!(reason(&state, &replication).starts_with("n2:1 was stopped: start it again"));
        (replication.unreachable, replication.hung) = ([].into(), [NodeId(2)].into());
        assert!(reason(&state, &replication).starts_with("the disk of n2:1 is not responding"));
    }

    #[test]
    fn full_disk_causes_a_warning() {
        let mut state = state_with_members(1..=3);
        assert!(cluster_warnings(&state).is_empty());
        state.members.get_mut(&NodeId(3)).unwrap().full = true;
        assert!(cluster_warnings(&state).concat().contains("disk of n3:1 is full"));
        let member = state.members.get_mut(&NodeId(3)).unwrap();
        (member.full, member.disk_pressure) = (false, true);
        assert!(
            cluster_warnings(&state)
                .concat()
                .contains("disk of n3:1 has too little free space for its share")
        );
    }

    #[test]
    fn a_bucket_error_is_one_warning_with_the_nodes_that_have_it() {
        let report = |node: &str, error: Option<&str>| {
            let report = TieringReport {
                url: "s3://traces".to_owned(),
                last_error: error.map(str::to_owned),
                ..TieringReport::default()
            };
            (node.to_owned(), report)
        };
        let reports = [
            report("n1", None),
            report("n2", Some("denied")),
            report("n3", Some("denied")),
        ];
        let warnings = bucket_warnings(&state_with_members(1..=3), &reports);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("bucket s3://traces: denied") && warnings[0].ends_with("n2, n3)"));
    }

    #[test]
    fn stuck_drain_is_explained() {
        let mut state = state_with_members(1..=3);
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
        let reasons =
            |state: &ClusterState| replication_json(state, Some(&ReplicationStatus::default()))["reasons"].to_string();
        for (replication_factor, is_stuck) in [(2, false), (3, true)] {
            state.settings.replication_factor = replication_factor;
            assert_eq!(
                reasons(&state).contains("n3:1 cannot be drained"),
                is_stuck,
                "{replication_factor}"
            );
        }
        assert!(reasons(&state).contains("replication_factor=2"));
        for member in state.members.values_mut() {
            member.state = MemberState::Draining;
        }
        let all = reasons(&state);
        assert!(
            all.contains("there are 0") && !all.contains("replication_factor=0"),
            "{all}"
        );
    }

    #[test]
    fn drain_onto_nodes_without_space_is_explained() {
        for (full, disk_pressure) in [(true, false), (false, true)] {
            let mut state = state_with_members(1..=3);
            state.settings.replication_factor = 2;
            state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
            let member = state.members.get_mut(&NodeId(2)).unwrap();
            (member.full, member.disk_pressure) = (full, disk_pressure);
            let reason = out_of_sync_reasons(&state, Some(&ReplicationStatus::default())).concat();
            assert!(reason.starts_with("n3:1 cannot be drained"), "{reason}");
            assert!(reason.contains("disk space on n2:1"), "{reason}");
        }
    }

    #[test]
    fn stalled_writes_cause_a_warning() {
        let stalled = HeartbeatReport {
            are_writes_stalled: true,
            ..HeartbeatReport::default()
        };
        let reports = HeartbeatReports::from([(NodeId(1), HeartbeatReport::default()), (NodeId(2), stalled)]);
        let warnings = stall_warnings(&state_with_members(1..=3), &reports);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("on n2:1, writes are stalled"));
    }

    #[test]
    fn waiting_rewrite_causes_a_warning() {
        let waiting = HeartbeatReport {
            is_rewrite_waiting: true,
            ..HeartbeatReport::default()
        };
        let reports = HeartbeatReports::from([(NodeId(1), HeartbeatReport::default()), (NodeId(2), waiting)]);
        let warnings = rewrite_warnings(&state_with_members(1..=3), &reports);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("n2:1 is waiting for disk space"));
    }

    #[test]
    fn waiting_transfer_causes_a_warning() {
        let waiting = HeartbeatReport {
            is_transfer_waiting: true,
            ..HeartbeatReport::default()
        };
        let reports = HeartbeatReports::from([(NodeId(1), HeartbeatReport::default()), (NodeId(2), waiting)]);
        let warnings = transfer_warnings(&state_with_members(1..=3), &reports);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("transfers to n2:1 are waiting"));
    }
}
