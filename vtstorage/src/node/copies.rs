//! How the copies of all spans stand, as `/cluster/in_sync`, `/cluster/status` and `/cluster/transfers` tell it: the same
//! fields and sentences in each.

use common::cluster::{BucketReport, ClusterState, Copies, Member, MemberState, NodeId};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// What is still to be done, in numbers and in words. All numbers are `null` while nobody can say: `copies` is `None`.
pub(super) fn copies_json(state: &ClusterState, copies: Option<&Copies>) -> Map<String, Value> {
    let number = |count: fn(&Copies) -> usize| json!(copies.map(count));
    let fields = [
        ("in_sync", json!(copies.map(Copies::are_complete))),
        ("under_replicated_slots", number(|copies| copies.short_slots().len())),
        ("unreadable_slots", number(|copies| copies.unreadable.len())),
        ("lost_slots", number(|copies| copies.lost.len())),
        ("slots_to_copy", number(|copies| copies.to_copy)),
        ("slots_to_move", number(|copies| copies.to_move)),
        ("parts_to_repair", number(Copies::parts_to_repair)),
        ("reasons", json!(reasons(state, copies))),
    ];
    fields
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Ids of nodes, as answers have them.
pub(super) fn ids<'n>(nodes: impl IntoIterator<Item = &'n NodeId>) -> Vec<String> {
    nodes.into_iter().map(ToString::to_string).collect()
}

/// Where a node is reached. One that is no member any more has its id only.
pub(super) fn addr(state: &ClusterState, node: NodeId) -> String {
    state
        .member(node)
        .map_or_else(|| node.to_string(), |member| member.addr.clone())
}

/// Why not every span has all its copies, with the way out where one has to be taken. Empty when all is well.
fn reasons(state: &ClusterState, copies: Option<&Copies>) -> Vec<String> {
    let Some(copies) = copies else {
        return vec![
            "this node does not know the current state of the other nodes (see has_majority and note)".to_owned(),
        ];
    };
    let missing = copies.missing.iter().map(|node| missing(state, copies, *node));
    let stuck = stuck_drain(state);
    let counted = [
        (
            copies.lost.len(),
            "slots have spans with no remaining replica (waiting does not recover them: `vtctl discard-lost-spans` \
             shows the loss per day, and accepts it)",
        ),
        (copies.to_copy, "slot replicas need to be created"),
        (copies.to_move, "slot replicas need to be moved"),
    ];
    let counted = counted.into_iter().filter(|(count, _)| *count > 0);
    let paused = state.transfers.paused && copies.left() > 0;
    let damaged = copies.to_repair.iter().map(|(node, parts)| {
        let addr = addr(state, *node);
        format!(
            "{addr} has {parts} damaged parts that are not yet repaired from other replicas (`GET /internal/damage`), \
             or has not finished an erasure (`vtctl erase list`)"
        )
    });
    missing
        .chain(damaged)
        .chain(counted.map(|(count, what)| format!("{count} {what}")))
        .chain(paused.then(|| "transfers are paused (resume them with `vtctl transfers resume`)".to_owned()))
        .chain(stuck)
        .collect()
}

/// What holds up nodes that are drained, if nobody can take their copies.
fn stuck_drain(state: &ClusterState) -> Option<String> {
    let of = |wanted: MemberState| state.members.values().filter(move |member| member.state == wanted);
    let (draining, others) = (of(MemberState::Draining).next()?, of(MemberState::Active).count());
    let copies = state.settings.replication_factor;
    let fewer = match others {
        0 => String::new(),
        _ => format!(" lower the replication factor (`vtctl settings replication_factor={others}`),"),
    };
    (others < usize::from(copies)).then(|| {
        format!(
            "{} cannot be drained, because a replication factor of {copies} requires {copies} other nodes, and there \
             are {others}: start another node,{fewer} or cancel the drain (`vtctl cancel-drain`)",
            draining.addr
        )
    })
}

/// Why a node does not count now. That it is marked comes last: a node that is down is marked, too, and does not get what it misses.
fn missing(state: &ClusterState, copies: &Copies, node: NodeId) -> String {
    let addr = addr(state, node);
    let member = state.member(node);
    let is_stopped = member.is_some_and(|member| member.stopped);
    if copies.hung.contains(&node) {
        return format!("the disk of {addr} is not responding: check the disk, or the server of a network volume");
    }
    match (copies.silent.contains(&node), is_stopped) {
        (true, true) => format!("{addr} was stopped: start it again"),
        (true, false) => format!(
            "{addr} is unreachable: start it, or fix the network connection to it (if it is permanently lost, `vtctl \
             repair {addr}` recreates its replicas on other nodes)"
        ),
        (false, true) => format!("{addr} is shutting down"),
        (false, false) => format!(
            "{addr} is running, but has not yet received all the writes that it missed{}",
            holders(state, copies, node)
        ),
    }
}

/// The nodes that are down and may keep what a node waits for.
fn holders(state: &ClusterState, copies: &Copies, node: NodeId) -> String {
    let member = state.member(node);
    let may_have = |silent: &&NodeId| member.is_some_and(|member| member.may_have_hints_on(**silent));
    let holders: Vec<String> = copies
        .silent
        .iter()
        .filter(may_have)
        .map(|node| addr(state, *node))
        .collect();
    match holders.is_empty() {
        true => String::new(),
        false => format!(
            ". Some may exist only on {}, which is unreachable",
            holders.join(" or ")
        ),
    }
}

/// What is wrong with nodes that does not concern the copies of spans, with the way out. Empty when all is well.
pub(super) fn warnings(state: &ClusterState) -> Vec<String> {
    let cure = "delete snapshots and unrelated files on it, enlarge it, or add a storage node";
    let of_disk = |member: &Member| match (member.full, member.crowded) {
        (true, _) => Some(format!(
            "the disk of {} is full, and the node rejects spans: {cure}",
            member.addr
        )),
        (false, true) => Some(format!(
            "the disk of {} has too little free space for its share of the spans, which other nodes have taken over: {cure}",
            member.addr
        )),
        (false, false) => None,
    };
    let waiting = (!state.waiting().is_empty()).then(|| {
        "flag changes that would delete spans or replicas need confirmation (`vtctl settings` shows their effect and \
         the command to confirm them)"
            .to_owned()
    });
    let of_disks = state.members.values().filter_map(of_disk);
    of_disks
        .chain(waiting)
        .chain(super::tenants::quota_warnings(&state.tenants))
        .chain(of_old_days(state))
        .collect()
}

/// What all nodes know to hold up thinning, or moves to the bucket.
fn of_old_days(state: &ClusterState) -> impl Iterator<Item = String> {
    let differs = state.keeping.making.as_ref().and_then(|making| making.differs.as_ref());
    let differs = differs
        .map(|why| format!("a partition cannot be downsampled: {why} (see VtThinningStuck in docs/runbooks.md)"));
    let failures = state.bucket.failures.as_ref();
    let failed = failures
        .map(|(_, why)| format!("tiered storage operations are failing: {why} (`vtctl downsampling` shows details)"));
    differs.into_iter().chain(failed)
}

/// One warning for each distinct message in the nodes' bucket reports, with the nodes that report it.
pub(super) fn bucket_warnings(state: &ClusterState, reports: &[(String, BucketReport)]) -> Vec<String> {
    // Every node repeats the cluster's failed move, which `of_old_days` reports once.
    let failed_move = state.bucket.failures.as_ref().map(|(_, why)| why);
    let is_new = |error: &&String| failed_move.is_none_or(|why| !error.ends_with(why));
    let mut nodes_by_message: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, report) in reports {
        let errors = report.trouble.iter().filter(is_new);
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

/// How many days are thinned or in the bucket; `None` where there are neither such days nor keep rules.
pub(super) fn old_days(state: &ClusterState) -> Option<String> {
    let days = state.keeping.days.range(state.oldest_day..);
    let thinned = days.filter(|(_, of)| of.is_shown()).count();
    let moved = state.bucket.days.range(state.oldest_day..).count();
    let is_any = state.keeping.rules.is_some() || thinned + moved > 0;
    is_any.then(|| format!("{thinned} downsampled, {moved} in the bucket"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::state_of;
    use common::cluster::Mark;

    #[test]
    fn what_nobody_can_say_is_null_and_not_well() {
        let told = copies_json(&state_of(1..=3), None);
        assert_eq!(told["in_sync"], Value::Null);
        assert_eq!(told["under_replicated_slots"], Value::Null);
        assert!(
            told["reasons"][0].as_str().unwrap().contains("does not know"),
            "{told:?}"
        );
    }

    #[test]
    fn each_reason_is_named_with_the_node_or_the_way_out() {
        let mut state = state_of(1..=3);
        state.members.get_mut(&NodeId(2)).unwrap().mark = Some(Mark {
            generation: 1,
            closing: false,
        });
        state.transfers.paused = true;
        let copies = Copies {
            missing: vec![NodeId(1), NodeId(2)],
            silent: [NodeId(1)].into(),
            lost: common::cluster::SlotSet::all(3),
            to_copy: 4,
            to_repair: [(NodeId(3), 1)].into(),
            ..Copies::default()
        };
        let told = copies_json(&state, Some(&copies));
        let why = told["reasons"].to_string();
        for part in [
            "n1:1 is unreachable",
            "n2:1 is running, but has not yet received all the writes",
            "only on n1:1",
            "discard-lost-spans",
            "4 slot replicas",
            "n3:1 has 1 damaged parts",
            "transfers resume",
        ] {
            assert!(why.contains(part), "{part}: {why}");
        }
        assert_eq!((&told["in_sync"], &told["lost_slots"]), (&json!(false), &json!(3)));
        assert_eq!(copies_json(&state, Some(&Copies::default()))["reasons"], json!([]));
    }

    #[test]
    fn a_node_that_is_down_is_not_said_to_receive_what_it_missed() {
        let mut state = state_of(1..=3);
        let mark = Mark {
            generation: 1,
            closing: false,
        };
        state.members.get_mut(&NodeId(2)).unwrap().mark = Some(mark);
        let mut copies = Copies {
            missing: vec![NodeId(2)],
            silent: [NodeId(2)].into(),
            ..Copies::default()
        };
        let why = |state: &ClusterState, copies: &Copies| missing(state, copies, NodeId(2));
        assert!(why(&state, &copies).starts_with("n2:1 is unreachable: start it"));
        state.members.get_mut(&NodeId(2)).unwrap().stopped = true;
        assert_eq!(why(&state, &copies), "n2:1 was stopped: start it again");
        (copies.silent, copies.hung) = ([].into(), [NodeId(2)].into());
        assert!(why(&state, &copies).starts_with("the disk of n2:1 is not responding"));
    }

    #[test]
    fn a_full_disk_is_not_well() {
        let mut state = state_of(1..=3);
        assert!(warnings(&state).is_empty());
        state.members.get_mut(&NodeId(3)).unwrap().full = true;
        assert!(warnings(&state).concat().contains("disk of n3:1 is full"));
        let member = state.members.get_mut(&NodeId(3)).unwrap();
        (member.full, member.crowded) = (false, true);
        assert!(
            warnings(&state)
                .concat()
                .contains("disk of n3:1 has too little free space for its share")
        );
    }

    #[test]
    fn a_bucket_error_is_one_warning_with_the_nodes_that_have_it() {
        let report = |node: &str, error: Option<&str>| {
            let report = BucketReport {
                url: "s3://traces".to_owned(),
                trouble: error.map(str::to_owned),
                ..BucketReport::default()
            };
            (node.to_owned(), report)
        };
        let reports = [
            report("n1", None),
            report("n2", Some("denied")),
            report("n3", Some("denied")),
        ];
        let warnings = bucket_warnings(&state_of(1..=3), &reports);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("bucket s3://traces: denied") && warnings[0].ends_with("n2, n3)"));
    }

    #[test]
    fn a_drain_that_cannot_end_says_why() {
        let mut state = state_of(1..=3);
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
        let reasons = |state: &ClusterState| copies_json(state, Some(&Copies::default()))["reasons"].to_string();
        for (copies, cannot_end) in [(2, false), (3, true)] {
            state.settings.replication_factor = copies;
            assert_eq!(
                reasons(&state).contains("n3:1 cannot be drained"),
                cannot_end,
                "{copies}"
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
}
