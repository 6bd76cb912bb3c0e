//! Keeps a node's rollups up to date. Each round deletes the rollups that are no longer valid, and builds the missing
//! ones, newest first. It acts only on the current blocks, so it also serves after an upgrade, a restore or a crash.

use super::correction::CorrectionPass;
use super::merge::RollupMerge;
use super::search::{BuildInputs, BuildTask, UncoveredBlock, WorkSearch, scan_cost_in_spans};
use super::surroundings::surroundings;
use super::validity::{BlockResolver, block_versions};
use super::{CallRollupBuilder, budget, errors, spans};
use crate::leaf::aggregate::graph::{self, CallRollupOutcome};
use crate::leaf::query::LeafQuery;
use crate::leaf::{ColdPartitions, CorruptionFlag, NEEDS_UNREAD_PARTITIONS, UnreadPartitions};
use crate::store::{BuildTicket, Engine, RollupStore, SeenDays, background};
use common_base::memory::MemoryConsumer;
use common_cluster::{Extent, SlotSet};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanOptions, QueryContext, QueryError, QueryMemoryPool};
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use common_plan::schedule::QueryThreadPool;
use hashbrown::{HashMap, HashSet};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;
use vtstorage_format::rollup::{BlockVersion, RollupBuilder, RollupKind, RollupScope, RollupTier, TraceContext};

/// A round starts no further build after this long, so that a long backlog does not hold up the newest blocks.
const MAX_BUILD_TIME_PER_ROUND: Duration = Duration::from_secs(30);
/// Without a backlog, the pause after a round is this many times as long as the search for work took.
const IDLE_FACTOR: u32 = 100;
/// Limits for one search for work or one build.
const TIME_LIMIT: Duration = Duration::from_secs(3_600);
const MAX_MEMORY_BYTES: usize = 256 << 20;
/// A round considers about this many blocks without a rollup, counted once per tenant and kind. After an upgrade or a
/// restore, a list of all of them would not fit into memory.
const MAX_BLOCKS_PER_ROUND: usize = 200_000;
/// Each tenant and kind gets at least this many, so that the blocks that are not due yet leave room for others.
const MIN_BLOCKS_PER_SEARCH: usize = 512;

/// Under load, there are always new blocks. So a node is prepared for the next readers at the latest when it has worked
/// off their backlog this many times.
const MAX_PREPARATION_PASSES: u32 = 3;
/// A second set of rollups waits for garbage collection if one set exceeds both this share of the blocks and this size.
const LARGE_ROLLUPS_PERCENT: u64 = 10;
const LARGE_ROLLUPS_BYTES: u64 = 1 << 20;
/// Garbage collection counts as idle after it has rewritten no block for this long.
const GC_QUIET_PERIOD: Duration = Duration::from_secs(8);

/// One of the cluster's assignments of readers to slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReaderRole {
    Current,
    /// It is announced, and takes effect once its rollups are built.
    Next,
    /// It was just replaced, which some select nodes may not know yet. Its rollups are only kept.
    Previous,
}

/// What a node knows about its data beyond its local store.
#[boxed_async]
pub trait RollupSources: Sync {
    /// Returns the extent that this node is queried for while all nodes are up, or `None` if there is no such assignment.
    fn extent(&self, role: ReaderRole, kind: RollupKind) -> Option<Extent>;

    /// Returns the number of spans that each tenant has in object storage.
    fn cold_spans(&self) -> BTreeMap<TenantId, u64>;

    /// Returns the partitions in object storage that a query with this plan and extent would see.
    async fn cold_partitions(
        &self,
        plan: &QueryPlan,
        extent: &Extent,
        context: &QueryContext,
    ) -> Result<Option<ColdPartitions>, QueryError>;

    /// Returns the partitions in object storage that a query of recent data checks for the beginnings of its traces.
    fn unread_partitions(&self, _plan: &QueryPlan, _extent: &Extent) -> Option<Arc<dyn UnreadPartitions>> {
        None
    }
}

/// The work of one round.
#[derive(Default)]
struct Backlog {
    tasks: Vec<(ReaderRole, BuildTask)>,
    uncovered_since: HashMap<UncoveredBlock, Instant>,
    postponed_blocks: usize,
    blocks_per_search: usize,
    /// If set, the rollups of calls are corrected for the late spans in the blocks before this one.
    first_unseen_block: Option<BlockId>,
}

/// The state that is kept between rounds.
pub struct RollupMaintenance {
    engine: Arc<Engine>,
    /// One thread, so that builds never take more than one CPU.
    pool: Arc<QueryThreadPool>,
    memory: Arc<QueryMemoryPool>,
    uncovered_since: Arc<HashMap<UncoveredBlock, Instant>>,
    /// While this is not 0, rollups for the next readers are built without `--rollups.delay`.
    preparation_passes: u32,
    preparation_start: Instant,
    /// Earlier partitions get no rollups. It never moves back, or merges would make room for a day again and again.
    first_day: Date,
    /// When the last round began that corrected all rollups of calls.
    last_correction: Option<Instant>,
}

impl RollupMaintenance {
    /// Returns `None` if rollups are disabled.
    pub fn new(engine: Arc<Engine>) -> Result<Option<Self>, StorageError> {
        describe_gauge!("vt_rollup_bytes", "Disk space used by rollups");
        describe_gauge!(
            "vt_rollup_pending_blocks",
            "Blocks that are waiting for a rollup, counted once per tenant and kind of rollup, plus the pending merges of rollups"
        );
        describe_counter!("vt_rollup_merges_total", "Rollups that were merged from others");
        describe_counter!(
            "vt_rollup_builds_total",
            "Rollups built. The result is `skipped` if the blocks have too many series or a huge trace, so that queries scan them"
        );
        describe_counter!(
            "vt_rollup_corrections_total",
            "Rollups of calls that late spans have changed. The result is `corrected`, or `outdated` if the rollup is built again"
        );
        if engine.rollups().config.rollups_disable {
            return Ok(None);
        }
        let pool = QueryThreadPool::new("vt-rollup", 1).map_err(background::thread_spawn_error)?;
        let share = engine.memory_budget().share(MemoryConsumer::RollupBuilds);
        let limit = share.as_usize().min(MAX_MEMORY_BYTES);
        MemoryConsumer::RollupBuilds.report_limit(limit as u64);
        // The pool only measures. It is so large that its single build never waits.
        let memory = QueryMemoryPool::new(usize::MAX, limit, 1, "--memory.allowedBytes", None)
            .with_usage_gauge(MemoryConsumer::RollupBuilds.usage_gauge());
        Ok(Some(Self {
            engine,
            pool: pool.into(),
            memory: memory.into(),
            uncovered_since: Arc::default(),
            preparation_passes: 0,
            preparation_start: Instant::now(),
            first_day: Date::MIN,
            last_correction: None,
        }))
    }

    /// Call this when new readers are announced.
    pub fn begin_preparation(&mut self) {
        self.preparation_passes = MAX_PREPARATION_PASSES;
        self.preparation_start = Instant::now();
    }

    /// True if a switch to the next readers has nothing to wait for: their rollups are built, or cannot be built.
    pub fn is_prepared(&self) -> bool {
        self.preparation_passes == 0
    }

    /// Runs one round, and returns how long to pause before the next.
    pub async fn run_round(&mut self, sources: &dyn RollupSources) -> Result<Duration, QueryError> {
        let started = Instant::now();
        // A correction pass costs about the same for one new block as for ten.
        let delay = self.engine.rollups().config.rollups_delay.as_duration();
        let is_correction_due = self.last_correction.is_none_or(|last| last.elapsed() >= delay);
        // Taken before the views, so that every block before it is in them, or was replaced by one that is.
        let first_unseen_block = is_correction_due.then(|| self.engine.first_unseen_block());
        self.advance_first_day();
        let tenants = self.tenants(sources);
        let search_count = tenants.len().max(1) * RollupKind::ALL.len();
        let mut backlog = Backlog {
            blocks_per_search: (MAX_BLOCKS_PER_ROUND / search_count).max(MIN_BLOCKS_PER_SEARCH),
            first_unseen_block,
            ..Backlog::default()
        };
        let mut outcome = Ok(());
        for tenant in tenants {
            for kind in RollupKind::ALL {
                // Here and below, unreadable data in one place must not stop the work on the rest.
                outcome = outcome.and(self.find_work(tenant, kind, sources, &mut backlog).await);
            }
        }
        let store = self.engine.rollups().clone();
        if let (Ok(()), Some(block)) = (&outcome, first_unseen_block) {
            let store = store.clone();
            background::blocking(move || store.set_checked_before(block)).await?;
            self.last_correction = Some(started);
        }
        gauge!("vt_rollup_bytes").set(store.bytes() as f64);
        let is_merge = |(_, task): &&(ReaderRole, BuildTask)| matches!(task.inputs, BuildInputs::Rollups(..));
        let pending =
            backlog.uncovered_since.len() + backlog.postponed_blocks + backlog.tasks.iter().filter(is_merge).count();
        gauge!("vt_rollup_pending_blocks").set(pending as f64);
        let mut pause = started.elapsed() * IDLE_FACTOR;
        if pending > 0 {
            pause = pause.min(delay);
        }
        self.uncovered_since = backlog.uncovered_since.into();

        let mut tasks = backlog.tasks;
        if outcome.is_err() || !is_correction_due {
            // Rollups of calls can be merged only once they have been checked against the same blocks.
            tasks.retain(|task| task.1.kind != RollupKind::Calls || !is_merge(&task));
        }
        let is_for_next = |(role, _): &(ReaderRole, BuildTask)| *role == ReaderRole::Next;
        if outcome.is_ok() && backlog.postponed_blocks == 0 && !tasks.iter().any(is_for_next) {
            self.preparation_passes = 0;
        }
        let is_deferred = !self.is_prepared() && self.should_wait_for_gc();
        if is_deferred {
            tasks.retain(|task| !is_for_next(task));
        }
        tasks.sort_by_key(|(_, task)| task.last_start);
        let mut has_built = false;
        let started = Instant::now();
        while started.elapsed() < MAX_BUILD_TIME_PER_ROUND
            && let Some((role, task)) = tasks.pop()
        {
            if self.has_space() {
                let built = self.build(role, task, sources).await;
                has_built |= built.is_ok();
                outcome = outcome.and(built);
            }
        }
        let has_more_blocks = has_built && backlog.postponed_blocks > 0;
        if !is_deferred && !tasks.iter().any(is_for_next) && !has_more_blocks {
            self.preparation_passes = self.preparation_passes.saturating_sub(1);
        }
        if !tasks.is_empty() || has_more_blocks || (!self.is_prepared() && !is_deferred) {
            pause = Duration::ZERO;
        } else if is_deferred {
            pause = pause.min(GC_QUIET_PERIOD);
        }
        // The blocks that were written during the builds have already waited that long.
        outcome.map(|()| pause.saturating_sub(started.elapsed()))
    }

    fn advance_first_day(&mut self) {
        let day = self.engine.rollups().first_affordable_day();
        if day > self.first_day {
            self.first_day = day;
            tracing::warn!(
                %day,
                "rollups have filled their share of --memory.allowedBytes; queries scan the partitions before this day"
            );
        }
    }

    /// True if a second set of rollups needs much space, and the node may be freeing that by dropping moved spans.
    fn should_wait_for_gc(&self) -> bool {
        let store = self.engine.rollups();
        let mut activity = store.index().last_discard.into_iter().chain([self.preparation_start]);
        if activity.all(|at| at.elapsed() >= GC_QUIET_PERIOD) {
            return false;
        }
        let view = self.engine.view();
        let sizes = view.partitions().flat_map(|partition| partition.chunk_bytes.values());
        let block_bytes: u64 = sizes.copied().map(u64::from).sum();
        let limit = (block_bytes / 100 * LARGE_ROLLUPS_PERCENT).max(LARGE_ROLLUPS_BYTES);
        store.bytes() > limit.min(self.engine.growth_bytes())
    }

    /// Rollups never take the space that spans need. A switch of readers then happens without the rest.
    fn has_space(&self) -> bool {
        let index = self.engine.rollups().index();
        let largest = index.all().map(|rollup| rollup.bytes).max();
        self.engine.growth_bytes() > largest.unwrap_or(0)
    }

    /// Returns the tenants that have rollups, or enough spans to get some.
    fn tenants(&self, sources: &dyn RollupSources) -> BTreeSet<TenantId> {
        let mut spans = sources.cold_spans();
        for partition in self.engine.view().partitions() {
            for (tenant, totals) in &partition.blocks.stats().by_tenant {
                *spans.entry(*tenant).or_default() += scan_cost_in_spans(totals);
            }
        }
        let store = self.engine.rollups();
        spans.retain(|_, spans| *spans >= store.config.rollups_min_spans);
        let index = store.index();
        spans
            .keys()
            .chain(index.by_partition.keys().map(|(tenant, _)| tenant))
            .copied()
            .collect()
    }

    /// Runs `work` with a query that sees what a client's query for this range would see.
    async fn with_query<T: Send + 'static>(
        &self,
        (tenant, kind): (TenantId, RollupKind),
        extent: Extent,
        range: TimeRange,
        sources: &dyn RollupSources,
        work: impl FnOnce(LeafQuery, &CorruptionFlag) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, QueryError> {
        let plan = QueryPlan {
            tenant,
            range,
            filter: SpanFilter::All,
            shape: QueryShape::ServiceGraph(ServiceGraphQuery::details()),
        };
        // A series records its sampling weight, and each query decides whether to apply it.
        let context =
            QueryContext::with_memory_pool(TIME_LIMIT, usize::MAX, self.memory.clone()).with_options(PlanOptions {
                sampling: Some(self.engine.rollups().sampling.rules()),
                ..PlanOptions::default()
            });
        let _cancel_guard = context.cancel_on_drop();
        // Before and after, because a partition may enter or leave the trash while the view is taken.
        let first_day = self.engine.tenant_first_day(tenant);
        let cold = sources.cold_partitions(&plan, &extent, &context).await?;
        let (view, _) = self.engine.tenant_view(tenant, range, Some(&extent));
        let index = Arc::new(self.engine.block_finder());
        let corruption = CorruptionFlag::default();
        let seen_days = SeenDays::new(first_day.max(self.engine.tenant_first_day(tenant)), &view);
        let mut query = LeafQuery::new(plan, context.clone(), view, index.clone(), self.pool.clone())?;
        query.adjacency = index.adjacency();
        query.max_trace_duration = index.max_trace_duration();
        query.arrivals = Some(self.engine.arrival_index());
        if range.start > UnixNanos(0) && cold.as_ref().is_some_and(|cold| cold.blocks.is_empty()) {
            query.distant_search.unread = sources.unread_partitions(&query.plan, &extent);
        }
        let mut query = query.restrict(extent, corruption.clone());
        if let Some(cold) = cold {
            ColdPartitions { pool: None, ..cold }.add_to(&mut query);
        }
        let store = self.engine.rollups().clone();
        let outcome = self.pool.execute(tenant, &context, move || {
            background::lower_thread_priority();
            if kind == RollupKind::Calls {
                store.record_seen_days(tenant, seen_days, &query.view)?;
            }
            work(query, &corruption)
        });
        Ok(outcome.await??)
    }

    /// Adds the missing rollups to `backlog`, and deletes those that are valid for no assignment of readers.
    async fn find_work(
        &self,
        tenant: TenantId,
        kind: RollupKind,
        sources: &dyn RollupSources,
        backlog: &mut Backlog,
    ) -> Result<(), QueryError> {
        let store = self.engine.rollups().clone();
        let mut obsolete = store.numbers(tenant, kind);
        let mut current_trees = HashSet::new();
        for role in [ReaderRole::Current, ReaderRole::Next, ReaderRole::Previous] {
            let Some(extent) = sources.extent(role, kind) else {
                continue;
            };
            let is_awaited = role == ReaderRole::Next && !self.is_prepared();
            let search = WorkSearch {
                store: store.clone(),
                kind,
                uncovered_since: self.uncovered_since.clone(),
                delay: if is_awaited {
                    Duration::ZERO
                } else {
                    store.config.rollups_delay.as_duration()
                },
                now: self.engine.now().latest,
                max_blocks: backlog.blocks_per_search,
            };
            let first_unseen_block = backlog.first_unseen_block.filter(|_| kind == RollupKind::Calls);
            let correction = first_unseen_block.map(|first_unseen_block| CorrectionPass {
                store: store.clone(),
                ticket: store.build_ticket(),
                first_unseen_block,
            });
            let run = move |query: LeafQuery, corruption: &CorruptionFlag| {
                correction
                    .iter()
                    .try_for_each(|correction| correction.run(&query, corruption))?;
                search.run(&query)
            };
            let range = TimeRange::new(self.first_day.start(), UnixNanos::MAX);
            let mut found = self.with_query((tenant, kind), extent, range, sources, run).await?;
            for number in &found.valid {
                obsolete.remove(number);
            }
            match role {
                ReaderRole::Current => current_trees = found.trees,
                // Where the slots stay the same, both assignments share the rollups.
                ReaderRole::Next => found.tasks.retain(|task| !current_trees.contains(&task.tree)),
                ReaderRole::Previous => continue,
            }
            backlog.tasks.extend(found.tasks.into_iter().map(|task| (role, task)));
            backlog.uncovered_since.extend(found.uncovered_since);
            backlog.postponed_blocks += found.postponed_blocks;
        }
        if !obsolete.is_empty() {
            background::blocking(move || store.remove(&obsolete)).await?;
        }
        Ok(())
    }

    /// Builds the rollup of a task. Its blocks with a huge trace get a separate rollup without contents, so that queries
    /// scan only these blocks, and later rounds do not try them again.
    pub(super) async fn build(
        &self,
        role: ReaderRole,
        task: BuildTask,
        sources: &dyn RollupSources,
    ) -> Result<(), QueryError> {
        let Some(extent) = sources.extent(role, task.kind) else {
            return Ok(());
        };
        let tenant = task.tenant;
        let kind = task.kind;
        let day = task.tree.day.time_range();
        let mut blocks = match task.inputs {
            BuildInputs::Blocks(blocks) => blocks,
            BuildInputs::Rollups(tier, inputs) => {
                let merge = RollupMerge {
                    store: self.engine.rollups().clone(),
                    ticket: self.engine.rollups().build_ticket(),
                    kind,
                    tier,
                    inputs,
                };
                let run = move |query: LeafQuery, _: &CorruptionFlag| merge.run(&query);
                return self.with_query((tenant, kind), extent, day, sources, run).await;
            }
        };
        let run_build = |blocks: Vec<BlockVersion>, is_skipped: bool, range: TimeRange| {
            let build = RollupBuild {
                store: self.engine.rollups().clone(),
                ticket: self.engine.rollups().build_ticket(),
                first_unseen_block: self.engine.first_unseen_block(),
                kind,
                slots: task.tree.slots.clone(),
                blocks,
                is_skipped,
            };
            let run = move |query: LeafQuery, corruption: &CorruptionFlag| build.run(query, corruption);
            self.with_query((tenant, kind), extent.clone(), range, sources, run)
        };
        let mut skipped = Vec::new();
        while !blocks.is_empty() {
            let huge_trace_blocks = match run_build(blocks.clone(), false, day).await {
                Err(QueryError::Unavailable(reason)) if reason == NEEDS_UNREAD_PARTITIONS => {
                    run_build(blocks.clone(), false, TimeRange::new(UnixNanos(0), day.end)).await?
                }
                outcome => outcome?,
            };
            if huge_trace_blocks.is_empty() {
                break;
            }
            blocks.retain(|block| !huge_trace_blocks.contains(block));
            skipped.extend(huge_trace_blocks);
        }
        if !skipped.is_empty() {
            tracing::info!(
                %tenant,
                blocks = skipped.len(),
                "a trace is too large for a rollup; service graph queries scan its blocks"
            );
            run_build(skipped, true, day).await?;
        }
        Ok(())
    }
}

/// The build of one rollup.
struct RollupBuild {
    store: Arc<RollupStore>,
    ticket: BuildTicket,
    first_unseen_block: BlockId,
    kind: RollupKind,
    /// `None` for all slots.
    slots: Option<SlotSet>,
    blocks: Vec<BlockVersion>,
    /// True if the blocks are not read, and the rollup gets no contents.
    is_skipped: bool,
}

impl RollupBuild {
    /// Returns the blocks that have a huge trace. The rollup is stored only if there are none.
    fn run(mut self, mut query: LeafQuery, corruption: &CorruptionFlag) -> Result<Vec<BlockVersion>, StorageError> {
        // The view is that of the whole extent, because a rollup of calls records the partitions around it.
        if let Some(slots) = &self.slots {
            query.retain_slots(slots);
        }
        // If the blocks have changed since the search, the next round finds their successors.
        let versions = self.blocks.iter().copied().collect();
        let mut blocks = BlockResolver::new(&query).find_all(&versions).unwrap_or_default();
        blocks.sort_by_key(|block| block.summary.max_start);
        let first_start = blocks.iter().map(|block| block.summary.min_start).min();
        let last_start = blocks.iter().map(|block| block.summary.max_start).max();
        let (Some(block), Some(first_start), Some(last_start)) = (blocks.first(), first_start, last_start) else {
            return Ok(Vec::new());
        };
        let config = &self.store.config;
        let sampling = query.context.sampling_rules().cloned().unwrap_or_default();
        let mut scope = RollupScope {
            kind: self.kind,
            tier: RollupTier::Base,
            tenant: query.tenant(),
            epoch: block.epoch(),
            slots: query.slot_subset(block.epoch()),
            starts: TimeRange::new(UnixNanos(first_start), UnixNanos(last_start)),
            dimensions: config.rollups_dimensions.clone(),
            sampling: sampling.settings().clone(),
            blocks: versions,
            context: None,
        };
        query.plan.range = scope.starts;
        // Spans in the heads have no lasting identity. Queries treat them as late spans.
        query.view.remove_heads();
        let memory_limit = query.context.memory_limit();
        let budget = budget::rollup_bytes(&query, config, &scope, &blocks);
        let query = Arc::new(query);
        let (header, file) = match self.kind {
            _ if self.is_skipped => {
                let mut builder = CallRollupBuilder::new(0);
                builder.abandon();
                builder.finish(scope, budget)?
            }
            RollupKind::Spans => {
                let mut builder = RollupBuilder::new(config.rollups_max_series).with_memory_limit(memory_limit);
                spans::add_blocks(&query, &blocks, &config.rollups_dimensions, &mut builder)?;
                builder.finish(scope, budget)?
            }
            RollupKind::Errors => {
                let mut builder = RollupBuilder::new(config.rollups_max_series).with_memory_limit(memory_limit);
                errors::add_blocks(&query, &blocks, &mut builder)?;
                builder.finish(scope, budget)?
            }
            RollupKind::Calls => {
                let builder = CallRollupBuilder::new(config.rollups_max_series).with_memory_limit(memory_limit);
                let (builder, mut partners, has_endless_trace) = match graph::roll_up_calls(&query, blocks, builder)? {
                    CallRollupOutcome::Complete {
                        builder,
                        partners,
                        has_endless_trace,
                    } => (builder, partners, has_endless_trace),
                    CallRollupOutcome::HugeTrace(locations) => {
                        self.blocks.retain(|block| locations.contains(&block.location));
                        return Ok(self.blocks);
                    }
                };
                partners.retain(|partner| !scope.blocks.keys().contains((partner.day, partner.location)));
                scope.context = Some(TraceContext {
                    partners: block_versions(&query, &partners),
                    first_unseen_block: self.first_unseen_block,
                    surroundings: surroundings(&query, &scope, &partners),
                    has_endless_trace,
                });
                builder.finish(scope, budget)?
            }
        };
        if corruption.is_set() {
            return Err(StorageError::corrupt("block", "a rollup would lack its spans"));
        }
        let result = if header.contents.is_some() { "built" } else { "skipped" };
        counter!("vt_rollup_builds_total", "result" => result).increment(1);
        self.store.publish(self.ticket, header, &file)?;
        Ok(Vec::new())
    }
}
