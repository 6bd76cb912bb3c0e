//! Kinds of errors: failed spans by operation, exception and message, with a real example of each, and which of them are new.

use super::Operation;
use super::change::Share;
use super::reader::{Example, Reader, between, count, failed, function, key, moment, number, one_of};
use super::steps::{MINUTE, Steps, before};
use common::contract::QueryError;
use common::query::{Column, EventField, Filter, FunctionKind, Groups, KeyValue, Order, SpanField};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const TOLD: usize = 100;
/// A kind is new if it was not seen for at least so long before the range.
const UNSEEN: u64 = 60 * MINUTE;
/// And if, as often as it comes now, so many would have come before.
const MISSED: f64 = 7.0;
/// The latest traces with failures, whose roots are looked at.
const TRACES: usize = 200;

/// The failures in a range.
#[derive(Clone, PartialEq, Debug)]
pub struct Errors {
    /// New ones first, then the most frequent
    pub kinds: Vec<ErrorKind>,
    /// How many kinds and failed spans there are, told or not
    pub all_kinds: usize,
    pub spans: u64,
    /// Of the latest traces with a failure and a root, those whose root has not failed
    pub succeeded: Share,
}

/// Failures that differ in numbers at most.
#[derive(Clone, PartialEq, Debug)]
pub struct ErrorKind {
    pub operation: Operation,
    /// The type of the exception in the span's first event
    pub exception: String,
    /// That of the latest, as it was sent
    pub message: String,
    /// Others have other numbers in it
    pub varies: bool,
    pub spans: u64,
    pub first: UnixNanos,
    pub last: UnixNanos,
    /// It began with `first`, although the operation had spans before
    pub is_new: bool,
    /// Spans by step, from that of the range's start
    pub steps: Vec<u64>,
    /// The latest
    pub example: Option<Example>,
}

/// What is asked about errors.
pub struct ErrorsQuery {
    pub range: TimeRange,
    /// The length of steps in nanoseconds; they begin at its multiples
    pub step: u64,
    /// Makes equal texts of messages that are of one kind
    pub pattern: fn(&str) -> String,
}

type Kinds = BTreeMap<(Operation, String, String), ErrorKind>;

/// # Errors
/// Those of storage.
pub fn errors(reader: &Reader<'_>, query: &ErrorsQuery) -> Result<Errors, QueryError> {
    let mut kinds = query.kinds(reader, Steps::new(query.range, query.step))?;
    if !kinds.is_empty() {
        query.mark_new(reader, &mut kinds)?;
    }
    let mut kinds: Vec<ErrorKind> = kinds.into_values().collect();
    // Of equally many, those with an exception are nearer to the cause.
    kinds.sort_by_key(|kind| (!kind.is_new, Reverse(kind.spans), kind.exception.is_empty()));
    let (all_kinds, spans) = (kinds.len(), kinds.iter().map(|kind| kind.spans).sum());
    kinds.truncate(TOLD);
    find_examples(reader, query.range, &mut kinds)?;
    Ok(Errors {
        kinds,
        all_kinds,
        spans,
        succeeded: succeeded(reader, query.range)?,
    })
}

impl ErrorsQuery {
    fn kinds(&self, reader: &Reader<'_>, steps: Steps) -> Result<Kinds, QueryError> {
        let groups = failures(reader, self.range, steps)?;
        let mut kinds = Kinds::new();
        for group in 0..groups.len() {
            give_way()?;
            let (operation, exception, message, step) = read(&groups, group, steps);
            let (Some(first), Some(last)) = (moment(&groups, 1, group), moment(&groups, 2, group)) else {
                continue;
            };
            let of = (operation.clone(), exception.clone(), (self.pattern)(&message));
            let kind = kinds.entry(of).or_insert_with(|| ErrorKind {
                operation,
                exception,
                message: message.clone(),
                varies: false,
                spans: 0,
                first,
                last,
                is_new: false,
                steps: vec![0; steps.count()],
                example: None,
            });
            let spans = number(&groups, 0, group) as u64;
            kind.spans += spans;
            kind.varies |= kind.message != message;
            kind.first = kind.first.min(first);
            if last > kind.last {
                (kind.last, kind.message) = (last, message);
            }
            if let Some(step) = kind.steps.get_mut(step) {
                *step += spans;
            }
        }
        Ok(kinds)
    }

    fn mark_new(&self, reader: &Reader<'_>, kinds: &mut Kinds) -> Result<(), QueryError> {
        let earlier = before(self.range, UNSEEN);
        let at_once = Steps::new(earlier, earlier.end.0);
        let groups = failures(reader, earlier, at_once)?;
        let both = TimeRange::new(earlier.start, self.range.end);
        let first = vec![function(FunctionKind::Min, SpanField::Start)];
        let began = reader.aggregate(both, Filter::All, Operation::keys(), first)?;
        let began: BTreeMap<Operation, Option<UnixNanos>> = (0..began.len())
            .map(|group| (Operation::of_key(&mut began.key(group)), moment(&began, 0, group)))
            .collect();
        let weight = reader.mean_weight(self.range, failed())?;
        for kind in kinds.values_mut() {
            let began = began.get(&kind.operation).copied().flatten().unwrap_or(kind.first);
            let without = kind.first.0.saturating_sub(began.0) as f64;
            let with = self.range.end.0.saturating_sub(kind.first.0).max(MINUTE) as f64;
            let seen = kind.spans as f64 / weight;
            kind.is_new = seen > 2.0 && (seen - 1.0) * (1.0 + without / with).ln() >= MISSED;
        }
        for group in 0..groups.len() {
            give_way()?;
            let (operation, exception, message, _) = read(&groups, group, at_once);
            if let Some(kind) = kinds.get_mut(&(operation, exception, (self.pattern)(&message))) {
                kind.is_new = false;
            }
        }
        Ok(())
    }
}

fn failures(reader: &Reader<'_>, range: TimeRange, steps: Steps) -> Result<Groups, QueryError> {
    let exception = Column::Event {
        field: EventField::Attr("exception.type".into()),
        index: Some(0),
    };
    let mut by = Operation::keys();
    by.extend([
        key(exception),
        key(Column::Field(SpanField::StatusMessage)),
        steps.key(),
    ]);
    let [first, last] = [FunctionKind::Min, FunctionKind::Max].map(|end| function(end, SpanField::Start));
    reader.aggregate(range, failed(), by, vec![count(None), first, last])
}

/// Operation, exception, message and step of a group of [`failures`].
fn read(groups: &Groups, group: usize, steps: Steps) -> (Operation, String, String, usize) {
    let mut key = groups.key(group);
    let operation = Operation::of_key(&mut key);
    let [exception, message] = [(); 2].map(|()| key.next().map(KeyValue::text).unwrap_or_default().into_owned());
    (operation, exception, message, steps.of_key(key.next()))
}

fn find_examples(reader: &Reader<'_>, range: TimeRange, kinds: &mut [ErrorKind]) -> Result<(), QueryError> {
    let latest = |kind: &ErrorKind| between(SpanField::Start, kind.last.0, kind.last.0).and(kind.operation.filter());
    let filter = failed().and(Filter::any(kinds.iter().map(latest).collect()));
    let spans = reader.spans(range, filter, 100 * TOLD)?;
    for kind in kinds {
        let mut same = spans
            .iter()
            .filter(|span| span.start == kind.last && kind.operation.has(span));
        kind.example = same
            .find(|span| *span.status_message == kind.message)
            .map(|span| Example {
                trace: span.trace_id,
                span: span.span_id,
                start: span.start,
            });
    }
    Ok(())
}

fn succeeded(reader: &Reader<'_>, range: TimeRange) -> Result<Share, QueryError> {
    let found = reader.search(range, failed(), Order::Newest, TRACES)?;
    let traces = one_of(SpanField::TraceId, found.iter().map(|found| found.example.trace));
    let (roots, functions) = (
        traces.and(Filter::without_parent()),
        vec![count(Some(!failed())), count(None)],
    );
    // By trace: these very traces are meant, not those that they stand for.
    let by = vec![key(Column::Field(SpanField::TraceId))];
    let groups = reader.of_all().aggregate(TimeRange::ALL, roots, by, functions)?;
    let total = |function| (0..groups.len()).fold(0.0, |sum, group| sum + number(&groups, function, group));
    let [hits, all] = [0, 1].map(total);
    Ok(Share { hits, all })
}
