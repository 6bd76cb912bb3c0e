//! Decides which span of a trace is the parent of another. Queries, the service graph and every view of a trace use
//! these rules:
//!
//! - A parent id refers to the first span that has it.
//! - Zipkin clients pass their span id to the server, whose span then has the same id, and the same parent or none. A
//!   Collector forwards both spans unchanged. Such a server span is the child of the client span, and gets the children.
//! - vt's own Zipkin receiver gives such a server span a [new id](SpanId::unshared), but its children may arrive in an
//!   earlier request and keep the old one. In a tree, the server span gets these children too, except those that started
//!   before it: its children use its clock, so those belong to the client. The service graph finds the same call either
//!   way.
//! - Where a tree is needed, the first span of a cycle becomes a root.

use super::{Span, SpanKind};
use crate::ids::SpanId;
use hashbrown::HashMap;

/// In a trace with up to this many spans, a linear search finds a parent faster than a hash map.
const MAX_LINEAR_SEARCH_SPANS: usize = 48;

/// The location of a span's parent within its trace.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum ParentRef {
    /// The span is a root.
    #[default]
    None,
    /// The parent is not among the spans of the trace.
    Missing,
    /// The parent is at this index.
    At(u32),
}

impl ParentRef {
    /// The inverse of [`Self::to_code`]. An index that is too large remains out of bounds.
    pub fn from_code(code: i64) -> Self {
        match code {
            0.. => Self::At(u32::try_from(code).unwrap_or(u32::MAX)),
            -1 => Self::None,
            _ => Self::Missing,
        }
    }

    /// Returns the parent's index, -1 for no parent, or -2 for a missing one.
    pub fn to_code(self) -> i64 {
        match self {
            Self::At(index) => index.into(),
            Self::None => -1,
            Self::Missing => -2,
        }
    }

    pub fn index(self) -> Option<usize> {
        match self {
            Self::At(index) => Some(index as usize),
            Self::None | Self::Missing => None,
        }
    }
}

/// The fields of a span that determine its place in the trace.
#[derive(Clone, Copy, Debug)]
pub struct SpanLineage {
    pub id: SpanId,
    pub parent: Option<SpanId>,
    pub kind: SpanKind,
    /// In nanoseconds. Only [`early_children`] depend on it.
    pub start: u64,
}

impl From<&Span> for SpanLineage {
    fn from(span: &Span) -> Self {
        Self {
            id: span.span_id,
            parent: span.parent_span_id,
            kind: span.kind,
            start: span.start.0,
        }
    }
}

/// Returns the parent of each span, without cycles.
pub fn resolve_tree(spans: impl IntoIterator<Item = SpanLineage>) -> Vec<ParentRef> {
    let spans = Vec::from_iter(spans);
    let mut resolver = ParentResolver::default();
    resolver.resolve(spans.iter().copied());
    for (child, server) in early_children(spans.iter().copied()) {
        if let Some(parent) = resolver.parents.get_mut(child) {
            *parent = ParentRef::At(server);
        }
    }
    break_cycles(&mut resolver.parents);
    resolver.parents
}

/// Resolves the parents in one trace after another, and reuses its buffers.
#[derive(Default)]
pub struct ParentResolver {
    ids: Vec<SpanId>,
    kinds: Vec<SpanKind>,
    parent_ids: Vec<Option<SpanId>>,
    index_by_id: HashMap<SpanId, u32>,
    parents: Vec<ParentRef>,
}

impl ParentResolver {
    /// Returns the parent of each span. The result may have cycles.
    pub fn resolve(&mut self, spans: impl IntoIterator<Item = SpanLineage>) -> &[ParentRef] {
        self.ids.clear();
        self.kinds.clear();
        self.parent_ids.clear();
        for span in spans {
            self.ids.push(span.id);
            self.kinds.push(span.kind);
            self.parent_ids.push(span.parent);
        }
        let is_small = self.ids.len() <= MAX_LINEAR_SEARCH_SPANS;
        if !is_small {
            self.index_by_id.clear();
            for (index, id) in (0..).zip(&self.ids) {
                self.index_by_id.entry(*id).or_insert(index);
            }
        }
        let first_with_id = |id: SpanId| match is_small {
            true => self.ids.iter().position(|other| *other == id).map(|index| index as u32),
            false => self.index_by_id.get(&id).copied(),
        };
        let parent = |id: &Option<SpanId>| match id {
            None => ParentRef::None,
            Some(id) => first_with_id(*id).map_or(ParentRef::Missing, ParentRef::At),
        };
        self.parents.clear();
        self.parents.extend(self.parent_ids.iter().map(parent));
        let mut spans = (0..).zip(&self.ids).zip(&self.kinds);
        let may_share = |kind: &SpanKind| matches!(*kind, SpanKind::CLIENT | SpanKind::SERVER);
        if spans.any(|((index, id), kind)| may_share(kind) && first_with_id(*id) != Some(index)) {
            separate_shared_ids(&mut self.parents, &self.ids, &self.kinds);
        }
        &self.parents
    }
}

/// Applies the rule for early children to the parent ids of a trace, for clients that build the tree themselves.
pub fn reparent_early_children(spans: &mut [Span]) {
    for (child, _) in early_children(spans.iter().map(SpanLineage::from)) {
        if let Some(child) = spans.get_mut(child) {
            child.parent_span_id = child.parent_span_id.map(SpanId::unshared);
        }
    }
}

/// Returns the index of each child that names a server span by its old id, with the index of that server span.
pub fn early_children(spans: impl Iterator<Item = SpanLineage> + Clone) -> Vec<(usize, u32)> {
    let mut servers_by_old_id = HashMap::new();
    for (index, span) in (0..).zip(spans.clone()) {
        let old_id = span.id.unshared();
        if span.parent == Some(old_id) && old_id != span.id {
            servers_by_old_id.entry(old_id).or_insert((index, span.start));
        }
    }
    if servers_by_old_id.is_empty() {
        return Vec::new();
    }
    let children = spans.enumerate().filter_map(|(index, span)| {
        let parent = span.parent.filter(|id| *id != span.id && *id != span.id.unshared())?;
        let (server, server_start) = *servers_by_old_id.get(&parent)?;
        (span.start >= server_start).then_some((index, server))
    });
    children.collect()
}

/// Applies the rule for shared ids to parents that were resolved by id alone, such as those that a block stores. All
/// children of an id must have the same parent.
pub fn separate_shared_ids(parents: &mut [ParentRef], ids: &[SpanId], kinds: &[SpanKind]) {
    let spans_of_kind = |wanted: SpanKind| {
        let spans = (0..).zip(ids.iter().zip(parents.iter())).zip(kinds);
        spans.filter_map(move |(span, kind)| (*kind == wanted).then_some(span))
    };
    let mut clients: HashMap<SpanId, (u32, ParentRef)> = HashMap::new();
    for (index, (id, parent)) in spans_of_kind(SpanKind::CLIENT) {
        clients.entry(*id).or_insert((index, *parent));
    }
    let mut servers = HashMap::new();
    let mut callers = Vec::new();
    for (index, (id, parent)) in spans_of_kind(SpanKind::SERVER) {
        if let Some((client, client_parent)) = clients.get(id)
            && [*client_parent, ParentRef::None, ParentRef::At(index)].contains(parent)
        {
            servers.entry(*id).or_insert(index);
            callers.push((index, *client));
        }
    }
    for parent in parents.iter_mut() {
        if let Some(server) = parent.index().and_then(|index| servers.get(ids.get(index)?)) {
            *parent = ParentRef::At(*server);
        }
    }
    for (server, client) in callers {
        if let Some(parent) = parents.get_mut(server as usize) {
            *parent = ParentRef::At(client);
        }
    }
}

/// Makes the first span of each cycle a root.
pub fn break_cycles(parents: &mut [ParentRef]) {
    // Without clock skew, parents come before their children, which rules out cycles.
    let mut spans = parents.iter().enumerate();
    if spans.all(|(index, parent)| parent.index().is_none_or(|parent| parent < index)) {
        return;
    }
    // For each span, the start of the upward walk that first visited it.
    let mut walks = vec![None; parents.len()];
    for start in 0..parents.len() {
        let parent_of = |span: &usize| parents.get(*span)?.index();
        let mut next = Some(start);
        while let Some(walk @ None) = next.and_then(|span| walks.get_mut(span)) {
            *walk = Some(start);
            next = next.as_ref().and_then(parent_of);
        }
        if let Some(revisited) = next.filter(|span| walks.get(*span) == Some(&Some(start))) {
            let others = std::iter::successors(parent_of(&revisited), parent_of);
            let first = others.take_while(|span| *span != revisited).fold(revisited, usize::min);
            if let Some(parent) = parents.get_mut(first) {
                *parent = ParentRef::None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ParentRef::{At, Missing};
    use super::*;

    const ROOT: ParentRef = ParentRef::None;
    const INTERNAL: SpanKind = SpanKind::INTERNAL;
    const CLIENT: SpanKind = SpanKind::CLIENT;
    const SERVER: SpanKind = SpanKind::SERVER;

    /// Each span is its id, its parent's id or 0, and its kind. Checks the linear search and the hash map.
    #[track_caller]
    fn assert_parents(spans: &[(u8, u8, SpanKind)], expected: &[ParentRef]) {
        for padding in [0, MAX_LINEAR_SEARCH_SPANS] {
            let others = (100..).take(padding).map(|id| (id, 0, INTERNAL));
            let lineages = spans
                .iter()
                .copied()
                .chain(others)
                .map(|(id, parent, kind)| SpanLineage {
                    id: SpanId([id; 8]),
                    parent: (parent != 0).then_some(SpanId([parent; 8])),
                    kind,
                    start: 0,
                });
            assert_eq!(&resolve_tree(lineages)[..spans.len()], expected, "{padding}");
        }
    }

    #[test]
    fn a_parent_is_the_first_span_with_its_id_in_any_position() {
        assert_parents(
            &[(2, 1, INTERNAL), (1, 0, INTERNAL), (1, 0, INTERNAL), (3, 9, INTERNAL)],
            &[At(1), ROOT, ROOT, Missing],
        );
    }

    #[test]
    fn a_server_that_shares_its_clients_id_is_its_child_and_gets_the_children() {
        for server_parent in [1, 0] {
            assert_parents(
                &[
                    (1, 0, SERVER),
                    (2, 1, CLIENT),
                    (2, server_parent, SERVER),
                    (3, 2, INTERNAL),
                ],
                &[ROOT, At(0), At(1), At(2)],
            );
        }
        // A server that names the shared id as its parent is not its own.
        assert_parents(&[(2, 2, SERVER), (2, 0, CLIENT)], &[At(1), ROOT]);
        // The server's clock is behind, and the parent of both is not stored.
        assert_parents(
            &[(2, 1, SERVER), (2, 1, CLIENT), (3, 2, INTERNAL)],
            &[At(1), Missing, At(0)],
        );
    }

    #[test]
    fn a_server_with_a_new_id_gets_the_children_that_arrived_before_it() {
        let spans = [(2, 0, CLIENT), (3, 2, INTERNAL), (!2, 2, SERVER), (4, !2, INTERNAL)];
        assert_parents(&spans, &[ROOT, At(2), At(0), At(2)]);
        // The client span is not stored.
        assert_parents(&spans[1..], &[At(1), Missing, At(1)]);

        let mut spans = spans.map(|(id, parent, _)| Span {
            span_id: SpanId([id; 8]),
            parent_span_id: (parent != 0).then_some(SpanId([parent; 8])),
            ..Span::default()
        });
        reparent_early_children(&mut spans);
        let parents = spans.map(|span| span.parent_span_id.map(|id| id.0[0]));
        assert_eq!(parents, [None, Some(!2), Some(2), Some(!2)]);
    }

    #[test]
    fn a_client_keeps_the_children_that_started_before_its_server() {
        let spans = [(2, 1, 10), (3, 2, 19), (4, 2, 20), (!2, 2, 20)].map(|(id, parent, start)| SpanLineage {
            id: SpanId([id; 8]),
            parent: Some(SpanId([parent; 8])),
            kind: INTERNAL,
            start,
        });
        assert_eq!(resolve_tree(spans), [Missing, At(0), At(3), At(0)]);
    }

    #[test]
    fn a_server_with_another_parent_only_happens_to_have_the_same_id() {
        assert_parents(
            &[(1, 0, SERVER), (2, 1, CLIENT), (3, 1, CLIENT), (2, 3, SERVER)],
            &[ROOT, At(0), At(0), At(2)],
        );
    }

    #[test]
    fn the_first_span_of_a_cycle_becomes_a_root() {
        let internal = |pairs: &[(u8, u8)]| Vec::from_iter(pairs.iter().map(|(id, parent)| (*id, *parent, INTERNAL)));
        assert_parents(&internal(&[(1, 1)]), &[ROOT]);
        assert_parents(&internal(&[(1, 2), (2, 1), (3, 2)]), &[ROOT, At(0), At(1)]);
        // The walk starts at a descendant of the cycle.
        assert_parents(
            &internal(&[(1, 3), (2, 4), (3, 2), (4, 3)]),
            &[At(2), ROOT, At(1), At(2)],
        );
    }
}
