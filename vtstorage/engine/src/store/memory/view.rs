//! The snapshot that a query reads: an immutable view of the heads and blocks at one moment. It does not depend on how
//! they were created.

use super::block_list::BlockList;
use crate::store::disk::catalog::PartitionCatalog;
use crate::store::disk::partition::Partition;
use crate::store::policy::first_days::TenantFirstDays;
use crate::store::policy::variants::{VariantSelector, VariantSnapshot};
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::span::duration_nanos;
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::{DedupRevision, RowSet, SupersededRows};

/// An accepted batch that is not in a block yet.
#[derive(Clone, Debug)]
pub struct HeadBatch {
    pub batch: Arc<SpanBatch>,
    /// Earliest and latest span start, in nanoseconds
    pub min_start: u64,
    pub max_start: u64,
    pub max_duration: u64,
    pub superseded: Arc<SupersededRows>,
}

impl HeadBatch {
    pub fn new(batch: SpanBatch) -> Self {
        let (min_start, max_start) = batch.start_range();
        let durations = batch.rows.iter().map(|row| duration_nanos(row.start, row.end));
        Self {
            max_duration: durations.max().unwrap_or(0),
            batch: Arc::new(batch),
            min_start,
            max_start,
            superseded: Arc::default(),
        }
    }

    /// Concatenates several batches into one, preserving which rows are superseded. No row may be superseded
    /// concurrently.
    fn concat(heads: &[&Self]) -> Option<Self> {
        let batches: Vec<_> = heads.iter().map(|head| head.batch.clone()).collect();
        let combined = Self::new(SpanBatch::concat(&batches)?);
        let mut row_offset = 0;
        for head in heads {
            let rows = head.batch.rows.len() as u32;
            if let Some(superseded) = head.superseded.as_of(DedupRevision::LATEST, rows) {
                let shifted = superseded.iter().map(|row| row_offset + row);
                combined.superseded.add(DedupRevision::FIRST, shifted);
            }
            row_offset += rows;
        }
        Some(combined)
    }
}

/// Batches in arrival order. Appending takes constant time, and cloning is cheap at any length, because full chunks are
/// shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeadList {
    full: Vec<HeadChunk>,
    tail: Vec<HeadBatch>,
}

pub(crate) type HeadChunk = Arc<[HeadBatch]>;

const BATCHES_PER_CHUNK: usize = 128;
/// A chunk is worth coalescing if its batches have fewer rows than this on average, because a query has a fixed cost
/// per batch.
const SMALL_BATCH_ROWS: usize = 64;

impl HeadList {
    /// Appends a batch. If that fills a chunk, returns the chunk and its index.
    pub(crate) fn push(&mut self, batch: HeadBatch) -> Option<(usize, HeadChunk)> {
        self.tail.push(batch);
        if self.tail.len() < BATCHES_PER_CHUNK {
            return None;
        }
        let chunk: HeadChunk = std::mem::take(&mut self.tail).into();
        self.full.push(chunk.clone());
        Some((self.full.len() - 1, chunk))
    }

    /// Replaces a chunk with other batches that contain the same spans.
    pub(crate) fn replace(&mut self, index: usize, chunk: HeadChunk) {
        if let Some(old) = self.full.get_mut(index) {
            *old = chunk;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &HeadBatch> {
        self.full.iter().flat_map(|chunk| chunk.iter()).chain(&self.tail)
    }

    fn retain_tenant(&mut self, tenant: TenantId) {
        let is_kept = |head: &HeadBatch| head.batch.tenant == tenant;
        for chunk in self.full.iter_mut().filter(|chunk| !chunk.iter().all(is_kept)) {
            *chunk = chunk.iter().filter(|head| is_kept(head)).cloned().collect();
        }
        self.tail.retain(is_kept);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.full.is_empty() && self.tail.is_empty()
    }
}

/// Coalesces the spans of a chunk into one batch per tenant and epoch. Returns `None` if that is not worthwhile, or
/// they do not fit in a batch.
pub(crate) fn coalesce(chunk: &[HeadBatch]) -> Option<HeadChunk> {
    let rows = chunk.iter().map(|head| head.batch.rows.len()).sum::<usize>();
    if rows > chunk.len() * SMALL_BATCH_ROWS {
        return None;
    }
    let mut groups: BTreeMap<(TenantId, Epoch), Vec<&HeadBatch>> = BTreeMap::new();
    for head in chunk {
        groups
            .entry((head.batch.tenant, head.batch.epoch))
            .or_default()
            .push(head);
    }
    groups.values().map(|heads| HeadBatch::concat(heads)).collect()
}

/// The blocks of one partition.
#[derive(Clone, Debug)]
pub struct PartitionView {
    pub day: Date,
    pub blocks: BlockList,
    /// Services and span names of the blocks
    pub catalog: Arc<PartitionCatalog>,
    /// Bytes of the blocks' chunks
    pub(crate) chunk_bytes: BTreeMap<BlockId, u32>,
    /// Keeps the stored partition from being deleted.
    pub(crate) partition: Arc<Partition>,
}

impl PartitionView {
    pub fn block(&self, id: BlockId) -> Option<&Arc<StoredBlock>> {
        self.blocks
            .binary_search_by_key(&id, |b| b.id)
            .ok()
            .and_then(|i| self.blocks.get(i))
    }
}

/// Views with the same version of a partition see the same rows in its blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartitionVersion {
    blocks: u64,
    last_superseded: Option<DedupRevision>,
}

/// The blocks of all partitions, by day.
pub(crate) type PartitionMap = BTreeMap<Date, Arc<PartitionView>>;

/// A snapshot of all spans acknowledged before it was taken. Each appears once per epoch, as a row of a head batch or
/// block that is not superseded. Hold it for as long as its blocks are read: it keeps their data from being deleted.
#[derive(Clone, Debug)]
pub struct StoreView {
    pub(crate) heads: Vec<HeadList>,
    pub(crate) partitions: Arc<PartitionMap>,
    pub(crate) revision: DedupRevision,
    /// For each day, the last revision that superseded rows of it.
    pub(crate) last_superseded: Arc<BTreeMap<Date, DedupRevision>>,
    /// Spans that start before this time, in nanoseconds, are excluded. This is needed because heads contain rows of
    /// any day.
    pub(crate) first_start: u64,
    /// The first day of each tenant, in a view of all tenants whose retention differs. Blocks may still contain earlier
    /// spans: see [`Self::retains`].
    pub(crate) first_days: Option<Arc<TenantFirstDays>>,
    /// Excludes the head rows of other partition variants; `None` if there are none. Blocks of other variants are not
    /// in the view at all.
    pub(crate) variants: Option<(Arc<VariantSnapshot>, VariantSelector)>,
}

impl StoreView {
    pub(crate) fn version_of(&self, partition: &PartitionView) -> PartitionVersion {
        PartitionVersion {
            blocks: partition.blocks.stats().version,
            last_superseded: self.last_superseded.get(&partition.day).copied(),
        }
    }

    /// Returns the rows of a block that are not superseded, or `None` if that is all of them.
    pub fn current_rows_of_block(&self, block: &StoredBlock) -> Option<RowSet> {
        Some(block.superseded.as_of(self.revision, block.summary.rows)?.complement())
    }

    /// Returns the rows of a head batch that are not superseded and not of an excluded day or variant, or `None` if
    /// that is all of them.
    pub fn current_rows_of_head(&self, head: &HeadBatch) -> Option<RowSet> {
        let rows = head.batch.rows.len() as u32;
        let mut hidden = head.superseded.as_of(self.revision, rows);
        let first_start = self.tenant_first_start(head.batch.tenant);
        if head.min_start < first_start {
            let hidden = hidden.get_or_insert_with(|| RowSet::empty(rows));
            let early = (0..).zip(&head.batch.rows).filter(|(_, row)| row.start < first_start);
            early.for_each(|(row_index, _)| hidden.insert(row_index));
        }
        if let Some((variants, selector)) = &self.variants
            && (head.batch.epoch.is_downsampled() || UnixNanos(head.min_start).day() < variants.first_untouched_day())
        {
            let is_visible = |start: u64| variants.includes(*selector, UnixNanos(start).day(), head.batch.epoch);
            let excluded = (0..).zip(&head.batch.rows).filter(|(_, row)| !is_visible(row.start));
            excluded.for_each(|(row_index, _)| hidden.get_or_insert_with(|| RowSet::empty(rows)).insert(row_index));
        }
        Some(hidden?.complement())
    }

    /// True if a tenant's rows in the blocks of this day are still retained. Expired rows are deleted at different
    /// times on different nodes, so callers that copy or compare data must skip them.
    pub fn retains(&self, tenant: TenantId, day: Date) -> bool {
        self.first_days
            .as_ref()
            .is_none_or(|first| day >= first.for_tenant(tenant))
    }

    fn tenant_first_start(&self, tenant: TenantId) -> u64 {
        let first_day = self
            .first_days
            .as_ref()
            .map_or(Date::MIN, |first| first.for_tenant(tenant));
        self.first_start.max(first_day.start().0)
    }

    /// Returns a view of the blocks in the partitions that overlap a time range, without heads.
    pub fn blocks_in_range(&self, range: TimeRange) -> Self {
        let days = self.partitions_within(range).map(|view| (view.day, view.clone()));
        Self {
            heads: Vec::new(),
            partitions: Arc::new(days.collect()),
            revision: self.revision,
            last_superseded: self.last_superseded.clone(),
            first_start: self.first_start,
            first_days: self.first_days.clone(),
            variants: self.variants.clone(),
        }
    }

    /// Returns the batches that are not in blocks yet, of all tenants and days, in arrival order.
    pub fn batches(&self) -> impl Iterator<Item = &HeadBatch> {
        let all = self.heads.iter().flat_map(HeadList::iter);
        all.filter(|head| head.max_start >= self.tenant_first_start(head.batch.tenant))
    }

    /// Returns the newest day that has spans, or [`Date::MIN`] if there are none.
    pub(crate) fn newest_day(&self) -> Date {
        let in_blocks = self.partitions.last_key_value().map(|(day, _)| *day);
        let in_heads = self.batches().map(|batch| UnixNanos(batch.max_start).day()).max();
        in_blocks.max(in_heads).unwrap_or_default()
    }

    /// Returns the oldest day that has spans.
    pub(crate) fn oldest_day(&self) -> Option<Date> {
        let in_blocks = self.partitions.first_key_value().map(|(day, _)| *day);
        let in_heads = self.batches().map(|batch| UnixNanos(batch.min_start).day());
        in_heads.chain(in_blocks).min()
    }

    /// Whether there are spans that started on this day.
    pub(crate) fn has_spans_on(&self, day: Date) -> bool {
        let is_on_day = |start: u64| UnixNanos(start).day() == day;
        let in_blocks = self.partitions.contains_key(&day);
        in_blocks
            || self
                .batches()
                .any(|batch| is_on_day(batch.min_start) || is_on_day(batch.max_start))
    }

    /// Excludes the spans that are not in blocks yet.
    pub(crate) fn remove_heads(&mut self) {
        self.heads.clear();
    }

    /// Excludes the head batches of other tenants, so that the view does not keep them in memory after their flush.
    /// Returns the size of the remaining ones.
    pub(crate) fn retain_heads_of(&mut self, tenant: TenantId) -> usize {
        self.heads.iter_mut().for_each(|list| list.retain_tenant(tenant));
        let batches = self.heads.iter().flat_map(HeadList::iter);
        batches.map(|head| head.batch.memory_bytes()).sum()
    }

    /// Excludes the spans of earlier days.
    pub(crate) fn retain_from(&mut self, day: Date) {
        self.first_start = self.first_start.max(day.start().0);
        if self.partitions.first_key_value().is_some_and(|(first, _)| *first < day) {
            let kept = self.partitions.range(day..);
            self.partitions = Arc::new(kept.map(|(day, view)| (*day, view.clone())).collect());
        }
    }

    /// Excludes each tenant's spans before that tenant's first day.
    pub(crate) fn retain_from_per_tenant(&mut self, first_days: Arc<TenantFirstDays>) {
        self.retain_from(first_days.earliest());
        self.first_days = Some(first_days).filter(|first_days| first_days.earliest() < first_days.latest());
    }

    /// True if downsampling has removed spans from a partition in the range.
    pub(crate) fn has_downsampled_days(&self, range: TimeRange) -> bool {
        let requested_days = range.start.day()..=range.end.day();
        let mut days = self
            .variants
            .iter()
            .flat_map(|(variants, _)| &variants.downsampling.days);
        days.any(|(day, partition)| requested_days.contains(day) && partition.is_downsampled() && partition.one_in != 1)
    }

    /// Excludes the partition variants that `selector` does not choose.
    pub(crate) fn retain_variants(&mut self, variants: Arc<VariantSnapshot>, selector: VariantSelector) {
        let all = self.partitions.clone();
        for (day, partition) in all.iter() {
            let visibility = variants.for_day(*day);
            let is_visible = |block: &Arc<StoredBlock>| visibility.includes(selector, block.epoch());
            let mut totals = partition.blocks.stats().by_tenant.values().flatten();
            if !totals.all(|total| visibility.includes(selector, total.epoch)) {
                let mut visible = PartitionView::clone(partition);
                visible.blocks.retain(is_visible);
                visible
                    .chunk_bytes
                    .retain(|id, _| partition.block(*id).is_some_and(is_visible));
                Arc::make_mut(&mut self.partitions).insert(*day, visible.into());
            }
        }
        self.variants = Some((variants, selector));
    }

    /// Adds blocks, sorted by id, of partitions that the view does not contain. They and their catalog entries are
    /// stored elsewhere.
    pub(crate) fn add_earlier_days(&mut self, blocks: Vec<Arc<StoredBlock>>) {
        let mut days: BTreeMap<Date, Vec<Arc<StoredBlock>>> = BTreeMap::new();
        for block in blocks {
            days.entry(block.day).or_default().push(block);
        }
        for (day, blocks) in days {
            let view = PartitionView {
                day,
                blocks: BlockList::from(blocks),
                catalog: PartitionCatalog::new(0).into(),
                chunk_bytes: BTreeMap::new(),
                partition: Partition::new(day).into(),
            };
            Arc::make_mut(&mut self.partitions).insert(day, view.into());
        }
    }

    /// Excludes the blocks that were created before `first`.
    pub(crate) fn retain_blocks_from(&mut self, first: BlockId) {
        let recent = |view: &Arc<PartitionView>| {
            let mut view = (**view).clone();
            view.blocks.retain(|block| block.id >= first);
            Arc::new(view)
        };
        let partitions = self.partitions.iter().map(|(day, view)| (*day, recent(view)));
        self.partitions = Arc::new(partitions.collect());
    }

    /// All partitions, oldest first.
    pub fn partitions(&self) -> impl DoubleEndedIterator<Item = &Arc<PartitionView>> {
        self.partitions.values()
    }

    /// The partitions that may hold spans whose start lies in `range`, oldest first.
    pub fn partitions_within(&self, range: TimeRange) -> impl DoubleEndedIterator<Item = &Arc<PartitionView>> {
        self.partitions
            .values()
            .filter(move |p| range.overlaps(p.day.start(), p.day.end()))
    }

    /// All blocks, oldest partition first.
    pub fn blocks(&self) -> impl DoubleEndedIterator<Item = &Arc<StoredBlock>> {
        self.partitions.values().flat_map(|p| &p.blocks)
    }

    /// Returns the blocks with rows of `tenant` that overlap `range`, by descending latest start.
    pub(crate) fn blocks_newest_first(
        &self,
        tenant: TenantId,
        range: TimeRange,
    ) -> impl Iterator<Item = &Arc<StoredBlock>> {
        let partitions = self.partitions_within(range).rev();
        partitions.flat_map(move |partition| partition.blocks.newest_first(tenant, range))
    }

    /// Returns the blocks with rows of `tenant` whose spans all start before `time`, and may last until then. They are
    /// ordered by descending latest start.
    pub(crate) fn blocks_lasting_until(
        &self,
        tenant: TenantId,
        time: UnixNanos,
    ) -> impl Iterator<Item = &Arc<StoredBlock>> {
        let partitions = self.partitions.range(..=time.day()).rev();
        partitions.flat_map(move |(_, partition)| partition.blocks.lasting_until(tenant, time))
    }

    /// Like [`Self::blocks_newest_first`], ordered by day and id.
    pub(crate) fn blocks_overlapping(&self, tenant: TenantId, range: TimeRange) -> Vec<Arc<StoredBlock>> {
        let mut blocks: Vec<_> = self.blocks_newest_first(tenant, range).cloned().collect();
        blocks.sort_by_cached_key(|block| (block.day, block.id));
        blocks
    }

    pub fn block(&self, day: Date, id: BlockId) -> Option<&Arc<StoredBlock>> {
        self.partitions.get(&day)?.block(id)
    }
}

#[cfg(test)]
impl StoreView {
    /// Creates a view that is not backed by a store, from one head, blocks sorted by id, and a catalog.
    pub(crate) fn from_parts(
        head: Vec<HeadBatch>,
        blocks: Vec<Arc<StoredBlock>>,
        catalog: Arc<PartitionCatalog>,
    ) -> Self {
        let mut list = HeadList::default();
        for batch in head {
            list.push(batch);
        }
        let mut days: BTreeMap<Date, Vec<Arc<StoredBlock>>> = BTreeMap::new();
        for block in blocks {
            days.entry(block.day).or_default().push(block);
        }
        let partition = |(day, blocks)| {
            let partition = Partition::new(day).into();
            (
                day,
                Arc::new(PartitionView {
                    day,
                    blocks: BlockList::from(blocks),
                    catalog: catalog.clone(),
                    chunk_bytes: BTreeMap::new(),
                    partition,
                }),
            )
        };
        Self {
            heads: vec![list],
            partitions: Arc::new(days.into_iter().map(partition).collect()),
            revision: DedupRevision::FIRST,
            last_superseded: Arc::default(),
            first_start: 0,
            first_days: None,
            variants: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_list_keeps_its_order_across_chunks() {
        let mut list = HeadList::default();
        assert!(list.is_empty());
        let batches = 3 * BATCHES_PER_CHUNK as u64 + 5;
        for tenant in 0..batches {
            let before = list.clone();
            list.push(HeadBatch::new(SpanBatch {
                tenant: TenantId(tenant),
                ..SpanBatch::default()
            }));
            assert_eq!(before.iter().count() as u64, tenant, "a snapshot does not grow");
        }
        assert!(list.iter().map(|b| b.batch.tenant.0).eq(0..batches));
    }

    #[test]
    fn a_view_of_one_tenant_frees_the_batches_of_others() {
        let batches: Vec<HeadBatch> = (0..BATCHES_PER_CHUNK as u64 + 4)
            .map(|number| {
                HeadBatch::new(SpanBatch {
                    tenant: TenantId(number % 2),
                    ..SpanBatch::default()
                })
            })
            .collect();
        let mut view = StoreView::from_parts(batches.clone(), Vec::new(), PartitionCatalog::new(0).into());
        view.retain_heads_of(TenantId(1));
        for head in &batches {
            assert_eq!(Arc::strong_count(&head.batch) > 1, head.batch.tenant == TenantId(1));
        }
    }
}
