//! Finds missing parents and clock offsets in a sample of whole traces. The sample is taken in rounds, each for the
//! services that earlier rounds saw too rarely, so that a busy service does not crowd out the others.

use crate::reader::{AnalysisReader, strings_filter};
use crate::trace::AnalyzedTrace;
use crate::trace_sample::limit_total_spans;
use common_model::ids::{SpanId, TraceId};
use common_model::span::parents::ParentRef;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{Column, TraceOrder};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A parent ends after its children and waits in an exporter's batch, so newer traces may still be incomplete.
const MIN_TRACE_AGE: Duration = Duration::from_secs(120);
const MAX_TRACE_AGE: Duration = Duration::from_secs(3_600);

const MAX_ROUNDS: usize = 5;
const TRACES_PER_ROUND: usize = 200;
const SPANS_PER_ROUND: u64 = 40_000;

/// A service that appears in this many traces is left out of further rounds.
const ENOUGH_TRACES: usize = 20;

/// Synchronized clocks differ by a few milliseconds.
const MIN_OFFSET_NANOS: u64 = 10_000_000;

/// What the sampled traces show about one service.
#[derive(Clone, Debug, Default)]
pub struct SenderSample {
    pub traces: usize,
    pub spans: usize,
    /// Number of spans whose parent is not stored
    pub orphans: usize,
    pub orphan_example: Option<(TraceId, SpanId)>,
    /// One for each trace that proves an offset, in ascending order
    pub clock_offsets: Vec<ClockOffset>,
}

/// The offset of a service's clock in one trace.
#[derive(Clone, Debug)]
pub struct ClockOffset {
    /// Positive if the clock is ahead
    pub nanos: i64,
    /// The service of the root span. A trace shows only that two clocks differ, not which of them is wrong
    pub reference: Arc<str>,
    pub trace: TraceId,
}

type SenderSamples = BTreeMap<Arc<str>, SenderSample>;

/// Samples the latest complete traces of the `pending` services.
pub(super) fn sample_senders(
    reader: &AnalysisReader<'_>,
    mut pending: Vec<Arc<str>>,
    now: UnixNanos,
) -> Result<SenderSamples, QueryError> {
    let range = TimeRange::new(now.saturating_sub(MAX_TRACE_AGE), now.saturating_sub(MIN_TRACE_AGE));
    let mut samples = SenderSamples::new();
    let mut seen: BTreeSet<TraceId> = BTreeSet::new();
    let mut finished: BTreeSet<Arc<str>> = BTreeSet::new();
    for _ in 0..MAX_ROUNDS {
        if pending.is_empty() {
            break;
        }
        // The search may find the traces of earlier rounds again.
        let limit = TRACES_PER_ROUND + seen.len();
        let services = strings_filter(Column::service(), pending.clone());
        let mut hits = reader.search(range, services, TraceOrder::Newest, limit)?;
        let is_exhausted = hits.len() < limit;
        hits.retain(|hit| !seen.contains(&hit.example.trace));
        let new_traces = hits.len();
        limit_total_spans(&mut hits, SPANS_PER_ROUND);
        hits.truncate(TRACES_PER_ROUND);
        let ids: Vec<TraceId> = hits.iter().map(|hit| hit.example.trace).collect();
        if ids.is_empty() {
            break;
        }
        for outline in reader.unfiltered().outlines(TimeRange::ALL, &ids, Vec::new())? {
            add_trace(&mut samples, &AnalyzedTrace::new(outline)?, &finished);
        }
        if is_exhausted && ids.len() == new_traces {
            break;
        }
        seen.extend(ids);
        let sufficient = samples.iter().filter(|(_, sample)| sample.traces >= ENOUGH_TRACES);
        finished = sufficient.map(|(service, _)| service.clone()).collect();
        pending.retain(|service| !finished.contains(service));
    }
    for sample in samples.values_mut() {
        sample.clock_offsets.sort_by_key(|offset| offset.nanos);
    }
    Ok(samples)
}

/// Adds a trace to the samples of its services. The `finished` ones are skipped, because the trace was selected for
/// another service and would bias their shares.
fn add_trace(samples: &mut SenderSamples, trace: &AnalyzedTrace, finished: &BTreeSet<Arc<str>>) {
    let outline = &trace.outline;
    let mut counted: BTreeSet<u32> = BTreeSet::new();
    for (index, span) in outline.spans.iter().enumerate() {
        let service = outline.service(index);
        if finished.contains(service) {
            continue;
        }
        let sample = samples.entry(service.clone()).or_default();
        sample.traces += usize::from(counted.insert(span.service));
        sample.spans += 1;
        if span.parent == ParentRef::Missing {
            sample.orphans += 1;
            sample.orphan_example.get_or_insert((outline.id, span.id));
        }
    }
    for shift in &trace.clock_shifts {
        if shift.max_shift.unsigned_abs() < MIN_OFFSET_NANOS || finished.contains(&shift.service) {
            continue;
        }
        let sample = samples.entry(shift.service.clone()).or_default();
        sample.clock_offsets.push(ClockOffset {
            nanos: shift.max_shift.saturating_neg(),
            reference: outline.service(trace.root).clone(),
            trace: outline.id,
        });
    }
}
