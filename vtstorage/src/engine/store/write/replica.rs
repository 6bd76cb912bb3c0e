//! Taking a node's part of some clients' requests, cut and packed by whoever received them: as a batch, but under a
//! placement epoch, and slot by slot. What comes packed is logged as it came; only where some of it was stored before
//! is it cut and packed anew.

use super::append::Logged;
use super::cut::keep_slots;
use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::log::dedup::{Claim, Ticket};
use crate::engine::store::log::record::{self, WalHeader};
use crate::engine::store::log::slots::Slots;
use crate::engine::store::memory::view::HeadBatch;
use crate::engine::store::setup::config::WalSync;
use common::cluster::{Placement, ReplicaWrite, RequestPart, Slot, SlotSet};
use common::contract::WriteError;
use common::date::Date;
use common::ids::RequestId;
use common::otlp::write::MessageWriter;
use common::span::repeats::Sameness;
use common::time::UnixNanos;
use std::sync::Arc;

/// A decoded message on its way into the log.
struct Taken {
    batch: HeadBatch,
    record: Vec<u8>,
}

impl StoreInner {
    /// The spans of a write that would be stored: not what is erased.
    pub(crate) fn decoded(&self, write: &ReplicaWrite) -> Result<SpanBatch, WriteError> {
        let decode = |otlp: &[u8]| self.decode(write.tenant, write.epoch, otlp);
        let batch = self.unpacked(write, decode)?.map_err(invalid)?;
        Ok(self.sift(&batch, &self.erasures.doors())?.unwrap_or(batch))
    }

    /// Stores what of a message is not stored yet. `slots` is the cluster's number of them.
    pub(crate) async fn write_replica(
        self: &Arc<Self>,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
        sameness: Sameness,
    ) -> Result<(), WriteError> {
        check(&write)?;
        let ticket = loop {
            self.accepting()?;
            match self.dedup.claim_parts(&write.parts, write.epoch, placement) {
                Claim::Seen => {
                    self.counters.repeated_requests.add(write.parts.len() as u64);
                    return Ok(());
                }
                Claim::Busy(mut over) => drop(over.changed().await),
                Claim::Mine(ticket) => break ticket,
            }
        };
        self.wait_for_room().await?;
        // A task of its own: a caller that goes away must not leave stored spans behind whose requests are not known.
        let stored = tokio::spawn(self.clone().store_replica(write, ticket, slots, sameness)).await;
        stored.map_err(|e| WriteError::Storage(e.to_string()))?
    }

    async fn store_replica(
        self: Arc<Self>,
        write: ReplicaWrite,
        ticket: Ticket,
        slots: u16,
        sameness: Sameness,
    ) -> Result<(), WriteError> {
        let permit = self.ingest.clone().acquire_owned().await;
        let permit = permit.map_err(|_| StorageError::Closed)?;
        let inner = self.clone();
        let work = tokio::task::spawn_blocking(move || {
            let logged = inner.log_replica(&write, &ticket, slots, sameness);
            drop(permit);
            (logged, ticket)
        });
        let (logged, ticket) = work.await.map_err(|e| WriteError::Storage(e.to_string()))?;
        let Some(logged) = logged? else { return Ok(()) };
        if self.config.storage_wal_sync == WalSync::Always {
            self.syncer.synced(logged.ticket).await?;
        }
        ticket.accept(logged.bucket);
        Ok(())
    }

    /// Logs what is granted of a message and makes it visible. `None` where that is no span.
    fn log_replica(
        &self,
        write: &ReplicaWrite,
        ticket: &Ticket,
        slots: u16,
        sameness: Sameness,
    ) -> Result<Option<Logged>, WriteError> {
        let taken = self.unpacked(write, |otlp| self.take(write, otlp, ticket, slots))??;
        let now = (self.environment.now)();
        if taken.batch.batch.rows.is_empty() {
            return Ok(None);
        }
        if write.epoch.is_thinned() {
            self.rocks.directory().allow_editions()?;
        }
        self.check_age(&taken.batch, now)?;
        self.activate_epoch_groups()?;
        let tickets = std::slice::from_ref(ticket);
        Ok(self.log_record(taken.batch, &taken.record, now, tickets, sameness)?)
    }

    fn unpacked<T>(&self, write: &ReplicaWrite, read: impl FnOnce(&[u8]) -> T) -> Result<T, WriteError> {
        let length = write.length as usize;
        match write.compressed {
            true => self.unpacker.read(&write.payload, length, read).map_err(invalid),
            false if write.payload.len() == length => Ok(read(&write.payload)),
            false => Err(WriteError::Invalid(
                "the message length differs from its declared length".into(),
            )),
        }
    }

    fn take(&self, write: &ReplicaWrite, otlp: &[u8], ticket: &Ticket, slots: u16) -> Result<Taken, WriteError> {
        let granted = ticket.grants();
        let is_whole = |(part, (_, slots)): (&RequestPart, &(_, Slots))| matches!(slots, Slots::Some(slots) if *slots == part.slots);
        let whole = write.parts.iter().zip(granted).all(is_whole);
        if whole {
            let batch = self.decode_replica(write, otlp, granted, slots)?;
            let record = record::message_record(&self.header(write), &write.payload, write.compressed, write.length);
            return Ok(Taken { batch, record });
        }
        let otlp = cut(write, otlp, granted, slots).map_err(invalid)?;
        let batch = self.decode_replica(write, &otlp, granted, slots)?;
        let record = self.packer.pack(&self.header(write), &batch.batch)?;
        Ok(Taken { batch, record })
    }

    fn header(&self, write: &ReplicaWrite) -> WalHeader {
        WalHeader {
            tenant: write.tenant,
            epoch: write.epoch,
            request: write.parts.first().map(|part| part.id).unwrap_or_default(),
            received: (self.environment.now)(),
        }
    }

    fn decode_replica(
        &self,
        write: &ReplicaWrite,
        otlp: &[u8],
        granted: &[(RequestId, Slots)],
        slots: u16,
    ) -> Result<HeadBatch, WriteError> {
        let batch = self.decode(write.tenant, write.epoch, otlp).map_err(invalid)?;
        let named = slots_of(granted);
        // A span in another slot than is said would be taken for stored when it is not.
        match batch
            .rows
            .iter()
            .all(|row| named.contains(Slot::of_hash(row.hash, slots)))
        {
            true => Ok(HeadBatch::new(batch)),
            false => Err(WriteError::Invalid(
                "a span belongs to a slot that the message does not list".into(),
            )),
        }
    }

    /// Spans that are too old are not refused: nobody could do anything about it. Nor are they dropped here, but by the flush. Their
    /// sender may have heard of a longer retention a moment before this node, and those of days in the bin come as hints, moves and
    /// repairs, and are missed when those days are brought back.
    ///
    /// # Errors
    /// Where they are too old by the cluster's day, and not by this machine's clock: one of the two is wrong, and it may be the
    /// former. Whoever sends them tries again.
    fn check_age(&self, batch: &HeadBatch, now: UnixNanos) -> Result<(), WriteError> {
        let newest = UnixNanos(batch.max_start).day();
        let first = self.retention_floor.shown().of(batch.batch.tenant);
        let behind = self.now().latest.day().saturating_sub(now.day());
        if newest < first && newest.saturating_add(behind) >= first {
            return Err(WriteError::Unavailable(format!(
                "spans of {} have expired by the cluster's reference date, but not by this node's clock, which is \
                 {behind} days behind",
                Date(newest)
            )));
        }
        Ok(())
    }
}

fn invalid(e: StorageError) -> WriteError {
    WriteError::Invalid(e.to_string())
}

fn slots_of(granted: &[(RequestId, Slots)]) -> SlotSet {
    let mut all = SlotSet::new();
    for (_, slots) in granted {
        if let Slots::Some(slots) = slots {
            all.extend(slots);
        }
    }
    all
}

/// The parts' lengths must add up.
fn check(write: &ReplicaWrite) -> Result<(), WriteError> {
    let sum = write.parts.iter().map(|part| u64::from(part.bytes)).sum::<u64>();
    if sum == u64::from(write.length) {
        Ok(())
    } else {
        Err(WriteError::Invalid(
            "the parts of the message do not add up to its length".into(),
        ))
    }
}

/// The message without what is not granted.
fn cut(write: &ReplicaWrite, otlp: &[u8], granted: &[(RequestId, Slots)], slots: u16) -> Result<Vec<u8>, StorageError> {
    let mut out = MessageWriter::with_capacity(otlp.len());
    let mut rest = otlp;
    for (part, (_, granted)) in write.parts.iter().zip(granted) {
        let (here, after) = rest
            .split_at_checked(part.bytes as usize)
            .ok_or_else(|| StorageError::corrupt("message", "shorter than its parts"))?;
        rest = after;
        match granted {
            Slots::Some(granted) if granted.is_empty() => {}
            Slots::Some(granted) if *granted != part.slots => keep_slots(here, granted, slots, &mut out)?,
            _ => out.raw(here),
        }
    }
    Ok(out.finish())
}
