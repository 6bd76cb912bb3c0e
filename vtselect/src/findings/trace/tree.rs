//! Who is below whom.

use super::outline::{OutlineSpan, Parent};
use std::cmp::Reverse;

/// All lists of siblings are in the order of their start.
#[derive(Debug)]
pub(super) struct Tree {
    /// The children of span `n` lie in `children` from `first[n]` to `first[n + 1]`
    first: Vec<usize>,
    children: Vec<usize>,
    /// Spans without a parent, or whose parent is missing
    pub(super) roots: Vec<usize>,
    /// All spans, each before its children
    pub(super) order: Vec<usize>,
}

impl Tree {
    pub(super) fn of(spans: &[OutlineSpan]) -> Self {
        let mut first = vec![0; spans.len() + 1];
        for parent in spans.iter().filter_map(|span| span.parent.place()) {
            first[parent + 1] += 1;
        }
        for place in 0..spans.len() {
            first[place + 1] += first[place];
        }
        let (mut next, mut children, mut roots) = (first.clone(), vec![0; first[spans.len()]], Vec::new());
        for (place, span) in spans.iter().enumerate() {
            match span.parent.place() {
                Some(parent) => {
                    children[next[parent]] = place;
                    next[parent] += 1;
                }
                None => roots.push(place),
            }
        }
        let mut order = Vec::with_capacity(spans.len());
        let mut open: Vec<usize> = roots.iter().rev().copied().collect();
        while let Some(span) = open.pop() {
            order.push(span);
            open.extend(children[first[span]..first[span + 1]].iter().rev());
        }
        Self {
            first,
            children,
            roots,
            order,
        }
    }

    pub(super) fn children(&self, span: usize) -> &[usize] {
        &self.children[self.first[span]..self.first[span + 1]]
    }

    /// The root that a person means by "the trace": the longest, and rather one that names no parent.
    pub(super) fn main_root(&self, spans: &[OutlineSpan]) -> usize {
        let rank = |root: &usize| {
            (
                spans[*root].parent == Parent::None,
                spans[*root].duration,
                Reverse(*root),
            )
        };
        self.roots.iter().copied().max_by_key(rank).unwrap_or_default()
    }
}
