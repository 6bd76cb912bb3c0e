//! Parsing, formatting and bucketing of numbers, durations, sizes, timestamps and IP addresses in strings.
//!
//! Parsers return `None` unless the entire string has the expected format. They do not allocate for plain input.

mod bucket;
mod decimal;
mod duration;
mod ipv4;
mod number;
mod size;
mod time_argument;
mod timestamp;

pub use bucket::{BucketSize, BucketSpec, truncate_f64, truncate_i64, truncate_timestamp, truncate_u64};
pub use common_model::span::sampling::sampling_threshold;
pub use duration::{format_duration, parse_duration};
pub use ipv4::{format_ipv4, parse_ipv4, parse_ipv4_cidr, parse_ipv4_mask, parse_ipv6, parse_ipv6_cidr};
pub use number::{
    format_float, is_number_prefix, parse_canonical_int, parse_float, parse_float_exact, parse_int, parse_length,
    parse_number, parse_number_or_unit, parse_uint,
};
pub use size::parse_size;
pub use time_argument::{TimeArgument, TimeError, TimeRole, check_end_date, parse_unix_timestamp};
pub use timestamp::{
    format_iso8601, format_rfc3339, format_rfc3339_seconds, parse_digits, parse_fraction, parse_iso8601, parse_rfc3339,
    parse_rfc3339_url_param, parse_zone, write_rfc3339,
};

/// Nanoseconds in a second and in the longer units.
pub const SECOND: i64 = 1_000_000_000;
pub const MINUTE: i64 = 60 * SECOND;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
pub const WEEK: i64 = 7 * DAY;
