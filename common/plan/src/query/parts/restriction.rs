//! Leaves traces out of a query that groups whole traces.
//!
//! This is not part of the plan's filter, because a filter changes the span sets of a trace, and prevents the use of
//! rollups and cached results everywhere.

use super::TimeRanges;
use crate::query::QueryShape;
use crate::query::graph::ServiceGraphQuery;
use crate::query::traces::SpanGroupsQuery;
use common_model::ids::TraceId;
use hashbrown::HashSet;
use serde::{Deserialize, Serialize};

/// A grouping in which a hidden span neither represents a call nor makes its trace a candidate.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RestrictedQuery {
    pub grouping: TraceGrouping,
    pub hidden: Vec<HiddenSpans>,
}

/// The shapes that group whole traces.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum TraceGrouping {
    Spans(SpanGroupsQuery),
    Calls(ServiceGraphQuery),
}

impl TraceGrouping {
    pub fn to_shape(&self) -> QueryShape {
        match self {
            Self::Spans(query) => QueryShape::SpanGroups(query.clone()),
            Self::Calls(query) => QueryShape::ServiceGraph(query.clone()),
        }
    }
}

/// The spans of some traces that start at certain times.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HiddenSpans {
    pub starts: TimeRanges,
    pub traces: HiddenTraces,
}

/// A set of traces.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum HiddenTraces {
    Listed(Vec<TraceId>),
    /// All traces of some slots, except those in `listed`. `slots` has one entry for each slot of the cluster.
    Unlisted {
        slots: Vec<bool>,
        listed: Vec<TraceId>,
    },
}

impl HiddenTraces {
    pub fn listed(&self) -> &[TraceId] {
        match self {
            Self::Listed(listed) | Self::Unlisted { listed, .. } => listed,
        }
    }

    pub fn compile(&self) -> HiddenTraceMatcher {
        HiddenTraceMatcher {
            listed: self.listed().iter().copied().collect(),
            unlisted_slots: match self {
                Self::Listed(_) => None,
                Self::Unlisted { slots, .. } => Some(slots.clone()),
            },
        }
    }
}

/// Tests whether a trace is one of some [`HiddenTraces`].
pub struct HiddenTraceMatcher {
    listed: HashSet<TraceId>,
    unlisted_slots: Option<Vec<bool>>,
}

impl HiddenTraceMatcher {
    pub fn matches(&self, trace: TraceId) -> bool {
        let Some(slots) = &self.unlisted_slots else {
            return self.listed.contains(&trace);
        };
        // The slots divide the hashes into equal ranges.
        let slot = (u128::from(trace.hash()) * slots.len() as u128) >> u64::BITS;
        slots.get(slot as usize) == Some(&true) && !self.listed.contains(&trace)
    }
}
