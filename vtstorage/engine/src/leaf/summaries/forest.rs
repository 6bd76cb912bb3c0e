//! The parent-child structure of a batch of [numbered spans](NumberedSpans).

use super::numbered_spans::NumberedSpans;
use crate::leaf::query::LeafQuery;
use common_model::ids::SpanId;
use common_model::span::SpanKind;
use common_model::span::parents::{ParentRef, ParentResolver, SpanLineage, early_children, resolve_tree};
use common_plan::query::SpanField;
use common_plan::query::traces::SpanRelation;
use common_plan::schedule::maybe_yield;
use std::iter::successors;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSet;

/// A span with more ancestors than this may be in a cycle.
const MAX_DEPTH: usize = 64;

const TRACES_PER_YIELD: u32 = 1 << 10;

/// Marks a span without a parent.
const NO_PARENT: u32 = u32::MAX;

/// The parent of each span, without cycles.
pub(super) struct SpanForest(Vec<u32>);

impl SpanForest {
    /// The most memory per span while a forest is read.
    pub(super) const BYTES_PER_SPAN: usize = 4 * size_of::<u64>() + size_of::<u32>();

    /// Resolves the parents of `spans`. Also returns the traces for which that fails, in ascending order. They may have
    /// two records of a span.
    pub(super) fn read(
        query: &LeafQuery,
        batch: &NumberedSpans,
        spans: &RowSet,
    ) -> Result<(Self, Vec<u32>), StorageError> {
        let [ids, parent_ids] = batch.load_numbers(query, [SpanField::SpanId, SpanField::ParentSpanId], spans)?;
        let lineage = |span: u32, kind: SpanKind, start: u64| SpanLineage {
            id: SpanId(ids[span as usize].to_be_bytes()),
            parent: Some(SpanId(parent_ids[span as usize].to_be_bytes())).filter(|parent| !parent.is_zero()),
            kind,
            start,
        };
        let mut forest = Self(vec![NO_PARENT; batch.count as usize]);
        let mut resolver = ParentResolver::default();
        let mut members = Vec::new();
        let mut sorted_ids = Vec::new();
        // The order of the spans matters only if some share an id, name a server by its old id, or form a cycle.
        let mut irregular_traces = Vec::new();
        for trace in batch.traces.iter().filter(|trace| spans.contains_any(&trace.rows)) {
            if trace.trace % TRACES_PER_YIELD == 0 {
                maybe_yield()?;
            }
            members.clear();
            members.extend(trace.rows.clone().filter(|span| spans.contains(*span)));
            sorted_ids.clear();
            sorted_ids.extend(members.iter().map(|span| ids[*span as usize]));
            sorted_ids.sort_unstable();
            let lineages = members.iter().map(|span| lineage(*span, SpanKind::default(), 0));
            forest.set_parents(&members, resolver.resolve(lineages.clone()));
            if !sorted_ids.is_sorted_by(|a, b| a < b)
                || !early_children(lineages).is_empty()
                || members.iter().any(|span| forest.may_begin_cycle(*span))
            {
                irregular_traces.push(trace);
            }
        }
        if irregular_traces.is_empty() {
            return Ok((forest, Vec::new()));
        }

        let [starts, kinds] = batch.load_numbers(query, [SpanField::Start, SpanField::Kind], spans)?;
        let kind = |span: u32| kinds[span as usize] as i32;
        let order = |span: &u32| (starts[*span as usize], ids[*span as usize], kind(*span));
        let mut unresolved = Vec::new();
        for trace in irregular_traces {
            maybe_yield()?;
            members.clear();
            members.extend(trace.rows.clone().filter(|span| spans.contains(*span)));
            members.sort_unstable_by_key(order);
            let lineages = members
                .iter()
                .map(|span| lineage(*span, SpanKind(kind(*span)), starts[*span as usize]));
            forest.set_parents(&members, &resolve_tree(lineages));
            if !members.is_sorted_by(|a, b| order(a) < order(b)) {
                unresolved.push(trace.trace);
            }
        }
        Ok((forest, unresolved))
    }

    fn set_parents(&mut self, spans: &[u32], parents: &[ParentRef]) {
        for (span, parent) in spans.iter().zip(parents) {
            self.0[*span as usize] = parent.index().map_or(NO_PARENT, |index| spans[index]);
        }
    }

    /// In every cycle, some span does not come after its parent.
    fn may_begin_cycle(&self, span: u32) -> bool {
        self.parent(span).is_some_and(|parent| parent >= span) && self.path_from(span).nth(MAX_DEPTH).is_some()
    }

    /// Returns the spans of `input` that have this relation to any span of `targets`. For siblings it returns all of
    /// them, because they may share a parent that is not stored.
    pub(super) fn related(&self, relation: SpanRelation, targets: &RowSet, input: &RowSet) -> RowSet {
        let mut found = RowSet::empty(input.row_count());
        match relation {
            SpanRelation::Child => {
                let is_child = |span: &u32| self.parent(*span).is_some_and(|parent| targets.contains(parent));
                input.iter().filter(is_child).for_each(|span| found.insert(span));
            }
            SpanRelation::Parent => {
                let parents = targets.iter().filter_map(|span| self.parent(span));
                parents.for_each(|span| found.insert(span));
            }
            SpanRelation::Descendant => {
                let mut visited = RowSet::empty(input.row_count());
                let mut path = Vec::new();
                for span in input.iter() {
                    path.extend(self.path_from(span).take_while(|span| !visited.contains(*span)));
                    for span in path.drain(..).rev() {
                        visited.insert(span);
                        if (self.parent(span)).is_some_and(|parent| targets.contains(parent) || found.contains(parent))
                        {
                            found.insert(span);
                        }
                    }
                }
            }
            SpanRelation::Ancestor => {
                for span in targets.iter() {
                    let mut ancestor = self.parent(span);
                    // The ancestors of an already visited span have been visited too.
                    while let Some(span) = ancestor.filter(|span| !found.contains(*span)) {
                        found.insert(span);
                        ancestor = self.parent(span);
                    }
                }
            }
            SpanRelation::Sibling => return input.clone(),
        }
        found.intersect(input);
        found
    }

    fn parent(&self, span: u32) -> Option<u32> {
        let parent = self.0.get(span as usize).copied();
        parent.filter(|parent| *parent != NO_PARENT)
    }

    /// Returns a span, followed by its ancestors.
    fn path_from(&self, span: u32) -> impl Iterator<Item = u32> {
        successors(Some(span), |span| self.parent(*span))
    }
}
