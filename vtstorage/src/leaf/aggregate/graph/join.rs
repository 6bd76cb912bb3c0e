//! Assembles traces from the loaded fragments of several sources, and gives each call to the source of the span that stands for it.

use super::calls::Calls;
use super::fragments::{Fragment, LoadedFragments};
use super::values::Values;
use super::{RunningGraph, SourceCalls, TRACES_PER_TURN, map_in_parallel};
use crate::engine::error::StorageError;
use common::ids::SpanId;
use common::query::graph::{Node, Pairing, Parent, SharedIds, separate_sides};
use common::schedule::give_way;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

/// Each task groups calls for every target, so more tasks repeat more work.
const MAX_TASKS: usize = 8;

/// In a trace with up to so many spans, a linear search finds a parent faster than a hash map.
const MAX_LINEAR_SEARCH: usize = 48;

/// All fragments of some traces.
pub(super) struct FragmentJoin {
    pub(super) graph: Arc<RunningGraph>,
    /// The targets come first
    pub(super) sources: Vec<LoadedFragments>,
    /// The codes in all sources refer to these
    pub(super) values: Values,
    pub(super) targets: Arc<Vec<Mutex<SourceCalls>>>,
    /// A span may have a record in several sources
    pub(super) with_versions: bool,
}

/// A loaded span.
#[derive(Clone, Copy)]
struct SpanRef {
    source: u32,
    position: u32,
}

/// One trace. The buffers are reused for the next one.
#[derive(Default)]
struct JoinedTrace {
    spans: Vec<SpanRef>,
    nodes: Vec<Node>,
    ids: Vec<SpanId>,
    parent_ids: Vec<SpanId>,
    places: HashMap<SpanId, u32>,
    shared_ids: SharedIds,
}

impl FragmentJoin {
    /// Adds the calls of the traces with these numbers to the targets.
    pub(super) fn run(self, traces: Range<u32>) -> Result<(), StorageError> {
        let query = self.graph.query.clone();
        let task_count = query.pool.threads().clamp(1, MAX_TASKS);
        let tasks = split(&traces, traces.len().div_ceil(task_count).max(TRACES_PER_TURN)).collect();
        map_in_parallel(&query, tasks, move |traces| self.add_calls(&traces))?;
        Ok(())
    }

    fn add_calls(&self, traces: &Range<u32>) -> Result<(), StorageError> {
        let new_calls = |_| Calls::new(&self.graph.what, &self.values);
        let mut calls: Vec<Calls<'_>> = (0..self.targets.len()).map(new_calls).collect();
        let mut pairing = Pairing::default();
        let mut trace = JoinedTrace::default();
        let mut fragments: Vec<(u32, &Fragment)> = Vec::new();
        for traces in split(traces, TRACES_PER_TURN) {
            give_way()?;
            fragments.clear();
            for (source, loaded) in (0..).zip(&self.sources) {
                let own = Fragment::within(&loaded.fragments, &traces);
                fragments.extend(own.iter().map(|fragment| (source, fragment)));
            }
            fragments.sort_by_key(|(_, fragment)| fragment.trace);
            for fragments in fragments.chunk_by(|a, b| a.1.trace == b.1.trace) {
                self.assemble(fragments, &mut trace);
                let spans = &trace.spans;
                let locate = |place: u32| {
                    let span = spans.get(place as usize)?;
                    Some((&self.sources.get(span.source as usize)?.spans, span.position as usize))
                };
                pairing.each_call(&trace.nodes, |call| {
                    let owner = spans.get(call.place() as usize);
                    if let Some(calls) = owner.and_then(|span| calls.get_mut(span.source as usize)) {
                        calls.add(&call, locate);
                    }
                });
            }
        }
        for (calls, target) in calls.into_iter().zip(self.targets.iter()) {
            give_way()?;
            let mut target = target.lock();
            let has_weights = calls.add_to(&mut target.groups);
            target.has_weights |= has_weights;
        }
        Ok(())
    }

    fn assemble(&self, fragments: &[(u32, &Fragment)], trace: &mut JoinedTrace) {
        trace.spans.clear();
        for (source, fragment) in fragments {
            let source = *source;
            let positions = fragment.spans.clone();
            trace
                .spans
                .extend(positions.map(|position| SpanRef { source, position }));
        }
        if self.with_versions {
            self.remove_repeats(&mut trace.spans);
        }
        trace.nodes.clear();
        trace.ids.clear();
        trace.parent_ids.clear();
        trace.spans.retain(|span| {
            let position = span.position as usize;
            let source = self.sources.get(span.source as usize);
            let found = source.and_then(|source| source.spans.nodes.get(position).zip(source.ids.get(position)));
            if let Some((node, ids)) = found {
                trace.nodes.push(*node);
                trace.ids.push(ids.span);
                trace.parent_ids.push(ids.parent);
            }
            found.is_some()
        });
        trace.resolve_parents();
    }

    /// Keeps the record with the earliest epoch of each span. The choice must not depend on which sources are targets, because their calls
    /// may be found by different batches or queries.
    fn remove_repeats(&self, spans: &mut Vec<SpanRef>) {
        let identity_and_epoch = |span: &SpanRef| {
            let source = self.sources.get(span.source as usize)?;
            let position = span.position as usize;
            let version = source.versions.as_ref()?.get(position)?;
            let id = source.ids.get(position)?.span;
            let kind = source.spans.nodes.get(position)?.kind;
            Some(((version.start, id, kind, version.name), version.epoch))
        };
        spans.sort_by_key(identity_and_epoch);
        spans.dedup_by_key(|span| identity_and_epoch(span).map(|(identity, _)| identity));
    }
}

impl JoinedTrace {
    /// All children of an id get the same parent, also if a client and a server span share it: [`separate_sides`] relies on that.
    fn resolve_parents(&mut self) {
        let is_small = self.ids.len() <= MAX_LINEAR_SEARCH;
        if !is_small {
            self.places.clear();
            for (place, id) in (0..).zip(&self.ids) {
                self.places.entry(*id).or_insert(place);
            }
        }
        for (node, parent) in self.nodes.iter_mut().zip(&self.parent_ids) {
            if node.parent == Parent::None {
                continue;
            }
            let place = if is_small {
                self.ids.iter().position(|id| id == parent).map(|place| place as u32)
            } else {
                self.places.get(parent).copied()
            };
            node.parent = place.map_or(Parent::Missing, Parent::At);
        }
        if self.shared_ids.may_be_in(&self.nodes) {
            separate_sides(&mut self.nodes, &self.ids);
        }
    }
}

/// Consecutive ranges of at most `length` numbers.
fn split(range: &Range<u32>, length: usize) -> impl Iterator<Item = Range<u32>> + use<> {
    let end = range.end;
    let starts = range.clone().step_by(length);
    starts.map(move |start| start..end.min(start.saturating_add(length as u32)))
}
