//! The engine of a simulated node. It keeps spans and hints in memory, on a simulated disk that loses unsynced data in
//! a crash.

mod erasure;
mod foreign;
mod repair;

use super::clients::TENANT;
use super::rng::SimRng;
use super::space::{SPAN_BYTES, SimSpace};
use super::spans::encode_spans;
use bytes::Bytes;
use common_cluster::{
    ClusterState, DiskCapacity, ErasureId, Extent, HintCount, NodeId, NodeResponsePart, NodeResponseStream, Placement,
    PullItem, PullItemStream, PullScope, ReplicaWrite, RequestPart, Slot, SlotDigest, SlotSet, TransferStep,
};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, SpanId, TraceId};
use common_model::otlp::decode;
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{QueryPlan, QueryShape};
use futures::StreamExt as _;
use futures::stream;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::sleep;
use vtstorage::hints::HintQueue;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::ExportStream;
use vtstorage_engine::replicas::ReplicaStore;
use vtstorage_engine::store::{
    CorruptPart, DiscardCursor, DiscardProgress, DiscardStep, ForeignRowSearch, Hint, WriteExemptions,
};
use vtstorage_raft::LocalStore;

/// The day of all spans, and the current day of a correct clock.
pub const TODAY: Date = Date(20_000);
/// How far in the future a span may start, in days.
const MAX_FUTURE_DAYS: u32 = 2;
/// Number of spans in a step of a transfer. It is small, so that faults occur between steps.
const STEP_SPANS: usize = 8;

/// A span with its epoch and slot.
#[derive(Clone)]
struct StoredSpan {
    epoch: Epoch,
    slot: Slot,
    span: Span,
}

impl StoredSpan {
    fn is_in(&self, extent: &Extent) -> bool {
        let mut ranges = extent.ranges.iter();
        ranges.any(|range| {
            range.epochs.0 <= self.epoch && self.epoch <= range.epochs.1 && range.slots.contains(self.slot)
        })
    }

    fn is_in_step(&self, extent: &Extent, starts: TimeRange) -> bool {
        self.is_in(extent) && starts.contains(self.span.start)
    }
}

#[derive(Clone)]
enum DiskChange {
    StoreSpans(RequestId, Slot, Epoch, Vec<StoredSpan>),
    AddHint(NodeId, u64, ReplicaWrite),
    RemoveHints(NodeId, Vec<u64>),
    Discard(Extent, TimeRange),
    /// Keeps the row with the earliest epoch of each of these spans in each history entry.
    Deduplicate(BTreeSet<SpanId>, Placement),
    Erase(ErasureId, Vec<TraceId>),
    ForgetRequests,
    MarkRepaired,
}

#[derive(Clone, Default)]
struct DiskContents {
    spans: Vec<StoredSpan>,
    /// All spans that were ever stored. Only these can have duplicates.
    span_ids: BTreeSet<SpanId>,
    corrupt: Option<CorruptPart>,
    /// The erasure requests that were applied, and their traces.
    erasures: BTreeSet<ErasureId>,
    tombstones: BTreeSet<TraceId>,
    /// The stored requests, for deduplication.
    seen: BTreeSet<(RequestId, Slot, Epoch)>,
    hints: BTreeMap<NodeId, BTreeMap<u64, ReplicaWrite>>,
    /// The sync marker. It increases with each change and each restart.
    sync_marker: u64,
}

/// A snapshot of the disk.
#[derive(Clone)]
pub struct DiskImage(DiskContents);

impl DiskContents {
    /// True if this slot of the request is already stored for the owners that the slot has in `epoch`.
    fn has_seen(&self, request: RequestId, slot: Slot, epoch: Epoch, placement: &Placement) -> bool {
        let stored = self
            .seen
            .range((request, slot, Epoch(0))..=(request, slot, Epoch(u32::MAX)));
        let begin = placement.entry_start(slot, epoch);
        stored
            .into_iter()
            .any(|(.., stored)| *stored == epoch || placement.entry_start(slot, *stored) == begin)
    }

    fn apply(&mut self, change: DiskChange) {
        self.sync_marker += 1;
        match change {
            DiskChange::StoreSpans(request, slot, epoch, mut spans) => {
                spans.retain(|stored| !self.tombstones.contains(&stored.span.trace_id));
                self.seen.insert((request, slot, epoch));
                self.span_ids.extend(spans.iter().map(|stored| stored.span.span_id));
                self.spans.extend(spans);
            }
            DiskChange::Deduplicate(ids, placement) => {
                self.spans.sort_by_key(|stored| stored.epoch);
                let mut kept = BTreeSet::new();
                self.spans.retain(|stored| {
                    let id = stored.span.span_id;
                    !ids.contains(&id) || kept.insert((id, placement.entry_start(stored.slot, stored.epoch)))
                });
            }
            DiskChange::Erase(id, traces) => {
                self.spans.retain(|stored| !traces.contains(&stored.span.trace_id));
                self.erasures.insert(id);
                self.tombstones.extend(traces);
            }
            DiskChange::ForgetRequests => self.seen.clear(),
            DiskChange::MarkRepaired => self.corrupt = None,
            DiskChange::AddHint(target, number, write) => {
                self.hints.entry(target).or_default().insert(number, write);
            }
            DiskChange::RemoveHints(target, numbers) => {
                let hints = self.hints.entry(target).or_default();
                for number in numbers {
                    hints.remove(&number);
                }
            }
            DiskChange::Discard(extent, starts) => self.spans.retain(|stored| !stored.is_in_step(&extent, starts)),
        }
    }
}

struct SimDisk {
    space: SimSpace,
    durable: DiskContents,
    /// The contents including unsynced changes.
    live: DiskContents,
    /// Unsynced changes, in order.
    journal: Vec<DiskChange>,
    /// Number of changes before the journal, which are durable or were lost.
    journal_offset: usize,
    /// Number of hints that are currently being written, by target node.
    hints_in_flight: BTreeMap<NodeId, u64>,
    last_hint_number: u64,
    /// The current day by this node's clock.
    today: Date,
    /// From the newest cluster state that was applied, with its version.
    placement: (u64, Placement),
    /// The slots that garbage collection has last counted as foreign.
    foreign: Extent,
    loss_generation: u64,
    has_crashed: bool,
    rejected_writes: u64,
    rng: SimRng,
}

/// A simulated store, which survives the crashes of its node. Clones share the same disk.
#[derive(Clone)]
pub struct SimStore {
    disk: Arc<Mutex<SimDisk>>,
    /// Serializes writes, so that no write is treated as already stored before it is durable.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    stored: watch::Sender<u64>,
}

impl SimStore {
    pub fn new(rng: SimRng, space: SimSpace) -> Self {
        let disk = SimDisk {
            space,
            durable: DiskContents::default(),
            live: DiskContents::default(),
            journal: Vec::new(),
            journal_offset: 0,
            hints_in_flight: BTreeMap::new(),
            last_hint_number: 0,
            today: TODAY,
            placement: Default::default(),
            foreign: Extent::default(),
            loss_generation: 0,
            has_crashed: false,
            rejected_writes: 0,
            rng,
        };
        Self {
            disk: Arc::new(Mutex::new(disk)),
            write_lock: Arc::default(),
            stored: watch::Sender::new(0),
        }
    }

    /// Simulates a power loss.
    pub fn crash(&self) {
        let mut disk = self.disk.lock();
        disk.journal_offset += disk.journal.len();
        disk.journal.clear();
        disk.hints_in_flight.clear();
        disk.has_crashed = true;
        disk.placement = Default::default();
        disk.foreign = Extent::default();
        disk.durable.sync_marker += 1;
        disk.live = disk.durable.clone();
    }

    /// Returns a snapshot of the durable contents.
    pub fn image(&self) -> DiskImage {
        DiskImage(self.disk.lock().durable.clone())
    }

    /// Rolls the disk back to a snapshot. The node must not be running.
    pub fn roll_back(&self, image: DiskImage) {
        self.disk.lock().durable = image.0;
        self.crash();
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&self) {
        self.crash();
        let mut disk = self.disk.lock();
        disk.durable = DiskContents::default();
        disk.live = DiskContents::default();
    }

    /// Offsets the clock by this many days.
    pub fn set_clock_skew(&self, days: i64) {
        let today = i64::from(TODAY.0).saturating_add(days);
        self.disk.lock().today = u32::try_from(today).map_or(Date::MIN, Date);
    }

    /// Drops the spans of all days before `day`, as the engine does.
    pub fn drop_days_before(&self, day: Date) {
        if day > TODAY {
            let mut disk = self.disk.lock();
            disk.live.spans.clear();
            disk.durable.spans.clear();
        }
    }

    /// Returns the sorted ids of all durable spans of a slot, in any epoch.
    pub fn durable(&self, slot: Slot) -> Vec<(TraceId, SpanId)> {
        let disk = self.disk.lock();
        let in_slot = disk.durable.spans.iter().filter(|stored| stored.slot == slot);
        let mut spans: Vec<_> = in_slot
            .map(|stored| (stored.span.trace_id, stored.span.span_id))
            .collect();
        spans.sort();
        spans
    }

    /// Encodes a few spans per message.
    fn transfer_messages(&self, extent: &Extent, starts: TimeRange) -> Vec<ReplicaWrite> {
        let disk = self.disk.lock();
        let mut by_epoch: BTreeMap<Epoch, Vec<&StoredSpan>> = BTreeMap::new();
        for stored in disk
            .live
            .spans
            .iter()
            .filter(|stored| stored.is_in_step(extent, starts))
        {
            by_epoch.entry(stored.epoch).or_default().push(stored);
        }
        let messages = by_epoch
            .iter()
            .flat_map(|(epoch, stored)| stored.chunks(3).map(|stored| transfer_message(*epoch, stored)));
        messages.collect()
    }

    /// Lets other programs take the free space, or return it.
    pub fn set_filled(&self, is_filled: bool) {
        let disk = &mut *self.disk.lock();
        if is_filled {
            disk.space.fill(disk.live.spans.len());
        } else {
            disk.space.delete_unrelated_files();
        }
    }

    fn with_space<T>(&self, read: impl FnOnce(SimSpace, usize) -> T) -> T {
        let disk = self.disk.lock();
        read(disk.space, disk.live.spans.len())
    }

    pub fn span_count(&self) -> u64 {
        self.disk.lock().live.spans.len() as u64
    }

    pub fn resize(&self, space: SimSpace) {
        self.disk.lock().space = space;
    }

    /// Returns the number of writes and hints that were rejected for lack of space.
    pub fn rejected_writes(&self) -> u64 {
        self.disk.lock().rejected_writes
    }

    fn admit(&self) -> Result<(), WriteError> {
        self.with_space(SimSpace::admit)
            .inspect_err(|_| self.disk.lock().rejected_writes += 1)
    }

    async fn store_spans(&self, write: ReplicaWrite, slots: u16, placement: &Placement) -> Result<(), WriteError> {
        let changes = split_by_slot(&write, slots)?;
        let _guard = self.write_lock.lock().await;
        for change in changes {
            if let DiskChange::StoreSpans(request, slot, epoch, _) = &change
                && self.disk.lock().live.has_seen(*request, *slot, *epoch, placement)
            {
                continue;
            }
            self.store_deduplicated(change);
        }
        self.sync().await;
        Ok(())
    }

    /// Stores spans, and joins them with their other rows in the same history entry, as the engine does.
    fn store_deduplicated(&self, change: DiskChange) {
        let disk = self.disk.lock();
        let mut repeated = BTreeSet::new();
        if let DiskChange::StoreSpans(.., spans) = &change {
            repeated.extend(spans.iter().map(|stored| stored.span.span_id));
            repeated.retain(|id| disk.live.span_ids.contains(id));
        }
        let deduplicate = (!repeated.is_empty()).then(|| DiskChange::Deduplicate(repeated, disk.placement.1.clone()));
        drop(disk);
        self.apply_changes([change].into_iter().chain(deduplicate));
    }

    fn apply_changes(&self, changes: impl IntoIterator<Item = DiskChange>) {
        let mut disk = self.disk.lock();
        for change in changes {
            disk.live.apply(change.clone());
            disk.journal.push(change);
        }
    }

    /// Makes all earlier changes durable.
    async fn sync(&self) {
        let (sync_end, latency) = {
            let mut disk = self.disk.lock();
            let long = disk.rng.below(20) == 0;
            (
                disk.journal_offset + disk.journal.len(),
                disk.rng.millis(1, if long { 300 } else { 8 }),
            )
        };
        sleep(latency).await;
        let mut disk = self.disk.lock();
        let done = sync_end.saturating_sub(disk.journal_offset);
        let changes: Vec<DiskChange> = disk.journal.drain(..done).collect();
        disk.journal_offset += done;
        for change in changes {
            disk.durable.apply(change);
        }
    }
}

/// Splits a write into one change per request part and slot.
fn split_by_slot(write: &ReplicaWrite, slots: u16) -> Result<Vec<DiskChange>, WriteError> {
    let invalid = |reason: &str| WriteError::Invalid(reason.to_owned());
    let plain = if write.compressed {
        zstd::stream::decode_all(&write.payload[..]).map_err(|_| invalid("not zstd"))?
    } else {
        write.payload.to_vec()
    };
    let mut rest = &plain[..];
    let mut changes = Vec::new();
    for part in &write.parts {
        let (bytes, tail) = rest
            .split_at_checked(part.bytes as usize)
            .ok_or_else(|| invalid("too short"))?;
        rest = tail;
        let mut by_slot: BTreeMap<Slot, Vec<StoredSpan>> = BTreeMap::new();
        for span in decode::spans(bytes).map_err(|error| invalid(&error.to_string()))? {
            let slot = Slot::for_trace(span.trace_id, slots);
            if !part.slots.contains(slot) {
                return Err(invalid("a span of another slot"));
            }
            let epoch = write.epoch;
            by_slot.entry(slot).or_default().push(StoredSpan { epoch, slot, span });
        }
        changes.extend(
            by_slot
                .into_iter()
                .map(|(slot, spans)| DiskChange::StoreSpans(part.id, slot, write.epoch, spans)),
        );
    }
    Ok(changes)
}

/// Encodes spans of one epoch as a transfer message.
fn transfer_message(epoch: Epoch, stored: &[&StoredSpan]) -> ReplicaWrite {
    let otlp = encode_spans(stored.iter().map(|stored| &stored.span));
    let slots: SlotSet = stored.iter().map(|stored| stored.slot).collect();
    let length = otlp.len() as u32;
    ReplicaWrite {
        tenant: TENANT,
        epoch,
        parts: vec![RequestPart {
            id: RequestId::default(),
            slots,
            bytes: length,
        }],
        length,
        payload: otlp,
        compressed: false,
    }
}

#[boxed_async]
impl ReplicaStore for SimStore {
    fn used_percent(&self) -> u64 {
        self.with_space(SimSpace::used_percent)
    }

    fn max_parallel_steps(&self) -> usize {
        2
    }

    async fn count_foreign_rows(&self, search: ForeignRowSearch) -> Result<Option<DiscardCursor>, StorageError> {
        self.record_foreign_slots(&search);
        let extent = self.worth_rewriting(search.extent, search.min_garbage_percent);
        Ok((!extent.is_empty()).then(DiscardCursor::default))
    }

    fn foreign_spans(&self) -> u64 {
        self.counted_foreign_spans() as u64
    }

    async fn discard_step(&self, step: DiscardStep) -> Result<DiscardProgress, StorageError> {
        let extent = self.worth_rewriting(step.extent, step.min_garbage_percent);
        let _guard = self.write_lock.lock().await;
        let before = self.disk.lock().live.spans.len();
        self.apply_changes([DiskChange::Discard(extent, TimeRange::ALL)]);
        let left = self.disk.lock().live.spans.len();
        SimStore::sync(self).await;
        Ok(DiscardProgress {
            dropped_spans: (before - left) as u64,
            ..DiscardProgress::default()
        })
    }

    async fn write(&self, write: ReplicaWrite, slots: u16, placement: &Placement) -> Result<(), WriteError> {
        self.admit()?;
        self.store_spans(write, slots, placement).await
    }

    async fn write_exempt(
        &self,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
        exemptions: WriteExemptions,
    ) -> Result<(), WriteError> {
        if exemptions.min_free_space {
            self.with_space(SimSpace::admit_urgent)?;
        } else {
            self.admit()?;
        }
        self.store_spans(write, slots, placement).await
    }

    /// Like the blocks of a real transfer, these spans are not compared with stored ones.
    async fn write_transferred(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        self.admit()?;
        self.apply_changes(split_by_slot(&write, slots)?);
        Ok(())
    }

    fn apply_state(&self, state: &ClusterState) {
        let mut disk = self.disk.lock();
        if disk.placement.0 < state.version {
            disk.placement = (state.version, state.placement.clone());
            drop(disk);
            self.apply_erasures(state);
        }
    }

    fn loss_generation(&self) -> u64 {
        self.disk.lock().loss_generation
    }

    async fn transfer_space(&self) -> Result<u64, StorageError> {
        Ok(self.with_space(SimSpace::transfer_space))
    }

    fn query(&self, plan: QueryPlan, extent: Extent, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let in_sync = self.check_readable(&extent, TimeRange::ALL).is_ok();
        let disk = self.disk.lock();
        let in_extent = |stored: &&StoredSpan| matches!(plan.shape, QueryShape::Catalog(_)) || stored.is_in(&extent);
        // Probes use another tenant.
        let of_tenant = if plan.tenant == TENANT {
            &disk.live.spans[..]
        } else {
            &[]
        };
        let spans = of_tenant.iter().filter(in_extent);
        let spans: Vec<Span> = spans.map(|stored| stored.span.clone()).collect();
        let result = common_memory_store::evaluate_plan(&plan, &spans, &context)?;
        Ok(stream::iter([
            Ok(NodeResponsePart::Part(result)),
            Ok(NodeResponsePart::End { in_sync }),
        ])
        .boxed())
    }

    fn export(&self, extent: Extent, _part: PullScope) -> ExportStream {
        stream::iter(self.transfer_messages(&extent, TimeRange::ALL))
            .map(Ok)
            .boxed()
    }

    async fn plan_step(&self, extent: Extent, from: UnixNanos, _: u64) -> Result<TransferStep, StorageError> {
        let remaining = TimeRange::new(from, UnixNanos::MAX);
        self.check_readable(&extent, remaining)?;
        let mut starts: Vec<UnixNanos> = {
            let disk = self.disk.lock();
            let spans = disk
                .live
                .spans
                .iter()
                .filter(|stored| stored.is_in_step(&extent, remaining));
            spans.map(|stored| stored.span.start).collect()
        };
        starts.sort();
        let end = starts.get(STEP_SPANS - 1).copied().unwrap_or(UnixNanos::MAX);
        let digests = self.step_digest(extent, TimeRange::new(from, end)).await?;
        Ok(TransferStep {
            end,
            bytes: digests.values().map(|digest| digest.spans * SPAN_BYTES).sum(),
            digests,
            ..TransferStep::default()
        })
    }

    fn export_step(&self, extent: Extent, starts: TimeRange) -> Result<PullItemStream, StorageError> {
        self.check_readable(&extent, starts)?;
        Ok(stream::iter(self.transfer_messages(&extent, starts))
            .map(PullItem::Write)
            .map(Ok)
            .boxed())
    }

    async fn install_block(&self, _: Bytes, _: Extent, _: TimeRange) -> Result<(), StorageError> {
        Err(StorageError::corrupt("block", "simulated stores send only writes"))
    }

    async fn discard_range(&self, extent: Extent, starts: TimeRange) -> Result<(), StorageError> {
        let _guard = self.write_lock.lock().await;
        self.apply_changes([DiskChange::Discard(extent, starts)]);
        Ok(())
    }

    async fn has_leftovers(&self, extent: Extent) -> Result<bool, StorageError> {
        Ok(self.disk.lock().live.spans.iter().any(|stored| stored.is_in(&extent)))
    }

    async fn step_digest(&self, extent: Extent, starts: TimeRange) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        self.check_readable(&extent, starts)?;
        let disk = self.disk.lock();
        let mut identities: BTreeMap<Slot, BTreeSet<(TraceId, SpanId)>> = BTreeMap::new();
        for stored in disk
            .live
            .spans
            .iter()
            .filter(|stored| stored.is_in_step(&extent, starts))
        {
            let identity = (stored.span.trace_id, stored.span.span_id);
            identities.entry(stored.slot).or_default().insert(identity);
        }
        let digest = |(slot, identities): (Slot, BTreeSet<(TraceId, SpanId)>)| {
            let hash = |(trace, span): &(TraceId, SpanId)| trace.hash() ^ u64::from_be_bytes(span.0).rotate_left(17);
            let sum = identities.iter().fold(0u64, |sum, id| sum.wrapping_add(hash(id)));
            let spans = identities.len() as u64;
            (slot, SlotDigest { spans, sum })
        };
        Ok(identities.into_iter().map(digest).collect())
    }

    async fn sync(&self) -> Result<(), StorageError> {
        SimStore::sync(self).await;
        Ok(())
    }

    fn epochs(&self) -> BTreeSet<Epoch> {
        self.disk.lock().live.spans.iter().map(|stored| stored.epoch).collect()
    }
}

/// Counts a hint as in flight until it is dropped.
struct HintWriteGuard<'a>(&'a SimStore, NodeId);

impl Drop for HintWriteGuard<'_> {
    fn drop(&mut self) {
        let mut disk = self.0.disk.lock();
        if let Some(count) = disk.hints_in_flight.get_mut(&self.1) {
            *count = count.saturating_sub(1);
        }
    }
}

#[boxed_async]
impl HintQueue for SimStore {
    async fn put(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.admit()?;
        let number = {
            let mut disk = self.disk.lock();
            *disk.hints_in_flight.entry(target).or_default() += 1;
            disk.last_hint_number += 1;
            disk.last_hint_number
        };
        let guard = HintWriteGuard(self, target);
        self.apply_changes([DiskChange::AddHint(target, number, write)]);
        self.stored.send_modify(|stored| *stored += 1);
        self.sync().await;
        drop(guard);
        Ok(())
    }

    fn count(&self, target: NodeId) -> HintCount {
        let disk = self.disk.lock();
        let stored = disk.live.hints.get(&target).map_or(0, BTreeMap::len) as u64;
        let in_flight = disk.hints_in_flight.get(&target).copied().unwrap_or(0);
        HintCount {
            hints: stored.max(in_flight),
            bytes: 0,
        }
    }

    fn targets(&self) -> Vec<NodeId> {
        let disk = self.disk.lock();
        let holding = disk.live.hints.iter().filter(|(_, hints)| !hints.is_empty());
        holding.map(|(target, _)| *target).collect()
    }

    fn stored(&self) -> watch::Receiver<u64> {
        self.stored.subscribe()
    }

    async fn oldest(&self, target: NodeId, after: u64, _: u64) -> Result<Vec<Hint>, StorageError> {
        let disk = self.disk.lock();
        let hints = disk.live.hints.get(&target).into_iter().flatten();
        let hints = hints.filter(|(number, _)| **number > after).take(8);
        Ok(hints
            .map(|(number, write)| Hint {
                number: *number,
                write: write.clone(),
            })
            .collect())
    }

    /// The removal becomes durable with the next sync.
    async fn remove(&self, target: NodeId, numbers: Vec<u64>) -> Result<(), StorageError> {
        self.apply_changes([DiskChange::RemoveHints(target, numbers)]);
        Ok(())
    }
}

impl LocalStore for SimStore {
    fn hints_for(&self, node: NodeId) -> u64 {
        self.count(node).hints
    }

    fn healthy(&self) -> bool {
        true
    }

    fn corrupt_parts(&self) -> u32 {
        self.is_corrupt().into()
    }

    fn first_day_that_fits(&self) -> Date {
        if self.with_space(SimSpace::exceeds_limit) {
            TODAY + 1
        } else {
            Date::MIN
        }
    }

    fn last_sync_marker(&self) -> u64 {
        self.disk.lock().durable.sync_marker
    }

    fn is_full(&self) -> bool {
        self.with_space(SimSpace::is_full)
    }

    fn disk_capacity(&self) -> Option<DiskCapacity> {
        let capacity = self.with_space(SimSpace::capacity);
        let reclaimable_bytes = self.foreign_spans() * SPAN_BYTES;
        Some(DiskCapacity {
            data_bytes: capacity.data_bytes - reclaimable_bytes,
            reclaimable_bytes,
            ..capacity
        })
    }

    fn today(&self) -> Date {
        self.disk.lock().today
    }

    fn last_day(&self) -> Date {
        self.today().saturating_add(MAX_FUTURE_DAYS)
    }

    fn newest_day(&self) -> Date {
        match self.disk.lock().live.spans.is_empty() {
            true => Date::MIN,
            false => TODAY,
        }
    }

    fn has_spans_on(&self, day: Date) -> bool {
        day == self.newest_day()
    }
}
