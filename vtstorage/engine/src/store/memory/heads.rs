//! The constantly changing part of the store: the open head, sealed heads that wait to be flushed, and the blocks that
//! queries see. It assigns batches to heads and swaps the snapshot that queries get. It persists nothing.
//!
//! The seal lock makes sealing exact. An append holds it shared from taking a WAL sequence number until its spans are
//! in the open head, and sealing holds it exclusively. So a head sealed at sequence number S contains every batch up to
//! S that is not in an earlier head.
//!
//! Batches are written to the WAL concurrently, but inserted into the head one at a time: each is compared with all
//! earlier ones.

use super::arrival_log::ArrivalLog;
use super::readers::HeadReaders;
use super::recent::{DuplicateCandidates, RecentSpans};
use super::view::{HeadBatch, HeadChunk, HeadList, PartitionMap, StoreView, coalesce};
use common_model::date::Date;
use common_model::time::UnixNanos;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use vtstorage_format::rows::{DedupRevision, SupersededRows};

/// A head that accepts no more batches.
#[derive(Debug)]
pub(crate) struct SealedHead {
    /// The highest WAL sequence number of its batches.
    pub(crate) last_sequence: u64,
    pub(crate) list: HeadList,
    pub(crate) rows: usize,
    /// Memory usage.
    pub(crate) bytes: usize,
    pub(crate) wal_bytes: u64,
}

/// The limits at which a head is full.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeadLimits {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
}

/// The changes that accompany a batch, so that exactly one record of each of its spans is visible.
#[derive(Debug, Default)]
pub(crate) struct DedupOutcome {
    /// Rows to supersede, in this batch, in other batches and in blocks.
    superseded: Vec<(Arc<SupersededRows>, u32)>,
    /// The days on which the spans of these rows start.
    superseded_days: BTreeSet<Date>,
    /// The joined spans that replace several of these rows, in one batch per epoch.
    pub(crate) joined: Vec<HeadBatch>,
    /// Size of the joined spans in the WAL.
    pub(crate) wal_bytes: u64,
    /// Number of records whose span already had another record.
    pub(crate) duplicates: u64,
}

impl DedupOutcome {
    /// Adds a row whose span starts on `day`.
    pub(crate) fn supersede(&mut self, row: (Arc<SupersededRows>, u32), day: Date) {
        self.superseded.push(row);
        self.superseded_days.insert(day);
    }
}

#[derive(Debug, Default)]
struct OpenHead {
    list: HeadList,
    rows: usize,
    /// Rows of the inserted batches, and of batches that are being written to the WAL.
    reserved_rows: usize,
    bytes: usize,
    wal_bytes: u64,
    first_write: Option<Instant>,
    /// The number of heads before this one.
    number: u64,
}

#[derive(Debug, Default)]
struct HeadsAndBlocks {
    open: OpenHead,
    sealed: VecDeque<Arc<SealedHead>>,
    partitions: Arc<PartitionMap>,
    revision: DedupRevision,
    last_superseded: Arc<BTreeMap<Date, DedupRevision>>,
}

/// The total size of all heads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeadStats {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
    pub(crate) wal_bytes: u64,
}

/// Manages the open and sealed heads, and the blocks that queries see.
#[derive(Debug)]
pub(crate) struct HeadManager {
    seal_lock: RwLock<()>,
    /// The next WAL sequence number.
    next_sequence: AtomicU64,
    /// Memory usage of all heads.
    memory_bytes: AtomicUsize,
    /// Held while a batch is inserted, which is the only time at which rows are superseded.
    insert_lock: Mutex<RecentSpans>,
    state: Mutex<HeadsAndBlocks>,
    pub(crate) limits: HeadLimits,
    pub(crate) readers: Arc<HeadReaders>,
    pub(crate) arrivals: ArrivalLog,
}

/// The outcome of an append: whether it sealed a head.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AppendOutcome {
    pub(crate) sealed: bool,
}

/// The follow-up work after a batch was added to a head.
struct PushOutcome {
    /// The number of the head
    head: u64,
    full: bool,
    /// A chunk of the head that became full, with its index.
    chunk: Option<(usize, HeadChunk)>,
}

impl HeadManager {
    /// `next_sequence` is the first WAL sequence number to assign. `recent` is the number of recent spans to remember.
    pub(crate) fn new(next_sequence: u64, limits: HeadLimits, recent: usize, partitions: PartitionMap) -> Self {
        let blocks = partitions.values().flat_map(|view| &view.blocks);
        let recent = RecentSpans::new(
            recent,
            blocks.map(|block| block.summary.min_start..=block.summary.max_start),
        );
        let state = HeadsAndBlocks {
            partitions: Arc::new(partitions),
            ..HeadsAndBlocks::default()
        };
        Self {
            seal_lock: RwLock::default(),
            next_sequence: next_sequence.into(),
            memory_bytes: 0.into(),
            insert_lock: Mutex::new(recent),
            state: Mutex::new(state),
            limits,
            readers: Arc::default(),
            // With the default limit, these are the last 650,000 spans.
            arrivals: ArrivalLog::new(limits.bytes / 4),
        }
    }

    /// Writes a batch to the WAL by calling `write_wal` with its sequence number, and makes it visible. `deduplicate`
    /// is called if it may contain duplicate spans.
    pub(crate) fn append<E>(
        &self,
        batch: HeadBatch,
        wal_bytes: u64,
        write_wal: impl FnOnce(u64) -> Result<(), E>,
        deduplicate: impl FnOnce(&HeadBatch, &DuplicateCandidates) -> DedupOutcome,
    ) -> Result<AppendOutcome, E> {
        let rows = batch.batch.rows.len();
        let mut sealed = false;
        // Held until the batch is in the head. Otherwise a head could be sealed between the WAL write and the insert,
        // and its flush would truncate the WAL past a batch that is in no block.
        let seal_guard = loop {
            let seal_guard = self.seal_lock.read();
            match self.reserve_rows(rows) {
                Ok(()) => break seal_guard,
                Err(full_head) => {
                    // Sealing needs the lock exclusively.
                    drop(seal_guard);
                    sealed |= self.seal_number(full_head);
                }
            }
        };
        let pushed = match write_wal(self.next_sequence()) {
            Ok(()) => self.insert(batch, wal_bytes, deduplicate),
            Err(e) => {
                self.state.lock().open.reserved_rows -= rows;
                return Err(e);
            }
        };
        drop(seal_guard);
        Ok(AppendOutcome {
            sealed: self.seal_or_coalesce(pushed) || sealed,
        })
    }

    /// Assigns a WAL sequence number. Call it only within [`Self::append`] and [`Self::apply_dedup`], which hold the seal
    /// lock.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence.fetch_add(1, Ordering::Relaxed)
    }

    /// Reserves rows for a batch in the open head, or returns the number of that head if they do not fit. The caller
    /// holds the seal lock.
    fn reserve_rows(&self, rows: usize) -> Result<(), u64> {
        let open = &mut self.state.lock().open;
        if open.reserved_rows > 0 && open.reserved_rows + rows > self.limits.rows {
            return Err(open.number);
        }
        open.reserved_rows += rows;
        Ok(())
    }

    /// Inserts a batch that is in the WAL into the open head, and hides the rows that it supersedes. Queries see both
    /// changes atomically.
    fn insert(
        &self,
        batch: HeadBatch,
        wal_bytes: u64,
        deduplicate: impl FnOnce(&HeadBatch, &DuplicateCandidates) -> DedupOutcome,
    ) -> PushOutcome {
        let mut recent = self.insert_lock.lock();
        recent.rotate_if_full(|| self.head_stats().rows);
        let candidates = recent.add(&batch.batch);
        let dedup_outcome = if candidates.spans.is_empty() {
            DedupOutcome::default()
        } else {
            deduplicate(&batch, &candidates)
        };
        self.make_visible(&mut recent, Some(batch), wal_bytes, dedup_outcome)
    }

    /// Replaces stored spans with other versions while no batch is being inserted. `deduplicate` writes these to the
    /// WAL.
    pub(crate) fn apply_dedup<E>(
        &self,
        deduplicate: impl FnOnce() -> Result<DedupOutcome, E>,
    ) -> Result<AppendOutcome, E> {
        let seal_guard = self.seal_lock.read();
        let mut recent = self.insert_lock.lock();
        let dedup_outcome = deduplicate()?;
        if dedup_outcome.joined.is_empty() {
            return Ok(AppendOutcome { sealed: false });
        }
        let pushed = self.make_visible(&mut recent, None, 0, dedup_outcome);
        drop((recent, seal_guard));
        Ok(AppendOutcome {
            sealed: self.seal_or_coalesce(pushed),
        })
    }

    /// Makes a batch and the outcome of its deduplication visible. The caller holds the seal lock and the insert lock.
    fn make_visible(
        &self,
        recent: &mut RecentSpans,
        batch: Option<HeadBatch>,
        wal_bytes: u64,
        dedup_outcome: DedupOutcome,
    ) -> PushOutcome {
        for joined in &dedup_outcome.joined {
            // These spans are in a head now, however long ago their first records arrived.
            recent.add(&joined.batch);
        }
        // No view gets this revision before the batches have been added.
        let revision = self.state.lock().revision.next();
        for (rows, row) in &dedup_outcome.superseded {
            rows.add(revision, [*row]);
        }
        let batches = batch.into_iter().chain(dedup_outcome.joined);
        self.push(
            batches,
            wal_bytes + dedup_outcome.wal_bytes,
            revision,
            dedup_outcome.superseded_days,
        )
    }

    fn push(
        &self,
        batches: impl Iterator<Item = HeadBatch>,
        wal_bytes: u64,
        revision: DedupRevision,
        superseded_days: BTreeSet<Date>,
    ) -> PushOutcome {
        let mut state = self.state.lock();
        state.revision = revision;
        for day in superseded_days {
            Arc::make_mut(&mut state.last_superseded).insert(day, revision);
        }
        let open = &mut state.open;
        let mut chunk = None;
        for batch in batches {
            let bytes = batch.batch.memory_bytes();
            self.memory_bytes.fetch_add(bytes, Ordering::Relaxed);
            open.rows += batch.batch.rows.len();
            open.bytes += bytes;
            chunk = chunk.or(open.list.push(batch));
        }
        open.wal_bytes += wal_bytes;
        open.first_write.get_or_insert_with(Instant::now);
        let full = open.rows >= self.limits.rows || open.bytes >= self.limits.bytes;
        PushOutcome {
            head: open.number,
            full,
            chunk,
        }
    }

    /// Records the start times of a block that has bypassed the heads, so that duplicates of its spans are detected.
    pub(crate) fn record_stored(&self, starts: &RangeInclusive<u64>) {
        self.insert_lock.lock().add_stored(starts);
        self.arrivals.record_copy();
    }

    /// Runs `work` while no batch is being inserted, so that no row is superseded. This is needed to replace rows with
    /// copies: a row superseded at that moment would become visible again. Writers wait in the meantime.
    pub(crate) fn with_inserts_paused(&self, work: impl FnOnce()) {
        let _insert_guard = self.insert_lock.lock();
        work();
    }

    /// Seals a head that became full, or coalesces the small batches of a chunk that became full. Returns true if it
    /// sealed the head.
    fn seal_or_coalesce(&self, pushed: PushOutcome) -> bool {
        if pushed.full {
            return self.seal_number(pushed.head);
        }
        if let Some((chunk_index, chunk)) = pushed.chunk {
            self.with_inserts_paused(|| {
                if let Some(joined) = coalesce(&chunk) {
                    self.replace_chunk(pushed.head, chunk_index, &chunk, joined);
                }
            });
        }
        false
    }

    /// Replaces a chunk with its coalesced batches, unless the head was sealed in the meantime.
    fn replace_chunk(&self, head: u64, chunk_index: usize, chunk: &[HeadBatch], joined: HeadChunk) {
        let bytes = |chunk: &[HeadBatch]| chunk.iter().map(|head| head.batch.memory_bytes()).sum::<usize>();
        let before = bytes(chunk);
        let after = bytes(&joined);
        let open = &mut self.state.lock().open;
        if open.number == head {
            open.list.replace(chunk_index, joined);
            open.bytes = (open.bytes + after).saturating_sub(before);
            // Both amounts belong to one head: whatever is added here is subtracted again when it is flushed.
            self.memory_bytes.fetch_add(after, Ordering::Relaxed);
            self.memory_bytes.fetch_sub(before, Ordering::Relaxed);
        }
    }

    /// Restores a batch from the WAL after a restart. Must be called in sequence order.
    pub(crate) fn restore(
        &self,
        sequence: u64,
        batch: HeadBatch,
        wal_bytes: u64,
        deduplicate: impl FnOnce(&HeadBatch, &DuplicateCandidates) -> DedupOutcome,
    ) {
        let rows = batch.batch.rows.len();
        self.set_next_sequence(sequence);
        if let Err(full_head) = self.reserve_rows(rows) {
            self.seal_number(full_head);
            // An empty head accepts a batch of any size.
            let _ = self.reserve_rows(rows);
        }
        self.set_next_sequence(sequence + 1);
        let pushed = self.insert(batch, wal_bytes, deduplicate);
        self.seal_or_coalesce(pushed);
    }

    /// Sets the sequence number of the next batch.
    pub(crate) fn set_next_sequence(&self, sequence: u64) {
        self.next_sequence.store(sequence, Ordering::Relaxed);
    }

    fn seal_number(&self, number: u64) -> bool {
        self.seal_if(|open| open.number == number)
    }

    /// Seals the open head if it is older than `age`. Returns true if it did.
    pub(crate) fn seal_if_older(&self, age: Duration) -> bool {
        self.seal_if(|open| open.first_write.is_some_and(|since| since.elapsed() >= age))
    }

    /// Seals the open head. Returns the last sequence number of the sealed heads, if there are any.
    pub(crate) fn seal(&self) -> Option<u64> {
        self.seal_if(|_| true);
        self.state.lock().sealed.back().map(|head| head.last_sequence)
    }

    fn seal_if(&self, should_seal: impl FnOnce(&OpenHead) -> bool) -> bool {
        let _seal_guard = self.seal_lock.write();
        let mut state = self.state.lock();
        if state.open.list.is_empty() || !should_seal(&state.open) {
            return false;
        }
        let next = OpenHead {
            number: state.open.number + 1,
            ..OpenHead::default()
        };
        let OpenHead {
            list,
            rows,
            bytes,
            wal_bytes,
            ..
        } = std::mem::replace(&mut state.open, next);
        let last_sequence = self.next_sequence.load(Ordering::Relaxed) - 1;
        state.sealed.push_back(Arc::new(SealedHead {
            last_sequence,
            list,
            rows,
            bytes,
            wal_bytes,
        }));
        true
    }

    /// Returns the oldest sealed head that has not been flushed.
    pub(crate) fn first_sealed(&self) -> Option<Arc<SealedHead>> {
        self.state.lock().sealed.front().cloned()
    }

    /// Returns the memory usage of all heads.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn head_stats(&self) -> HeadStats {
        let state = self.state.lock();
        let open = HeadStats {
            rows: state.open.rows,
            bytes: state.open.bytes,
            wal_bytes: state.open.wal_bytes,
        };
        state.sealed.iter().fold(open, |sum, head| HeadStats {
            rows: sum.rows + head.rows,
            bytes: sum.bytes + head.bytes,
            wal_bytes: sum.wal_bytes + head.wal_bytes,
        })
    }

    /// Returns the number of days with spans in heads or blocks. A batch counts for the days of its first and last span.
    pub(crate) fn day_count(&self) -> usize {
        let view = self.view();
        let batches = view.heads.iter().flat_map(HeadList::iter);
        let starts = batches
            .filter(|head| !head.batch.rows.is_empty())
            .flat_map(|head| [head.min_start, head.max_start]);
        let mut days: BTreeSet<Date> = view.partitions.keys().copied().collect();
        days.extend(starts.map(|start| UnixNanos(start).day()));
        days.len()
    }

    /// Returns a snapshot of the current heads and blocks.
    pub(crate) fn view(&self) -> StoreView {
        let state = self.state.lock();
        let sealed = state.sealed.iter().map(|head| head.list.clone());
        StoreView {
            heads: sealed.chain([state.open.list.clone()]).collect(),
            partitions: state.partitions.clone(),
            revision: state.revision,
            last_superseded: state.last_superseded.clone(),
            first_start: 0,
            first_days: None,
            variants: None,
        }
    }

    /// Returns the blocks that queries currently see. Only the holder of the commit lock may change them.
    pub(crate) fn partitions(&self) -> Arc<PartitionMap> {
        self.state.lock().partitions.clone()
    }

    /// Atomically replaces the blocks that queries see and, if `flushed` is set, removes the oldest sealed head.
    pub(crate) fn install(&self, partitions: PartitionMap, flushed: Option<&SealedHead>) {
        let partitions = Arc::new(partitions);
        let mut state = self.state.lock();
        let before = std::mem::replace(&mut state.partitions, partitions);
        let head = flushed.and_then(|_| state.sealed.pop_front());
        drop(state);
        // Dropped outside the lock, because it may be large.
        drop(before);
        if let Some(head) = head {
            self.memory_bytes.fetch_sub(head.bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use vtstorage_format::batch::SpanBatch;

    const LIMITS: HeadLimits = HeadLimits {
        rows: 10,
        bytes: usize::MAX,
    };

    fn batch(rows: usize) -> HeadBatch {
        HeadBatch::new(SpanBatch {
            rows: vec![row(); rows],
            ..SpanBatch::default()
        })
    }

    fn row() -> vtstorage_format::batch::SpanRow {
        use common_model::ids::{SpanId, TraceId};
        use vtstorage_format::batch::ArenaSlice;
        vtstorage_format::batch::SpanRow {
            trace_id: TraceId([1; 16]),
            hash: 1,
            span_id: SpanId([1; 8]),
            parent: SpanId([0; 8]),
            start: 1,
            end: 2,
            kind: 0,
            status: 0,
            name: ArenaSlice::default(),
            resource: 0,
            scope: 0,
            cells_end: 0,
            events_end: 0,
            links_end: 0,
        }
    }

    fn no_dedup(_: &HeadBatch, _: &DuplicateCandidates) -> DedupOutcome {
        DedupOutcome::default()
    }

    fn append(heads: &HeadManager, rows: usize) -> bool {
        heads
            .append(batch(rows), 7, |_| Ok::<_, ()>(()), no_dedup)
            .unwrap()
            .sealed
    }

    fn rows(view: &StoreView) -> usize {
        view.batches().map(|b| b.batch.rows.len()).sum()
    }

    #[test]
    fn a_head_is_sealed_before_it_exceeds_its_row_limit() {
        let heads = HeadManager::new(1, LIMITS, 100, BTreeMap::new());
        assert!(!append(&heads, 4) && !append(&heads, 5));
        assert!(append(&heads, 2), "11 rows do not fit");
        assert_eq!(
            heads
                .first_sealed()
                .map(|head| (head.last_sequence, head.rows, head.wal_bytes)),
            Some((2, 9, 14))
        );
        assert!(append(&heads, 8), "10 rows fill the head");
        assert!(append(&heads, 25), "a large batch gets its own head");
        assert_eq!(rows(&heads.view()), 44);
        assert_eq!(heads.head_stats().rows, 44);
        let first = heads.first_sealed().unwrap();
        heads.install(BTreeMap::new(), Some(&first));
        assert_eq!(rows(&heads.view()), 35);
        assert_eq!(
            heads.first_sealed().map(|head| (head.last_sequence, head.rows)),
            Some((4, 10))
        );
    }

    #[test]
    fn a_batch_is_not_visible_if_its_wal_write_fails() {
        let heads = HeadManager::new(1, LIMITS, 100, BTreeMap::new());
        assert_eq!(heads.append(batch(9), 1, Err, no_dedup), Err(1));
        assert_eq!(rows(&heads.view()), 0);
        assert!(!append(&heads, 9), "the failed batch must release its rows");
        assert_eq!(heads.seal(), Some(2));
        assert!(!heads.seal_if_older(Duration::ZERO), "there is nothing to seal");
        assert_eq!(heads.seal(), Some(2));
    }

    #[test]
    fn the_memory_limit_seals_a_head() {
        let heads = HeadManager::new(1, HeadLimits { rows: 1_000, bytes: 1 }, 100, BTreeMap::new());
        assert!(append(&heads, 1) && append(&heads, 1));
        assert!(heads.memory_bytes() > 0);
        for _ in 0..2 {
            let head = heads.first_sealed().unwrap();
            heads.install(BTreeMap::new(), Some(&head));
        }
        assert_eq!(heads.memory_bytes(), 0);
        assert_eq!(heads.view().batches().count(), 0);
    }

    #[test]
    fn restored_batches_fill_heads_like_new_ones() {
        let heads = HeadManager::new(1, LIMITS, 100, BTreeMap::new());
        for (sequence, size) in [(5, 6), (7, 6), (8, 4), (9, 1)] {
            heads.restore(sequence, batch(size), 1, no_dedup);
        }
        let mut sealed = Vec::new();
        heads.seal();
        while let Some(head) = heads.first_sealed() {
            sealed.push((head.last_sequence, head.rows));
            heads.install(BTreeMap::new(), Some(&head));
        }
        assert_eq!(sealed, [(6, 6), (8, 10), (9, 1)]);
    }

    #[test]
    fn sealed_heads_contain_all_earlier_sequences_under_concurrent_appends() {
        let heads = HeadManager::new(1, LIMITS, 100, BTreeMap::new());
        let logged = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..500 {
                        let log = |sequence| {
                            logged.lock().push(sequence);
                            Ok::<_, ()>(())
                        };
                        heads.append(batch(3), 1, log, no_dedup).unwrap();
                    }
                });
            }
        });
        heads.seal();
        let mut before = 0;
        while let Some(head) = heads.first_sealed() {
            let batches = head.list.iter().count() as u64;
            assert!(head.rows <= LIMITS.rows);
            assert_eq!(
                head.last_sequence - before,
                batches,
                "a sealed head has no sequence gaps"
            );
            before = head.last_sequence;
            heads.install(BTreeMap::new(), Some(&head));
        }
        assert_eq!(before, 2_000);
        assert_eq!(logged.lock().len(), 2_000);
    }
}
