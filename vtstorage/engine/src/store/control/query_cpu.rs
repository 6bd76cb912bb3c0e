//! Accounts for the CPU time of queries by minute, tenant and the attribute values that they filter on.

use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::CpuChargeTarget;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const NANOS_PER_MINUTE: u64 = 60_000_000_000;
pub(crate) const NANOS_PER_HOUR: u64 = 60 * NANOS_PER_MINUTE;

/// Maximum number of accounts, which take about 8 MB.
const MAX_ACCOUNTS: usize = 100_000;

/// Attribute values that every span matching a query must have, such as a service name. Only their hashes are stored,
/// so search terms are never exposed and do not remain here after an erasure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct FilterValueHashes([Option<u64>; 3]);

impl FilterValueHashes {
    pub fn hash(key: &str, value: &str) -> u64 {
        xxh3_64_with_seed(value.as_bytes(), xxh3_64(key.as_bytes()))
    }

    pub fn hashes(self) -> impl Iterator<Item = u64> {
        self.0.into_iter().flatten()
    }

    pub fn contains(self, hash: u64) -> bool {
        self.0.contains(&Some(hash))
    }
}

/// Collects as many distinct hashes as fit.
impl FromIterator<u64> for FilterValueHashes {
    fn from_iter<I: IntoIterator<Item = u64>>(hashes: I) -> Self {
        let mut values = Self::default();
        for hash in hashes {
            if !values.contains(hash)
                && let Some(free) = values.0.iter_mut().find(|entry| entry.is_none())
            {
                *free = Some(hash);
            }
        }
        values
    }
}

/// The key under which the CPU time of queries is aggregated.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct CpuAccount {
    /// The minute in which the queries started. Only the hour is kept for old accounts and for those from before the
    /// last restart.
    pub time: UnixNanos,
    pub tenant: TenantId,
    pub filter_values: FilterValueHashes,
}

impl CpuAccount {
    fn for_hour(time: UnixNanos, tenant: TenantId) -> Self {
        Self {
            time: UnixNanos(time.0 - time.0 % NANOS_PER_HOUR),
            tenant,
            filter_values: FilterValueHashes::default(),
        }
    }
}

/// CPU time of queries by account, shared by all queries of the store.
#[derive(Debug, Default)]
pub(crate) struct QueryCpuTracker(Mutex<CpuAccountTable>);

#[derive(Debug, Default)]
struct CpuAccountTable {
    nanos: BTreeMap<CpuAccount, u64>,
    /// Hours with changes that have not been persisted.
    changed: BTreeSet<UnixNanos>,
}

impl CpuAccountTable {
    fn add(&mut self, account: CpuAccount, added_nanos: u64) {
        let nanos = self.nanos.entry(account).or_default();
        *nanos = nanos.saturating_add(added_nanos);
        if self.nanos.len() > MAX_ACCOUNTS {
            compact_accounts(&mut self.nanos);
        }
    }
}

impl QueryCpuTracker {
    /// Returns the handle that is charged for a query that starts `now`.
    pub(crate) fn cpu_charge_target(
        self: &Arc<Self>,
        now: UnixNanos,
        tenant: TenantId,
        filter_values: FilterValueHashes,
    ) -> Box<dyn CpuChargeTarget> {
        let time = UnixNanos(now.0 - now.0 % NANOS_PER_MINUTE);
        Box::new(CpuAccountHandle(
            self.clone(),
            CpuAccount {
                time,
                tenant,
                filter_values,
            },
        ))
    }

    /// Returns the accounts in a time range.
    pub(crate) fn within(&self, range: TimeRange) -> Vec<(CpuAccount, u64)> {
        let first = CpuAccount {
            time: range.start,
            ..CpuAccount::default()
        };
        let accounts = self.0.lock();
        let found = accounts
            .nanos
            .range(first..)
            .take_while(|(account, _)| account.time <= range.end);
        found.map(|(account, nanos)| (*account, *nanos)).collect()
    }

    /// Returns the hours that changed since the last call, each with the CPU nanoseconds per tenant.
    pub(crate) fn take_changed(&self) -> Vec<(UnixNanos, Vec<(TenantId, u64)>)> {
        let changed = std::mem::take(&mut self.0.lock().changed);
        let hour_totals = |hour: UnixNanos| {
            let mut tenants: BTreeMap<TenantId, u64> = BTreeMap::new();
            let last = UnixNanos(hour.0.saturating_add(NANOS_PER_HOUR - 1));
            for (account, nanos) in self.within(TimeRange::new(hour, last)) {
                *tenants.entry(account.tenant).or_default() += nanos;
            }
            (hour, tenants.into_iter().collect())
        };
        changed.into_iter().map(hour_totals).collect()
    }

    /// Adds the persisted totals of an hour.
    pub(crate) fn restore(&self, hour: UnixNanos, tenants: &[(TenantId, u64)]) {
        let mut accounts = self.0.lock();
        for (tenant, nanos) in tenants {
            accounts.add(CpuAccount::for_hour(hour, *tenant), *nanos);
        }
    }
}

#[derive(Debug)]
struct CpuAccountHandle(Arc<QueryCpuTracker>, CpuAccount);

impl CpuChargeTarget for CpuAccountHandle {
    fn charge(&self, cpu: Duration) {
        let Self(tracker, account) = self;
        let mut accounts = tracker.0.lock();
        accounts.add(*account, u64::try_from(cpu.as_nanos()).unwrap_or(u64::MAX));
        accounts
            .changed
            .insert(CpuAccount::for_hour(account.time, account.tenant).time);
    }
}

/// Aggregates the older half of the accounts by hour and tenant only. If that is not enough, drops the oldest.
fn compact_accounts(accounts: &mut BTreeMap<CpuAccount, u64>) {
    let older: Vec<_> = std::iter::from_fn(|| accounts.pop_first())
        .take(MAX_ACCOUNTS / 2)
        .collect();
    for (account, nanos) in older {
        let coarse = CpuAccount::for_hour(account.time, account.tenant);
        *accounts.entry(coarse).or_default() += nanos;
    }
    while accounts.len() > MAX_ACCOUNTS / 4 * 3 {
        accounts.pop_first();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_bounds_accounts_and_preserves_cpu_time() {
        let cpu = Arc::new(QueryCpuTracker::default());
        let queries = MAX_ACCOUNTS as u64 + 10;
        for query in 0..queries {
            let cpu_charge_target = cpu.cpu_charge_target(
                UnixNanos(query * NANOS_PER_MINUTE / 10),
                TenantId(query % 2),
                [query].into_iter().collect(),
            );
            cpu_charge_target.charge(Duration::from_nanos(3));
        }
        let accounts = cpu.within(TimeRange::ALL);
        assert!(accounts.len() < MAX_ACCOUNTS);
        let first_tenant = accounts.iter().filter(|(account, _)| account.tenant == TenantId(0));
        assert_eq!(first_tenant.map(|(_, nanos)| nanos).sum::<u64>(), 3 * queries / 2);
        assert!(
            accounts
                .iter()
                .any(|(account, _)| account.filter_values.contains(queries - 1))
        );
    }
}
