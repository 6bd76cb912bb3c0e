//! Corrects clocks that differ, where a trace proves that they do: a span begins before the one in another process that caused it, or a
//! server begins only after its client had the answer.
//!
//! What may have happened stays as it is. A child may outlive its parent or begin after it, a server may work for a client that has
//! given up, and a consumer may begin at any time, as it may have been asking for messages before there was one.

use super::outline::{LONGEST, Outline, OutlineSpan};
use super::tree::Tree;
use common::span::SpanKind;
use hashbrown::HashMap;
use std::cmp::Reverse;
use std::sync::Arc;

/// Many SDKs take the start of a span from a clock that counts milliseconds.
const TOLERANCE: i64 = 1_000_000;

/// The spans of one service that were moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockShift {
    pub service: Arc<str>,
    pub spans: usize,
    /// The farthest that one of them was moved, in nanoseconds: above zero where their clock is behind
    pub by: i64,
}

/// Moves spans to where they must have been, and says whether there were any. The roots have the right time. The spans are no longer
/// in the order of their start then.
pub(super) fn correct(spans: &mut [OutlineSpan], tree: &Tree) -> bool {
    let mut by_service: HashMap<u32, i64> = HashMap::new();
    for &place in &tree.order {
        let span = spans[place];
        let Some(parent) = span.parent.place().map(|parent| spans[parent]) else {
            continue;
        };
        let mut shift = parent.moved;
        if span.service != parent.service || is_call(&parent, &span) {
            // Its clock may be that of other spans of its service, that of its parent, or right.
            let known = by_service.get(&span.service).copied().unwrap_or(shift);
            let tried = [known, shift, 0].into_iter();
            shift = (tried.min_by_key(|shift| outside(&parent, &moved(span, *shift)))).unwrap_or_default();
            shift = shift.saturating_add(needed(&parent, &moved(span, shift)));
            if shift != 0 {
                by_service.insert(span.service, shift);
            }
        }
        spans[place] = moved(span, shift);
    }
    !by_service.is_empty()
}

fn is_call(parent: &OutlineSpan, child: &OutlineSpan) -> bool {
    parent.kind == SpanKind::CLIENT && child.kind == SpanKind::SERVER
}

fn moved(span: OutlineSpan, by: i64) -> OutlineSpan {
    let start = span.start.saturating_add(by).clamp(-LONGEST, LONGEST);
    OutlineSpan {
        start,
        moved: start - span.start,
        ..span
    }
}

/// How far a child sticks out of its parent.
fn outside(parent: &OutlineSpan, child: &OutlineSpan) -> i64 {
    (parent.start - child.start).max(child.end() - parent.end()).max(0)
}

/// How far a child has to be moved to be possible.
fn needed(parent: &OutlineSpan, child: &OutlineSpan) -> i64 {
    let is_answered = is_call(parent, child) && !parent.is_failed() && child.duration <= parent.duration;
    let is_early = child.kind != SpanKind::CONSUMER && child.start < parent.start - TOLERANCE;
    let is_late = is_answered && child.start > parent.end() + TOLERANCE;
    if !is_early && !is_late {
        return 0;
    }
    // The ways of request and answer take about as long. Of other children only the earliest start is known.
    let way = if is_answered {
        (parent.duration - child.duration) / 2
    } else {
        0
    };
    parent.start + way - child.start
}

/// What was moved, the farthest first.
pub(super) fn shifts(outline: &Outline) -> Vec<ClockShift> {
    let mut found: HashMap<u32, ClockShift> = HashMap::new();
    for (place, span) in outline.spans.iter().enumerate().filter(|(_, span)| span.moved != 0) {
        let shift = found.entry(span.service).or_insert_with(|| ClockShift {
            service: outline.service(place).clone(),
            spans: 0,
            by: 0,
        });
        shift.spans += 1;
        if span.moved.abs() > shift.by.abs() {
            shift.by = span.moved;
        }
    }
    let mut found: Vec<ClockShift> = found.into_values().collect();
    found.sort_by_key(|shift| (Reverse(shift.by.abs()), shift.service.clone()));
    found
}
