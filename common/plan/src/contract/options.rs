//! The options with which a plan runs. They are sent beside the plan, so a new option needs no new wire schema.

use common_model::ids::TenantId;
use common_model::span::sampling::SamplingRules;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

/// The immutable options of one plan. Except for `hints`, they are the same for all plans of a request.
#[derive(Clone, Default, Debug)]
pub struct PlanOptions {
    /// The result may omit unreachable data. Otherwise such data causes [`super::QueryError::Unavailable`].
    pub partial_allowed: bool,
    /// The plan searches for spans to erase. It also sees partitions in the trash, and its filter is never displayed.
    pub for_erasure: bool,
    /// If set, stores also count each span by its sampling weight under these rules, wherever they apply the weights
    /// of downsampling.
    pub sampling: Option<SamplingRules>,
    /// In a request over several tenants, the rules that replace `sampling` for the stores of each. Never sent.
    pub sampling_by_tenant: Option<Arc<BTreeMap<TenantId, SamplingRules>>>,
    /// If set in place of `sampling`, stores report whether these rules would have changed an aggregate.
    pub unapplied_sampling: Option<SamplingRules>,
    /// If set, a trace above this limit, or too large for the query's memory, does not fail the plan. A store returns
    /// some of its spans or evaluates it in pieces, and [records that](super::QueryCaveats::add_truncated_trace).
    /// Never set it for a plan that copies or deletes data.
    pub trace_limit: Option<TraceSizeLimit>,
    pub hints: PlanHints,
}

/// The size up to which a trace is returned whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TraceSizeLimit {
    pub spans: usize,
    /// The size in memory, which is about the size of a response in JSON.
    pub bytes: usize,
}

/// Describes how the caller uses the result of one plan, which a store cannot infer from the plan itself.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct PlanHints {
    /// The caller will count the returned rows or groups.
    pub counts_rows: bool,
    /// The caller uses only the attribute names of a [`QueryShape::Columns`](crate::query::QueryShape::Columns) result.
    /// A store may then return any positive counts, omit the index of events and links, and omit all other columns
    /// except the trace id, which shows that a span matched.
    ///
    /// For storage usage, it needs only to know which groups have spans, so one replica of each span suffices.
    pub names_only: bool,
    /// The caller uses only the trace id, start and end of [picked](crate::query::FunctionKind::PickSpan) spans. A
    /// store may then omit their other fields.
    pub picks_exemplars: bool,
    /// The caller merges the result only with results of other traces. A store may then return the number of distinct
    /// trace ids instead of their hashes.
    pub has_exclusive_traces: bool,
    /// The caller needs only a sample of a [`QueryShape::Aggregate`](crate::query::QueryShape::Aggregate) result that
    /// has more groups than this. A store may then read the newest spans first and stop once it has more. A result with
    /// fewer groups stays exact. 0 if all groups are needed.
    pub enough_groups: usize,
    /// The caller lists traces, and also expects those whose matching span was still running at the start of the time
    /// range: see [`SearchRange`](crate::query::traces::SearchRange). Never set it for a plan that copies or
    /// deletes data.
    pub matches_overlap: bool,
    /// The plan only looks for the caveats of another result, so its time range is not that of the request. This is not
    /// sent to stores.
    pub is_check: bool,
    /// The caller is a live tail. Its [`QueryShape::Rows`](crate::query::QueryShape::Rows) plan also returns the spans
    /// that started before the time range and arrived in this window.
    pub arrivals: Option<ArrivalWindow>,
}

/// The time from some moment until now. It is sent as an age, so the clocks of the nodes need not agree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ArrivalWindow {
    pub since: Instant,
    /// A store that does not know all arrivals since this moment adds a [`super::CaveatReason::OmittedData`]. The time
    /// before it overlaps an earlier window.
    pub required_since: Instant,
}

impl PlanHints {
    /// Returns the hints of a trace search.
    pub fn for_search(matches_overlap: bool) -> Self {
        Self {
            matches_overlap,
            ..Self::default()
        }
    }
}
