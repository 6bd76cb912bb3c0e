//! Events on the disk while they wait: written, read, dropped, erased, and found again after a start.

use crate::engine::error::StorageError;
use crate::engine::store::control::waiting_events::Carrier;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::erasure::Verdict;
use common::ids::TenantId;
use common::otlp::decode;
use common::otlp::encode::protobuf;
use common::span::Span;
use rocksdb::WriteBatch;
use std::time::Instant;

impl StoreInner {
    /// Writes carriers down, and puts them on the list.
    pub(super) fn keep_events<'s>(
        &self,
        tenant: TenantId,
        carriers: impl IntoIterator<Item = &'s Span>,
    ) -> Result<Vec<Carrier>, StorageError> {
        let (family, mut batch) = (self.rocks.family(families::EVENTS)?, WriteBatch::default());
        let mut kept = Vec::new();
        for carrier in carriers {
            let number = self.waiting_events.next_number();
            let value = keys::events_value(tenant, &protobuf([carrier]));
            batch.put_cf(&family, keys::sequence(number), &value);
            kept.push(listed(number, tenant, carrier, &value));
        }
        self.rocks.write(batch)?;
        kept.iter().for_each(|carrier| self.waiting_events.add(*carrier));
        Ok(kept)
    }

    /// `None` where it was joined or dropped meanwhile.
    pub(super) fn read_carrier(&self, carrier: &Carrier) -> Result<Option<Span>, StorageError> {
        let family = self.rocks.family(families::EVENTS)?;
        let value = self.rocks.db().get_pinned_cf(&family, keys::sequence(carrier.number))?;
        value.map(|value| Ok(carrier_of(&value)?.1)).transpose()
    }

    /// Takes carriers off the list and deletes them. The number of their events.
    pub(super) fn forget_events(&self, carriers: &[Carrier]) -> Result<u64, StorageError> {
        self.delete_carriers(&self.waiting_events.remove(carriers))
    }

    fn delete_carriers(&self, carriers: &[Carrier]) -> Result<u64, StorageError> {
        if !carriers.is_empty() {
            let (family, mut batch) = (self.rocks.family(families::EVENTS)?, WriteBatch::default());
            for carrier in carriers {
                batch.delete_cf(&family, keys::sequence(carrier.number));
            }
            self.rocks.write(batch)?;
        }
        Ok(carriers.iter().map(|carrier| carrier.events).sum())
    }

    /// Drops the events that have waited too long, and those beyond the limit.
    pub(crate) fn drop_excess_events(&self) -> Result<(), StorageError> {
        let patience = self.config.storage_max_event_wait.as_duration();
        let limit = self.config.storage_max_waiting_event_bytes.bytes();
        let excess = self.waiting_events.remove_excess(Instant::now(), patience, limit);
        self.counters.dropped_events.add(self.delete_carriers(&excess)?);
        Ok(())
    }

    /// Gives back the space of events that have left, once none waits. While they keep coming, RocksDB sees to it.
    pub(crate) fn reclaim_events(&self) -> Result<(), StorageError> {
        let is_idle = self.waiting_events.bytes() == 0 && !self.damages.is_suspect();
        match is_idle && self.rocks.family_size(families::EVENTS) > 0 {
            true => self.rocks.reclaim(families::EVENTS),
            false => Ok(()),
        }
    }

    /// Has the events that wait pass the doors once more, which were closed since they came.
    pub(crate) fn erase_from_events(&self) -> Result<(), StorageError> {
        let doors = self.erasures.doors.read();
        let mut named = self.waiting_events.all();
        named.retain(|listed| doors.may_name(listed.trace.hash()));
        for listed in named {
            let Some(mut carrier) = self.read_carrier(&listed)? else {
                continue;
            };
            let rest = match doors.judge(listed.tenant, &mut carrier) {
                Verdict::Stays => continue,
                Verdict::Changed => self.keep_events(listed.tenant, [&carrier])?,
                Verdict::Goes => Vec::new(),
            };
            self.forget_events(&[listed])?;
            self.join_events(rest, &doors);
        }
        Ok(())
    }

    /// Takes back the events that waited before a start. Where they cannot be read, the store goes on without them.
    pub(crate) fn recall_events(&self) -> Result<(), StorageError> {
        let mut found = Vec::new();
        let recalled = self.rocks.scan(families::EVENTS, &[], |key, value| {
            let (tenant, carrier) = carrier_of(value)?;
            found.push(listed(keys::number(key)?, tenant, &carrier, value));
            Ok(())
        });
        if let Err(why) = &recalled
            && why.is_lasting_damage()
        {
            tracing::error!(error = %why, "pending gen_ai.* events cannot be read and are lost");
            return self.rocks.renew_family(families::EVENTS);
        }
        recalled?;
        found.iter().for_each(|carrier| self.waiting_events.add(*carrier));
        self.join_events(found, &self.erasures.doors.read());
        Ok(())
    }
}

fn listed(number: u64, tenant: TenantId, carrier: &Span, value: &[u8]) -> Carrier {
    Carrier {
        number,
        tenant,
        trace: carrier.trace_id,
        span: carrier.span_id,
        time: carrier.start.0,
        events: carrier.events.len() as u64,
        bytes: value.len() as u64,
        since: Instant::now(),
    }
}

fn carrier_of(value: &[u8]) -> Result<(TenantId, Span), StorageError> {
    let (tenant, otlp) = keys::events_of(value)?;
    let carrier = decode::spans(otlp).ok().and_then(|mut spans| spans.pop());
    let carrier = carrier.ok_or_else(|| StorageError::corrupt("a record of pending events", "no detached event"))?;
    Ok((tenant, carrier))
}
