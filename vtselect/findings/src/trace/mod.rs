//! Analysis of a single trace, and comparison of two traces.
//!
//! [`TraceReader`] reads [`TraceOutline`]s. [`AnalyzedTrace`] holds what can be derived from an outline alone: clock
//! skew, the critical path, repeated calls, queue waits and the originating failure. [`TraceDiagnosis`] adds a
//! baseline, and uses it to decide which spans are to blame. [`TraceComparison`] compares a trace with another trace or
//! with baseline traces. A [`ConversationTranscript`] lists what models and agents said and did in traces.
//!
//! A span is identified by its index in [`TraceOutline::spans`]. Outlines are validated on construction, so these
//! indexes are always in bounds. Nothing here is recursive, because a trace may be as deep as it has spans.

mod analysis;
mod baseline;
mod causes;
mod clock_skew;
mod compare;
mod conversation;
mod critical_path;
mod details;
mod failure;
mod location;
mod messaging;
mod outline;
mod queue_waits;
mod read;
mod records;
mod repeated_calls;
#[cfg(test)]
mod tests;
mod tree;

pub use analysis::AnalyzedTrace;
pub use baseline::{DurationRank, TraceDiagnosis};
pub use causes::{TraceCause, TraceCauseReason};
pub use clock_skew::ClockShift;
pub use compare::{ComparedTrace, ComparisonOutcome, ComparisonStep, DifferingValue, StepStats, TraceComparison};
pub use conversation::{
    ConversationTranscript, ModelCall, ToolCall, TranscriptDetail, TranscriptEntry, TranscriptEvent, TranscriptTurn,
};
pub use critical_path::CriticalPath;
pub use details::SpanError;
pub use location::{SpanLocation, host_of};
pub use outline::{OutlineError, OutlineSpan, OutlineStrings, TraceOutline};
pub use queue_waits::{QueueCounterpart, QueueWait};
pub use read::TraceReader;
pub(crate) use read::{build_outlines, outline_query};
pub use repeated_calls::RepeatedCallGroup;
pub(crate) use tree::OutlineTree;
