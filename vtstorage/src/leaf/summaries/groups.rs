//! Groups of the spans that conditions on whole traces leave over. All traces that come into question are judged, unless
//! only their roots are asked for: that is done column by column.

use super::kinship::Kinship;
use super::required::{RequiredSpan, traces_within};
use super::{PreparedProgram, pieces};
use crate::engine::error::StorageError;
use crate::leaf::aggregate::rooted::{self, Rooted};
use crate::leaf::query::Query;
use crate::leaf::search;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::traces::{SpanGrouping, SpanGroupsQuery};
use common::query::{Groups, Plan};
use common::schedule::give_way;
use parking_lot::Mutex;
use std::sync::Arc;

/// Traces that are judged before what threads have found is merged.
const TRACES_PER_TURN: usize = 1 << 16;

/// What memory is reserved for.
const GROUPING: &str = "grouping spans of whole traces";

/// A question for groups made ready.
pub(in crate::leaf) struct SpanGroups {
    query: SpanGroupsQuery,
    grouping: Arc<SpanGrouping>,
    prepared: Arc<PreparedProgram>,
    required: Option<RequiredSpan>,
    rooted: Option<Arc<Rooted>>,
}

impl SpanGroups {
    /// Fails on a bad regular expression.
    pub(in crate::leaf) fn new(plan: &Plan, query: &SpanGroupsQuery) -> Result<Self, QueryError> {
        let grouping = SpanGrouping::new(&plan.filter, query)?;
        Ok(Self {
            prepared: PreparedProgram::new(grouping.program().clone(), Kinship::new(&plan.filter, &query.stages)?)?,
            grouping: grouping.into(),
            required: RequiredSpan::new(&plan.filter, &query.stages)?,
            rooted: Rooted::new(&plan.filter, query)?.map(Arc::new),
            query: query.clone(),
        })
    }

    /// The groups, and how much memory is reserved for them.
    pub(in crate::leaf) fn group(&self, query: &Arc<Query>) -> Result<(Groups, usize), StorageError> {
        let context = &query.context;
        let (traces, candidates) = self.candidates(query)?;
        let (mut traces, (mut all, mut reserved)) = match &self.rooted {
            Some(rooted) => rooted::group(query, rooted, &traces)?,
            None => (traces, (self.query.empty_groups(), 0)),
        };
        // Those that lie together are read together.
        traces.sort_by_cached_key(|trace| (trace.hash(), *trace));
        traces.dedup();
        for traces in traces.chunks(TRACES_PER_TURN) {
            let found = self.judge(query, traces)?;
            let held: usize = found.iter().map(|(_, bytes)| *bytes).sum();
            for (groups, _) in found {
                all.merge_by_turns::<QueryError>(groups, &mut give_way)?;
            }
            context.release(held);
            let bytes = all.memory_bytes();
            if let Some(more) = bytes.checked_sub(reserved) {
                reserved = bytes;
                context.reserve(more, GROUPING)?;
            }
        }
        context.release(candidates);
        Ok((all, reserved))
    }

    /// The traces that come into question, some more than once, and how much memory is reserved for them.
    fn candidates(&self, query: &Arc<Query>) -> Result<(Vec<TraceId>, usize), StorageError> {
        let required = match &self.required {
            Some(span) => span.traces(query, traces_within(query) / 2)?,
            None => None,
        };
        search::all_traces(query, required.as_ref().map(|required| required.traces.clone()))
    }

    /// What each thread has found, and how much memory is reserved for it.
    fn judge(&self, query: &Arc<Query>, traces: &[TraceId]) -> Result<Vec<(Groups, usize)>, StorageError> {
        let idle: Arc<Mutex<Vec<(Groups, usize)>>> = Arc::default();
        let (grouping, range, done) = (self.grouping.clone(), query.plan.range, idle.clone());
        let (empty, context) = (self.query.empty_groups(), query.context.clone());
        pieces::each_trace(query, &self.prepared, traces, move |_, _, spans| {
            let known = idle.lock().pop();
            let (mut groups, mut reserved) = known.unwrap_or_else(|| (empty.clone(), 0));
            grouping.add(spans, range, &mut groups, context.thinned());
            // What states hold beyond their own size is counted when the groups are merged: to look at each takes long.
            let bytes = groups.own_bytes();
            if let Some(more) = bytes.checked_sub(reserved) {
                reserved = bytes;
                context.reserve(more, GROUPING)?;
            }
            idle.lock().push((groups, reserved));
            Ok(None::<()>)
        })?;
        let done = std::mem::take(&mut *done.lock());
        Ok(done)
    }
}
