//! Applies the commands for stale markers and for the hint holders of stale nodes.

use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, member_mut, require_member};
use crate::{ClusterMember, ClusterState, NodeId, StaleMarker};
use std::collections::BTreeSet;

/// Marks the node as stale with the next generation.
pub(super) fn mark_next_generation(state: &mut ClusterState, node: NodeId) -> Result<ClusterEvent, CommandRejection> {
    let tracks_holders = state.tracks_hint_holders();
    let member = member_mut(state, node)?;
    if member.stale_marker.is_none() {
        // No hints exist once the previous marker was cleared. If it was not cleared, its holders may still have hints
        // and stay registered.
        member.hint_holders = tracks_holders.then(BTreeSet::new);
    }
    member.generation += 1;
    let generation = member.generation;
    member.stale_marker = Some(StaleMarker {
        generation,
        closing: false,
    });
    Ok(ClusterEvent::MarkedStale { node, generation })
}

pub(super) fn mark_stale(state: &mut ClusterState, node: NodeId) -> Result<Vec<ClusterEvent>, CommandRejection> {
    match member_mut(state, node)?.stale_marker {
        Some(StaleMarker { closing: false, .. }) => Ok(Vec::new()),
        _ => Ok(vec![mark_next_generation(state, node)?]),
    }
}

/// Registers a holder before it stores its first hint, so that a marker can be cleared without polling the nodes that
/// hold none.
pub(super) fn register_hint_holder(
    state: &mut ClusterState,
    holder: NodeId,
    target: NodeId,
    generation: u64,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    require_member(state, holder)?;
    let open = StaleMarker {
        generation,
        closing: false,
    };
    match member_mut(state, target)? {
        ClusterMember {
            stale_marker: Some(marker),
            hint_holders,
            slowness,
            ..
        } if *marker == open => {
            let is_new = hint_holders.as_mut().is_some_and(|holders| holders.insert(holder));
            // The holder is about to store a hint that is not mirrored.
            let bypass = slowness.bypass.as_mut();
            let was_redundant = bypass.is_some_and(|bypass| bypass.redundant_holders.remove(&holder));
            Ok(event_if(
                is_new || was_redundant,
                ClusterEvent::HintHolderRegistered { holder, target },
            ))
        }
        _ => Err(CommandRejection::NoSuchStaleMarker {
            node: target,
            generation,
        }),
    }
}

pub(super) fn begin_clear(
    state: &mut ClusterState,
    node: NodeId,
    generation: u64,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    match &mut member_mut(state, node)?.stale_marker {
        Some(marker) if marker.generation == generation => {
            let event = ClusterEvent::StaleMarkerClosing { node, generation };
            Ok(event_if(!std::mem::replace(&mut marker.closing, true), event))
        }
        _ => Err(CommandRejection::NoSuchStaleMarker { node, generation }),
    }
}

pub(super) fn clear(
    state: &mut ClusterState,
    node: NodeId,
    generation: u64,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let closing = StaleMarker {
        generation,
        closing: true,
    };
    let member = member_mut(state, node)?;
    match member.stale_marker {
        Some(marker) if marker == closing => {
            member.stale_marker = None;
            Ok(vec![ClusterEvent::StaleMarkerCleared { node, generation }])
        }
        None if member.generation == generation => Ok(Vec::new()),
        _ => Err(CommandRejection::NoSuchStaleMarker { node, generation }),
    }
}
