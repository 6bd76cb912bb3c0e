//! Where time goes: the critical paths of some traces, added up by operation, beside those of usual ones.

use super::alike::{alike, keep_small};
use super::reader::{Found, Reader};
use super::steps::{MINUTE, before};
use super::trace::Explained;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Filter, Order};
use common::schedule::give_way;
use common::time::TimeRange;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Traces of each side, and their spans.
const TRACES: usize = 100;
const SPANS: u64 = 200_000;
const TOLD: usize = 50;
/// Usual traces are of at least so much time before the range.
const BEFORE: u64 = 60 * MINUTE;

/// Reads traces.
type Explain<'a> = dyn Fn(&[TraceId]) -> Result<Vec<Explained>, QueryError> + 'a;

/// Which traces are looked at: the first ones with a span that `selection` holds for.
pub struct TimeQuery<'a> {
    pub range: TimeRange,
    pub selection: Filter,
    pub order: Order,
    pub explain: &'a Explain<'a>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct TimeGoes {
    /// Those that were read, and those that were too large for it
    pub traces: usize,
    pub too_large: usize,
    /// Traces of the same operations that they are compared with
    pub usual_traces: usize,
    /// These are of the time before the range. If there were none, they are those of the range that are not selected
    pub is_usual_before: bool,
    /// Nanoseconds of a trace, on average
    pub time: f64,
    /// What takes most more than usual first
    pub operations: Vec<Spent>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Spent {
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub now: PerTrace,
    pub usual: PerTrace,
}

/// Averages over traces, also over those without the operation.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct PerTrace {
    /// Nanoseconds on the critical path, without those of its children
    pub time: f64,
    pub calls: f64,
    /// The part of the traces that have it
    pub traces: f64,
}

type ByOperation = BTreeMap<(Arc<str>, Arc<str>), PerTrace>;

/// # Errors
/// Those of storage.
pub fn time_goes(reader: &Reader<'_>, query: &TimeQuery<'_>) -> Result<TimeGoes, QueryError> {
    let mut found = reader.search(query.range, query.selection.clone(), query.order, TRACES)?;
    let listed = found.len();
    keep_small(&mut found, SPANS);
    // Without the filter: it may ask for just what is unusual, such as a new version.
    let all = reader.of_all();
    let unselected = match &query.selection {
        Filter::All => Filter::All,
        selection => !selection.clone(),
    };
    let mut usual = alike(&all, &found, before(query.range, BEFORE), &unselected, TRACES)?;
    let is_usual_before = !usual.is_empty();
    if usual.is_empty() {
        let others = !reader.filter.clone().and(query.selection.clone());
        usual = alike(&all, &found, query.range, &others, TRACES)?;
    }
    keep_small(&mut usual, SPANS);
    let (now, usually) = (query.add_up(&found)?, query.add_up(&usual)?);
    let time = now.values().map(|spent| spent.time).sum();
    let waited_for = now.into_iter().filter(|(_, now)| now.time > 0.0);
    let operations = waited_for.map(|(operation, now)| Spent {
        now,
        usual: usually.get(&operation).copied().unwrap_or_default(),
        service: operation.0,
        name: operation.1,
    });
    let mut operations: Vec<Spent> = operations.collect();
    operations.sort_by(|a, b| (b.now.time - b.usual.time).total_cmp(&(a.now.time - a.usual.time)));
    operations.truncate(TOLD);
    Ok(TimeGoes {
        traces: found.len(),
        too_large: listed - found.len(),
        usual_traces: usual.len(),
        is_usual_before,
        time,
        operations,
    })
}

impl TimeQuery<'_> {
    fn add_up(&self, found: &[Found]) -> Result<ByOperation, QueryError> {
        let ids: Vec<TraceId> = found.iter().map(|found| found.example.trace).collect();
        let traces = (self.explain)(&ids)?;
        let (mut spent, each) = (ByOperation::new(), 1.0 / traces.len().max(1) as f64);
        for trace in traces {
            let mut seen = BTreeSet::new();
            for (place, (span, time)) in trace.outline.spans.iter().zip(&trace.path.time).enumerate() {
                give_way()?;
                let operation = (trace.outline.service(place).clone(), trace.outline.name(place).clone());
                let sum = spent.entry(operation).or_default();
                sum.time += *time as f64 * each;
                sum.calls += each;
                sum.traces += if seen.insert(span.operation()) { each } else { 0.0 };
            }
        }
        Ok(spent)
    }
}
