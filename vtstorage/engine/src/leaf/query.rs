//! The state of one running query: its plan, its view of the store and its limits.

use super::aggregate::rollup::RollupPruning;
use super::extent::ExtentFilter;
use super::filter::{FieldBound, RowFilter, TokenCondition};
use super::group_filters::GroupFilterProbe;
use super::hidden::HiddenRowFilter;
use super::summaries::DistantSearch;
use super::weights;
use crate::store::{
    ArrivalIndex, ArrivalKey, BlockAdjacency, HeadBatch, HeadReaderGuard, RollupStore, StoreView, UsageMeter,
};
use common_cluster::{Extent, SlotSet};
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::otlp::ResourceCache;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::SearchRange;
use common_plan::query::{QueryPlan, ScanStats, SpanField, TraceOrder};
use common_plan::schedule::{QueryThreadPool, maybe_yield, with_memory_scope};
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::BatchRows;
use vtstorage_format::block::{BlockRows, CachePolicy, SlotRowSelection, StoredBlock};
use vtstorage_format::compact_ints::CompactInts;
use vtstorage_format::rows::{RowSet, RowSource};

/// Finds the blocks that contain a trace, and provides the resource cache for their spans.
pub trait TraceIndex: Send + Sync + 'static {
    /// Returns, for each trace id hash of `tenant`, the blocks of `view` that may contain spans of that trace.
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError>;

    /// Like [`Self::blocks_of_traces`], but may skip the partitions that do not overlap `window`.
    fn blocks_of_traces_within(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
        window: TimeRange,
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.blocks_of_traces(&view.blocks_in_range(window), tenant, hashes)
    }

    /// Returns the number of index lookups that cost as much as reading all trace ids of one block.
    fn lookups_per_block_scan(&self) -> usize {
        64
    }

    /// Like [`Self::lookups_per_block_scan`], for the partition of one day.
    fn lookups_per_block_scan_on(&self, _day: Date) -> usize {
        self.lookups_per_block_scan()
    }

    /// Returns the cache of resources decoded by earlier queries.
    fn resources(&self) -> Arc<ResourceCache> {
        Arc::default()
    }

    /// Returns false only if the group filter of a block in object storage rules it out.
    fn cold_block_may_match(&self, _block: &StoredBlock, _condition: &Arc<TokenCondition>) -> bool {
        true
    }

    /// Reports that a block could not be read.
    fn report_unreadable(&self, _block: &StoredBlock, _error: &StorageError) {}
}

/// A query running over the stored spans of this node, shared by the threads that execute it.
pub(super) struct LeafQuery {
    pub(super) plan: QueryPlan,
    /// Selects the rows relevant to the plan: the compiled [`QueryPlan::candidate_filter`].
    pub(super) filter: RowFilter,
    /// `None` if no block can be ruled out without opening it.
    pub(super) group_filters: Option<GroupFilterProbe>,
    /// Likewise, by the series of rollups.
    pub(super) rollup_pruning: Option<RollupPruning>,
    /// The rows that a restricted query leaves out. `plan` has the shape without the restriction.
    pub(super) hidden: HiddenRowFilter,
    pub(super) context: QueryContext,
    pub(super) view: StoreView,
    /// Lets the store stop the query if the heads in `view` take too much memory after their flush.
    pub(super) head_reader: Option<HeadReaderGuard>,
    pub(super) index: Arc<dyn TraceIndex>,
    /// Spares most lookups in `index`.
    pub(super) adjacency: Arc<BlockAdjacency>,
    pub(super) pool: Arc<QueryThreadPool>,
    /// `None` if the view does not belong to a store.
    pub(super) meter: Option<UsageMeter>,
    /// `None` if the query must read the spans themselves.
    pub(super) rollups: Option<Arc<RollupStore>>,
    /// The distance of the [horizon](common_plan::query::traces::TraceHorizon) from the time range. `None` searches all
    /// partitions for every trace.
    pub(super) max_trace_duration: Option<Duration>,
    /// Tells which blocks can hold spans that have arrived since some time. `None` if that is unknown.
    pub(super) arrivals: Option<ArrivalIndex>,
    /// False if the result is stored, as that of a rollup's build is.
    pub(super) is_for_client: bool,
    pub(super) distant_search: DistantSearch,
    /// The spans that started before the time range and arrived in the window of a live tail, sorted.
    pub(super) late_spans: Vec<ArrivalKey>,
    matches_overlap: bool,
    /// The slots and epochs that this node is queried for. `None` on a standalone node, which serves all of them.
    extent: Option<ExtentFilter>,
    corruption_policy: CorruptionPolicy,
    counters: ScanCounters,
}

/// How a query handles blocks that cannot be read.
#[derive(Clone)]
enum CorruptionPolicy {
    Fail,
    /// Skips them and sets the flag.
    SkipAndFlag(CorruptionFlag),
    /// Skips them and marks the result as partial, or fails if partial results are not allowed.
    Partial,
}

/// Set if a query skipped data that it could not read. The value is final once the result stream has ended.
#[derive(Clone, Debug, Default)]
pub struct CorruptionFlag(Arc<AtomicBool>);

impl CorruptionFlag {
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(super) fn set(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Marks the result as partial because it omits unreadable spans.
///
/// # Errors
/// Fails if partial results are not allowed.
pub(super) fn mark_partial_or_fail(context: &QueryContext) -> Result<(), QueryError> {
    if !context.is_partial_allowed() {
        return Err(QueryError::Unavailable(
            "some of the stored spans are damaged and cannot be read, and partial responses are not allowed".into(),
        ));
    }
    context
        .caveats()
        .mark_partial_with_cause("some of the stored spans are damaged");
    Ok(())
}

#[derive(Default)]
struct ScanCounters {
    blocks_considered: AtomicU64,
    blocks_scanned: AtomicU64,
    rows_scanned: AtomicU64,
    bytes_read: AtomicU64,
}

impl LeafQuery {
    /// Fails if the filter cannot be compiled.
    pub(super) fn new(
        mut plan: QueryPlan,
        context: QueryContext,
        view: StoreView,
        index: Arc<dyn TraceIndex>,
        pool: Arc<QueryThreadPool>,
    ) -> Result<Self, QueryError> {
        let hidden = HiddenRowFilter::compile(plan.take_hidden_spans())?;
        let filter = RowFilter::compile(&plan.candidate_filter())?;
        Ok(Self {
            matches_overlap: SearchRange::for_plan(&plan, &context).matches_overlap,
            plan,
            filter,
            group_filters: None,
            rollup_pruning: None,
            hidden,
            context,
            view,
            head_reader: None,
            index,
            adjacency: Arc::default(),
            pool,
            meter: None,
            rollups: None,
            max_trace_duration: None,
            arrivals: None,
            is_for_client: false,
            distant_search: DistantSearch::default(),
            late_spans: Vec::new(),
            extent: None,
            corruption_policy: CorruptionPolicy::Fail,
            counters: ScanCounters::default(),
        })
    }

    /// Restricts the query to an extent. Unreadable blocks no longer fail it: they are skipped, and `corruption` is
    /// set.
    pub(super) fn restrict(self, extent: Extent, corruption: CorruptionFlag) -> Self {
        Self {
            extent: Some(ExtentFilter::new(extent)),
            corruption_policy: CorruptionPolicy::SkipAndFlag(corruption),
            ..self
        }
    }

    /// Makes the query skip unreadable blocks instead of failing, if partial results are allowed.
    pub(super) fn with_partial_results(self) -> Self {
        Self {
            corruption_policy: CorruptionPolicy::Partial,
            ..self
        }
    }

    /// Returns a query for another plan that sees the same spans. It reads no rollups, and its reads are not counted.
    pub(super) fn for_other_plan(&self, plan: QueryPlan, context: QueryContext) -> Result<Self, QueryError> {
        Ok(Self {
            adjacency: self.adjacency.clone(),
            max_trace_duration: self.max_trace_duration,
            arrivals: self.arrivals.clone(),
            is_for_client: self.is_for_client,
            extent: self.extent.clone(),
            corruption_policy: self.corruption_policy.clone(),
            ..Self::new(plan, context, self.view.clone(), self.index.clone(), self.pool.clone())?
        })
    }

    /// Returns a query that also sees the epochs of its slots that the node stores, but is not queried for.
    pub(super) fn with_all_epochs(&self) -> Result<Self, QueryError> {
        let mut query = self.for_other_plan(self.plan.clone(), self.context.clone())?;
        query.extent = self.extent.as_ref().map(ExtentFilter::with_all_epochs);
        query.distant_search.unread.clone_from(&self.distant_search.unread);
        Ok(query)
    }

    /// Restricts a cluster query to some of its slots, in all epochs. Its view stays the same.
    pub(super) fn retain_slots(&mut self, slots: &SlotSet) {
        self.extent = self.extent.as_ref().map(|extent| extent.within(slots));
    }

    /// Returns the number of slots in the cluster, or `None` if the query is unrestricted.
    pub(super) fn slot_count(&self) -> Option<u16> {
        self.extent.as_ref().map(ExtentFilter::slot_count)
    }

    /// True if this is a cluster query, restricted to an extent.
    pub(super) fn is_restricted(&self) -> bool {
        self.extent.is_some()
    }

    /// True if the extent includes spans with this trace id hash that were written under `epoch`.
    pub(super) fn is_in_extent(&self, epoch: Epoch, hash: u64) -> bool {
        self.extent.as_ref().is_none_or(|extent| extent.contains(epoch, hash))
    }

    /// Returns the slots of an epoch that are in the extent, or `None` if the query is unrestricted.
    pub(super) fn slots_at(&self, epoch: Epoch) -> Option<SlotSet> {
        self.extent.as_ref().map(|extent| extent.slots_at(epoch))
    }

    /// Like [`Self::slots_at`], but also returns `None` if the extent has all slots.
    pub(super) fn slot_subset(&self, epoch: Epoch) -> Option<SlotSet> {
        let extent = self.extent.as_ref()?;
        Some(extent.slots_at(epoch)).filter(|slots| slots.len() < extent.slot_count().into())
    }

    pub(super) fn has_tenant_rows(&self, block: &StoredBlock) -> bool {
        block.summary.rows_of(self.plan.tenant) > 0
    }

    pub(super) fn has_epoch(&self, epoch: Epoch) -> bool {
        self.extent.as_ref().is_none_or(|extent| extent.has_epoch(epoch))
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.plan.tenant
    }

    pub(super) fn search_range(&self) -> SearchRange {
        SearchRange {
            times: self.plan.range,
            matches_overlap: self.matches_overlap,
        }
    }

    /// Returns the plan's time range as a bound on the start time.
    pub(super) fn start_time_bound(&self) -> FieldBound {
        FieldBound {
            field: SpanField::Start,
            min: self.plan.range.start.0,
            max: self.plan.range.end.0,
        }
    }

    /// Returns the rows of a source that match the plan, or `None` if its statistics rule it out.
    pub(super) fn matching_rows(&self, source: &mut dyn RowSource) -> Result<Option<RowSet>, StorageError> {
        self.filter.select(source, self.tenant(), &[self.start_time_bound()])
    }

    /// Returns the batches of the plan's tenant that have not been flushed to blocks yet.
    pub(super) fn heads(&self) -> impl Iterator<Item = &HeadBatch> {
        self.view
            .batches()
            .filter(|head| head.batch.tenant == self.plan.tenant && !head.batch.rows.is_empty())
    }

    /// Returns the head batches that may have spans in the time range and the extent.
    pub(super) fn candidate_heads(&self) -> impl Iterator<Item = &HeadBatch> {
        let range = self.search_range();
        self.heads()
            .filter(|head| self.has_epoch(head.batch.epoch))
            .filter(move |head| {
                range
                    .starts(head.max_duration)
                    .overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start))
            })
    }

    /// Returns the blocks that may contain matching spans of the plan's tenant in its time range and the extent,
    /// ordered by day and id.
    pub(super) fn candidate_blocks(&self) -> Result<Vec<Arc<StoredBlock>>, StorageError> {
        let mut blocks: Vec<_> = self.candidate_blocks_newest_first()?.collect();
        blocks.sort_by_cached_key(|block| (block.day, block.id));
        Ok(blocks)
    }

    /// Returns the [candidate blocks](Self::candidate_blocks) by descending latest start or longest duration. A search
    /// for the newest spans that ends early does not pay for the older blocks.
    pub(super) fn candidate_blocks_in(
        &self,
        order: TraceOrder,
    ) -> Result<Box<dyn Iterator<Item = Arc<StoredBlock>> + '_>, StorageError> {
        let newest_first = self.candidate_blocks_newest_first()?;
        if order == TraceOrder::Newest {
            return Ok(Box::new(newest_first));
        }
        let mut blocks: Vec<_> = newest_first.collect();
        blocks.sort_by_cached_key(|block| Reverse(block.summary.max_duration));
        Ok(Box::new(blocks.into_iter()))
    }

    fn candidate_blocks_newest_first(&self) -> Result<impl Iterator<Item = Arc<StoredBlock>> + '_, StorageError> {
        let tenant = self.plan.tenant;
        let range = self.plan.range;
        let earlier = self
            .matches_overlap
            .then(|| self.view.blocks_lasting_until(tenant, range.start));
        let blocks: Box<dyn Iterator<Item = Arc<StoredBlock>>> = match self.filter.required_traces() {
            Some(traces) if traces.len() <= self.max_useful_lookups() => {
                let hashes: Vec<u64> = traces.iter().map(|trace| trace.hash()).collect();
                let mut blocks = self
                    .index
                    .blocks_of_traces_within(&self.view, tenant, &hashes, range)?
                    .concat();
                blocks.extend(earlier.into_iter().flatten().cloned());
                blocks.sort_by_key(|block| (Reverse(block.summary.max_start), block.id));
                blocks.dedup_by_key(|block| (block.day, block.id));
                self.record_blocks_considered(blocks.len());
                Box::new(blocks.into_iter())
            }
            _ => {
                self.record_blocks_considered(self.blocks_in_partitions());
                let in_range = self.view.blocks_newest_first(tenant, range);
                Box::new(in_range.chain(earlier.into_iter().flatten()).cloned())
            }
        };
        Ok(blocks.filter(|block| self.is_candidate(block)))
    }

    /// Returns the number of blocks in the partitions of the time range.
    fn blocks_in_partitions(&self) -> usize {
        let partitions = self.view.partitions_within(self.plan.range);
        partitions.map(|partition| partition.blocks.len()).sum()
    }

    /// Returns the number of traces that cost as much to look up in the index as to search for in all blocks.
    fn max_useful_lookups(&self) -> usize {
        self.blocks_in_partitions().max(1) * self.index.lookups_per_block_scan()
    }

    /// True unless the summary of a block rules it out.
    pub(super) fn is_candidate(&self, block: &StoredBlock) -> bool {
        let starts = block.summary.starts();
        let matching_starts = self.search_range().starts(block.summary.max_duration);
        matching_starts.overlaps(starts.start, starts.end)
            && self.has_tenant_rows(block)
            && self.has_epoch(block.epoch())
            && self.filter.may_match_summary(&block.summary)
    }

    /// Returns false only if no row of the block matches the filter. Does not open the block.
    pub(super) fn may_match(&self, block: &StoredBlock) -> bool {
        (self.rollup_pruning.as_ref()).is_none_or(|pruning| pruning.may_match(self, block))
            && (self.group_filters.as_ref()).is_none_or(|filters| filters.may_match(block, &*self.index))
    }

    /// Returns the `blocks` that [may match](Self::may_match). A scan that can end early should instead check each
    /// block when it reaches it.
    pub(super) fn retain_matching(&self, blocks: Vec<Arc<StoredBlock>>) -> Result<Vec<Arc<StoredBlock>>, StorageError> {
        if self.group_filters.is_none() && self.rollup_pruning.is_none() {
            return Ok(blocks);
        }
        let mut matching = Vec::new();
        for block in blocks {
            maybe_yield()?;
            if self.may_match(&block) {
                matching.push(block);
            }
        }
        Ok(matching)
    }

    /// Returns the candidate blocks that may match.
    pub(super) fn matching_blocks(&self) -> Result<Vec<Arc<StoredBlock>>, StorageError> {
        self.retain_matching(self.candidate_blocks()?)
    }

    /// Returns the blocks with spans of the plan's tenant in the extent that start in its time range, or up to
    /// `distance` before or after it.
    pub(super) fn blocks_near(&self, distance: Duration) -> Vec<Arc<StoredBlock>> {
        let range = self.plan.range.widened(distance);
        let mut blocks = self.view.blocks_overlapping(self.plan.tenant, range);
        blocks.retain(|block| self.has_epoch(block.epoch()));
        blocks
    }

    /// Returns the rows of a head batch that are in the extent and not superseded.
    pub(super) fn head_rows<'a>(&self, head: &'a HeadBatch) -> Result<BatchRows<'a>, StorageError> {
        let mut rows = self.unrestricted_head_rows(head)?;
        if let Some(extent) = &self.extent {
            match extent.select_batch_rows(&head.batch) {
                SlotRowSelection::All => {}
                SlotRowSelection::Some(kept) => rows.restrict(kept),
                SlotRowSelection::Nothing => rows.restrict(RowSet::empty(rows.row_count())),
            }
        }
        Ok(rows)
    }

    /// Like [`Self::head_rows`], but ignores the extent. Used for spans that are looked up by trace id.
    pub(super) fn unrestricted_head_rows<'a>(&self, head: &'a HeadBatch) -> Result<BatchRows<'a>, StorageError> {
        maybe_yield()?;
        let mut rows = BatchRows::with_start_range(&head.batch, (head.min_start, head.max_start));
        if let Some(current) = self.view.current_rows_of_head(head) {
            rows.restrict(current);
        }
        Ok(rows)
    }

    /// Calls `read` with the rows of a block that are in the extent and not superseded. Returns the default value if no
    /// row is in the extent. Superseded rows are individual rows of a trace and may be the parents of other rows; their
    /// spans are in another source.
    pub(super) fn read_block<T: Default>(
        &self,
        block: &StoredBlock,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.read_block_with(block, CachePolicy::Fill, read)
    }

    pub(super) fn read_block_with<T: Default>(
        &self,
        block: &StoredBlock,
        caching: CachePolicy,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.read_unrestricted_block_with(block, caching, |rows| {
            match self.rows_in_extent(block, rows)? {
                SlotRowSelection::All => {}
                SlotRowSelection::Some(kept) => rows.restrict(kept),
                SlotRowSelection::Nothing => return Ok(T::default()),
            }
            if let Some(filters) = &self.group_filters {
                filters.rule_out_texts(block, rows);
            }
            read(rows)
        })
    }

    /// Like [`Self::read_block`], but ignores the extent. Used for spans that are looked up by trace id.
    pub(super) fn read_unrestricted_block<T: Default>(
        &self,
        block: &StoredBlock,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.read_unrestricted_block_with(block, CachePolicy::Fill, read)
    }

    pub(super) fn read_unrestricted_block_with<T: Default>(
        &self,
        block: &StoredBlock,
        caching: CachePolicy,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        maybe_yield()?;
        let outcome = block.open().and_then(|open| {
            let mut rows = open.rows(caching);
            if let Some(current) = self.view.current_rows_of_block(block) {
                rows.restrict(current);
            }
            let outcome = with_memory_scope(|| read(&mut rows));
            self.counters.bytes_read.fetch_add(rows.bytes_read(), Ordering::Relaxed);
            outcome
        });
        outcome.or_else(|e| self.skip_unreadable(block, e))
    }

    /// Records that the result lacks unreadable data. Fails if that is not allowed, or if `error` is of another kind.
    pub(super) fn tolerate_unreadable(&self, error: StorageError) -> Result<(), StorageError> {
        match &self.corruption_policy {
            _ if !error.is_unreadable_data() => return Err(error),
            CorruptionPolicy::Fail => return Err(error),
            CorruptionPolicy::SkipAndFlag(corruption) => corruption.set(),
            CorruptionPolicy::Partial => mark_partial_or_fail(&self.context)?,
        }
        Ok(())
    }

    fn skip_unreadable<T: Default>(&self, block: &StoredBlock, error: StorageError) -> Result<T, StorageError> {
        if !error.is_unreadable_data() {
            return Err(error);
        }
        self.index.report_unreadable(block, &error);
        let message = error.to_string();
        self.tolerate_unreadable(error)?;
        metrics::counter!("vt_unreadable_blocks_total").increment(1);
        tracing::error!(
            error = %message,
            day = %block.day,
            block = block.id.0,
            "cannot read a block; the query result omits its spans"
        );
        Ok(T::default())
    }

    fn rows_in_extent(&self, block: &StoredBlock, rows: &mut BlockRows<'_>) -> Result<SlotRowSelection, StorageError> {
        match &self.extent {
            Some(extent) => extent.select_block_rows(block.epoch(), self.plan.tenant, rows),
            None => Ok(SlotRowSelection::All),
        }
    }

    /// Returns the number of the tenant's spans in a block that are in the extent, or `None` if the block cannot be
    /// read or has weighted rows.
    pub(super) fn block_span_count(&self, block: &StoredBlock) -> Result<Option<u64>, StorageError> {
        self.read_unrestricted_block(block, |rows| {
            if weights::may_have_weights(self, rows)? {
                return Ok(None);
            }
            let all = rows.tenant_rows(self.tenant());
            let mut kept = match self.rows_in_extent(block, rows)? {
                SlotRowSelection::All if rows.visible_rows().is_none() => return Ok(Some(all.len() as u64)),
                SlotRowSelection::All => RowSet::from_range(rows.row_count(), all),
                SlotRowSelection::Some(kept) => kept,
                SlotRowSelection::Nothing => return Ok(Some(0)),
            };
            rows.retain_visible(&mut kept);
            Ok(Some(kept.count().into()))
        })
    }

    /// Counts the tenant's spans in a block and the extent by the minute of the day in which they start. Returns `None`
    /// if that requires reading the spans.
    pub(super) fn block_minute_counts(&self, block: &StoredBlock) -> Result<Option<Vec<(u16, u32)>>, StorageError> {
        self.read_unrestricted_block(block, |rows| match &self.extent {
            // The counts in the header include superseded rows and ignore weights.
            _ if rows.visible_rows().is_some() || weights::may_have_weights(self, rows)? => Ok(None),
            Some(extent) => extent.block_minute_counts(block.epoch(), self.tenant(), rows),
            None => Ok(rows.tenant_minute_counts(self.tenant()).map(<[_]>::to_vec)),
        })
    }

    /// Returns the minute of each span counted by [`Self::block_minute_counts`] that starts exactly on a minute
    /// boundary. Returns `None` if that requires reading the spans.
    pub(super) fn minute_boundary_starts(&self, block: &StoredBlock) -> Result<Option<CompactInts>, StorageError> {
        let minutes =
            self.read_unrestricted_block(block, |rows| rows.minute_boundary_starts(self.tenant()).map(Some))?;
        // The block does not record which of these spans are in the extent.
        Ok(minutes.filter(|minutes| self.extent.is_none() || minutes.is_empty()))
    }

    /// Adds the rows of a source whose columns were read to the scan statistics.
    pub(super) fn record_rows_scanned(&self, rows: &dyn RowSource) {
        let rows = match rows.visible_rows() {
            Some(within) => u64::from(within.count()),
            None => rows.tenant_rows(self.plan.tenant).len() as u64,
        };
        self.counters.rows_scanned.fetch_add(rows, Ordering::Relaxed);
    }

    pub(super) fn record_blocks_considered(&self, count: usize) {
        self.counters
            .blocks_considered
            .fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(super) fn record_block_scanned(&self) {
        self.counters.blocks_scanned.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the scan statistics since the last call, and resets them.
    pub(super) fn take_stats(&self) -> ScanStats {
        let take = |counter: &AtomicU64| counter.swap(0, Ordering::Relaxed);
        ScanStats {
            blocks_considered: take(&self.counters.blocks_considered),
            blocks_scanned: take(&self.counters.blocks_scanned),
            rows_scanned: take(&self.counters.rows_scanned),
            bytes_read: take(&self.counters.bytes_read),
        }
    }
}
