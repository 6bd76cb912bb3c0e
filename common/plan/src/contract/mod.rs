//! The interfaces between roles: writers send batches to a [`SpanSink`], and readers query a [`SpanSource`]. The
//! storage engine implements both in-process, and a remote client implements them across processes. The in-memory
//! reference implementation that tests compare against also implements them.

mod caveat;
mod caveats;
mod context;
mod cost;
mod error;
mod memory;
mod memory_queue;
mod options;
mod sink;
mod source;
mod usage;

pub use caveat::{Caveat, CaveatReason, Estimate};
pub use caveats::QueryCaveats;
pub use context::{CancelOnDrop, QueryContext};
pub use cost::{CostMeter, ObjectStorageCost, RollupRowCounter};
pub use error::{QueryError, RAISE_QUERY_MEMORY, WriteError};
pub use memory::QueryMemoryPool;
pub use options::{ArrivalWindow, PlanHints, PlanOptions, TraceSizeLimit};
pub use sink::{BatchWrite, SpanSink};
pub use source::{QueryResultStream, SpanSource, collect};
pub use usage::{CpuChargeTarget, QueryUsage, QueryWaitReason};
