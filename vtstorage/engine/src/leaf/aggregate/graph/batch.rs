//! Finds the calls of sources that have partners, one batch at a time. The sources whose calls a batch computes are its
//! *targets*.
//!
//! A batch numbers the traces relevant to its targets in hash order, and finds their fragments in the directories of
//! the targets and their partners. The split traces are then loaded and joined in as many steps as the query's free
//! memory requires. Memory usage therefore depends neither on the time range nor on how many blocks a trace is spread
//! over. A single trace that does not fit is joined within each target, if the plan has a trace limit. The build of
//! a rollup reports the targets of such a trace instead.

use super::directory::{SortedHashes, TraceDirectory};
use super::fragments::{LoadedFragments, TraceFragment};
use super::join::FragmentJoin;
use super::partners::{SourceId, fitting_prefix_len};
use super::values::ValueInterner;
use super::{MEMORY_PURPOSE, RunningGraphQuery, SourceCalls, local, map_in_parallel};
use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use common_plan::contract::QueryContext;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSet;

/// A step uses at most this many bytes, and at most a third of the query's free memory, because other plans of the
/// request may run concurrently.
const MAX_STEP_BYTES: usize = 192 << 20;
const FREE_MEMORY_DIVISOR: usize = 3;

/// The targets of a batch fill this percentage of a step. The rest is left for the fragments in other partners.
const TARGET_PERCENT: usize = 70;

/// Approximate size of one target trace in the tables of a batch, in bytes.
const TRACE_BYTES: usize = 32;

/// Adds the calls of `sources`, which must be ordered by time, to the total.
pub(super) fn add_calls(graph: &Arc<RunningGraphQuery>, mut sources: &[SourceId]) -> Result<(), StorageError> {
    while !sources.is_empty() {
        let rows = sources.iter().map(|source| match graph.partners.block(*source) {
            Some(block) => block.summary.rows as usize,
            None => graph.query.heads().map(|head| head.batch.rows.len()).sum(),
        });
        let (targets, rest) = sources.split_at(fitting_prefix_len(rows, spans_per_step(graph) * TARGET_PERCENT / 100));
        sources = rest;
        Arc::new(JoinBatch::plan(graph, targets)?).run()?;
    }
    Ok(())
}

fn spans_per_step(graph: &RunningGraphQuery) -> usize {
    let context = &graph.query.context;
    let free = context.memory_limit().saturating_sub(context.memory_used());
    (free / FREE_MEMORY_DIVISOR).min(MAX_STEP_BYTES) / LoadedFragments::bytes_per_span(&graph.graph_query)
}

/// A target, or a partner of one.
struct BatchSource {
    id: SourceId,
    /// The source's fragments of the batch's traces, ordered by trace.
    fragments: Vec<TraceFragment>,
    /// For a target block, the rows whose calls are counted.
    matching: Option<RowSet>,
}

struct JoinBatch {
    graph: Arc<RunningGraphQuery>,
    /// The targets, followed by their partners.
    sources: Vec<BatchSource>,
    target_count: usize,
    /// The hashes of the batch's traces. The position of a hash is the number of its trace.
    traces: Arc<SortedHashes>,
    /// For each trace, the number of spans to join, or 0 if the trace is complete within one block.
    split_spans: Vec<u32>,
    /// False once a block could not be read.
    is_complete: Arc<AtomicBool>,
    /// Holds the memory reservation for the tables above.
    _memory: QueryContext,
}

impl JoinBatch {
    fn plan(graph: &Arc<RunningGraphQuery>, targets: &[SourceId]) -> Result<Self, StorageError> {
        let memory = graph.query.context.scoped();
        let is_complete = Arc::new(AtomicBool::new(true));
        let shared = graph.clone();
        let selections = map_in_parallel(&graph.query, targets.to_vec(), move |target| {
            select_in_target(&shared, target)
        })?;

        let mut hashes = Vec::new();
        let mut sources = Vec::new();
        let mut partners = Vec::new();
        for (target, selection) in targets.iter().zip(selections) {
            is_complete.fetch_and(selection.is_some(), Ordering::Relaxed);
            let selection = selection.unwrap_or_default();
            if !selection.hashes.is_empty() {
                partners.extend(graph.partners.partners_of(*target));
            }
            hashes.extend(selection.hashes);
            sources.push((*target, selection.matching));
        }
        partners.retain(|partner| !targets.contains(partner));
        partners.sort_unstable();
        partners.dedup();
        sources.extend(partners.into_iter().map(|partner| (partner, None)));
        // The stable sort merges the sorted runs of the targets.
        hashes.sort();
        hashes.dedup();
        hashes.shrink_to_fit();
        memory.reserve(hashes.len() * TRACE_BYTES, MEMORY_PURPOSE)?;
        let traces = Arc::new(SortedHashes::new(hashes));

        let sources = map_in_parallel(&graph.query, sources, {
            let graph = graph.clone();
            let traces = traces.clone();
            let memory = memory.clone();
            let is_complete = is_complete.clone();
            move |(id, matching)| {
                let fragments = find_fragments(&graph, id, &traces)?;
                is_complete.fetch_and(fragments.is_some(), Ordering::Relaxed);
                let fragments = fragments.unwrap_or_default();
                memory.reserve(fragments.capacity() * size_of::<TraceFragment>(), MEMORY_PURPOSE)?;
                Ok(BatchSource {
                    id,
                    fragments,
                    matching,
                })
            }
        })?;
        Ok(Self {
            graph: graph.clone(),
            split_spans: count_split_spans(&sources, traces.len()),
            sources,
            target_count: targets.len(),
            traces,
            is_complete,
            _memory: memory,
        })
    }

    fn run(self: Arc<Self>) -> Result<(), StorageError> {
        let graph = &self.graph;
        let shared = self.clone();
        let targets = (0..self.target_count).collect();
        let calls = map_in_parallel(&graph.query, targets, move |target| {
            shared.local_calls(target).map(Mutex::new)
        })?;
        let calls = Arc::new(calls);

        let mut first = 0;
        while first < self.split_spans.len() {
            let sizes = self.split_spans.iter().skip(first).map(|spans| *spans as usize);
            let end = first + fitting_prefix_len(sizes, spans_per_step(graph));
            self.join(first..end, &calls)?;
            first = end;
        }

        let is_complete = self.is_complete.load(Ordering::Relaxed);
        for (target, calls) in self.sources.iter().zip(calls.iter()) {
            let mut calls = std::mem::replace(&mut *calls.lock(), graph.new_source_calls());
            calls.is_complete &= is_complete;
            graph.finish_source(graph.partners.block(target.id), calls)?;
        }
        Ok(())
    }

    fn is_split(&self, fragment: &TraceFragment) -> bool {
        let spans = self.split_spans.get(fragment.trace as usize);
        spans.is_some_and(|spans| *spans > 0)
    }

    /// Returns the calls of a target's traces that are not split.
    fn local_calls(&self, target: usize) -> Result<SourceCalls, StorageError> {
        let graph = &self.graph;
        let mut calls = graph.new_source_calls();
        if let Some(target) = self.sources.get(target)
            && let Some(block) = graph.partners.block(target.id)
            && let Some(matching) = &target.matching
        {
            let mut local = RowSet::empty(matching.row_count());
            for fragment in target.fragments.iter().filter(|fragment| !self.is_split(fragment)) {
                local.insert_range(fragment.spans.clone());
            }
            local.intersect(matching);
            if !local.is_empty() {
                calls.is_complete = graph.query.read_unrestricted_block(block, |rows| {
                    local::add_calls(graph, block, rows, &local, &mut calls)?;
                    Ok(true)
                })?;
            }
        }
        Ok(calls)
    }

    /// Loads the split traces with these numbers, and adds their calls to those of the targets.
    fn join(self: &Arc<Self>, traces: Range<usize>, calls: &Arc<Vec<Mutex<SourceCalls>>>) -> Result<(), StorageError> {
        let sizes = self.split_spans.get(traces.clone()).debug_unwrap_or_default();
        let spans: usize = sizes.iter().map(|spans| *spans as usize).sum();
        if spans == 0 {
            return Ok(());
        }
        let traces = traces.start as u32..traces.end as u32;
        if traces.len() == 1 && self.is_too_large(spans) {
            if self.graph.rollup.is_some() {
                self.report_huge_trace(&traces);
                return Ok(());
            }
            return self.join_within_targets(&traces, spans, calls);
        }
        self.join_sources(traces, 0..self.sources.len(), spans, calls)
    }

    /// True if a trace with so many spans need not be joined as a whole. The rest of the memory is left for the
    /// buffers of the join.
    fn is_too_large(&self, spans: usize) -> bool {
        let context = &self.graph.query.context;
        let bytes = spans * LoadedFragments::bytes_per_span(&self.graph.graph_query);
        let has_fallback = context.trace_limit().is_some() || self.graph.rollup.is_some();
        has_fallback && bytes > context.memory_limit() / 2
    }

    /// Records the target blocks that have spans of one trace, whose calls are left out.
    fn report_huge_trace(&self, trace: &Range<u32>) {
        for target in self.sources.iter().take(self.target_count) {
            if let Some(block) = self.graph.partners.block(target.id)
                && !TraceFragment::within(&target.fragments, trace).is_empty()
            {
                self.graph.huge_trace_blocks.lock().insert(block.location);
            }
        }
    }

    /// Adds the calls of one trace whose caller and callee are in the same target.
    fn join_within_targets(
        self: &Arc<Self>,
        trace: &Range<u32>,
        trace_spans: usize,
        calls: &Arc<Vec<Mutex<SourceCalls>>>,
    ) -> Result<(), StorageError> {
        let mut trace_id = None;
        for (index, (target, target_calls)) in self.sources.iter().zip(calls.iter()).enumerate() {
            let Some(fragment) = TraceFragment::within(&target.fragments, trace).first() else {
                continue;
            };
            // Cached calls would also be used by queries that need exact ones, and would come without the warning.
            target_calls.lock().is_complete = false;
            if trace_id.is_none() {
                trace_id = self.trace_id(target.id, fragment)?;
            }
            if !self.is_too_large(fragment.spans.len()) {
                self.join_sources(trace.clone(), index..index + 1, fragment.spans.len(), calls)?;
            }
        }
        if let Some(id) = trace_id {
            let partial = self.graph.query.context.caveats();
            partial.add_truncated_trace(id, trace_spans as u64);
        }
        Ok(())
    }

    /// Returns the id of a fragment's trace, or `None` if its source cannot be read.
    fn trace_id(&self, source: SourceId, fragment: &TraceFragment) -> Result<Option<TraceId>, StorageError> {
        let query = &self.graph.query;
        let Some(block) = self.graph.partners.block(source) else {
            let mut rows = query.heads().flat_map(|head| &head.batch.rows);
            let row = rows.find(|row| self.traces.positions(row.hash).next() == Some(fragment.trace as usize));
            return Ok(row.map(|row| row.trace_id));
        };
        query.read_unrestricted_block(block, |rows| {
            let mut traces = rows.traces(query.tenant())?.into_iter();
            let found = traces.find(|(_, rows)| rows.contains(&fragment.spans.start));
            Ok(found.map(|(id, _)| id))
        })
    }

    /// Joins the fragments of `traces` in the `included` sources, which have so many spans.
    fn join_sources(
        self: &Arc<Self>,
        traces: Range<u32>,
        included: Range<usize>,
        spans: usize,
        calls: &Arc<Vec<Mutex<SourceCalls>>>,
    ) -> Result<(), StorageError> {
        let graph = &self.graph;
        let memory = graph.query.context.scoped();
        memory.reserve(
            spans * LoadedFragments::bytes_per_span(&graph.graph_query),
            MEMORY_PURPOSE,
        )?;

        let values = Arc::new(Mutex::new(ValueInterner::new()));
        let with_versions = self.has_several_epochs();
        let sources = map_in_parallel(&graph.query, (0..self.sources.len()).collect(), {
            let batch = self.clone();
            let traces = traces.clone();
            let values = values.clone();
            move |source| {
                let mut loaded = if included.contains(&source) {
                    batch.load(source, &traces, with_versions)?
                } else {
                    LoadedFragments::new(&batch.graph.graph_query, with_versions)
                };
                let codes = values.lock().merge(&loaded.spans.values);
                loaded.recode(&codes);
                Ok(loaded)
            }
        })?;
        let join = FragmentJoin {
            graph: graph.clone(),
            sources,
            values: std::mem::replace(&mut *values.lock(), ValueInterner::new()),
            targets: calls.clone(),
            with_versions,
        };
        join.run(traces)
    }

    /// True if the sources span several epochs. A span has one visible row within an epoch, but it may have one in each
    /// epoch.
    fn has_several_epochs(&self) -> bool {
        let graph = &self.graph;
        let mut epochs = Vec::new();
        for source in &self.sources {
            match graph.partners.block(source.id) {
                Some(block) => epochs.push(block.epoch()),
                None => epochs.extend(graph.query.heads().map(|head| head.batch.epoch)),
            }
        }
        epochs.dedup();
        epochs.len() > 1
    }

    fn load(&self, source: usize, traces: &Range<u32>, with_versions: bool) -> Result<LoadedFragments, StorageError> {
        let graph = &self.graph;
        let mut loaded = LoadedFragments::new(&graph.graph_query, with_versions);
        let is_target = source < self.target_count;
        let Some(source) = self.sources.get(source) else {
            return Ok(loaded);
        };
        let Some(block) = graph.partners.block(source.id) else {
            let trace_number = |hash| {
                let number = self.traces.positions(hash).next()? as u32;
                traces.contains(&number).then_some(number)
            };
            loaded.add_heads(&graph.query, trace_number, is_target)?;
            return Ok(loaded);
        };
        let fragments = TraceFragment::within(&source.fragments, traces).iter();
        let fragments: Vec<TraceFragment> = fragments.filter(|fragment| self.is_split(fragment)).cloned().collect();
        if fragments.is_empty() {
            return Ok(loaded);
        }
        // A block without rows in the extent also returns `None`. The calls are then not cached, which is harmless.
        let loaded = graph.query.read_block(block, |rows| {
            loaded.add_block(&graph.query, rows, block.epoch(), &fragments, source.matching.as_ref())?;
            Ok(Some(loaded))
        })?;
        self.is_complete.fetch_and(loaded.is_some(), Ordering::Relaxed);
        Ok(loaded.unwrap_or_else(|| LoadedFragments::new(&graph.graph_query, with_versions)))
    }
}

/// The part of a target that is relevant to the query.
#[derive(Default)]
struct TargetSelection {
    /// The matching rows. `None` for the heads, and for a block without matching rows.
    matching: Option<RowSet>,
    /// The hashes of the traces that may have matching calls, in ascending order.
    hashes: Vec<u64>,
}

/// Applies the query's filter to a target. Returns `None` if the target cannot be read.
fn select_in_target(graph: &RunningGraphQuery, target: SourceId) -> Result<Option<TargetSelection>, StorageError> {
    let query = &graph.query;
    let Some(block) = graph.partners.block(target) else {
        for head in query.candidate_heads() {
            query.record_rows_scanned(&query.head_rows(head)?);
        }
        return Ok(Some(TargetSelection {
            matching: None,
            hashes: graph.heads.hashes().to_vec(),
        }));
    };
    let matching = query.read_block(block, |rows| local::matching_rows(graph, block, rows).map(Some))?;
    let matching = match matching {
        None => return Ok(None),
        Some(None) => return Ok(Some(TargetSelection::default())),
        Some(Some(matching)) => matching,
    };
    Ok(
        TraceDirectory::from_block(query, block)?.map(|directory| TargetSelection {
            hashes: directory.hashes_with(&matching),
            matching: Some(matching),
        }),
    )
}

/// Returns a source's fragments of `traces`, or `None` if the source cannot be read.
fn find_fragments(
    graph: &RunningGraphQuery,
    source: SourceId,
    traces: &SortedHashes,
) -> Result<Option<Vec<TraceFragment>>, StorageError> {
    if traces.len() == 0 {
        return Ok(Some(Vec::new()));
    }
    let directory = match graph.partners.block(source) {
        Some(block) => TraceDirectory::from_block(&graph.query, block)?,
        None => Some(graph.heads.clone()),
    };
    Ok(directory.map(|directory| {
        let fragments = directory.hashes().iter().enumerate().filter_map(|(entry, hash)| {
            Some(TraceFragment {
                trace: traces.positions(*hash).next()? as u32,
                spans: directory.rows(entry),
            })
        });
        fragments.collect()
    }))
}

/// Computes [`JoinBatch::split_spans`]. Rows in heads are not ordered by trace, so their traces always count as split.
fn count_split_spans(sources: &[BatchSource], trace_count: usize) -> Vec<u32> {
    let mut totals = vec![(0u32, false); trace_count];
    for source in sources {
        for fragment in &source.fragments {
            if let Some((spans, is_split)) = totals.get_mut(fragment.trace as usize) {
                *is_split |= *spans > 0 || source.id == SourceId::HEADS;
                *spans = spans.saturating_add(fragment.spans.len() as u32);
            }
        }
    }
    let totals = totals.into_iter();
    totals
        .map(|(spans, is_split)| if is_split { spans } else { 0 })
        .collect()
}
