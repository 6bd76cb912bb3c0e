//! Tenants with a retention or a quota of their own: which days each sees, and which it has in its bin. Pure: for a cluster and for a
//! store that is alone.
//!
//! A tenant that is not listed has the [`GeneralDays`]. A day's partition stays for as long as any tenant keeps the day. What other
//! tenants have in it each node takes out by itself, whenever it comes to it: nobody sees, copies or compares those spans any more.

use super::bin::Bin;
use crate::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All nodes are sent the whole list with each state.
const MOST_TENANT_POLICIES: usize = 1_000;

/// What happens when a tenant stores more than its quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AtLimit {
    /// New spans are refused
    #[default]
    Refuse,
    /// Its oldest days go into the bin. Today never does: where that alone is too much, new spans are refused
    DropOldestDay,
}

/// What an operator has decided for a tenant. The default is what all others have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TenantPolicy {
    /// It sees today and so many days before; `None` where the general retention holds
    pub retention_days: Option<u32>,
    /// What one copy of the days that it sees may take on disk
    pub max_bytes: Option<u64>,
    pub at_limit: AtLimit,
}

/// What has come of a tenant's quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct QuotaVerdict {
    /// Days before this one have made room; 0 where none has
    pub first_day: u32,
    /// New spans are refused
    pub is_full: bool,
}

/// What is stored of one tenant and day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DayStock {
    pub spans: u64,
    /// Of blocks: spans that are only in the log yet do not count
    pub bytes: u64,
}

/// By day, since 1970-01-01, UTC.
pub type DayStocks = BTreeMap<u32, DayStock>;

impl std::iter::Sum for DayStock {
    fn sum<I: Iterator<Item = Self>>(days: I) -> Self {
        days.fold(Self::default(), |sum, day| Self {
            spans: sum.spans.saturating_add(day.spans),
            bytes: sum.bytes.saturating_add(day.bytes),
        })
    }
}

/// The days of tenants that are not listed. All count from 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GeneralDays {
    /// The day that age is counted from, once that is known
    pub today: Option<u32>,
    /// The first day that is shown
    pub first_day: u32,
    /// The first day that the disks have room for. It holds for listed tenants, too
    pub first_with_room: u32,
    pub bin: Bin,
}

/// One tenant.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TenantDays {
    pub policy: TenantPolicy,
    pub verdict: QuotaVerdict,
    /// The first day that it sees
    pub first_day: u32,
    /// A matter of the storage nodes: others see an empty one
    pub bin: Bin,
}

impl TenantDays {
    /// The first day of which its spans have to be on the disks.
    pub fn gone_before(&self) -> u32 {
        self.bin.gone_before(self.first_day)
    }

    /// Whether its quota says which day it sees first, and not its age.
    pub fn is_cut_by_quota(&self) -> bool {
        self.verdict.first_day > 0 && self.verdict.first_day >= self.first_day
    }

    /// What it has of the days that it sees.
    pub fn shown(&self, stocks: &DayStocks) -> DayStock {
        stocks.range(self.first_day..).map(|(_, stock)| *stock).sum()
    }

    /// What follows from its quota, if it has `stocks`. Days that have made room stay away: deleted ones would fit again.
    pub fn judge(&self, stocks: &DayStocks, today: u32) -> QuotaVerdict {
        let Some(max_bytes) = self.policy.max_bytes else {
            return QuotaVerdict::default();
        };
        let (mut first_day, mut bytes) = (self.verdict.first_day, self.shown(stocks).bytes);
        for (day, stock) in stocks.range(self.first_day..) {
            if bytes <= max_bytes || *day >= today || self.policy.at_limit == AtLimit::Refuse {
                break;
            }
            (first_day, bytes) = (day + 1, bytes.saturating_sub(stock.bytes));
        }
        QuotaVerdict {
            first_day,
            is_full: bytes > max_bytes,
        }
    }

    fn follow(&mut self, general: &GeneralDays) {
        let by_age = match (self.policy.retention_days, general.today) {
            (Some(days), Some(today)) => today.saturating_sub(days),
            _ => general.first_day,
        };
        // A wrong clock may have been set right since.
        self.verdict.first_day = self.verdict.first_day.min(general.today.unwrap_or_default());
        let first_day = by_age.max(general.first_with_room).max(self.verdict.first_day);
        let was = std::mem::replace(&mut self.first_day, first_day);
        self.bin.follow(was, first_day, first_day == general.first_with_room);
    }

    /// A quota that lets more be kept brings back what the former one has put into the bin.
    fn set(&mut self, policy: TenantPolicy) {
        let was = std::mem::replace(&mut self.policy, policy);
        let most = |policy: TenantPolicy| policy.max_bytes.unwrap_or(u64::MAX);
        if most(policy) > most(was) || policy.at_limit != was.at_limit {
            self.verdict = QuotaVerdict::default();
        }
    }
}

/// A change about one tenant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TenantChange {
    /// An operator decides.
    Set { tenant: TenantId, policy: TenantPolicy },
    /// Somebody has counted what it stores. Nothing comes of it if the tenant has another policy by now.
    Judge {
        tenant: TenantId,
        policy: TenantPolicy,
        verdict: QuotaVerdict,
    },
}

/// All tenants that have other days than the general ones, or may come to have.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ListedTenants(BTreeMap<TenantId, TenantDays>);

impl FromIterator<(TenantId, TenantDays)> for ListedTenants {
    fn from_iter<I: IntoIterator<Item = (TenantId, TenantDays)>>(tenants: I) -> Self {
        Self(tenants.into_iter().collect())
    }
}

impl ListedTenants {
    pub fn get(&self, tenant: TenantId) -> Option<&TenantDays> {
        self.0.get(&tenant)
    }

    /// Of any tenant, listed or not.
    pub fn days_of(&self, tenant: TenantId, general: &GeneralDays) -> TenantDays {
        self.get(tenant).cloned().unwrap_or_else(|| TenantDays {
            first_day: general.first_day,
            bin: general.bin.clone(),
            ..TenantDays::default()
        })
    }

    /// Ascending.
    pub fn iter(&self) -> impl Iterator<Item = (TenantId, &TenantDays)> + Clone {
        self.0.iter().map(|(tenant, days)| (*tenant, days))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// In days; `None` where the general one holds.
    pub fn retention_of(&self, tenant: TenantId) -> Option<u32> {
        self.get(tenant)?.policy.retention_days
    }

    pub fn bins(&self) -> impl Iterator<Item = &Bin> + Clone {
        self.0.values().map(|days| &days.bin)
    }

    /// Ages or empties all bins.
    pub fn change_bins(&mut self, change: impl Fn(&mut Bin)) {
        self.0.values_mut().for_each(|days| change(&mut days.bin));
    }

    /// Carries out a change.
    ///
    /// # Errors
    /// Says why it cannot be meant. Nothing is changed then.
    pub fn change(&mut self, change: &TenantChange, general: &GeneralDays) -> Result<(), String> {
        match *change {
            TenantChange::Set { tenant, policy } => {
                self.check(tenant, policy)?;
                let mut days = self.days_of(tenant, general);
                days.set(policy);
                self.0.insert(tenant, days);
            }
            TenantChange::Judge {
                tenant,
                policy,
                verdict,
            } => {
                if let Some(days) = self.0.get_mut(&tenant).filter(|days| days.policy == policy) {
                    let first_day = verdict.first_day.max(days.verdict.first_day);
                    days.verdict = QuotaVerdict { first_day, ..verdict };
                }
            }
        }
        self.follow(general);
        Ok(())
    }

    fn check(&self, tenant: TenantId, policy: TenantPolicy) -> Result<(), String> {
        if policy.retention_days == Some(0) {
            return Err("the retention must be at least one day".to_owned());
        }
        if policy.max_bytes == Some(0) {
            return Err("a quota of 0 bytes would allow no data; use max_bytes=none to remove the quota".to_owned());
        }
        match self.0.len() >= MOST_TENANT_POLICIES && !self.0.contains_key(&tenant) {
            true => Err(format!(
                "the limit of {MOST_TENANT_POLICIES} tenants with their own retention or quota is reached"
            )),
            false => Ok(()),
        }
    }

    /// To be called whenever the general days have changed. A tenant without a policy is listed until its bin is of no more use.
    pub fn follow(&mut self, general: &GeneralDays) {
        self.0.retain(|_, days| {
            days.follow(general);
            let has_own_bin = !days.bin.lots().is_empty() && days.bin != general.bin;
            days.policy != TenantPolicy::default() || has_own_bin
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: u32 = 20_000;
    const TENANT: TenantId = TenantId(5);

    fn general() -> GeneralDays {
        GeneralDays {
            today: Some(TODAY),
            first_day: TODAY - 7,
            ..GeneralDays::default()
        }
    }

    fn keep(days: u32) -> TenantPolicy {
        TenantPolicy {
            retention_days: Some(days),
            ..TenantPolicy::default()
        }
    }

    fn quota(bytes: u64, at_limit: AtLimit) -> TenantPolicy {
        TenantPolicy {
            retention_days: None,
            max_bytes: Some(bytes),
            at_limit,
        }
    }

    /// By how many days the first one that is shown, and the first one that is stored, are behind today.
    fn ages(tenants: &ListedTenants) -> (u32, u32) {
        let days = tenants.days_of(TENANT, &general());
        (TODAY - days.first_day, TODAY - days.gone_before())
    }

    fn set(tenants: &mut ListedTenants, policy: TenantPolicy) -> (u32, u32) {
        let tenant = TENANT;
        tenants
            .change(&TenantChange::Set { tenant, policy }, &general())
            .unwrap();
        ages(tenants)
    }

    /// With 100 bytes a day, for ten days. Gives whether new spans are refused.
    fn judge(tenants: &mut ListedTenants) -> bool {
        let stocks = (TODAY - 9..=TODAY).map(|day| (day, DayStock { spans: 1, bytes: 100 }));
        let days = tenants.days_of(TENANT, &general());
        let change = TenantChange::Judge {
            tenant: TENANT,
            policy: days.policy,
            verdict: days.judge(&stocks.collect(), TODAY),
        };
        tenants.change(&change, &general()).unwrap();
        tenants.get(TENANT).unwrap().verdict.is_full
    }

    #[test]
    fn a_retention_is_shorter_or_longer_and_can_be_taken_back() {
        let mut tenants = ListedTenants::default();
        assert_eq!(set(&mut tenants, keep(1)), (1, 7));
        assert_eq!(set(&mut tenants, keep(90)), (90, 90));
        assert_eq!(set(&mut tenants, TenantPolicy::default()), (7, 90));
        tenants.change_bins(|bin| bin.empty_before(u32::MAX));
        tenants.follow(&general());
        assert!(tenants.is_empty());
    }

    #[test]
    fn a_disk_without_room_cuts_every_retention() {
        let mut tenants = ListedTenants::default();
        set(&mut tenants, keep(90));
        tenants.follow(&GeneralDays {
            first_with_room: TODAY - 30,
            ..general()
        });
        assert_eq!(ages(&tenants), (30, 90));
        assert!(tenants.bins().all(Bin::has_days_for_room));
    }

    #[test]
    fn a_quota_refuses_or_takes_the_oldest_days_but_never_today() {
        let mut tenants = ListedTenants::default();
        for (policy, is_full, shown) in [
            (quota(800, AtLimit::Refuse), false, 7),
            (quota(799, AtLimit::Refuse), true, 7),
            (quota(799, AtLimit::DropOldestDay), false, 6),
            (quota(300, AtLimit::DropOldestDay), false, 2),
            (quota(99, AtLimit::DropOldestDay), true, 0),
            (quota(500, AtLimit::DropOldestDay), false, 4),
            (quota(500, AtLimit::Refuse), true, 7),
        ] {
            set(&mut tenants, policy);
            assert_eq!(
                (judge(&mut tenants), ages(&tenants)),
                (is_full, (shown, 7)),
                "{policy:?}"
            );
        }
    }

    #[test]
    fn a_verdict_on_a_former_quota_does_nothing() {
        let mut tenants = ListedTenants::default();
        set(&mut tenants, quota(5_000, AtLimit::DropOldestDay));
        let late = TenantChange::Judge {
            tenant: TENANT,
            policy: quota(5, AtLimit::DropOldestDay),
            verdict: QuotaVerdict {
                first_day: TODAY,
                is_full: true,
            },
        };
        let before = tenants.clone();
        tenants.change(&late, &general()).unwrap();
        assert_eq!(tenants, before);
    }

    #[test]
    fn what_cannot_be_meant_changes_nothing() {
        let listed = (0..MOST_TENANT_POLICIES as u64).map(|tenant| (TenantId(tenant), TenantDays::default()));
        let before: ListedTenants = listed.collect();
        let mut tenants = before.clone();
        for (tenant, policy) in [
            (TENANT, keep(0)),
            (TENANT, quota(0, AtLimit::Refuse)),
            (TenantId(u64::MAX), keep(1)),
        ] {
            assert!(
                tenants
                    .change(&TenantChange::Set { tenant, policy }, &general())
                    .is_err()
            );
            assert_eq!(tenants, before);
        }
    }

    #[test]
    fn it_is_written_as_the_release_that_brought_it_did() {
        let written = r#"{"5":{"policy":{"retention_days":90,"max_bytes":1000,"at_limit":"drop_oldest_day"},
            "verdict":{"first_day":0,"is_full":false},"first_day":19910,"bin":{"lots":[]}}}"#;
        let mut tenants = ListedTenants::default();
        let policy = TenantPolicy {
            retention_days: Some(90),
            ..quota(1_000, AtLimit::DropOldestDay)
        };
        set(&mut tenants, policy);
        assert_eq!(serde_json::from_str::<ListedTenants>(written).unwrap(), tenants);
    }
}
