//! Which events wait for their spans, and which of them have to go. The events themselves are on the disk.

use crate::engine::store::memory::recent::SpanKey;
use common::ids::{SpanId, TenantId, TraceId};
use hashbrown::HashMap;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A carrier counts as at least so large, which bounds their number and so the memory of the list.
const LEAST_BYTES: u64 = 2 << 10;

/// What one request had for one span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Carrier {
    /// Its key on the disk; ascends
    pub(crate) number: u64,
    pub(crate) tenant: TenantId,
    pub(crate) trace: TraceId,
    pub(crate) span: SpanId,
    /// About when its events happened, in nanoseconds
    pub(crate) time: u64,
    pub(crate) events: u64,
    pub(crate) bytes: u64,
    pub(crate) since: Instant,
}

impl Carrier {
    pub(crate) fn key(&self) -> SpanKey {
        (self.trace.hash(), self.span)
    }

    fn weight(&self) -> u64 {
        self.bytes.max(LEAST_BYTES)
    }
}

/// The carriers of one tenant.
#[derive(Debug, Default)]
struct OfTenant {
    by_number: BTreeMap<u64, Carrier>,
    by_span: HashMap<SpanKey, BTreeSet<u64>>,
    weight: u64,
}

impl OfTenant {
    fn remove(&mut self, number: u64) -> Option<Carrier> {
        let carrier = self.by_number.remove(&number)?;
        self.weight -= carrier.weight();
        if let Some(numbers) = self.by_span.get_mut(&carrier.key())
            && numbers.remove(&number)
            && numbers.is_empty()
        {
            self.by_span.remove(&carrier.key());
        }
        Some(carrier)
    }

    fn remove_oldest_if(&mut self, goes: impl FnOnce(&Carrier) -> bool) -> Option<Carrier> {
        let oldest = self.by_number.values().next().filter(|oldest| goes(oldest))?.number;
        self.remove(oldest)
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct WaitingEvents {
    tenants: RwLock<HashMap<TenantId, OfTenant>>,
    next: AtomicU64,
}

impl WaitingEvents {
    /// A number that no carrier has.
    pub(crate) fn next_number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn add(&self, carrier: Carrier) {
        self.next.fetch_max(carrier.number.saturating_add(1), Ordering::Relaxed);
        let mut tenants = self.tenants.write();
        let own = tenants.entry(carrier.tenant).or_default();
        own.weight += carrier.weight();
        own.by_span.entry(carrier.key()).or_default().insert(carrier.number);
        own.by_number.insert(carrier.number, carrier);
    }

    /// Takes carriers off the list, and gives those that were on it.
    pub(crate) fn remove(&self, carriers: &[Carrier]) -> Vec<Carrier> {
        let mut tenants = self.tenants.write();
        let remove = |carrier: &Carrier| tenants.get_mut(&carrier.tenant)?.remove(carrier.number);
        let removed = carriers.iter().filter_map(remove).collect();
        tenants.retain(|_, own| own.weight > 0);
        removed
    }

    /// Those that wait for some spans of a tenant, oldest first. The spans are not looked at where none of the tenant does.
    pub(crate) fn of_spans(&self, tenant: TenantId, spans: impl Iterator<Item = SpanKey>) -> Vec<Carrier> {
        let tenants = self.tenants.read();
        let Some(own) = tenants.get(&tenant) else {
            return Vec::new();
        };
        let awaited: BTreeSet<SpanKey> = spans.filter(|span| own.by_span.contains_key(span)).collect();
        let numbers = awaited.iter().filter_map(|span| own.by_span.get(span)).flatten();
        numbers
            .filter_map(|number| own.by_number.get(number))
            .copied()
            .collect()
    }

    pub(crate) fn all(&self) -> Vec<Carrier> {
        let tenants = self.tenants.read();
        tenants
            .values()
            .flat_map(|own| own.by_number.values())
            .copied()
            .collect()
    }

    /// What counts against the limit.
    pub(crate) fn bytes(&self) -> u64 {
        self.tenants.read().values().map(|own| own.weight).sum()
    }

    /// Takes off the list those that have waited too long, and those beyond the limit: the oldest of the tenant that has most, so that
    /// one tenant cannot push out the events of others.
    pub(crate) fn remove_excess(&self, now: Instant, patience: Duration, limit: u64) -> Vec<Carrier> {
        let (mut tenants, mut removed) = (self.tenants.write(), Vec::new());
        let is_late = |carrier: &Carrier| now.saturating_duration_since(carrier.since) >= patience;
        for own in tenants.values_mut() {
            removed.extend(std::iter::from_fn(|| own.remove_oldest_if(is_late)));
        }
        let mut weight: u64 = tenants.values().map(|own| own.weight).sum();
        while weight > limit
            && let Some(largest) = tenants.values_mut().max_by_key(|own| own.weight)
            && let Some(carrier) = largest.remove_oldest_if(|_| true)
        {
            weight -= carrier.weight();
            removed.push(carrier);
        }
        tenants.retain(|_, own| own.weight > 0);
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_late_go_and_then_the_oldest_of_the_tenant_that_has_most() {
        let (waiting, begin) = (WaitingEvents::default(), Instant::now());
        for tenant in [1, 1, 2, 2, 2, 2] {
            let number = waiting.next_number();
            waiting.add(Carrier {
                number,
                tenant: TenantId(tenant),
                trace: TraceId([1; 16]),
                span: SpanId([1; 8]),
                time: 0,
                events: 1,
                bytes: 1,
                since: begin + Duration::from_secs(number),
            });
        }
        let numbers = |carriers: Vec<Carrier>| carriers.iter().map(|of| of.number).collect::<Vec<_>>();
        let minute = Duration::from_secs(60);
        assert_eq!(
            numbers(waiting.remove_excess(begin + minute, minute, 3 * LEAST_BYTES)),
            [0, 2, 3]
        );
        let span = (TraceId([1; 16]).hash(), SpanId([1; 8]));
        assert_eq!(numbers(waiting.of_spans(TenantId(2), [span, span].into_iter())), [4, 5]);
        assert_eq!(waiting.remove(&waiting.all()).len(), 3);
        assert_eq!(waiting.bytes(), 0);
    }
}
