//! Go's text formats for durations, quoted strings and logfmt. Several query APIs and languages inherit them from Go.

pub mod duration;
pub mod logfmt;
pub mod quote;
