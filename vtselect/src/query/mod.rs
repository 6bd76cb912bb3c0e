//! Runs query plans for the front APIs: one gate for all of them, a deadline, a memory budget, cancellation when the
//! client goes away, one mapping of what can go wrong, and answers from a cluster. It knows no query language, but for the looks of
//! each (`language`), and no storage.

pub mod cluster;
pub mod differences;
mod language;
mod partial;
mod admission;
mod ranked;
mod runner;
mod failure;
pub mod windows;

pub use language::Language;
pub use partial::{AllowPartial, Reading, asked_for_partial};
pub use admission::Turn;
pub use runner::{Asked, QueryRunner, Running, Whole};
pub use failure::{grpc_status, http_status, retry_after};
