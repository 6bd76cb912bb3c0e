//! Reduces the memory usage of groups under memory pressure: quantiles switch from exact values to sketches, whose size
//! does not depend on the number of spans.

use super::AggregateGroups;
use crate::contract::QueryContext;
use crate::query::states::StateList;

/// Number of states that are compacted between yield points.
const STATES_PER_YIELD: usize = 256;

/// The memory above which a query compacts its groups. It is well below the hard limit, because the query still has to
/// read blocks, merge the results of threads and nodes, and compute its response.
pub fn soft_memory_limit(context: &QueryContext) -> usize {
    context.memory_limit() / 4
}

/// True if the query would exceed its [soft limit](soft_memory_limit) by reserving `additional` bytes.
pub fn exceeds_soft_limit(context: &QueryContext, additional: usize) -> bool {
    context.memory_used().saturating_add(additional) > soft_memory_limit(context)
}

impl AggregateGroups {
    /// Compacts groups for which no memory is reserved yet, if the query would exceed its soft limit with them.
    pub fn compact_if_needed(&mut self, context: &QueryContext) {
        let has_quantiles = self
            .states
            .iter()
            .any(|states| matches!(states, StateList::Quantile(_)));
        if has_quantiles && exceeds_soft_limit(context, self.memory_bytes()) {
            let Ok(()) = self.compact_yielding(&mut || Ok::<(), std::convert::Infallible>(()));
        }
    }

    /// Compacts all quantiles, and calls `yield_now` between units of work.
    ///
    /// # Errors
    /// Returns the error from `yield_now`.
    pub fn compact_yielding<E>(&mut self, yield_now: &mut dyn FnMut() -> Result<(), E>) -> Result<(), E> {
        for states in &mut self.states {
            let StateList::Quantile(quantiles) = states else {
                continue;
            };
            for quantiles in quantiles.chunks_mut(STATES_PER_YIELD) {
                yield_now()?;
                quantiles.iter_mut().for_each(|quantile| quantile.compact());
            }
        }
        Ok(())
    }
}
