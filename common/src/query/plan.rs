//! The plan: which spans, and what to make of them.

use super::traces::{SpanGroupsQuery, SummariesQuery, candidates};
use super::{AggregateQuery, DifferencesQuery, FieldValues, Filter, RowsQuery};
use crate::contract::QueryError;
use crate::ids::{TenantId, TraceId};
use crate::span::SpanKind;
use crate::time::TimeRange;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// Which matching traces come first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Order {
    /// By the start of the latest matching span, latest first.
    Newest,
    /// By the duration of the longest matching span, longest first.
    Slowest,
}

/// Questions that the catalogue answers without reading spans.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CatalogueQuery {
    /// All service names, the empty one if there are spans whose resource names no service.
    Services,
    /// Span names (with kinds) of one service, of one kind only if given.
    Operations { service: Arc<str>, kind: Option<SpanKind> },
    /// Attribute keys seen at each level. A store may omit keys that only spans outside the plan's time range have.
    AttributeNames,
}

/// What the answer looks like.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Shape {
    /// The whole traces of these ids; time range and filter do not apply. Unknown ids are left out.
    TracesById(Vec<TraceId>),
    /// The first `limit` traces that have a span matching filter and time range; each with all of its spans, those
    /// outside the time range included.
    Search {
        limit: usize,
        order: Order,
    },
    Catalogue(CatalogueQuery),
    /// Calls between services: for each span in the time range with a parent in its trace, parent's service → its own.
    /// Only releases that know no weights ask for it, so each span counts once.
    Calls,
    /// Single spans that match filter and time range, or columns of them.
    Rows(RowsQuery),
    /// Groups of the spans that match filter and time range, with statistics.
    Aggregate(AggregateQuery),
    /// The columns of the spans that match filter and time range, with the number of spans that show each of them.
    Columns,
    /// As [`Self::Search`], but only which traces these are and what orders them: no spans. In one part.
    Ranking {
        limit: usize,
        order: Order,
    },
    /// Summaries of traces that meet conditions as a whole: see [`super::traces`].
    Summaries(SummariesQuery),
    /// Groups of the calls between services, with statistics: see [`super::graph`].
    ServiceGraph(super::graph::GraphQuery),
    /// What sets some of the spans that match filter and time range apart from the others.
    Differences(DifferencesQuery),
    /// The same of these fields only.
    DifferencesOf(DifferencesQuery, Vec<FieldValues>),
    /// Groups of the spans that conditions on whole traces leave over, with statistics.
    SpanGroups(SpanGroupsQuery),
    /// [`Self::Differences`] without times, and with times [`Self::DifferencesOf`] so many [values](DifferencesQuery::most_frequent) of
    /// each field. A store goes by what is frequent in it, and leaves out the times of a field that it has no room for: whoever merges
    /// answers sees by the sums what is whole.
    DifferencesOverTime(DifferencesQuery, usize),
    /// What spans take of the disks, and queries of the CPUs: see [`super::usage`].
    Usage(super::usage::UsageQuery),
}

impl Shape {
    /// Somebody browses traces and waits for each page. Other answers are numbers, which mostly take many spans.
    pub fn is_for_browsing(&self) -> bool {
        matches!(
            self,
            Self::TracesById(_) | Self::Search { .. } | Self::Ranking { .. } | Self::Summaries(_) | Self::Catalogue(_)
        )
    }
}

/// One query, in no language.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub tenant: TenantId,
    /// On the start of a span.
    pub range: TimeRange,
    pub filter: Filter,
    pub shape: Shape,
}

impl Plan {
    pub fn traces_by_id(tenant: TenantId, ids: Vec<TraceId>) -> Self {
        Self {
            tenant,
            range: TimeRange::ALL,
            filter: Filter::All,
            shape: Shape::TracesById(ids),
        }
    }

    /// An error if the plan asks for something that has no meaning.
    pub fn check(&self) -> Result<(), QueryError> {
        match &self.shape {
            Shape::Summaries(query) => return query.check(&self.filter),
            Shape::SpanGroups(query) => return query.check(&self.filter),
            Shape::Rows(query) => query.check()?,
            Shape::Differences(query) | Shape::DifferencesOf(query, _) => query.selection.check_alone()?,
            Shape::DifferencesOverTime(DifferencesQuery { time: None, .. }, _) | Shape::DifferencesOverTime(_, 0) => {
                return Err(QueryError::Invalid(
                    "differences over time require time intervals and at least one value".into(),
                ));
            }
            Shape::DifferencesOverTime(query, _) => query.selection.check_alone()?,
            Shape::ServiceGraph(query) => query.check()?,
            Shape::Usage(query) => query.check()?,
            Shape::Aggregate(query) => {
                query.check()?;
                let mut conditions = query
                    .functions
                    .iter()
                    .filter_map(|function| function.condition.as_ref());
                conditions.try_for_each(Filter::check_alone)?;
            }
            _ => {}
        }
        self.filter.check_alone()
    }

    /// A condition on single spans without which nothing is found: the filter, but where whole traces are judged.
    pub fn candidates(&self) -> Cow<'_, Filter> {
        match &self.shape {
            Shape::Summaries(query) => Cow::Owned(candidates(&self.filter, &query.stages)),
            Shape::SpanGroups(query) => Cow::Owned(candidates(&self.filter, &query.stages)),
            _ => Cow::Borrowed(&self.filter),
        }
    }

    pub fn catalogue(tenant: TenantId, query: CatalogueQuery) -> Self {
        Self {
            tenant,
            range: TimeRange::ALL,
            filter: Filter::All,
            shape: Shape::Catalogue(query),
        }
    }
}
