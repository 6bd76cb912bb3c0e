//! Parses and formats the values in queries: the formats that also occur in stored strings
//! ([`common_plan::query::scalar`]), and those that only users type.

mod quantity;
mod range;
mod time;

pub use common_plan::query::scalar::*;
pub use quantity::parse_quantity;
pub use range::LogsqlTimeRange;
pub use time::{ParsedTime, parse_clock_time, parse_time};
