//! The replicated state of an operator's request to accept the loss of spans.
//!
//! The placement lists only complete replicas. Spans that count as lost may still be on a former owner, on the target
//! of an unfinished transfer, on a disk that was missing for a while, or in hints. So no node drops anything of a slot
//! with a loss, and the loss is accepted only when each member has delivered its hints, and has fetched what the other
//! members have of its slots.

use crate::{AwaitedNodes, Placement, Slot, SlotSet};
use serde::{Deserialize, Serialize};

/// A request that waits for the members. A further loss cancels it, because the operator has not seen that one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LossAcceptance {
    /// The first state version with the request.
    pub since: u64,
    pub awaited: AwaitedNodes,
}

impl Placement {
    /// Returns the slots that have a history entry without replicas. Any of their other entries may be incomplete too:
    /// see [`crate::ClusterState::record_lost_spans`].
    pub fn slots_with_loss(&self) -> SlotSet {
        let slots = (0..).map(Slot).take(self.slots.len());
        slots
            .filter(|slot| self.history(*slot).iter().any(|entry| entry.replicas.is_empty()))
            .collect()
    }
}
