//! Text formats from Go, in which the clients and query languages of several APIs originate.

pub(crate) mod duration;
pub(crate) mod logfmt;
pub(crate) mod quote;
