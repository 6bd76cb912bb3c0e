//! What stands out and since when: the order in which things are looked at, cheap passes first.

use super::calls::{Callers, grown};
use super::causes::{Traces, causes};
use super::change::tells_usual;
use super::course::Course;
use super::judge::{Judge, Suspect, needed_among, rank};
use super::parts::parts;
use super::reader::{Reader, between, failed, function, one_of};
use super::steps::Steps;
use super::survey::survey;
use super::values::telling;
use super::waits::{late, waits};
use super::{Finding, Symptom};
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::states::State;
use common::query::{Filter, Function, FunctionKind, Order, SpanField};
use common::schedule::give_way;
use common::span::SpanKind;
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeSet;

/// Suspects of one look that are followed up, those with the most harm.
const SUSPECTS: usize = 40;
/// Findings that are told, and those of them that get explaining values.
const TOLD: usize = 12;
const EXPLAINED: usize = 6;
/// Traces that are read of each suspect, how large each may be, and all together.
const READ: usize = 10;
const LARGEST_TRACE: u64 = 5_000;
const MOST_SPANS: usize = 50_000;
/// Examples of suspects whose spans no filter finds.
const EXAMPLES: usize = 200;

/// How often chance may add something to what is sure, at most.
const BESIDE: f64 = 0.5;

const OF_SPANS: [Symptom; 2] = [Symptom::Failing, Symptom::Slower];

/// How much is looked at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Depth {
    /// Durations and failures of whole operations in the last three hours: one pass over the spans
    First,
    /// The same in all of a longer range
    Operations,
    /// Also waits in queues, repeated calls, single values, and what explains each finding
    Full,
}

/// Findings, and what was looked at for them.
#[derive(Clone, PartialEq, Debug)]
pub struct StandingOut {
    /// Causes, the worst first
    pub findings: Vec<Finding>,
    /// Further causes, which are left out
    pub more: usize,
    /// The first moment that spans were compared with
    pub from: UnixNanos,
    /// Operations with spans in the range that were judged
    pub judged: usize,
    /// Those of which too little is known
    pub unknown: usize,
    /// There are consumers whose waits storage could not tell
    pub lacks_waits: bool,
}

/// What is worse in `shown` than it usually is. `shown` does not end in the future.
///
/// # Errors
/// Those of storage.
pub fn standing_out(reader: &Reader<'_>, shown: TimeRange, depth: Depth) -> Result<StandingOut, QueryError> {
    let mut search = Search {
        reader,
        shown,
        suspects: Vec::new(),
        to_read: BTreeSet::new(),
        more: 0,
        weights: [1.0; 2],
    };
    let mut courses = search.survey(Steps::recent(shown))?;
    search.look_for_sure(&courses, &OF_SPANS, 1)?;
    let lacks_waits = depth == Depth::Full && !search.look_at_waits(&courses)?;
    search.look_beside(&courses, &OF_SPANS)?;
    if depth == Depth::Full {
        search.look_closer(&courses)?;
    }
    if let Some(steps) = Steps::long(shown).filter(|_| depth != Depth::First) {
        courses = search.survey(steps)?;
        search.look_for_sure(&courses, &OF_SPANS, 1)?;
    }
    let (judged, unknown) = known(&courses, shown);
    let first = |course: &Course| course.cells.iter().map(|cell| course.steps.start(cell.step)).min();
    let (findings, more) = search.findings(depth)?;
    Ok(StandingOut {
        findings,
        more,
        from: courses.iter().filter_map(first).min().unwrap_or(shown.start),
        judged,
        unknown,
        lacks_waits,
    })
}

/// [`StandingOut::judged`] and [`StandingOut::unknown`].
fn known(courses: &[Course], shown: TimeRange) -> (usize, usize) {
    let is_shown = |course: &&Course| course.cells.iter().any(|c| c.step >= course.steps.place(shown.start));
    let is_known = |course: &&Course| {
        let series = course.series(|_| 0.0);
        // A change takes two steps.
        let mut with_spans = series.iter().enumerate().filter(|(_, step)| step.all > 0.0);
        let earlier = with_spans.nth_back(1).and_then(|(step, _)| series.get(..step));
        earlier.is_some_and(tells_usual)
    };
    let shown = courses.iter().filter(is_shown);
    let judged = shown.clone().filter(is_known).count();
    (judged, shown.count() - judged)
}

struct Search<'a> {
    reader: &'a Reader<'a>,
    shown: TimeRange,
    suspects: Vec<Suspect>,
    to_read: BTreeSet<TraceId>,
    /// Suspects that were not followed up
    more: usize,
    /// [`Judge::weights`] in the time of the last survey
    weights: [f64; 2],
}

impl Search<'_> {
    fn survey(&mut self, steps: Steps) -> Result<Vec<Course>, QueryError> {
        let courses = survey(self.reader, steps, &Filter::All)?;
        self.weights = self.reader.mean_weights(steps.all(), &Filter::All, &failed())?;
        Ok(courses)
    }

    fn look(&mut self, courses: &[Course], symptom: Symptom, choices: usize) -> Result<(), QueryError> {
        self.look_for_sure(courses, &[symptom], choices)?;
        self.look_beside(courses, &[symptom])
    }

    /// When the surest thing began that goes on.
    fn trouble_since(&self) -> Option<UnixNanos> {
        let sure = self.suspects.iter().filter(|s| s.finding.is_sure && !s.change.is_over);
        let surest = sure.max_by(|a, b| a.change.evidence().total_cmp(&b.change.evidence()));
        surest.map(|surest| surest.finding.since)
    }

    /// Looks for what began with something sure. As that time is given, and chance raises no alarm by it, less evidence will do.
    fn look_beside(&mut self, courses: &[Course], symptoms: &[Symptom]) -> Result<(), QueryError> {
        let Some(since) = self.trouble_since() else {
            return Ok(());
        };
        let judge = Judge {
            needed: (courses.len().max(10) as f64 / BESIDE).ln(),
            shown_from: self.shown.start,
            since: Some(since),
            weights: self.weights,
        };
        self.judge(judge, courses, symptoms)
    }

    /// The courses were chosen out of so many times as many.
    fn look_for_sure(&mut self, courses: &[Course], symptoms: &[Symptom], choices: usize) -> Result<(), QueryError> {
        let series: usize = courses.iter().map(|course| course.borders().len() + 1).sum();
        let judge = Judge {
            needed: needed_among(series.saturating_mul(choices)),
            shown_from: self.shown.start,
            since: None,
            weights: self.weights,
        };
        self.judge(judge, courses, symptoms)
    }

    fn judge(&mut self, judge: Judge, courses: &[Course], symptoms: &[Symptom]) -> Result<(), QueryError> {
        let mut found = Vec::new();
        for course in courses {
            give_way()?;
            found.extend(symptoms.iter().filter_map(|symptom| judge.judge(course, *symptom)));
        }
        found.retain(|suspect| self.is_new(suspect));
        found.sort_by(|a, b| b.harm.total_cmp(&a.harm));
        if judge.since.is_none() {
            self.more += found.len().saturating_sub(SUSPECTS);
        }
        for mut suspect in found.into_iter().take(SUSPECTS) {
            if self.is_new(&suspect) && self.find_examples(&mut suspect)? {
                self.suspects.push(suspect);
            }
        }
        Ok(())
    }

    fn is_new(&self, suspect: &Suspect) -> bool {
        !self.suspects.iter().any(|known| known.repeats(suspect))
    }

    /// False where the affected spans turn out to be those of too few traces.
    fn find_examples(&mut self, suspect: &mut Suspect) -> Result<bool, QueryError> {
        let (affected, limit) = match (suspect.affected(), suspect.finding.symptom) {
            (Some(affected), _) => (affected, READ),
            (None, Symptom::Waiting) => (late(suspect), EXAMPLES),
            (None, _) => return Ok(true),
        };
        let filter = suspect.among.clone().and(affected);
        let found = self.reader.search(suspect.during, filter, Order::Newest, limit)?;
        let are_few = suspect.affected().is_some() && found.len() < limit;
        if are_few && suspect.change.evidence_of(found.len() as f64) < suspect.needed {
            return Ok(false);
        }
        let small = found.iter().filter(|found| found.spans <= LARGEST_TRACE);
        self.to_read.extend(small.take(READ).map(|found| found.example.trace));
        suspect.examples = found.into_iter().map(|found| found.example).collect();
        Ok(true)
    }

    /// False where there are consumers, and storage cannot tell their waits.
    fn look_at_waits(&mut self, courses: &[Course]) -> Result<bool, QueryError> {
        let Some(consumer) = courses.iter().find(|c| c.operation.kind == SpanKind::CONSUMER) else {
            return Ok(true);
        };
        let Some(waits) = waits(self.reader, consumer.steps)? else {
            return Ok(false);
        };
        self.look(&waits, Symptom::Waiting, courses.len().div_ceil(waits.len().max(1)))?;
        Ok(true)
    }

    /// Looks at single values and at repeated calls.
    fn look_closer(&mut self, courses: &[Course]) -> Result<(), QueryError> {
        let (parts, values) = parts(self.reader, courses, &self.suspects)?;
        self.look_for_sure(&parts, &OF_SPANS, values)?;
        for course in grown(courses, &self.suspects, self.trouble_since()) {
            let (callers, known) = (Callers::read(self.reader, course)?, self.suspects.len());
            self.look(std::slice::from_ref(&callers.course), Symptom::Repeated, courses.len())?;
            for suspect in self.suspects.iter_mut().skip(known) {
                callers.complete(suspect, EXAMPLES);
                self.to_read
                    .extend(suspect.examples.iter().take(3).map(|example| example.trace));
            }
        }
        Ok(())
    }

    /// The causes that are told, and how many more there are.
    fn findings(self, depth: Depth) -> Result<(Vec<Finding>, usize), QueryError> {
        if self.suspects.is_empty() {
            return Ok((Vec::new(), self.more));
        }
        let (all, traces) = (self.reader.of_all(), one_of(SpanField::TraceId, &self.to_read));
        let spans = all.spans(TimeRange::ALL, traces, MOST_SPANS)?;
        let causes = causes(self.suspects, &Traces::new(&spans))?;
        let more = self.more + causes.len().saturating_sub(TOLD);
        let mut findings = Vec::new();
        for mut cause in causes.into_iter().take(TOLD) {
            if cause.finding.symptom == Symptom::Slower {
                measure(self.reader, &mut cause)?;
            }
            if depth == Depth::Full && findings.len() < EXPLAINED {
                // Who repeats calls need not be among the spans that were asked for.
                let reader = if cause.caller.is_some() { &all } else { self.reader };
                cause.finding.values = telling(reader, &cause, EXAMPLES)?;
            }
            findings.push(cause.finding);
        }
        Ok((findings, more))
    }
}

/// Puts real durations in the place of those that were estimated from powers of two.
fn measure(reader: &Reader<'_>, cause: &mut Suspect) -> Result<(), QueryError> {
    let rank = rank(&cause.change);
    let within = |range: TimeRange| Function {
        condition: Some(between(SpanField::Start, range.start.0, range.end.0)),
        ..function(FunctionKind::Quantile { at: vec![rank] }, SpanField::Duration)
    };
    let both = TimeRange::new(cause.before.start, cause.during.end);
    let functions = vec![within(cause.during), within(cause.before)];
    let groups = reader.aggregate(both, cause.among.clone(), Vec::new(), functions)?;
    if let [State::Quantile(now), State::Quantile(usual)] = groups.states_of(0).as_slice()
        && let (Ok(now), Ok(usual)) = (now.text(rank).parse::<f64>(), usual.text(rank).parse::<f64>())
        // An earlier incident is in the time before, but not in the estimate.
        && usual < 2.0 * cause.finding.usual
    {
        (cause.finding.now, cause.finding.usual) = (now, usual);
    }
    Ok(())
}
