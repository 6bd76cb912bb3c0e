//! The parent-child structure of a trace, by span index.

use common_model::span::Span;
use common_model::span::parents::{ParentRef, resolve_tree};

/// The parent and children of each span.
pub(super) struct SpanHierarchy {
    /// The index of each span's parent, if the parent is stored.
    pub(super) parents: Vec<Option<usize>>,
    /// The indices of each span's children, in span order.
    pub(super) children: Vec<Vec<usize>>,
}

impl SpanHierarchy {
    pub(super) fn new(spans: &[Span]) -> Self {
        let parents = resolve_tree(spans.iter().map(Into::into));
        let parents: Vec<Option<usize>> = parents.into_iter().map(ParentRef::index).collect();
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
