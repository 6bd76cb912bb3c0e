//! Groups of the spans that conditions on whole traces leave over, slice by slice. All traces that come into question are judged,
//! unless only their roots are asked for: that is done column by column.

use super::PreparedProgram;
use super::pieces::{self, SpanScope};
use super::prefilter::Prefilter;
use super::required::RequiredSpan;
use super::slices::{Slice, SliceCandidates};
use crate::engine::error::StorageError;
use crate::leaf::aggregate::merged::MergedGroups;
use crate::leaf::aggregate::rooted::{self, Rooted};
use crate::leaf::query::Query;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::traces::{SpanGrouping, SpanGroupsQuery};
use common::query::{Groups, Order, Plan};
use parking_lot::Mutex;
use std::sync::Arc;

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
            prepared: PreparedProgram::new(grouping.program().clone(), Prefilter::new(&plan.filter, &query.stages)?)?,
            grouping: grouping.into(),
            required: RequiredSpan::new(&plan.filter, &query.stages)?,
            rooted: Rooted::new(&plan.filter, query)?.map(Arc::new),
            query: query.clone(),
        })
    }

    /// The groups, and how much memory is reserved for them.
    pub(in crate::leaf) fn group(&self, query: &Arc<Query>) -> Result<(Groups, usize), StorageError> {
        self.group_slices(query, &Slice::cut(query, usize::MAX)?)
    }

    pub(super) fn group_slices(
        &self,
        query: &Arc<Query>,
        slices: &[Arc<Slice>],
    ) -> Result<(Groups, usize), StorageError> {
        let mut all = MergedGroups::new(self.query.empty_groups());
        for slice in slices {
            self.add_slice(query, slice, &mut all)?;
        }
        Ok(all.into_groups())
    }

    /// Adds the spans that lie in a slice.
    fn add_slice(&self, query: &Arc<Query>, slice: &Arc<Slice>, all: &mut MergedGroups) -> Result<(), StorageError> {
        let candidates = self.candidates(query, slice)?;
        let traces = &candidates.traces;
        if traces.is_empty() {
            return Ok(());
        }
        let Some(rooted) = &self.rooted else {
            return self.judge(query, slice, traces, all);
        };
        let holders = slice.window(query).blocks_with(query, traces)?;
        let root_blocks = holders.into_iter().map(|holder| holder.block).collect();
        let (uncertain, (groups, reserved)) = rooted::group(query, rooted, traces, slice.sources(query), root_blocks)?;
        query.context.release(reserved);
        all.add(groups, &query.context)?;
        self.judge(query, slice, &uncertain, all)
    }

    /// The traces of a slice that come into question.
    fn candidates(&self, query: &Arc<Query>, slice: &Slice) -> Result<SliceCandidates, StorageError> {
        let required = match &self.required {
            Some(span) => span.traces(query, slice.window(query), slice.traces, slice.traces / 2)?,
            None => None,
        };
        let among = required.as_ref().map(|required| required.traces.clone());
        slice.candidates(query, among, Order::Newest, None)
    }

    /// Judges traces, and adds those of their remaining spans that lie in the slice.
    fn judge(
        &self,
        query: &Arc<Query>,
        slice: &Arc<Slice>,
        traces: &[TraceId],
        all: &mut MergedGroups,
    ) -> Result<(), StorageError> {
        // Each thread takes groups from here, with the bytes that are reserved for them, and puts them back.
        let idle: Arc<Mutex<Vec<(Groups, usize)>>> = Arc::default();
        let done = idle.clone();
        let grouping = self.grouping.clone();
        let range = query.plan.range;
        let empty = self.query.empty_groups();
        let memory = query.context.scoped();
        let context = memory.clone();
        let scope = SpanScope::Slice(slice.clone());
        pieces::each_trace(query, &self.prepared, traces, scope, move |_, _, spans| {
            let known = idle.lock().pop();
            let (mut groups, reserved) = known.unwrap_or_else(|| (empty.clone(), 0));
            grouping.add(spans, range, &mut groups, context.thinned());
            // What states hold beyond their own size is counted when the groups are merged: to look at each takes long.
            let more = groups.own_bytes().saturating_sub(reserved);
            if more > 0 {
                context.reserve(more, GROUPING)?;
            }
            idle.lock().push((groups, reserved + more));
            Ok(None::<()>)
        })?;
        let done = std::mem::take(&mut *done.lock());
        for (groups, reserved) in done {
            memory.release(reserved);
            all.add(groups, &query.context)?;
        }
        Ok(())
    }
}
