//! Queries over cold partitions. Their blocks join the local blocks in one view, which the engine executes as usual.
//!
//! Requests are slow and cost money. So the data by which blocks are skipped is kept on the node's disk, and many
//! requests run concurrently.
//!
//! A cold partition consists of *runs* ([`RunDescriptor`]). Each run is a set of objects, listed in one manifest, that
//! holds some of the partition's slots.
//!
//! | Module | Purpose |
//! |---|---|
//! | `source`, `objects` | The bucket as the engine sees it during one query |
//! | `columns`, `prefetch` | Which columns of which blocks are requested, and when |
//! | `filters` | The blocks that need no request, because their group filter rules them out |
//! | `requests`, `budget` | The requests of a query, their limit and their cost |
//! | `caches`, `index_sync` | The node's caches in memory and on disk |
//! | `erased` | Hides erased data in objects that cannot be rewritten yet |
//! | `failures` | The runs that queries could not read |
//! | `unread` | Signs that a query of recent data misses cold spans |

mod budget;
mod caches;
mod columns;
mod erased;
mod failures;
mod filters;
mod index_sync;
mod objects;
mod prefetch;
mod requests;
mod source;
mod unread;

pub use erased::PendingErasures;

use super::client::{BucketRetryPolicy, MAX_CONCURRENT_REQUESTS};
use super::config::BucketConfig;
use super::error::BucketError;
use super::format::RunDescriptor;
use super::throttle::ColdWorkThrottle;
use super::{BucketStore, COLD_EPOCH};
use budget::{BucketRequestBudget, RequestPricing};
use caches::{BucketCaches, OpenRun};
use common_base::memory::MemoryConsumer;
use common_cluster::{Extent, NodeResponsePart, NodeResponseStream, SlotSet};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::contract::{CaveatReason, CostMeter, QueryContext, QueryError, QueryResultStream};
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use common_plan::schedule::QueryThreadPool;
use failures::FailedReads;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use objects::QueryObjects;
use parking_lot::Mutex;
use requests::QueryDownloader;
use source::{ColdBlockSource, ColdTraceIndex};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use vtstorage_engine::leaf::{ColdPartitions, Leaf};
use vtstorage_engine::store::{Engine, background};

/// A lookup of up to this many traces counts as a query of recent data, because most lookups are for traces that a
/// search has just found.
const MAX_RECENT_LOOKUP_TRACES: usize = 1_024;

/// A query over cold partitions and the later, local partitions.
#[derive(Clone, Debug)]
pub struct BucketQuery {
    /// Runs of the partitions before `first_local_day`. Runs outside the tenant's retention are ignored.
    pub runs: Vec<RunDescriptor>,
    /// First day that is read from the local store. With `Date::MAX`, nothing is read from it.
    pub first_local_day: Date,
    pub plan: QueryPlan,
    pub context: QueryContext,
}

impl BucketQuery {
    /// True if the query covers cold partitions, and so runs at low priority. Other queries mostly read only indexes,
    /// and run on the store's own threads.
    fn is_cold(&self) -> bool {
        let days = self.plan.range.start.day()..=self.plan.range.end.day();
        match &self.plan.shape {
            QueryShape::TracesById(ids) => ids.len() > MAX_RECENT_LOOKUP_TRACES && !self.runs.is_empty(),
            QueryShape::Catalog(_) => false,
            _ => self.runs.iter().any(|run| days.contains(&run.day)),
        }
    }
}

/// State that all bucket queries of a node share.
pub(super) struct BucketReader {
    /// Replaced as a whole to invalidate everything. Queries that are still running fill the old caches.
    caches: Mutex<Arc<BucketCaches>>,
    cache_bytes: u64,
    /// Memory budget for prefetching, one permit per KiB.
    prefetch_permits: Arc<Semaphore>,
    pub(super) throttle: Arc<ColdWorkThrottle>,
    /// Threads for cold queries, limited by `throttle`.
    pool: Arc<QueryThreadPool>,
    pricing: RequestPricing,
    failed_reads: Arc<FailedReads>,
    /// True if the queries are part of a job, and use its retry policy.
    is_for_job: bool,
}

impl BucketReader {
    pub(super) fn new(config: &BucketConfig) -> Result<Self, BucketError> {
        MemoryConsumer::BucketCache.report_limit(config.bucket_cache_size.bytes());
        let prefetch_bytes = config.bucket_cache_size.bytes() / 4;
        let cache_bytes = config.bucket_cache_size.bytes() - prefetch_bytes;
        let permits = u32::try_from(prefetch_bytes >> 10).unwrap_or(u32::MAX);
        let throttle = Arc::<ColdWorkThrottle>::default();
        let pool = QueryThreadPool::throttled("vt-bucket", config.memory_budget.query_threads(), throttle.clone());
        Ok(Self {
            caches: Mutex::new(Arc::new(BucketCaches::new(cache_bytes))),
            cache_bytes,
            prefetch_permits: Arc::new(Semaphore::new(permits as usize)),
            pool: Arc::new(pool.map_err(background::thread_spawn_error)?),
            throttle,
            pricing: RequestPricing::new(config),
            failed_reads: Arc::default(),
            is_for_job: false,
        })
    }

    fn caches(&self) -> Arc<BucketCaches> {
        self.caches.lock().clone()
    }
}

impl BucketStore {
    /// Like [`Leaf::query_within`]. The snapshot of the local store is taken before this returns. From the bucket, it
    /// reads the slots that the extent has in [`COLD_EPOCH`]. A usage query sees only the local store.
    ///
    /// # Errors
    /// Returns the errors of the engine. In addition, the stream yields [`QueryError::Storage`] if data in the bucket
    /// is unreadable or corrupt, and [`QueryError::OverBucketLimit`] if the query needs too many requests.
    pub fn query_within(
        &self,
        engine: &Engine,
        query: BucketQuery,
        extent: Extent,
    ) -> Result<NodeResponseStream, QueryError> {
        let slots = extent.slots_at(COLD_EPOCH);
        let local = Leaf(engine).prepare_within(query.plan.clone(), extent, query.context.clone())?;
        let cold_partitions = self
            .clone()
            .prepare_cold_partitions(retain_visible_runs(engine, query), Some(slots));
        let results = async move {
            let (cold_partitions, names) = cold_partitions.await?;
            let names = stream::iter(names.map(|names| Ok(NodeResponsePart::Part(names))));
            Ok::<_, QueryError>(names.chain(local.with_cold_partitions(cold_partitions).start_for_node()?))
        };
        Ok(stream::once(results).try_flatten().boxed())
    }

    /// Like [`Self::query_within`], for a standalone store.
    ///
    /// # Errors
    /// The same as for that method.
    pub async fn query(&self, engine: &Engine, query: BucketQuery) -> Result<QueryResultStream, QueryError> {
        let local = Leaf(engine).prepare(query.plan.clone(), query.context.clone())?;
        let (cold_partitions, names) = self
            .clone()
            .prepare_cold_partitions(retain_visible_runs(engine, query), None)
            .await?;
        Ok(stream::iter(names.map(Ok))
            .chain(local.with_cold_partitions(cold_partitions).start()?)
            .boxed())
    }

    /// Returns the cold partitions that [`Self::query_within`] would add to its view, for a background job. Reading
    /// them has no request limit, and does not fill the caches of queries.
    ///
    /// # Errors
    /// If a manifest cannot be read.
    pub async fn cold_partitions_for_job(
        &self,
        engine: &Engine,
        query: BucketQuery,
        extent: &Extent,
    ) -> Result<ColdPartitions, QueryError> {
        let query = retain_visible_runs(engine, query);
        let slots = Some(extent.slots_at(COLD_EPOCH));
        Ok(self.for_background_job().prepare_cold_partitions(query, slots).await?.0)
    }

    /// Records the start of a purely local query, so that work on cold partitions yields the CPUs to it.
    pub fn record_recent_query(&self) {
        self.reader.throttle.record_recent_query(Instant::now());
    }

    /// Returns a handle for the queries of a background job. They have no request limit, and use separate caches that
    /// are dropped with the handle.
    pub(super) fn for_background_job(&self) -> Self {
        let cache_bytes = self.reader.cache_bytes / 2;
        let reader = BucketReader {
            caches: Mutex::new(Arc::new(BucketCaches::new(cache_bytes))),
            cache_bytes,
            prefetch_permits: self.reader.prefetch_permits.clone(),
            throttle: self.reader.throttle.clone(),
            pool: self.reader.pool.clone(),
            pricing: self.reader.pricing.without_limit(),
            failed_reads: Arc::default(),
            is_for_job: true,
        };
        Self {
            reader: reader.into(),
            ..self.clone()
        }
    }

    /// Returns a handle whose reads retry for `limit` or `--bucket.timeout`, whichever is shorter, unless they are part
    /// of a job.
    fn retrying_for(&self, limit: Duration) -> Self {
        if self.reader.is_for_job {
            return self.clone();
        }
        Self {
            client: Arc::new(self.client.with_retries(BucketRetryPolicy::Query(limit))),
            ..self.clone()
        }
    }

    /// Returns the cold blocks and trace index that the engine needs and, for a catalog query, the bucket's part of the
    /// result.
    pub(super) async fn prepare_cold_partitions(
        self,
        query: BucketQuery,
        slots: Option<SlotSet>,
    ) -> Result<(ColdPartitions, Option<QueryResult>), QueryError> {
        let plan = &query.plan;
        let is_cold = query.is_cold();
        // Leave the query enough time to try another replica, and to report the cause instead of its own timeout.
        let bucket = self.retrying_for(query.context.remaining() / 3);
        let source = bucket.open_source(&query, slots).await?;
        if !self.pending_erasures.is_empty() && !matches!(plan.shape, QueryShape::Catalog(_)) {
            let source = source.clone();
            let erasures = self.pending_erasures.clone();
            let hide = move || source.hide_erased(&erasures);
            self.reader.pool.execute(plan.tenant, &query.context, hide).await??;
        }
        let mut cold_partitions = ColdPartitions {
            first_local_day: query.first_local_day,
            blocks: Vec::new(),
            index: Arc::new(ColdTraceIndex(source.clone())),
            pool: is_cold.then(|| self.reader.pool.clone()),
        };
        // With many traces, these shapes search all blocks for the traces' other spans instead of using the index.
        let searches_all = plan.shape.needs_whole_traces() || matches!(plan.shape, QueryShape::Part(_));
        // A rollup is used only if all of its blocks are in the view, including those outside the time range.
        let needs_all = searches_all || matches!(plan.shape, QueryShape::Aggregate(_));
        match &plan.shape {
            // The trace index provides the blocks.
            QueryShape::TracesById(_) => {}
            _ if query.runs.is_empty() => {}
            QueryShape::Catalog(catalog_query) => {
                let names = match source.cached_names() {
                    Some(names) => names,
                    None => {
                        let read_names = move || source.names();
                        self.reader
                            .pool
                            .execute(plan.tenant, &query.context, read_names)
                            .await??
                    }
                };
                let caveats = query.context.caveats();
                if !self.pending_erasures.is_empty() {
                    caveats.add(
                        CaveatReason::Interpretation,
                        "until `vtctl take-over`, this list may include names that only erased spans have",
                    );
                }
                return Ok((cold_partitions, Some(names.query(plan.tenant, catalog_query, caveats))));
            }
            _ if is_cold || searches_all => {
                let range = plan.range;
                cold_partitions.blocks = self
                    .client
                    .run_blocking(move || source.blocks(range, needs_all))
                    .await?;
            }
            _ => {}
        }
        Ok((cold_partitions, None))
    }

    async fn open_source(
        &self,
        query: &BucketQuery,
        slots: Option<SlotSet>,
    ) -> Result<Arc<ColdBlockSource>, QueryError> {
        let plan = &query.plan;
        let context = &query.context;
        let caches = self.reader.caches();
        let cold_work = query.is_cold().then(|| self.reader.throttle.begin());
        if cold_work.is_none() {
            self.record_recent_query();
        }
        let budget = Arc::new(BucketRequestBudget::new(
            self.reader.pricing,
            plan.tenant,
            context.cost().clone(),
        ));
        let opened = tokio::time::timeout(context.remaining(), self.open_runs(&query.runs, &caches, &budget)).await;
        let opened = opened.map_err(|_| QueryError::DeadlineExceeded(context.timeout()))?;
        let mut runs = opened.map_err(|error| {
            if let Some(manifest) = error.object() {
                self.reader.failed_reads.record(manifest, &error);
            }
            budget.report_error(error)
        })?;
        // The catalog is not split by slot.
        if let Some(slots) = slots.filter(|_| !matches!(plan.shape, QueryShape::Catalog(_))) {
            runs.retain(|run| !run.slots.intersection(&slots).is_empty());
        }
        let objects = QueryObjects::new(&runs, plan);
        let downloader = QueryDownloader {
            runs,
            failed_reads: self.reader.failed_reads.clone(),
            client: self.client.clone(),
            caches,
            budget,
            context: context.clone(),
            sizes: self.sizes,
        };
        Ok(ColdBlockSource::new(&self.reader, downloader, objects, cold_work))
    }

    /// Opens a run outside of a query, so its request is charged to no tenant.
    async fn open_run_without_query(&self, run: &RunDescriptor) -> Result<Arc<OpenRun>, BucketError> {
        let caches = self.reader.caches();
        if let Some(cached) = caches.runs.get(&run.manifest) {
            return Ok(cached);
        }
        let budget = BucketRequestBudget::new(self.reader.pricing, TenantId::default(), CostMeter::default());
        self.clone().open_run(run.clone(), caches, Arc::new(budget)).await
    }

    async fn open_runs(
        &self,
        runs: &[RunDescriptor],
        caches: &Arc<BucketCaches>,
        budget: &Arc<BucketRequestBudget>,
    ) -> Result<Vec<Arc<OpenRun>>, BucketError> {
        let mut open = Vec::new();
        let mut opening = Vec::new();
        for run in runs {
            match caches.runs.get(&run.manifest) {
                Some(cached) => open.push(cached),
                None => opening.push(self.clone().open_run(run.clone(), caches.clone(), budget.clone())),
            }
        }
        let opened = stream::iter(opening).buffered(MAX_CONCURRENT_REQUESTS).boxed();
        open.extend(opened.try_collect::<Vec<_>>().await?);
        Ok(open)
    }

    async fn open_run(
        self,
        run: RunDescriptor,
        caches: Arc<BucketCaches>,
        budget: Arc<BucketRequestBudget>,
    ) -> Result<Arc<OpenRun>, BucketError> {
        let local_index = self.local_indexes.for_run(&run);
        let task_index = local_index.clone();
        let task_run = run.clone();
        let manifest = match self.client.run_blocking(move || task_index.manifest(&task_run)).await? {
            Some(manifest) => manifest,
            None => {
                budget.charge(0)?;
                self.client.get_manifest(&run).await?
            }
        };
        Ok(caches.insert_run(run.manifest, manifest, &local_index))
    }
}

/// Removes the runs that the query must not see. A query that selects data for an erasure also sees the trash.
fn retain_visible_runs(engine: &Engine, mut query: BucketQuery) -> BucketQuery {
    let first_day = match (&query.plan.shape, query.context.is_for_erasure()) {
        (QueryShape::Usage(_), _) => Date::MAX,
        (_, true) => Date::MIN,
        (_, false) => engine.tenant_first_day(query.plan.tenant),
    };
    let days = first_day..query.first_local_day;
    query.runs.retain(|run| run.spans > 0 && days.contains(&run.day));
    query
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_base::config::ByteSize;
    use common_base::memory::{MemoryBudget, ProcessRole};

    #[test]
    fn little_memory_limits_the_threads_of_cold_queries() {
        let config = BucketConfig {
            memory_budget: MemoryBudget::new(ByteSize::mib(32), ProcessRole::Storage),
            ..BucketConfig::default()
        };
        assert_eq!(BucketReader::new(&config).unwrap().pool.threads(), 1);
    }
}
