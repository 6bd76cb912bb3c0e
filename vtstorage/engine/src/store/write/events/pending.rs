//! On-disk storage of pending events: writing, reading, expiry, erasure and recovery at startup.

use crate::store::control::pending_events::PendingEventEntry;
use crate::store::disk::{families, keys};
use crate::store::policy::first_days::TenantFirstDays;
use crate::store::write::EventJoiner;
use common_model::erasure::{ErasureVerdict, TombstoneSet};
use common_model::ids::{Epoch, TenantId};
use common_model::otlp::decode;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::time::UnixNanos;
use rocksdb::{IteratorMode, WriteBatch};
use std::collections::BTreeMap;
use std::time::Instant;
use vtstorage_disk::error::StorageError;
use xxhash_rust::xxh3::xxh3_64;

impl EventJoiner {
    /// Persists detached events and adds them to the pending index. Returns an entry for each. Events that already wait
    /// under the same epoch are not stored again, because several nodes may forward them.
    pub(super) fn store_pending_events<'s>(
        &self,
        (tenant, epoch): (TenantId, Epoch),
        detached_events: impl IntoIterator<Item = &'s Span>,
    ) -> Result<Vec<PendingEventEntry>, StorageError> {
        let family = self.context.rocks.family(families::EVENTS)?;
        let mut batch = WriteBatch::default();
        let mut new = Vec::new();
        let mut existing = Vec::new();
        for detached in detached_events {
            let value = keys::events_value(tenant, &protobuf([detached]));
            let mut entry = index_entry(self.pending.next_number(), (tenant, epoch), detached, &value);
            let mut copies = self.pending.for_spans(tenant, [(entry.key(), entry.time)].into_iter());
            copies.retain(|copy| copy.content_hash == entry.content_hash);
            if let Some(copy) = copies.iter().find(|copy| copy.epoch == epoch) {
                existing.push(*copy);
                continue;
            }
            entry.waiting_since = copies.first().map_or(entry.waiting_since, |copy| copy.waiting_since);
            batch.put_cf(&family, keys::sequence(entry.number), &value);
            new.push(entry);
        }
        self.context.rocks.write(batch)?;
        new.iter().for_each(|entry| self.pending.add(*entry));
        Ok([existing, new].concat())
    }

    /// Reads the events of an entry. Returns `None` if they have been joined or dropped in the meantime.
    pub(crate) fn read_pending_events(&self, entry: &PendingEventEntry) -> Result<Option<Span>, StorageError> {
        let rocks = &self.context.rocks;
        let family = rocks.family(families::EVENTS)?;
        let value = rocks.db().get_pinned_cf(&family, keys::sequence(entry.number))?;
        value.map(|value| Ok(decode_event_record(&value)?.1)).transpose()
    }

    /// Removes entries from the pending index and from disk. Returns the number of events in them.
    pub(crate) fn remove_pending_events(&self, entries: &[PendingEventEntry]) -> Result<u64, StorageError> {
        let entries = self.pending.remove(entries);
        if !entries.is_empty() {
            let family = self.context.rocks.family(families::EVENTS)?;
            let mut batch = WriteBatch::default();
            for entry in &entries {
                batch.delete_cf(&family, keys::sequence(entry.number));
            }
            self.context.rocks.write(batch)?;
        }
        Ok(entries.iter().map(|entry| entry.events).sum())
    }

    /// Deletes the events whose retention has ended, and those that have waited for longer than an operator allows.
    pub(crate) fn expire_events(&self, stored_from: &TenantFirstDays) -> Result<(), StorageError> {
        let is_expired = |entry: &PendingEventEntry| UnixNanos(entry.time).day() < stored_from.for_tenant(entry.tenant);
        self.remove_pending_events(&self.pending.matching(is_expired))?;
        if let Some(max_wait) = self.context.config.storage_max_event_wait {
            let now = Instant::now();
            let is_overdue = |entry: &PendingEventEntry| {
                now.saturating_duration_since(entry.waiting_since) >= max_wait.as_duration()
            };
            let dropped = self.remove_pending_events(&self.pending.matching(is_overdue))?;
            self.context.counters.dropped_events.add(dropped);
        }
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
        for entry in self
            .pending
            .matching(|entry| tombstones.may_contain(entry.trace.hash()))
        {
            let Some(mut detached) = self.read_pending_events(&entry)? else {
                continue;
            };
            let rewritten = match tombstones.apply(entry.tenant, &mut detached) {
                ErasureVerdict::Unchanged => continue,
                ErasureVerdict::Redacted => self.store_pending_events((entry.tenant, entry.epoch), [&detached])?,
                ErasureVerdict::Erased => Vec::new(),
            };
            self.remove_pending_events(&[entry])?;
            self.join_events(rewritten, tombstones);
        }
        Ok(())
    }

    /// Restores the pending events at startup. If some are corrupt, the store continues without those.
    pub(crate) fn restore_pending_events(&self, tombstones: &TombstoneSet) -> Result<(), StorageError> {
        let found = match self.list_event_records() {
            Err(error) if error.is_corruption() => {
                tracing::error!(error = %error, "some pending gen_ai.* events are corrupt and are lost");
                // The corrupt record had at least one event.
                self.context.counters.dropped_events.increment();
                self.drop_corrupt_event_records()?;
                self.list_event_records()?
            }
            found => found?,
        };
        found.iter().for_each(|entry| self.pending.add(*entry));
        self.join_events(found, tombstones);
        Ok(())
    }

    fn list_event_records(&self) -> Result<Vec<PendingEventEntry>, StorageError> {
        let mut found = Vec::new();
        self.context.rocks.scan(families::EVENTS, &[], |key, value| {
            let (tenant, detached) = decode_event_record(value)?;
            found.push(index_entry(keys::parse_u64(key)?, (tenant, Epoch(0)), &detached, value));
            Ok(())
        })?;
        Ok(found)
    }

    /// Recreates the column family with its readable records, because RocksDB stops when it compacts a corrupt file.
    fn drop_corrupt_event_records(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let mut readable = BTreeMap::new();
        // A scan stops at the corruption, so it is approached from both ends.
        for start in [IteratorMode::Start, IteratorMode::End] {
            for entry in rocks.db().iterator_cf(&rocks.family(families::EVENTS)?, start) {
                match entry.map_err(StorageError::from) {
                    Ok((key, value)) => readable.insert(key, value),
                    Err(error) if error.is_corruption() => break,
                    Err(error) => return Err(error),
                };
            }
        }
        readable.retain(|key, value| keys::parse_u64(key).is_ok() && decode_event_record(value).is_ok());
        rocks.recreate_family(families::EVENTS)?;
        let family = rocks.family(families::EVENTS)?;
        let mut batch = WriteBatch::default();
        for (key, value) in readable {
            batch.put_cf(&family, key, value);
        }
        rocks.write_synced(batch)
    }
}

fn index_entry(number: u64, (tenant, epoch): (TenantId, Epoch), detached: &Span, value: &[u8]) -> PendingEventEntry {
    PendingEventEntry {
        number,
        tenant,
        trace: detached.trace_id,
        span: detached.span_id,
        epoch,
        bytes: value.len() as u64,
        time: detached.start.0,
        events: detached.events.len() as u64,
        content_hash: xxh3_64(value),
        waiting_since: Instant::now(),
    }
}

fn decode_event_record(value: &[u8]) -> Result<(TenantId, Span), StorageError> {
    let (tenant, otlp) = keys::parse_events_value(value)?;
    let detached = decode::spans(otlp).ok().and_then(|mut spans| spans.pop());
    let detached = detached.ok_or_else(|| StorageError::corrupt("a record of pending events", "no detached event"))?;
    Ok((tenant, detached))
}
