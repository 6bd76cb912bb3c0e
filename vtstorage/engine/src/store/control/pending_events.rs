//! In-memory index of the detached events that wait for their spans, and their size limit. The events themselves are
//! on disk.

use crate::store::memory::recent::SpanKey;
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use hashbrown::HashMap;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Minimum size that an entry counts as. This bounds the number of entries, and so the memory of the index.
const MIN_ENTRY_BYTES: u64 = 2 << 10;

/// Metadata of the detached events that one request contained for one span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingEventEntry {
    /// The entry's key on disk. Numbers ascend.
    pub number: u64,
    pub tenant: TenantId,
    pub trace: TraceId,
    pub span: SpanId,
    /// The epoch of the write, whose owners have the same events. It is 0 after a restart.
    pub epoch: Epoch,
    pub bytes: u64,
    /// Approximate time of the events, in nanoseconds.
    pub(crate) time: u64,
    pub(crate) events: u64,
    /// Hash of the stored record.
    pub(crate) content_hash: u64,
    pub(crate) waiting_since: Instant,
}

impl PendingEventEntry {
    pub(crate) fn key(&self) -> SpanKey {
        (self.trace.hash(), self.span)
    }

    fn charged_bytes(&self) -> u64 {
        self.bytes.max(MIN_ENTRY_BYTES)
    }
}

/// The pending entries of one tenant.
#[derive(Debug, Default)]
struct TenantPendingEvents {
    by_number: HashMap<u64, PendingEventEntry>,
    by_span: HashMap<SpanKey, BTreeSet<u64>>,
    charged_bytes: u64,
}

impl TenantPendingEvents {
    fn remove(&mut self, number: u64) -> Option<PendingEventEntry> {
        let entry = self.by_number.remove(&number)?;
        self.charged_bytes -= entry.charged_bytes();
        if let Some(numbers) = self.by_span.get_mut(&entry.key())
            && numbers.remove(&number)
            && numbers.is_empty()
        {
            self.by_span.remove(&entry.key());
        }
        Some(entry)
    }
}

/// Index of the pending detached events of all tenants.
#[derive(Debug, Default)]
pub(crate) struct PendingEventIndex {
    tenants: RwLock<HashMap<TenantId, TenantPendingEvents>>,
    next_number: AtomicU64,
}

impl PendingEventIndex {
    /// Allocates an unused entry number.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn add(&self, entry: PendingEventEntry) {
        self.next_number
            .fetch_max(entry.number.saturating_add(1), Ordering::Relaxed);
        let mut tenants = self.tenants.write();
        let tenant_events = tenants.entry(entry.tenant).or_default();
        tenant_events.charged_bytes += entry.charged_bytes();
        tenant_events
            .by_span
            .entry(entry.key())
            .or_default()
            .insert(entry.number);
        tenant_events.by_number.insert(entry.number, entry);
    }

    /// Removes entries, and returns those that were present.
    pub(crate) fn remove(&self, entries: &[PendingEventEntry]) -> Vec<PendingEventEntry> {
        let mut tenants = self.tenants.write();
        let remove = |entry: &PendingEventEntry| tenants.get_mut(&entry.tenant)?.remove(entry.number);
        let removed = entries.iter().filter_map(remove).collect();
        tenants.retain(|_, tenant_events| tenant_events.charged_bytes > 0);
        removed
    }

    /// Returns the entries that wait for the given spans of a tenant, oldest first. Each span comes with its start time,
    /// which replaces the time of its entries. `spans` is not consumed if the tenant has no entries.
    pub(crate) fn for_spans(
        &self,
        tenant: TenantId,
        spans: impl Iterator<Item = (SpanKey, u64)>,
    ) -> Vec<PendingEventEntry> {
        let tenants = self.tenants.read();
        let Some(tenant_events) = tenants.get(&tenant) else {
            return Vec::new();
        };
        let mut found = BTreeMap::new();
        for (span, time) in spans {
            let numbers = tenant_events.by_span.get(&span).into_iter().flatten();
            for entry in numbers.filter_map(|number| tenant_events.by_number.get(number)) {
                found.insert(entry.number, PendingEventEntry { time, ..*entry });
            }
        }
        found.into_values().collect()
    }

    /// Returns the entries that meet a condition, in no particular order.
    pub(crate) fn matching(&self, condition: impl Fn(&PendingEventEntry) -> bool) -> Vec<PendingEventEntry> {
        let tenants = self.tenants.read();
        let entries = tenants
            .values()
            .flat_map(|tenant_events| tenant_events.by_number.values());
        entries.filter(|entry| condition(entry)).copied().collect()
    }

    /// Returns the size that counts toward the limit.
    pub(crate) fn bytes(&self) -> u64 {
        self.tenants
            .read()
            .values()
            .map(|tenant_events| tenant_events.charged_bytes)
            .sum()
    }

    /// True if a tenant may add no more entries. One that has less than an equal share of `max_bytes` may exceed the
    /// limit, so that one tenant cannot block the others.
    pub(crate) fn is_full_for(&self, tenant: TenantId, max_bytes: u64) -> bool {
        let tenants = self.tenants.read();
        let total: u64 = tenants.values().map(|tenant_events| tenant_events.charged_bytes).sum();
        let own = tenants
            .get(&tenant)
            .map_or(0, |tenant_events| tenant_events.charged_bytes);
        let has_its_share = own.saturating_mul(tenants.len() as u64) >= max_bytes;
        total >= max_bytes.saturating_mul(2) || (total >= max_bytes && has_its_share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tenants_below_their_share_may_exceed_the_limit() {
        let waiting = PendingEventIndex::default();
        let max_bytes = 4 * MIN_ENTRY_BYTES;
        let fill = |tenant| {
            let mut entries = 0;
            while !waiting.is_full_for(TenantId(tenant), max_bytes) {
                waiting.add(PendingEventEntry {
                    number: waiting.next_number(),
                    tenant: TenantId(tenant),
                    trace: TraceId([1; 16]),
                    span: SpanId([1; 8]),
                    epoch: Epoch(0),
                    bytes: 1,
                    time: 0,
                    events: 1,
                    content_hash: 0,
                    waiting_since: Instant::now(),
                });
                entries += 1;
            }
            entries
        };
        assert_eq!([1, 2, 3, 4].map(fill), [4, 2, 2, 0]);
        assert_eq!(waiting.remove(&waiting.matching(|_| true)).len(), 8);
        assert_eq!(waiting.bytes(), 0);
    }
}
