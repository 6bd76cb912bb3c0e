//! Which suspects are causes, and which only their victims: callers that are slow or fail because of what they call. Names and
//! times cannot tell that. Some affected traces of each suspect do.

use super::judge::Suspect;
use super::{Operation, Repeats, Symptom};
use common::contract::QueryError;
use common::ids::{SpanId, TraceId};
use common::query::graph::{ADDRESS, DATABASE, PEERS, SERVER};
use common::schedule::give_way;
use common::span::{Span, SpanKind, StatusCode};
use common::value::{AttrValue, find_path};
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeMap;

/// A suspect is a victim if others explain this part of the spans that its change has added.
const EXPLAINED: f64 = 0.6;
/// Spans explain the time of one above them if they take this part of what it took too long.
const OF_THE_TIME: f64 = 0.5;
/// A victim is one of each cause that explains this part of its spans.
const OF_THE_SPANS: f64 = 0.2;
const QUEUE: &str = "messaging.destination.name";

type Id = (TraceId, SpanId);

/// The traces of the examples.
pub(super) struct Traces<'s> {
    spans: HashMap<Id, Vec<&'s Span>>,
    children: HashMap<Id, Vec<&'s Span>>,
}

impl<'s> Traces<'s> {
    pub(super) fn new(all: &'s [Span]) -> Self {
        let (mut spans, mut children) = (HashMap::<Id, Vec<&Span>>::new(), HashMap::<Id, Vec<&Span>>::new());
        for span in all {
            spans.entry((span.trace_id, span.span_id)).or_default().push(span);
            if let Some(parent) = span.parent_span_id {
                children.entry((span.trace_id, parent)).or_default().push(span);
            }
        }
        Self { spans, children }
    }

    /// The spans of a suspect's examples that were read. Client and server may share an id.
    fn examples(&self, suspect: &Suspect) -> Vec<&'s Span> {
        let is_own =
            |span: &&&Span| suspect.finding.symptom == Symptom::Repeated || suspect.finding.operation.has(span);
        let examples = suspect.examples.iter();
        let found = examples.filter_map(|example| self.spans.get(&(example.trace, example.span))?.iter().find(is_own));
        found.copied().collect()
    }

    /// What a span waits for: all below it, but for what runs after a message was sent.
    fn below(&self, top: &'s Span) -> Vec<&'s Span> {
        let (mut below, mut seen, mut open) = (Vec::new(), HashSet::<SpanId>::from([top.span_id]), vec![top.span_id]);
        while let Some(parent) = open.pop() {
            let children = self.children.get(&(top.trace_id, parent)).into_iter().flatten();
            for child in children.filter(|child| child.kind != SpanKind::CONSUMER) {
                below.push(*child);
                if seen.insert(child.span_id) {
                    open.push(child.span_id);
                }
            }
        }
        below
    }
}

/// The causes, the worst first, each with its victims.
pub(super) fn causes(mut suspects: Vec<Suspect>, traces: &Traces<'_>) -> Result<Vec<Suspect>, QueryError> {
    suspects.iter_mut().for_each(|suspect| describe(suspect, traces));
    let mut blames = Vec::with_capacity(suspects.len());
    for suspect in &suspects {
        give_way()?;
        blames.push(blames_of(suspect, &suspects, traces));
    }
    let mut causes: Vec<(bool, Suspect)> = Vec::new();
    for (place, suspect) in suspects.iter().enumerate() {
        if is_cause(place, &blames) {
            let blaming = suspects.iter().zip(&blames);
            let victims = blaming.filter_map(|(victim, blamed)| Some((victim, *blamed.get(&place)?)));
            causes.push(with_victims(suspect.clone(), victims));
        }
    }
    // First what goes on, what is sure, and what somebody waits for.
    let class = |(is_felt, cause): &(bool, Suspect)| (cause.change.is_over, !cause.finding.is_sure, !is_felt);
    causes.sort_by(|a, b| class(a).cmp(&class(b)).then(b.1.harm.total_cmp(&a.1.harm)));
    Ok(with_repeats(causes.into_iter().map(|(_, cause)| cause).collect()))
}

/// Whether a request waits for it, and the cause with its victims. Each comes with the part of its spans that the cause explains.
fn with_victims<'s>(mut cause: Suspect, victims: impl Iterator<Item = (&'s Suspect, f64)>) -> (bool, Suspect) {
    let of_requests = |suspect: &Suspect, part: f64| {
        (suspect.finding.operation.kind == SpanKind::SERVER).then_some(suspect.harm * part)
    };
    let mut felt = Vec::from_iter(of_requests(&cause, 1.0));
    for (victim, part) in victims.filter(|(_, part)| *part >= OF_THE_SPANS) {
        let operation = &victim.finding.operation;
        cause.finding.is_sure |= victim.finding.is_sure && part >= EXPLAINED;
        felt.extend(of_requests(victim, part));
        if *operation != cause.finding.operation && !cause.finding.victims.contains(operation) {
            cause.finding.victims.push(operation.clone());
        }
    }
    // A call that fails and is tried again does as much harm as its request is slower.
    let felt = felt.into_iter().reduce(f64::max);
    cause.harm = felt.unwrap_or(cause.harm);
    (felt.is_some(), cause)
}

/// By the places of other suspects, the part of a victim's examples that each explains. Empty for those that are no victims.
type Blames = BTreeMap<usize, f64>;

/// Services may call each other: who blames only those that blame others in turn stays a cause, so that no trouble gets lost.
fn is_cause(place: usize, blames: &[Blames]) -> bool {
    let is_free = |place: usize| blames.get(place).is_none_or(Blames::is_empty);
    let mut blamed = blames.get(place).into_iter().flatten();
    !blamed.any(|(other, part)| *part >= OF_THE_SPANS && is_free(*other))
}

fn blames_of(suspect: &Suspect, all: &[Suspect], traces: &Traces<'_>) -> Blames {
    let examples = traces.examples(suspect);
    let (mut blames, mut explained, each) = (Blames::new(), 0.0, 1.0 / examples.len().max(1) as f64);
    for span in examples {
        let below = traces.below(span);
        let others = all.iter().enumerate().filter(|(_, other)| other.meets(suspect));
        let blamed: Vec<usize> = others
            .filter(|(_, other)| explains(other, suspect, span, &below))
            .map(|(place, _)| place)
            .collect();
        explained += if blamed.is_empty() { 0.0 } else { each };
        for place in blamed {
            *blames.entry(place).or_default() += each;
        }
    }
    let added = suspect.change.added() / suspect.change.during.part();
    if explained < EXPLAINED * added {
        blames.clear();
    }
    blames
}

/// Whether `span` is affected by `suspect` because it, or what is below it, is affected by `other`.
fn explains(other: &Suspect, suspect: &Suspect, span: &Span, below: &[&Span]) -> bool {
    let (own, theirs) = (&suspect.finding, &other.finding);
    let is_affected = |span: &Span| {
        theirs.operation.has(span)
            && match theirs.symptom {
                Symptom::Failing => span.status_code == StatusCode::ERROR,
                Symptom::Slower => span.duration_nanos() > theirs.border,
                Symptom::Repeated | Symptom::Waiting => false,
            }
    };
    if own.operation == theirs.operation {
        // Timeouts are slow, too.
        return (own.symptom, theirs.symptom) == (Symptom::Slower, Symptom::Failing) && is_affected(span);
    }
    let affected = below.iter().filter(|span| is_affected(span));
    let time = affected.clone().map(|span| span.duration_nanos() as f64).sum::<f64>();
    let took = span.duration_nanos() as f64;
    match (own.symptom, theirs.symptom) {
        (Symptom::Failing, Symptom::Failing) => affected.count() > 0,
        (Symptom::Failing, _) => time > OF_THE_TIME * took,
        (Symptom::Slower, _) => time > OF_THE_TIME * (took - own.usual).max(0.0),
        (Symptom::Repeated | Symptom::Waiting, _) => false,
    }
}

/// Notes what the examples agree on.
fn describe(suspect: &mut Suspect, traces: &Traces<'_>) {
    let examples = traces.examples(suspect);
    let finding = &mut suspect.finding;
    finding.example = suspect.examples.first().copied();
    if finding.symptom == Symptom::Repeated {
        suspect.caller = most(&examples, |span| Some(Operation::of_span(span)));
        return;
    }
    finding.peer = most(&examples, peer);
    if finding.symptom == Symptom::Failing {
        finding.message = examples.iter().find_map(|span| message(span));
    }
}

/// What more than two thirds of the spans have.
fn most<T: Ord>(spans: &[&Span], of: impl Fn(&Span) -> Option<T>) -> Option<T> {
    let mut counts: BTreeMap<T, usize> = BTreeMap::new();
    for value in spans.iter().filter_map(|span| of(span)) {
        *counts.entry(value).or_default() += 1;
    }
    let most = counts.into_iter().find(|(_, count)| count * 3 > spans.len() * 2);
    most.map(|(value, _)| value)
}

fn peer(span: &Span) -> Option<String> {
    let named = |key: &str| find_path(&span.attributes, key).map(AttrValue::to_text);
    match span.kind {
        SpanKind::CLIENT => PEERS
            .into_iter()
            .chain([SERVER, ADDRESS])
            .chain(DATABASE)
            .find_map(named),
        SpanKind::PRODUCER | SpanKind::CONSUMER => named(QUEUE),
        _ => None,
    }
}

fn message(span: &Span) -> Option<String> {
    let mut events = span.events.iter();
    match &*span.status_message {
        "" => events.find_map(|event| find_path(&event.attributes, "exception.message").map(AttrValue::to_text)),
        message => Some(message.to_owned()),
    }
}

/// Repeated calls become a part of the cause that they belong to: the same calls failing, or their caller being slow.
fn with_repeats(causes: Vec<Suspect>) -> Vec<Suspect> {
    let owner = |calls: &Suspect| {
        let of = |operation: Option<&Operation>, symptom| {
            causes.iter().position(|cause| {
                (Some(&cause.finding.operation), cause.finding.symptom) == (operation, symptom) && cause.meets(calls)
            })
        };
        let owner = of(Some(&calls.finding.operation), Symptom::Failing).or(of(calls.caller.as_ref(), Symptom::Slower));
        owner.filter(|_| calls.finding.symptom == Symptom::Repeated)
    };
    let owners: Vec<Option<usize>> = causes.iter().map(owner).collect();
    let mut causes: Vec<Option<Suspect>> = causes.into_iter().map(Some).collect();
    for (place, owner) in owners.into_iter().enumerate() {
        let Some([calls, Some(owner)]) = owner.and_then(|owner| causes.get_disjoint_mut([place, owner]).ok()) else {
            continue;
        };
        if let Some(Suspect { finding, .. }) = calls.take_if(|_| owner.finding.repeats.is_none()) {
            owner.finding.is_sure |= finding.is_sure;
            owner.finding.repeats = Some(Repeats {
                operation: finding.operation,
                now: finding.now,
                usual: finding.usual,
            });
        }
    }
    let mut causes: Vec<Suspect> = causes.into_iter().flatten().collect();
    causes.sort_by_key(|cause| (cause.change.is_over, !cause.finding.is_sure));
    causes
}
