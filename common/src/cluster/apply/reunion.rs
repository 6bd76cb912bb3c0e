//! What follows when a part of the cluster comes back that had gone on without the others: an operator had one of its nodes begin the
//! consensus anew (`vtctl unsafe-force-recovery`) while the others were only cut off. Both parts have taken spans meanwhile. Pure, as all of
//! [`crate::cluster::apply`].
//!
//! The part that comes back has written under epochs that the others never had: see [`ClusterState::begun`]. So its history fits into
//! theirs, and its spans are moved to where they belong like all others.

use crate::cluster::state::event::Event;
use crate::cluster::state::refused::{Refused, known};
use crate::cluster::{ClusterState, Part, PlacementEntry};
use crate::ids::Epoch;

pub(super) fn reunite(state: &mut ClusterState, part: &Part, last_day: u32) -> Result<Vec<Event>, Refused> {
    if state.reunited.contains(&part.consensus) {
        return Ok(Vec::new());
    }
    check(state, part)?;
    let next = Epoch(part.epochs.1.0.saturating_add(1));
    for (history, guests) in state.placement.slots.iter_mut().zip(&part.slots) {
        let later = history.split_off(history.partition_point(|entry| entry.from < part.epochs.0));
        // Who has the slot behind the guests' epochs is who had it before them.
        let own = history
            .last()
            .filter(|_| later.first().is_none_or(|entry| entry.from > next));
        let own = own.map(|own| PlacementEntry {
            from: next,
            after_day: last_day,
            lost: 0,
            ..own.clone()
        });
        history.extend(guests.iter().cloned().chain(own).chain(later));
    }
    state.reunited.insert(part.consensus);
    state.epoch = state.epoch.max(next);
    // Whoever knows the other part's state takes this one for newer.
    state.version = state.version.max(part.version);
    state.lose_spans(&part.incomplete, last_day);
    Ok(vec![Event::Reunited(part.consensus), Event::Placed(state.epoch)])
}

/// Both parts were one not long ago. Numbers that are far off would soon have no successor.
const FARTHEST: u64 = 1 << 30;

fn check(state: &ClusterState, part: &Part) -> Result<(), Refused> {
    let bad = |why: &str| Err(Refused::BadPlacement(why.to_owned()));
    let (first, last) = part.epochs;
    if part.slots.len() != state.placement.slots.len() {
        return bad("the number of slots differs");
    }
    let is_far = |theirs: u64, own: u64| theirs > own.saturating_add(FARTHEST);
    if is_far(part.version, state.version) || is_far(last.0.into(), state.epoch.0.into()) {
        return bad("the state version or epoch of the rejoining side is too far ahead of this cluster's");
    }
    let is_among = |epoch: Epoch| first <= epoch && epoch <= last;
    let mut own = state.placement.slots.iter().flatten();
    if first > last || is_among(state.epoch) || own.any(|entry| is_among(entry.from)) {
        return bad("both sides of the split brain have written in the same epochs");
    }
    for entry in part.slots.iter().flatten() {
        if !is_among(entry.from) {
            return bad("an epoch does not belong to the rejoining side");
        }
        entry
            .replicas
            .iter()
            .try_for_each(|node| known(state, *node).map(drop))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::new_member;
    use crate::cluster::{ClusterId, Command, Extent, NodeId, Settings, Slot, apply, plan_reads};

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);
    const THREE: NodeId = NodeId(3);

    fn founded() -> ClusterState {
        let mut state = None;
        let init = Command::Init {
            cluster: ClusterId(1),
            settings: Settings {
                replication_factor: 2,
                slots: 2,
                retention_seconds: 100,
            },
            members: (1..=3).map(|id| new_member(id, 1)).collect(),
            owners: vec![vec![ONE, TWO], vec![TWO, THREE]],
            standalone: None,
            last_day: 0,
        };
        apply(&mut state, &init).unwrap();
        state.unwrap()
    }

    /// The first node goes on alone.
    fn begun(mut state: ClusterState) -> ClusterState {
        state.begun = Epoch(100);
        state.epoch = Epoch(100);
        state.version += 1_000;
        for history in &mut state.placement.slots {
            history.push(PlacementEntry {
                from: Epoch(100),
                replicas: vec![ONE],
                after_day: 0,
                lost: 0,
            });
        }
        state
    }

    #[test]
    fn what_both_parts_have_written_is_read() {
        let part = Part::of(&begun(founded()), ClusterId(9)).unwrap();
        let (mut state, command) = (
            Some(founded()),
            Command::Reunite {
                part: part.clone(),
                last_day: 5,
            },
        );
        let applied = apply(&mut state, &command).unwrap();
        let now = state.clone().unwrap();
        assert!(now.version > part.version && now.epoch == Epoch(101), "{now:?}");
        let replicas = |slot, epoch| now.placement.replicas(Slot(slot), Epoch(epoch)).to_vec();
        assert_eq!(
            [1, 99, 100, 101].map(|epoch| replicas(1, epoch)),
            [vec![TWO, THREE], vec![TWO, THREE], vec![ONE], vec![TWO, THREE]]
        );
        assert!(plan_reads(&now, &Extent::all(2), |_| true).missing.is_empty());
        assert!(matches!(applied.events[..], [Event::Reunited(_), Event::Placed(_), ..]));
        assert!(apply(&mut state, &command).unwrap().events.is_empty(), "once");
    }

    #[test]
    fn a_part_fits_in_between_as_well() {
        let part = Part::of(&begun(founded()), ClusterId(9)).unwrap();
        let mut state = Some(ClusterState {
            epoch: Epoch(300),
            ..founded()
        });
        let later = PlacementEntry {
            from: Epoch(300),
            replicas: vec![THREE],
            after_day: 0,
            lost: 0,
        };
        state.as_mut().unwrap().placement.slots[0].push(later);
        apply(
            &mut state,
            &Command::Reunite {
                part: part.clone(),
                last_day: 5,
            },
        )
        .unwrap();
        let now = state.as_ref().unwrap();
        let replicas = |epoch| now.placement.replicas(Slot(0), Epoch(epoch)).to_vec();
        assert_eq!(
            [99, 100, 101, 300].map(replicas),
            [vec![ONE, TWO], vec![ONE], vec![ONE, TWO], vec![THREE]]
        );
        assert_eq!(now.epoch, Epoch(300));

        let mut same = Some(ClusterState {
            epoch: Epoch(100),
            ..founded()
        });
        assert!(apply(&mut same, &Command::Reunite { part, last_day: 5 }).is_err());
    }

    #[test]
    fn what_nobody_had_all_of_counts_as_lost() {
        let mut other = begun(founded());
        let mark = crate::cluster::Mark {
            generation: 1,
            closing: false,
        };
        other.members.get_mut(&ONE).unwrap().mark = Some(mark);
        let part = Part::of(&other, ClusterId(9)).unwrap();
        let mut state = Some(founded());
        apply(&mut state, &Command::Reunite { part, last_day: 5 }).unwrap();
        let missing = plan_reads(state.as_ref().unwrap(), &Extent::all(2), |_| true).missing;
        assert_eq!(missing.slot_set().len(), 2);
        assert_eq!(Part::of(&founded(), ClusterId(9)), None, "it has not begun anew");
    }
}
