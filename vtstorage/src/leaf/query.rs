//! One query at work: its plan, what it looks at, and its limits.

use super::extent::RowExtent;
use super::filter::{Bound, RowFilter};
use crate::engine::batch::BatchRows;
use crate::engine::block::{BlockRows, Caching, KeptRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::numbers::Numbers;
use crate::engine::rows::{RowSet, RowSource};
use crate::engine::store::{HeadBatch, Meter, View};
use common::cluster::{Extent, SlotSet};
use common::contract::{QueryContext, QueryError};
use common::date::Date;
use common::ids::{Epoch, TenantId};
use common::otlp::SharedResources;
use common::query::{Plan, ScanStats, SpanField};
use common::schedule::{WorkPool, give_way, part};
use common::time::{TimeRange, UnixNanos};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Finds the blocks of a trace, and knows what the spans in them share.
pub trait TraceIndex: Send + Sync + 'static {
    /// For each hash of a trace id of `tenant` the blocks of `view` that may hold spans of it.
    fn blocks_of_traces(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError>;

    /// As [`Self::blocks_of_traces`], but it may skip the days that `window` does not touch.
    fn blocks_of_traces_within(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
        window: TimeRange,
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.blocks_of_traces(&view.of_days(window), tenant, hashes)
    }

    /// How many traces can be looked up in the index while one block is asked for all of its traces.
    fn traces_per_block(&self) -> usize {
        64
    }

    /// Resources that earlier answers had.
    fn resources(&self) -> Arc<SharedResources> {
        Arc::default()
    }

    /// A block could not be read.
    fn unreadable(&self, _block: &StoredBlock, _why: &StorageError) {}
}

/// A query on its way over the stored spans; shared by the threads that work on it.
pub(super) struct Query {
    pub(super) plan: Plan,
    /// Rows that matter to the plan: its [`Plan::candidates`], compiled
    pub(super) filter: RowFilter,
    pub(super) context: QueryContext,
    pub(super) view: View,
    pub(super) index: Arc<dyn TraceIndex>,
    pub(super) pool: Arc<WorkPool>,
    /// `None` where the view is of no store
    pub(super) meter: Option<Meter>,
    /// How far before and after a matching span the other spans of its trace are looked for; `None`: on all stored days
    pub(super) max_trace_duration: Option<Duration>,
    /// The slots and epochs that this node answers for; `None` on a single node, which answers for all
    extent: Option<RowExtent>,
    on_damage: OnDamage,
    counters: Counters,
}

/// What a query does about blocks that cannot be read.
enum OnDamage {
    Fail,
    /// Leaves them out, and notes it
    Note(Damage),
    /// Leaves them out and marks the answer as partial, or fails where that is not allowed
    Partial,
}

/// Whether a query left out something that it could not read. It is known once the answer has ended.
#[derive(Clone, Debug, Default)]
pub struct Damage(Arc<AtomicBool>);

impl Damage {
    pub fn is_found(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(super) fn found(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Spans that cannot be read are left out of an answer.
///
/// # Errors
/// Where it may not be partial.
pub(super) fn leave_out(context: &QueryContext) -> Result<(), QueryError> {
    if !context.is_partial_allowed() {
        return Err(QueryError::Unavailable(
            "some of the stored spans are damaged and cannot be read, and partial responses are not allowed".into(),
        ));
    }
    context.partial().set_because("some of the stored spans are damaged");
    Ok(())
}

#[derive(Default)]
struct Counters {
    blocks_considered: AtomicU64,
    blocks_scanned: AtomicU64,
    rows_scanned: AtomicU64,
    bytes_read: AtomicU64,
}

impl Query {
    /// Fails on a filter that cannot be compiled.
    pub(super) fn new(
        plan: Plan,
        context: QueryContext,
        view: View,
        index: Arc<dyn TraceIndex>,
        pool: Arc<WorkPool>,
    ) -> Result<Self, QueryError> {
        let filter = RowFilter::compile(&plan.candidates())?;
        Ok(Self {
            plan,
            filter,
            context,
            view,
            index,
            pool,
            meter: None,
            max_trace_duration: None,
            extent: None,
            on_damage: OnDamage::Fail,
            counters: Counters::default(),
        })
    }

    /// Restricts the query to an extent. Blocks that cannot be read no longer fail it: they are left out, and noted.
    pub(super) fn restrict(self, extent: Extent, damage: Damage) -> Self {
        Self {
            extent: Some(RowExtent::new(extent)),
            on_damage: OnDamage::Note(damage),
            ..self
        }
    }

    /// Blocks that cannot be read no longer fail the query, if its answer may be partial.
    pub(super) fn or_partial(self) -> Self {
        Self {
            on_damage: OnDamage::Partial,
            ..self
        }
    }

    /// Whether it is a query of a cluster, about an extent.
    pub(super) fn is_restricted(&self) -> bool {
        self.extent.is_some()
    }

    /// Whether traces whose ids have this hash are in the extent, as far as they were written under an epoch.
    pub(super) fn is_in_extent(&self, epoch: Epoch, hash: u64) -> bool {
        self.extent.as_ref().is_none_or(|extent| extent.has(epoch, hash))
    }

    /// The slots of an epoch that are in the extent; `None` where all are.
    pub(super) fn slots_at(&self, epoch: Epoch) -> Option<SlotSet> {
        self.extent.as_ref().map(|extent| extent.slots_at(epoch))
    }

    fn has_epoch(&self, epoch: Epoch) -> bool {
        self.extent.as_ref().is_none_or(|extent| extent.has_epoch(epoch))
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.plan.tenant
    }

    /// The plan's time range as a bound on rows.
    pub(super) fn range(&self) -> Bound {
        Bound {
            field: SpanField::Start,
            min: self.plan.range.start.0,
            max: self.plan.range.end.0,
        }
    }

    /// The batches of the plan's tenant that are not in blocks yet.
    pub(super) fn heads(&self) -> impl Iterator<Item = &HeadBatch> {
        self.view
            .batches()
            .filter(|head| head.batch.tenant == self.plan.tenant && !head.batch.rows.is_empty())
    }

    /// The head batches that may have spans in the time range and the extent.
    pub(super) fn heads_within(&self) -> impl Iterator<Item = &HeadBatch> {
        let range = self.plan.range;
        self.heads()
            .filter(|head| self.has_epoch(head.batch.epoch))
            .filter(move |head| range.overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start)))
    }

    /// The blocks that may hold spans of the plan's tenant, in its time range and the extent, that its filter holds for.
    pub(super) fn blocks_within(&self) -> Result<Vec<Arc<StoredBlock>>, StorageError> {
        let (tenant, range) = (self.plan.tenant, self.plan.range);
        let mut blocks = match self.filter.traces() {
            Some(traces) => {
                let hashes: Vec<u64> = traces.iter().map(|trace| trace.hash()).collect();
                let mut blocks = self.index.blocks_of_traces(&self.view, tenant, &hashes)?.concat();
                blocks.sort_by_key(|block| (block.day, block.id));
                blocks.dedup_by_key(|block| (block.day, block.id));
                blocks
            }
            None => self
                .view
                .partitions_within(range)
                .flat_map(|partition| &partition.blocks)
                .cloned()
                .collect(),
        };
        self.counters
            .blocks_considered
            .fetch_add(blocks.len() as u64, Ordering::Relaxed);
        blocks.retain(|block| {
            let block = &block.summary;
            range.overlaps(UnixNanos(block.min_start), UnixNanos(block.max_start))
                && block.tenants.binary_search(&tenant).is_ok()
                && self.has_epoch(block.epoch)
        });
        Ok(blocks)
    }

    /// The blocks with spans of the plan's tenant in the extent that start in its time range, or up to `distance` before
    /// or after it.
    pub(super) fn blocks_near(&self, distance: Duration) -> Vec<Arc<StoredBlock>> {
        let TimeRange { start, end } = self.plan.range;
        let range = TimeRange::new(start.saturating_sub(distance), end.saturating_add(distance));
        let blocks = self
            .view
            .partitions_within(range)
            .flat_map(|partition| &partition.blocks);
        let is_near = |block: &&Arc<StoredBlock>| {
            let summary = &block.summary;
            range.overlaps(UnixNanos(summary.min_start), UnixNanos(summary.max_start))
                && summary.tenants.binary_search(&self.plan.tenant).is_ok()
                && self.has_epoch(summary.epoch)
        };
        blocks.filter(is_near).cloned().collect()
    }

    /// The rows of a head batch, restricted to those in the extent that are not superseded.
    pub(super) fn head_rows<'a>(&self, head: &'a HeadBatch) -> Result<BatchRows<'a>, StorageError> {
        let mut rows = self.whole_head(head)?;
        if let Some(extent) = &self.extent {
            match extent.of_batch(&head.batch) {
                KeptRows::All => {}
                KeptRows::Some(kept) => rows.restrict(kept),
                KeptRows::Nothing => rows.restrict(RowSet::empty(rows.rows())),
            }
        }
        Ok(rows)
    }

    /// As [`Self::head_rows`], whatever the extent: for spans that are looked up by their trace.
    pub(super) fn whole_head<'a>(&self, head: &'a HeadBatch) -> Result<BatchRows<'a>, StorageError> {
        give_way()?;
        let mut rows = BatchRows::with_start_range(&head.batch, (head.min_start, head.max_start));
        if let Some(current) = self.view.current_rows_of_head(head) {
            rows.restrict(current);
        }
        Ok(rows)
    }

    /// Calls `read` with the rows of a block, restricted to those in the extent that are not superseded; gives nothing where none is in
    /// the extent. Superseded rows are single rows of a trace, and may be the parents of others: their span lies in another source.
    pub(super) fn read_block<T: Default>(
        &self,
        block: &StoredBlock,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.read_block_with(block, Caching::Keep, read)
    }

    pub(super) fn read_block_with<T: Default>(
        &self,
        block: &StoredBlock,
        caching: Caching,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.read_whole_block_with(block, caching, |rows| {
            match self.rows_in_extent(block, rows)? {
                KeptRows::All => {}
                KeptRows::Some(kept) => rows.restrict(kept),
                KeptRows::Nothing => return Ok(T::default()),
            }
            read(rows)
        })
    }

    /// As [`Self::read_block`], whatever the extent: for spans that are looked up by their trace.
    pub(super) fn read_whole_block<T: Default>(
        &self,
        block: &StoredBlock,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.read_whole_block_with(block, Caching::Keep, read)
    }

    pub(super) fn read_whole_block_with<T: Default>(
        &self,
        block: &StoredBlock,
        caching: Caching,
        read: impl FnOnce(&mut BlockRows<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        give_way()?;
        let outcome = block.open().and_then(|open| {
            let mut rows = open.rows(caching);
            if let Some(current) = self.view.current_rows_of_block(block) {
                rows.restrict(current);
            }
            let outcome = part(|| read(&mut rows));
            self.counters.bytes_read.fetch_add(rows.bytes_read(), Ordering::Relaxed);
            outcome
        });
        outcome.or_else(|e| self.skip_unreadable(block, e))
    }

    fn skip_unreadable<T: Default>(&self, block: &StoredBlock, why: StorageError) -> Result<T, StorageError> {
        if !why.is_damage() {
            return Err(why);
        }
        self.index.unreadable(block, &why);
        match &self.on_damage {
            OnDamage::Fail => return Err(why),
            OnDamage::Note(damage) => damage.found(),
            OnDamage::Partial => leave_out(&self.context)?,
        }
        metrics::counter!("vt_unreadable_blocks_total").increment(1);
        tracing::error!(
            error = %why,
            day = %Date(block.day),
            block = block.id.0,
            "cannot read a block; the query result omits its spans"
        );
        Ok(T::default())
    }

    fn rows_in_extent(&self, block: &StoredBlock, rows: &mut BlockRows<'_>) -> Result<KeptRows, StorageError> {
        match &self.extent {
            Some(extent) => extent.of_block(block.epoch(), self.plan.tenant, rows),
            None => Ok(KeptRows::All),
        }
    }

    /// The number of spans of the plan's tenant in a block that are in the extent; `None` where the block cannot be read, or
    /// has rows that stand for several.
    pub(super) fn count_of(&self, block: &StoredBlock) -> Result<Option<u64>, StorageError> {
        self.read_whole_block(block, |rows| {
            if rows.has_weights() {
                return Ok(None);
            }
            let all = rows.tenant_rows(self.tenant());
            let mut kept = match self.rows_in_extent(block, rows)? {
                KeptRows::All if rows.within().is_none() => return Ok(Some(all.len() as u64)),
                KeptRows::All => RowSet::of_range(rows.rows(), all),
                KeptRows::Some(kept) => kept,
                KeptRows::Nothing => return Ok(Some(0)),
            };
            rows.keep_within(&mut kept);
            Ok(Some(kept.count().into()))
        })
    }

    /// The numbers of these spans by the minute of the day in which they start; `None` where only reading the spans tells.
    pub(super) fn minutes_of(&self, block: &StoredBlock) -> Result<Option<Vec<(u16, u32)>>, StorageError> {
        self.read_whole_block(block, |rows| match &self.extent {
            // The header counts superseded rows, too, and each row once.
            _ if rows.within().is_some() || rows.has_weights() => Ok(None),
            Some(extent) => extent.minutes_of_block(block.epoch(), self.tenant(), rows),
            None => Ok(rows.minutes_of_tenant(self.tenant()).map(<[_]>::to_vec)),
        })
    }

    /// The minutes at whose first nanosecond spans start that [`Self::minutes_of`] counts, one for each span; `None` where only
    /// reading the spans tells.
    pub(super) fn minutes_begun(&self, block: &StoredBlock) -> Result<Option<Numbers>, StorageError> {
        let begun = self.read_whole_block(block, |rows| rows.minutes_begun(self.tenant()).map(Some))?;
        // The block does not know which of them are in the extent.
        Ok(begun.filter(|begun| self.extent.is_none() || begun.is_empty()))
    }

    /// Notes that columns of `rows` rows were looked at.
    pub(super) fn count_rows(&self, rows: &dyn RowSource) {
        let rows = match rows.within() {
            Some(within) => u64::from(within.count()),
            None => rows.tenant_rows(self.plan.tenant).len() as u64,
        };
        self.counters.rows_scanned.fetch_add(rows, Ordering::Relaxed);
    }

    pub(super) fn count_block(&self) {
        self.counters.blocks_scanned.fetch_add(1, Ordering::Relaxed);
    }

    /// What was scanned since the last call.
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
