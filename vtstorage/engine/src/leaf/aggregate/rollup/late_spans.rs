//! Finds how spans that arrived after the build of a rollup of calls change it. Such a span changes no existing block,
//! but it can complete a call: it may be the parent of a span in the rollup, or the server span for one of its clients.
//!
//! The traces that have late spans are joined twice, with and without these. The difference corrects the rollup, and
//! is usually empty. The background job stores the corrections for new blocks, and queries compute the rest.

use crate::leaf::aggregate::graph::calls_of_traces;
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::filter::FieldBound;
use crate::leaf::fragments::{FoundTraces, FragmentSearch, WantedTraces, blocks_per_search, with_margin};
use crate::leaf::query::LeafQuery;
use crate::store::{Rollup, RollupIndex};
use common_cluster::SlotSet;
use common_model::ids::TraceId;
use common_model::span::sampling::SamplingRules;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanOptions, QueryError};
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::{QueryPlan, QueryShape, SpanField, SpanFilter};
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation, StoredBlock};
use vtstorage_format::rollup::{BlockBitmap, BlockKey, RollupCorrection, RollupRow};

/// Up to this many late traces of a block, or of the heads, are looked up in the index. More are searched for only in
/// the rollups that are close to them in time.
const MAX_LOOKUPS: usize = 1_024;

/// A rollup is built again if more than one in this many of its traces has late spans, and more than [`MAX_LOOKUPS`].
const TRACES_PER_LATE_TRACE: usize = 4;

/// Number of traces that are joined at a time. Their calls are held as single rows.
const TRACES_PER_JOIN: usize = 1 << 11;

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "correcting rollups for late spans";

/// What late spans mean for a rollup. Those that they do not change have no effect.
pub(super) enum LateEffect {
    /// It must not be used.
    Outdated,
    Corrected {
        correction: RollupCorrection,
        /// The blocks with the other spans of the changed traces.
        partners: Vec<Arc<StoredBlock>>,
    },
}

/// By the number of the rollup.
pub(super) type LateEffects = BTreeMap<u64, LateEffect>;

/// The spans that count as late.
#[derive(Clone, Copy)]
pub(super) enum LateSpans {
    /// All that the view has, including the heads.
    All,
    /// Those that first appeared in a block with a lower id.
    Before(BlockId),
}

/// Compares `rollups` with the blocks that are newer than both their builds and [`RollupIndex::checked_before`].
pub(super) fn late_effects(
    query: &LeafQuery,
    mut rollups: Vec<&Rollup>,
    index: &RollupIndex,
    late_spans: LateSpans,
) -> Result<LateEffects, StorageError> {
    let first_unseen = |rollup: &Rollup| {
        let context = rollup.scope.context.as_ref();
        context.map(|context| context.first_unseen_block.max(index.checked_before))
    };
    rollups.retain(|rollup| rollup.contents.is_some() && rollup.scope.context.is_some());
    rollups.sort_by_cached_key(|rollup| (first_unseen(rollup), rollup.scope.slots.as_ref().map(SlotSet::to_bytes)));
    let mut effects = LateEffects::new();
    let are_alike = |a: &&Rollup, b: &&Rollup| {
        first_unseen(a) == first_unseen(b) && a.scope.slots == b.scope.slots && a.scope.sampling == b.scope.sampling
    };
    for rollups in rollups.chunk_by(are_alike) {
        let Some(first_unseen_block) = first_unseen(rollups[0]) else {
            continue;
        };
        let check = LateSpanCheck {
            query: query_like_build(query, rollups[0])?,
            index,
            rollups,
            counted_blocks: blocks_of_all(rollups),
            first_unseen_block,
            late_spans,
        };
        match check.run() {
            // A scan or a build works in smaller steps.
            Err(StorageError::Query(QueryError::OverBudget { .. })) => {
                effects.extend(rollups.iter().map(|rollup| (rollup.number, LateEffect::Outdated)));
            }
            found => effects.extend(found?),
        }
    }
    Ok(effects)
}

/// Returns a query that finds the same rows and series as the build of `rollup` did, whatever the options of `query` are.
fn query_like_build(query: &LeafQuery, rollup: &Rollup) -> Result<Arc<LeafQuery>, StorageError> {
    let plan = QueryPlan {
        tenant: query.tenant(),
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::ServiceGraph(ServiceGraphQuery::details()),
    };
    let context = query.context.scoped().with_options(PlanOptions {
        partial_allowed: query.context.is_partial_allowed(),
        sampling: Some(SamplingRules::new(rollup.scope.sampling.clone())),
        ..PlanOptions::default()
    });
    let mut query = query.for_other_plan(plan, context)?;
    if let Some(slots) = &rollup.scope.slots {
        query.retain_slots(slots);
    }
    Ok(query.into())
}

fn key_of(block: &StoredBlock) -> BlockKey {
    (block.day, block.location)
}

fn blocks_of_all(rollups: &[&Rollup]) -> BlockBitmap {
    let mut blocks = BlockBitmap::default();
    for rollup in rollups {
        blocks.union(rollup.scope.blocks.keys());
    }
    blocks
}

/// The check of some rollups of the same slots that have seen the same blocks.
struct LateSpanCheck<'i> {
    query: Arc<LeafQuery>,
    index: &'i RollupIndex,
    rollups: &'i [&'i Rollup],
    counted_blocks: BlockBitmap,
    first_unseen_block: BlockId,
    late_spans: LateSpans,
}

/// A block of a rollup, and its traces that have late spans.
type TouchedBlock = (Arc<StoredBlock>, Vec<TraceId>);

/// The traces of a new block, or of the heads, that may have spans in a rollup.
struct LateTraces {
    traces: WantedTraces,
    /// The start times of the spans that they are usually related to. A long span has children until it ends.
    reach: TimeRange,
}

impl LateTraces {
    fn new(traces: WantedTraces, max_duration: u64) -> Self {
        let last_end = UnixNanos(traces.starts.end.0.saturating_add(max_duration));
        let reach = with_margin(TimeRange::new(traces.starts.start, last_end));
        Self { traces, reach }
    }
}

impl LateSpanCheck<'_> {
    fn run(&self) -> Result<LateEffects, StorageError> {
        let new_blocks = self.new_blocks();
        let mut effects = LateEffects::new();
        let touched = self.touched_traces(&new_blocks)?;
        let mut correctable = Vec::new();
        let mut traces = Vec::new();
        for rollup in self.rollups {
            let of_blocks = rollup.scope.blocks.keys();
            let of_rollup = touched.iter().filter(|(block, _)| of_blocks.contains(key_of(block)));
            let of_rollup: Vec<TraceId> = of_rollup.flat_map(|(_, traces)| traces).copied().collect();
            if is_partner_replaced(self.index, rollup, &new_blocks) || self.are_too_many(rollup, of_rollup.len()) {
                effects.insert(rollup.number, LateEffect::Outdated);
            } else if !of_rollup.is_empty() {
                correctable.push(*rollup);
                traces.extend(of_rollup);
            }
        }
        let starts = touched.iter().map(|(block, _)| block.summary.starts());
        let window = starts.reduce(TimeRange::hull).map_or(TimeRange::ALL, with_margin);
        traces.sort_by_cached_key(|id| (id.hash(), *id));
        traces.dedup();
        for traces in traces.chunks(TRACES_PER_JOIN) {
            self.compare_calls(&correctable, traces, window, &mut effects)?;
        }
        Ok(effects)
    }

    /// True if the block has spans that the rollups have not seen.
    fn is_unseen(&self, block: &StoredBlock) -> bool {
        matches!(block.location, BlockLocation::Local(_))
            && self.index.origin(block.id) >= self.first_unseen_block
            // After a restart, the origin of a block that a rollup was carried over to is unknown.
            && !self.counted_blocks.contains(key_of(block))
    }

    /// True if the spans of an unseen block count as late. `None` stands for the heads.
    fn is_late(&self, block: Option<&StoredBlock>) -> bool {
        match self.late_spans {
            LateSpans::All => true,
            LateSpans::Before(end) => block.is_some_and(|block| self.index.origin(block.id) < end),
        }
    }

    /// Returns the tenant's unseen blocks, by descending latest start.
    fn new_blocks(&self) -> Vec<Arc<StoredBlock>> {
        let query = &self.query;
        let mut found = Vec::new();
        for partition in query.view.partitions() {
            let first_new = (partition.blocks).partition_point(|block| block.id < self.first_unseen_block);
            let blocks = partition.blocks.iter().skip(first_new);
            let of_tenant = blocks.filter(|block| query.has_tenant_rows(block) && query.has_epoch(block.epoch()));
            found.extend(of_tenant.filter(|block| self.is_unseen(block)).cloned());
        }
        found.sort_by_key(|block| std::cmp::Reverse(block.summary.max_start));
        found
    }

    fn are_too_many(&self, rollup: &Rollup, late_traces: usize) -> bool {
        let traces = || self.blocks_of(rollup).map(|block| block.summary.traces as usize);
        late_traces > MAX_LOOKUPS && late_traces * TRACES_PER_LATE_TRACE > traces().sum()
    }

    fn blocks_of<'r>(&'r self, rollup: &'r Rollup) -> impl Iterator<Item = &'r Arc<StoredBlock>> {
        let blocks = (self.query.view).blocks_newest_first(rollup.scope.tenant, rollup.scope.starts);
        blocks.filter(|block| rollup.scope.blocks.keys().contains(key_of(block)))
    }

    /// Returns the blocks of the rollups that share traces with late spans.
    fn touched_traces(&self, new_blocks: &[Arc<StoredBlock>]) -> Result<Vec<TouchedBlock>, StorageError> {
        let query = &self.query;
        let mut touched = Vec::new();
        // Spans that start later are not expected to be children of those in the rollups.
        let Some(horizon) = self
            .rollups
            .iter()
            .map(|rollup| with_margin(rollup.scope.starts).end)
            .max()
        else {
            return Ok(touched);
        };
        let mut sources = Vec::new();
        if self.is_late(None) {
            let traces = WantedTraces::in_heads(query, TimeRange::new(UnixNanos(0), horizon));
            let max_duration = query.heads().map(|head| head.max_duration).max();
            sources.extend(traces.map(|traces| LateTraces::new(traces, max_duration.unwrap_or_default())));
        }
        let mut late_blocks = new_blocks.to_vec();
        late_blocks.retain(|block| block.summary.min_start <= horizon.0 && self.is_late(Some(block)));
        for blocks in blocks_per_search(query, &late_blocks) {
            let shared = query.clone();
            let found = map_in_parallel(query, blocks.to_vec(), move |block| {
                late_traces_of_block(&shared, &block, horizon)
            })?;
            sources.extend(found.into_iter().flatten());
            self.search_rollups(&std::mem::take(&mut sources), &mut touched)?;
        }
        self.search_rollups(&sources, &mut touched)?;
        Ok(touched)
    }

    /// Adds the blocks of the rollups that have traces of `sources` to `touched`.
    fn search_rollups(&self, sources: &[LateTraces], touched: &mut Vec<TouchedBlock>) -> Result<(), StorageError> {
        let query = &self.query;
        let mut blocks = Vec::new();
        let mut windows = Vec::new();
        for LateTraces { traces, reach } in sources {
            let reach = self.extend_to_whole_rollups(*reach);
            let looked_up = if traces.all.ids.len() <= MAX_LOOKUPS {
                &traces.all.ids
            } else {
                windows.push(reach);
                &traces.early
            };
            let since = if traces.early.is_empty() {
                reach.start
            } else {
                UnixNanos(0)
            };
            // A parent can have children at any later time, for example after a message has waited in a queue.
            if !looked_up.is_empty() {
                let later = TimeRange::new(since, UnixNanos::MAX);
                let hashes: Vec<u64> = looked_up.iter().map(TraceId::hash).collect();
                let found = (query.index).blocks_of_traces_within(&query.view, query.tenant(), &hashes, later)?;
                blocks.extend(
                    found
                        .into_iter()
                        .flatten()
                        .filter(|block| block.summary.max_start >= since.0),
                );
            }
        }
        for window in TimeRange::disjoint_union(windows) {
            blocks.extend(query.view.blocks_overlapping(query.tenant(), window));
        }
        blocks.retain(|block| self.counted_blocks.contains(key_of(block)));
        if blocks.is_empty() {
            return Ok(());
        }
        let late = sources.iter().map(|source| source.traces.all.clone());
        let mut search = FragmentSearch::in_blocks_only(query, late.collect())?;
        search.search_blocks(blocks)?;
        for found in search.blocks.values() {
            let traces = found.fragments.iter().map(|fragment| search.traces.id(fragment.trace));
            (query.context).reserve(found.fragments.len() * size_of::<TraceId>(), MEMORY_PURPOSE)?;
            touched.push((found.block.clone(), traces.collect()));
        }
        Ok(())
    }

    /// Extends a time range to cover each rollup that it overlaps. Any span of these may be related to a late one.
    fn extend_to_whole_rollups(&self, range: TimeRange) -> TimeRange {
        let starts = self.rollups.iter().map(|rollup| rollup.scope.starts);
        let overlapping = starts.filter(|starts| starts.overlaps(range.start, range.end));
        overlapping.fold(range, TimeRange::hull)
    }

    /// Adds the changes to the calls of some traces to the effects on `rollups`.
    fn compare_calls(
        &self,
        rollups: &[&Rollup],
        traces: &[TraceId],
        window: TimeRange,
        effects: &mut LateEffects,
    ) -> Result<(), StorageError> {
        let query = &self.query;
        let mut search = FragmentSearch::new(query, FoundTraces::anywhere(traces))?;
        search.look_up(&Vec::from_iter(0..search.traces.len()), window)?;
        let targets = blocks_of_all(rollups);

        let is_seen = |block: Option<&StoredBlock>| block.is_some_and(|block| !self.is_unseen(block));
        let before = calls_of_traces(query, &search, &targets, is_seen)?;
        let after = calls_of_traces(query, &search, &targets, |block| is_seen(block) || self.is_late(block))?;
        let (Some(mut before), Some(after)) = (before, after) else {
            effects.extend(rollups.iter().map(|rollup| (rollup.number, LateEffect::Outdated)));
            return Ok(());
        };
        for (key, after) in after {
            let change = RollupCorrection::between(before.remove(&key).unwrap_or_default(), after);
            if change.is_empty() {
                continue;
            }
            let mut new_partners = blocks_with_same_traces(&search, key);
            new_partners.retain(|block| is_seen(Some(block)) || self.is_late(Some(block)));
            for rollup in rollups.iter().filter(|rollup| rollup.scope.blocks.keys().contains(key)) {
                (query.context).reserve(change.rows().map(RollupRow::memory_bytes).sum(), MEMORY_PURPOSE)?;
                let effect = effects.entry(rollup.number).or_insert_with(|| LateEffect::Corrected {
                    correction: RollupCorrection::default(),
                    partners: Vec::new(),
                });
                if let LateEffect::Corrected { correction, partners } = effect {
                    correction.extend(&change);
                    partners.extend_from_slice(&new_partners);
                }
            }
        }
        Ok(())
    }
}

/// True if a partner of the rollup has been merged with new spans, so that it is unknown which of them it has seen.
fn is_partner_replaced(index: &RollupIndex, rollup: &Rollup, new_blocks: &[Arc<StoredBlock>]) -> bool {
    // The query's view may be older than the last merge of a partner.
    let versions = std::iter::once(rollup).chain(index.earlier_versions(rollup.number).map(Arc::as_ref));
    let mut contexts = versions.filter_map(|version| version.scope.context.as_ref());
    contexts.any(|context| (new_blocks.iter()).any(|block| context.partners.keys().contains(key_of(block))))
}

fn blocks_with_same_traces(search: &FragmentSearch, key: BlockKey) -> Vec<Arc<StoredBlock>> {
    let own = search.blocks.values().filter(|found| key_of(&found.block) == key);
    let traces: HashSet<u32> = (own.flat_map(|found| &found.fragments).map(|fragment| fragment.trace)).collect();
    let others = (search.blocks.values())
        .filter(|found| found.fragments.iter().any(|fragment| traces.contains(&fragment.trace)));
    others.map(|found| found.block.clone()).collect()
}

/// Returns the traces in the extent with a span that starts by `horizon`.
fn late_traces_of_block(
    query: &LeafQuery,
    block: &Arc<StoredBlock>,
    horizon: UnixNanos,
) -> Result<Option<LateTraces>, StorageError> {
    let is_late = FieldBound {
        field: SpanField::Start,
        min: 0,
        max: horizon.0,
    };
    query.read_block(block, |source| {
        let Some(rows) = query.filter.select(source, query.tenant(), &[is_late])? else {
            return Ok(None);
        };
        let traces = WantedTraces::in_block(block, source, &rows, horizon)?;
        Ok(traces.map(|traces| LateTraces::new(traces, block.summary.max_duration)))
    })
}
