//! The wire form of spans. Rows refer to strings, resources, scopes, trace ids and key lists by their index in tables
//! that are sent with them.

use super::raw::RawBytes;
use common_model::ids::TraceId;
use serde::{Deserialize, Serialize};

/// Encoded spans, together with all tables that they refer to.
#[derive(Serialize, Deserialize)]
pub(super) struct SpanTable<'t> {
    /// All strings, concatenated.
    pub(super) texts: &'t str,
    /// The length of each string.
    #[serde(borrow)]
    pub(super) lengths: RawBytes<'t>,
    pub(super) traces: Vec<TraceId>,
    /// For each key list, the number of keys followed by their string ids.
    #[serde(borrow)]
    pub(super) key_lists: RawBytes<'t>,
    #[serde(borrow)]
    pub(super) resources: RawBytes<'t>,
    #[serde(borrow)]
    pub(super) scopes: RawBytes<'t>,
    /// Number of spans.
    pub(super) count: usize,
    #[serde(borrow)]
    pub(super) spans: RawBytes<'t>,
}

/// The variant index of [`crate::query::QueryResult::Traces`].
pub(super) const TRACES_VARIANT: u8 = 0;
