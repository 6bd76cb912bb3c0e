//! Finds where a request failed or lost its time. This needs no baseline, so it names the same suspect however long an
//! incident has lasted.

use super::failure::{follow_failure, is_internal};
use crate::AnomalySymptom;
use crate::example_traces::ExampleTraces;
use crate::root_cause::may_have_timed_out;
use common_model::span::{Span, SpanKind};
use common_plan::query::derived::{self, Outcome};
use std::collections::BTreeMap;

/// The span in which the harm to one request originates.
pub(crate) struct Origin<'s> {
    pub(crate) span: &'s Span,
    /// The peer of a call that no span has answered, and otherwise the span's own service
    pub(crate) suspect: String,
    pub(crate) evidence: OriginEvidence<'s>,
}

/// What happened at an origin.
#[derive(Clone, Copy)]
pub(crate) enum OriginEvidence<'s> {
    /// This span describes the failure or the refusal
    Error(&'s Span),
    /// `is_in_call` is true if the time passed between a call and its answer
    Delay {
        nanos: f64,
        is_in_call: bool,
    },
    /// A message has waited, or was not consumed
    Backlog,
    None,
}

impl<'s> Origin<'s> {
    /// Follows a span that has the symptom.
    pub(crate) fn find(span: &'s Span, symptom: AnomalySymptom, traces: &ExampleTraces<'s>) -> Self {
        match symptom {
            AnomalySymptom::Failing | AnomalySymptom::Refused => Self::of_failure(span, traces),
            AnomalySymptom::SlowInbound => Self::of_delay(traces.parent_of(span).unwrap_or(span), traces),
            AnomalySymptom::Waiting | AnomalySymptom::Unconsumed => Self::new(span, OriginEvidence::Backlog, traces),
            _ if symptom.is_slowdown() => Self::of_delay(span, traces),
            _ => Self::new(span, OriginEvidence::None, traces),
        }
    }

    fn new(span: &'s Span, evidence: OriginEvidence<'s>, traces: &ExampleTraces<'s>) -> Self {
        let is_unanswered = span.kind == SpanKind::CLIENT && traces.callee_span(span).is_none();
        let peer = is_unanswered.then(|| derived::peer(span)).flatten();
        Self {
            span,
            suspect: peer.unwrap_or_else(|| span.service_name().into_owned()),
            evidence,
        }
    }

    fn of_failure(request: &'s Span, traces: &ExampleTraces<'s>) -> Self {
        let path = follow_failure(traces, request);
        // An internal span is a part of the request or the call around it.
        let outer = path.spans.into_iter().rfind(|span| !is_internal(span.kind));
        let last = outer.unwrap_or(request);
        let span = match answer_to(last, traces) {
            Some(callee) if may_have_timed_out(last) => Self::of_delay(callee, traces).span,
            callee => callee.unwrap_or(last),
        };
        Self::new(span, OriginEvidence::Error(path.described_by), traces)
    }

    /// Blames the suspect with the most self time. A delayed request takes more than twice its usual time, so most of its
    /// time is the delay.
    fn of_delay(request: &'s Span, traces: &ExampleTraces<'s>) -> Self {
        let mut by_suspect: BTreeMap<String, Vec<(f64, Self)>> = BTreeMap::new();
        for span in traces.blocking_descendants(request).into_iter().chain([request]) {
            // The time between a call and its answer is usually spent in the queue of the callee.
            let callee = answer_to(span, traces);
            let nanos = traces.self_time(span);
            let is_in_call = callee.is_some();
            let origin = Self::new(
                callee.unwrap_or(span),
                OriginEvidence::Delay { nanos, is_in_call },
                traces,
            );
            let delays = by_suspect.entry(origin.suspect.clone()).or_default();
            delays.push((nanos, origin));
        }
        let total = |delays: &[(f64, Self)]| delays.iter().map(|(nanos, _)| nanos).sum::<f64>();
        let slowest = by_suspect.into_values().max_by(|a, b| total(a).total_cmp(&total(b)));
        match slowest.into_iter().flatten().max_by(|a, b| a.0.total_cmp(&b.0)) {
            Some((_, origin)) => origin,
            None => Self::new(request, OriginEvidence::None, traces),
        }
    }

    pub(crate) fn error(&self) -> Option<String> {
        match self.evidence {
            OriginEvidence::Error(span) => describe_error(span),
            _ => None,
        }
    }
}

fn answer_to<'s>(span: &Span, traces: &ExampleTraces<'s>) -> Option<&'s Span> {
    (span.kind == SpanKind::CLIENT).then(|| traces.callee_span(span))?
}

/// Describes why a span failed or was refused.
pub(crate) fn describe_error(span: &Span) -> Option<String> {
    match Outcome::of(span) {
        Outcome::Failed => derived::error(span),
        Outcome::Refused => derived::status_code(span),
        Outcome::Ok => derived::exception(span),
    }
}
