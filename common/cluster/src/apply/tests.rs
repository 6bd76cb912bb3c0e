//! Tests of the state machine, including invariants that hold after any sequence of commands.

use crate::*;
use common_model::date::Date;
use common_model::ids::Epoch;
use proptest::prelude::*;

fn new_member(id: u64, incarnation: u128) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("node-{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(incarnation),
    }
}

fn init(nodes: u64, replication_factor: u8, standalone: Option<u64>) -> ClusterCommand {
    let settings = ClusterSettings {
        replication_factor,
        slots: 8,
        retention_seconds: 3600,
    };
    let owners = (0..8u64)
        .map(|slot| {
            let copies = u64::from(replication_factor).min(nodes);
            (0..copies).map(|copy| NodeId(1 + (slot + copy) % nodes)).collect()
        })
        .collect();
    ClusterCommand::Init {
        cluster: ClusterId(7),
        settings,
        members: (1..=nodes).map(|id| new_member(id, 1)).collect(),
        owners,
        standalone: standalone.map(NodeId),
        last_day: Date(100),
        closed_before: None,
    }
}

fn started(nodes: u64, replication_factor: u8) -> Option<ClusterState> {
    let mut state = None;
    apply(&mut state, &init(nodes, replication_factor, None)).unwrap();
    state
}

fn stale_marker(state: &Option<ClusterState>, id: u64) -> Option<StaleMarker> {
    state.as_ref().unwrap().member(NodeId(id)).unwrap().stale_marker
}

#[test]
fn cluster_is_initialized_only_once() {
    let mut state = None;
    let early = apply(&mut state, &ClusterCommand::MarkStale { node: NodeId(1) });
    assert_eq!(early, Err(CommandRejection::NotInitialised));
    let applied = apply(&mut state, &init(3, 2, Some(2))).unwrap();
    assert_eq!((applied.version, applied.events), (1, vec![ClusterEvent::Initialised]));
    let again = apply(&mut state, &init(3, 2, None));
    assert_eq!(again, Err(CommandRejection::AlreadyInitialised));
    let placement = &state.unwrap().placement;
    assert_eq!(placement.replicas(Slot(3), Epoch(0)), [NodeId(2)]);
    assert_eq!(placement.replicas(Slot(3), Epoch(9)), placement.owners(Slot(3)));
}

/// During an upgrade the leader may run a later release.
#[test]
fn outcome_with_unknown_variants_from_a_later_release_is_decoded() {
    let read = |text| serde_json::from_str::<Result<CommandOutcome, CommandRejection>>(text).unwrap();
    let applied = read(r#"{"Ok":{"version":7,"events":[{"Placed":3},{"Repainted":{"node":1}},"Polished"]}}"#).unwrap();
    assert_eq!((applied.version, applied.events.len()), (7, 3));
    assert_eq!(applied.events[0], ClusterEvent::Placed(Epoch(3)));
    assert!(read(r#"{"Err":{"TooColourful":4}}"#).is_err());
}

#[test]
fn invalid_settings_and_placements_are_rejected() {
    let mut state = started(3, 2);
    let before = state.clone();
    let settings = |replication_factor, slots| {
        ClusterCommand::SetSettings(ClusterSettings {
            replication_factor,
            slots,
            retention_seconds: 1,
        })
    };
    let place = |epoch, owners: SlotOwners| ClusterCommand::Place {
        epoch: Epoch(epoch),
        owners,
        last_day: Date(1),
    };
    let all = |ids: &[u64]| vec![ids.iter().copied().map(NodeId).collect::<Vec<_>>(); 8];
    for (command, reason) in [
        (settings(0, 8), "the replication factor must be at least 1"),
        (settings(1, 16), "the number of slots cannot be changed"),
        (place(1, all(&[])), "slot 0 has no replicas or duplicate replicas"),
        (place(1, all(&[1, 1])), "slot 0 has no replicas or duplicate replicas"),
        (place(1, all(&[9])), "is not a cluster member"),
        (place(1, all(&[1])[..7].to_vec()), "invalid placement: 7 slots"),
        (place(2, all(&[1])), "the placement is outdated"),
        (
            ClusterCommand::AddMember(new_member(1, 1)),
            "is already a cluster member",
        ),
        (ClusterCommand::Remove { node: NodeId(1) }, "cannot be removed"),
        (ClusterCommand::Drain { node: NodeId(9) }, "is not a cluster member"),
    ] {
        let rejection = apply(&mut state, &command).unwrap_err().to_string();
        assert!(rejection.contains(reason), "{command:?}: {rejection}");
        assert_eq!(state, before);
    }
}

#[test]
fn stale_marker_is_cleared_in_two_steps_unless_a_write_fails_in_between() {
    let mut state = started(3, 2);
    let node = NodeId(2);
    let mut run = |command| apply(&mut state, &command).map(|applied| applied.events);
    let begin_clear = |generation| ClusterCommand::BeginClearStale { node, generation };
    let clear = |generation| ClusterCommand::ClearStale { node, generation };
    assert_eq!(
        run(ClusterCommand::MarkStale { node }),
        Ok(vec![ClusterEvent::MarkedStale { node, generation: 1 }])
    );
    assert_eq!(run(ClusterCommand::MarkStale { node }), Ok(vec![]));
    let no_such_marker = |generation| Err(CommandRejection::NoSuchStaleMarker { node, generation });
    assert_eq!(run(clear(1)), no_such_marker(1));
    assert_eq!(run(begin_clear(2)), no_such_marker(2));
    assert_eq!(
        run(begin_clear(1)),
        Ok(vec![ClusterEvent::StaleMarkerClosing { node, generation: 1 }])
    );
    assert_eq!(
        run(ClusterCommand::MarkStale { node }),
        Ok(vec![ClusterEvent::MarkedStale { node, generation: 2 }])
    );
    assert_eq!(run(clear(1)), no_such_marker(1));
    run(begin_clear(2)).unwrap();
    assert_eq!(
        run(clear(2)),
        Ok(vec![ClusterEvent::StaleMarkerCleared { node, generation: 2 }])
    );
    assert_eq!(run(clear(2)), Ok(vec![]));
    assert_eq!(
        run(ClusterCommand::MarkStale { node }),
        Ok(vec![ClusterEvent::MarkedStale { node, generation: 3 }])
    );
    assert_eq!(stale_marker(&state, 2).unwrap().generation, 3);
}

#[test]
fn member_that_lost_its_data_is_removed_from_the_history_and_marked_stale() {
    let mut state = started(3, 1);
    let update = |incarnation, addr: &str| ClusterCommand::UpdateMember {
        member: NewMember {
            addr: addr.into(),
            ..new_member(1, incarnation)
        },
        last_day: Date(50),
    };
    let applied = apply(&mut state, &update(1, "elsewhere:1")).unwrap();
    assert_eq!(applied.events, [ClusterEvent::MemberUpdated(NodeId(1))]);
    let applied = apply(&mut state, &update(2, "elsewhere:1")).unwrap();
    let expected = [
        ClusterEvent::MemberUpdated(NodeId(1)),
        ClusterEvent::MarkedStale {
            node: NodeId(1),
            generation: 1,
        },
        ClusterEvent::Placed(Epoch(2)),
    ];
    assert_eq!(applied.events, expected);
    let placement = &state.as_ref().unwrap().placement;
    assert!(placement.replicas(Slot(0), Epoch(1)).is_empty());
    assert_eq!(placement.owners(Slot(0)), [NodeId(1)]);
    assert_eq!(placement.history(Slot(1)).len(), 1);
    assert!(apply(&mut state, &update(2, "elsewhere:1")).unwrap().events.is_empty());
}

#[test]
fn history_entries_are_pruned_when_their_data_has_expired() {
    let mut state = started(3, 1);
    for (epoch, owner, last_day) in [(1, 2, Date(10)), (2, 3, Date(20))] {
        let owners = vec![vec![NodeId(owner)]; 8];
        let epoch = Epoch(epoch);
        apply(
            &mut state,
            &ClusterCommand::Place {
                epoch,
                owners,
                last_day,
            },
        )
        .unwrap();
    }
    let mut entries_after = |day| {
        apply(&mut state, &ClusterCommand::SetOldestDay(day)).unwrap();
        let history = state.as_ref().unwrap().placement.history(Slot(0));
        history.iter().map(|entry| entry.from.0).collect::<Vec<_>>()
    };
    assert_eq!(entries_after(Date(10)), [1, 2, 3]);
    assert_eq!(entries_after(Date(11)), [2, 3]);
    assert_eq!(entries_after(Date(5)), [2, 3]);
    assert_eq!(entries_after(Date(900)), [3]);
}

#[test]
fn a_drained_member_may_leave_once_it_holds_nothing() {
    let mut state = started(3, 1);
    let node = NodeId(1);
    apply(&mut state, &ClusterCommand::Drain { node }).unwrap();
    let place = ClusterCommand::Place {
        epoch: Epoch(1),
        owners: vec![vec![NodeId(2)]; 8],
        last_day: Date(10),
    };
    apply(&mut state, &place).unwrap();
    assert_eq!(
        apply(&mut state, &ClusterCommand::Remove { node }),
        Err(CommandRejection::InUse(node))
    );
    apply(&mut state, &ClusterCommand::SetOldestDay(Date(11))).unwrap();
    let applied = apply(&mut state, &ClusterCommand::Remove { node }).unwrap();
    assert_eq!(applied.events, [ClusterEvent::MemberRemoved(node)]);
    assert!(state.unwrap().member(node).is_none());
}

fn any_node() -> impl Strategy<Value = NodeId> {
    (1u64..7).prop_map(NodeId)
}

fn any_day() -> impl Strategy<Value = Date> {
    (0u32..30).prop_map(Date)
}

fn any_owners() -> impl Strategy<Value = SlotOwners> {
    let replicas = prop::collection::btree_set(any_node(), 1..3).prop_map(|set| set.into_iter().collect());
    prop::collection::vec(replicas, 8)
}

fn any_command() -> impl Strategy<Value = ClusterCommand> {
    let any_member = || (1u64..7, 1u128..3).prop_map(|(id, incarnation)| new_member(id, incarnation));
    prop_oneof![
        any_member().prop_map(ClusterCommand::AddMember),
        (any_member(), any_day()).prop_map(|(member, last_day)| ClusterCommand::UpdateMember { member, last_day }),
        any_node().prop_map(|node| ClusterCommand::MarkStale { node }),
        (any_node(), 1u64..4).prop_map(|(node, generation)| ClusterCommand::BeginClearStale { node, generation }),
        (any_node(), 1u64..4).prop_map(|(node, generation)| ClusterCommand::ClearStale { node, generation }),
        (any_node(), any::<bool>()).prop_map(|(node, full)| ClusterCommand::SetFull { node, full }),
        (any_node(), any::<bool>())
            .prop_map(|(node, disk_pressure)| ClusterCommand::SetDiskPressure { node, disk_pressure }),
        (any_node(), any::<bool>()).prop_map(|(node, stopped)| ClusterCommand::SetStopped { node, stopped }),
        (1u8..4).prop_map(|replication_factor| {
            ClusterCommand::SetSettings(ClusterSettings {
                replication_factor,
                slots: 8,
                retention_seconds: 60,
            })
        }),
        any_day().prop_map(ClusterCommand::SetOldestDay),
        (1u32..6, any_owners(), any_day()).prop_map(|(epoch, owners, last_day)| ClusterCommand::Place {
            epoch: Epoch(epoch),
            owners,
            last_day
        }),
        any_node().prop_map(|node| ClusterCommand::Drain { node }),
        any_node().prop_map(|node| ClusterCommand::Remove { node }),
    ]
}

/// Checks the invariants of a transition from one state to the next.
fn check_step(before: &ClusterState, after: &ClusterState, applied: &CommandOutcome) {
    assert_eq!(applied.version, after.version);
    assert_eq!(after.version - before.version, u64::from(!applied.events.is_empty()));
    if applied.events.is_empty() {
        assert_eq!(before, after);
    }
    let placed = applied.events.contains(&ClusterEvent::Placed(after.epoch));
    assert_eq!(after.epoch.0 - before.epoch.0, u32::from(placed));
    assert!(after.oldest_day >= before.oldest_day);
    for (id, member) in &after.members {
        if let Some(marker) = member.stale_marker {
            assert_eq!(marker.generation, member.generation);
        }
        let Some(previous) = before.members.get(id) else {
            continue;
        };
        assert!(member.generation >= previous.generation);
        if member.incarnation != previous.incarnation {
            assert!(
                member.generation > previous.generation && member.stale_marker.is_some_and(|marker| !marker.closing)
            );
        }
        if previous.stale_marker.is_some() && member.stale_marker.is_none() {
            assert!(previous.stale_marker.is_some_and(|marker| marker.closing));
        }
    }
}

fn check_state(state: &ClusterState) {
    assert_eq!(state.placement.slots.len(), usize::from(state.settings.slots));
    for history in &state.placement.slots {
        assert!(!history.is_empty());
        assert!(history.is_sorted_by(|a, b| a.from < b.from));
        assert!(
            history
                .last()
                .is_some_and(|entry| entry.from <= state.epoch && !entry.replicas.is_empty())
        );
        let mut nodes = history.iter().flat_map(|entry| &entry.replicas);
        assert!(nodes.all(|node| state.members.contains_key(node)));
    }
}

proptest! {
    #[test]
    fn transitions_are_deterministic_and_preserve_invariants(commands in prop::collection::vec(any_command(), 1..60)) {
        let mut state = started(3, 2);
        let mut other = state.clone();
        for command in &commands {
            let before = state.clone();
            let result = apply(&mut state, command);
            prop_assert_eq!(&apply(&mut other, command), &result);
            prop_assert_eq!(&state, &other);
            match &result {
                Err(_) => prop_assert_eq!(&state, &before),
                Ok(applied) => check_step(before.as_ref().unwrap(), state.as_ref().unwrap(), applied),
            }
            check_state(state.as_ref().unwrap());
        }
    }

    #[test]
    fn commands_and_states_round_trip_through_serialization(command in any_command()) {
        let bytes = serde_json::to_vec(&command).unwrap();
        prop_assert_eq!(serde_json::from_slice::<ClusterCommand>(&bytes).unwrap(), command);
        let state = started(3, 2);
        let bytes = serde_json::to_vec(&state).unwrap();
        prop_assert_eq!(serde_json::from_slice::<Option<ClusterState>>(&bytes).unwrap(), state);
    }
}
