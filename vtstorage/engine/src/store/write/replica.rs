//! Accepts one replica's share of several client requests, split and compressed by the node that received them. It is
//! written like a client's batch, but under a placement epoch, and requests are deduplicated per slot. The payload is
//! logged as received. It is re-encoded only if part of it is already stored, or if it is large and not compressed.

use super::append::WalReceipt;
use super::replica_group::MAX_GROUPED_BYTES;
use super::slot_filter::copy_spans_in_slots;
use super::{SpanWriter, WriteExemptions, WriteOrigin};
use crate::store::memory::view::HeadBatch;
use crate::store::wal::dedup::{DedupTicket, RequestClaim};
use crate::store::wal::record::{self, WalHeader};
use crate::store::wal::slots::RequestSlots;
use common_cluster::{Placement, ReplicaWrite, RequestPart, Slot, SlotSet};
use common_model::ids::RequestId;
use common_model::otlp::write::MessageWriter;
use common_plan::contract::WriteError;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;

/// An uncompressed message up to this size is logged as it is, because writing it costs less than compressing it.
const MAX_RAW_RECORD_BYTES: usize = 64 << 10;

/// A write whose request ids are claimed.
#[derive(Debug)]
pub(super) struct ClaimedWrite {
    write: ReplicaWrite,
    pub(super) ticket: DedupTicket,
    slot_count: u16,
    origin: WriteOrigin,
    exemptions: WriteExemptions,
}

/// A decoded message and its WAL record, ready to be logged.
struct PreparedWrite {
    batch: HeadBatch,
    record: Vec<u8>,
}

impl SpanWriter {
    /// Decodes the spans of a write that would be stored, that is, without erased data.
    pub(crate) fn decode_without_erased(&self, write: &ReplicaWrite) -> Result<SpanBatch, WriteError> {
        let decode = |otlp: &[u8]| self.codec.decode(write.tenant, write.epoch, otlp);
        let batch = self.codec.with_decompressed(write, decode)?.map_err(invalid)?;
        Ok(self
            .codec
            .filter_erased(&batch, &self.admission.erasures().tombstones())?
            .unwrap_or(batch))
    }

    /// Stores the parts of a message that are not stored yet. `slot_count` is the number of slots in the cluster.
    pub(crate) async fn write_replica(
        self: &Arc<Self>,
        write: ReplicaWrite,
        slot_count: u16,
        placement: &Placement,
        origin: WriteOrigin,
        exemptions: WriteExemptions,
    ) -> Result<(), WriteError> {
        check_part_lengths(&write)?;
        let ticket = loop {
            self.admission.ensure_space(exemptions, write.payload.len() as u64)?;
            match self.requests.claim_parts(&write.parts, write.epoch, placement) {
                RequestClaim::Duplicate => {
                    self.context.counters.repeated_requests.add(write.parts.len() as u64);
                    return Ok(());
                }
                RequestClaim::InFlight(mut finished) => drop(finished.changed().await),
                RequestClaim::Granted(ticket) => break ticket,
            }
        };
        let wait = self.begin_wait();
        self.continue_wait(wait).await?;
        let claimed = ClaimedWrite {
            write,
            ticket,
            slot_count,
            origin,
            exemptions,
        };
        if claimed.write.length as usize <= MAX_GROUPED_BYTES {
            return self.write_replica_in_group(claimed, wait).await;
        }
        let permit = self.ingest_permits.acquire(Some(claimed.write.tenant)).await;
        // The writes ahead of this one may have filled the heads: decoded, they are many times their compressed size.
        self.continue_wait(wait).await?;
        self.log_on_thread(permit, move |writer| (writer.log_replica(&claimed), claimed.ticket))
            .await
    }

    /// Logs the parts of a message that its ticket grants and makes them visible. Returns `None` if they contain no
    /// spans.
    pub(super) fn log_replica(&self, claimed: &ClaimedWrite) -> Result<Option<WalReceipt>, WriteError> {
        let ClaimedWrite { write, ticket, .. } = claimed;
        let prepared = self.codec.with_decompressed(write, |otlp| {
            self.prepare_replica_write(write, otlp, ticket, claimed.slot_count)
        })??;
        let now = self.context.now();
        if prepared.batch.batch.rows.is_empty() {
            return Ok(None);
        }
        if write.epoch.is_downsampled() {
            self.context.rocks.directory().enable_variants()?;
        }
        self.admission.check_age(&prepared.batch, now)?;
        if !claimed.exemptions.expiry {
            self.admission.check_days_are_kept(&prepared.batch)?;
        }
        self.deduplicator.activate_epoch_groups()?;
        let tickets = std::slice::from_ref(ticket);
        self.log_record(
            prepared.batch,
            &prepared.record,
            now,
            tickets,
            claimed.origin,
            claimed.exemptions,
        )
    }

    fn prepare_replica_write(
        &self,
        write: &ReplicaWrite,
        otlp: &[u8],
        ticket: &DedupTicket,
        slot_count: u16,
    ) -> Result<PreparedWrite, WriteError> {
        let granted = ticket.grants();
        let is_fully_granted = |(part, (_, part_slots)): (&RequestPart, &(_, RequestSlots))| matches!(part_slots, RequestSlots::Some(part_slots) if *part_slots == part.slots);
        let all_granted = write.parts.iter().zip(granted).all(is_fully_granted);
        if all_granted {
            let batch = self.decode_replica(write, otlp, granted, slot_count)?;
            let header = self.replica_wal_header(write);
            let record = if write.compressed || otlp.len() <= MAX_RAW_RECORD_BYTES {
                record::message_record(&header, &write.payload, write.compressed, write.length)
            } else {
                self.codec.encode_record(&header, &batch.batch)?
            };
            return Ok(PreparedWrite { batch, record });
        }
        let otlp = retain_granted(write, otlp, granted, slot_count).map_err(invalid)?;
        let batch = self.decode_replica(write, &otlp, granted, slot_count)?;
        let record = self
            .codec
            .encode_record(&self.replica_wal_header(write), &batch.batch)?;
        Ok(PreparedWrite { batch, record })
    }

    fn replica_wal_header(&self, write: &ReplicaWrite) -> WalHeader {
        WalHeader {
            tenant: write.tenant,
            epoch: write.epoch,
            request: write.parts.first().map(|part| part.id).unwrap_or_default(),
            received: self.context.now(),
        }
    }

    fn decode_replica(
        &self,
        write: &ReplicaWrite,
        otlp: &[u8],
        granted: &[(RequestId, RequestSlots)],
        slot_count: u16,
    ) -> Result<HeadBatch, WriteError> {
        let batch = self.codec.decode(write.tenant, write.epoch, otlp).map_err(invalid)?;
        let listed_slots = granted_slots(granted);
        // A span outside the listed slots would break request deduplication: spans could be considered stored when they
        // are not.
        if batch
            .rows
            .iter()
            .all(|row| listed_slots.contains(Slot::for_hash(row.hash, slot_count)))
        {
            Ok(HeadBatch::new(batch))
        } else {
            Err(WriteError::Invalid(
                "a span belongs to a slot that the message does not list".into(),
            ))
        }
    }
}

fn invalid(e: StorageError) -> WriteError {
    WriteError::Invalid(e.to_string())
}

fn granted_slots(granted: &[(RequestId, RequestSlots)]) -> SlotSet {
    let mut all = SlotSet::new();
    for (_, slots) in granted {
        if let RequestSlots::Some(slots) = slots {
            all.extend(slots);
        }
    }
    all
}

/// Checks that the lengths of the parts add up to the length of the message.
fn check_part_lengths(write: &ReplicaWrite) -> Result<(), WriteError> {
    let sum = write.parts.iter().map(|part| u64::from(part.bytes)).sum::<u64>();
    if sum == u64::from(write.length) {
        Ok(())
    } else {
        Err(WriteError::Invalid(
            "the parts of the message do not add up to its length".into(),
        ))
    }
}

/// Returns the message with only the granted slots of each part.
fn retain_granted(
    write: &ReplicaWrite,
    otlp: &[u8],
    granted: &[(RequestId, RequestSlots)],
    slot_count: u16,
) -> Result<Vec<u8>, StorageError> {
    let mut out = MessageWriter::with_capacity(otlp.len());
    let mut rest = otlp;
    for (part, (_, granted)) in write.parts.iter().zip(granted) {
        let (part_otlp, after) = rest
            .split_at_checked(part.bytes as usize)
            .ok_or_else(|| StorageError::corrupt("message", "shorter than its parts"))?;
        rest = after;
        match granted {
            RequestSlots::Some(granted) if granted.is_empty() => {}
            RequestSlots::Some(granted) if *granted != part.slots => {
                copy_spans_in_slots(part_otlp, granted, slot_count, &mut out)?
            }
            _ => out.raw(part_otlp),
        }
    }
    Ok(out.finish())
}
