//! The CPU time that queries have taken, by minute and tenant, and by the values that they asked for.

use common::contract::Payer;
use common::ids::TenantId;
use common::time::{TimeRange, UnixNanos};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const MINUTE: u64 = 60_000_000_000;
pub(crate) const NANOS_PER_HOUR: u64 = 60 * MINUTE;

/// Entries that are kept: some 8 MB.
const MOST: usize = 100_000;

/// Values of attributes that all spans have which a query finds, such as the name of a service. They are kept as hashes: what somebody
/// has searched for is shown to nobody, and is not here when it is erased.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct NamedValues([Option<u64>; 3]);

impl NamedValues {
    pub fn hash(key: &str, value: &str) -> u64 {
        xxh3_64_with_seed(value.as_bytes(), xxh3_64(key.as_bytes()))
    }

    pub fn hashes(self) -> impl Iterator<Item = u64> {
        self.0.into_iter().flatten()
    }

    pub fn has(self, hash: u64) -> bool {
        self.0.contains(&Some(hash))
    }
}

/// Takes as many different hashes as there is room for.
impl FromIterator<u64> for NamedValues {
    fn from_iter<I: IntoIterator<Item = u64>>(hashes: I) -> Self {
        let mut named = Self::default();
        for hash in hashes {
            if !named.has(hash)
                && let Some(free) = named.0.iter_mut().find(|place| place.is_none())
            {
                *free = Some(hash);
            }
        }
        named
    }
}

/// Queries that count together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct CpuAccount {
    /// The minute in which they began, or the hour where that is long ago or was before the start
    pub time: UnixNanos,
    pub tenant: TenantId,
    pub named: NamedValues,
}

impl CpuAccount {
    fn of_hour(time: UnixNanos, tenant: TenantId) -> Self {
        Self {
            time: UnixNanos(time.0 - time.0 % NANOS_PER_HOUR),
            tenant,
            named: NamedValues::default(),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct QueryCpu(Mutex<Accounts>);

#[derive(Debug, Default)]
struct Accounts {
    nanos: BTreeMap<CpuAccount, u64>,
    /// The hours that are not written down as they are
    changed: BTreeSet<UnixNanos>,
}

impl Accounts {
    fn add(&mut self, account: CpuAccount, more: u64) {
        let nanos = self.nanos.entry(account).or_default();
        *nanos = nanos.saturating_add(more);
        if self.nanos.len() > MOST {
            make_room(&mut self.nanos);
        }
    }
}

impl QueryCpu {
    /// Who pays for a query that begins `now`.
    pub(crate) fn payer(self: &Arc<Self>, now: UnixNanos, tenant: TenantId, named: NamedValues) -> Box<dyn Payer> {
        let time = UnixNanos(now.0 - now.0 % MINUTE);
        Box::new(Bill(self.clone(), CpuAccount { time, tenant, named }))
    }

    /// The accounts of a range of time.
    pub(crate) fn within(&self, range: TimeRange) -> Vec<(CpuAccount, u64)> {
        let first = CpuAccount {
            time: range.start,
            ..CpuAccount::default()
        };
        let accounts = self.0.lock();
        let found = accounts.nanos.range(first..).take_while(|(of, _)| of.time <= range.end);
        found.map(|(account, nanos)| (*account, *nanos)).collect()
    }

    /// The hours that have changed since the last call, each with the nanoseconds of its tenants.
    pub(crate) fn take_changed(&self) -> Vec<(UnixNanos, Vec<(TenantId, u64)>)> {
        let changed = std::mem::take(&mut self.0.lock().changed);
        let of_hour = |hour: UnixNanos| {
            let mut tenants: BTreeMap<TenantId, u64> = BTreeMap::new();
            let last = UnixNanos(hour.0.saturating_add(NANOS_PER_HOUR - 1));
            for (account, nanos) in self.within(TimeRange::new(hour, last)) {
                *tenants.entry(account.tenant).or_default() += nanos;
            }
            (hour, tenants.into_iter().collect())
        };
        changed.into_iter().map(of_hour).collect()
    }

    /// Adds what was written down of an hour.
    pub(crate) fn restore(&self, hour: UnixNanos, tenants: &[(TenantId, u64)]) {
        let mut accounts = self.0.lock();
        for (tenant, nanos) in tenants {
            accounts.add(CpuAccount::of_hour(hour, *tenant), *nanos);
        }
    }
}

#[derive(Debug)]
struct Bill(Arc<QueryCpu>, CpuAccount);

impl Payer for Bill {
    fn pay(&self, cpu: Duration) {
        let Self(all, account) = self;
        let mut accounts = all.0.lock();
        accounts.add(*account, u64::try_from(cpu.as_nanos()).unwrap_or(u64::MAX));
        accounts
            .changed
            .insert(CpuAccount::of_hour(account.time, account.tenant).time);
    }
}

/// The older half is kept by hour and tenant alone. Where that is not enough, the oldest go.
fn make_room(accounts: &mut BTreeMap<CpuAccount, u64>) {
    let older: Vec<_> = std::iter::from_fn(|| accounts.pop_first()).take(MOST / 2).collect();
    for (account, nanos) in older {
        let coarse = CpuAccount::of_hour(account.time, account.tenant);
        *accounts.entry(coarse).or_default() += nanos;
    }
    while accounts.len() > MOST / 4 * 3 {
        accounts.pop_first();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_accounts_take_little_room_and_lose_no_time() {
        let (cpu, queries) = (Arc::new(QueryCpu::default()), MOST as u64 + 10);
        for query in 0..queries {
            let payer = cpu.payer(
                UnixNanos(query * MINUTE / 10),
                TenantId(query % 2),
                [query].into_iter().collect(),
            );
            payer.pay(Duration::from_nanos(3));
        }
        let accounts = cpu.within(TimeRange::ALL);
        assert!(accounts.len() < MOST);
        let of_first = accounts.iter().filter(|(of, _)| of.tenant == TenantId(0));
        assert_eq!(of_first.map(|(_, nanos)| nanos).sum::<u64>(), 3 * queries / 2);
        assert!(accounts.iter().any(|(of, _)| of.named.has(queries - 1)));
    }
}
