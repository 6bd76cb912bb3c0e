//! Reads a bounded sample of whole traces. The windows of [`SpanVolume::windows`] get equal shares of it.

use crate::concurrent_reads::read_each;
use crate::reader::{AnalysisReader, count, group_by, group_number, id_filter};
use crate::span_sample::{SpanVolume, TimeWindow, TraceShare};
use crate::time_steps::NANOS_PER_MINUTE;
use crate::trace::TraceOutline;
use crate::weights::WeightKeys;
use common_model::ids::TraceId;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::derived::DerivedField;
use common_plan::query::{Column, GroupKeyValue, SpanField, SpanFilter};
use hashbrown::{HashMap, HashSet};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const MAX_SAMPLE_SPANS: f64 = 75_000.0;
/// A busy tenant has fewer periods, so that each gets as many spans from this.
const MAX_BUSY_SAMPLE_SPANS: f64 = 45_000.0;
/// Looking up a trace costs about as much as reading this many spans.
const MIN_TRACE_COST: f64 = 20.0;
const MAX_SPANS_PER_TRACE: f64 = 3_000.0;
/// Traces are chosen from a window at the end of each period that has about this many spans. Only so many of
/// them are listed.
const MAX_WINDOW_SPANS: f64 = 60_000.0;
const MAX_LISTED_SPANS: f64 = 10_000.0;
/// Spans of a trace are read up to this far outside of the time range.
const TRACE_MARGIN: Duration = Duration::from_nanos(5 * NANOS_PER_MINUTE);
/// This many traces may be heavier than the weight to which the sample is thinned. A few rarely sampled traces would
/// otherwise empty it.
const MAX_HEAVIER_TRACES: usize = 10;
/// Makes the choice among listed traces independent of downsampling, which hashes the same ids.
const HASH_SEED: u64 = 1;

/// A trace in the sample. The attribute of its spans is their peer, and all traces share their strings.
pub(super) struct SampledTrace {
    pub(super) outline: TraceOutline,
    /// Number of traces that it represents
    pub(super) weight: f64,
}

/// A trace that may be sampled.
struct ListedTrace {
    id: TraceId,
    /// Its weight from sampling by the sender and from downsampling
    stored_weight: f64,
    /// Number of traces that it represents in this sample
    weight: f64,
    /// Number of its stored spans that are known so far
    spans: f64,
}

impl ListedTrace {
    fn hash(&self) -> u64 {
        xxh3_64_with_seed(&self.id.0, HASH_SEED)
    }

    fn cost(&self) -> f64 {
        self.spans.max(MIN_TRACE_COST)
    }
}

/// The traces of a sample, before their spans are read.
pub(super) struct TraceSelection {
    /// Their spans are within this range and match this filter
    range: TimeRange,
    filter: SpanFilter,
    periods: Vec<Vec<ListedTrace>>,
}

/// Samples the traces whose spans were counted in `volume`.
pub(super) fn select_traces(reader: &AnalysisReader<'_>, volume: &SpanVolume) -> Result<TraceSelection, QueryError> {
    let range = volume.minutes.full_range();
    let mut seen = HashSet::new();
    let windows = volume.windows(super::STEP_NANOS, MAX_WINDOW_SPANS);
    let mut listed = read_each(reader, &windows, list_traces)?;
    for traces in &mut listed {
        traces.retain(|trace| seen.insert(trace.id));
    }
    thin_to_equal_weights(&mut listed);
    let is_busy = 2 * windows.iter().filter(|window| window.is_whole_period()).count() < windows.len();
    let max_spans = if is_busy {
        MAX_BUSY_SAMPLE_SPANS
    } else {
        MAX_SAMPLE_SPANS
    };
    // The first limit only bounds the query that counts all spans of the traces.
    limit_spans(&mut listed, max_spans);
    // All listed traces match this filter. It spares storage the other rows of each block.
    let shares = listed.iter().flatten().map(|trace| TraceShare::including(trace.id));
    let has_sample = windows.iter().any(is_sampled);
    let filter = shares.max().filter(|_| has_sample).unwrap_or(TraceShare::ALL).filter();
    let reader = AnalysisReader { filter, ..*reader };
    let range = range.widened(TRACE_MARGIN);
    count_all_spans(&reader, range, &mut listed)?;
    limit_spans(&mut listed, max_spans);
    Ok(TraceSelection {
        range,
        filter: reader.filter,
        periods: listed,
    })
}

/// True if the blocks of a window have far more traces than are read.
fn is_sampled(window: &TimeWindow) -> bool {
    window.spans > MAX_LISTED_SPANS || !window.is_whole_period()
}

/// Lists a share of the traces in a window, in a pseudorandom order.
fn list_traces(reader: &AnalysisReader<'_>, window: &TimeWindow) -> Result<Vec<ListedTrace>, QueryError> {
    let share = TraceShare::to_reduce(window.spans, MAX_LISTED_SPANS);
    let fraction = window.fraction * share.fraction();
    let weight_keys = WeightKeys::for_reader(reader).map(WeightKeys::per_trace);
    let mut by = vec![group_by(Column::Field(SpanField::TraceId))];
    by.extend(weight_keys.iter().flat_map(|keys| keys.keys.iter().cloned()));
    let groups = reader.aggregate(window.range, share.filter(), by, vec![count(None)])?;
    let traces = (0..groups.len()).filter_map(|group| {
        let mut key = groups.key(group);
        let GroupKeyValue::TraceId(id) = key.next()? else {
            return None;
        };
        let stored_weight = weight_keys
            .as_ref()
            .map_or(1.0, |keys| keys.read_for_trace(&mut key, &id));
        Some(ListedTrace {
            id,
            stored_weight,
            weight: stored_weight / fraction,
            spans: group_number(&groups, 0, group) / stored_weight,
        })
    });
    let mut traces: Vec<ListedTrace> = traces.collect();
    // If only some spans of a trace record a sampling rate, the heaviest entry comes first and is kept.
    traces.sort_by(|a, b| (a.hash().cmp(&b.hash())).then(b.stored_weight.total_cmp(&a.stored_weight)));
    if is_sampled(window) {
        // Only the first traces are kept. In this order they are in the fewest pages.
        traces.sort_by_key(|trace| TraceShare::including(trace.id));
    }
    Ok(traces)
}

/// Drops traces until all had the same chance of being kept. A sampler that prefers slow traces would otherwise look
/// like a slowdown.
fn thin_to_equal_weights(periods: &mut [Vec<ListedTrace>]) {
    let mut weights: Vec<f64> = periods.iter().flatten().map(|trace| trace.stored_weight).collect();
    weights.sort_by(|a, b| b.total_cmp(a));
    let target = weights.get(MAX_HEAVIER_TRACES).copied().unwrap_or(1.0);
    for traces in periods {
        traces.retain_mut(|trace| {
            let probability = (trace.stored_weight / target).min(1.0);
            trace.weight /= probability;
            // The high bits of the hash determine the order, so the low ones are used here.
            f64::from(trace.hash() as u32) <= probability * f64::from(u32::MAX)
        });
    }
}

/// Shortens the lists until they fit into `budget`. What a small period leaves of its share goes to the others.
fn limit_spans(periods: &mut [Vec<ListedTrace>], mut budget: f64) {
    let total_cost = |traces: &[ListedTrace]| traces.iter().map(ListedTrace::cost).sum::<f64>();
    periods.sort_by_cached_key(|traces| total_cost(traces) as u64);
    let period_count = periods.len();
    for (index, traces) in periods.iter_mut().enumerate() {
        traces.retain(|trace| trace.spans <= MAX_SPANS_PER_TRACE);
        let listed = traces.len();
        let mut share = budget / (period_count - index) as f64;
        traces.retain(|trace| {
            share -= trace.cost();
            share >= 0.0
        });
        let scale = listed as f64 / traces.len().max(1) as f64;
        traces.iter_mut().for_each(|trace| trace.weight *= scale);
        budget -= total_cost(traces);
    }
}

/// Replaces the number of matching spans in the window with that of the whole trace.
fn count_all_spans(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    periods: &mut [Vec<ListedTrace>],
) -> Result<(), QueryError> {
    let filter = id_filter(SpanField::TraceId, periods.iter().flatten().map(|trace| trace.id));
    let by = vec![group_by(Column::Field(SpanField::TraceId))];
    let groups = reader.aggregate(range, filter, by, vec![count(None)])?;
    let counts = (0..groups.len()).filter_map(|group| match groups.key(group).next()? {
        GroupKeyValue::TraceId(id) => Some((id, group_number(&groups, 0, group))),
        _ => None,
    });
    let counts: HashMap<TraceId, f64> = counts.collect();
    for trace in periods.iter_mut().flatten() {
        trace.spans = counts.get(&trace.id).map_or(0.0, |spans| spans / trace.stored_weight);
    }
    Ok(())
}

pub(super) fn read_outlines(
    reader: &AnalysisReader<'_>,
    selection: TraceSelection,
) -> Result<Vec<SampledTrace>, QueryError> {
    let TraceSelection { range, filter, periods } = selection;
    let reader = AnalysisReader { filter, ..*reader };
    let ids: Vec<TraceId> = periods.iter().flatten().map(|trace| trace.id).collect();
    let outlines = reader.outlines(range, &ids, vec![DerivedField::Peer.column()])?;
    let weights: HashMap<TraceId, f64> = periods.iter().flatten().map(|trace| (trace.id, trace.weight)).collect();
    let traces = outlines.into_iter().filter_map(|outline| {
        let weight = *weights.get(&outline.id)?;
        Some(SampledTrace { outline, weight })
    });
    Ok(traces.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limited_periods_keep_their_total_weight_and_small_ones_stay_whole() {
        let period = |traces: u128| {
            let trace = |number: u128| ListedTrace {
                id: TraceId(number.to_be_bytes()),
                stored_weight: 1.0,
                weight: 1.0,
                spans: 100.0,
            };
            Vec::from_iter((0..traces).map(trace))
        };
        let mut periods = [period(6_500), period(100)];
        limit_spans(&mut periods, MAX_SAMPLE_SPANS);
        let summary = periods.map(|traces| (traces.len(), traces.iter().map(|trace| trace.weight).sum::<f64>()));
        assert_eq!(summary, [(100, 100.0), (650, 6_500.0)]);
    }
}
