//! The query plan: which spans to select, and what to compute from them.

use super::parts::{HiddenSpans, PartQuery, RestrictedQuery, TraceGrouping};
use super::traces::{SpanGroupsQuery, SummariesQuery, candidate_filter};
use super::{AggregateQuery, DifferencesQuery, RowsQuery, SpanFilter, TrackedFieldValues};
use crate::contract::QueryError;
use crate::wire::ReservedVariant;
use common_model::ids::{TenantId, TraceId};
use common_model::span::SpanKind;
use common_model::time::TimeRange;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// The sort order of matching traces.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TraceOrder {
    /// By the start of the latest matching span, latest first.
    Newest,
    /// By the duration of the longest matching span, longest first.
    Slowest,
}

/// Queries that are served from the catalog, without reading spans.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CatalogQuery {
    /// All service names. Includes the empty name if some spans have a resource without a service name.
    Services,
    /// The span names and kinds of one service, optionally restricted to one kind.
    Operations { service: Arc<str>, kind: Option<SpanKind> },
    /// Attribute keys seen at each level. A store may omit keys that only spans outside the plan's time range have.
    AttributeNames,
}

/// The kind of result that a plan computes, with its parameters.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum QueryShape {
    /// The complete traces with these ids. The time range and filter are ignored, and unknown ids are omitted.
    TracesById(Vec<TraceId>),
    /// The first `limit` traces that have a span matching the filter and time range. Each includes all its spans, even
    /// those outside the time range.
    Search { limit: usize, order: TraceOrder },
    #[serde(rename = "Catalogue")]
    Catalog(CatalogQuery),
    /// Keeps the numbers of the later variants.
    Reserved(ReservedVariant),
    /// Individual spans that match the filter and time range, or some of their columns.
    Rows(RowsQuery),
    /// Groups of the spans that match the filter and time range, with aggregate functions.
    Aggregate(AggregateQuery),
    /// The columns of the spans that match the filter and time range, each with the number of spans that have a
    /// non-empty value in it.
    Columns,
    /// Like [`Self::Search`], but returns only trace ids and sort keys, without spans. The result is sent as a single
    /// part.
    Ranking { limit: usize, order: TraceOrder },
    /// Summaries of the traces that match trace-level conditions: see [`super::traces`].
    Summaries(SummariesQuery),
    /// Groups of calls between services, with aggregate functions: see [`super::graph`].
    ServiceGraph(super::graph::ServiceGraphQuery),
    /// Compares a selection of the spans that match the filter and time range with the rest of them.
    Differences(DifferencesQuery),
    /// Like `Differences`, restricted to these fields.
    DifferencesOf(DifferencesQuery, Vec<TrackedFieldValues>),
    /// Groups of the spans selected by trace-level conditions, with aggregate functions.
    SpanGroups(SpanGroupsQuery),
    /// Combines [`Self::Differences`] without time buckets and [`Self::DifferencesOf`] with time buckets, for this many
    /// [most frequent values](DifferencesQuery::most_frequent) of each field. Each store picks its own most frequent
    /// values, and omits the time buckets of a field that does not fit. The node that merges the results can tell from
    /// the totals which counts are complete.
    DifferencesOverTime(DifferencesQuery, usize),
    /// Disk usage of spans and CPU usage of queries: see [`super::usage`].
    Usage(super::usage::UsageQuery),
    /// A step of the search for traces that continue in another store: see [`super::parts`].
    Part(PartQuery),
    /// [`Self::SpanGroups`] or [`Self::ServiceGraph`], without some traces.
    Restricted(RestrictedQuery),
}

impl QueryShape {
    /// True if a store needs all spans of a trace to evaluate the plan for it.
    pub fn needs_whole_traces(&self) -> bool {
        matches!(
            self,
            Self::Summaries(_) | Self::SpanGroups(_) | Self::ServiceGraph(_) | Self::Restricted(_)
        )
    }

    /// True if the plan counts or lists spans, each without regard to the rest of its trace.
    pub fn reads_single_spans(&self) -> bool {
        matches!(
            self,
            Self::Rows(_)
                | Self::Aggregate(_)
                | Self::Columns
                | Self::Differences(_)
                | Self::DifferencesOf(..)
                | Self::DifferencesOverTime(..)
        )
    }

    /// True for interactive queries, where a user browses traces and waits for each page. The other shapes compute
    /// numbers, usually from many spans.
    pub fn is_interactive(&self) -> bool {
        matches!(
            self,
            Self::TracesById(_) | Self::Search { .. } | Self::Ranking { .. } | Self::Summaries(_) | Self::Catalog(_)
        )
    }
}

/// One query, independent of any query language.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct QueryPlan {
    pub tenant: TenantId,
    /// Applies to the start time of spans.
    pub range: TimeRange,
    pub filter: SpanFilter,
    pub shape: QueryShape,
}

impl QueryPlan {
    fn unfiltered(tenant: TenantId, shape: QueryShape) -> Self {
        Self {
            tenant,
            range: TimeRange::ALL,
            filter: SpanFilter::All,
            shape,
        }
    }

    pub fn traces_by_id(tenant: TenantId, ids: Vec<TraceId>) -> Self {
        Self::unfiltered(tenant, QueryShape::TracesById(ids))
    }

    /// Validates the plan.
    pub fn check(&self) -> Result<(), QueryError> {
        match &self.shape {
            QueryShape::Summaries(query) => return query.check(&self.filter),
            QueryShape::SpanGroups(query) => return query.check(&self.filter),
            QueryShape::Rows(query) => query.check()?,
            QueryShape::Differences(query) | QueryShape::DifferencesOf(query, _) => {
                query.selection.check_span_level()?
            }
            QueryShape::DifferencesOverTime(DifferencesQuery { time: None, .. }, _)
            | QueryShape::DifferencesOverTime(_, 0) => {
                return Err(QueryError::Invalid(
                    "differences over time require time intervals and at least one value".into(),
                ));
            }
            QueryShape::DifferencesOverTime(query, _) => query.selection.check_span_level()?,
            QueryShape::ServiceGraph(query) => query.check()?,
            QueryShape::Usage(query) => query.check()?,
            QueryShape::Restricted(query) => match &query.grouping {
                TraceGrouping::Spans(query) => return query.check(&self.filter),
                TraceGrouping::Calls(query) => query.check()?,
            },
            QueryShape::Aggregate(query) => {
                query.check()?;
                let mut conditions = query
                    .functions
                    .iter()
                    .filter_map(|function| function.condition.as_ref());
                conditions.try_for_each(SpanFilter::check_span_level)?;
            }
            _ => {}
        }
        self.filter.check_span_level()
    }

    /// Returns a span-level filter that a span must match to contribute to the result. This is the plan's filter,
    /// except for trace-level queries.
    pub fn candidate_filter(&self) -> Cow<'_, SpanFilter> {
        match &self.shape {
            QueryShape::Summaries(query) => Cow::Owned(candidate_filter(&self.filter, &query.stages)),
            QueryShape::SpanGroups(query)
            | QueryShape::Restricted(RestrictedQuery {
                grouping: TraceGrouping::Spans(query),
                ..
            }) => Cow::Owned(candidate_filter(&self.filter, &query.stages)),
            _ => Cow::Borrowed(&self.filter),
        }
    }

    /// Replaces a [`QueryShape::Restricted`] with the shape that it restricts, and returns its hidden spans.
    pub fn take_hidden_spans(&mut self) -> Vec<HiddenSpans> {
        let QueryShape::Restricted(query) = &mut self.shape else {
            return Vec::new();
        };
        let hidden = std::mem::take(&mut query.hidden);
        self.shape = query.grouping.to_shape();
        hidden
    }

    pub fn disk_usage(tenant: TenantId) -> Self {
        Self::unfiltered(tenant, QueryShape::Usage(super::usage::UsageQuery::Disk))
    }

    pub fn catalog(tenant: TenantId, query: CatalogQuery) -> Self {
        Self::unfiltered(tenant, QueryShape::Catalog(query))
    }
}
