//! Runs query plans for the front APIs: one gate for all of them, a deadline, a memory budget, cancellation when the
//! client goes away, one mapping of what can go wrong, and answers from a cluster. It knows no query language, but for the looks of
//! each (`language`), and no storage.

mod admission;
pub mod cluster;
pub mod differences;
mod failure;
mod keepers;
mod language;
mod messages;
mod partial;
mod price;
mod ranked;
mod runner;
mod session;
pub mod windows;

pub use admission::Turn;
pub(crate) use failure::{Failure, FailureForm, PlainText};
pub(crate) use keepers::KeeperReport;
pub use keepers::Keepers;
pub use language::Language;
pub(crate) use messages::ending_with_zeros;
use partial::asked_for_partial;
pub use partial::{AllowPartial, AnswerKind};
pub use price::{GigabytePrice, PRICE_FLAG};
pub use runner::{QueryAnswer, QueryRequest, QueryRunner};
pub use session::QuerySession;
