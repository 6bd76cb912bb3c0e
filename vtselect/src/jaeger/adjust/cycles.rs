//! Breaks reference cycles. Clients treat all references within a trace, including links, as ancestors and follow them
//! to the root. If there is no root, they hang or show nothing.

use super::add_warning;
use common_model::ids::SpanId;
use common_model::span::parents::{ParentRef, break_cycles};
use common_model::span::{Span, SpanLink};
use hashbrown::HashMap;
use std::collections::BTreeSet;

/// True if any span links to a span of the same trace other than its parent. If not, only parent references can form a
/// cycle.
pub(crate) fn has_intra_trace_links(spans: &[Span]) -> bool {
    spans
        .iter()
        .any(|span| span.links.iter().any(|link| is_intra_trace_link(link, span)))
}

/// Removes parent references and links until no span is its own ancestor.
pub(crate) fn remove(spans: &mut [Span]) {
    let mut index_by_id = HashMap::with_capacity(spans.len());
    for (index, span) in spans.iter().enumerate() {
        // If several spans have the same id, clients use the first one.
        index_by_id.entry(span.span_id).or_insert(index);
    }
    break_parent_cycles(spans, &index_by_id);
    if has_intra_trace_links(spans) {
        break_link_cycles(spans, &index_by_id);
    }
}

fn is_intra_trace_link(link: &SpanLink, span: &Span) -> bool {
    link.trace_id == span.trace_id && Some(link.span_id) != span.parent_span_id
}

type SpanIndexById = HashMap<SpanId, usize>;

fn parent_index(spans: &[Span], index_by_id: &SpanIndexById, index: usize) -> Option<usize> {
    let parent = spans.get(index)?.parent_span_id?;
    index_by_id.get(&parent).copied()
}

/// Breaks each cycle of parent references by making its earliest span a root.
fn break_parent_cycles(spans: &mut [Span], index_by_id: &SpanIndexById) {
    let parent =
        |index| parent_index(spans, index_by_id, index).map_or(ParentRef::Missing, |at| ParentRef::At(at as u32));
    let mut parents: Vec<ParentRef> = (0..spans.len()).map(parent).collect();
    break_cycles(&mut parents);
    for (span, parent) in spans.iter_mut().zip(parents) {
        if (parent == ParentRef::None || span.parent_span_id == Some(span.span_id))
            && let Some(parent) = span.parent_span_id.take()
        {
            add_warning(span, format!("parent {parent} removed: the span is its own ancestor"));
        }
    }
}

/// Sorts the spans topologically, so that each comes after the spans that it references. When a cycle blocks the sort,
/// the earliest span whose parent is already emitted loses its links to spans that are not.
fn break_link_cycles(spans: &mut [Span], index_by_id: &SpanIndexById) {
    let mut order = SpanTopologicalSort::new(spans, index_by_id);
    while let Some(index) = order.next() {
        if order.has_pending_references(index)
            && let Some(span) = spans.get_mut(index)
        {
            let links = std::mem::take(&mut span.links);
            let is_kept = |link: &SpanLink| {
                !is_intra_trace_link(link, span)
                    || index_by_id
                        .get(&link.span_id)
                        .is_none_or(|target| order.is_emitted(*target))
            };
            let (kept, removed): (Vec<_>, Vec<_>) = links.into_iter().partition(is_kept);
            span.links = kept;
            for link in removed {
                let id = link.span_id;
                add_warning(
                    span,
                    format!("link to span {id} removed: the span would be its own ancestor"),
                );
            }
        }
        order.emit(index);
    }
}

/// State of a topological sort of spans by their references (Kahn's algorithm).
struct SpanTopologicalSort {
    /// Spans whose references have all been emitted.
    ready: Vec<usize>,
    /// Spans that no longer wait for their parent, but may wait for linked spans.
    blocked_by_links: BTreeSet<usize>,
    /// Number of references that each span still waits for; `None` once the span is emitted.
    pending_references: Vec<Option<usize>>,
    /// For each span, the spans that reference it, and whether they reference it as their parent.
    referrers: Vec<Vec<(usize, bool)>>,
}

impl SpanTopologicalSort {
    fn new(spans: &[Span], index_by_id: &SpanIndexById) -> Self {
        let mut order = Self {
            ready: Vec::new(),
            blocked_by_links: BTreeSet::new(),
            pending_references: vec![Some(0); spans.len()],
            referrers: vec![Vec::new(); spans.len()],
        };
        for (index, span) in spans.iter().enumerate() {
            let parent = parent_index(spans, index_by_id, index);
            let links = span.links.iter().filter(|link| is_intra_trace_link(link, span));
            let linked = links.filter_map(|link| index_by_id.get(&link.span_id).copied());
            let mut count = 0;
            for (target, is_parent) in parent
                .map(|parent| (parent, true))
                .into_iter()
                .chain(linked.map(|l| (l, false)))
            {
                if let Some(referring) = order.referrers.get_mut(target) {
                    referring.push((index, is_parent));
                    count += 1;
                }
            }
            if let Some(missing) = order.pending_references.get_mut(index) {
                *missing = Some(count);
            }
            if count == 0 {
                order.ready.push(index);
            } else if parent.is_none() {
                order.blocked_by_links.insert(index);
            }
        }
        order
    }

    fn is_emitted(&self, index: usize) -> bool {
        self.pending_references.get(index) == Some(&None)
    }

    fn has_pending_references(&self, index: usize) -> bool {
        self.pending_references
            .get(index)
            .is_some_and(|missing| missing.is_some_and(|count| count > 0))
    }

    /// Returns the next span to emit, preferring one without pending references.
    fn next(&mut self) -> Option<usize> {
        while let Some(index) = self.ready.pop().or_else(|| self.blocked_by_links.pop_first()) {
            if !self.is_emitted(index) {
                return Some(index);
            }
        }
        None
    }

    fn emit(&mut self, index: usize) {
        if let Some(missing) = self.pending_references.get_mut(index) {
            *missing = None;
        }
        let referring = self.referrers.get_mut(index).map(std::mem::take);
        for (waiting, is_child) in referring.unwrap_or_default() {
            if let Some(Some(missing)) = self.pending_references.get_mut(waiting) {
                *missing = missing.saturating_sub(1);
                match *missing {
                    0 => self.ready.push(waiting),
                    _ if is_child => drop(self.blocked_by_links.insert(waiting)),
                    _ => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TraceId;
    use proptest::prelude::*;

    const TRACE: TraceId = TraceId([7; 16]);

    fn id(number: usize) -> SpanId {
        SpanId((number as u64 + 1).to_be_bytes())
    }

    /// Builds a trace from the parent index and link indexes of each span.
    fn trace(spans: &[(Option<usize>, Vec<usize>)]) -> Vec<Span> {
        let link = |target: &usize| SpanLink {
            trace_id: TRACE,
            span_id: id(*target),
            ..SpanLink::default()
        };
        let span = |(number, (parent, links)): (usize, &(Option<usize>, Vec<usize>))| Span {
            trace_id: TRACE,
            span_id: id(number),
            parent_span_id: parent.map(id),
            links: links.iter().map(link).collect(),
            ..Span::default()
        };
        spans.iter().enumerate().map(span).collect()
    }

    fn without_cycles(spans: &[(Option<usize>, Vec<usize>)]) -> Vec<(Option<usize>, Vec<usize>)> {
        let mut trace = trace(spans);
        remove(&mut trace);
        let number = |id: SpanId| u64::from_be_bytes(id.0) as usize - 1;
        let references = |span: &Span| {
            let links = span.links.iter().map(|link| number(link.span_id)).collect();
            (span.parent_span_id.map(number), links)
        };
        trace.iter().map(references).collect()
    }

    #[test]
    fn cycles_are_broken_at_their_earliest_span() {
        for (spans, expected) in [
            // A root that links to its descendant
            (
                vec![(None, vec![2]), (Some(0), vec![]), (Some(1), vec![])],
                vec![(None, vec![]), (Some(0), vec![]), (Some(1), vec![])],
            ),
            // A span that is its own parent
            (
                vec![(Some(0), vec![]), (Some(0), vec![])],
                vec![(None, vec![]), (Some(0), vec![])],
            ),
            // Two spans that are each other's parent, and a child of one
            (
                vec![(Some(1), vec![]), (Some(0), vec![]), (Some(1), vec![])],
                vec![(None, vec![]), (Some(0), vec![]), (Some(1), vec![])],
            ),
            // A longer cycle
            (
                vec![(Some(1), vec![]), (Some(2), vec![]), (Some(0), vec![])],
                vec![(None, vec![]), (Some(2), vec![]), (Some(0), vec![])],
            ),
            // Links between branches, one of which closes a cycle
            (
                vec![
                    (None, vec![]),
                    (Some(0), vec![4]),
                    (Some(0), vec![3]),
                    (Some(1), vec![]),
                    (Some(2), vec![]),
                ],
                vec![
                    (None, vec![]),
                    (Some(0), vec![]),
                    (Some(0), vec![3]),
                    (Some(1), vec![]),
                    (Some(2), vec![]),
                ],
            ),
            // No cycle: links to a sibling, to the parent, and to a span that is not in the trace
            (
                vec![(None, vec![]), (Some(0), vec![2, 0]), (Some(0), vec![77])],
                vec![(None, vec![]), (Some(0), vec![2, 0]), (Some(0), vec![77])],
            ),
        ] {
            assert_eq!(without_cycles(&spans), expected, "{spans:?}");
        }
    }

    /// True if any span is reachable from itself.
    fn has_cycle(spans: &[(Option<usize>, Vec<usize>)]) -> bool {
        let mut rest: Vec<usize> = (0..spans.len()).collect();
        loop {
            let before = rest.len();
            let now = rest.clone();
            let refers = |index: &usize| {
                let (parent, links) = &spans[*index];
                parent.iter().chain(links).any(|target| now.contains(target))
            };
            rest.retain(refers);
            if rest.len() == before {
                return !rest.is_empty();
            }
        }
    }

    proptest! {
        #[test]
        fn all_cycles_are_removed_and_acyclic_traces_are_unchanged(
            spans in prop::collection::vec((prop::option::of(0..9_usize), prop::collection::vec(0..9_usize, 0..3)), 0..9),
        ) {
            let after = without_cycles(&spans);
            prop_assert!(!has_cycle(&after), "{:?}", after);
            if !has_cycle(&spans) {
                prop_assert_eq!(after, spans);
            }
        }
    }

    #[test]
    fn long_chains_and_many_cycles_are_handled_quickly() {
        let span_count = 100_000;
        let chain: Vec<_> = (0..span_count)
            .map(|n| (Some((n + 1) % span_count), vec![(n + 7) % span_count]))
            .collect();
        assert_eq!(
            without_cycles(&chain)
                .iter()
                .filter(|(parent, _)| parent.is_none())
                .count(),
            1
        );
        let pairs: Vec<_> = (0..span_count).map(|n| (Some(n ^ 1), vec![])).collect();
        assert_eq!(
            without_cycles(&pairs)
                .iter()
                .filter(|(parent, _)| parent.is_none())
                .count(),
            span_count / 2
        );
    }
}
