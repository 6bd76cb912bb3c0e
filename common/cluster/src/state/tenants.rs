//! Per-tenant retention and quotas: which days each tenant sees, and which are in its trash. Pure logic, shared by
//! clusters and standalone stores.
//!
//! A tenant without overrides uses the [`DefaultRetention`]. A partition is kept as long as any tenant retains its day.
//! Each node removes the expired spans of the other tenants independently and at its own pace; those spans are no
//! longer queried, copied or compared.

use super::rejection::TenantRejection;
use super::trash::TrashState;
use common_model::date::Date;
use common_model::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Maximum number of tenants with overrides. Every state update sends the whole list to all nodes.
const MAX_TENANT_POLICIES: usize = 1_000;

/// The action taken when a tenant exceeds its storage quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum QuotaAction {
    /// New spans are rejected.
    #[default]
    Refuse,
    /// The tenant's oldest days are moved to the trash. Today is never dropped: if it exceeds the quota by itself, new
    /// spans are rejected.
    DropOldestDay,
}

/// The retention and quota that an operator has set for a tenant. The default value applies to all other tenants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TenantPolicy {
    /// The tenant sees today and this many earlier days. `None` selects the default retention.
    pub retention_days: Option<u32>,
    /// Maximum disk space for one replica of the tenant's visible days.
    pub max_bytes: Option<u64>,
    pub at_limit: QuotaAction,
}

/// The result of checking a tenant's quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct QuotaVerdict {
    /// Earlier days were dropped to meet the quota; 0 if none were.
    pub first_day: Date,
    /// True if new spans are rejected.
    pub is_full: bool,
}

/// The storage usage of one tenant on one day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DailyUsage {
    pub spans: u64,
    /// Bytes in blocks. Spans that are only in the WAL so far are not counted.
    pub bytes: u64,
}

/// Storage usage keyed by day.
pub type UsageByDay = BTreeMap<Date, DailyUsage>;

impl std::iter::Sum for DailyUsage {
    fn sum<I: Iterator<Item = Self>>(days: I) -> Self {
        days.fold(Self::default(), |sum, day| Self {
            spans: sum.spans.saturating_add(day.spans),
            bytes: sum.bytes.saturating_add(day.bytes),
        })
    }
}

/// The retention state of tenants without overrides.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DefaultRetention {
    /// The day that the age of partitions is measured from, once it is known.
    pub today: Option<Date>,
    /// The first visible day.
    pub first_day: Date,
    /// The first day that fits on the disks. It also applies to tenants with overrides.
    pub first_day_by_space: Date,
    pub trash: TrashState,
}

/// The policy and retention state of one tenant.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TenantRetention {
    pub policy: TenantPolicy,
    pub verdict: QuotaVerdict,
    /// The first day that the tenant sees.
    pub first_day: Date,
    /// Empty on insert and select nodes.
    #[serde(rename = "bin")]
    pub trash: TrashState,
}

impl TenantRetention {
    /// Returns the first day for which the tenant's spans must still be stored.
    pub fn first_stored_day(&self) -> Date {
        self.trash.first_stored_day(self.first_day)
    }

    /// True if the first visible day is determined by the quota rather than by age.
    pub fn is_limited_by_quota(&self) -> bool {
        self.verdict.first_day > Date::MIN && self.verdict.first_day >= self.first_day
    }

    /// Returns the total usage of the tenant's visible days.
    pub fn visible_usage(&self, usage: &UsageByDay) -> DailyUsage {
        usage.range(self.first_day..).map(|(_, day_usage)| *day_usage).sum()
    }

    /// Checks `usage` against the quota. Days that were dropped for the quota stay dropped; otherwise they would seem
    /// to fit again once deleted.
    pub fn evaluate_quota(&self, usage: &UsageByDay, today: Date) -> QuotaVerdict {
        let Some(max_bytes) = self.policy.max_bytes else {
            return QuotaVerdict::default();
        };
        let mut first_day = self.verdict.first_day;
        let mut bytes = self.visible_usage(usage).bytes;
        for (day, day_usage) in usage.range(self.first_day..) {
            if bytes <= max_bytes || *day >= today || self.policy.at_limit == QuotaAction::Refuse {
                break;
            }
            (first_day, bytes) = (*day + 1, bytes.saturating_sub(day_usage.bytes));
        }
        QuotaVerdict {
            first_day,
            is_full: bytes > max_bytes,
        }
    }

    fn update(&mut self, defaults: &DefaultRetention) {
        let by_age = match (self.policy.retention_days, defaults.today) {
            (Some(days), Some(today)) => today.saturating_sub(days),
            _ => defaults.first_day,
        };
        // A wrong clock may have been corrected in the meantime.
        self.verdict.first_day = self.verdict.first_day.min(defaults.today.unwrap_or_default());
        let first_day = by_age.max(defaults.first_day_by_space).max(self.verdict.first_day);
        let old_first_day = std::mem::replace(&mut self.first_day, first_day);
        self.trash
            .update_first_day(old_first_day, first_day, first_day == defaults.first_day_by_space);
    }

    /// Sets the policy. A more generous quota restores the days that the previous one moved to the trash.
    fn set_policy(&mut self, policy: TenantPolicy) {
        let old_policy = std::mem::replace(&mut self.policy, policy);
        let max_bytes = |policy: TenantPolicy| policy.max_bytes.unwrap_or(u64::MAX);
        if max_bytes(policy) > max_bytes(old_policy) || policy.at_limit != old_policy.at_limit {
            self.verdict = QuotaVerdict::default();
        }
    }
}

/// A change to the state of one tenant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TenantChange {
    /// An operator sets the tenant's policy.
    Set { tenant: TenantId, policy: TenantPolicy },
    /// Records the result of a quota check. Ignored if the tenant's policy has changed since the check.
    #[serde(rename = "Judge")]
    RecordVerdict {
        tenant: TenantId,
        policy: TenantPolicy,
        verdict: QuotaVerdict,
    },
}

/// All tenants whose retained days differ from the default, or may come to differ.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TenantOverrides(BTreeMap<TenantId, TenantRetention>);

impl FromIterator<(TenantId, TenantRetention)> for TenantOverrides {
    fn from_iter<I: IntoIterator<Item = (TenantId, TenantRetention)>>(tenants: I) -> Self {
        Self(tenants.into_iter().collect())
    }
}

impl TenantOverrides {
    pub fn get(&self, tenant: TenantId) -> Option<&TenantRetention> {
        self.0.get(&tenant)
    }

    /// Returns the retention state of any tenant, with or without overrides.
    pub fn get_or_default(&self, tenant: TenantId, defaults: &DefaultRetention) -> TenantRetention {
        self.get(tenant).cloned().unwrap_or_else(|| TenantRetention {
            first_day: defaults.first_day,
            trash: defaults.trash.clone(),
            ..TenantRetention::default()
        })
    }

    /// Iterates in ascending order of tenant id.
    pub fn iter(&self) -> impl Iterator<Item = (TenantId, &TenantRetention)> + Clone {
        self.0.iter().map(|(tenant, days)| (*tenant, days))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the tenant's retention in days; `None` if the default retention applies.
    pub fn retention_days(&self, tenant: TenantId) -> Option<u32> {
        self.get(tenant)?.policy.retention_days
    }

    pub fn trash_states(&self) -> impl Iterator<Item = &TrashState> + Clone {
        self.0.values().map(|days| &days.trash)
    }

    /// Applies `change` to every tenant's trash, to age or empty it.
    pub fn update_trash(&mut self, change: impl Fn(&mut TrashState)) {
        self.0.values_mut().for_each(|days| change(&mut days.trash));
    }

    /// Calls [`TrashState::extend_to`] for every tenant.
    pub(crate) fn extend_trash(&mut self, day: Date) {
        for retention in self.0.values_mut() {
            retention.trash.extend_to(day, retention.first_day);
        }
    }

    /// Applies a change.
    ///
    /// # Errors
    /// Returns the reason why the change is invalid. The state is left unchanged.
    pub fn apply(&mut self, change: &TenantChange, defaults: &DefaultRetention) -> Result<(), TenantRejection> {
        match *change {
            TenantChange::Set { tenant, policy } => {
                self.check(tenant, policy)?;
                let mut days = self.get_or_default(tenant, defaults);
                days.set_policy(policy);
                self.0.insert(tenant, days);
            }
            TenantChange::RecordVerdict {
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
        self.apply_defaults(defaults);
        Ok(())
    }

    fn check(&self, tenant: TenantId, policy: TenantPolicy) -> Result<(), TenantRejection> {
        if policy.retention_days == Some(0) {
            return Err(TenantRejection::ZeroRetention);
        }
        if policy.max_bytes == Some(0) {
            return Err(TenantRejection::ZeroQuota);
        }
        if self.0.len() >= MAX_TENANT_POLICIES && !self.0.contains_key(&tenant) {
            Err(TenantRejection::TooManyTenants(MAX_TENANT_POLICIES))
        } else {
            Ok(())
        }
    }

    /// Must be called whenever the default retention state has changed. A tenant without a policy keeps its entry until
    /// its own trash is no longer needed.
    pub fn apply_defaults(&mut self, defaults: &DefaultRetention) {
        self.0.retain(|_, days| {
            days.update(defaults);
            let has_own_trash = !days.trash.batches().is_empty() && days.trash != defaults.trash;
            days.policy != TenantPolicy::default() || has_own_trash
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: Date = Date(20_000);
    const TENANT: TenantId = TenantId(5);

    fn defaults() -> DefaultRetention {
        DefaultRetention {
            today: Some(TODAY),
            first_day: TODAY - 7,
            ..DefaultRetention::default()
        }
    }

    fn retention(days: u32) -> TenantPolicy {
        TenantPolicy {
            retention_days: Some(days),
            ..TenantPolicy::default()
        }
    }

    fn quota(bytes: u64, at_limit: QuotaAction) -> TenantPolicy {
        TenantPolicy {
            retention_days: None,
            max_bytes: Some(bytes),
            at_limit,
        }
    }

    /// Returns the ages in days of the first visible day and of the first stored day.
    fn ages(tenants: &TenantOverrides) -> (u32, u32) {
        let days = tenants.get_or_default(TENANT, &defaults());
        (
            TODAY.days_since(days.first_day),
            TODAY.days_since(days.first_stored_day()),
        )
    }

    fn set(tenants: &mut TenantOverrides, policy: TenantPolicy) -> (u32, u32) {
        let tenant = TENANT;
        tenants
            .apply(&TenantChange::Set { tenant, policy }, &defaults())
            .unwrap();
        ages(tenants)
    }

    /// Checks the quota against ten days of 100 bytes each. Returns true if new spans are rejected.
    fn check_quota(tenants: &mut TenantOverrides) -> bool {
        let usage = (TODAY - 9)
            .through(TODAY)
            .map(|day| (day, DailyUsage { spans: 1, bytes: 100 }));
        let days = tenants.get_or_default(TENANT, &defaults());
        let change = TenantChange::RecordVerdict {
            tenant: TENANT,
            policy: days.policy,
            verdict: days.evaluate_quota(&usage.collect(), TODAY),
        };
        tenants.apply(&change, &defaults()).unwrap();
        tenants.get(TENANT).unwrap().verdict.is_full
    }

    #[test]
    fn retention_override_can_be_shorter_or_longer_and_is_reversible() {
        let mut tenants = TenantOverrides::default();
        assert_eq!(set(&mut tenants, retention(1)), (1, 7));
        assert_eq!(set(&mut tenants, retention(90)), (90, 90));
        assert_eq!(set(&mut tenants, TenantPolicy::default()), (7, 90));
        tenants.update_trash(|trash| trash.empty_before(Date::MAX));
        tenants.apply_defaults(&defaults());
        assert!(tenants.is_empty());
    }

    #[test]
    fn full_disk_shortens_the_retention_of_every_tenant() {
        let mut tenants = TenantOverrides::default();
        set(&mut tenants, retention(90));
        tenants.apply_defaults(&DefaultRetention {
            first_day_by_space: TODAY - 30,
            ..defaults()
        });
        assert_eq!(ages(&tenants), (30, 90));
        assert!(tenants.trash_states().all(TrashState::has_days_for_disk_space));
    }

    #[test]
    fn quota_rejects_spans_or_drops_oldest_days_but_never_today() {
        let mut tenants = TenantOverrides::default();
        for (policy, is_full, visible_age) in [
            (quota(800, QuotaAction::Refuse), false, 7),
            (quota(799, QuotaAction::Refuse), true, 7),
            (quota(799, QuotaAction::DropOldestDay), false, 6),
            (quota(300, QuotaAction::DropOldestDay), false, 2),
            (quota(99, QuotaAction::DropOldestDay), true, 0),
            (quota(500, QuotaAction::DropOldestDay), false, 4),
            (quota(500, QuotaAction::Refuse), true, 7),
        ] {
            set(&mut tenants, policy);
            assert_eq!(
                (check_quota(&mut tenants), ages(&tenants)),
                (is_full, (visible_age, 7)),
                "{policy:?}"
            );
        }
    }

    #[test]
    fn verdict_for_an_outdated_quota_is_ignored() {
        let mut tenants = TenantOverrides::default();
        set(&mut tenants, quota(5_000, QuotaAction::DropOldestDay));
        let late = TenantChange::RecordVerdict {
            tenant: TENANT,
            policy: quota(5, QuotaAction::DropOldestDay),
            verdict: QuotaVerdict {
                first_day: TODAY,
                is_full: true,
            },
        };
        let before = tenants.clone();
        tenants.apply(&late, &defaults()).unwrap();
        assert_eq!(tenants, before);
    }

    #[test]
    fn invalid_policies_are_rejected() {
        let listed = (0..MAX_TENANT_POLICIES as u64).map(|tenant| (TenantId(tenant), TenantRetention::default()));
        let before: TenantOverrides = listed.collect();
        let mut tenants = before.clone();
        for (tenant, policy, reason) in [
            (TENANT, retention(0), TenantRejection::ZeroRetention),
            (TENANT, quota(0, QuotaAction::Refuse), TenantRejection::ZeroQuota),
            (
                TenantId(u64::MAX),
                retention(1),
                TenantRejection::TooManyTenants(MAX_TENANT_POLICIES),
            ),
        ] {
            assert_eq!(
                tenants.apply(&TenantChange::Set { tenant, policy }, &defaults()),
                Err(reason)
            );
            assert_eq!(tenants, before);
        }
    }

    #[test]
    fn released_json_format_is_still_readable() {
        let released_json = r#"{"5":{"policy":{"retention_days":90,"max_bytes":1000,"at_limit":"drop_oldest_day"},
            "verdict":{"first_day":0,"is_full":false},"first_day":19910,"bin":{"lots":[]}}}"#;
        let mut tenants = TenantOverrides::default();
        let policy = TenantPolicy {
            retention_days: Some(90),
            ..quota(1_000, QuotaAction::DropOldestDay)
        };
        set(&mut tenants, policy);
        assert_eq!(serde_json::from_str::<TenantOverrides>(released_json).unwrap(), tenants);
    }
}
