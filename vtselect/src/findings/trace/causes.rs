//! What is to blame: the critical path against what is usual, repeated calls, waits in queues, and the failure that began it.

use super::explained::Explained;
use super::waits::Wait;
use hashbrown::HashMap;
use std::cmp::Reverse;

const MOST: usize = 3;
/// What takes less than this part of the request does not matter.
const PART: i64 = 10;
/// Fewer siblings that only look alike are the steps of a plan, and no loop.
const LEAST_ALIKE: usize = 20;
/// Waits scatter more than durations: one is unusual if it is so many times the median.
const LONGER_WAIT: i64 = 5;
/// No wait below this is of note, in nanoseconds.
const SHORT_WAIT: i64 = 100_000_000;
/// Nor one below this, where the usual one is not known.
const SHORT_UNKNOWN_WAIT: i64 = 1_000_000_000;

/// One span, with what speaks against it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// Of repeated calls the first
    pub span: usize,
    pub reason: Reason,
    /// Whether it is also the failure that began it
    pub is_first_failure: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It took much longer than the median of its operation, in nanoseconds
    Slow {
        usual: i64,
    },
    /// These [`Explained::repeats`] came one after the other. `usual`: the median number of such calls under such a parent
    Repeated {
        repeats: usize,
        usual: Option<u64>,
        is_as_usual: bool,
    },
    Waited(Wait),
    Failed,
}

/// What the hour before says, as far as it has enough calls.
#[derive(Default, Debug)]
pub(super) struct Usual {
    /// Medians by operation
    pub(super) durations: HashMap<(u32, u32), i64>,
    /// Median numbers of calls by the place in [`Explained::repeats`]
    pub(super) calls: HashMap<usize, u64>,
}

/// At most three, the worst first.
pub(super) fn find(trace: &Explained, waits: &[Wait], usual: &Usual) -> Vec<Cause> {
    let cause = |span, reason| Cause {
        span,
        reason,
        is_first_failure: false,
    };
    let repeated = |repeats: usize| {
        let (members, usual) = (&trace.repeats[repeats].members, usual.calls.get(&repeats).copied());
        let is_as_usual = usual.is_some_and(|usual| (members.len() as u64) * 2 < usual.saturating_mul(3));
        let reason = Reason::Repeated {
            repeats,
            usual,
            is_as_usual,
        };
        cause(members[0], reason)
    };
    let loops = loops(trace).into_iter().map(repeated);
    let (habits, mut causes): (Vec<_>, Vec<_>) =
        loops.partition(|cause| matches!(cause.reason, Reason::Repeated { is_as_usual: true, .. }));
    if let Some((span, median)) = slowest(trace, usual) {
        // Where a span is slow because of what it repeats, the repeated calls are the cause.
        let excess = trace.outline.spans[span].duration - median;
        let why = causes.iter().position(|cause| explains(trace, cause, span, excess));
        let first = why.map_or_else(|| cause(span, Reason::Slow { usual: median }), |at| causes.remove(at));
        causes.insert(0, first);
    }
    if let Some(wait) = waits.iter().find(|wait| is_long(wait, trace.duration())) {
        causes.insert(causes.len().min(1), cause(wait.span, Reason::Waited(wait.clone())));
    }
    causes.truncate(MOST);
    if let Some(failed) = trace.first_failure() {
        let is_same = |cause: &Cause| cause.span == failed && !matches!(cause.reason, Reason::Repeated { .. });
        let at = causes.iter().position(is_same).unwrap_or_else(|| {
            causes.truncate(MOST - 1);
            causes.push(cause(failed, Reason::Failed));
            causes.len() - 1
        });
        causes[at].is_first_failure = true;
    }
    causes.extend(habits);
    causes.truncate(MOST);
    causes
}

/// The repeated calls that come one after the other and take much of the request, the longest first.
pub(super) fn loops(trace: &Explained) -> Vec<usize> {
    let matters = |place: &usize| {
        let repeats = &trace.repeats[*place];
        let has_parent = trace.outline.spans[repeats.members[0]].parent.place().is_some();
        let is_loop = repeats.is_in_turn && (repeats.is_exact || repeats.members.len() >= LEAST_ALIKE);
        has_parent && is_loop && repeats.total >= trace.duration() / PART
    };
    let mut found: Vec<usize> = (0..trace.repeats.len()).filter(matters).collect();
    found.sort_by_key(|place| Reverse(trace.repeats[*place].total));
    found.truncate(MOST);
    found
}

/// Whether repeated calls below a span make half of what it took too long.
fn explains(trace: &Explained, cause: &Cause, span: usize, excess: i64) -> bool {
    let is_below = trace.outline.spans[cause.span].parent.place() == Some(span);
    is_below && matches!(cause.reason, Reason::Repeated { repeats, .. } if trace.repeats[repeats].total >= excess / 2)
}

fn is_long(wait: &Wait, request: i64) -> bool {
    match wait.usual {
        Some(usual) => wait.waited / LONGER_WAIT >= usual && wait.waited - usual >= SHORT_WAIT.max(request / PART),
        None => wait.waited >= SHORT_UNKNOWN_WAIT.max(request),
    }
}

/// Goes down the critical path as long as one child has half of the time that was lost. Gives the span and its median.
fn slowest(trace: &Explained, usual: &Usual) -> Option<(usize, i64)> {
    let spans = &trace.outline.spans;
    let median = |span: usize| usual.durations.get(&spans[span].operation()).copied();
    let excess = |span: usize| Some(spans[span].duration - median(span)?);
    let mut at = trace.root;
    loop {
        let (mut next, mut most) = (None, excess(at).map_or(1, |excess| (excess / 2).max(1)));
        let mut open = trace.tree.children(at).to_vec();
        while let Some(child) = open.pop() {
            match excess(child) {
                _ if !trace.path.on[child] => {}
                Some(more) if more >= most => (next, most) = (Some(child), more),
                Some(_) => {}
                // In place of a span of which nothing is known, its children are judged.
                None => open.extend(trace.tree.children(child)),
            }
        }
        let Some(next) = next else { break };
        at = next;
    }
    let (median, excess) = (median(at)?, excess(at)?);
    (excess > 0 && excess >= median / 2 && excess >= trace.duration() / PART).then_some((at, median))
}
