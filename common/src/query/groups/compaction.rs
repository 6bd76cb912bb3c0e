//! Reduces the memory of groups when a query runs short of it: quantiles switch from exact values to sketches, whose size does
//! not depend on the number of spans.

use super::Groups;
use crate::contract::QueryContext;
use crate::query::states::StateList;

/// States that are compacted between pauses.
const STATES_PER_TURN: usize = 256;

/// The memory above which a query compacts its groups. It is well below the hard limit, because the query still has to read blocks,
/// merge the results of threads and nodes, and compute its response.
pub fn soft_memory_limit(context: &QueryContext) -> usize {
    context.memory_limit() / 4
}

/// True if the query would exceed its [soft limit](soft_memory_limit) by reserving `more` bytes.
pub fn exceeds_soft_limit(context: &QueryContext, more: usize) -> bool {
    context.memory_used().saturating_add(more) > soft_memory_limit(context)
}

impl Groups {
    /// Compacts groups for which no memory is reserved yet, if the query would exceed its soft limit with them.
    pub fn compact_if_needed(&mut self, context: &QueryContext) {
        let has_quantiles = self
            .states
            .iter()
            .any(|states| matches!(states, StateList::Quantile(_)));
        if has_quantiles && exceeds_soft_limit(context, self.memory_bytes()) {
            let Ok(()) = self.compact_by_turns(&mut || Ok::<(), std::convert::Infallible>(()));
        }
    }

    /// Compacts all quantiles, and calls `pause` between pieces of work.
    ///
    /// # Errors
    /// That of `pause`.
    pub fn compact_by_turns<E>(&mut self, pause: &mut dyn FnMut() -> Result<(), E>) -> Result<(), E> {
        for states in &mut self.states {
            let StateList::Quantile(quantiles) = states else {
                continue;
            };
            for quantiles in quantiles.chunks_mut(STATES_PER_TURN) {
                pause()?;
                quantiles.iter_mut().for_each(|quantile| quantile.compact());
            }
        }
        Ok(())
    }
}
