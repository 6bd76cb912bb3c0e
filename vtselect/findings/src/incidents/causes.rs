//! Inspects the traces of some requests: whether users wait for them, and which suspects their origins have.

use super::inner_failures::{OperationSample, defeats_requests};
use super::requests::{is_entry, is_idle_stream, is_served};
use super::{HOUR, MINUTE};
use crate::anomalies::{MAX_LOADED_SPANS, MAX_SPANS_PER_TRACE};
use crate::blame::{Clue, ClueKind, Origin, PlaceSample, find_clues};
use crate::details::find_earlier_callee;
use crate::environment::namespace_of;
use crate::example_traces::ExampleTraces;
use crate::reader::{AnalysisReader, ExampleSpan, TraceSearchHit, failed};
use crate::{AnomalySymptom, SpanOperation};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{SpanFilter, TraceOrder, derived};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

const INSPECTED_TRACES: usize = 20;
/// Besides the most frequent cause, those with this share of the requests are described.
const MIN_CAUSE_SHARE: f64 = 0.2;

/// Where harm originates.
#[derive(Clone, Default, Debug)]
pub(super) struct Cause {
    /// A service, or a peer without spans
    pub(super) suspect: Arc<str>,
    /// The service that recorded the span in which the harm originates
    pub(super) observer: Arc<str>,
    pub(super) namespace: Arc<str>,
    pub(super) error: Option<String>,
    pub(super) example: Option<ExampleSpan>,
    pub(super) clues: Vec<Clue>,
    /// The share of the inspected requests that have this cause
    pub(super) share: f64,
}

/// What some requests of one operation have in common.
pub(super) struct Inspection {
    /// The most frequent one
    pub(super) cause: Cause,
    pub(super) other_causes: Vec<Cause>,
    /// True if users wait for these, and no other request can make up for them
    pub(super) is_entry: bool,
    /// True if all are in one or two traces, as when a single message is retried
    pub(super) is_isolated: bool,
    pub(super) requests_per_trace: f64,
}

/// The requests to inspect.
pub(super) struct InspectedRequests<'a> {
    pub(super) operation: &'a SpanOperation,
    pub(super) condition: SpanFilter,
    pub(super) range: TimeRange,
    pub(super) symptom: AnomalySymptom,
    /// The onset of the symptom
    pub(super) since: UnixNanos,
}

/// The newest traces with a matching span.
struct LoadedTraces {
    found: Vec<TraceSearchHit>,
    spans: Vec<Span>,
    is_isolated: bool,
}

impl Cause {
    /// True if both have a typical error, and these differ.
    pub(super) fn has_other_error_than(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|cause| {
            let mut kinds = cause.clues.iter().map(|clue| &clue.kind);
            kinds.find(|kind| matches!(kind, ClueKind::Error { .. }))
        });
        own.zip(other).is_some_and(|(own, other)| !own.is_like(other))
    }
}

impl InspectedRequests<'_> {
    /// Without a readable trace, the operation counts as an entry and as its own cause, so that no incident is missed.
    pub(super) fn inspect(&self, reader: &AnalysisReader<'_>) -> Result<Inspection, QueryError> {
        let loaded = LoadedTraces::read(reader, self.operation, self.condition.clone(), self.range)?;
        let traces = ExampleTraces::new(&loaded.spans);
        let requests = loaded.matching(self.operation);
        let origins = Vec::from_iter(requests.iter().map(|span| Origin::find(span, self.symptom, &traces)));
        let mut causes = self.find_causes(reader, &origins)?.into_iter();
        let cause = causes.next().unwrap_or_else(|| Cause {
            suspect: self.operation.service.clone(),
            observer: self.operation.service.clone(),
            ..Cause::default()
        });
        let is_delay = self.symptom == AnomalySymptom::Slower;
        let entries = requests
            .iter()
            .filter(|request| is_entry(request, &traces) && !(is_delay && is_idle_stream(request, &traces)));
        let all_requests = (loaded.spans.iter()).filter(|span| is_served(span) || span.parent_span_id.is_none());
        Ok(Inspection {
            cause,
            other_causes: causes.collect(),
            is_entry: 2 * entries.count() >= requests.len(),
            is_isolated: loaded.is_isolated,
            requests_per_trace: (all_requests.count() as f64 / loaded.found.len().max(1) as f64).max(1.0),
        })
    }

    /// True if these failed internal spans defeat requests that report success.
    pub(super) fn defeats_requests(&self, reader: &AnalysisReader<'_>) -> Result<bool, QueryError> {
        let failures = LoadedTraces::read(reader, self.operation, self.condition.clone(), self.range)?;
        let earlier = TimeRange::new(self.since.saturating_sub(HOUR), self.since.saturating_sub(MINUTE));
        let successes = LoadedTraces::read(reader, self.operation, !failed(), earlier)?;
        Ok(defeats_requests(
            &OperationSample {
                spans: &failures.matching(self.operation),
                traces: &ExampleTraces::new(&failures.spans),
            },
            &OperationSample {
                spans: &successes.matching(self.operation),
                traces: &ExampleTraces::new(&successes.spans),
            },
        ))
    }

    /// Returns the most frequent cause first.
    fn find_causes(&self, reader: &AnalysisReader<'_>, origins: &[Origin<'_>]) -> Result<Vec<Cause>, QueryError> {
        let places = match self.symptom {
            // These requests are healthy ones from before the onset.
            AnomalySymptom::NoSpans | AnomalySymptom::Unreported => PlaceSample::default(),
            _ => PlaceSample::read(reader, self.range)?,
        };
        let mut by_suspect: BTreeMap<&str, Vec<&Origin<'_>>> = BTreeMap::new();
        for origin in origins {
            by_suspect.entry(&origin.suspect).or_default().push(origin);
        }
        let mut groups = Vec::from_iter(by_suspect);
        groups.sort_by_key(|(_, group)| Reverse(group.len()));
        let clues = Vec::from_iter(
            groups
                .iter()
                .map(|(suspect, group)| find_clues(suspect, group, &places)),
        );

        let mut causes = Vec::new();
        for ((_, group), own_clues) in groups.iter().zip(&clues) {
            let share = group.len() as f64 / origins.len() as f64;
            if share < MIN_CAUSE_SHARE && !causes.is_empty() {
                break;
            }
            let mut cause = self.describe(reader, group[0])?;
            cause.share = share;
            cause.clues = Vec::from_iter(own_clues.iter().map(|clue| {
                // A suspect can be too rare for a cause of its own, and still show that a clue is shared.
                let alike = clues.iter().flatten().filter(|other| other.kind.is_like(&clue.kind));
                let mut witnesses = Vec::from_iter(alike.flat_map(|other| other.witnesses.iter().cloned()));
                for (suspect, _) in witnesses.iter_mut().filter(|(name, _)| **name == *group[0].suspect) {
                    *suspect = cause.suspect.clone();
                }
                Clue {
                    kind: clue.kind.clone(),
                    witnesses: witnesses.into_iter().collect(),
                }
            }));
            causes.push(cause);
        }
        Ok(causes)
    }

    fn describe(&self, reader: &AnalysisReader<'_>, origin: &Origin<'_>) -> Result<Cause, QueryError> {
        let span = origin.span;
        let mut cause = Cause {
            suspect: origin.suspect.as_str().into(),
            observer: span.service_name().into(),
            namespace: namespace_of(span),
            error: origin.error(),
            example: Some(ExampleSpan {
                trace: span.trace_id,
                span: span.span_id,
                start: span.start,
            }),
            ..Cause::default()
        };
        if cause.suspect != cause.observer && derived::statement(span).is_none() {
            // The onset of an old incident is known only to the hour.
            let earlier = TimeRange::new(self.since.saturating_sub(HOUR), self.since);
            let call = SpanOperation::from_span(span);
            if let Some(callee) = find_earlier_callee(reader, &call, &cause.suspect, earlier)? {
                cause.suspect = callee.service_name().into();
                cause.namespace = namespace_of(&callee);
            }
        }
        Ok(cause)
    }
}

impl LoadedTraces {
    fn read(
        reader: &AnalysisReader<'_>,
        operation: &SpanOperation,
        condition: SpanFilter,
        range: TimeRange,
    ) -> Result<Self, QueryError> {
        let filter = operation.filter().and(condition);
        let mut found = reader.search(range, filter, TraceOrder::Newest, INSPECTED_TRACES)?;
        let is_isolated = matches!(found.len(), 1 | 2);
        found.retain(|found| found.span_count <= MAX_SPANS_PER_TRACE);
        let ids = found.iter().map(|found| found.example.trace);
        Ok(Self {
            spans: reader.whole_traces(ids, MAX_LOADED_SPANS)?,
            found,
            is_isolated,
        })
    }

    /// Returns the span that was found in each trace, the newest first.
    fn matching(&self, operation: &SpanOperation) -> Vec<&Span> {
        let find = |found: &TraceSearchHit| {
            let ids = (found.example.trace, found.example.span);
            let mut spans = self.spans.iter();
            spans.find(|span| (span.trace_id, span.span_id) == ids && operation.matches(span))
        };
        self.found.iter().filter_map(find).collect()
    }
}
