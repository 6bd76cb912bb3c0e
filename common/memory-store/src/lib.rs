//! The in-memory reference implementation of `SpanSink` and `SpanSource`. It holds owned spans and evaluates plans
//! directly from their definition. It is deliberately simple and slow: other stores are compared against it, and the
//! public APIs are tested on it.

mod evaluate;
mod parts;
pub mod sampling_fixture;
mod store;
mod usage;

pub use evaluate::{evaluate_plan, spans_within_horizon};
pub use store::MemoryStore;
