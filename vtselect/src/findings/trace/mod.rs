//! What is to be said of one trace, and of two beside each other.
//!
//! [`TraceReader`] reads [`Outline`]s. [`Explained`] has what an outline says by itself: clocks that differ, the critical path, repeated
//! calls, waits in queues, the failure that began it. [`Judged`] adds what is usual, and so what is to blame. [`Comparison`] lays a trace
//! beside another one, or beside the usual ones. A [`Transcript`] is what models and agents said and did in traces.
//!
//! A span is its place in [`Outline::spans`]. Outlines are checked when they are made, so places are used as indexes. Nothing here
//! recurses: a trace may be as deep as it is long.

mod causes;
mod clocks;
mod compare;
mod conversation;
mod critical;
mod explained;
mod messages;
mod outline;
mod read;
mod records;
mod repeats;
#[cfg(test)]
mod tests;
mod tree;
mod usual;
mod waits;

pub use causes::{Cause, Reason};
pub use clocks::ClockShift;
pub use compare::{Compared, ComparedTrace, Comparison, DifferingValue, Step, StepSide};
pub use conversation::{Detail, Entry, Happening, ModelCall, ToolCall, Transcript, Turn};
pub use critical::CriticalPath;
pub use explained::Explained;
pub use outline::{Outline, OutlineSpan, OutlineTexts, Parent};
pub use read::TraceReader;
pub use repeats::Repeats;
pub use usual::{Judged, Standing};
pub use waits::{OtherEnd, Wait};
