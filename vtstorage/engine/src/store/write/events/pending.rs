//! On-disk storage of pending events: writing, reading, expiry, erasure and recovery at startup.

use crate::store::control::pending_events::PendingEventEntry;
use crate::store::disk::{families, keys};
use crate::store::write::EventJoiner;
use common_model::erasure::{ErasureVerdict, TombstoneSet};
use common_model::ids::TenantId;
use common_model::otlp::decode;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use rocksdb::WriteBatch;
use std::time::Instant;
use vtstorage_disk::error::StorageError;

impl EventJoiner {
    /// Persists detached events and adds them to the pending index.
    pub(super) fn store_pending_events<'s>(
        &self,
        tenant: TenantId,
        detached_events: impl IntoIterator<Item = &'s Span>,
    ) -> Result<Vec<PendingEventEntry>, StorageError> {
        let family = self.context.rocks.family(families::EVENTS)?;
        let mut batch = WriteBatch::default();
        let mut entries = Vec::new();
        for detached in detached_events {
            let number = self.pending.next_number();
            let value = keys::events_value(tenant, &protobuf([detached]));
            batch.put_cf(&family, keys::sequence(number), &value);
            entries.push(index_entry(number, tenant, detached, &value));
        }
        self.context.rocks.write(batch)?;
        entries.iter().for_each(|entry| self.pending.add(*entry));
        Ok(entries)
    }

    /// Reads the events of an entry. Returns `None` if they have been joined or dropped in the meantime.
    pub(super) fn read_pending_events(&self, entry: &PendingEventEntry) -> Result<Option<Span>, StorageError> {
        let rocks = &self.context.rocks;
        let family = rocks.family(families::EVENTS)?;
        let value = rocks.db().get_pinned_cf(&family, keys::sequence(entry.number))?;
        value.map(|value| Ok(decode_event_record(&value)?.1)).transpose()
    }

    /// Removes entries from the pending index and from disk. Returns the number of events in them.
    pub(super) fn remove_pending_events(&self, entries: &[PendingEventEntry]) -> Result<u64, StorageError> {
        self.delete_event_records(&self.pending.remove(entries))
    }

    fn delete_event_records(&self, entries: &[PendingEventEntry]) -> Result<u64, StorageError> {
        if !entries.is_empty() {
            let family = self.context.rocks.family(families::EVENTS)?;
            let mut batch = WriteBatch::default();
            for entry in entries {
                batch.delete_cf(&family, keys::sequence(entry.number));
            }
            self.context.rocks.write(batch)?;
        }
        Ok(entries.iter().map(|entry| entry.events).sum())
    }

    /// Drops events that have waited too long or exceed the size limit.
    pub(crate) fn drop_excess_events(&self) -> Result<(), StorageError> {
        let max_wait = self.context.config.storage_max_event_wait.as_duration();
        let limit = self.context.config.storage_max_waiting_event_bytes.bytes();
        let excess = self.pending.remove_excess(Instant::now(), max_wait, limit);
        self.context
            .counters
            .dropped_events
            .add(self.delete_event_records(&excess)?);
        Ok(())
    }

    /// Reclaims the disk space of deleted events once none are pending. While events keep arriving, RocksDB's own
    /// compactions do that.
    pub(crate) fn reclaim_events(&self) -> Result<(), StorageError> {
        let is_idle = self.pending.bytes() == 0 && !self.blocks.corruption().is_suspect();
        if is_idle && self.context.rocks.family_size(families::EVENTS) > 0 {
            self.context.rocks.reclaim(families::EVENTS)
        } else {
            Ok(())
        }
    }

    /// Applies the tombstones to pending events, which may have arrived before the tombstones were installed.
    pub(crate) fn erase_from_events(&self, tombstones: &TombstoneSet) -> Result<(), StorageError> {
        let mut candidates = self.pending.all();
        candidates.retain(|entry| tombstones.may_contain(entry.trace.hash()));
        for entry in candidates {
            let Some(mut detached) = self.read_pending_events(&entry)? else {
                continue;
            };
            let rewritten = match tombstones.apply(entry.tenant, &mut detached) {
                ErasureVerdict::Unchanged => continue,
                ErasureVerdict::Redacted => self.store_pending_events(entry.tenant, [&detached])?,
                ErasureVerdict::Erased => Vec::new(),
            };
            self.remove_pending_events(&[entry])?;
            self.join_events(rewritten, tombstones);
        }
        Ok(())
    }

    /// Restores the pending events at startup. If they are unreadable, the store continues without them.
    pub(crate) fn restore_pending_events(&self, tombstones: &TombstoneSet) -> Result<(), StorageError> {
        let mut found = Vec::new();
        let scanned = self.context.rocks.scan(families::EVENTS, &[], |key, value| {
            let (tenant, detached) = decode_event_record(value)?;
            found.push(index_entry(keys::parse_u64(key)?, tenant, &detached, value));
            Ok(())
        });
        if let Err(error) = &scanned
            && error.is_corruption()
        {
            tracing::error!(error = %error, "pending gen_ai.* events cannot be read and are lost");
            // The unreadable record had at least one event.
            let readable: u64 = found.iter().map(|entry| entry.events).sum();
            self.context.counters.dropped_events.add(readable + 1);
            return self.context.rocks.recreate_family(families::EVENTS);
        }
        scanned?;
        found.iter().for_each(|entry| self.pending.add(*entry));
        self.join_events(found, tombstones);
        Ok(())
    }
}

fn index_entry(number: u64, tenant: TenantId, detached: &Span, value: &[u8]) -> PendingEventEntry {
    PendingEventEntry {
        number,
        tenant,
        trace: detached.trace_id,
        span: detached.span_id,
        time: detached.start.0,
        events: detached.events.len() as u64,
        bytes: value.len() as u64,
        waiting_since: Instant::now(),
    }
}

fn decode_event_record(value: &[u8]) -> Result<(TenantId, Span), StorageError> {
    let (tenant, otlp) = keys::parse_events_value(value)?;
    let detached = decode::spans(otlp).ok().and_then(|mut spans| spans.pop());
    let detached = detached.ok_or_else(|| StorageError::corrupt("a record of pending events", "no detached event"))?;
    Ok((tenant, detached))
}
