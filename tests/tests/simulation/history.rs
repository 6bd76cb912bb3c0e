//! The history of the events that clients observed, and the invariants that it must satisfy.

use common_cluster::NodeId;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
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
    /// Hash of all events and their times.
    pub trace_hash: u64,
}

#[derive(Default)]
struct HistoryState {
    sent: BTreeSet<SpanIdentity>,
    /// Spans of requests that were retried under a different placement.
    may_be_duplicated: BTreeSet<SpanIdentity>,
    acknowledged: BTreeSet<SpanIdentity>,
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
    }
}

/// The history of a run. It is shared by all hosts and lives outside simulated time.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<HistoryState>>);

impl History {
    pub fn sent(&self, spans: &[SpanIdentity]) {
        let mut state = self.0.lock();
        state.record_event(("sent", spans));
        state.sent.extend(spans);
    }

    /// Records that a request is retried under a different placement. Nodes that are owners only under
    /// the new placement do not know what was stored under the old one, so these spans may be counted twice until the
    /// replicas are verified. No other spans may be.
    pub fn resent_under_new_placement(&self, spans: &[SpanIdentity]) {
        self.0.lock().may_be_duplicated.extend(spans);
    }

    /// From now on, no result may have any span twice.
    pub fn forbid_duplicates(&self) {
        self.0.lock().may_be_duplicated.clear();
    }

    pub fn record_corruption(&self) {
        self.0.lock().stats.corrupt_blocks += 1;
    }

    pub fn acknowledged(&self, spans: &[SpanIdentity]) {
        let mut state = self.0.lock();
        state.record_event(("acknowledged", spans));
        state.acknowledged.extend(spans);
        state.stats.acknowledged += spans.len() as u64;
    }

    pub fn write_failed(&self) {
        let mut state = self.0.lock();
        state.record_event("failed");
        state.stats.failed += 1;
    }

    /// Returns the spans that a query starting now must return, unless its result is marked as partial.
    pub fn required_spans(&self) -> BTreeSet<SpanIdentity> {
        self.0.lock().acknowledged.clone()
    }

    /// Checks a query result against the spans that were `required` when the query started.
    pub fn check_result(&self, host: &str, required: &BTreeSet<SpanIdentity>, found: &[Span], partial: bool) {
        let mut occurrences: BTreeMap<SpanIdentity, usize> = BTreeMap::new();
        for span in found {
            *occurrences.entry((span.trace_id, span.span_id)).or_default() += 1;
        }
        let mut state = self.0.lock();
        state.record_event(("answered", host, found.len(), partial));
        let may_be_duplicate = |span: &SpanIdentity| state.may_be_duplicated.contains(span);
        let duplicates = occurrences
            .iter()
            .filter(|(span, occurrences)| **occurrences > 1 && !may_be_duplicate(span))
            .count();
        let unknown = occurrences.keys().filter(|span| !state.sent.contains(span)).count();
        let missing = required.iter().filter(|span| !occurrences.contains_key(span)).count();
        if duplicates > 0 {
            state.violations.push(format!(
                "{host} counted {duplicates} of {} spans twice",
                occurrences.len()
            ));
        }
        if unknown > 0 {
            state
                .violations
                .push(format!("{host} found {unknown} spans that were never sent"));
        }
        if missing > 0 && !partial {
            state.violations.push(format!(
                "{host} missed {missing} of {} acknowledged spans in a response that is not marked as partial",
                required.len()
            ));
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
