//! Text formats from Go, in which the clients and query languages of several APIs originate.

pub mod duration;
pub mod logfmt;
pub mod quote;
