//! Runs query plans for all query APIs. It provides admission control, deadlines, memory budgets, cancellation when the
//! client disconnects, and fan-out to a cluster. It does not depend on the storage engine or on any query language;
//! [`QueryLanguage`] only guesses the language of a rejected query.

mod admission;
mod all_copies;
pub mod checks;
pub mod cluster;
mod concurrency;
pub mod differences;
mod downsampling_client;
mod duplicate_calls;
pub mod federation;
mod genai_columns;
mod inherited_weights;
mod language;
mod memory_size;
mod messages;
mod param_error;
mod partial;
mod price;
mod ranked;
mod runner;
mod session;
mod split_traces;
mod time_param;
pub mod windows;

pub use admission::AdmissionPermit;
pub use all_copies::AllCopiesSource;
pub use cluster::sent_rows::{retain_rows, row_hashes};
pub use concurrency::PlanConcurrency;
pub use downsampling_client::{DownsamplingClient, StoreDownsamplingReport};
pub use language::QueryLanguage;
pub use memory_size::result_bytes;
pub use messages::trailing_zero_bits_regex;
pub use param_error::ParamError;
use partial::parse_allow_partial;
pub use partial::{AllowPartial, ResultKind};
pub use price::{GigabytePrice, InvalidPrice, PRICE_FLAG};
pub use ranked::nearest_rank_fraction;
pub use runner::{QueryRequest, QueryRunOutput, QueryRunner, QueryRunnerOptions};
pub use session::QuerySession;
pub use time_param::parse_time_param;
