//! Query results. Partial results can be merged across the blocks of a node and across nodes.

use super::parts::{PartInventory, PartQuery, TraceGrouping};
use super::traces::TraceSummary;
use super::{AggregateGroups, AttrLevel, CatalogQuery, Column, QueryPlan, QueryShape, ResultRowBatch};
use crate::contract::{QueryContext, QueryError};
use crate::wire::ReservedVariant;
use common_model::ids::TraceId;
use common_model::span::{Span, SpanKind, Trace};
use common_model::value::Attribute;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// An operation of a service: a span name and its span kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ServiceOperation {
    pub name: Arc<str>,
    pub kind: SpanKind,
}

/// The work done to execute a query, summed over partial results.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ScanStats {
    /// Number of blocks in the partitions of the time range.
    pub blocks_considered: u64,
    /// Number of blocks whose columns were read.
    pub blocks_scanned: u64,
    /// Number of rows in the scanned blocks and heads.
    pub rows_scanned: u64,
    /// Bytes of column data read.
    pub bytes_read: u64,
}

impl ScanStats {
    pub fn add(&mut self, other: &Self) {
        self.blocks_considered += other.blocks_considered;
        self.blocks_scanned += other.blocks_scanned;
        self.rows_scanned += other.rows_scanned;
        self.bytes_read += other.bytes_read;
    }
}

/// A matching trace and its sort key: the start of the latest matching span, or the duration of the longest one.
#[derive(Clone, PartialEq, Debug)]
pub struct RankedTrace {
    pub rank: u64,
    pub trace: Trace,
}

/// The result of a query plan. The variant depends on the plan's shape.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum QueryResult {
    /// For [`QueryShape::TracesById`], [`QueryShape::Search`] and [`QueryShape::Ranking`]. In the plan's sort order
    /// after [`QueryResult::finish`].
    Traces {
        #[serde(with = "crate::wire::traces")]
        found: Vec<RankedTrace>,
        stats: ScanStats,
    },
    Services(BTreeSet<Arc<str>>),
    Operations(BTreeSet<ServiceOperation>),
    AttributeNames(BTreeSet<(AttrLevel, Arc<str>)>),
    /// Keeps the numbers of the later variants.
    Reserved(ReservedVariant),
    /// For [`QueryShape::Rows`]. Unordered.
    Rows {
        parts: Vec<ResultRowBatch>,
        stats: ScanStats,
    },
    /// For [`QueryShape::Aggregate`], [`QueryShape::Differences`] and [`QueryShape::SpanGroups`].
    Groups {
        groups: AggregateGroups,
        stats: ScanStats,
    },
    /// For [`QueryShape::Columns`]: the number of spans per column. Event and link columns always have an index.
    Columns {
        spans: BTreeMap<Column, u64>,
        stats: ScanStats,
    },
    /// For [`QueryShape::Summaries`]. In the plan's sort order after [`QueryResult::finish`].
    Summaries {
        found: Vec<TraceSummary>,
        stats: ScanStats,
    },
    /// For [`PartQuery::Inventory`].
    Inventory(PartInventory),
    /// For the other kinds of [`QueryShape::Part`]. A merged result may repeat ids.
    TraceIds(Vec<TraceId>),
}

impl QueryResult {
    /// Returns the result that an empty store would give.
    pub fn empty_for(plan: &QueryPlan) -> Self {
        let stats = ScanStats::default();
        let from_groups = |groups| Self::Groups { groups, stats };
        match &plan.shape {
            QueryShape::TracesById(_) | QueryShape::Search { .. } | QueryShape::Ranking { .. } => Self::Traces {
                found: Vec::new(),
                stats,
            },
            QueryShape::Catalog(CatalogQuery::Services) => Self::Services(BTreeSet::new()),
            QueryShape::Catalog(CatalogQuery::Operations { .. }) => Self::Operations(BTreeSet::new()),
            QueryShape::Catalog(CatalogQuery::AttributeNames) => Self::AttributeNames(BTreeSet::new()),
            QueryShape::Reserved(reserved) => match *reserved {},
            QueryShape::Rows(_) => Self::Rows {
                parts: Vec::new(),
                stats,
            },
            QueryShape::Aggregate(query) => from_groups(query.empty_groups()),
            QueryShape::SpanGroups(query) => from_groups(query.empty_groups()),
            QueryShape::Differences(query)
            | QueryShape::DifferencesOf(query, _)
            | QueryShape::DifferencesOverTime(query, _) => from_groups(query.empty_groups()),
            QueryShape::ServiceGraph(query) => from_groups(query.empty_groups()),
            QueryShape::Usage(query) => from_groups(query.empty_groups()),
            QueryShape::Restricted(query) => from_groups(match &query.grouping {
                TraceGrouping::Spans(query) => query.empty_groups(),
                TraceGrouping::Calls(query) => query.empty_groups(),
            }),
            QueryShape::Part(PartQuery::Inventory { .. }) => Self::Inventory(PartInventory::default()),
            QueryShape::Part(_) => Self::TraceIds(Vec::new()),
            QueryShape::Columns => Self::Columns {
                spans: BTreeMap::new(),
                stats,
            },
            QueryShape::Summaries(_) => Self::Summaries {
                found: Vec::new(),
                stats,
            },
        }
    }

    /// # Errors
    /// Returns an error if the plan had another shape.
    pub fn into_groups(self) -> Result<AggregateGroups, QueryError> {
        match self {
            Self::Groups { groups, .. } => Ok(groups),
            _ => Err(QueryError::unexpected()),
        }
    }

    /// # Errors
    /// Returns an error if the plan had another shape.
    pub fn into_traces(self) -> Result<Vec<RankedTrace>, QueryError> {
        match self {
            Self::Traces { found, .. } => Ok(found),
            _ => Err(QueryError::unexpected()),
        }
    }

    /// # Errors
    /// Returns an error if the plan had another shape.
    pub fn into_summaries(self) -> Result<Vec<TraceSummary>, QueryError> {
        match self {
            Self::Summaries { found, .. } => Ok(found),
            _ => Err(QueryError::unexpected()),
        }
    }

    /// # Errors
    /// Returns an error if the plan had another shape.
    pub fn into_rows(self) -> Result<Vec<ResultRowBatch>, QueryError> {
        match self {
            Self::Rows { parts, .. } => Ok(parts),
            _ => Err(QueryError::unexpected()),
        }
    }

    /// Returns `None` for the results that have no scan statistics.
    pub fn stats_mut(&mut self) -> Option<&mut ScanStats> {
        match self {
            Self::Traces { stats, .. }
            | Self::Rows { stats, .. }
            | Self::Groups { stats, .. }
            | Self::Columns { stats, .. }
            | Self::Summaries { stats, .. } => Some(stats),
            Self::Services(_) | Self::Operations(_) | Self::AttributeNames(_) => None,
            Self::Inventory(_) | Self::TraceIds(_) | Self::Reserved(_) => None,
        }
    }

    /// Merges another partial result of the same query into this one.
    pub fn merge(&mut self, mut part: Self) {
        if let (Some(stats), Some(more)) = (self.stats_mut(), part.stats_mut()) {
            stats.add(more);
        }
        match (self, part) {
            (Self::Traces { found, .. }, Self::Traces { found: more, .. }) => found.extend(more),
            (Self::Services(all), Self::Services(more)) => all.extend(more),
            (Self::Operations(all), Self::Operations(more)) => all.extend(more),
            (Self::AttributeNames(all), Self::AttributeNames(more)) => all.extend(more),
            (Self::Rows { parts, .. }, Self::Rows { parts: more, .. }) => parts.extend(more),
            (Self::Groups { groups, .. }, Self::Groups { groups: more, .. }) => {
                let merged = groups.merge(more);
                debug_assert!(merged.is_ok(), "parts of one answer have the same functions");
            }
            (Self::Columns { spans, .. }, Self::Columns { spans: more, .. }) => {
                for (column, count) in more {
                    *spans.entry(column).or_default() += count;
                }
            }
            (Self::Summaries { found, .. }, Self::Summaries { found: more, .. }) => found.extend(more),
            (Self::Inventory(all), Self::Inventory(more)) => all.merge(&more),
            (Self::TraceIds(all), Self::TraceIds(more)) => all.extend(more),
            _ => debug_assert!(false, "parts of one answer have one shape"),
        }
    }

    /// See [`AggregateGroups::compact_if_needed`]. Does nothing for other results.
    pub fn compact_if_needed(&mut self, context: &QueryContext) {
        if let Self::Groups { groups, .. } = self {
            groups.compact_if_needed(context);
        }
    }

    /// Joins trace fragments, sorts and applies the limit. Call it once, after the last merge. Rows are neither sorted
    /// nor truncated.
    pub fn finish(&mut self, plan: &QueryPlan) {
        if let (Self::Summaries { found, .. }, QueryShape::Summaries(query)) = (&mut *self, &plan.shape) {
            found.sort_by_key(|found| (Reverse(found.rank), found.trace_id));
            found.truncate(query.limit);
        }
        let Self::Traces { found, .. } = self else { return };
        join_trace_fragments(found);
        match &plan.shape {
            QueryShape::TracesById(ids) => {
                let position_by_id: HashMap<_, _> = ids.iter().enumerate().map(|(i, id)| (*id, i)).collect();
                found.sort_by_key(|f| position_by_id.get(&f.trace.trace_id).copied().unwrap_or(usize::MAX));
            }
            QueryShape::Search { limit, .. } | QueryShape::Ranking { limit, .. } => {
                found.sort_by_key(|found| (Reverse(found.rank), found.trace.trace_id));
                found.truncate(*limit);
            }
            _ => {}
        }
    }
}

/// Combines all entries of the same trace into one.
fn join_trace_fragments(found: &mut Vec<RankedTrace>) {
    let mut by_id: BTreeMap<_, RankedTrace> = BTreeMap::new();
    for part in found.drain(..) {
        match by_id.entry(part.trace.trace_id) {
            Entry::Vacant(entry) => {
                entry.insert(part);
            }
            Entry::Occupied(mut entry) => {
                let joined = entry.get_mut();
                joined.rank = joined.rank.max(part.rank);
                if part.trace.spans.is_empty() {
                    continue;
                }
                let mut spans = std::mem::take(&mut joined.trace.spans);
                spans.extend(part.trace.spans);
                joined.trace = Trace::new(part.trace.trace_id, spans);
            }
        }
    }
    found.extend(by_id.into_values());
}

/// Returns the approximate size of a span in bytes, without its resource and scope, which spans share.
pub fn span_bytes(span: &Span) -> usize {
    let events: usize = span
        .events
        .iter()
        .map(|event| 80 + attributes_bytes(&event.attributes))
        .sum();
    let links: usize = span
        .links
        .iter()
        .map(|link| 80 + attributes_bytes(&link.attributes))
        .sum();
    size_of::<Span>() + span.name.len() + attributes_bytes(&span.attributes) + events + links
}

fn attributes_bytes(attributes: &[Attribute]) -> usize {
    attributes.iter().map(Attribute::memory_bytes).sum()
}
