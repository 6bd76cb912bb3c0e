//! Applies the command that changes the readers of the slots.

use crate::state::event::ClusterEvent;
use crate::state::rejection::CommandRejection;
use crate::{ClusterState, ReaderAssignment};

/// Does nothing unless `readers` directly follows the current record, so a repeated or late command is harmless.
pub(super) fn set(state: &mut ClusterState, readers: &ReaderAssignment) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let mut lists = std::iter::once(&readers.current).chain(&readers.next);
    if let Some(list) = lists.find(|list| list.len() != usize::from(state.settings.slots)) {
        return Err(CommandRejection::BadPlacement(format!(
            "readers for {} slots",
            list.len()
        )));
    }
    if readers.generation != state.readers.generation + 1 {
        return Ok(Vec::new());
    }
    state.readers.clone_from(readers);
    Ok(vec![ClusterEvent::ReadersChanged])
}
