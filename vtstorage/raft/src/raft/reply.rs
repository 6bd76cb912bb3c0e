//! The state machine's reply to a proposed command.

use common_cluster::{ClusterCommand, ClusterState, CommandOutcome, CommandRejection, apply};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The outcome of applying one log entry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CommandReply {
    /// `None` for an entry that is not a command.
    pub outcome: Option<Result<CommandOutcome, CommandRejection>>,
    /// Generation of the stale marker that the command requested, whether it is new or already existed.
    pub generation: Option<u64>,
}

impl CommandReply {
    /// Creates the reply for a command that was rejected before it was proposed.
    pub(crate) fn rejected(reason: CommandRejection) -> Self {
        Self {
            outcome: Some(Err(reason)),
            generation: None,
        }
    }

    /// Applies a command. `state` is replaced by a new `Arc` only if the command changed it.
    pub(super) fn apply(state: &mut Option<Arc<ClusterState>>, command: &ClusterCommand) -> Self {
        let mut next = state.as_deref().cloned();
        let outcome = apply(&mut next, command);
        if outcome.as_ref().is_ok_and(|applied| !applied.events.is_empty()) {
            *state = next.map(Arc::new);
        }
        let marker = match command {
            ClusterCommand::MarkStale { node } => state.as_ref().and_then(|state| state.member(*node)?.stale_marker),
            _ => None,
        };
        Self {
            outcome: Some(outcome),
            generation: marker.map(|mark| mark.generation),
        }
    }
}
