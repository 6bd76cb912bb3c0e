//! Adds pending events to those of their spans that are already stored.

use crate::store::control::pending_events::PendingEventEntry;
use crate::store::dedup::{FoundRecords, RecordLookup};
use crate::store::memory::heads::DedupOutcome;
use crate::store::memory::recent::{CandidateStarts, SpanKey};
use crate::store::memory::view::HeadBatch;
use crate::store::write::EventJoiner;
use common_model::erasure::TombstoneSet;
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::detached_events::add_events;
use common_model::span::{Span, SpanEvent, SpanKind};
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;

/// Maximum number of pending entries joined at a time, and their maximum total size in bytes. The entries and their
/// spans are held in memory during the join.
const JOIN_BATCH_LIMITS: (usize, u64) = (1_024, 8 << 20);

pub(super) type TraceAndSpanId = (TraceId, SpanId);

impl EventJoiner {
    /// Joins pending events with their spans. On failure the events stay pending and no error is returned: the request
    /// is already stored, so its sender must not see a failure.
    pub(super) fn join_events(&self, mut entries: Vec<PendingEventEntry>, tombstones: &TombstoneSet) {
        entries.sort_by_key(|entry| (entry.tenant, entry.trace, entry.span, entry.number));
        for mut rest in entries.chunk_by(|a, b| a.tenant == b.tenant) {
            while let Some(first) = rest.first() {
                let (chunk, others) = rest.split_at(next_batch_len(rest));
                if let Err(error) = self.join_event_batch(first.tenant, chunk, tombstones) {
                    tracing::warn!(%error, "cannot add gen_ai.* events to their spans; the next start tries again");
                    return;
                }
                rest = others;
            }
        }
    }

    fn join_event_batch(
        &self,
        tenant: TenantId,
        entries: &[PendingEventEntry],
        tombstones: &TombstoneSet,
    ) -> Result<(), StorageError> {
        // The newest epoch under which each span was found.
        let mut joined: BTreeMap<TraceAndSpanId, Epoch> = BTreeMap::new();
        let mut events: BTreeMap<TraceAndSpanId, Vec<Vec<SpanEvent>>> = BTreeMap::new();
        // Most events arrive before their span. Check for that first, without blocking appends.
        let locations = self.locate_spans(tenant, entries)?;
        let is_stored = |entry: &&PendingEventEntry| locations.values().any(|spans| spans.contains_key(&entry.key()));
        for entry in entries.iter().filter(is_stored) {
            let arrivals = events.entry((entry.trace, entry.span)).or_default();
            arrivals.extend(self.read_pending_events(entry)?.map(|detached| detached.events));
        }
        // A span that is being moved is stored under two epochs, and either may be the one that remains.
        for (epoch, starts) in &locations {
            let appended = self.heads.apply_dedup(|| {
                let traces = events.keys().map(|(trace, _)| *trace);
                let found = self.stored_spans(tenant, Some(*epoch), starts, traces)?;
                for ids in found
                    .records
                    .iter()
                    .map(span_ids)
                    .filter(|ids| events.contains_key(ids))
                {
                    let newest = joined.entry(ids).or_default();
                    *newest = epoch.placement_epoch().max(*newest);
                }
                let (spans, dedup_outcome) = attach_events(found, &events);
                self.log_amended((tenant, *epoch), &spans, dedup_outcome, tombstones)
            })?;
            if appended.sealed {
                self.flushes.signal.raise();
            }
        }
        // A span that was written under a later epoch than its events may have replicas that lack them. Such events
        // stay until they are forwarded.
        let is_done = |entry: &&PendingEventEntry| {
            let span_epoch = joined.get(&(entry.trace, entry.span));
            span_epoch.is_some_and(|span_epoch| *span_epoch <= entry.epoch)
        };
        let done: Vec<_> = entries.iter().filter(is_done).copied().collect();
        self.context
            .counters
            .joined_events
            .add(self.remove_pending_events(&done)?);
        Ok(())
    }

    /// Returns the epochs under which the spans of `entries` are stored, with their start times.
    fn locate_spans(
        &self,
        tenant: TenantId,
        entries: &[PendingEventEntry],
    ) -> Result<BTreeMap<Epoch, BTreeMap<SpanKey, CandidateStarts>>, StorageError> {
        let start_windows = entries
            .iter()
            .map(|entry| (entry.key(), CandidateStarts::around(entry.time)))
            .collect();
        let found = self.stored_spans(tenant, None, &start_windows, entries.iter().map(|entry| entry.trace))?;
        let mut locations: BTreeMap<Epoch, BTreeMap<SpanKey, CandidateStarts>> = BTreeMap::new();
        for (span, epoch) in found.records.iter().zip(found.epochs) {
            let starts = locations.entry(epoch).or_default();
            let key = (span.trace_id.hash(), span.span_id);
            starts.entry(key).or_default().insert(span.start.0);
        }
        Ok(locations)
    }

    pub(super) fn stored_spans(
        &self,
        tenant: TenantId,
        epoch: Option<Epoch>,
        starts: &BTreeMap<SpanKey, CandidateStarts>,
        traces: impl Iterator<Item = TraceId>,
    ) -> Result<FoundRecords, StorageError> {
        let view = self.heads.view();
        let wanted = Vec::from_iter(starts);
        RecordLookup::new(&self.blocks, &view, tenant, epoch, &wanted).find_stored(traces)
    }

    /// Logs the spans that replace the rows superseded by `dedup_outcome`.
    fn log_amended(
        &self,
        (tenant, epoch): (TenantId, Epoch),
        spans: &[Span],
        mut dedup_outcome: DedupOutcome,
        tombstones: &TombstoneSet,
    ) -> Result<DedupOutcome, StorageError> {
        if !spans.is_empty() {
            let mut joined = HeadBatch::new(self.codec.decode(tenant, epoch, protobuf(spans))?);
            dedup_outcome.wal_bytes =
                self.deduplicator
                    .log_merged_spans(&mut joined, tombstones, self.context.now())?;
            dedup_outcome.joined.push(joined);
        }
        Ok(dedup_outcome)
    }
}

/// Returns how many leading entries to join in one batch: at least one.
fn next_batch_len(entries: &[PendingEventEntry]) -> usize {
    let (max_entries, max_bytes) = JOIN_BATCH_LIMITS;
    let mut bytes = 0;
    let fits = |entry: &&PendingEventEntry| {
        let is_below_limit = bytes < max_bytes;
        bytes += entry.bytes;
        is_below_limit
    };
    entries.iter().take(max_entries).take_while(fits).count()
}

/// Adds the events to their spans. Returns the spans that changed and the rows that they supersede.
fn attach_events(
    found: FoundRecords,
    events: &BTreeMap<TraceAndSpanId, Vec<Vec<SpanEvent>>>,
) -> (Vec<Span>, DedupOutcome) {
    let mut records: Vec<_> = found.records.into_iter().zip(found.rows).collect();
    // If a client span and a server span share an id, the events belong to the client span, which called the model.
    records.sort_by_key(|(span, _)| (span_ids(span), span.kind != SpanKind::CLIENT, span.start));
    records.dedup_by_key(|(span, _)| span_ids(span));
    let mut spans = Vec::new();
    let mut dedup_outcome = DedupOutcome::default();
    for (mut span, row) in records {
        let Some(arrivals) = events.get(&span_ids(&span)) else {
            continue;
        };
        if add_events(&mut span, arrivals.iter().cloned()) {
            dedup_outcome.supersede(row, span.start.day());
            spans.push(span);
        }
    }
    (spans, dedup_outcome)
}

pub(super) fn span_ids(span: &Span) -> TraceAndSpanId {
    (span.trace_id, span.span_id)
}
