//! One tree of several traces. Children match by operation and kind under the same parent; repeated ones count together.
//! The wait of a consumer for which its parent sent a message is a step of its own.

use super::super::explained::Explained;
use super::super::usual::middle;
use common::contract::QueryError;
use common::ids::{SpanId, TraceId};
use common::schedule::{give_way, hold};
use common::span::SpanKind;
use hashbrown::HashMap;
use std::cmp::Reverse;
use std::sync::Arc;

/// What a step of one trace takes at most, with its part of the answer.
const BYTES_PER_STEP: usize = 512;

/// The calls of one operation at one place in the tree.
#[derive(Clone, Debug)]
pub struct Step {
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub kind: SpanKind,
    /// Whether this is not the operation, but how long its messages waited before it
    pub is_wait: bool,
    /// The place of another step
    pub parent: Option<usize>,
    pub one: StepSide,
    /// Of several traces, the median of each number
    pub other: StepSide,
    /// The longest call in each trace of the other side that has one
    pub(super) other_examples: Vec<(TraceId, SpanId)>,
}

/// Times are nanoseconds of all calls together.
#[derive(Clone, Copy, Debug, Default)]
pub struct StepSide {
    pub calls: u64,
    pub time: i64,
    pub self_time: i64,
    /// The longest call
    pub example: Option<(TraceId, SpanId)>,
    longest: i64,
}

impl Step {
    /// Of the self times.
    pub(super) fn difference(&self) -> u64 {
        self.one.self_time.abs_diff(self.other.self_time)
    }
}

impl StepSide {
    fn add(&mut self, span: (TraceId, SpanId), time: i64, self_time: i64) {
        if self.calls == 0 || time > self.longest {
            (self.example, self.longest) = (Some(span), time);
        }
        self.calls += 1;
        self.time = self.time.saturating_add(time);
        self.self_time = self.self_time.saturating_add(self_time);
    }
}

/// What tells a step from all others.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct StepKey<'a> {
    parent: Option<usize>,
    service: &'a Arc<str>,
    name: &'a Arc<str>,
    kind: SpanKind,
    is_wait: bool,
}

/// A step with what each trace has of it.
struct Merged<'a> {
    key: StepKey<'a>,
    children: Vec<usize>,
    /// By the number of the trace, in their order
    sides: Vec<(usize, StepSide)>,
}

#[derive(Default)]
struct Merging<'a> {
    steps: Vec<Merged<'a>>,
    roots: Vec<usize>,
    places: HashMap<StepKey<'a>, usize>,
}

impl<'a> Merging<'a> {
    fn add(&mut self, trace: &'a Explained, number: usize) -> Result<(), QueryError> {
        let outline = &trace.outline;
        let mut step_of = vec![0; outline.spans.len()];
        for (done, &place) in trace.tree.order.iter().enumerate() {
            if done % 256 == 0 {
                give_way()?;
            }
            let span = &outline.spans[place];
            let key = StepKey {
                parent: span.parent.place().map(|parent| step_of[parent]),
                service: outline.service(place),
                name: outline.name(place),
                kind: span.kind,
                is_wait: false,
            };
            let example = (outline.id, span.id);
            if let Some(waited) = outline.waited(place) {
                let step = self.step(StepKey { is_wait: true, ..key });
                self.side(step, number)?.add(example, waited, waited);
            }
            step_of[place] = self.step(key);
            let side = self.side(step_of[place], number)?;
            side.add(example, span.duration, trace.self_times[place]);
        }
        Ok(())
    }

    fn step(&mut self, key: StepKey<'a>) -> usize {
        let next = self.steps.len();
        let place = *self.places.entry(key).or_insert(next);
        if place == next {
            match key.parent {
                Some(parent) => self.steps[parent].children.push(place),
                None => self.roots.push(place),
            }
            self.steps.push(Merged {
                key,
                children: Vec::new(),
                sides: Vec::new(),
            });
        }
        place
    }

    /// What the trace that is being added has of a step.
    fn side(&mut self, step: usize, number: usize) -> Result<&mut StepSide, QueryError> {
        let sides = &mut self.steps[step].sides;
        if sides.last().is_none_or(|(of, _)| *of != number) {
            hold(BYTES_PER_STEP, "comparing traces")?;
            sides.push((number, StepSide::default()));
        }
        let last = sides.len() - 1;
        Ok(&mut sides[last].1)
    }
}

/// All steps, each before its children.
pub(in super::super) fn merge(one: &Explained, others: &[Explained]) -> Result<Vec<Step>, QueryError> {
    let mut merging = Merging::default();
    for (number, trace) in [one].into_iter().chain(others).enumerate() {
        merging.add(trace, number)?;
    }
    let mut steps = Vec::new();
    let mut open: Vec<_> = merging.roots.iter().rev().map(|root| (*root, None)).collect();
    while let Some((place, parent)) = open.pop() {
        give_way()?;
        let merged = &merging.steps[place];
        let own = merged.sides.first().filter(|(number, _)| *number == 0);
        let rest = merged.sides.iter().filter(|(number, _)| *number > 0);
        let rest: Vec<StepSide> = rest.map(|(_, side)| *side).collect();
        let (one, other) = (
            own.map(|(_, side)| *side).unwrap_or_default(),
            median(&rest, others.len()),
        );
        // What less than half of the traces do is not in their median.
        if one.calls == 0 && other.calls == 0 {
            continue;
        }
        open.extend(merged.children.iter().rev().map(|child| (*child, Some(steps.len()))));
        steps.push(Step {
            service: merged.key.service.clone(),
            name: merged.key.name.clone(),
            kind: merged.key.kind,
            is_wait: merged.key.is_wait,
            parent,
            one,
            other,
            other_examples: rest.iter().filter_map(|side| side.example).collect(),
        });
    }
    Ok(steps)
}

/// The median of each number over so many traces, of which only some may have the step. The example is of the trace in the middle.
fn median(sides: &[StepSide], traces: usize) -> StepSide {
    let all = || (0..traces).map(|number| sides.get(number).copied().unwrap_or_default());
    let time = middle(all().map(|side| side.time).collect()).unwrap_or_default();
    StepSide {
        calls: middle(all().map(|side| side.calls).collect()).unwrap_or_default(),
        time,
        self_time: middle(all().map(|side| side.self_time).collect()).unwrap_or_default(),
        ..sides.iter().find(|side| side.time == time).copied().unwrap_or_default()
    }
}

/// The places of steps by how much their self times differ.
pub(in super::super) fn by_difference(steps: &[Step]) -> Vec<usize> {
    let mut places: Vec<usize> = (0..steps.len()).collect();
    places.sort_by_key(|place| Reverse(steps[*place].difference()));
    places
}
