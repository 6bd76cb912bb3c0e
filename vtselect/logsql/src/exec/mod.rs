//! Executes LogsQL over rows of strings. It runs the parts of a query that are not pushed down to the storage nodes,
//! and defines the semantics of those that are. It is independent of spans, storage engine columns and HTTP.

mod cef;
mod error;
pub mod filters;
mod groups;
pub mod json;
pub mod logfmt;
pub mod pipeline;
pub mod pipes;
mod reservation;
mod row_store;
pub mod rows;
pub mod stats;
pub mod syslog;

pub use error::ExecError;
pub use pipeline::{ExecContext, LogsqlPipeline, NoSubqueries, PipeExec, RowBlockSink, RowDemand, SubqueryRunner};
pub use pipes::distinct_subquery_values;
pub use reservation::MemoryReservation;
pub use rows::{ArcStr, RowBlock};
