//! Where roles meet: writers hand batches to a [`SpanSink`], readers ask a [`SpanSource`]. The storage engine
//! implements both in one process; a remote client implements them across processes; so does the in-memory
//! reference implementation that tests compare with.

mod context;
mod cost;
mod error;
mod memory;
mod memory_queue;
mod partial;
mod sink;
mod source;
mod usage;

pub use context::{CancelOnDrop, QueryContext, ThinnedMark};
pub use cost::{BucketCost, CostMeter};
pub use error::{QueryError, WriteError};
pub use memory::SharedMemory;
pub use partial::PartialMark;
pub use sink::{BatchWrite, SpanSink};
pub use source::{AnswerStream, SpanSource, collect};
pub use usage::{Payer, Usage, WaitFor};
