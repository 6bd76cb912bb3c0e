//! The parent-child structure of a trace, and the structural relations derived from it.

use super::table::TraceSpans;
use super::{RelationMode, SpanRelation};
use common_model::ids::SpanId;
use common_model::invariant::DebugUnwrap;
use common_model::span::SpanKind;
use common_model::span::parents::{ParentRef, SpanLineage, resolve_tree};
use std::collections::HashMap;

/// Marks a span without a parent.
const NO_PARENT: u32 = u32::MAX;

/// The spans of a trace as a set of trees. Spans are identified by their index in the trace.
#[derive(Debug)]
pub(super) struct SpanForest {
    /// The parent of each span, or [`NO_PARENT`].
    parents: Vec<u32>,
    /// All spans in topological order: parents before their children.
    order: Vec<u32>,
}

/// What siblings have in common. Their parent need not be stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum SiblingKey {
    ParentId(SpanId),
    /// The client span whose id a server span shares.
    Client(u32),
}

impl SpanForest {
    pub(super) fn new(spans: &TraceSpans<'_>) -> Self {
        let lineages = spans.nodes().map(|node| SpanLineage {
            id: node.span_id,
            parent: Some(node.parent).filter(|parent| !parent.is_zero()),
            kind: SpanKind(node.kind),
            start: node.start,
        });
        let parents = resolve_tree(lineages).into_iter().map(|parent| match parent {
            ParentRef::At(index) => index,
            ParentRef::None | ParentRef::Missing => NO_PARENT,
        });
        let parents: Vec<u32> = parents.collect();
        let order = if parents
            .iter()
            .zip(0..)
            .all(|(parent, span)| *parent == NO_PARENT || *parent < span)
        {
            // The common case if clocks are in sync: parents already precede their children.
            (0..spans.len()).collect()
        } else {
            topological_order(&parents)
        };
        Self { parents, order }
    }

    pub(super) fn parent(&self, span: u32) -> Option<u32> {
        self.parents
            .get(span as usize)
            .copied()
            .filter(|parent| *parent != NO_PARENT)
    }

    /// Returns the number of children of each span.
    pub(super) fn child_counts(&self) -> Vec<u32> {
        let mut counts = vec![0; self.parents.len()];
        for parent in &self.parents {
            // `NO_PARENT` is out of range, so it is skipped.
            if let Some(count) = counts.get_mut(*parent as usize) {
                *count += 1;
            }
        }
        counts
    }

    /// Returns the spans that a relation selects from `left` and `right`. Both inputs and the result are in ascending
    /// order.
    pub(super) fn select_related(
        &self,
        spans: &TraceSpans<'_>,
        (relation, mode): (SpanRelation, RelationMode),
        left: &[u32],
        right: &[u32],
    ) -> Vec<u32> {
        let related = &self.related_to(spans, relation, left);
        let right_spans = |is_related: bool| {
            right
                .iter()
                .copied()
                .filter(move |span| is_set(related, *span) == is_related)
        };
        match mode {
            RelationMode::Related => right_spans(true).collect(),
            RelationMode::Unrelated => right_spans(false).collect(),
            RelationMode::Both => {
                let others = self.related_to(spans, relation.mirrored(), right);
                let mut both: Vec<u32> = left.iter().copied().filter(|span| is_set(&others, *span)).collect();
                both.extend(right_spans(true));
                both.sort_unstable();
                both.dedup();
                both
            }
        }
    }

    /// Returns, for each span, whether it has the given relation to any span in `targets`.
    fn related_to(&self, spans: &TraceSpans<'_>, relation: SpanRelation, targets: &[u32]) -> Vec<bool> {
        let mut found = vec![false; self.parents.len()];
        match relation {
            SpanRelation::Child => {
                let is_target = membership_flags(self.parents.len(), targets);
                let is_child = self.parents.iter().map(|parent| is_set(&is_target, *parent));
                found.iter_mut().zip(is_child).for_each(|(found, value)| *found = value);
            }
            SpanRelation::Parent => targets
                .iter()
                .filter_map(|span| self.parent(*span))
                .for_each(|parent| set_at(&mut found, parent, true)),
            SpanRelation::Descendant => {
                let is_target = membership_flags(self.parents.len(), targets);
                for span in &self.order {
                    if let Some(parent) = self.parent(*span)
                        && (is_set(&is_target, parent) || is_set(&found, parent))
                    {
                        set_at(&mut found, *span, true);
                    }
                }
            }
            SpanRelation::Ancestor => {
                let is_target = membership_flags(self.parents.len(), targets);
                for span in self.order.iter().rev() {
                    if let Some(parent) = self.parent(*span)
                        && (is_set(&is_target, *span) || is_set(&found, *span))
                    {
                        set_at(&mut found, parent, true);
                    }
                }
            }
            SpanRelation::Sibling => self.mark_siblings(spans, targets, &mut found),
        }
        found
    }

    fn mark_siblings(&self, spans: &TraceSpans<'_>, targets: &[u32], found: &mut [bool]) {
        let mut targets_by_parent: HashMap<SiblingKey, u32> = HashMap::new();
        for key in targets.iter().filter_map(|span| self.sibling_key(spans, *span)) {
            *targets_by_parent.entry(key).or_default() += 1;
        }
        let is_target = membership_flags(found.len(), targets);
        for ((found, is_target), span) in found.iter_mut().zip(is_target).zip(0..) {
            let target_count = self
                .sibling_key(spans, span)
                .and_then(|key| targets_by_parent.get(&key));
            *found = target_count.is_some_and(|count| *count > u32::from(is_target));
        }
    }

    /// Returns `None` for a root.
    pub(super) fn sibling_key(&self, spans: &TraceSpans<'_>, span: u32) -> Option<SiblingKey> {
        let parent_id = spans.node(span).parent;
        match self.parent(span) {
            // The span arrived before its parent, which then got a new id.
            Some(parent) if spans.node(parent).span_id == parent_id.unshared() => {
                Some(SiblingKey::ParentId(parent_id.unshared()))
            }
            Some(parent) if spans.node(parent).span_id != parent_id => Some(SiblingKey::Client(parent)),
            _ => (!parent_id.is_zero()).then_some(SiblingKey::ParentId(parent_id)),
        }
    }

    /// Returns the nested set bounds of each span, which come from numbering every span before and after all its
    /// descendants.
    pub(super) fn nested_sets(&self) -> Vec<(u32, u32)> {
        let mut sizes = vec![1u32; self.parents.len()];
        for span in self.order.iter().rev() {
            if let Some(parent) = self.parent(*span) {
                let sum = number_at(&sizes, parent) + number_at(&sizes, *span);
                set_at(&mut sizes, parent, sum);
            }
        }
        let mut depths = vec![0u32; self.parents.len()];
        for span in &self.order {
            let depth = self.parent(*span).map_or(0, |parent| number_at(&depths, parent) + 1);
            set_at(&mut depths, *span, depth);
        }
        // Parents come before their children, and children of one parent stay in their order.
        let mut order: Vec<u32> = (0..self.parents.len() as u32).collect();
        order.sort_by_key(|span| number_at(&depths, *span));
        let mut bounds = vec![(0, 0); self.parents.len()];
        // For each span, the left bound of its next child. The last element is the left bound of the next root.
        let root_slot = self.parents.len() as u32;
        let mut next = vec![0u32; self.parents.len() + 1];
        set_at(&mut next, root_slot, 1);
        for span in &order {
            let parent_slot = self.parent(*span).unwrap_or(root_slot);
            let first = number_at(&next, parent_slot);
            let size = number_at(&sizes, *span);
            set_at(&mut next, parent_slot, first + 2 * size);
            set_at(&mut next, *span, first + 1);
            set_at(&mut bounds, *span, (first, first + 2 * size - 1));
        }
        bounds
    }
}

fn membership_flags(len: usize, members: &[u32]) -> Vec<bool> {
    let mut flags = vec![false; len];
    members.iter().for_each(|span| set_at(&mut flags, *span, true));
    flags
}

fn is_set(flags: &[bool], span: u32) -> bool {
    flags.get(span as usize).copied().unwrap_or_default()
}

fn set_at<T>(values: &mut [T], span: u32, value: T) {
    if let Some(element) = values.get_mut(span as usize) {
        *element = value;
    }
}

fn number_at(numbers: &[u32], span: u32) -> u32 {
    numbers.get(span as usize).copied().debug_unwrap_or_default()
}

/// Returns all spans with parents before their children. `parents` must have no cycles.
fn topological_order(parents: &[u32]) -> Vec<u32> {
    let mut is_visited = vec![false; parents.len()];
    let mut order = Vec::with_capacity(parents.len());
    for first in 0..parents.len() as u32 {
        let path_start = order.len();
        let mut span = first;
        // Walk up to a root or to a span that is already in the order.
        while let Some(is_visited) = is_visited.get_mut(span as usize).filter(|is_visited| !**is_visited) {
            *is_visited = true;
            order.push(span);
            span = number_at(parents, span);
        }
        order.get_mut(path_start..).debug_unwrap_or_default().reverse();
    }
    order
}
