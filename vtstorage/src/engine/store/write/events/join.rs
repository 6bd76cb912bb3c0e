//! Adds events that wait to their spans, as far as these are stored.

use crate::engine::error::StorageError;
use crate::engine::store::control::waiting_events::Carrier;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::heads::Settled;
use crate::engine::store::memory::recent::{SpanKey, Starts};
use crate::engine::store::memory::view::HeadBatch;
use crate::engine::store::repeats::{Found, Search};
use common::erasure::Doors;
use common::ids::{Epoch, SpanId, TenantId, TraceId};
use common::otlp::encode::protobuf;
use common::span::carried::add_events;
use common::span::{Event, Span, SpanKind};
use common::value::Attribute;
use std::collections::{BTreeMap, BTreeSet};

/// So many carriers are joined together, and so many of their bytes: they and their spans are in memory meanwhile.
const AT_A_TIME: (usize, u64) = (1_024, 8 << 20);

/// Events beyond so many bytes are not added to a span. Else requests could make one grow without end.
const MAX_EVENT_BYTES: usize = 64 << 20;

type Ids = (TraceId, SpanId);

/// What became of spans whose events were to be added.
#[derive(Default)]
struct Outcome {
    joined: BTreeSet<Ids>,
    too_large: BTreeSet<Ids>,
}

impl StoreInner {
    /// Events stay where this fails: what has come is stored, and its sender must not be told otherwise.
    pub(super) fn join_events(&self, mut carriers: Vec<Carrier>, doors: &Doors) {
        carriers.sort_by_key(|carrier| (carrier.tenant, carrier.trace, carrier.span, carrier.number));
        for mut rest in carriers.chunk_by(|a, b| a.tenant == b.tenant) {
            while let Some(first) = rest.first() {
                let (some, others) = rest.split_at(how_many(rest));
                if let Err(error) = self.join_some(first.tenant, some, doors) {
                    tracing::warn!(%error, "cannot add gen_ai.* events to their spans; the next start tries again");
                    return;
                }
                rest = others;
            }
        }
    }

    fn join_some(&self, tenant: TenantId, carriers: &[Carrier], doors: &Doors) -> Result<(), StorageError> {
        let mut outcome = Outcome::default();
        let mut events: BTreeMap<Ids, Vec<Vec<Event>>> = BTreeMap::new();
        // Most events come before their span. That is found out while batches go on entering.
        let places = self.places_of(tenant, carriers)?;
        let is_stored = |carrier: &&Carrier| places.values().any(|spans| spans.contains_key(&carrier.key()));
        for listed in carriers.iter().filter(is_stored) {
            let arrivals = events.entry((listed.trace, listed.span)).or_default();
            arrivals.extend(self.read_carrier(listed)?.map(|carrier| carrier.events));
        }
        // A span that is being moved lies under two epochs, and either may be the one that stays.
        for (epoch, starts) in &places {
            let appended = self.heads.amend(|| {
                let traces = events.keys().map(|(trace, _)| *trace);
                let found = self.stored_spans(tenant, Some(*epoch), starts, traces)?;
                let (spans, settled) = with_events(found, &events, &mut outcome);
                self.log_amended((tenant, *epoch), &spans, settled, doors)
            })?;
            if appended.sealed {
                self.flushes.signal.raise();
            }
        }
        let of = |spans: &BTreeSet<Ids>| -> Vec<Carrier> {
            let own = carriers.iter().filter(|of| spans.contains(&(of.trace, of.span)));
            own.copied().collect()
        };
        let counters = &self.counters;
        counters.joined_events.add(self.forget_events(&of(&outcome.joined))?);
        counters
            .dropped_events
            .add(self.forget_events(&of(&outcome.too_large))?);
        Ok(())
    }

    /// Under which epochs the spans of carriers are stored, and when they start.
    fn places_of(
        &self,
        tenant: TenantId,
        carriers: &[Carrier],
    ) -> Result<BTreeMap<Epoch, BTreeMap<SpanKey, Starts>>, StorageError> {
        let around = carriers.iter().map(|of| (of.key(), Starts::around(of.time))).collect();
        let found = self.stored_spans(tenant, None, &around, carriers.iter().map(|of| of.trace))?;
        let mut places: BTreeMap<Epoch, BTreeMap<SpanKey, Starts>> = BTreeMap::new();
        for (span, epoch) in found.records.iter().zip(found.epochs) {
            let starts = places.entry(epoch).or_default();
            let key = (span.trace_id.hash(), span.span_id);
            starts.entry(key).or_default().insert(span.start.0);
        }
        Ok(places)
    }

    fn stored_spans(
        &self,
        tenant: TenantId,
        epoch: Option<Epoch>,
        starts: &BTreeMap<SpanKey, Starts>,
        traces: impl Iterator<Item = TraceId>,
    ) -> Result<Found, StorageError> {
        let (view, wanted) = (self.heads.view(), Vec::from_iter(starts));
        Search::new(self, &view, tenant, epoch, &wanted).stored(traces)
    }

    /// Logs the spans that stand for the rows which `settled` supersedes.
    fn log_amended(
        &self,
        (tenant, epoch): (TenantId, Epoch),
        spans: &[Span],
        mut settled: Settled,
        doors: &Doors,
    ) -> Result<Settled, StorageError> {
        if !spans.is_empty() {
            let mut joined = HeadBatch::new(self.decode(tenant, epoch, protobuf(spans))?);
            settled.wal_bytes = self.put_joined(&mut joined, doors, (self.environment.now)())?;
            settled.joined.push(joined);
        }
        Ok(settled)
    }
}

/// How many of the first carriers are joined together: at least one.
fn how_many(carriers: &[Carrier]) -> usize {
    let ((most, most_bytes), mut bytes) = (AT_A_TIME, 0);
    let fits = |carrier: &&Carrier| {
        let has_room = bytes < most_bytes;
        bytes += carrier.bytes;
        has_room
    };
    carriers.iter().take(most).take_while(fits).count()
}

/// The spans that get events, with them, and the rows that they supersede.
fn with_events(found: Found, events: &BTreeMap<Ids, Vec<Vec<Event>>>, outcome: &mut Outcome) -> (Vec<Span>, Settled) {
    let ids = |span: &Span| (span.trace_id, span.span_id);
    let mut records: Vec<_> = found.records.into_iter().zip(found.rows).collect();
    // Where a client's and a server's span share an id, it is the client that has called a model.
    records.sort_by_key(|(span, _)| (ids(span), span.kind != SpanKind::CLIENT, span.start));
    records.dedup_by_key(|(span, _)| ids(span));
    let (mut spans, mut settled) = (Vec::new(), Settled::default());
    for (mut span, row) in records {
        let Some(arrivals) = events.get(&ids(&span)) else {
            continue;
        };
        let has_more = add_events(&mut span, arrivals.iter().cloned());
        if has_more && span.events.iter().map(memory_bytes).sum::<usize>() > MAX_EVENT_BYTES {
            outcome.too_large.insert(ids(&span));
            continue;
        }
        outcome.joined.insert(ids(&span));
        if has_more {
            spans.push(span);
            settled.superseded.push(row);
        }
    }
    (spans, settled)
}

fn memory_bytes(event: &Event) -> usize {
    size_of::<Event>() + event.name.len() + event.attributes.iter().map(Attribute::memory_bytes).sum::<usize>()
}
