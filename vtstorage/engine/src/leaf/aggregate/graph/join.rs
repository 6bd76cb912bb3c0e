//! Assembles traces from the loaded fragments of several sources, and assigns each call to the source of the span that
//! represents it.

use super::calls::CallCollector;
use super::fragments::LoadedFragments;
use super::values::ValueInterner;
use super::{RunningGraphQuery, SourceCalls, TRACES_PER_YIELD, map_in_parallel};
use crate::leaf::fragments::TraceFragment;
use common_model::span::parents::{ParentRef, ParentResolver, SpanLineage};
use common_plan::query::graph::{CallMatcher, GraphSpan};
use common_plan::schedule::maybe_yield;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Maximum number of parallel tasks. Each task groups calls for every target, so more tasks duplicate more work.
const MAX_TASKS: usize = 8;

/// Joins all fragments of a set of traces.
pub(super) struct FragmentJoin {
    pub(super) graph: Arc<RunningGraphQuery>,
    /// The targets, followed by the other sources.
    pub(super) sources: Vec<LoadedFragments>,
    /// The values that the codes in all sources refer to.
    pub(super) values: ValueInterner,
    pub(super) targets: Arc<Vec<Mutex<SourceCalls>>>,
    /// True if a span may have a record in several sources.
    pub(super) with_versions: bool,
    /// True if the sources have only a [piece](super::pieces) of a trace.
    pub(super) is_piece: bool,
}

/// Identifies a loaded span.
#[derive(Clone, Copy)]
struct LoadedSpanRef {
    source: u32,
    position: u32,
}

/// One assembled trace. The buffers are reused for the next trace.
#[derive(Default)]
struct JoinedTrace {
    spans: Vec<LoadedSpanRef>,
    nodes: Vec<GraphSpan>,
    lineages: Vec<SpanLineage>,
    resolver: ParentResolver,
}

impl FragmentJoin {
    /// Adds the calls of the traces with these numbers to the targets.
    pub(super) fn run(self, traces: Range<u32>) -> Result<(), StorageError> {
        let query = self.graph.query.clone();
        let task_count = query.pool.threads().clamp(1, MAX_TASKS);
        let tasks = split(&traces, traces.len().div_ceil(task_count).max(TRACES_PER_YIELD)).collect();
        map_in_parallel(&query, tasks, move |traces| self.add_calls(&traces))?;
        Ok(())
    }

    fn add_calls(&self, traces: &Range<u32>) -> Result<(), StorageError> {
        let new_calls = |_| CallCollector::new(&self.graph, &self.values);
        let mut calls: Vec<CallCollector<'_>> = (0..self.targets.len()).map(new_calls).collect();
        let mut matcher = CallMatcher::default();
        let mut trace = JoinedTrace::default();
        let mut fragments: Vec<(u32, &TraceFragment)> = Vec::new();
        for traces in split(traces, TRACES_PER_YIELD) {
            maybe_yield()?;
            fragments.clear();
            for (source, loaded) in (0..).zip(&self.sources) {
                let source_fragments = TraceFragment::within(&loaded.fragments, &traces);
                fragments.extend(source_fragments.iter().map(|fragment| (source, fragment)));
            }
            fragments.sort_by_key(|(_, fragment)| fragment.trace);
            for fragments in fragments.chunk_by(|a, b| a.1.trace == b.1.trace) {
                self.assemble(fragments, &mut trace);
                let spans = &trace.spans;
                let locate = |position: u32| {
                    let span = spans.get(position as usize)?;
                    Some((&self.sources.get(span.source as usize)?.spans, span.position as usize))
                };
                matcher.for_each_call(&trace.nodes, |call| {
                    if self.is_piece && !call.is_certain(&trace.nodes) {
                        return;
                    }
                    let owner = spans.get(call.span_index() as usize);
                    if let Some(calls) = owner.and_then(|span| calls.get_mut(span.source as usize)) {
                        calls.add(&call, locate);
                    }
                });
            }
        }
        for (calls, target) in calls.into_iter().zip(self.targets.iter()) {
            maybe_yield()?;
            calls.add_to(&mut target.lock())?;
        }
        Ok(())
    }

    fn assemble(&self, fragments: &[(u32, &TraceFragment)], trace: &mut JoinedTrace) {
        trace.spans.clear();
        for (source, fragment) in fragments {
            let source = *source;
            let positions = fragment.rows.clone();
            trace
                .spans
                .extend(positions.map(|position| LoadedSpanRef { source, position }));
        }
        if self.with_versions {
            self.remove_duplicates(&mut trace.spans);
        }
        trace.nodes.clear();
        trace.spans.retain(|span| {
            let position = span.position as usize;
            let source = self.sources.get(span.source as usize);
            let found = source.and_then(|source| source.spans.nodes.get(position).zip(source.ids.get(position)));
            if let Some((node, ids)) = found {
                trace.nodes.push(*node);
                trace.lineages.push(SpanLineage {
                    id: ids.span,
                    parent: (node.parent != ParentRef::None).then_some(ids.parent),
                    kind: node.kind,
                    start: 0,
                });
            }
            found.is_some()
        });
        let parents = trace.resolver.resolve(trace.lineages.drain(..));
        for (node, parent) in trace.nodes.iter_mut().zip(parents) {
            node.parent = *parent;
        }
    }

    /// Keeps the record with the earliest epoch of each span. The choice must not depend on which sources are targets,
    /// because their calls may be found by different batches or queries.
    fn remove_duplicates(&self, spans: &mut Vec<LoadedSpanRef>) {
        let to_record = |span: LoadedSpanRef| {
            let source = self.sources.get(span.source as usize)?;
            let position = span.position as usize;
            let version = source.versions.as_ref()?.get(position)?;
            let id = source.ids.get(position)?.span;
            let kind = source.spans.nodes.get(position)?.kind;
            Some(((version.start, id, kind, version.name), *version, span))
        };
        let mut records: Vec<_> = spans.drain(..).filter_map(to_record).collect();
        records.sort_by_key(|(identity, version, _)| (*identity, Reverse(version.ending)));
        records.dedup_by(|(identity, version, span), (kept_identity, kept_version, kept_span)| {
            let is_duplicate = identity == kept_identity && kept_version.ending.supersedes(version.ending);
            if is_duplicate && version.epoch < kept_version.epoch {
                kept_version.epoch = version.epoch;
                *kept_span = *span;
            }
            is_duplicate
        });
        spans.extend(records.into_iter().map(|(_, _, span)| span));
    }
}

/// Splits `range` into consecutive ranges of at most `length` numbers.
fn split(range: &Range<u32>, length: usize) -> impl Iterator<Item = Range<u32>> + use<> {
    let end = range.end;
    let starts = range.clone().step_by(length);
    starts.map(move |start| start..end.min(start.saturating_add(length as u32)))
}
