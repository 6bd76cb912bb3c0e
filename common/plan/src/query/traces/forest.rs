//! The parent-child structure of a trace, and the structural relations derived from it.

use super::table::TraceSpans;
use super::{RelationMode, SpanRelation};
use common_model::ids::SpanId;
use common_model::invariant::DebugUnwrap;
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

impl SpanForest {
    pub(super) fn new(spans: &TraceSpans<'_>) -> Self {
        let mut parents = resolve_parents(spans);
        let order = if parents
            .iter()
            .zip(0..)
            .all(|(parent, span)| *parent == NO_PARENT || *parent < span)
        {
            // The common case if clocks are in sync: parents already precede their children.
            (0..spans.len()).collect()
        } else {
            topological_order(&mut parents)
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
            SpanRelation::Sibling => mark_siblings(spans, targets, &mut found),
        }
        found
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

fn mark_siblings(spans: &TraceSpans<'_>, targets: &[u32], found: &mut [bool]) {
    let mut targets_by_parent: HashMap<SpanId, u32> = HashMap::new();
    for span in targets {
        *targets_by_parent.entry(spans.node(*span).parent).or_default() += 1;
    }
    targets_by_parent.remove(&SpanId::default());
    let is_target = membership_flags(found.len(), targets);
    for ((found, is_target), node) in found.iter_mut().zip(is_target).zip(spans.nodes()) {
        let target_count = targets_by_parent.get(&node.parent).copied().unwrap_or_default();
        *found = target_count > u32::from(is_target);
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

/// In traces with up to this many spans, parents are found by linear search instead of a hash map.
const MAX_LINEAR_SEARCH_SPANS: u32 = 24;

fn resolve_parents(spans: &TraceSpans<'_>) -> Vec<u32> {
    if spans.len() <= MAX_LINEAR_SEARCH_SPANS {
        let find_index = |id: SpanId| spans.nodes().position(|node| node.span_id == id);
        let parent = |id: SpanId| {
            if id.is_zero() {
                NO_PARENT
            } else {
                find_index(id).map_or(NO_PARENT, |index| index as u32)
            }
        };
        return spans.nodes().map(|node| parent(node.parent)).collect();
    }
    let mut index_by_id: HashMap<SpanId, u32> = HashMap::with_capacity(spans.len() as usize);
    for (index, node) in (0..).zip(spans.nodes()) {
        index_by_id.entry(node.span_id).or_insert(index);
    }
    let parent = |id: SpanId| {
        if id.is_zero() {
            NO_PARENT
        } else {
            index_by_id.get(&id).copied().unwrap_or(NO_PARENT)
        }
    };
    spans.nodes().map(|node| parent(node.parent)).collect()
}

/// Returns all spans with parents before their children. Breaks each cycle by removing the parent of its first span.
fn topological_order(parents: &mut [u32]) -> Vec<u32> {
    /// The traversal state of a span.
    #[derive(Clone, Copy, PartialEq)]
    enum VisitState {
        New,
        /// On the path from the current span toward its root.
        OnPath,
        Done,
    }
    let mut states = vec![VisitState::New; parents.len()];
    let mut order = Vec::with_capacity(parents.len());
    let mut path = Vec::new();
    for first in 0..parents.len() as u32 {
        let mut span = first;
        // Walk up to a root or to a span that is already done.
        while let Some(state) = states.get_mut(span as usize).filter(|state| **state == VisitState::New) {
            *state = VisitState::OnPath;
            path.push(span);
            span = number_at(parents, span);
        }
        if states.get(span as usize) == Some(&VisitState::OnPath) {
            let start = path.iter().position(|other| *other == span).debug_unwrap_or_default();
            let cycle = path.split_off(start);
            let root = cycle.iter().copied().min().unwrap_or(span);
            set_at(parents, root, NO_PARENT);
            // Rotate the cycle so that the new root comes last. The path is then emitted in reverse, from the root
            // down.
            let root_position = cycle.iter().position(|other| *other == root).debug_unwrap_or_default();
            let (above, below) = cycle.split_at(root_position + 1);
            path.extend(below.iter().chain(above));
        }
        for span in path.drain(..).rev() {
            set_at(&mut states, span, VisitState::Done);
            order.push(span);
        }
    }
    order
}
