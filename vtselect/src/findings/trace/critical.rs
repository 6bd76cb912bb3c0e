//! Where the time of a trace went: its critical path, and the self time of its spans.

use super::outline::OutlineSpan;
use super::tree::Tree;
use std::cmp::Reverse;

/// What the end of the root had to wait for. It is found from that end backwards, always into the child that ended last before that
/// point. What no such child covers belongs to the span itself.
#[derive(Debug)]
pub struct CriticalPath {
    /// The time of each span on the path, without that of its children. All together are the duration of the root
    pub time: Vec<i64>,
    /// Whether the time of a span, or that of one below it, is on the path
    pub on: Vec<bool>,
}

/// A span whose time from `low` to `at` is still to be given away.
struct Descent {
    span: usize,
    low: i64,
    high: i64,
    at: i64,
    /// Its children are those that wait beyond so many
    waiting: usize,
}

impl CriticalPath {
    pub(super) fn of(spans: &[OutlineSpan], tree: &Tree, root: usize) -> Self {
        let (mut time, mut on) = (vec![0; spans.len()], vec![false; spans.len()]);
        let mut enter = |span: usize, low: i64, high: i64, waiting: &mut Vec<usize>| {
            on[span] = true;
            let before = waiting.len();
            let children = tree.children(span).iter();
            waiting.extend(children.filter(|child| !spans[span].sends_to(&spans[**child])));
            waiting[before..].sort_unstable_by_key(|child| (spans[*child].end().min(high), Reverse(*child)));
            Descent {
                span,
                low,
                high,
                at: high,
                waiting: before,
            }
        };
        let mut waiting = Vec::new();
        let mut way = vec![enter(root, spans[root].start, spans[root].end(), &mut waiting)];
        while let Some(top) = way.last_mut() {
            let has_child = waiting.len() > top.waiting;
            let Some(child) = waiting.pop_if(|_| has_child) else {
                time[top.span] += top.at - top.low;
                way.pop();
                continue;
            };
            let (begin, end) = (spans[child].start.max(top.low), spans[child].end().min(top.high));
            // It ran beside what is already on the path, or took no time.
            if end > top.at || begin >= end {
                continue;
            }
            time[top.span] += top.at - end;
            top.at = begin;
            way.push(enter(child, begin, end, &mut waiting));
        }
        Self { time, on }
    }
}

/// The duration of each span without the time that any of its children covers.
pub(super) fn self_times(spans: &[OutlineSpan], tree: &Tree) -> Vec<i64> {
    let own = |(place, span): (usize, &OutlineSpan)| {
        let (mut left, mut until) = (span.duration, span.start);
        for child in tree.children(place).iter().map(|child| &spans[*child]) {
            let (begin, end) = (child.start.max(until), child.end().min(span.end()));
            if begin < end {
                left -= end - begin;
                until = end;
            }
        }
        left
    };
    spans.iter().enumerate().map(own).collect()
}
