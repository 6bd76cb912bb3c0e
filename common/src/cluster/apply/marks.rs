//! The meaning of commands about marks, and about who keeps hints for marked nodes: pure, as all of [`crate::cluster::apply`].

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::{Refused, known, member_mut};
use crate::cluster::{ClusterState, Mark, Member, NodeId};
use std::collections::BTreeSet;

/// Gives the node its next mark.
pub(super) fn mark_anew(state: &mut ClusterState, node: NodeId) -> Result<Event, Refused> {
    let names_holders = state.names_hint_holders();
    let member = member_mut(state, node)?;
    if member.mark.is_none() {
        // Nobody has kept a hint since the last mark was lifted. Where that is not so, those who did may still have some.
        member.hint_holders = names_holders.then(BTreeSet::new);
    }
    member.generation += 1;
    let generation = member.generation;
    member.mark = Some(Mark {
        generation,
        closing: false,
    });
    Ok(Event::Marked { node, generation })
}

pub(super) fn mark(state: &mut ClusterState, node: NodeId) -> Result<Vec<Event>, Refused> {
    match member_mut(state, node)?.mark {
        Some(Mark { closing: false, .. }) => Ok(Vec::new()),
        _ => Ok(vec![mark_anew(state, node)?]),
    }
}

/// Names the holder before it keeps the first hint, so that a mark can be lifted without asking those who keep none.
pub(super) fn keep_hints(
    state: &mut ClusterState,
    holder: NodeId,
    target: NodeId,
    generation: u64,
) -> Result<Vec<Event>, Refused> {
    known(state, holder)?;
    let open = Mark {
        generation,
        closing: false,
    };
    match member_mut(state, target)? {
        Member {
            mark: Some(mark),
            hint_holders,
            ..
        } if *mark == open => {
            let is_new = hint_holders.as_mut().is_some_and(|holders| holders.insert(holder));
            Ok(when(is_new, Event::HintsKept { holder, target }))
        }
        _ => Err(Refused::NoSuchMark {
            node: target,
            generation,
        }),
    }
}

pub(super) fn begin_close(state: &mut ClusterState, node: NodeId, generation: u64) -> Result<Vec<Event>, Refused> {
    match &mut member_mut(state, node)?.mark {
        Some(mark) if mark.generation == generation => {
            let event = Event::Closing { node, generation };
            Ok(when(!std::mem::replace(&mut mark.closing, true), event))
        }
        _ => Err(Refused::NoSuchMark { node, generation }),
    }
}

pub(super) fn lift(state: &mut ClusterState, node: NodeId, generation: u64) -> Result<Vec<Event>, Refused> {
    let closing = Mark {
        generation,
        closing: true,
    };
    let member = member_mut(state, node)?;
    match member.mark {
        Some(mark) if mark == closing => {
            member.mark = None;
            Ok(vec![Event::Lifted { node, generation }])
        }
        None if member.generation == generation => Ok(Vec::new()),
        _ => Err(Refused::NoSuchMark { node, generation }),
    }
}
