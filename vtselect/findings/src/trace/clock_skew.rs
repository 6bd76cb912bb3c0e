//! Corrects clock skew where a trace proves it: a span starts before the span in another process that caused it, or a
//! server span starts after its client already had the response.
//!
//! Timings that are possible are left unchanged. A child may outlive its parent or start after it, a server may keep
//! working for a client that has given up, and a consumer may start at any time, because it may have been polling
//! before there was a message.

use super::outline::{MAX_NANOS, OutlineSpan, TraceOutline};
use super::tree::OutlineTree;
use common_model::span::SpanKind;
use hashbrown::HashMap;
use std::cmp::Reverse;
use std::sync::Arc;

/// Many SDKs read a span's start time from a clock with millisecond resolution.
const TOLERANCE_NANOS: i64 = 1_000_000;

/// Summary of the skew correction applied to the spans of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockShift {
    pub service: Arc<str>,
    pub spans: usize,
    /// The largest shift of any of these spans, in nanoseconds. Positive if their clock is behind
    pub max_shift: i64,
}

/// Shifts spans to plausible times, and returns true if any span was shifted. The clocks of root spans are assumed to
/// be right. Afterwards the spans may no longer be sorted by start time.
pub(super) fn correct_skew(spans: &mut [OutlineSpan], tree: &OutlineTree) -> bool {
    let mut by_service: HashMap<u32, i64> = HashMap::new();
    for &index in &tree.preorder {
        let span = spans[index];
        let Some(parent) = span.parent.index().map(|parent| spans[parent]) else {
            continue;
        };
        let mut shift = parent.clock_shift;
        if span.service != parent.service || is_client_server_pair(&parent, &span) {
            // The span's clock may match other spans of its service, match its parent, or need no shift.
            let known = by_service.get(&span.service).copied().unwrap_or(shift);
            let candidates = [known, shift, 0].into_iter();
            shift = (candidates.min_by_key(|shift| overhang(&parent, &shifted(span, *shift)))).unwrap_or_default();
            shift = shift.saturating_add(required_shift(&parent, &shifted(span, shift)));
            if shift != 0 {
                by_service.insert(span.service, shift);
            }
        }
        spans[index] = shifted(span, shift);
    }
    !by_service.is_empty()
}

fn is_client_server_pair(parent: &OutlineSpan, child: &OutlineSpan) -> bool {
    parent.kind == SpanKind::CLIENT && child.kind == SpanKind::SERVER
}

fn shifted(span: OutlineSpan, shift: i64) -> OutlineSpan {
    let start = span.start.saturating_add(shift).clamp(-MAX_NANOS, MAX_NANOS);
    OutlineSpan {
        start,
        clock_shift: start - span.start,
        ..span
    }
}

/// Returns how far a child extends beyond its parent.
fn overhang(parent: &OutlineSpan, child: &OutlineSpan) -> i64 {
    (parent.start - child.start).max(child.end() - parent.end()).max(0)
}

/// Returns the shift needed to make a child's timing possible.
fn required_shift(parent: &OutlineSpan, child: &OutlineSpan) -> i64 {
    let has_response = is_client_server_pair(parent, child) && !parent.is_failed() && child.duration <= parent.duration;
    let is_early = child.kind != SpanKind::CONSUMER && child.start < parent.start - TOLERANCE_NANOS;
    let is_late = has_response && child.start > parent.end() + TOLERANCE_NANOS;
    if !is_early && !is_late {
        return 0;
    }
    // The request and the response have about the same network latency. For other children, only the earliest possible
    // start is known.
    let latency = if has_response {
        (parent.duration - child.duration) / 2
    } else {
        0
    };
    parent.start + latency - child.start
}

/// Returns the applied shifts per service, largest first.
pub(super) fn shifts_by_service(outline: &TraceOutline) -> Vec<ClockShift> {
    let mut found: HashMap<u32, ClockShift> = HashMap::new();
    for (index, span) in outline
        .spans
        .iter()
        .enumerate()
        .filter(|(_, span)| span.clock_shift != 0)
    {
        let shift = found.entry(span.service).or_insert_with(|| ClockShift {
            service: outline.service(index).clone(),
            spans: 0,
            max_shift: 0,
        });
        shift.spans += 1;
        if span.clock_shift.abs() > shift.max_shift.abs() {
            shift.max_shift = span.clock_shift;
        }
    }
    let mut found: Vec<ClockShift> = found.into_values().collect();
    found.sort_by_key(|shift| (Reverse(shift.max_shift.abs()), shift.service.clone()));
    found
}
