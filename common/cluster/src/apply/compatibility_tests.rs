//! Replays a command history and compares each state with that of the first release. During an upgrade, nodes of two
//! releases apply the same log. They must reach the same state, or they diverge permanently.

use crate::*;
use common_model::date::Date;
use common_model::ids::{Epoch, TraceId};
use common_testing::golden;
use serde::Serialize;

const GOLDEN_FILE: &str = "history.txt";

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap()
}

fn new_member(id: u64, incarnation: u128) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("node-{id}:1"),
        zone: format!("zone-{}", id % 2),
        incarnation: Incarnation(incarnation),
    }
}

fn owners<const N: usize>(slots: [&[u64]; N]) -> SlotOwners {
    let nodes = slots.map(|nodes| nodes.iter().copied().map(NodeId).collect());
    nodes.to_vec()
}

/// Plans a transfer of one epoch of the first slot to node 4.
fn plan_transfer(epoch: u32) -> ClusterCommand {
    ClusterCommand::PlanTransfers(vec![TransferSpec {
        slots: [Slot(0)].into_iter().collect(),
        epochs: (Epoch(epoch), Epoch(epoch)),
        from: NodeId(1),
        to: NodeId(4),
        replaces: None,
    }])
}

fn settings(replication_factor: u8) -> ClusterSettings {
    ClusterSettings {
        replication_factor,
        slots: 2,
        retention_seconds: 3_600,
    }
}

/// Returns a history that contains every command of the first release at least once.
fn history() -> Vec<ClusterCommand> {
    let node = NodeId(3);
    vec![
        ClusterCommand::Barrier,
        ClusterCommand::Init {
            cluster: ClusterId(7),
            settings: settings(2),
            members: (1..=3).map(|id| new_member(id, 1)).collect(),
            owners: owners([&[1, 2], &[2, 3]]),
            standalone: Some(NodeId(1)),
            last_day: Date(100),
            closed_before: None,
        },
        ClusterCommand::MarkStale { node },
        ClusterCommand::BeginClearStale { node, generation: 1 },
        ClusterCommand::ClearStale { node, generation: 1 },
        ClusterCommand::SetFull { node, full: true },
        ClusterCommand::SetStopped { node, stopped: true },
        ClusterCommand::SetOldestDay(Date(99)),
        ClusterCommand::AddMember(new_member(4, 1)),
        ClusterCommand::Place {
            epoch: Epoch(1),
            owners: owners([&[1, 4], &[2, 3]]),
            last_day: Date(101),
        },
        ClusterCommand::Seal { epoch: Epoch(1) },
        plan_transfer(0),
        ClusterCommand::BeginTransfer { id: 1 },
        ClusterCommand::CompleteTransfer { id: 1, attempt: 1 },
        plan_transfer(1),
        ClusterCommand::CancelTransfer { id: 2 },
        ClusterCommand::PauseTransfers { paused: true },
        plan_transfer(1),
        ClusterCommand::PauseTransfers { paused: false },
        plan_transfer(1),
        ClusterCommand::BeginTransfer { id: 3 },
        ClusterCommand::CompleteTransfer { id: 3, attempt: 1 },
        ClusterCommand::Release {
            slots: [Slot(0)].into_iter().collect(),
            epochs: (Epoch(1), Epoch(1)),
            node: NodeId(2),
        },
        ClusterCommand::SetSettings(settings(1)),
        ClusterCommand::Drain { node },
        ClusterCommand::Remove { node },
        ClusterCommand::Rejoin { node },
        ClusterCommand::SetDown { node },
        ClusterCommand::Supersede {
            old: node,
            member: NewMember {
                addr: new_member(3, 1).addr,
                ..new_member(5, 1)
            },
            last_day: Date(102),
        },
        ClusterCommand::UpdateMember {
            member: new_member(1, 2),
            last_day: Date(103),
        },
        ClusterCommand::UpdateMember {
            member: new_member(4, 2),
            last_day: Date(104),
        },
        ClusterCommand::AcceptLoss,
        ClusterCommand::NextEpoch { epoch: Epoch(5) },
        ClusterCommand::AddMember(new_member(6, 1)),
        ClusterCommand::Drain { node: NodeId(6) },
        ClusterCommand::Remove { node: NodeId(6) },
    ]
}

/// Resets the counts of lost replicas, which the first release does not track. No other replicated state depends on
/// them.
fn without_lost_counts(mut state: Option<ClusterState>) -> Option<ClusterState> {
    let placements = state.iter_mut().flat_map(|state| &mut state.placement.slots);
    placements.flatten().for_each(|entry| entry.lost = 0);
    state
}

#[test]
fn commands_have_the_same_encoding_and_effect_as_in_the_first_release() {
    let mut state: Option<ClusterState> = None;
    for (index, command) in history().iter().enumerate() {
        let encoded = json(command);
        golden::assert_text_matches(GOLDEN_FILE, &format!("{index} command"), &encoded);
        assert_eq!(&serde_json::from_str::<ClusterCommand>(&encoded).unwrap(), command);
        let outcome = apply(&mut state, command);
        golden::assert_text_matches(GOLDEN_FILE, &format!("{index} outcome"), &json(&outcome));
        let released = golden::load_sample(GOLDEN_FILE, &format!("{index} state"), || json(&state));
        // Fields that were added later get their default values.
        let released: Option<ClusterState> = serde_json::from_str(&released).unwrap();
        assert_eq!(
            without_lost_counts(state.clone()),
            released,
            "{command:?} leads to another state than in the first release, whose stored logs are replayed after an upgrade. \
             Add a command with a level of its own (cluster/state/command.rs) instead of changing what this one does"
        );
    }
}

/// An upgraded node must map a trace to the same slot, and must still recognize a retried request.
#[test]
fn hashes_are_those_of_the_first_release() {
    let trace = TraceId([7; 16]);
    let request = common_model::ids::RequestId::from_body(common_model::ids::TenantId::new(1, 2), b"a request");
    golden::assert_text_matches("hashes.txt", "trace", &format!("{:016x}", trace.hash()));
    golden::assert_text_matches(
        "hashes.txt",
        "slot of 1024",
        &Slot::for_trace(trace, 1_024).0.to_string(),
    );
    golden::assert_text_matches("hashes.txt", "request", &request.to_string());
}

/// A different placement after an upgrade would move spans needlessly.
#[test]
fn new_clusters_are_placed_as_in_the_first_release() {
    let members: Vec<ClusterMember> = (1..=4).map(|id| new_member(id, 1).into()).collect();
    let settings = ClusterSettings {
        slots: 16,
        ..settings(2)
    };
    let owners = compute_placement(&SlotOwners::new(), &members, &settings);
    golden::assert_text_matches("hashes.txt", "placement of 16 slots", &json(&owners));
}
