//! Operations that are called more often for one request than they were: queries in a loop, retries.
//!
//! Counts alone do not show that: they also rise when people ask for other things, or for one huge thing. They only tell where to
//! look. There, calls are counted by their parents, and each parent counts once.

use super::change::{Change, changes};
use super::course::{Cell, Course};
use super::judge::Suspect;
use super::reader::{Example, Reader, count, function, has_text, key, moment, number, sample};
use super::{Operation, Symptom};
use common::contract::QueryError;
use common::query::{Column, Filter, FunctionKind, KeyValue, SpanField};
use common::time::UnixNanos;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Operations whose calls are counted by parents: each takes a pass over the spans.
const LOOKED_AT: usize = 6;
/// Calls of one operation that are counted.
const MOST_CALLS: usize = 50_000;
/// What counts have to show for a closer look.
const LEAST_EVIDENCE: f64 = 2.0;
const LEAST_FACTOR: f64 = 1.15;

/// The calls of one operation by their parents.
pub(super) struct Callers {
    pub(super) course: Course,
    /// Each with its number of calls, the newest first
    parents: Vec<(Example, f64)>,
    sampled: Filter,
}

/// The operations that are worth a closer look: those whose spans have grown most against the requests, and calls that fail.
/// `since` is when other trouble began.
pub(super) fn grown<'c>(courses: &'c [Course], found: &[Suspect], since: Option<UnixNanos>) -> Vec<&'c Course> {
    let requests = requests(courses);
    let mut grown: Vec<(f64, &Course)> = courses
        .iter()
        .filter_map(|course| Some((growth(course, &requests, since)?, course)))
        .collect();
    grown.sort_by(|a, b| b.0.total_cmp(&a.0));
    let fails = |course: &&Course| {
        let mut found = found.iter().map(|suspect| &suspect.finding);
        !course.operation.is_request()
            && found.any(|f| f.symptom == Symptom::Failing && f.operation == course.operation)
    };
    let mut chosen: Vec<&Course> = courses.iter().filter(fails).take(LOOKED_AT / 2).collect();
    for (_, course) in grown {
        if chosen.len() < LOOKED_AT && chosen.iter().all(|known| known.operation != course.operation) {
            chosen.push(course);
        }
    }
    chosen
}

/// Requests by step: of each service, and under `None` of all.
type Requests<'c> = BTreeMap<Option<&'c str>, Vec<f64>>;

fn requests(courses: &[Course]) -> Requests<'_> {
    let mut requests = Requests::new();
    for course in courses.iter().filter(|course| course.operation.is_request()) {
        for of in [None, Some(&*course.operation.service)] {
            let steps = requests.entry(of).or_insert_with(|| vec![0.0; course.steps.count()]);
            for cell in &course.cells {
                if let Some(step) = steps.get_mut(cell.step) {
                    *step += cell.count;
                }
            }
        }
    }
    requests
}

/// The evidence that an operation has more spans for each request: of its service or, if it is a request itself, of all.
fn growth(course: &Course, requests: &Requests<'_>, since: Option<UnixNanos>) -> Option<f64> {
    let Operation { service, .. } = &course.operation;
    let own = requests
        .get(&Some(&**service))
        .filter(|_| !course.operation.is_request());
    let mut series = course.series(|cell| cell.count);
    for (step, requests) in series.iter_mut().zip(own.or(requests.get(&None))?) {
        step.all += requests;
    }
    let factor = |change: &Change| change.during.odds() / change.usual.odds();
    let beside = since.and_then(|since| Change::at(&series, course.steps.place(since)..series.len()));
    let grown = changes(&series)
        .chain(beside)
        .filter(|change| factor(change) >= LEAST_FACTOR);
    let most = grown.map(|change| change.evidence()).reduce(f64::max);
    most.filter(|evidence| *evidence >= LEAST_EVIDENCE)
}

impl Callers {
    pub(super) fn read(reader: &Reader<'_>, of: &Course) -> Result<Self, QueryError> {
        let (sampled, weight) = sample(of.count(), MOST_CALLS);
        let by = [SpanField::TraceId, SpanField::ParentSpanId].map(|field| key(Column::Field(field)));
        let functions = vec![count(None), function(FunctionKind::Min, SpanField::Start)];
        let filter = of.operation.filter().and(sampled.clone());
        let groups = reader.aggregate(of.steps.all(), filter, by.into(), functions)?;
        let parents = (0..groups.len()).filter_map(|group| {
            let mut key = groups.key(group);
            let (KeyValue::TraceId(trace), KeyValue::SpanId(span)) = (key.next()?, key.next()?) else {
                return None;
            };
            let start = moment(&groups, 1, group)?;
            Some((Example { trace, span, start }, number(&groups, 0, group)))
        });
        let mut parents: Vec<(Example, f64)> = parents.collect();
        parents.sort_by_key(|(parent, _)| Reverse(parent.start));
        let cell = |(parent, calls): &(Example, f64)| Cell::of(of.steps.place(parent.start), *calls, 1.0);
        let course = Course {
            weight,
            ..Course::new(of.operation.clone(), of.steps, parents.iter().map(cell).collect())
        };
        Ok(Self {
            course,
            parents,
            sampled,
        })
    }

    /// Tells a suspect of this course which spans it is about: the parents.
    pub(super) fn complete(&self, suspect: &mut Suspect, examples: usize) {
        let (during, border) = (suspect.during, suspect.finding.border as f64);
        let affected = self.parents.iter();
        let affected = affected.filter(|(parent, calls)| *calls > border && during.contains(parent.start));
        suspect.examples = affected.map(|(parent, _)| *parent).take(examples).collect();
        let of_service = match self.course.operation.is_request() {
            true => Filter::All,
            false => has_text(Column::service(), &self.course.operation.service),
        };
        suspect.among = of_service.and(self.sampled.clone());
    }
}
