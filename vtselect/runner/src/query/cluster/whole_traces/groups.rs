//! Groups the spans or calls of split slots. A trace cannot be subtracted from a group, so the crossing traces are
//! found first, and the nodes leave them out.
//!
//! A write between these two steps can make another trace cross. Its new fragment must not be evaluated alone, so the
//! nodes also leave out what the search would have listed but has not seen. That write was concurrent with the query,
//! which therefore need not include it. Where the service graph cannot leave it out, [`late_parents`] detects it.

use super::crossing::{CrossingTraces, MAX_TRACES_PER_REQUEST, TraceList, in_slots_of, listed_by_others, trace_count};
use super::fetched::{ExtentFetcher, in_slot_order};
use super::parts::{ListingScope, SplitParts};
use super::reads::NodeReads;
use super::{Interruption, calls, late_parents};
use crate::query::cluster::extent_reader::FanoutContext;
use common_model::ids::TraceId;
use common_plan::query::parts::{HiddenSpans, HiddenTraces, RestrictedQuery, TimeRanges, TraceGrouping};
use common_plan::query::{QueryPlan, QueryShape};
use std::sync::Arc;

/// Evaluates `plan`, whose shape is `grouping` or a restriction of it, and sends its result.
pub(super) async fn evaluate(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    grouping: &TraceGrouping,
    reads: &NodeReads,
) -> Result<(), Interruption> {
    let unrestricted = QueryPlan {
        shape: grouping.to_shape(),
        ..plan.clone()
    };
    let split = SplitParts::load(fanout, reads, &unrestricted, plan.range).await?;
    let is_graph = matches!(grouping, TraceGrouping::Calls(_));
    let (crossing, scopes) = if is_graph {
        let scopes = calls::scopes(&split);
        let crossing = calls::find_crossing(fanout, &split, &scopes).await?;
        (crossing, scopes)
    } else {
        let scopes = split.candidate_scopes(&plan.candidate_filter(), plan.range.into());
        let crossing = CrossingTraces::find(fanout, &split, &scopes).await?;
        (crossing, scopes)
    };
    let division = WorkDivision {
        plan,
        grouping,
        split: &split,
        scopes: &scopes,
        crossing: &crossing,
    };

    let mut node_plans = Vec::new();
    for read in 0..reads.as_slice().len() {
        node_plans.push(Arc::new(division.node_plan(read)?));
    }
    let (result, memory) = reads.run(fanout, plan, node_plans).await?;
    if is_graph && late_parents::have_arrived(fanout, plan.tenant, &split, &scopes, &crossing).await? {
        return Err(Interruption::ConcurrentWrite);
    }
    // The consumer reserves the memory of the result itself.
    drop(memory);
    fanout.output.send(Ok(result), None).await?;

    let fetcher = ExtentFetcher::new(fanout, plan.tenant, reads.extent());
    let mut traces = in_slot_order(&crossing.traces);
    remove_hidden(&mut traces, plan);
    fetcher.send_groups(plan, split.horizon, &traces).await?;
    Ok(())
}

/// Removes the traces that the plan hides throughout its time range, so that they are not fetched in vain.
fn remove_hidden(traces: &mut Vec<TraceId>, plan: &QueryPlan) {
    let QueryShape::Restricted(query) = &plan.shape else {
        return;
    };
    for hidden in &query.hidden {
        if TimeRanges::from(plan.range).without(&hidden.starts).is_empty() {
            let matcher = hidden.traces.compile();
            traces.retain(|trace| !matcher.matches(*trace));
        }
    }
}

/// Divides a plan between the nodes and this process.
struct WorkDivision<'p> {
    plan: &'p QueryPlan,
    grouping: &'p TraceGrouping,
    split: &'p SplitParts,
    scopes: &'p [ListingScope],
    crossing: &'p CrossingTraces,
}

impl WorkDivision<'_> {
    /// Returns the plan for the read with this index.
    fn node_plan(&self, read: usize) -> Result<QueryPlan, Interruption> {
        let mut plan = self.plan.clone();
        let mut hidden = self.hidden_spans(read);
        if trace_count(&hidden) > MAX_TRACES_PER_REQUEST {
            return Err(Interruption::TooManyTraces);
        }
        // The caller hides the repeated traces, and a federating node those that continue in its other members.
        hidden.extend(plan.take_hidden_spans());
        if !hidden.is_empty() {
            let grouping = self.grouping.clone();
            plan.shape = QueryShape::Restricted(RestrictedQuery { grouping, hidden });
        }
        Ok(plan)
    }

    fn hidden_spans(&self, read: usize) -> Vec<HiddenSpans> {
        let lists = &self.crossing.lists;
        let mut hidden = Vec::new();
        let mut crossing = Vec::new();
        let mut listed_elsewhere = Vec::new();
        for ((part, scope), list) in self.split.parts.iter().zip(self.scopes).zip(lists) {
            if part.read != read {
                continue;
            }
            crossing.extend(in_slots_of(part, self.crossing.traces.iter()));
            if matches!(self.grouping, TraceGrouping::Calls(_)) {
                // If the missing parent of such a trace arrives here now, it would count as an unanswered call.
                listed_elsewhere.extend(listed_by_others(self.split, lists, TraceList::all, part));
            }
            hidden.extend(list.unlisted_spans(part, scope));
        }
        listed_elsewhere.retain(|trace| !self.crossing.traces.contains(trace));
        listed_elsewhere.sort_unstable();
        listed_elsewhere.dedup();
        for (starts, traces) in [
            (self.crossing.window.clone(), listed_elsewhere),
            (self.plan.range.into(), crossing),
        ] {
            if !traces.is_empty() {
                let traces = HiddenTraces::Listed(traces);
                hidden.push(HiddenSpans { starts, traces });
            }
        }
        hidden
    }
}
