//! Finds the rollups that are valid for an extent, and the blocks that need new ones.

use super::schedule::{ReadyBlock, TopRollup, group_blocks, plan_merges};
use super::validity::{BlockResolver, block_version};
use crate::leaf::query::LeafQuery;
use crate::store::{BLOCK_ROWS, PartitionView, Rollup, RollupStore, RollupTree, TenantBlocks};
use common_cluster::SlotSet;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::threshold::Threshold;
use common_model::time::UnixNanos;
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rollup::{BlockBitmap, BlockVersion, RollupKind, RollupTier};

/// Opening a block costs at least as much as scanning this many spans.
const MIN_SPANS_PER_BLOCK: u64 = 1_000;

/// A block of this size counts as full even with few rows, because the store merges by size too.
const MIN_FULL_BLOCK_BYTES: Threshold<u64> = Threshold::new(1 << 20, 1 << 10);

/// Queries scan the blocks that wait for `--rollups.delay`, and a burst writes very many in that time. So a full block
/// waits only until this many newer ones do.
pub(super) const MAX_DELAYED_BLOCKS: usize = 8;

/// A block that lacks a rollup, as a hash of its version, the tenant, the kind and the slots. If any of these changes,
/// its `--rollups.delay` starts again.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct UncoveredBlock(u64);

/// The rows that one tree of rollups counts.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct TreeScope {
    pub(super) day: Date,
    pub(super) epoch: Epoch,
    /// `None` for all slots.
    pub(super) slots: Option<SlotSet>,
}

/// A rollup to build.
pub(super) struct BuildTask {
    pub(super) tenant: TenantId,
    pub(super) kind: RollupKind,
    pub(super) tree: TreeScope,
    /// Tasks with later spans run first.
    pub(super) last_start: u64,
    pub(super) inputs: BuildInputs,
}

pub(super) enum BuildInputs {
    Blocks(Vec<BlockVersion>),
    /// The tier of the result, and the numbers of the rollups to merge.
    Rollups(RollupTier, BTreeSet<u64>),
}

/// What was found in one tree.
#[derive(Default)]
struct TreeState {
    rollups: Vec<TopRollup>,
    ready: Vec<ReadyBlock>,
    /// The blocks of the base tier. Only it has the short intervals, so each block needs one of these.
    covered: BlockBitmap,
    in_higher_tiers: BlockBitmap,
    has_uncovered_blocks: bool,
    /// True if there are new blocks or heads, which will be ready soon.
    is_growing: bool,
}

impl TreeState {
    /// Higher tiers must be added first.
    fn add_rollup(&mut self, rollup: &Rollup, resolver: &BlockResolver<'_>) {
        let scope = &rollup.scope;
        let blocks = scope.blocks.keys();
        if let Some(contents) = &rollup.contents
            && blocks.count_shared(&self.in_higher_tiers) == 0
        {
            // Higher tiers are merged only from full blocks.
            let is_full = |key| resolver.find(key).is_some_and(|block| is_full(block));
            self.rollups.push(TopRollup {
                number: rollup.number,
                tier: scope.tier,
                block_count: blocks.len(),
                last_start: scope.starts.end.0,
                has_only_full_blocks: scope.tier != RollupTier::Base || blocks.iter().all(is_full),
                resolution: contents.resolution(),
            });
        }
        match scope.tier {
            RollupTier::Base => self.covered.union(blocks),
            RollupTier::Group | RollupTier::Day => self.in_higher_tiers.union(blocks),
        }
    }
}

/// Returns what a scan of a tenant's blocks costs, for comparison with `--rollups.minSpans`. A small tenant may have a
/// few spans in each block of a busy one.
pub(super) fn scan_cost_in_spans(totals: &[TenantBlocks]) -> u64 {
    let cost = |total: &TenantBlocks| total.rows.max(total.blocks as u64 * MIN_SPANS_PER_BLOCK);
    totals.iter().map(cost).sum()
}

/// True if the store is not expected to merge the block with others.
fn is_full(block: &StoredBlock) -> bool {
    block.summary.rows >= BLOCK_ROWS / 2 || block.summary.bytes >= MIN_FULL_BLOCK_BYTES.get()
}

/// The result of a search for work.
#[derive(Default)]
pub(super) struct FoundWork {
    /// The numbers of the valid rollups.
    pub(super) valid: Vec<u64>,
    /// All trees that were searched, also those without tasks.
    pub(super) trees: HashSet<TreeScope>,
    pub(super) tasks: Vec<BuildTask>,
    /// When each block was first seen without a rollup.
    pub(super) uncovered_since: HashMap<UncoveredBlock, Instant>,
    /// The number of further blocks without a rollup, which are left to later rounds.
    pub(super) postponed_blocks: usize,
}

/// The search for work on one kind of rollups of one tenant.
pub(super) struct WorkSearch {
    pub(super) store: Arc<RollupStore>,
    pub(super) kind: RollupKind,
    pub(super) uncovered_since: Arc<HashMap<UncoveredBlock, Instant>>,
    /// How long a block must stay unchanged before it is added to a rollup.
    pub(super) delay: Duration,
    pub(super) now: UnixNanos,
    /// Limits the size of [`FoundWork::uncovered_since`] and of the tasks.
    pub(super) max_blocks: usize,
}

impl WorkSearch {
    pub(super) fn run(&self, query: &LeafQuery) -> Result<FoundWork, StorageError> {
        let resolver = BlockResolver::new(query);
        let index = self.store.index();
        let mut found = FoundWork::default();
        // Without a delay, the caller wants every block covered now.
        let heads = query.heads().filter(|_| !self.delay.is_zero());
        let growing: BTreeSet<(Date, Epoch)> = heads
            .map(|head| (UnixNanos(head.min_start).day(), head.batch.epoch))
            .collect();
        for view in query.view.partitions_within(query.plan.range).rev() {
            let forest = resolver.forest(&self.store, &index, view, self.kind)?;
            let forest = forest.unwrap_or_else(|| empty_trees(query, &resolver, view).into());
            for tree in forest.iter() {
                let scope = TreeScope {
                    day: view.day,
                    epoch: tree.epoch,
                    slots: tree.slots.clone(),
                };
                let mut state = TreeState {
                    is_growing: growing.contains(&(scope.day, scope.epoch)),
                    ..TreeState::default()
                };
                for rollup in tree
                    .rollups()
                    .filter(|rollup| resolver.has_same_context(&index, rollup))
                {
                    found.valid.push(rollup.number);
                    state.add_rollup(rollup, &resolver);
                }
                self.find_uncovered(query, view, &scope, &mut state, &mut found);
                found.tasks.extend(self.tasks(query.tenant(), &scope, state));
                found.trees.insert(scope);
            }
        }
        Ok(found)
    }

    fn tasks(&self, tenant: TenantId, scope: &TreeScope, state: TreeState) -> Vec<BuildTask> {
        let task = |last_start: Option<u64>, inputs: BuildInputs| BuildTask {
            tenant,
            kind: self.kind,
            tree: scope.clone(),
            last_start: last_start.unwrap_or_default(),
            inputs,
        };
        let mut tasks = Vec::new();
        for blocks in group_blocks(state.ready, state.is_growing) {
            let last_start = blocks.last().map(|block| block.last_start);
            let versions = blocks.iter().map(|block| block.version).collect();
            tasks.push(task(last_start, BuildInputs::Blocks(versions)));
        }
        let is_finished = scope.day < self.now.day() && !state.has_uncovered_blocks && !state.is_growing;
        let last_start = state.rollups.iter().map(|rollup| rollup.last_start).max();
        for (tier, numbers) in plan_merges(state.rollups, is_finished) {
            tasks.push(task(last_start, BuildInputs::Rollups(tier, numbers)));
        }
        tasks
    }

    /// Finds the tenant's blocks without a rollup in one tree, if its partition is large enough for rollups.
    fn find_uncovered(
        &self,
        query: &LeafQuery,
        view: &PartitionView,
        scope: &TreeScope,
        state: &mut TreeState,
        found: &mut FoundWork,
    ) {
        let totals = view.blocks.of_tenant(query.tenant());
        if scan_cost_in_spans(totals) < self.store.config.rollups_min_spans {
            return;
        }
        let of_epoch = totals.iter().filter(|total| total.epoch == scope.epoch);
        let block_count: usize = of_epoch.map(|total| total.blocks).sum();
        let missing = block_count.saturating_sub(state.covered.len());
        let taken = missing.min(self.max_blocks.saturating_sub(found.uncovered_since.len()));
        state.has_uncovered_blocks = missing > 0;
        found.postponed_blocks += missing - taken;
        let uncovered = view.blocks.iter().filter(|block| {
            block.epoch() == scope.epoch
                && query.has_tenant_rows(block)
                && !state.covered.contains((block.day, block.location))
        });
        for (index, block) in uncovered.take(taken).enumerate() {
            let version = block_version(query, block);
            let hasher = BuildHasherDefault::<DefaultHasher>::new();
            let key = UncoveredBlock(hasher.hash_one((version, query.tenant(), self.kind, &scope.slots)));
            let since = self.uncovered_since.get(&key).copied().unwrap_or_else(Instant::now);
            let is_overtaken = is_full(block) && index + MAX_DELAYED_BLOCKS < missing;
            if since.elapsed() < self.delay && !is_overtaken {
                state.is_growing = true;
            } else {
                state.ready.push(ReadyBlock {
                    version,
                    last_start: block.summary.max_start,
                    is_full: is_full(block),
                });
            }
            found.uncovered_since.insert(key, since);
        }
    }
}

/// Returns the trees of a partition without rollups. They do not list its blocks, because a small tenant would cost a
/// visit to each block of the large ones in every round.
fn empty_trees(query: &LeafQuery, resolver: &BlockResolver<'_>, view: &PartitionView) -> Vec<RollupTree> {
    let totals = view.blocks.of_tenant(query.tenant());
    let epochs: BTreeSet<Epoch> = totals.iter().map(|total| total.epoch).collect();
    let trees = epochs.into_iter().flat_map(|epoch| {
        let parts = resolver.slot_parts(epoch, &[]).into_iter();
        parts.map(move |slots| RollupTree::new(epoch, slots, 1, BlockBitmap::default()))
    });
    trees.collect()
}
