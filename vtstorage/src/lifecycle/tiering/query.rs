//! Queries over local and cold partitions. A plan is not split: the node that serves the newest epoch of a slot also
//! reads that slot's cold partitions, in the same view as its local data. Traces that cross midnight therefore stay
//! complete, and select nodes need not know about object storage.

use super::reopen::unmerged_spans_warning;
use super::restored::UNLISTED_WARNING;
use super::{TieringService, runs_of_all_variants, visible_runs};
use common_cluster::DEFAULT_SLOT_COUNT;
use common_cluster::{Extent, NodeResponsePart, NodeResponseStream, Slot, SlotSet, TieringState};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::parts::PartQuery;
use common_plan::query::{QueryPlan, QueryShape};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::leaf::{ColdPartitions, Leaf, NEEDS_UNREAD_PARTITIONS, UnreadPartitions};
use vtstorage_object_storage::{BucketQuery, BucketStore, RunDescriptor};

/// Maximum number of attempts of a query while partitions are being released from disk or rewritten.
const MAX_QUERY_ATTEMPTS: usize = 3;

/// Maximum time that startup waits for indexes.
const INDEX_FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of times that a query skips unreadable runs and restarts, before it skips object storage entirely.
const MAX_PARTIAL_RESTARTS: usize = 8;

/// Number of result parts that a query buffers if partial results are allowed. Until the first part is sent, it can
/// restart without an unreadable run.
const BUFFERED_PARTS: usize = 16;

/// Number of cold partitions that are checked for spans which a query of recent data misses.
const CHECKED_UNREAD_DAYS: u32 = 14;

/// Interval between two rechecks of failed reads.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A query that may read both local and cold partitions.
struct TieredQuery {
    plan: QueryPlan,
    /// `None` in a standalone store.
    extent: Option<Extent>,
    context: QueryContext,
}

impl TieredQuery {
    /// Fails if this is the search of an erasure, and would miss the new spans of reopened cold partitions.
    fn check_erasure_sees_all_spans(&self, tiering: &TieringState) -> Result<(), QueryError> {
        let is_search = self.context.is_for_erasure() && !matches!(self.plan.shape, QueryShape::TracesById(_));
        match tiering.reopened_before {
            Some(before) if is_search && self.plan.range.start.day() < before => {
                Err(QueryError::Storage(unmerged_spans_warning(before)))
            }
            _ => Ok(()),
        }
    }

    /// Returns the slots to read from object storage, or `None` for all.
    fn slots(&self) -> Option<SlotSet> {
        let requested_slots = self
            .extent
            .as_ref()
            .map(|extent| extent.slots_at(vtstorage_object_storage::COLD_EPOCH));
        let QueryShape::TracesById(ids) = &self.plan.shape else {
            return requested_slots;
        };
        // Large partitions have many runs, and a trace is in only one of them.
        let slot_count = self.extent.as_ref().map_or(DEFAULT_SLOT_COUNT, |extent| extent.slots);
        let is_requested = |slot: &Slot| {
            requested_slots
                .as_ref()
                .is_none_or(|requested_slots| requested_slots.contains(*slot))
        };
        Some(
            ids.iter()
                .map(|id| Slot::for_trace(*id, slot_count))
                .filter(is_requested)
                .collect(),
        )
    }
}

/// Which cold partitions a plan reads.
#[derive(Clone, Copy)]
enum ColdReadScope {
    /// All, regardless of the time range. The local indexes tell whether object storage must be accessed.
    ByIndex,
    /// All, if the time range starts in a cold partition or on the following day, because traces are evaluated as a
    /// whole. A later range needs them only if it turns out to have [such a trace](UnreadPartitions).
    WholeTraces,
    InRange,
    Nothing,
}

impl ColdReadScope {
    fn for_shape(shape: &QueryShape) -> Self {
        match shape {
            QueryShape::TracesById(_) | QueryShape::Search { .. } | QueryShape::Catalog(_) => Self::ByIndex,
            QueryShape::Reserved(reserved) => match *reserved {},
            QueryShape::Summaries(_) | QueryShape::SpanGroups(_) | QueryShape::ServiceGraph(_) => Self::WholeTraces,
            QueryShape::Ranking { .. } | QueryShape::Rows(_) | QueryShape::Columns | QueryShape::Aggregate(_) => {
                Self::InRange
            }
            QueryShape::Differences(_) | QueryShape::DifferencesOf(..) | QueryShape::DifferencesOverTime(..) => {
                Self::InRange
            }
            QueryShape::Part(PartQuery::Matching { .. } | PartQuery::Stored(_)) => Self::InRange,
            QueryShape::Part(_) | QueryShape::Restricted(_) => Self::WholeTraces,
            QueryShape::Usage(_) => Self::Nothing,
        }
    }
}

impl TieringService {
    /// True if queries must go through this service instead of directly to the engine.
    pub(crate) fn is_in_use(&self) -> bool {
        self.engine.cold_partitions().folder.is_some()
            || self
                .metadata
                .store
                .state()
                .is_some_and(|state| state.tiering.folder.is_some())
            || self.metadata.has_pending_import()
    }

    /// Fetches, or starts to fetch, the indexes that are missing on local disk. A standalone store calls this before it
    /// serves queries, because each query would otherwise request all of them from object storage.
    pub async fn fetch_indexes(&self) {
        let runs = runs_of_all_variants(&self.engine.cold_partitions(), |_| true, None);
        if let Some(bucket) = self.bucket.as_ref().filter(|_| !runs.is_empty()) {
            // The remaining indexes are fetched later, and any failure is reported then.
            let _ = tokio::time::timeout(INDEX_FETCH_TIMEOUT, bucket.sync_local_indexes(&runs, &runs)).await;
        }
    }

    /// Clears the report of a failed read once its object is readable or no longer needed. Runs until the future is
    /// dropped.
    pub(super) async fn recheck_failed_reads(&self) {
        let Some(bucket) = &self.bucket else { return };
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            let current_runs = || runs_of_all_variants(&self.engine.cold_partitions(), |_| true, None);
            bucket.recheck_failed_reads(current_runs).await;
        }
    }

    /// Like [`Leaf::query_within`], but includes cold partitions. The query's view of the store is fixed when this
    /// returns.
    pub(crate) async fn query_within(
        &self,
        plan: QueryPlan,
        extent: Extent,
        context: QueryContext,
    ) -> Result<NodeResponseStream, QueryError> {
        if self.metadata.has_pending_import() {
            let reason = "the cluster has not yet imported the partitions that this node moved to the bucket";
            return Err(QueryError::Unavailable(reason.to_owned()));
        }
        let extent = Some(extent);
        let results = self.execute(&TieredQuery { plan, extent, context }).await?;
        Ok(results.map_err(unavailable_to_storage_error).boxed())
    }

    /// Returns the cold partitions that a query with this plan and extent would see, for a background job. Returns
    /// `None` if there are none.
    pub(crate) async fn cold_partitions_for_job(
        &self,
        plan: &QueryPlan,
        extent: &Extent,
        context: &QueryContext,
    ) -> Result<Option<ColdPartitions>, QueryError> {
        let state = self
            .metadata
            .store
            .state()
            .filter(|state| !state.tiering.days.is_empty());
        let (Some(state), Some(bucket)) = (state, &self.bucket) else {
            return Ok(None);
        };
        let query = TieredQuery {
            plan: plan.clone(),
            extent: Some(extent.clone()),
            context: context.clone(),
        };
        let first_local_day = state.tiering.read_before;
        let query = BucketQuery {
            runs: self.select_runs(
                &query,
                &state.tiering,
                first_local_day,
                ColdReadScope::for_shape(&plan.shape),
            ),
            first_local_day,
            plan: query.plan,
            context: query.context,
        };
        bucket
            .cold_partitions_for_job(&self.engine, query, extent)
            .await
            .map(Some)
    }

    /// True while this node has cold partitions that its cluster does not know yet.
    pub(crate) fn has_pending_import(&self) -> bool {
        self.metadata.has_pending_import()
    }

    async fn execute(&self, query: &TieredQuery) -> Result<NodeResponseStream, QueryError> {
        for _ in 0..MAX_QUERY_ATTEMPTS {
            let (tiering, first_local_day) = self.tier_boundary(query)?;
            query.check_erasure_sees_all_spans(&tiering)?;
            if query.context.is_for_erasure() && self.has_blocked_adoption(&tiering, query.plan.range) {
                let reason = "an erasure would miss the spans of partitions that are adopted only after `vtctl bucket \
                              take-over`: see `vtctl bucket`";
                return Err(QueryError::Storage(reason.to_owned()));
            }
            let lacks_partitions = self.check_unadopted_partitions(query, &tiering)?;
            self.add_caveats(query, &tiering, lacks_partitions);
            let outcome = self.execute_with_boundary(query, &tiering, first_local_day).await;
            // The query has taken its view of the store by now.
            let has_all_days = self.engine.cold_partitions().first_day_on_disk <= first_local_day;
            if has_all_days && (outcome.is_ok() || self.tier_boundary(query)?.0.days == tiering.days) {
                return if lacks_partitions {
                    outcome.map(mark_incomplete)
                } else {
                    outcome
                };
            }
        }
        Err(concurrent_move_error())
    }

    /// Marks the result as partial, and returns true, if its time range has a predecessor's partition that is not
    /// adopted yet.
    ///
    /// A query that allows no partial result fails instead, but only before a takeover and if it would lack a whole
    /// partition. It reads a partition on disk as the backup has it, so that a copy can export that day.
    fn check_unadopted_partitions(&self, query: &TieredQuery, tiering: &TieringState) -> Result<bool, QueryError> {
        let plan = &query.plan;
        if matches!(plan.shape, QueryShape::Usage(_)) {
            return Ok(false);
        }
        if query.context.is_partial_allowed()
            && self.awaits_listing()
            && plan.range.start.day() < self.engine.now().latest.day()
        {
            query.context.caveats().mark_partial_with_cause(UNLISTED_WARNING);
            return Ok(true);
        }
        if tiering.predecessors.is_empty() {
            return Ok(false);
        }
        let pending = tiering.to_adopt(self.engine.tenant_first_day(plan.tenant));
        let mut unadopted = pending
            .map(|(_, day)| day)
            .filter(|day| !tiering.days.contains_key(day) && plan.range.overlaps(day.start(), day.end()));
        if query.context.is_partial_allowed() {
            let Some(day) = unadopted.next() else { return Ok(false) };
            query.context.caveats().mark_partial_with_cause(&unadopted_cause(day));
            return Ok(true);
        }
        // Otherwise, another node may have the partition on its disk.
        let serves_all_epochs = || match (self.metadata.store.state(), &query.extent) {
            (Some(state), Some(extent)) => extent.has_whole_traces(&state.placement),
            _ => true,
        };
        if tiering.awaits_takeover
            && let Some(day) = unadopted.find(|day| !self.engine.has_spans_on(*day))
            && serves_all_epochs()
        {
            return Err(match query.extent {
                Some(_) => QueryError::Storage(unadopted_cause(day)),
                None => QueryError::Unavailable(unadopted_cause(day)),
            });
        }
        Ok(false)
    }

    /// Reports the partitions in the time range that are readable, but not in their latest version.
    fn add_caveats(&self, query: &TieredQuery, tiering: &TieringState, is_partial: bool) {
        let plan = &query.plan;
        if matches!(plan.shape, QueryShape::Usage(_)) {
            return;
        }
        let add = |message: &str| query.context.caveats().add(CaveatReason::OmittedData, message);
        let first_day = plan.range.start.day();
        if let Some(before) = tiering.reopened_before.filter(|before| first_day < *before) {
            add(&unmerged_spans_warning(before));
        }
        // The cause of a partial result already names the adoption.
        if is_partial {
            return;
        }
        if self.awaits_listing() && first_day < self.engine.now().latest.day() {
            add(UNLISTED_WARNING);
        }
        let mut pending = tiering.to_adopt(self.engine.tenant_first_day(plan.tenant));
        if let Some((_, day)) = pending.find(|(_, day)| plan.range.overlaps(day.start(), day.end())) {
            add(&unadopted_cause(day));
        }
    }

    /// Returns the tiering state, and the first day that is read from local disk.
    fn tier_boundary(&self, query: &TieredQuery) -> Result<(Arc<TieringState>, Date), QueryError> {
        let (Some(state), Some(extent)) = (self.metadata.store.state(), &query.extent) else {
            let tiering = self.engine.cold_partitions();
            let first_local_day = tiering.read_before;
            return Ok((tiering, first_local_day));
        };
        let tiering = state.tiering.clone();
        // Traces are joined and names are sets, so duplicates are harmless for these shapes.
        let is_duplicate_sensitive = !matches!(
            query.plan.shape,
            QueryShape::TracesById(_) | QueryShape::Catalog(_) | QueryShape::Usage(_)
        );
        let is_affected = is_duplicate_sensitive && query.plan.range.start.day() < tiering.read_before;
        // Other nodes serve other epochs of these slots, and may have done so before a partition was moved.
        let is_shared = is_affected && !extent.has_whole_traces(&state.placement);
        let first_local_day = match query.context.first_version() {
            _ if !is_shared => tiering.read_before,
            Some(version) => tiering.read_before_at(version).ok_or_else(concurrent_move_error)?,
            None if tiering.read_before_history.is_empty() => tiering.read_before,
            None => return Err(concurrent_move_error()),
        };
        Ok((tiering, first_local_day))
    }

    async fn execute_with_boundary(
        &self,
        query: &TieredQuery,
        tiering: &TieringState,
        first_local_day: Date,
    ) -> Result<NodeResponseStream, QueryError> {
        let scope = ColdReadScope::for_shape(&query.plan.shape);
        let mut runs = self.select_runs(query, tiering, first_local_day, scope);
        if runs.is_empty() {
            let Some(unread) = self.unread_partitions(&query.plan, query.slots().as_ref()) else {
                return self.query_local(query, first_local_day, None).await;
            };
            // Traces are located before the first part is sent, so the query can still restart.
            match read_ahead(self.query_local(query, first_local_day, Some(unread)).await?, 1).await {
                Err(QueryError::Unavailable(reason)) if reason == NEEDS_UNREAD_PARTITIONS => {}
                outcome => return outcome,
            }
            runs = self.select_runs(query, tiering, first_local_day, ColdReadScope::ByIndex);
        }
        if query.context.is_partial_allowed() {
            return self.query_best_effort(query, tiering, runs, first_local_day).await;
        }
        let mut outcome = self.query_both_tiers(query, tiering, runs, first_local_day, 1).await;
        if self.awaits_listing() || self.first_outdated_partition(tiering).is_some() {
            outcome = match outcome {
                Ok(results) => Ok(results.map_err(mention_pending_adoption).boxed()),
                Err(error) => Err(mention_pending_adoption(error)),
            };
        }
        outcome.map_err(|error| match error {
            error if query.extent.is_some() => unavailable_to_storage_error(error),
            // Report the same error as a cluster does: the query may succeed later.
            QueryError::Storage(reason) => QueryError::Unavailable(reason),
            error => error,
        })
    }

    /// Runs a query that allows partial results. Skips the runs that cannot be read, or all runs if the bucket is down.
    async fn query_best_effort(
        &self,
        query: &TieredQuery,
        tiering: &TieringState,
        mut runs: Vec<RunDescriptor>,
        first_local_day: Date,
    ) -> Result<NodeResponseStream, QueryError> {
        let total_runs = runs.len();
        if !self.should_try_cold_read(&query.plan.shape, tiering).await {
            query.context.caveats().mark_partial_with_cause(&self.outage_cause());
            runs.clear();
        } else if matches!(query.plan.shape, QueryShape::Rows(_)) {
            // Many rows may be sent before a failure, and they cannot be retracted.
            self.skip_unreadable_runs(query, &mut runs);
        }
        for _ in 0..MAX_PARTIAL_RESTARTS {
            if runs.is_empty() {
                break;
            }
            let reason = match self
                .query_both_tiers(query, tiering, runs.clone(), first_local_day, BUFFERED_PARTS)
                .await
            {
                Err(QueryError::Unavailable(reason) | QueryError::Storage(reason)) => reason,
                Ok(results) if runs.len() < total_runs => return Ok(mark_incomplete(results)),
                outcome => return outcome,
            };
            if self.tier_boundary(query)?.0.days != tiering.days {
                // The object may have been replaced: the caller retries with the new runs.
                return Err(concurrent_move_error());
            }
            tracing::warn!(why = %reason, "a query result leaves out data in the bucket");
            query.context.caveats().mark_partial_with_cause(&reason);
            let attempted_runs = runs.len();
            self.skip_unreadable_runs(query, &mut runs);
            if runs.len() == attempted_runs {
                break;
            }
        }
        Ok(mark_incomplete(self.query_local(query, first_local_day, None).await?))
    }

    fn skip_unreadable_runs(&self, query: &TieredQuery, runs: &mut Vec<RunDescriptor>) {
        runs.retain(|run| {
            let error = self.bucket.as_ref().and_then(|bucket| bucket.read_error(run));
            if let Some(error) = &error {
                query.context.caveats().mark_partial_with_cause(&error.public_message());
            }
            error.is_none()
        });
    }

    /// True if a query that allows partial results should try to read object storage.
    async fn should_try_cold_read(&self, shape: &QueryShape, tiering: &TieringState) -> bool {
        let is_usable = self.health_error.lock().is_none();
        match shape {
            // Local rows are sent before object storage is accessed, and cannot be retracted.
            QueryShape::Rows(_) => is_usable && self.check_marker_exists(tiering).await.is_ok(),
            shape => is_usable || matches!(ColdReadScope::for_shape(shape), ColdReadScope::ByIndex),
        }
    }

    /// Returns why the bucket's health check fails, in a message that is safe to show to any client.
    fn outage_cause(&self) -> String {
        match self.bucket.as_ref().and_then(BucketStore::last_error) {
            Some(error) => error.public_message(),
            None => "the bucket does not contain this deployment's folder, or is not mounted (see /cluster/bucket)"
                .to_owned(),
        }
    }

    fn select_runs(
        &self,
        query: &TieredQuery,
        tiering: &TieringState,
        first_local_day: Date,
        scope: ColdReadScope,
    ) -> Vec<RunDescriptor> {
        let plan = &query.plan;
        let is_for_erasure = query.context.is_for_erasure();
        let is_visible = |day: Date| {
            if is_for_erasure {
                self.engine.retains_tenant_day(plan.tenant, day)
            } else {
                day >= self.engine.tenant_first_day(plan.tenant)
            }
        };
        let is_in_scope = |day: Date| match scope {
            ColdReadScope::ByIndex => true,
            ColdReadScope::WholeTraces => is_for_erasure || plan.range.start.day() <= first_local_day,
            ColdReadScope::InRange => plan.range.overlaps(day.start(), day.end()),
            ColdReadScope::Nothing => false,
        };
        let is_read = |day| day < first_local_day && is_in_scope(day) && is_visible(day);
        // Spans to erase are searched in the full variant, which an undo would restore.
        let downsampling = (!is_for_erasure).then(|| self.engine.downsampling());
        visible_runs(tiering, downsampling.as_deref(), is_read, query.slots().as_ref())
    }

    /// Returns the newest partitions that exist only in object storage, if the query could miss their long traces.
    pub(crate) fn unread_partitions(
        &self,
        plan: &QueryPlan,
        slots: Option<&SlotSet>,
    ) -> Option<Arc<dyn UnreadPartitions>> {
        let bucket = self.bucket.as_ref().filter(|_| plan.shape.needs_whole_traces())?;
        let tiering = self.engine.cold_partitions();
        let days = self.engine.tenant_first_day(plan.tenant)..tiering.first_day_on_disk;
        let is_checked = |day| days.contains(&day) && day + CHECKED_UNREAD_DAYS >= days.end;
        let runs = visible_runs(&tiering, Some(&self.engine.downsampling()), is_checked, slots);
        (!runs.is_empty()).then(|| bucket.unread_partitions(plan.tenant, runs))
    }

    /// Queries local partitions only. Excludes the local copies of partitions that this or another node reads from
    /// object storage.
    async fn query_local(
        &self,
        query: &TieredQuery,
        first_local_day: Date,
        unread: Option<Arc<dyn UnreadPartitions>>,
    ) -> Result<NodeResponseStream, QueryError> {
        if let Some(bucket) = &self.bucket {
            bucket.record_recent_query();
        }
        let mut plan = query.plan.clone();
        let context = query.context.child();
        if !matches!(plan.shape, QueryShape::Usage(_) | QueryShape::TracesById(_)) {
            plan.range = TimeRange::new(plan.range.start.max(first_local_day.start()), plan.range.end);
        }
        match &query.extent {
            // The local copy of a cold partition would conceal that a trace continues in another node's part.
            Some(extent) if matches!(plan.shape, QueryShape::Part(_)) => {
                let prepared = Leaf(&self.engine).prepare_within(plan, extent.clone(), context)?;
                prepared.without_days_before(first_local_day).start_for_node()
            }
            Some(extent) => {
                let prepared = Leaf(&self.engine).prepare_within(plan, extent.clone(), context)?;
                prepared.with_unread_partitions(unread).start_for_node()
            }
            None => {
                let prepared = Leaf(&self.engine).prepare(plan, context)?;
                let results = prepared.with_unread_partitions(unread).start()?;
                Ok(results.map_ok(NodeResponsePart::Part).boxed())
            }
        }
    }

    /// Queries local and cold partitions. Returns once `buffered_parts` parts, or all parts, are available. Until then,
    /// the caller can still fall back to a query without some runs.
    async fn query_both_tiers(
        &self,
        query: &TieredQuery,
        tiering: &TieringState,
        runs: Vec<RunDescriptor>,
        first_local_day: Date,
        buffered_parts: usize,
    ) -> Result<NodeResponseStream, QueryError> {
        let reason = "some of the partitions are in the bucket, but a storage node has no --bucket.url";
        let bucket = self
            .bucket
            .as_ref()
            .ok_or_else(|| QueryError::Unavailable(reason.to_owned()))?;
        let bucket = bucket.hiding(self.erasures_to_hide(tiering, query.plan.tenant));
        let cold_query = BucketQuery {
            runs,
            first_local_day,
            plan: query.plan.clone(),
            context: query.context.child(),
        };
        let results = match &query.extent {
            Some(extent) => bucket.query_within(&self.engine, cold_query, extent.clone())?,
            None => (bucket
                .query(&self.engine, cold_query)
                .await?
                .map_ok(NodeResponsePart::Part))
            .boxed(),
        };
        read_ahead(results, buffered_parts).await
    }
}

/// Returns once `parts` parts, or all parts, are available. Fails if the stream does until then.
async fn read_ahead(mut results: NodeResponseStream, parts: usize) -> Result<NodeResponseStream, QueryError> {
    let buffered: Vec<NodeResponsePart> = results.by_ref().take(parts).try_collect().await?;
    let has_ended = buffered.len() < parts;
    let buffered = stream::iter(buffered).map(Ok);
    Ok(if has_ended {
        buffered.boxed()
    } else {
        buffered.chain(results).boxed()
    })
}

/// Changes the final part of a result so that the select node knows that data is missing.
fn mark_incomplete(results: NodeResponseStream) -> NodeResponseStream {
    let mark = |part| match part {
        NodeResponsePart::End { .. } => NodeResponsePart::End { in_sync: false },
        part => part,
    };
    results.map_ok(mark).boxed()
}

fn unadopted_cause(day: Date) -> String {
    format!(
        "partition {day} is not yet adopted from another deployment's folder in the bucket, which may need a takeover \
         (see `vtctl bucket`)"
    )
}

/// Extends the error of a cold read, because an object that a predecessor has replaced looks like a lost one.
fn mention_pending_adoption(mut error: QueryError) -> QueryError {
    if let QueryError::Unavailable(reason) | QueryError::Storage(reason) = &mut error {
        reason.push_str("; later versions of cold partitions are not yet adopted (see `vtctl bucket`)");
    }
    error
}

fn concurrent_move_error() -> QueryError {
    QueryError::Unavailable("partitions were moved to the bucket while the query ran: retry the query".to_owned())
}

/// Converts `Unavailable` into a storage error. A select node treats an unavailable storage node as down and stops
/// sending it queries, but here only the bucket is unavailable.
fn unavailable_to_storage_error(error: QueryError) -> QueryError {
    match error {
        QueryError::Unavailable(reason) => QueryError::Storage(reason),
        error => error,
    }
}

/// Used by a standalone store.
#[boxed_async]
impl SpanSource for TieringService {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        if !self.is_in_use() {
            return self.engine.query(plan, context).await;
        }
        self.wait_for_first_adoption().await;
        let extent = None;
        let parts = self.execute(&TieredQuery { plan, extent, context }).await?;
        let to_result = |part| match part {
            NodeResponsePart::Part(result) => Ok(result),
            NodeResponsePart::Encoded(_) | NodeResponsePart::End { .. } => Err(QueryError::unexpected()),
        };
        Ok(parts.map(move |part| part.and_then(to_result)).boxed())
    }
}
