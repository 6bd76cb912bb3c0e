//! HTTP handlers, with one file per group of endpoints.

mod diff;
mod search;
mod status;
mod tag_names;
mod tag_values;
mod traces;

pub(super) use diff::diff;
pub(super) use search::search;
pub(super) use status::{build_info, echo, ready, unknown_endpoint};
pub(super) use tag_names::{list_tag_names, list_tag_names_by_scope, tags, tags_v2};
pub(super) use tag_values::{list_tag_values, list_typed_tag_values, tag_values, tag_values_v2};
pub(super) use traces::{trace, trace_v2};
