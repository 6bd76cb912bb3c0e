//! The parent-child structure of a trace.

use super::outline::OutlineSpan;
use common_model::span::parents::ParentRef;
use std::cmp::Reverse;

/// The span tree of an outline. Siblings are sorted by start time.
#[derive(Debug)]
pub(crate) struct OutlineTree {
    /// The children of span `n` are `children[offsets[n]..offsets[n + 1]]`
    offsets: Vec<usize>,
    children: Vec<usize>,
    /// Spans without a parent, or whose parent is missing
    pub(super) roots: Vec<usize>,
    /// All spans in preorder: each before its children
    pub(crate) preorder: Vec<usize>,
}

impl OutlineTree {
    pub(crate) fn new(spans: &[OutlineSpan]) -> Self {
        let mut offsets = vec![0; spans.len() + 1];
        for parent in spans.iter().filter_map(|span| span.parent.index()) {
            offsets[parent + 1] += 1;
        }
        for index in 0..spans.len() {
            offsets[index + 1] += offsets[index];
        }
        let mut next = offsets.clone();
        let mut children = vec![0; offsets[spans.len()]];
        let mut roots = Vec::new();
        for (index, span) in spans.iter().enumerate() {
            match span.parent.index() {
                Some(parent) => {
                    children[next[parent]] = index;
                    next[parent] += 1;
                }
                None => roots.push(index),
            }
        }
        let mut preorder = Vec::with_capacity(spans.len());
        let mut stack: Vec<usize> = roots.iter().rev().copied().collect();
        while let Some(span) = stack.pop() {
            preorder.push(span);
            stack.extend(children[offsets[span]..offsets[span + 1]].iter().rev());
        }
        Self {
            offsets,
            children,
            roots,
            preorder,
        }
    }

    pub(crate) fn children(&self, span: usize) -> &[usize] {
        &self.children[self.offsets[span]..self.offsets[span + 1]]
    }

    /// Returns the root that represents the trace to the user: the longest one, preferring spans without a parent id.
    pub(super) fn main_root(&self, spans: &[OutlineSpan]) -> usize {
        let rank = |root: &usize| {
            (
                spans[*root].parent == ParentRef::None,
                spans[*root].duration,
                Reverse(*root),
            )
        };
        self.roots.iter().copied().max_by_key(rank).unwrap_or_default()
    }
}
