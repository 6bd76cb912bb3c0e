//! What a query sees: an immutable picture of the heads and the blocks at one moment. It knows nothing of how they
//! came about.

use crate::engine::batch::SpanBatch;
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::rows::{Revision, RowSet, SupersededRows};
use crate::engine::store::disk::catalogue::Catalogue;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::policy::editions::{Editions, Sight};
use crate::engine::store::policy::first_days::FirstDays;
use common::ids::{Epoch, TenantId};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An accepted batch that is not in a block yet.
#[derive(Clone, Debug)]
pub struct HeadBatch {
    pub batch: Arc<SpanBatch>,
    /// Earliest and latest span start, in nanoseconds
    pub min_start: u64,
    pub max_start: u64,
    pub superseded: Arc<SupersededRows>,
}

impl HeadBatch {
    pub fn new(batch: SpanBatch) -> Self {
        let (min_start, max_start) = batch.start_range();
        Self {
            batch: Arc::new(batch),
            min_start,
            max_start,
            superseded: Arc::default(),
        }
    }

    /// The rows of several as one batch, superseded where they are. No row may be superseded meanwhile.
    fn concat(heads: &[&Self]) -> Option<Self> {
        let batches: Vec<_> = heads.iter().map(|head| head.batch.clone()).collect();
        let (whole, mut first) = (Self::new(SpanBatch::concat(&batches)?), 0);
        for head in heads {
            let rows = head.batch.rows.len() as u32;
            if let Some(superseded) = head.superseded.at(Revision::LATEST, rows) {
                let moved = superseded.iter().map(|row| first + row);
                whole.superseded.add(Revision::FIRST, moved);
            }
            first += rows;
        }
        Some(whole)
    }
}

/// Batches in the order in which they came: grows in constant time, and is cheap to clone whatever its length, as full
/// chunks are shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeadList {
    full: Vec<Chunk>,
    tail: Vec<HeadBatch>,
}

pub(crate) type Chunk = Arc<[HeadBatch]>;

const CHUNK: usize = 128;
/// Chunks whose batches have fewer rows than this on average are worth joining: a query pays for each batch.
const SMALL: usize = 64;

impl HeadList {
    /// Gives the chunk that became full, if one did, with its place.
    pub(crate) fn push(&mut self, batch: HeadBatch) -> Option<(usize, Chunk)> {
        self.tail.push(batch);
        if self.tail.len() < CHUNK {
            return None;
        }
        let chunk: Chunk = std::mem::take(&mut self.tail).into();
        self.full.push(chunk.clone());
        Some((self.full.len() - 1, chunk))
    }

    /// Puts other batches with the same spans in the place of a chunk.
    pub(crate) fn replace(&mut self, place: usize, chunk: Chunk) {
        if let Some(old) = self.full.get_mut(place) {
            *old = chunk;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &HeadBatch> {
        self.full.iter().flat_map(|chunk| chunk.iter()).chain(&self.tail)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.full.is_empty() && self.tail.is_empty()
    }
}

/// The spans of a chunk in one batch per tenant and epoch. `None` if that is not worth it, or too much for a batch.
pub(crate) fn join(chunk: &[HeadBatch]) -> Option<Chunk> {
    let rows = chunk.iter().map(|head| head.batch.rows.len()).sum::<usize>();
    if rows > chunk.len() * SMALL {
        return None;
    }
    let mut origins: BTreeMap<(TenantId, Epoch), Vec<&HeadBatch>> = BTreeMap::new();
    for head in chunk {
        origins
            .entry((head.batch.tenant, head.batch.epoch))
            .or_default()
            .push(head);
    }
    origins.values().map(|heads| HeadBatch::concat(heads)).collect()
}

/// The blocks of one day.
#[derive(Clone, Debug)]
pub struct PartitionView {
    /// Days since 1970-01-01
    pub day: u32,
    /// Ascending by id
    pub blocks: Vec<Arc<StoredBlock>>,
    /// Services and span names of the blocks
    pub catalogue: Arc<Catalogue>,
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

/// The blocks of all days.
pub(crate) type Partitions = BTreeMap<u32, Arc<PartitionView>>;

/// All spans acknowledged before it was taken, each once in its epoch: in a head batch or in a block, among the rows that are not
/// superseded. To be held for as long as its blocks are read: what they need stays stored until then.
#[derive(Clone, Debug)]
pub struct View {
    pub(crate) heads: Vec<HeadList>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) revision: Revision,
    /// Spans that start earlier are left out, in nanoseconds: heads have rows of any day
    pub(crate) first_start: u64,
    /// In a view of all tenants, where they keep different days. Blocks may still have earlier spans: see [`Self::keeps`]
    pub(crate) first_days: Option<Arc<FirstDays>>,
    /// Which rows of heads are left out as they are of another edition; `None` where none are. Such blocks are not in the view
    pub(crate) editions: Option<(Arc<Editions>, Sight)>,
}

impl View {
    /// The rows of a block that are not superseded; `None` where that is all.
    pub fn current_rows_of_block(&self, block: &StoredBlock) -> Option<RowSet> {
        Some(block.superseded.at(self.revision, block.summary.rows)?.others())
    }

    /// The same of a head batch, without those of days and editions that are left out.
    pub fn current_rows_of_head(&self, head: &HeadBatch) -> Option<RowSet> {
        let rows = head.batch.rows.len() as u32;
        let mut hidden = head.superseded.at(self.revision, rows);
        let first_start = self.first_start_of(head.batch.tenant);
        if head.min_start < first_start {
            let hidden = hidden.get_or_insert_with(|| RowSet::empty(rows));
            let early = (0..).zip(&head.batch.rows).filter(|(_, row)| row.start < first_start);
            early.for_each(|(number, _)| hidden.insert(number));
        }
        if let Some((editions, sight)) = &self.editions
            && (head.batch.epoch.is_thinned() || UnixNanos(head.min_start).day() < editions.first_untouched_day())
        {
            let is_seen = |start: u64| editions.has(*sight, UnixNanos(start).day(), head.batch.epoch);
            let others = (0..).zip(&head.batch.rows).filter(|(_, row)| !is_seen(row.start));
            others.for_each(|(number, _)| hidden.get_or_insert_with(|| RowSet::empty(rows)).insert(number));
        }
        Some(hidden?.others())
    }

    /// Whether a tenant's rows in the blocks of a day count. Those that it no longer keeps are deleted at different times on
    /// different nodes: whoever copies or compares leaves them out.
    pub(crate) fn keeps(&self, tenant: TenantId, day: u32) -> bool {
        self.first_days.as_ref().is_none_or(|first| day >= first.of(tenant))
    }

    fn first_start_of(&self, tenant: TenantId) -> u64 {
        let own = self.first_days.as_ref().map_or(0, |first| first.of(tenant));
        self.first_start.max(u64::from(own).saturating_mul(NANOS_PER_DAY))
    }

    /// The blocks of the days that a range of time touches, and no heads.
    pub(crate) fn of_days(&self, range: TimeRange) -> Self {
        let days = self.partitions_within(range).map(|view| (view.day, view.clone()));
        Self {
            heads: Vec::new(),
            partitions: Arc::new(days.collect()),
            revision: self.revision,
            first_start: self.first_start,
            first_days: self.first_days.clone(),
            editions: self.editions.clone(),
        }
    }

    /// The batches that are not in blocks yet: of all tenants and days, in the order in which they came.
    pub fn batches(&self) -> impl Iterator<Item = &HeadBatch> {
        let all = self.heads.iter().flat_map(HeadList::iter);
        all.filter(|head| head.max_start >= self.first_start_of(head.batch.tenant))
    }

    /// The newest day that there are spans of, in days since 1970-01-01, UTC; 0 where there are none.
    pub(crate) fn newest_day(&self) -> u32 {
        let in_blocks = self.partitions.last_key_value().map(|(day, _)| *day);
        let in_heads = self.batches().map(|batch| UnixNanos(batch.max_start).day()).max();
        in_blocks.max(in_heads).unwrap_or_default()
    }

    /// The oldest day that there are spans of.
    pub(crate) fn oldest_day(&self) -> Option<u32> {
        let in_blocks = self.partitions.first_key_value().map(|(day, _)| *day);
        let in_heads = self.batches().map(|batch| UnixNanos(batch.min_start).day());
        in_heads.chain(in_blocks).min()
    }

    /// Whether there are spans that started on this day.
    pub(crate) fn has_spans_of(&self, day: u32) -> bool {
        let of_day = |start: u64| UnixNanos(start).day() == day;
        let in_blocks = self.partitions.contains_key(&day);
        in_blocks
            || self
                .batches()
                .any(|batch| of_day(batch.min_start) || of_day(batch.max_start))
    }

    /// Leaves out the spans of earlier days.
    pub(crate) fn keep_from(&mut self, day: u32) {
        self.first_start = self.first_start.max(u64::from(day).saturating_mul(NANOS_PER_DAY));
        if self.partitions.first_key_value().is_some_and(|(first, _)| *first < day) {
            let kept = self.partitions.range(day..);
            self.partitions = Arc::new(kept.map(|(day, view)| (*day, view.clone())).collect());
        }
    }

    /// Leaves out of each tenant the spans of earlier days than its own.
    pub(crate) fn keep_from_each(&mut self, first: Arc<FirstDays>) {
        self.keep_from(first.earliest());
        self.first_days = Some(first).filter(|first| first.earliest() < first.latest());
    }

    /// Whether thinning has taken spans from a day of the range.
    pub(crate) fn has_thinned_days(&self, range: TimeRange) -> bool {
        let asked = range.start.day()..=range.end.day();
        let mut days = self.editions.iter().flat_map(|(editions, _)| &editions.keeping.days);
        days.any(|(day, of)| asked.contains(day) && of.is_shown() && of.one_in != 1)
    }

    /// Leaves out the editions that somebody does not see.
    pub(crate) fn keep_editions(&mut self, editions: Arc<Editions>, sight: Sight) {
        let all = self.partitions.clone();
        for (day, both) in all.iter() {
            let of_day = editions.of_day(*day);
            let is_seen = |block: &Arc<StoredBlock>| of_day.has(sight, block.epoch());
            if !both.blocks.iter().all(is_seen) {
                let mut seen = PartitionView::clone(both);
                seen.blocks.retain(is_seen);
                seen.chunk_bytes.retain(|id, _| both.block(*id).is_some_and(is_seen));
                Arc::make_mut(&mut self.partitions).insert(*day, seen.into());
            }
        }
        self.editions = Some((editions, sight));
    }

    /// Adds blocks, ascending by id, of days that it has none of. They lie elsewhere, and so do their names.
    pub(crate) fn add_earlier_days(&mut self, blocks: Vec<Arc<StoredBlock>>) {
        let mut days: BTreeMap<u32, Vec<Arc<StoredBlock>>> = BTreeMap::new();
        for block in blocks {
            days.entry(block.day).or_default().push(block);
        }
        for (day, blocks) in days {
            let view = PartitionView {
                day,
                blocks,
                catalogue: Catalogue::new(0).into(),
                chunk_bytes: BTreeMap::new(),
                partition: Partition::new(day).into(),
            };
            Arc::make_mut(&mut self.partitions).insert(day, view.into());
        }
    }

    /// Leaves out blocks that were made before this one.
    pub(crate) fn keep_blocks_from(&mut self, first: BlockId) {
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
        self.partitions.values().filter(move |p| {
            let start = u64::from(p.day) * NANOS_PER_DAY;
            range.overlaps(UnixNanos(start), UnixNanos(start + (NANOS_PER_DAY - 1)))
        })
    }

    /// All blocks, oldest partition first.
    pub fn blocks(&self) -> impl DoubleEndedIterator<Item = &Arc<StoredBlock>> {
        self.partitions.values().flat_map(|p| &p.blocks)
    }

    pub fn block(&self, day: u32, id: BlockId) -> Option<&Arc<StoredBlock>> {
        self.partitions.get(&day)?.block(id)
    }
}

#[cfg(test)]
impl View {
    /// A view of what is not stored: one head, and blocks (ascending by id) with a catalogue.
    pub(crate) fn of_parts(head: Vec<HeadBatch>, blocks: Vec<Arc<StoredBlock>>, catalogue: Arc<Catalogue>) -> Self {
        let mut list = HeadList::default();
        for batch in head {
            list.push(batch);
        }
        let mut days: BTreeMap<u32, Vec<Arc<StoredBlock>>> = BTreeMap::new();
        for block in blocks {
            days.entry(block.day).or_default().push(block);
        }
        let partition = |(day, blocks)| {
            let partition = Partition::new(day).into();
            (
                day,
                Arc::new(PartitionView {
                    day,
                    blocks,
                    catalogue: catalogue.clone(),
                    chunk_bytes: BTreeMap::new(),
                    partition,
                }),
            )
        };
        Self {
            heads: vec![list],
            partitions: Arc::new(days.into_iter().map(partition).collect()),
            revision: Revision::FIRST,
            first_start: 0,
            first_days: None,
            editions: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_list_keeps_its_order_over_chunks() {
        let mut list = HeadList::default();
        assert!(list.is_empty());
        let batches = 3 * CHUNK as u64 + 5;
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
}
