//! Summaries of traces that meet conditions as a whole.
//!
//! A trace is judged with all of its spans, which may lie in several blocks and heads. So candidates are found first, by a condition
//! on single spans that statistics rule blocks out by, the best of them first; then they are judged, until no other one can be
//! among those that are wanted; and of these the summaries are made. If the best few thousand candidates are not enough, the rest of
//! the time range is worked through in `slices`, so that memory does not grow with it.
//!
//! `window` says on which days the other spans of a candidate are looked for, and `places` finds them there. `prefilter` and `kinship`
//! rule out most traces block by block; `pieces` cuts the others into pieces that fit into memory, and `load` reads of their spans what
//! the conditions ask for. Where few traces have the root that is asked for, `required` finds these.

mod groups;
mod kinship;
mod load;
mod pieces;
mod places;
mod prefilter;
mod required;
mod slices;
#[cfg(test)]
mod tests;
mod window;

pub(super) use groups::SpanGroups;

use self::pieces::SpanScope;
use self::prefilter::Prefilter;
use self::required::{RequiredSpan, RequiredTraces, traces_within};
use self::slices::Slice;
use self::window::TraceWindow;
use super::filter::RowFilter;
use super::query::Query;
use super::search::{self, Among, WantedTraces};
use super::stream::Parts;
use super::top::Top;
use crate::engine::error::StorageError;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::traces::{SummariesQuery, TraceProgram, TraceSummary};
use common::query::{Answer, Filter, Order, Plan};
use std::sync::Arc;

/// Traces that are judged before it is looked whether more are needed; then ever more, as the blocks that they lie in are asked anew.
const JUDGED_FIRST: usize = 1 << 10;

/// Traces whose summaries are sent together.
const SENT_AT_ONCE: usize = 1_024;

/// How many candidates are looked for at first, and how many times as many whenever they were too few.
const FIRST_CANDIDATES: usize = 256;
const MORE_CANDIDATES: usize = 16;

/// No more candidates than this are ranked and held at once. Further ones are judged slice by slice.
const MAX_RANKED_CANDIDATES: usize = 1 << 12;

/// The first slice is small, because a search for the newest traces may end after it.
const FIRST_SLICE_TRACES: usize = 1 << 14;

/// So many traces are found by their roots while one candidate is judged.
const ROOTS_PER_CANDIDATE: usize = 64;

/// Up to so many are found by their roots before any is judged. Where there are more, the first few blocks mostly tell.
const FIRST_ROOTS: usize = 1 << 12;

/// A question for summaries made ready.
pub(super) struct Summaries {
    query: SummariesQuery,
    judging: Arc<PreparedProgram>,
    summarizing: Arc<PreparedProgram>,
    required: Option<RequiredSpan>,
    /// All candidates are found
    is_exact: bool,
}

/// The candidates that are looked for next.
struct Candidates {
    wanted: WantedTraces,
    /// So many of the first ones were judged before
    judged: usize,
}

impl Candidates {
    fn new(limit: usize, order: Order, among: Option<Among>) -> Self {
        let wanted = WantedTraces { limit, order, among };
        Self { wanted, judged: 0 }
    }
}

/// Whether a candidate cannot get among the best. A trace ranks no higher than as a candidate: fewer of its spans may be left.
fn is_below(rank: u64, top: &Top) -> bool {
    top.threshold().is_some_and(|least| rank < least)
}

/// A program, and its filters as blocks are asked them.
struct PreparedProgram {
    program: TraceProgram,
    filters: Vec<RowFilter>,
    /// Tells of which traces the program would find nothing
    prefilter: Option<Arc<Prefilter>>,
}

impl PreparedProgram {
    fn new(program: TraceProgram, prefilter: Option<Prefilter>) -> Result<Arc<Self>, QueryError> {
        let filters = program
            .filters()
            .iter()
            .map(RowFilter::compile)
            .collect::<Result<_, _>>()?;
        let prefilter = prefilter.map(Arc::new);
        Ok(Self {
            program,
            filters,
            prefilter,
        }
        .into())
    }
}

impl Summaries {
    /// Fails on a bad regular expression.
    pub(super) fn new(plan: &Plan, query: &SummariesQuery) -> Result<Self, QueryError> {
        let filter: &Filter = &plan.filter;
        Ok(Self {
            judging: PreparedProgram::new(
                TraceProgram::new(filter, query)?,
                Prefilter::new(filter, &query.stages)?,
            )?,
            summarizing: PreparedProgram::new(TraceProgram::summarizing(filter, query)?, None)?,
            required: RequiredSpan::new(filter, &query.stages)?,
            is_exact: query.stages.is_empty() && !filter.needs_trace(),
            query: query.clone(),
        })
    }

    /// Sends the summaries of the traces that are found; at least one part.
    pub(super) fn send(&self, query: &Arc<Query>, parts: &Parts) -> Result<(), StorageError> {
        let traces = self.best(query)?;
        for traces in traces.chunks(SENT_AT_ONCE) {
            let found = self.summarize(query, traces)?;
            let bytes = found.iter().map(TraceSummary::memory_bytes).sum();
            query.context.reserve(bytes, "summarising traces")?;
            let stats = query.take_stats();
            parts.send(Answer::Summaries { found, stats }, bytes)?;
        }
        if traces.is_empty() {
            let (found, stats) = (Vec::new(), query.take_stats());
            parts.send(Answer::Summaries { found, stats }, 0)?;
        }
        Ok(())
    }

    /// The summaries of some traces, in any order.
    fn summarize(&self, query: &Arc<Query>, traces: &[TraceId]) -> Result<Vec<TraceSummary>, StorageError> {
        let range = query.plan.range;
        let summaries_in = |window: TraceWindow, traces: &[TraceId]| {
            let scope = SpanScope::Window(window);
            pieces::each_trace(query, &self.summarizing, traces, scope, move |program, id, spans| {
                Ok(program.summary(id, spans, range))
            })
        };
        let window = TraceWindow::around(query, range);
        let mut found = summaries_in(window, traces)?;
        if window != TraceWindow::UNLIMITED {
            // Few traces are summarized, so those that visibly continue outside the window are worth a look at all days.
            let continues = |summary: &mut TraceSummary| summary.orphans > 0 || summary.end > window.end();
            let incomplete: Vec<TraceId> = found
                .extract_if(.., continues)
                .map(|summary| summary.trace_id)
                .collect();
            found.extend(summaries_in(TraceWindow::UNLIMITED, &incomplete)?);
        }
        Ok(found)
    }

    /// The traces that are wanted.
    fn best(&self, query: &Arc<Query>) -> Result<Vec<TraceId>, StorageError> {
        let SummariesQuery { limit, order, .. } = self.query;
        let ids = |ranked: Vec<(u64, TraceId)>| ranked.into_iter().map(|(_, id)| id).collect();
        if self.is_exact || limit == 0 {
            return Ok(ids(search::search(query, limit, order)?));
        }
        let mut top = Top::new(limit);
        let mut candidates = Candidates::new(limit.saturating_mul(2).max(FIRST_CANDIDATES), order, None);
        let mut required: Option<RequiredTraces> = None;
        let window = TraceWindow::around(query, query.plan.range);
        let max_traces = Slice::max_traces(query);
        loop {
            // The more candidates were judged in vain, the more roots are worth finding.
            if let (Some(span), None) = (&self.required, &required) {
                let most = candidates.judged.saturating_mul(ROOTS_PER_CANDIDATE);
                let most = most.max(FIRST_ROOTS).min(max_traces);
                required = span.traces(query, window, traces_within(query), most)?;
                let traces = required.as_ref().map(|required| required.traces.clone());
                match traces {
                    Some(few) if few.len() <= limit.saturating_mul(2) => {
                        let few: Vec<TraceId> = few.iter().copied().collect();
                        top.add(self.judge(query, &few, window)?);
                        break;
                    }
                    Some(_) => candidates = Candidates::new(limit.saturating_mul(2), order, traces),
                    None => {}
                }
            }
            if candidates.wanted.limit > MAX_RANKED_CANDIDATES.min(max_traces) {
                self.judge_slices(query, candidates.wanted.among.as_ref(), &mut top)?;
                break;
            }
            if self.judge_more(query, &mut candidates, &mut top)? {
                break;
            }
        }
        Ok(ids(top.into_best()))
    }

    /// Looks for more candidates and judges them; true if no other trace can be among those that are wanted.
    fn judge_more(&self, query: &Arc<Query>, candidates: &mut Candidates, top: &mut Top) -> Result<bool, StorageError> {
        // What was found before comes first again.
        let found = search::search_for(query, &candidates.wanted)?;
        let memory = query.context.scoped();
        memory.reserve(found.len() * search::BYTES_PER_TRACE, "looking for traces")?;
        let is_over = self.judge_best(query, found.get(candidates.judged..).unwrap_or_default(), top)?;
        let are_all = found.len() < candidates.wanted.limit;
        // Those that were not found yet rank no higher than the last one.
        let are_enough = found.last().is_some_and(|(rank, _)| is_below(*rank, top));
        candidates.judged = found.len();
        candidates.wanted.limit = candidates.wanted.limit.saturating_mul(MORE_CANDIDATES);
        Ok(is_over || are_all || are_enough)
    }

    /// Judges candidates, the best first, until no other trace can be among those that are wanted: then it is true.
    fn judge_best(&self, query: &Arc<Query>, mut left: &[(u64, TraceId)], top: &mut Top) -> Result<bool, StorageError> {
        let window = TraceWindow::around(query, query.plan.range);
        let mut count = JUDGED_FIRST;
        while let Some((best, _)) = left.first() {
            if is_below(*best, top) {
                return Ok(true);
            }
            let (some, rest) = left.split_at(count.min(left.len()));
            let traces: Vec<TraceId> = some.iter().map(|(_, id)| *id).collect();
            top.add(self.judge(query, &traces, window)?);
            (left, count) = (rest, 4 * count);
        }
        Ok(false)
    }

    /// Judges all candidates that can still get into `top`, slice by slice. It does no harm that some are judged twice.
    fn judge_slices(&self, query: &Arc<Query>, among: Option<&Among>, top: &mut Top) -> Result<(), StorageError> {
        let order = self.query.order;
        let memory = query.context.scoped();
        let mut reserved_traces = 0;
        for slice in Slice::cut(query, FIRST_SLICE_TRACES)? {
            if order == Order::Newest && is_below(slice.range.end.0, top) {
                break;
            }
            let candidates = slice.candidates(query, among.cloned(), order, top.threshold())?;
            top.add(self.judge(query, &candidates.traces, slice.window(query))?);
            let more_traces = top.len().saturating_sub(reserved_traces);
            memory.reserve(more_traces * search::BYTES_PER_TRACE, "looking for traces")?;
            reserved_traces += more_traces;
        }
        Ok(())
    }

    /// Those of the candidates that are found, with their ranks.
    fn judge(
        &self,
        query: &Arc<Query>,
        traces: &[TraceId],
        window: TraceWindow,
    ) -> Result<Vec<(TraceId, u64)>, StorageError> {
        let range = query.plan.range;
        let scope = SpanScope::Window(window);
        pieces::each_trace(query, &self.judging, traces, scope, move |program, id, spans| {
            Ok(program.judge(spans, range).map(|rank| (id, rank)))
        })
    }
}
