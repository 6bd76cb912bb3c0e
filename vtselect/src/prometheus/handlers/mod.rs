//! HTTP handlers, one function per endpoint.

mod discovery;
mod exemplars;
mod query;
mod status;

pub(super) use discovery::{label_values, labels, series};
pub(super) use exemplars::exemplars;
pub(super) use query::{query, query_range};
pub(super) use status::{alerts, build_info, format_query, healthy, metadata, rules, unsupported_endpoint};
