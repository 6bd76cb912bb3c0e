//! Finds anomalies that no single span shows, by following the calls in a sample of whole traces.
//!
//! `sample` reads the traces, and `requests` divides each into the work of its services and the hops between them.
//! `latency` finds the service that is responsible for lost time, and `missing_calls` finds requests that stopped
//! making their usual calls.

mod latency;
mod measurements;
mod missing_calls;
mod requests;
mod sample;

use super::change_point::ProportionChange;
use super::details::dominant_value;
use super::detector::AnomalyCandidate;
use super::reader::AnalysisReader;
use super::span_sample::SpanVolume;
use super::time_steps::TimeSteps;
use super::{AnomalyFinding, AnomalySymptom};
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;
use requests::{SampledSpan, TraceCalls};

/// Shorter than the steps of operations, so that a change shows in several steps after one minute.
const STEP_NANOS: u64 = 20_000_000_000;
/// The affected fraction must rise by this much, and by this odds ratio. The sample is too small for rare symptoms,
/// which the time series of operations show.
const MIN_ADDED_FRACTION: f64 = 0.15;
const MIN_ODDS_RATIO: f64 = 3.0;
/// The affected spans must come from this many traces and be spread over this time, which rules out a single pause. A
/// change that has ended must have lasted longer.
const MIN_AFFECTED_TRACES: usize = 3;
const MIN_ONGOING_NANOS: u64 = 30_000_000_000;
const MIN_ENDED_NANOS: u64 = 120_000_000_000;

/// Returns the anomalies in a selection of the traces whose spans were counted in `volume`. Each has up to `max_examples`
/// examples.
pub(super) fn find_call_graph_anomalies(
    reader: &AnalysisReader<'_>,
    volume: &SpanVolume,
    max_examples: usize,
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    let selection = sample::select_traces(reader, volume)?;
    let traces = sample::read_outlines(reader, selection)?;
    let mut calls = Vec::with_capacity(traces.len());
    for trace in &traces {
        maybe_yield()?;
        calls.push(TraceCalls::new(trace));
    }
    let steps = TimeSteps::new(volume.minutes.full_range(), STEP_NANOS);
    let mut found = latency::find_slow_services(&calls, steps)?;
    found.extend(missing_calls::find_missing_calls(&calls, steps)?);
    for candidate in &mut found {
        candidate.examples.truncate(max_examples);
    }
    Ok(found)
}

fn is_large(change: &ProportionChange) -> bool {
    change.added_fraction() >= MIN_ADDED_FRACTION && change.during.odds() >= MIN_ODDS_RATIO * change.baseline.odds()
}

/// The affected spans of a change, oldest first. All belong to one service.
struct AffectedSpans<'t>(Vec<SampledSpan<'t>>);

impl AffectedSpans<'_> {
    fn trace_count(&self) -> usize {
        let traces: hashbrown::HashSet<_> = self.0.iter().map(|span| span.trace.outline.id).collect();
        traces.len()
    }

    /// True if the spans are more than one pause.
    fn is_lasting(&self, change: &ProportionChange) -> bool {
        // The outermost tenths may be ordinary outliers before and after a pause.
        let margin = self.0.len() / 10;
        let (Some(first), Some(last)) = (self.0.get(margin), self.0.iter().nth_back(margin)) else {
            return false;
        };
        let min_nanos = if change.has_ended {
            MIN_ENDED_NANOS
        } else {
            MIN_ONGOING_NANOS
        };
        last.start().0.saturating_sub(first.start().0) >= min_nanos && self.trace_count() >= MIN_AFFECTED_TRACES
    }

    /// Returns a candidate without values, for the operation of most spans or else for their service.
    fn to_candidate(
        &self,
        symptom: AnomalySymptom,
        change: &ProportionChange,
        steps: TimeSteps,
    ) -> Option<AnomalyCandidate> {
        let dominant = dominant_value(&self.0, |span| Some(span.operation()));
        let operation = dominant.unwrap_or(self.0.last()?.operation().without_name());
        let matching = self.0.iter().rev().filter(|span| span.kind() == operation.kind);
        let examples: Vec<_> = matching
            .filter(|span| operation.name.as_ref().is_none_or(|name| name == span.name()))
            .map(|span| span.example())
            .collect();
        let finding = AnomalyFinding {
            example: examples.first().copied(),
            ..AnomalyFinding::new(operation, symptom, change, steps)
        };
        Some(AnomalyCandidate {
            affects_requests: true,
            examples,
            ..AnomalyCandidate::new(finding, change.clone(), steps)
        })
    }
}
