//! Finds how spans that arrived after the build of a rollup of calls change it. Such a span changes no existing block,
//! but it can complete a call: it may be the parent of a span in the rollup, or the server span for one of its clients.
//!
//! Every trace of the spans that a rollup has not seen is searched for in its blocks. Those that are found are joined
//! twice, with and without the late spans. The difference corrects the rollup, and is usually empty. The background
//! job stores the corrections for new blocks, and queries compute the rest.
//!
//! The job checks a block only once. So it also searches the epochs outside the extent, and records their blocks as
//! partners. The rollup is then invalid for any extent that includes them.

use crate::leaf::UnreadPartitions;
use crate::leaf::aggregate::graph::calls_of_traces;
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::fragments::{FragmentSearch, WantedTraces, blocks_per_search, child_distance, with_margin};
use crate::leaf::query::LeafQuery;
use crate::store::{Rollup, RollupIndex};
use common_cluster::SlotSet;
use common_model::ids::TraceId;
use common_model::span::sampling::SamplingRules;
use common_model::threshold::Threshold;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanOptions, QueryError};
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation, StoredBlock};
use vtstorage_format::rollup::{BlockBitmap, BlockKey, RollupCorrection, RollupRow};

/// If a rollup has more late traces than this, and they are more than one in so many of its traces, it is cheaper to
/// build it again than to correct it.
const MAX_FEW_LATE_TRACES: Threshold = Threshold::new(1_024, 8);
const TRACES_PER_LATE_TRACE: usize = 4;

/// Number of traces that are joined at a time. Their calls are held as single rows.
const TRACES_PER_JOIN: Threshold = Threshold::new(1 << 11, 4);

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "correcting rollups for late spans";

/// What late spans mean for a rollup. Those that they do not change have no effect.
pub(super) enum LateEffect {
    /// It must not be used.
    Outdated,
    Corrected(LateChange),
}

#[derive(Default)]
pub(super) struct LateChange {
    pub(super) correction: RollupCorrection,
    /// The blocks with the other spans of the changed traces.
    pub(super) partners: Vec<Arc<StoredBlock>>,
    pub(super) has_endless_trace: bool,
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
    let unread = query.distant_search.unread.as_deref();
    let mut effects = LateEffects::new();
    let are_alike = |a: &&Rollup, b: &&Rollup| {
        first_unseen(a) == first_unseen(b) && a.scope.slots == b.scope.slots && a.scope.sampling == b.scope.sampling
    };
    for rollups in rollups.chunk_by(are_alike) {
        let Some(first_unseen_block) = first_unseen(rollups[0]) else {
            continue;
        };
        let query = query_like_build(query, rollups[0])?;
        let check = LateSpanCheck {
            searched: match late_spans {
                LateSpans::All => query.clone(),
                LateSpans::Before(_) => Arc::new(query.with_all_epochs()?),
            },
            query,
            unread,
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

/// Returns `None` if the rollup is outdated.
fn change_of<'e>(effects: &'e mut LateEffects, rollup: &Rollup) -> Option<&'e mut LateChange> {
    let unchanged = || LateEffect::Corrected(LateChange::default());
    match effects.entry(rollup.number).or_insert_with(unchanged) {
        LateEffect::Corrected(change) => Some(change),
        LateEffect::Outdated => None,
    }
}

/// The check of some rollups of the same slots that have seen the same blocks.
struct LateSpanCheck<'i> {
    /// Sees the spans that count for calls.
    query: Arc<LeafQuery>,
    /// Sees the spans that are searched for.
    searched: Arc<LeafQuery>,
    /// The cold partitions that neither query sees. With them, a query would fail for traces that are in no rollup.
    unread: Option<&'i dyn UnreadPartitions>,
    index: &'i RollupIndex,
    rollups: &'i [&'i Rollup],
    counted_blocks: BlockBitmap,
    first_unseen_block: BlockId,
    late_spans: LateSpans,
}

/// The traces that late spans share with the rollups.
#[derive(Default)]
struct TouchedTraces {
    by_block: Vec<(BlockKey, Vec<TraceId>)>,
    /// When the late spans start.
    starts: Vec<TimeRange>,
}

impl LateSpanCheck<'_> {
    fn run(&self) -> Result<LateEffects, StorageError> {
        let new_blocks = self.new_blocks();
        let mut effects = LateEffects::new();
        let touched = self.touched_traces(&new_blocks, &mut effects)?;
        let mut correctable = Vec::new();
        let mut traces = Vec::new();
        for rollup in self.rollups {
            let of_blocks = rollup.scope.blocks.keys();
            let of_rollup = touched.by_block.iter().filter(|(key, _)| of_blocks.contains(*key));
            let of_rollup: Vec<TraceId> = of_rollup.flat_map(|(_, traces)| traces).copied().collect();
            if is_partner_replaced(self.index, rollup, &new_blocks)
                || self.are_too_many(rollup, of_rollup.len())
                || self.have_unread_spans(&of_rollup)
            {
                effects.insert(rollup.number, LateEffect::Outdated);
            } else if !of_rollup.is_empty() {
                correctable.push(*rollup);
                traces.extend(of_rollup);
            }
        }
        let starts = touched.starts.into_iter().reduce(TimeRange::hull);
        let near = starts.map_or(TimeRange::ALL, with_margin);
        traces.sort_by_cached_key(|id| (id.hash(), *id));
        traces.dedup();
        for traces in traces.chunks(TRACES_PER_JOIN.get()) {
            let search = FragmentSearch::look_up(&self.searched, traces, near)?;
            self.mark_endless_traces(&search, &mut effects);
            self.compare_calls(&correctable, &search, &mut effects)?;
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
        let query = &self.searched;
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
        late_traces > MAX_FEW_LATE_TRACES.get() && late_traces * TRACES_PER_LATE_TRACE > traces().sum()
    }

    /// A correction would join such traces without their cold spans. A build or a scan reads those.
    fn have_unread_spans(&self, traces: &[TraceId]) -> bool {
        let hashes = || Vec::from_iter(traces.iter().map(TraceId::hash));
        !traces.is_empty() && self.unread.is_some_and(|unread| unread.has_any_trace(&hashes()))
    }

    fn blocks_of<'r>(&'r self, rollup: &'r Rollup) -> impl Iterator<Item = &'r Arc<StoredBlock>> {
        let blocks = (self.query.view).blocks_newest_first(rollup.scope.tenant, rollup.scope.starts);
        blocks.filter(|block| rollup.scope.blocks.keys().contains(key_of(block)))
    }

    fn touched_traces(
        &self,
        new_blocks: &[Arc<StoredBlock>],
        effects: &mut LateEffects,
    ) -> Result<TouchedTraces, StorageError> {
        let query = &self.searched;
        let mut touched = TouchedTraces::default();
        let mut heads = (self
            .is_late(None)
            .then(|| WantedTraces::in_heads(query, TimeRange::ALL)))
        .flatten();
        let mut late_blocks = new_blocks.to_vec();
        late_blocks.retain(|block| self.is_late(Some(block)));
        for blocks in blocks_per_search(query, &late_blocks) {
            let shared = query.clone();
            let late = map_in_parallel(query, blocks.to_vec(), move |block| traces_of_block(&shared, &block))?;
            let heads = heads.take_if(|heads| heads.is_on_day_of(blocks));
            let late = Vec::from_iter(late.into_iter().chain([heads]).flatten());
            self.search_rollups(&late, &mut touched, effects)?;
        }
        self.search_rollups(heads.as_slice(), &mut touched, effects)?;
        Ok(touched)
    }

    /// Adds those of the `late` traces to `touched` that are in blocks of the rollups.
    fn search_rollups(
        &self,
        late: &[WantedTraces],
        touched: &mut TouchedTraces,
        effects: &mut LateEffects,
    ) -> Result<(), StorageError> {
        let Some(earliest) = late.iter().map(|traces| traces.earliest_start).min() else {
            return Ok(());
        };
        // A scan of an earlier rollup's blocks would not find these spans either.
        let since = earliest.saturating_sub(child_distance(&self.query));
        let ranges = self.rollups.iter().map(|rollup| rollup.scope.starts);
        let ranges = TimeRange::disjoint_union(ranges.filter(|starts| starts.end >= since).collect());
        let is_counted = |block: &StoredBlock| self.counted_blocks.contains(key_of(block));
        let search = FragmentSearch::in_selected_blocks(&self.searched, &Vec::from_iter(late), &ranges, is_counted)?;
        self.mark_endless_traces(&search, effects);
        for found in search.blocks.values().filter(|found| is_counted(&found.block)) {
            let traces = found.fragments.iter().map(|fragment| search.traces.id(fragment.trace));
            (self.query.context).reserve(found.fragments.len() * size_of::<TraceId>(), MEMORY_PURPOSE)?;
            touched.by_block.push((key_of(&found.block), traces.collect()));
        }
        touched.starts.extend(late.iter().map(|traces| traces.starts));
        Ok(())
    }

    /// A rollup may lack the changes to a trace of which the search has read only a part.
    fn mark_endless_traces(&self, search: &FragmentSearch, effects: &mut LateEffects) {
        let blocks: BlockBitmap = search.endless_blocks.iter().map(|block| key_of(block)).collect();
        for rollup in self.rollups.iter().filter(|rollup| !rollup.scope.has_endless_trace()) {
            if rollup.scope.blocks.keys().count_shared(&blocks) > 0
                && let Some(change) = change_of(effects, rollup)
            {
                change.has_endless_trace = true;
            }
        }
    }

    /// Adds the changes to the calls of the traces of `search` to the effects on `rollups`.
    fn compare_calls(
        &self,
        rollups: &[&Rollup],
        search: &FragmentSearch,
        effects: &mut LateEffects,
    ) -> Result<(), StorageError> {
        let query = &self.query;
        let targets = blocks_of_all(rollups);
        let is_seen = |block: Option<&StoredBlock>| block.is_some_and(|block| !self.is_unseen(block));
        let is_checked = |block: Option<&StoredBlock>| is_seen(block) || self.is_late(block);
        let before = calls_of_traces(query, search, &targets, is_seen)?;
        let after = calls_of_traces(query, search, &targets, is_checked)?;
        let (Some(mut before), Some(after)) = (before, after) else {
            effects.extend(rollups.iter().map(|rollup| (rollup.number, LateEffect::Outdated)));
            return Ok(());
        };
        let with_hidden_spans = self.blocks_of_traces_outside_extent(search);
        for (key, after) in after {
            let correction = RollupCorrection::between(before.remove(&key).unwrap_or_default(), after);
            if correction.is_empty() && !with_hidden_spans.contains(key) {
                continue;
            }
            let mut partners = blocks_with_any(search, &traces_in(search, |block, _| key_of(block) == key));
            partners.retain(|block| is_checked(Some(block)));
            for rollup in rollups.iter().filter(|rollup| rollup.scope.blocks.keys().contains(key)) {
                (query.context).reserve(correction.rows().map(RollupRow::memory_bytes).sum(), MEMORY_PURPOSE)?;
                if let Some(change) = change_of(effects, rollup) {
                    change.correction.extend(&correction);
                    change.partners.extend_from_slice(&partners);
                }
            }
        }
        Ok(())
    }

    /// Returns all blocks of the traces that have spans outside the extent.
    fn blocks_of_traces_outside_extent(&self, search: &FragmentSearch) -> BlockBitmap {
        let hidden = traces_in(search, |block, trace| {
            !self.query.is_in_extent(block.epoch(), search.traces.hash(trace))
        });
        blocks_with_any(search, &hidden)
            .iter()
            .map(|block| key_of(block))
            .collect()
    }
}

/// True if a partner of the rollup has been merged with new spans, so that it is unknown which of them it has seen.
fn is_partner_replaced(index: &RollupIndex, rollup: &Rollup, new_blocks: &[Arc<StoredBlock>]) -> bool {
    // The query's view may be older than the last merge of a partner.
    let versions = std::iter::once(rollup).chain(index.earlier_versions(rollup.number).map(Arc::as_ref));
    let mut contexts = versions.filter_map(|version| version.scope.context.as_ref());
    contexts.any(|context| (new_blocks.iter()).any(|block| context.partners.keys().contains(key_of(block))))
}

/// Returns the numbers of the traces that have a selected fragment.
fn traces_in(search: &FragmentSearch, is_selected: impl Fn(&StoredBlock, u32) -> bool) -> HashSet<u32> {
    let mut selected = HashSet::new();
    for found in search.blocks.values() {
        let traces = found.fragments.iter().map(|fragment| fragment.trace);
        selected.extend(traces.filter(|trace| is_selected(&found.block, *trace)));
    }
    selected
}

fn blocks_with_any(search: &FragmentSearch, traces: &HashSet<u32>) -> Vec<Arc<StoredBlock>> {
    let blocks = (search.blocks.values())
        .filter(|found| found.fragments.iter().any(|fragment| traces.contains(&fragment.trace)));
    blocks.map(|found| found.block.clone()).collect()
}

fn traces_of_block(query: &LeafQuery, block: &Arc<StoredBlock>) -> Result<Option<WantedTraces>, StorageError> {
    query.read_block(block, |source| match query.matching_rows(source)? {
        Some(rows) => WantedTraces::in_block(block, source, &rows, UnixNanos::MAX),
        None => Ok(None),
    })
}
