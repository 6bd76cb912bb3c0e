//! In-memory index of the detached events that wait for their spans, and their eviction policy. The events themselves
//! are on disk.

use crate::store::memory::recent::SpanKey;
use common_model::ids::{SpanId, TenantId, TraceId};
use hashbrown::HashMap;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Minimum size that an entry counts as. This bounds the number of entries, and so the memory of the index.
const MIN_ENTRY_BYTES: u64 = 2 << 10;

/// Metadata of the detached events that one request contained for one span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingEventEntry {
    /// The entry's key on disk. Numbers ascend.
    pub(crate) number: u64,
    pub(crate) tenant: TenantId,
    pub(crate) trace: TraceId,
    pub(crate) span: SpanId,
    /// Approximate time of the events, in nanoseconds.
    pub(crate) time: u64,
    pub(crate) events: u64,
    pub(crate) bytes: u64,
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
    by_number: BTreeMap<u64, PendingEventEntry>,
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

    fn remove_oldest_if(
        &mut self,
        should_remove: impl FnOnce(&PendingEventEntry) -> bool,
    ) -> Option<PendingEventEntry> {
        let oldest = self
            .by_number
            .values()
            .next()
            .filter(|oldest| should_remove(oldest))?
            .number;
        self.remove(oldest)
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

    /// Returns the entries that wait for the given spans of a tenant, oldest first. `spans` is not consumed if the
    /// tenant has no entries.
    pub(crate) fn for_spans(&self, tenant: TenantId, spans: impl Iterator<Item = SpanKey>) -> Vec<PendingEventEntry> {
        let tenants = self.tenants.read();
        let Some(tenant_events) = tenants.get(&tenant) else {
            return Vec::new();
        };
        let awaited: BTreeSet<SpanKey> = spans.filter(|span| tenant_events.by_span.contains_key(span)).collect();
        let numbers = awaited
            .iter()
            .filter_map(|span| tenant_events.by_span.get(span))
            .flatten();
        numbers
            .filter_map(|number| tenant_events.by_number.get(number))
            .copied()
            .collect()
    }

    pub(crate) fn all(&self) -> Vec<PendingEventEntry> {
        let tenants = self.tenants.read();
        tenants
            .values()
            .flat_map(|tenant_events| tenant_events.by_number.values())
            .copied()
            .collect()
    }

    /// Returns the size that counts toward the limit.
    pub(crate) fn bytes(&self) -> u64 {
        self.tenants
            .read()
            .values()
            .map(|tenant_events| tenant_events.charged_bytes)
            .sum()
    }

    /// Removes the entries that have waited too long, then those above the size limit. It evicts the oldest entry of
    /// the tenant with the most bytes, so that one tenant cannot displace the events of others.
    pub(crate) fn remove_excess(&self, now: Instant, max_wait: Duration, max_bytes: u64) -> Vec<PendingEventEntry> {
        let (mut tenants, mut removed) = (self.tenants.write(), Vec::new());
        let is_expired = |entry: &PendingEventEntry| now.saturating_duration_since(entry.waiting_since) >= max_wait;
        for tenant_events in tenants.values_mut() {
            removed.extend(std::iter::from_fn(|| tenant_events.remove_oldest_if(is_expired)));
        }
        let mut charged_bytes: u64 = tenants.values().map(|tenant_events| tenant_events.charged_bytes).sum();
        while charged_bytes > max_bytes
            && let Some(largest) = tenants
                .values_mut()
                .max_by_key(|tenant_events| tenant_events.charged_bytes)
            && let Some(entry) = largest.remove_oldest_if(|_| true)
        {
            charged_bytes -= entry.charged_bytes();
            removed.push(entry);
        }
        tenants.retain(|_, tenant_events| tenant_events.charged_bytes > 0);
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_expired_entries_then_the_oldest_of_the_largest_tenant() {
        let waiting = PendingEventIndex::default();
        let start = Instant::now();
        for tenant in [1, 1, 2, 2, 2, 2] {
            let number = waiting.next_number();
            waiting.add(PendingEventEntry {
                number,
                tenant: TenantId(tenant),
                trace: TraceId([1; 16]),
                span: SpanId([1; 8]),
                time: 0,
                events: 1,
                bytes: 1,
                waiting_since: start + Duration::from_secs(number),
            });
        }
        let numbers = |entries: Vec<PendingEventEntry>| entries.iter().map(|entry| entry.number).collect::<Vec<_>>();
        let minute = Duration::from_secs(60);
        assert_eq!(
            numbers(waiting.remove_excess(start + minute, minute, 3 * MIN_ENTRY_BYTES)),
            [0, 2, 3]
        );
        let span = (TraceId([1; 16]).hash(), SpanId([1; 8]));
        assert_eq!(
            numbers(waiting.for_spans(TenantId(2), [span, span].into_iter())),
            [4, 5]
        );
        assert_eq!(waiting.remove(&waiting.all()).len(), 3);
        assert_eq!(waiting.bytes(), 0);
    }
}
