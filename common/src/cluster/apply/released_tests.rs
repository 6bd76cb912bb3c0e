//! A cluster's history, as the first release has carried it out. During an upgrade nodes of two releases apply the same log: they
//! must come to the same state, or they disagree for ever.

use crate::cluster::*;
use crate::golden;
use crate::ids::{Epoch, TraceId};
use serde::Serialize;

const RELEASED: &str = "history.txt";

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

fn owners<const N: usize>(slots: [&[u64]; N]) -> Owners {
    let nodes = slots.map(|nodes| nodes.iter().copied().map(NodeId).collect());
    nodes.to_vec()
}

/// A copy of what the first slot has of one epoch, which node 4 gets.
fn copy(epoch: u32) -> Command {
    Command::PlanMoves(vec![Move {
        slots: [Slot(0)].into_iter().collect(),
        epochs: (Epoch(epoch), Epoch(epoch)),
        from: NodeId(1),
        to: NodeId(4),
        leaves: None,
    }])
}

fn settings(replication_factor: u8) -> Settings {
    Settings {
        replication_factor,
        slots: 2,
        retention_seconds: 3_600,
    }
}

/// Each command of the first release at least once.
fn history() -> Vec<Command> {
    let node = NodeId(3);
    vec![
        Command::Barrier,
        Command::Init {
            cluster: ClusterId(7),
            settings: settings(2),
            members: (1..=3).map(|id| new_member(id, 1)).collect(),
            owners: owners([&[1, 2], &[2, 3]]),
            standalone: Some(NodeId(1)),
            last_day: 100,
        },
        Command::Mark { node },
        Command::BeginClose { node, generation: 1 },
        Command::Lift { node, generation: 1 },
        Command::SetFull { node, full: true },
        Command::SetStopped { node, stopped: true },
        Command::SetOldestDay(99),
        Command::AddMember(new_member(4, 1)),
        Command::Place {
            epoch: Epoch(1),
            owners: owners([&[1, 4], &[2, 3]]),
            last_day: 101,
        },
        Command::Seal { epoch: Epoch(1) },
        copy(0),
        Command::BeginTransfer { id: 1 },
        Command::CompleteTransfer { id: 1, attempt: 1 },
        copy(1),
        Command::CancelTransfer { id: 2 },
        Command::PauseTransfers { paused: true },
        copy(1),
        Command::PauseTransfers { paused: false },
        copy(1),
        Command::BeginTransfer { id: 3 },
        Command::CompleteTransfer { id: 3, attempt: 1 },
        Command::Release {
            slots: [Slot(0)].into_iter().collect(),
            epochs: (Epoch(1), Epoch(1)),
            node: NodeId(2),
        },
        Command::SetSettings(settings(1)),
        Command::Drain { node },
        Command::Remove { node },
        Command::Rejoin { node },
        Command::SetAway { node },
        Command::Supersede {
            old: node,
            member: NewMember {
                addr: new_member(3, 1).addr,
                ..new_member(5, 1)
            },
            last_day: 102,
        },
        Command::UpdateMember {
            member: new_member(1, 2),
            last_day: 103,
        },
        Command::UpdateMember {
            member: new_member(4, 2),
            last_day: 104,
        },
        Command::AcceptLoss,
        Command::NextEpoch { epoch: Epoch(5) },
        Command::AddMember(new_member(6, 1)),
        Command::Drain { node: NodeId(6) },
        Command::Remove { node: NodeId(6) },
    ]
}

/// The first release does not count copies that were lost. Nothing that nodes agree on depends on their number.
fn uncounted(mut state: Option<ClusterState>) -> Option<ClusterState> {
    let placements = state.iter_mut().flat_map(|state| &mut state.placement.slots);
    placements.flatten().for_each(|entry| entry.lost = 0);
    state
}

#[test]
fn commands_are_written_and_do_as_in_the_first_release() {
    let mut state: Option<ClusterState> = None;
    for (place, command) in history().iter().enumerate() {
        let written = json(command);
        golden::same_text(RELEASED, &format!("{place} command"), &written);
        assert_eq!(&serde_json::from_str::<Command>(&written).unwrap(), command);
        assert_eq!(command.level(), Level::FIRST, "{command:?}");
        let outcome = apply(&mut state, command);
        golden::same_text(RELEASED, &format!("{place} outcome"), &json(&outcome));
        let released = golden::text(RELEASED, &format!("{place} state"), || json(&state));
        // Fields that are new since have their defaults.
        let released: Option<ClusterState> = serde_json::from_str(&released).unwrap();
        assert_eq!(
            uncounted(state.clone()),
            released,
            "{command:?} leads to another state than in the first release, whose nodes are members during an upgrade. \
             Add a command with a level of its own (cluster/command.rs) instead of changing what this one does"
        );
    }
}

/// An upgraded node must not look for a trace elsewhere, nor take a repeated request for another.
#[test]
fn hashes_are_those_of_the_first_release() {
    let trace = TraceId([7; 16]);
    let request = crate::ids::RequestId::of(crate::ids::TenantId::new(1, 2), b"a request");
    golden::same_text("hashes.txt", "trace", &format!("{:016x}", trace.hash()));
    golden::same_text("hashes.txt", "slot of 1024", &Slot::of(trace, 1_024).0.to_string());
    golden::same_text("hashes.txt", "request", &request.to_string());
}

/// Another placement after an upgrade would move spans for nothing.
#[test]
fn new_clusters_are_placed_as_in_the_first_release() {
    let members: Vec<Member> = (1..=4).map(|id| new_member(id, 1).into()).collect();
    let settings = Settings {
        slots: 16,
        ..settings(2)
    };
    let owners = place(&Owners::new(), &members, &settings);
    golden::same_text("hashes.txt", "placement of 16 slots", &json(&owners));
}
