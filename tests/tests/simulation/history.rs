//! The history of the events that clients observed, and the invariants that it must satisfy.

use super::spans::{other_end_of_call, span_number};
use common_cluster::NodeId;
use common_model::ids::{SpanId, TraceId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

pub type SpanIdentity = (TraceId, SpanId);

/// Statistics of a run.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RunStats {
    pub acknowledged: u64,
    /// Writes that failed and were retried.
    pub failed: u64,
    pub complete: u64,
    pub partial: u64,
    pub unavailable: u64,
    pub terms: u64,
    pub corrupt_blocks: u64,
    pub erasures: u64,
    /// Searches of erasures that have reached all replicas.
    pub erasure_searches: u64,
    /// Hash of all events and their times.
    pub trace_hash: u64,
}

/// The number of events that precede a moment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct EventCount(u64);

/// A query whose result is to be checked.
#[derive(Clone, Copy)]
pub struct CheckedQuery<'q> {
    pub name: &'q str,
    pub started: EventCount,
    /// True if the result has a span only together with the other end of its call.
    pub returns_calls: bool,
}

/// What has happened to a span.
#[derive(Clone, Default)]
struct SpanHistory {
    /// `None` until the span is sent.
    trace: Option<TraceId>,
    /// Its request was retried under a different placement.
    may_be_duplicated: bool,
    acknowledged: Option<EventCount>,
    /// An erasure request covers it, whether or not that was committed.
    may_be_erased: bool,
    erased: Option<EventCount>,
}

#[derive(Default)]
struct HistoryState {
    /// Indexed by span number. With sets of ids, the checks would take a third of a run.
    spans: Vec<SpanHistory>,
    events: EventCount,
    leaders: BTreeMap<u64, NodeId>,
    violations: Vec<String>,
    stats: RunStats,
}

impl HistoryState {
    fn record_event(&mut self, event: impl Hash + Debug) {
        let mut hasher = DefaultHasher::new();
        let time = turmoil::sim_elapsed().unwrap_or_default();
        if std::env::var_os("VT_SIM_EVENTS").is_some() {
            println!("{time:?} {event:?}");
        }
        (self.stats.trace_hash, time, event).hash(&mut hasher);
        self.stats.trace_hash = hasher.finish();
        self.events.0 += 1;
    }

    fn update(&mut self, spans: &[SpanIdentity], change: impl Fn(&mut SpanHistory, TraceId)) {
        for (trace, span) in spans {
            let number = span_number(*span);
            self.spans
                .resize(self.spans.len().max(number + 1), SpanHistory::default());
            change(&mut self.spans[number], *trace);
        }
    }

    /// True if the result must have the span with this number, unless it is marked as partial.
    fn is_required(&self, query: CheckedQuery<'_>, number: usize) -> bool {
        let was_acknowledged = |number: usize| {
            let acknowledged = self.spans.get(number).and_then(|span| span.acknowledged);
            acknowledged.is_some_and(|time| time <= query.started)
        };
        was_acknowledged(number)
            && !self.spans[number].may_be_erased
            && (!query.returns_calls || was_acknowledged(other_end_of_call(number)))
    }
}

/// The history of a run. It is shared by all hosts and lives outside simulated time.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<HistoryState>>);

impl History {
    pub fn sent(&self, spans: &[SpanIdentity]) {
        let mut state = self.0.lock();
        state.record_event(("sent", spans));
        state.update(spans, |span, trace| span.trace = Some(trace));
    }

    /// Records that a request is retried under a different placement. Nodes that are owners only under
    /// the new placement do not know what was stored under the old one, so these spans may be counted twice until the
    /// replicas are verified. No other spans may be.
    pub fn resent_under_new_placement(&self, spans: &[SpanIdentity]) {
        self.0.lock().update(spans, |span, _| span.may_be_duplicated = true);
    }

    /// From now on, no result may have any span twice.
    pub fn forbid_duplicates(&self) {
        for span in &mut self.0.lock().spans {
            span.may_be_duplicated = false;
        }
    }

    pub fn record_corruption(&self) {
        self.0.lock().stats.corrupt_blocks += 1;
    }

    pub fn acknowledged(&self, spans: &[SpanIdentity]) {
        let mut state = self.0.lock();
        state.record_event(("acknowledged", spans));
        let now = state.events;
        state.update(spans, |span, _| span.acknowledged = span.acknowledged.or(Some(now)));
        state.stats.acknowledged += spans.len() as u64;
    }

    pub fn write_failed(&self) {
        let mut state = self.0.lock();
        state.record_event("failed");
        state.stats.failed += 1;
    }

    pub fn record_erasure_search(&self) {
        self.0.lock().stats.erasure_searches += 1;
    }

    pub fn erasure_submitted(&self, spans: &[SpanIdentity]) {
        self.0.lock().update(spans, |span, _| span.may_be_erased = true);
    }

    pub fn erasure_finished(&self, spans: &[SpanIdentity]) {
        let mut state = self.0.lock();
        state.record_event(("erased", spans));
        let now = state.events;
        state.update(spans, |span, _| span.erased = span.erased.or(Some(now)));
        state.stats.erasures += 1;
    }

    pub fn now(&self) -> EventCount {
        self.0.lock().events
    }

    pub fn first_acknowledged_trace(&self) -> Option<TraceId> {
        let state = self.0.lock();
        state.spans.iter().find(|span| span.acknowledged.is_some())?.trace
    }

    /// Checks the spans of a result against the events before the query started.
    pub fn check_result(&self, query: CheckedQuery<'_>, found: &[SpanIdentity], partial: bool) {
        let name = query.name;
        let state = &mut *self.0.lock();
        state.record_event(("answered", name, found.len(), partial));
        let mut occurrences = vec![0; state.spans.len()];
        let mut unknown = 0;
        for (trace, span) in found {
            let number = span_number(*span);
            match state.spans.get(number) {
                Some(span) if span.trace == Some(*trace) => occurrences[number] += 1,
                _ => unknown += 1,
            }
        }
        let mut duplicates = 0;
        let mut missing = 0;
        let mut erased = 0;
        for (number, (span, count)) in state.spans.iter().zip(occurrences).enumerate() {
            duplicates += usize::from(count > 1 && !span.may_be_duplicated);
            if !partial {
                missing += usize::from(count == 0 && state.is_required(query, number));
                erased += usize::from(count > 0 && span.erased.is_some_and(|time| time <= query.started));
            }
        }
        for (count, problem) in [
            (duplicates, "are counted twice"),
            (unknown, "were never sent"),
            (missing, "were acknowledged, but are missing"),
            (erased, "were erased, but have returned"),
        ] {
            if count > 0 {
                let total = found.len();
                let violation = format!("{name} got a result with {total} spans, and {count} spans {problem}");
                state.violations.push(violation);
            }
        }
        if partial {
            state.stats.partial += 1
        } else {
            state.stats.complete += 1
        }
    }

    pub fn query_unavailable(&self) {
        let mut state = self.0.lock();
        state.record_event("refused");
        state.stats.unavailable += 1;
    }

    pub fn record_leader(&self, term: u64, node: NodeId) {
        let mut state = self.0.lock();
        if !state.leaders.contains_key(&term) {
            state.record_event(("leads", term, node));
        }
        let first = *state.leaders.entry(term).or_insert(node);
        state.stats.terms = state.leaders.len() as u64;
        if first != node {
            state
                .violations
                .push(format!("{first} and {node} are both leaders in term {term}"));
        }
    }

    pub fn record_violation(&self, description: String) {
        self.0.lock().violations.push(description);
    }

    pub fn stats(&self) -> RunStats {
        self.0.lock().stats
    }

    /// Returns the first invariant violation, if any.
    pub fn first_violation(&self) -> Option<String> {
        self.0.lock().violations.first().cloned()
    }
}
