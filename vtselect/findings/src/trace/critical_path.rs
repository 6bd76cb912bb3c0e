//! Computes the critical path of a trace and the self time of its spans.

use super::outline::OutlineSpan;
use super::tree::OutlineTree;
use std::cmp::Reverse;

/// The spans that the end of the root span had to wait for. The path is traced backwards from that end, always into the
/// child that ended last. A child that overlaps the next one on the path is cut off where that one starts. Time not
/// covered by any child belongs to the span itself.
#[derive(Debug)]
pub struct CriticalPath {
    /// Each span's time on the path, excluding that of its children. The sum is the duration of the root
    pub time: Vec<i64>,
    /// Each span's time on the path, including that of its children
    pub(super) total_time: Vec<i64>,
    /// True for each span that is on the path, itself or through a descendant
    pub on_path: Vec<bool>,
}

/// A stack frame for a span whose time from `low` to `cursor` has not been attributed yet.
struct CriticalPathFrame {
    span: usize,
    low: i64,
    cursor: i64,
    /// Its children are the entries of the pending stack from this index on
    first_child: usize,
}

impl CriticalPath {
    pub(super) fn compute(spans: &[OutlineSpan], tree: &OutlineTree, root: usize) -> Self {
        let mut time = vec![0; spans.len()];
        let mut total_time = vec![0; spans.len()];
        let mut on_path = vec![false; spans.len()];
        let mut enter = |span: usize, low: i64, high: i64, pending: &mut Vec<usize>| {
            on_path[span] = true;
            total_time[span] = high - low;
            let before = pending.len();
            let children = tree.children(span).iter();
            pending.extend(children.filter(|child| !spans[span].sends_to(&spans[**child])));
            pending[before..].sort_unstable_by_key(|child| (spans[*child].end().min(high), Reverse(*child)));
            CriticalPathFrame {
                span,
                low,
                cursor: high,
                first_child: before,
            }
        };
        let mut pending = Vec::new();
        let mut stack = vec![enter(root, spans[root].start, spans[root].end(), &mut pending)];
        while let Some(top) = stack.last_mut() {
            let has_child = pending.len() > top.first_child;
            let Some(child) = pending.pop_if(|_| has_child) else {
                time[top.span] += top.cursor - top.low;
                stack.pop();
                continue;
            };
            let begin = spans[child].start.max(top.low);
            let end = spans[child].end().min(top.cursor);
            // Spans that are already on the path cover the whole child, or it took no time.
            if begin >= end {
                continue;
            }
            time[top.span] += top.cursor - end;
            top.cursor = begin;
            stack.push(enter(child, begin, end, &mut pending));
        }
        Self {
            time,
            total_time,
            on_path,
        }
    }
}

/// Returns the duration of each span minus the time covered by any of its children.
pub(super) fn self_times(spans: &[OutlineSpan], tree: &OutlineTree) -> Vec<i64> {
    let self_time = |(index, span): (usize, &OutlineSpan)| {
        let children = tree.children(index).iter().map(|child| &spans[*child]);
        span.time_outside(children.map(|child| child.start..child.end()))
    };
    spans.iter().enumerate().map(self_time).collect()
}
