//! Groups the spans or calls of split slots. A trace cannot be subtracted from a group, so the crossing traces are
//! found first, and the nodes leave them out.
//!
//! A write between these two steps can make another trace cross. Its new fragment must not be evaluated alone, so the
//! nodes also leave out what the search would have listed but has not seen. That write was concurrent with the query,
//! which therefore need not include it.

use super::candidates::CandidateReader;
use super::crossing::{CrossingTraces, MAX_TRACES_PER_REQUEST, in_slots_of, listed_by_others};
use super::parts::{ListingScope, SplitParts};
use super::reads::NodeReads;
use super::{Interruption, fetched};
use crate::query::cluster::extent_reader::FanoutContext;
use common_cluster::Slot;
use common_plan::query::parts::{HiddenSpans, HiddenTraces, RestrictedQuery, TimeRanges, TraceGrouping};
use common_plan::query::{QueryPlan, QueryShape};
use std::sync::Arc;

/// Evaluates `plan`, whose shape is `grouping`, and sends its result.
pub(super) async fn evaluate(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    grouping: &TraceGrouping,
    reads: &NodeReads,
) -> Result<(), Interruption> {
    let split = SplitParts::load(fanout, reads, plan.tenant, plan.range).await?;
    let scopes = match grouping {
        TraceGrouping::Spans(_) => split.candidate_scopes(&plan.candidate_filter()),
        TraceGrouping::Calls(_) => split.call_scopes(),
    };
    let crossing = CrossingTraces::find(fanout, &split, &scopes).await?;
    let division = WorkDivision {
        plan,
        grouping,
        split,
        scopes,
        crossing,
    };

    let mut node_plans = Vec::new();
    for read in 0..reads.as_slice().len() {
        node_plans.push(Arc::new(division.node_plan(read)?));
    }
    let (result, memory) = reads.run(fanout, plan, node_plans).await?;
    // The consumer reserves the memory of the result itself.
    drop(memory);
    fanout.output.send(Ok(result), None).await?;

    if let Some(range) = division.fetched_starts().bounds() {
        let traces = CandidateReader::for_traces(fanout, plan.tenant, &division.crossing.traces, reads.extent());
        fetched::send_groups(fanout, &QueryPlan { range, ..plan.clone() }, traces).await?;
    }
    Ok(())
}

/// Divides a plan between the nodes and this process.
struct WorkDivision<'p> {
    plan: &'p QueryPlan,
    grouping: &'p TraceGrouping,
    split: SplitParts,
    scopes: Vec<ListingScope>,
    crossing: CrossingTraces,
}

impl WorkDivision<'_> {
    /// Returns the range in which this process counts the spans or calls of crossing traces, and the nodes do not.
    fn fetched_starts(&self) -> TimeRanges {
        let range = TimeRanges::from(self.plan.range);
        match self.grouping {
            TraceGrouping::Spans(_) => range,
            // Otherwise the nodes would have to search for these traces on days that they answer from rollups.
            TraceGrouping::Calls(_) => range.intersection(&self.crossing.window),
        }
    }

    /// Returns the plan for the read with this index.
    fn node_plan(&self, read: usize) -> Result<QueryPlan, Interruption> {
        let mut plan = self.plan.clone();
        let hidden = self.hidden_spans(read);
        let trace_count: usize = hidden.iter().map(|spans| spans.traces.listed().len()).sum();
        if trace_count > MAX_TRACES_PER_REQUEST {
            return Err(Interruption::TooManyTraces);
        }
        if !hidden.is_empty() {
            let grouping = self.grouping.clone();
            plan.shape = QueryShape::Restricted(RestrictedQuery { grouping, hidden });
        }
        Ok(plan)
    }

    fn hidden_spans(&self, read: usize) -> Vec<HiddenSpans> {
        let lists = &self.crossing.lists;
        let mut hidden = Vec::new();
        let mut evaluated_elsewhere = Vec::new();
        for ((part, scope), list) in self.split.parts.iter().zip(&self.scopes).zip(lists) {
            if part.read != read {
                continue;
            }
            evaluated_elsewhere.extend(in_slots_of(part, self.crossing.traces.iter()));
            if matches!(self.grouping, TraceGrouping::Calls(_)) {
                // If the missing parent of such a trace arrives here now, it would count as an unanswered call.
                evaluated_elsewhere.extend(listed_by_others(&self.split, lists, part));
            }
            if !scope.matching.is_empty() {
                let slots = (0..part.extent.slots)
                    .map(|slot| part.slots.contains(Slot(slot)))
                    .collect();
                let listed = list.traces.clone();
                hidden.push(HiddenSpans {
                    starts: scope.matching.clone(),
                    traces: HiddenTraces::Unlisted { slots, listed },
                });
            }
        }
        if !evaluated_elsewhere.is_empty() {
            evaluated_elsewhere.sort_unstable();
            evaluated_elsewhere.dedup();
            hidden.push(HiddenSpans {
                starts: self.fetched_starts(),
                traces: HiddenTraces::Listed(evaluated_elsewhere),
            });
        }
        hidden
    }
}
