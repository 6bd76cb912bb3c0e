//! Finds the *fragments* of many traces: their rows in each block and in the heads.
//!
//! `numbered_traces` numbers the traces, and `window` finds the blocks that have them. The trace table of `summaries`
//! and the service graph both use these.
//!
//! [`FragmentSearch`] decides how far the graph has to search. A child can start at any time after its parent, so it
//! searches the later partitions. Looking up every trace in the earlier ones too would make the cost of a query of recent
//! data grow with the retention. So before the *horizon*, which `--storage.maxTraceDuration` sets, it looks up only the
//! traces that have no recent root. The others can have spans there if a clock is behind. But no span arrives before its
//! root has started, so only the blocks that were written since then are searched for these.

mod numbered_traces;
mod open_traces;
mod prefixes;
mod wanted;
mod window;

pub(super) use numbered_traces::{FoundTraces, NumberedTraces};
pub(super) use wanted::WantedTraces;
pub(super) use window::{BlockWithTraces, FoundBlocks, TraceWindow, look_up_blocks};

use super::fanout::map_in_parallel;
use super::query::LeafQuery;
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use common_model::threshold::Threshold;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryContext};
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::schedule::maybe_yield;
use hashbrown::{HashMap, HashSet};
use prefixes::PrefixFilter;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation, BlockRows, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource as _};
use window::{blocks_worth_scanning, search_new_blocks};

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "finding the spans of traces";

/// Approximate memory of one trace in the tables of a search and of its caller, without its fragments.
const TRACE_BYTES: usize = 80;

/// A search has at most this many traces, which may take `1 / MEMORY_LIMIT_DIVISOR` of the query's memory limit.
const MAX_TRACES_PER_SEARCH: Threshold = Threshold::new(1 << 17, 1 << 10);
const MEMORY_LIMIT_DIVISOR: usize = 8;
/// A smaller block counts as this many traces, because callers also keep some state per block.
const MIN_TRACES_PER_BLOCK: usize = 512;

/// Later partitions are searched at least this far, which covers the default retention. Without a limit, the cost of
/// building all rollups would grow with the square of the retention. A later child still finds its parent.
const MIN_CHILD_DISTANCE: Duration = Duration::from_hours(10 * 24);

/// A trace in more blocks than this, such as that of an endless loop, would make each search read all of them. Only
/// its fragments close to the wanted ones are found, and the earliest one, which has the root.
const MAX_BLOCKS_PER_TRACE: usize = 1_024;

/// Tells the client that the calls of an [endless](MAX_BLOCKS_PER_TRACE) trace are not exact.
pub(super) fn report_endless_trace(query: &LeafQuery) {
    query.context.caveats().add(
        CaveatReason::LimitReached,
        "a trace is spread over too many blocks: calls between its spans may be missing if these start far apart",
    );
}

/// Returns how long after a span its children are searched for.
pub(super) fn child_distance(query: &LeafQuery) -> Duration {
    (query.max_trace_duration).map_or(Duration::MAX, |limit| limit.max(MIN_CHILD_DISTANCE))
}

/// Returns the time range in which most other spans of the traces in `starts` are.
pub(super) fn with_margin(starts: TimeRange) -> TimeRange {
    starts.widened(CHILD_SEARCH_MARGIN)
}

/// True if the horizon for the traces of a source is close to their starts. The heads and the newest blocks have no known
/// neighbors yet, so each query of recent data would otherwise look up all their traces in two partitions. Only
/// the [open](FragmentSearch::open_traces) ones are looked up as far back as those of other sources.
fn has_close_horizon(query: &LeafQuery, source: Option<&StoredBlock>) -> bool {
    let awaits_join = |block: &StoredBlock| {
        matches!(block.location, BlockLocation::Local(_)) && query.adjacency.neighborhood(block, block.day).is_none()
    };
    query.is_for_client && query.max_trace_duration.is_some() && source.is_none_or(awaits_join)
}

/// Returns the parts of `ranges` that are within `bounds`.
fn clipped(ranges: &[TimeRange], bounds: TimeRange) -> impl Iterator<Item = TimeRange> {
    let overlapping = ranges
        .iter()
        .filter(move |range| range.overlaps(bounds.start, bounds.end));
    overlapping.map(move |range| TimeRange::new(range.start.max(bounds.start), range.end.min(bounds.end)))
}

/// Returns the number of traces that one search may have.
pub(super) fn max_traces_per_search(query: &LeafQuery) -> usize {
    (query.context.memory_limit() / MEMORY_LIMIT_DIVISOR / TRACE_BYTES).clamp(1, MAX_TRACES_PER_SEARCH.get())
}

/// Divides `blocks` into runs whose traces fit into one search. A run has one day, because its search covers the
/// partitions around all of its blocks.
pub(super) fn blocks_per_search<'b>(
    query: &LeafQuery,
    mut blocks: &'b [Arc<StoredBlock>],
) -> impl Iterator<Item = &'b [Arc<StoredBlock>]> + use<'b> {
    let max_traces = max_traces_per_search(query);
    std::iter::from_fn(move || {
        let day = blocks.first()?.day;
        let of_day = blocks.iter().take_while(|block| block.day == day);
        let sizes = of_day.map(|block| MIN_TRACES_PER_BLOCK.max(block.summary.traces as usize));
        let run;
        (run, blocks) = blocks.split_at(fitting_prefix_len(sizes, max_traces));
        Some(run)
    })
}

/// Returns the number of leading items whose total size is at most `limit`. The first item is always included, so that
/// the caller makes progress.
pub(super) fn fitting_prefix_len(sizes: impl Iterator<Item = usize>, limit: usize) -> usize {
    let mut total = 0;
    let fitting = sizes.enumerate().take_while(|(index, size)| {
        total += size;
        *index == 0 || total <= limit
    });
    fitting.count()
}

/// Consecutive rows of one trace in one source.
#[derive(Clone, Debug)]
pub(super) struct TraceFragment {
    /// The number of the trace among its [`NumberedTraces`].
    pub(super) trace: u32,
    /// Row numbers in the source, or positions among loaded spans.
    pub(super) rows: Range<u32>,
}

impl TraceFragment {
    /// Adds a row that follows all those of `fragments`.
    pub(super) fn append_row(fragments: &mut Vec<Self>, trace: u32, row: u32) {
        match fragments.last_mut() {
            Some(last) if last.trace == trace && last.rows.end == row => last.rows.end += 1,
            _ => fragments.push(Self {
                trace,
                rows: row..row + 1,
            }),
        }
    }

    /// Returns the fragments that belong to `traces`. `fragments` must be ordered by trace.
    pub(super) fn within<'f>(fragments: &'f [Self], traces: &Range<u32>) -> &'f [Self] {
        let start = fragments.partition_point(|fragment| fragment.trace < traces.start);
        let end = fragments.partition_point(|fragment| fragment.trace < traces.end);
        fragments.get(start..end).debug_unwrap_or_default()
    }
}

pub(super) struct BlockFragments {
    pub(super) block: Arc<StoredBlock>,
    /// Ordered by trace. They include superseded rows.
    pub(super) fragments: Vec<TraceFragment>,
}

/// What a block has of the traces of a search.
#[derive(Default)]
struct BlockMatches {
    fragments: Vec<TraceFragment>,
    /// The traces whose fragment has a root span, each with the start of that fragment.
    roots: Vec<(u32, UnixNanos)>,
}

/// The traces of a search that have the same horizon.
struct TraceGroup {
    numbers: Vec<u32>,
    /// The start times of most of their spans.
    near: TimeRange,
    horizon: UnixNanos,
    /// The horizon for the [open](FragmentSearch::open_traces) ones among them.
    full_horizon: UnixNanos,
}

/// The fragments of some traces in the query's extent, as far as they have been found.
pub(super) struct FragmentSearch {
    query: Arc<LeafQuery>,
    pub(super) traces: Arc<NumberedTraces>,
    /// The blocks that have any of the traces.
    pub(super) blocks: BTreeMap<(Date, BlockId), BlockFragments>,
    /// One fragment per trace for all heads together. Only its length has a meaning.
    pub(super) in_heads: Vec<TraceFragment>,
    /// The blocks of [endless](MAX_BLOCKS_PER_TRACE) traces, most of which are not read.
    pub(super) endless_blocks: Vec<Arc<StoredBlock>>,
    /// False once a block could not be read.
    pub(super) is_complete: bool,
    /// For each trace, the start of its latest fragment with a root span.
    root_starts: Vec<Option<UnixNanos>>,
    searched: HashSet<(Date, BlockId)>,
    prefixes: Arc<PrefixFilter>,
    /// Holds the reservation for the tables above.
    memory: QueryContext,
}

impl FragmentSearch {
    /// Begins a search, in the heads.
    pub(super) fn new(query: &Arc<LeafQuery>, found: Vec<FoundTraces>) -> Result<Self, StorageError> {
        let mut search = Self::in_blocks_only(query, found)?;
        search.search_heads()?;
        Ok(search)
    }

    /// Like [`Self::new`], but ignores the heads.
    pub(super) fn in_blocks_only(query: &Arc<LeafQuery>, found: Vec<FoundTraces>) -> Result<Self, StorageError> {
        let memory = query.context.scoped();
        let traces = Arc::new(NumberedTraces::new(found));
        memory.reserve(traces.ids.len() * TRACE_BYTES, MEMORY_PURPOSE)?;
        Ok(Self {
            query: query.clone(),
            root_starts: vec![None; traces.ids.len()],
            prefixes: PrefixFilter::new(traces.clone()).into(),
            traces,
            blocks: BTreeMap::new(),
            in_heads: Vec::new(),
            endless_blocks: Vec::new(),
            is_complete: true,
            searched: HashSet::new(),
            memory,
        })
    }

    /// Finds all fragments of `wanted`. The caller may know that none starts after `last_start`.
    pub(super) fn complete(
        query: &Arc<LeafQuery>,
        wanted: &[&WantedTraces],
        last_start: UnixNanos,
    ) -> Result<Self, StorageError> {
        let ends = wanted
            .iter()
            .map(|wanted| wanted.starts.end.saturating_add(child_distance(query)));
        let end = ends.max().map_or(last_start, |end| end.min(last_start));
        Self::in_ranges(query, wanted, &[TimeRange::new(UnixNanos(0), end)], |_| true)
    }

    /// Finds the fragments of `wanted` in the selected blocks that overlap `ranges`, and possibly others.
    pub(super) fn in_selected_blocks(
        query: &Arc<LeafQuery>,
        wanted: &[&WantedTraces],
        ranges: &[TimeRange],
        is_selected: impl Fn(&StoredBlock) -> bool,
    ) -> Result<Self, StorageError> {
        let trace_count = wanted.iter().map(|wanted| wanted.all.ids.len()).sum();
        let Some(blocks) = blocks_worth_scanning(query, ranges, trace_count, &is_selected) else {
            return Self::in_ranges(query, wanted, ranges, is_selected);
        };
        // This needs no horizon, and thus neither the roots of the traces nor their other spans.
        let mut search = Self::in_blocks_only(query, wanted.iter().map(|wanted| wanted.all.clone()).collect())?;
        search.read_blocks(blocks)?;
        Ok(search)
    }

    /// Finds the fragments of `wanted` in their own sources, and in the selected blocks that overlap `ranges`.
    fn in_ranges(
        query: &Arc<LeafQuery>,
        wanted: &[&WantedTraces],
        ranges: &[TimeRange],
        is_selected: impl Fn(&StoredBlock) -> bool,
    ) -> Result<Self, StorageError> {
        let mut search = Self::new(query, wanted.iter().map(|wanted| wanted.all.clone()).collect())?;
        search.read_blocks(wanted.iter().filter_map(|wanted| wanted.all.origin.clone()).collect())?;
        let early = wanted.iter().flat_map(|wanted| &wanted.early);
        let early: HashSet<u64> = early.map(TraceId::hash).collect();
        let origins = wanted.iter().map(|wanted| wanted.all.origin.as_deref());
        let are_close = Vec::from_iter(origins.map(|origin| has_close_horizon(query, origin)));
        for is_close in [false, true] {
            let sources = wanted.iter().zip(&are_close).filter(|(_, close)| **close == is_close);
            let Some(starts) = sources.map(|(wanted, _)| wanted.starts).reduce(TimeRange::hull) else {
                continue;
            };
            let mut numbers = Vec::from_iter(0..search.traces.len());
            numbers.retain(|trace| are_close.get(search.traces.origin_index(*trace)) == Some(&is_close));
            let near = with_margin(starts);
            let full_horizon = TraceWindow::around(query, starts).starts().start.min(near.start);
            let horizon = if is_close { near.start } else { full_horizon };
            let group = TraceGroup {
                numbers,
                near,
                horizon,
                full_horizon,
            };
            search.search_group(group, ranges, &early, &is_selected)?;
        }
        Ok(search)
    }

    /// `early` has the hashes of the traces that are looked up before the horizon in any case.
    fn search_group(
        &mut self,
        group: TraceGroup,
        ranges: &[TimeRange],
        early: &HashSet<u64>,
        is_selected: &impl Fn(&StoredBlock) -> bool,
    ) -> Result<(), StorageError> {
        let TraceGroup {
            numbers,
            near,
            horizon,
            full_horizon,
        } = group;
        let (query, traces) = (&self.query.clone(), &self.traces.clone());
        let before_horizon = |first: UnixNanos| {
            let earlier = clipped(ranges, TimeRange::new(first, horizon));
            earlier.filter(|range| range.start < horizon).reduce(TimeRange::hull)
        };

        let mut found = FoundBlocks::new();
        if let Some(arrivals) = &query.arrivals
            && let Some(earlier) = before_horizon(horizon.saturating_sub(child_distance(query)))
        {
            let first_block = arrivals.first_block_by_sender_clock(near.start);
            found = search_new_blocks(query, earlier, first_block, traces, &numbers)?;
        }
        for range in clipped(ranges, TimeRange::new(horizon, UnixNanos::MAX)) {
            found.extend(TraceWindow::new(range).search_some(query, range, traces, &numbers)?);
        }
        let mut blocks = self.blocks_to_read(found, near);
        blocks.retain(|block| is_selected(block));
        self.read_blocks(blocks)?;

        let recent = TimeRange::new(near.start, UnixNanos::MAX);
        let is_recent = |trace: &u32| self.has_root_in(*trace, recent) && !early.contains(&traces.hash(*trace));
        let (with_root, unresolved): (Vec<u32>, Vec<u32>) = numbers.into_iter().partition(is_recent);
        let hashes = Vec::from_iter(unresolved.iter().map(|trace| traces.hash(*trace)));
        query.check_unread(|unread| !hashes.is_empty() && unread.has_any_trace(&hashes))?;
        let Some(earlier) = before_horizon(UnixNanos(0)) else {
            return Ok(());
        };
        let mut lookups = vec![(earlier, unresolved)];
        // A recent root may be a second one, or have a clock that is ahead.
        if let Some(skipped) = before_horizon(full_horizon) {
            lookups.push((skipped, self.open_traces(with_root)?));
        }
        for (starts, numbers) in lookups {
            let mut blocks = self.blocks_to_read(look_up_blocks(query, starts, traces, numbers)?, near);
            blocks.retain(|block| is_selected(block));
            self.read_blocks(blocks)?;
        }
        Ok(())
    }

    /// Finds all fragments of a few traces. Of an [endless](MAX_BLOCKS_PER_TRACE) one, it finds those in `near`.
    pub(super) fn look_up(query: &Arc<LeafQuery>, traces: &[TraceId], near: TimeRange) -> Result<Self, StorageError> {
        let mut search = Self::new(query, FoundTraces::anywhere(traces))?;
        let numbers = Vec::from_iter(0..search.traces.len());
        let found = look_up_blocks(query, TimeRange::ALL, &search.traces, numbers)?;
        let blocks = search.blocks_to_read(found, near);
        search.read_blocks(blocks)?;
        Ok(search)
    }

    pub(super) fn has_root_in(&self, trace: u32, window: TimeRange) -> bool {
        let start = self.root_starts.get(trace as usize).copied().flatten();
        start.is_some_and(|start| window.contains(start))
    }

    fn search_heads(&mut self) -> Result<(), StorageError> {
        let mut found: HashMap<u32, u32> = HashMap::new();
        for head in self.query.heads() {
            maybe_yield()?;
            for row in &head.batch.rows {
                if let Some(trace) = self.traces.number(&row.trace_id, row.hash)
                    && self.query.is_in_extent(head.batch.epoch, row.hash)
                {
                    *found.entry(trace).or_default() += 1;
                    let root_start = &mut self.root_starts[trace as usize];
                    *root_start = row.parent.is_zero().then_some(UnixNanos(row.start)).max(*root_start);
                }
            }
        }
        let fragment = |(trace, spans)| TraceFragment { trace, rows: 0..spans };
        self.in_heads = found.into_iter().map(fragment).collect();
        self.in_heads.sort_unstable_by_key(|fragment| fragment.trace);
        Ok(())
    }

    /// Finds the fragments in the blocks that overlap `window`.
    pub(super) fn search_window(&mut self, window: TimeRange) -> Result<(), StorageError> {
        let found = TraceWindow::new(window).search(&self.query, window, &self.traces)?;
        self.read_blocks(found.into_values().map(|found| found.block).collect())
    }

    /// Leaves out the blocks outside `near` that have only [endless](MAX_BLOCKS_PER_TRACE) traces.
    fn blocks_to_read(&mut self, found: FoundBlocks, near: TimeRange) -> Vec<Arc<StoredBlock>> {
        let mut block_counts: HashMap<u32, usize> = HashMap::new();
        for trace in found.values().flat_map(|found| found.traces.iter().flatten()) {
            *block_counts.entry(*trace).or_default() += 1;
        }
        let is_endless = |trace: u32| block_counts[&trace] > MAX_BLOCKS_PER_TRACE;
        let mut found = Vec::from_iter(found.into_values());
        found.sort_by_key(|found| found.block.summary.min_start);
        let mut begun = HashSet::new();
        let mut blocks = Vec::new();
        for BlockWithTraces { block, traces } in found {
            let starts = block.summary.starts();
            let mut is_needed = traces.is_none() || near.overlaps(starts.start, starts.end);
            for trace in traces.into_iter().flatten() {
                is_needed |= !is_endless(trace) || begun.insert(trace);
                self.endless_blocks.extend(is_endless(trace).then(|| block.clone()));
            }
            blocks.extend(is_needed.then_some(block));
        }
        if !begun.is_empty() {
            report_endless_trace(&self.query);
        }
        blocks
    }

    fn read_blocks(&mut self, mut blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
        blocks.retain(|block| self.query.has_epoch(block.epoch()) && self.searched.insert((block.day, block.id)));
        let shared = (self.query.clone(), self.traces.clone(), self.memory.clone());
        let prefixes = self.prefixes.clone();
        let found = map_in_parallel(&self.query, blocks.clone(), move |block| {
            let (query, traces, memory) = &shared;
            if prefixes.rules_out(query, &block)? {
                return Ok(Some(BlockMatches::default()));
            }
            query.read_unrestricted_block(&block, |rows| {
                let matches = BlockMatches::read(query, &block, rows, traces)?;
                memory.reserve(size_of_val(matches.fragments.as_slice()), MEMORY_PURPOSE)?;
                Ok(Some(matches))
            })
        })?;
        for (block, matches) in blocks.into_iter().zip(found) {
            self.is_complete &= matches.is_some();
            let BlockMatches { fragments, roots } = matches.unwrap_or_default();
            for (trace, start) in roots {
                let root_start = &mut self.root_starts[trace as usize];
                *root_start = Some(start).max(*root_start);
            }
            if !fragments.is_empty() {
                let key = (block.day, block.id);
                self.blocks.insert(key, BlockFragments { block, fragments });
            }
        }
        Ok(())
    }
}

impl BlockMatches {
    fn read(
        query: &LeafQuery,
        block: &StoredBlock,
        rows: &mut BlockRows<'_>,
        traces: &NumberedTraces,
    ) -> Result<Self, StorageError> {
        let tenant = query.tenant();
        // The traces of a sample are the first ones of each block.
        let sampled_rows = rows.rows_in_hash_ranges(tenant, query.filter.sampled_hash_ranges());
        let searched_rows = sampled_rows.unwrap_or_else(|| rows.tenant_rows(tenant));
        let mut matches = Self::default();
        let mut matched_rows = RowSet::empty(rows.row_count());
        let mut starts = Vec::new();
        for found in rows.traces_in(searched_rows)? {
            let hash = found.id.hash();
            if let Some(trace) = traces.number(&found.id, hash)
                && query.is_in_extent(block.epoch(), hash)
            {
                matched_rows.insert_range(found.rows.clone());
                let rows = found.rows;
                matches.fragments.push(TraceFragment { trace, rows });
                starts.push(UnixNanos(found.start));
            }
        }
        if starts.is_empty() {
            return Ok(matches);
        }
        matches.fragments.shrink_to_fit();
        let root_rows = rows.root_rows(&matched_rows)?;
        let with_starts = matches.fragments.iter().zip(starts);
        let with_roots = with_starts.filter(|(fragment, _)| root_rows.contains_any(&fragment.rows));
        matches.roots = with_roots.map(|(fragment, start)| (fragment.trace, start)).collect();
        Ok(matches)
    }
}
