//! The parent-child structure of a trace, by span index.

use common_model::ids::SpanId;
use common_model::span::Span;
use std::collections::HashMap;

/// The parent and children of each span.
pub(super) struct SpanHierarchy {
    /// The index of each span's parent, if the parent is stored.
    pub(super) parents: Vec<Option<usize>>,
    /// The indices of each span's children, in span order.
    pub(super) children: Vec<Vec<usize>>,
}

impl SpanHierarchy {
    pub(super) fn new(spans: &[Span]) -> Self {
        let mut index_by_id: HashMap<SpanId, usize> = HashMap::with_capacity(spans.len());
        for (index, span) in spans.iter().enumerate() {
            index_by_id.entry(span.span_id).or_insert(index);
        }
        let parent = |(index, span): (usize, &Span)| {
            let parent = index_by_id.get(&span.parent_span_id?).copied();
            parent.filter(|parent| *parent != index)
        };
        let parents: Vec<Option<usize>> = spans.iter().enumerate().map(parent).collect();
        let mut children = vec![Vec::new(); spans.len()];
        for (index, parent) in parents.iter().enumerate() {
            if let Some(children) = parent.and_then(|parent| children.get_mut(parent)) {
                children.push(index);
            }
        }
        Self { parents, children }
    }

    pub(super) fn parent(&self, span: usize) -> Option<usize> {
        self.parents.get(span).copied().flatten()
    }

    pub(super) fn children(&self, span: usize) -> &[usize] {
        self.children.get(span).map_or(&[], Vec::as_slice)
    }
}
