//! Executes queries: plans them, queries storage, and passes the result through the pipes. It blocks while waiting for
//! storage, so it must run on a dedicated thread, never on the async runtime. It is independent of HTTP.

mod catalog;
mod engine;
mod matches;
mod report;
mod shape;
mod streams;
mod tail;

pub use engine::{LogsqlEngine, LogsqlRequestContext, SpanCallback};
pub use report::{ExplainReport, PlanRun};
pub use tail::{SeenSpans, TailRead};
