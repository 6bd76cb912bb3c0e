//! Tracks the memory used by one part of a query against the budget of the whole query.

use common_plan::contract::{QueryContext, QueryError};
use common_plan::schedule::maybe_yield;

use super::ExecError;

/// Memory is reserved in steps of at least this many bytes, so that most small increases do not touch the shared
/// budget.
const RESERVATION_STEP_BYTES: usize = 64 << 10;

/// Memory reserved by one part of a query, such as a pipe. It is returned to the query's budget on drop.
#[derive(Debug)]
pub struct MemoryReservation {
    query: QueryContext,
    /// Name of the pipe or other component that uses the memory.
    consumer: &'static str,
    is_pipe: bool,
    used: usize,
    reserved: usize,
}

impl MemoryReservation {
    /// Creates an empty reservation for the named pipe.
    pub fn new(query: &QueryContext, pipe_name: &'static str) -> Self {
        Self {
            is_pipe: true,
            consumer: pipe_name,
            query: query.clone(),
            used: 0,
            reserved: 0,
        }
    }

    /// Creates an empty reservation for a consumer that is not a pipe, such as the result from storage.
    pub fn for_component(query: &QueryContext, consumer: &'static str) -> Self {
        let mut memory = Self::new(query, consumer);
        memory.is_pipe = false;
        memory
    }

    /// Adds `bytes` to the tracked usage. If the budget is exceeded, the error names the consumer.
    pub fn grow(&mut self, bytes: usize) -> Result<(), ExecError> {
        self.used = self.used.saturating_add(bytes);
        let Some(missing) = self.used.checked_sub(self.reserved).filter(|missing| *missing > 0) else {
            return Ok(());
        };
        let step = missing.max(RESERVATION_STEP_BYTES);
        self.reserved = self.reserved.saturating_add(step);
        self.query.reserve(step, self.consumer).map_err(|error| match error {
            QueryError::OverBudget { limit_bytes, .. } => ExecError::OverBudget {
                part: if self.is_pipe {
                    format!("pipe `{}`", self.consumer)
                } else {
                    self.consumer.to_owned()
                },
                limit_bytes,
            },
            other => other.into(),
        })
    }

    /// Subtracts `bytes` from the tracked usage.
    pub fn shrink(&mut self, bytes: usize) {
        self.used = self.used.saturating_sub(bytes);
        let spare = self.reserved.saturating_sub(self.used);
        if spare > 4 * RESERVATION_STEP_BYTES {
            self.reserved -= spare;
            self.query.release(spare);
        }
    }

    /// Keeps the memory reserved until the query ends, instead of releasing it on drop.
    pub fn hold_until_query_ends(mut self) {
        self.reserved = 0;
    }

    /// Yields to other queries, and fails if the query was canceled or is past its deadline. Call this in long loops.
    pub fn check_and_yield(&self) -> Result<(), ExecError> {
        self.query.check()?;
        Ok(maybe_yield()?)
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.query.release(self.reserved);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn over_budget_error_names_the_pipe_and_memory_is_released() {
        let query = QueryContext::new(Duration::from_secs(60), 10 * RESERVATION_STEP_BYTES);
        let mut memory = MemoryReservation::new(&query, "sort");
        memory.grow(9 * RESERVATION_STEP_BYTES).expect("within the budget");
        let error = memory
            .grow(2 * RESERVATION_STEP_BYTES)
            .expect_err("over the budget")
            .to_string();
        assert!(error.contains("pipe `sort`") && error.contains("655360"), "{error}");
        drop(memory);
        let mut memory = MemoryReservation::for_component(&query, "the answer");
        let error = memory
            .grow(11 * RESERVATION_STEP_BYTES)
            .expect_err("over the budget")
            .to_string();
        assert!(error.starts_with("the answer needs more"), "{error}");
        drop(memory);
        let mut memory = MemoryReservation::new(&query, "uniq");
        memory
            .grow(9 * RESERVATION_STEP_BYTES)
            .expect("the reservation was released");
        memory.shrink(8 * RESERVATION_STEP_BYTES);
        let mut other = MemoryReservation::new(&query, "top");
        other
            .grow(8 * RESERVATION_STEP_BYTES)
            .expect("the released memory is available");
    }
}
