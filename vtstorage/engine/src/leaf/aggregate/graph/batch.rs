//! Finds the calls of some sources, its *targets*, once the fragments of their traces are known.
//!
//! The split traces are loaded and joined in as many steps as the query's free memory requires. Memory usage therefore
//! depends neither on the time range nor on how many blocks a trace is spread over. A single trace that does not fit is
//! joined in pieces, if the plan has a trace limit. For a rollup, its targets are reported instead.

use super::cache::{self, CachedCalls};
use super::fragments::LoadedFragments;
use super::join::FragmentJoin;
use super::values::ValueInterner;
use super::{MEMORY_PURPOSE, RunningGraphQuery, SourceCalls, local, map_in_parallel, pieces};
use crate::leaf::fragments::{FragmentSearch, NumberedTraces, TraceFragment, fitting_prefix_len};
use crate::leaf::query::LeafQuery;
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::RowSet;

/// A step uses at most this many bytes, and at most a third of the query's free memory, because other plans of the
/// request may run concurrently.
const MAX_STEP_BYTES: usize = 192 << 20;
const FREE_MEMORY_DIVISOR: usize = 3;

fn spans_per_step(graph: &RunningGraphQuery) -> usize {
    let context = &graph.query.context;
    let free = context.memory_limit().saturating_sub(context.memory_used());
    (free / FREE_MEMORY_DIVISOR).min(MAX_STEP_BYTES) / LoadedFragments::bytes_per_span(&graph.graph_query)
}

/// A block, or all heads together, with spans of the batch's traces.
pub(super) struct BatchSource {
    /// `None` for the heads.
    pub(super) block: Option<Arc<StoredBlock>>,
    /// Ordered by trace.
    pub(super) fragments: Vec<TraceFragment>,
    pub(super) is_target: bool,
    /// For a target block, the rows whose calls are counted.
    pub(super) matching: Option<RowSet>,
    /// For a target block, the key under which its calls are cached.
    cache_key: Option<u128>,
}

impl BatchSource {
    /// Returns the sources in which a search has found fragments in the query's extent. None of them is a target yet.
    pub(super) fn all(query: &LeafQuery, search: &FragmentSearch) -> Vec<Self> {
        let blocks = search.blocks.values().map(|found| {
            let fragments = found.fragments.iter();
            let visible = fragments
                .filter(|fragment| query.is_in_extent(found.block.epoch(), search.traces.hash(fragment.trace)));
            (Some(found.block.clone()), Vec::from_iter(visible.cloned()))
        });
        let sources = blocks.chain([(None, search.in_heads.clone())]);
        let with_fragments = sources.filter(|(_, fragments)| !fragments.is_empty());
        let to_source = |(block, fragments)| Self {
            block,
            fragments,
            is_target: false,
            matching: None,
            cache_key: None,
        };
        with_fragments.map(to_source).collect()
    }

    /// Returns `None` for the heads.
    pub(super) fn key(&self) -> Option<(Date, BlockId)> {
        self.block.as_ref().map(|block| (block.day, block.id))
    }

    /// Returns the fragments of a target whose calls may be counted.
    fn counted_fragments(&self) -> impl Iterator<Item = &TraceFragment> {
        let is_counted = |fragment: &&TraceFragment| {
            let matching = self.matching.as_ref();
            self.is_target && matching.is_none_or(|matching| matching.contains_any(&fragment.rows))
        };
        self.fragments.iter().filter(is_counted)
    }
}

pub(super) struct JoinBatch {
    graph: Arc<RunningGraphQuery>,
    /// The targets, followed by the other sources.
    sources: Vec<BatchSource>,
    target_count: usize,
    traces: Arc<NumberedTraces>,
    /// For each trace, the number of spans to join. It is 0 if the trace is complete within one block, or not needed.
    split_spans: Vec<u32>,
    /// False once a block could not be read.
    is_complete: AtomicBool,
}

impl JoinBatch {
    /// Passes the calls of the targets among `sources` to the query's sink.
    pub(super) fn run(
        graph: &Arc<RunningGraphQuery>,
        search: &FragmentSearch,
        mut sources: Vec<BatchSource>,
    ) -> Result<(), StorageError> {
        if !graph.is_for_rollup() {
            add_cached_calls(graph, &mut sources, search.traces.ids.len())?;
        }
        sources.sort_by_key(|source| !source.is_target);
        let batch = Self {
            graph: graph.clone(),
            split_spans: count_split_spans(&graph.query, &sources, search.traces.ids.len()),
            target_count: sources.partition_point(|source| source.is_target),
            sources,
            traces: search.traces.clone(),
            is_complete: search.is_complete.into(),
        };
        Arc::new(batch).add_calls()
    }

    fn add_calls(self: Arc<Self>) -> Result<(), StorageError> {
        let graph = &self.graph;
        let shared = self.clone();
        let targets = (0..self.target_count).collect();
        let calls = map_in_parallel(&graph.query, targets, move |target| {
            shared.local_calls(&shared.sources[target]).map(Mutex::new)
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
            if let (Some(block), Some(key), true) = (&target.block, target.cache_key, calls.is_complete) {
                cache::store_calls(block, key, calls.groups.groups(), calls.max_weight);
            }
            graph.finish_source(target.block.as_deref(), calls)?;
        }
        Ok(())
    }

    fn is_split(&self, fragment: &TraceFragment) -> bool {
        let spans = self.split_spans.get(fragment.trace as usize);
        spans.is_some_and(|spans| *spans > 0)
    }

    /// Returns the calls of a target's traces that are not split.
    fn local_calls(&self, target: &BatchSource) -> Result<SourceCalls, StorageError> {
        let graph = &self.graph;
        let query = &graph.query;
        let mut calls = graph.new_source_calls();
        let (Some(block), Some(matching)) = (&target.block, &target.matching) else {
            for head in query.candidate_heads() {
                query.record_rows_scanned(&query.head_rows(head)?);
            }
            return Ok(calls);
        };
        let mut local = RowSet::empty(matching.row_count());
        for fragment in target.fragments.iter().filter(|fragment| !self.is_split(fragment)) {
            local.insert_range(fragment.rows.clone());
        }
        local.intersect(matching);
        calls.is_complete = query.read_block(block, |rows| {
            query.record_block_scanned();
            query.record_rows_scanned(rows);
            if !local.is_empty() {
                local::add_calls(graph, block, rows, &local, &mut calls)?;
            }
            Ok(true)
        })?;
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
            if self.graph.is_for_rollup() {
                self.report_huge_trace(&traces);
                return Ok(());
            }
            return self.join_in_pieces(&traces, spans, calls);
        }
        self.join_sources(traces, None, spans, calls)
    }

    /// True if a trace with so many spans need not be joined as a whole. The rest of the memory is left for the
    /// buffers of the join.
    fn is_too_large(&self, spans: usize) -> bool {
        let context = &self.graph.query.context;
        let bytes = spans * LoadedFragments::bytes_per_span(&self.graph.graph_query);
        let has_fallback = context.trace_limit().is_some() || self.graph.is_for_rollup();
        has_fallback && bytes > context.memory_limit() / 2
    }

    /// Records the target blocks that have spans of one trace, whose calls are left out.
    fn report_huge_trace(&self, trace: &Range<u32>) {
        for target in self.sources.iter().take(self.target_count) {
            if let Some(block) = &target.block
                && !TraceFragment::within(&target.fragments, trace).is_empty()
            {
                self.graph.incomplete_blocks.lock().insert(block.location);
            }
        }
    }

    /// Adds the calls of one trace that its [`pieces`] show with certainty.
    fn join_in_pieces(
        self: &Arc<Self>,
        trace: &Range<u32>,
        trace_spans: usize,
        calls: &Arc<Vec<Mutex<SourceCalls>>>,
    ) -> Result<(), StorageError> {
        for (target, target_calls) in self.sources.iter().zip(calls.iter()) {
            // Cached calls would also be used by queries that need exact ones, and would come without the warning.
            target_calls.lock().is_complete &= TraceFragment::within(&target.fragments, trace).is_empty();
        }
        for piece in pieces::split_trace(&self.graph.query, &self.sources, trace, spans_per_step(&self.graph)) {
            let has_target = piece.sources.iter().any(|source| *source < self.target_count);
            if has_target && !self.is_too_large(piece.spans) {
                self.join_sources(trace.clone(), Some(piece.sources), piece.spans, calls)?;
            }
        }
        let caveats = self.graph.query.context.caveats();
        caveats.add_truncated_trace(self.traces.id(trace.start), trace_spans as u64);
        Ok(())
    }

    /// Joins the fragments of `traces` in all sources, or in those of a `piece`. They have so many spans.
    fn join_sources(
        self: &Arc<Self>,
        traces: Range<u32>,
        piece: Option<Vec<usize>>,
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
        let is_piece = piece.is_some();
        let sources = map_in_parallel(&graph.query, (0..self.sources.len()).collect(), {
            let batch = self.clone();
            let traces = traces.clone();
            let values = values.clone();
            move |source| {
                let mut loaded = if piece.as_ref().is_none_or(|piece| piece.contains(&source)) {
                    batch.load(source, &traces, with_versions)?
                } else {
                    LoadedFragments::new(&batch.graph, with_versions)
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
            is_piece,
        };
        join.run(traces)
    }

    /// True if the sources span several epochs. A span has one visible row within an epoch, but it may have one in each
    /// epoch.
    fn has_several_epochs(&self) -> bool {
        let graph = &self.graph;
        let mut epochs = Vec::new();
        for source in &self.sources {
            match &source.block {
                Some(block) => epochs.push(block.epoch()),
                None => epochs.extend(graph.query.heads().map(|head| head.batch.epoch)),
            }
        }
        epochs.dedup();
        epochs.len() > 1
    }

    fn load(&self, source: usize, traces: &Range<u32>, with_versions: bool) -> Result<LoadedFragments, StorageError> {
        let graph = &self.graph;
        let mut loaded = LoadedFragments::new(graph, with_versions);
        let is_target = source < self.target_count;
        let Some(source) = self.sources.get(source) else {
            return Ok(loaded);
        };
        let Some(block) = &source.block else {
            let is_joined = |trace: &u32| traces.contains(trace) && self.split_spans[*trace as usize] > 0;
            let trace_number = |id: &TraceId, hash| self.traces.number(id, hash).filter(is_joined);
            loaded.add_heads(&graph.query, trace_number, is_target)?;
            return Ok(loaded);
        };
        let fragments = TraceFragment::within(&source.fragments, traces).iter();
        let fragments: Vec<TraceFragment> = fragments.filter(|fragment| self.is_split(fragment)).cloned().collect();
        if fragments.is_empty() {
            return Ok(loaded);
        }
        let loaded = graph.query.read_block(block, |rows| {
            loaded.add_block(&graph.query, rows, block.epoch(), &fragments, source.matching.as_ref())?;
            Ok(Some(loaded))
        })?;
        self.is_complete.fetch_and(loaded.is_some(), Ordering::Relaxed);
        Ok(loaded.unwrap_or_else(|| LoadedFragments::new(graph, with_versions)))
    }
}

/// Adds the calls of the targets that are cached, which then cease to be targets. Sets the cache keys of the others.
fn add_cached_calls(
    graph: &RunningGraphQuery,
    sources: &mut [BatchSource],
    trace_count: usize,
) -> Result<(), StorageError> {
    // For each trace, the fingerprint of its blocks. `None` if it is in the heads, which change with every write.
    let mut fingerprints = vec![Some(0u64); trace_count];
    for source in sources.iter() {
        let of_source = (source.block.as_ref()).map(|block| cache::fingerprint(&graph.query, block));
        for fragment in &source.fragments {
            let sum = &mut fingerprints[fragment.trace as usize];
            *sum = sum.zip(of_source).map(|(sum, added)| sum.wrapping_add(added));
        }
    }
    for target in sources.iter_mut().filter(|source| source.is_target) {
        let add = |sum: u64, fragment: &TraceFragment| Some(sum.wrapping_add(fingerprints[fragment.trace as usize]?));
        let inputs = target.counted_fragments().try_fold(0, add);
        let (Some(block), Some(inputs)) = (&target.block, inputs) else {
            continue;
        };
        target.cache_key = graph.cache_key(block, inputs);
        if let Some(cached) = target.cache_key.and_then(|key| block.cached::<CachedCalls>(key)) {
            graph.finish_source(Some(block), SourceCalls::from_cache(&cached, &graph.graph_query))?;
            target.is_target = false;
            target.matching = None;
        }
    }
    Ok(())
}

/// Computes [`JoinBatch::split_spans`]. Rows in heads are not ordered by trace, so their traces always count as split.
/// So do those with a superseded row, which must not serve as a parent: a rewrite of its block would change the calls.
fn count_split_spans(query: &LeafQuery, sources: &[BatchSource], trace_count: usize) -> Vec<u32> {
    let mut totals = vec![(0u32, false); trace_count];
    for source in sources {
        let current = (source.block.as_ref()).and_then(|block| query.view.current_rows_of_block(block));
        let superseded = current.map(|rows| rows.complement());
        for fragment in &source.fragments {
            let (spans, is_split) = &mut totals[fragment.trace as usize];
            *is_split |= *spans > 0 || source.block.is_none();
            *is_split |= superseded
                .as_ref()
                .is_some_and(|rows| rows.contains_any(&fragment.rows));
            *spans = spans.saturating_add(fragment.rows.len() as u32);
        }
    }
    let mut split_spans = vec![0; trace_count];
    for fragment in sources.iter().flat_map(BatchSource::counted_fragments) {
        if let (spans, true) = totals[fragment.trace as usize] {
            split_spans[fragment.trace as usize] = spans;
        }
    }
    split_spans
}
