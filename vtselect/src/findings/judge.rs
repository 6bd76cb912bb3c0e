//! Whether the course of an operation has become worse: by more than chance, and by enough to matter.

use super::change::{Change, Share, changes};
use super::course::{Course, power};
use super::reader::{Example, failed, longer_than};
use super::{Finding, Operation, Symptom, Value};
use common::query::Filter;
use common::time::{TimeRange, UnixNanos};
use std::ops::Range;

/// How often chance may raise an alarm in one look at many series.
const BY_CHANCE: f64 = 0.005;
/// The affected spans' share has risen by this factor in its odds, and by this part of all spans.
const LEAST_ODDS: f64 = 3.0;
const LEAST_ADDED: f64 = 0.005;
/// Their numbers have risen by this factor. Less comes with the load of any day.
const LEAST_FACTOR: f64 = 2.0;
/// This part of the most evidence is about as much.
const NEARLY: f64 = 0.85;
/// Steps by which chance seldom moves a beginning.
const EARLIER: usize = 3;
/// Evidence that an operation has what a new part of it adds.
const IN_WHOLE: f64 = 3.0;
/// What may be chance is told only if it is far worse.
const LEAST_UNSURE_FACTOR: f64 = 4.0;
/// What does not last counts if it is so many times the most that there ever was. Counts know only that it is a record: so much less
/// evidence will do.
const UNHEARD_OF: f64 = 10.0;
const FOR_UNHEARD_OF: f64 = 3.0;
/// A failure harms as much as a wait that is so many times as long as usual.
const FAILURE: f64 = 100.0;

/// The evidence that is needed where so many series are looked at.
pub(super) fn needed_among(series: usize) -> f64 {
    (series.max(1) as f64 / BY_CHANCE).ln()
}

/// How a course is judged.
#[derive(Clone, Copy)]
pub(super) struct Judge {
    /// Evidence
    pub(super) needed: f64,
    /// What was over before is not told
    pub(super) shown_from: UnixNanos,
    /// Only a change that began then is looked for
    pub(super) since: Option<UnixNanos>,
    /// [Mean weights](super::Reader::mean_weight) of failed spans, and of the others
    pub(super) weights: [f64; 2],
}

/// A finding under way.
#[derive(Clone, Debug)]
pub(super) struct Suspect {
    pub(super) finding: Finding,
    pub(super) change: Change,
    /// The evidence that it was asked for
    pub(super) needed: f64,
    pub(super) during: TimeRange,
    pub(super) before: TimeRange,
    /// The spans that are compared with each other
    pub(super) among: Filter,
    /// Affected spans, the newest first
    pub(super) examples: Vec<Example>,
    /// Spans that it has affected, each weighed by the logarithm of how much
    pub(super) harm: f64,
    /// Of repeated calls: who makes them
    pub(super) caller: Option<Operation>,
}

impl Judge {
    /// The change with the most evidence, or an earlier one with about as much; one that goes on, if there is any.
    pub(super) fn judge(self, course: &Course, symptom: Symptom) -> Option<Suspect> {
        let borders = match symptom {
            Symptom::Failing => 0..1,
            _ => course.borders(),
        };
        let suspects = borders.flat_map(|border| {
            let changes = self.changes(course, symptom, border).into_iter();
            changes.filter_map(move |change| self.suspect(course, symptom, border, change))
        });
        let mut suspects: Vec<Suspect> = suspects.collect();
        let goes_on = suspects.iter().any(|suspect| !suspect.change.is_over);
        suspects.retain(|suspect| suspect.change.is_over != goes_on);
        suspects.sort_by(|a, b| b.change.evidence().total_cmp(&a.change.evidence()));
        let surest = &suspects.first()?.change;
        // What grows crosses one border after the other, and began with the first.
        let earlier = suspects.iter().filter(|Suspect { change, .. }| {
            change.evidence() >= NEARLY * surest.evidence() && change.steps.start + EARLIER <= surest.steps.start
        });
        let earliest = earlier.min_by_key(|suspect| suspect.finding.since);
        earliest.or(suspects.first()).cloned()
    }

    fn changes(self, course: &Course, symptom: Symptom, border: u32) -> Vec<Change> {
        let series = series(course, symptom, border);
        let found = match self.since {
            Some(since) => Vec::from_iter(Change::at(&series, course.steps.place(since)..series.len())),
            None => changes(&series).collect(),
        };
        let weights = match symptom {
            Symptom::Failing => self.weights,
            Symptom::Slower | Symptom::Waiting => [self.weights[1]; 2],
            // Its parents are counted trace by trace, each once.
            Symptom::Repeated => [1.0; 2],
        };
        found.into_iter().map(|change| change.of_sample(weights)).collect()
    }

    fn suspect(self, course: &Course, symptom: Symptom, border: u32, change: Change) -> Option<Suspect> {
        let during = course.steps.range(&change.steps);
        let is_large = change.added() >= LEAST_ADDED && change.during.odds() >= LEAST_ODDS * change.usual.odds();
        let needed = self.needed - if change.is_lasting { 0.0 } else { FOR_UNHEARD_OF };
        if change.evidence() < needed || !is_large || during.end < self.shown_from {
            return None;
        }
        let (now, usual) = numbers(course, symptom, &change);
        // Near the affected spans: at a lower border, the load of the day moves the others across it.
        if !shows_in_whole(course, symptom, border.max(power(now).saturating_sub(2)), &change.steps) {
            return None;
        }
        let most = || course.estimate(|step| change.is_usual(step), 1.0);
        if !change.is_lasting && (symptom == Symptom::Failing || now < UNHEARD_OF * most()) {
            return None;
        }
        let least = match (self.since, symptom) {
            (Some(_), Symptom::Slower | Symptom::Waiting) => LEAST_UNSURE_FACTOR,
            _ => LEAST_FACTOR,
        };
        let factor = match symptom {
            Symptom::Failing => FAILURE,
            _ if now - usual < least_difference(symptom) => return None,
            _ => Some(now / usual.max(1.0)).filter(|factor| *factor >= least)?,
        };
        let within = course.within.as_ref().map_or(Filter::All, Value::filter);
        Some(Suspect {
            finding: Finding {
                operation: course.operation.clone(),
                symptom,
                within: course.within.clone(),
                since: during.start,
                until: change.is_over.then(|| course.steps.start(change.steps.end)),
                now,
                usual,
                border: 1 << border,
                affected: change.during,
                is_sure: self.since.is_none(),
                peer: None,
                message: None,
                repeats: None,
                values: Vec::new(),
                victims: Vec::new(),
                example: None,
            },
            needed,
            during,
            before: course.steps.range(&(0..change.steps.start)),
            among: course.operation.filter().and(within),
            examples: Vec::new(),
            harm: change.added() * change.during.all * course.weight * factor.ln(),
            caller: None,
            change,
        })
    }
}

fn series(course: &Course, symptom: Symptom, border: u32) -> Vec<Share> {
    match symptom {
        Symptom::Failing => course.series(|cell| cell.failed),
        _ => course.above(border),
    }
}

/// Whether the whole operation has got what a new part of it seems to add, and the rest of it has not got better. Else the part has only
/// taken the place of one that was like it: a new pod in the region that is always slow.
fn shows_in_whole(course: &Course, symptom: Symptom, border: u32, steps: &Range<usize>) -> bool {
    let Some(whole) = &course.whole else { return true };
    let at = |course: &Course| Change::at(&series(course, symptom, border), steps.clone());
    at(whole).zip(at(course)).is_some_and(|(whole, part)| {
        whole.usual.above(whole.during - part.during) < IN_WHOLE
            && whole.evidence() >= IN_WHOLE
            && whole.added() * whole.during.all >= part.added() * part.during.all / 2.0
    })
}

/// The rank, from 0 to 1, of the span in the middle of those that a change has brought across the border.
pub(super) fn rank(change: &Change) -> f64 {
    1.0 - change.usual.part() - change.added() / 2.0
}

/// [`Finding::now`] and [`Finding::usual`].
fn numbers(course: &Course, symptom: Symptom, change: &Change) -> (f64, f64) {
    let (is_now, is_usual) = (|step| change.steps.contains(&step), |step| change.is_usual(step));
    let rank = rank(change);
    match symptom {
        Symptom::Failing => (change.during.part(), change.usual.part()),
        Symptom::Slower => (course.estimate(is_now, rank), course.estimate(is_usual, rank)),
        Symptom::Repeated | Symptom::Waiting => (course.quantile(is_now, rank), course.quantile(is_usual, rank)),
    }
}

/// Nobody notices less.
fn least_difference(symptom: Symptom) -> f64 {
    match symptom {
        Symptom::Slower => 5e6,
        Symptom::Waiting => 100e6,
        Symptom::Failing | Symptom::Repeated => 0.0,
    }
}

impl Suspect {
    /// Holds for the affected spans, where a span alone tells that.
    pub(super) fn affected(&self) -> Option<Filter> {
        match self.finding.symptom {
            Symptom::Failing => Some(failed()),
            Symptom::Slower => Some(longer_than(self.finding.border)),
            Symptom::Repeated | Symptom::Waiting => None,
        }
    }

    /// Whether both tell the same of one operation at one time.
    pub(super) fn repeats(&self, other: &Self) -> bool {
        let (a, b) = (&self.finding, &other.finding);
        (&a.operation, a.symptom) == (&b.operation, b.symptom) && self.meets(other)
    }

    pub(super) fn meets(&self, other: &Self) -> bool {
        self.during.overlaps(other.during.start, other.during.end)
    }
}
