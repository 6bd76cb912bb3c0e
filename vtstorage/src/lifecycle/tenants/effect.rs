//! Describes the effect and cost of changing a tenant's retention or quota, for the operator who has to confirm it. It
//! does no I/O.

use crate::lifecycle::describe_recovery_after_trash;
use common_base::config::{ByteSize, Period};
use common_cluster::{DailyUsage, QuotaAction, TenantPolicy, TenantRetention, UsageByDay};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::cmp::Ordering;
use std::ops::Range;

/// Number of past days from which a tenant's future usage is extrapolated.
const RECENT_DAYS: u32 = 7;

/// The state of one tenant before and after a request.
pub(super) struct TenantPolicyEffect<'a> {
    pub(super) tenant: TenantId,
    pub(super) before: &'a TenantRetention,
    pub(super) after: &'a TenantRetention,
    pub(super) usage_by_day: &'a UsageByDay,
    pub(super) today: Date,
    pub(super) default_retention: Period,
    pub(super) trash_period: Period,
    /// True if partitions move to object storage.
    pub(super) has_bucket: bool,
    /// The `--addr` flag with which `vtctl` reaches this process, with a leading space.
    pub(super) addr_flag: &'a str,
}

impl TenantPolicyEffect<'_> {
    pub(super) fn describe(&self) -> String {
        let sentences = [
            self.describe_retention(),
            self.describe_quota(),
            Some(self.describe_usage()),
            self.describe_first_day_change(),
            self.describe_growth(),
            self.describe_ingestion(),
        ];
        let is_same = self.before.policy == self.after.policy;
        let same = is_same.then(|| format!("Tenant {} already has this retention and quota.", self.tenant));
        let all: Vec<String> = same.into_iter().chain(sentences.into_iter().flatten()).collect();
        all.join(" ")
    }

    fn describe_retention(&self) -> Option<String> {
        let before = self.before.policy.retention_days;
        let after = self.after.policy.retention_days;
        let format_retention = |days: Option<u32>| match days {
            Some(days) => format!("{days}d"),
            None => format!("{} (the default retention)", self.default_retention),
        };
        (before != after).then(|| {
            let before = format_retention(before);
            let after = format_retention(after);
            format!(
                "Spans of tenant {} will be kept for {after} instead of {before}.",
                self.tenant
            )
        })
    }

    fn describe_quota(&self) -> Option<String> {
        let before = self.before.policy;
        let after = self.after.policy;
        let tenant = self.tenant;
        if (before.max_bytes, before.at_limit) == (after.max_bytes, after.at_limit) {
            return None;
        }
        let Some(quota) = after.max_bytes.map(ByteSize::new) else {
            return Some(format!("Tenant {tenant} will have no quota."));
        };
        let consequence = match after.at_limit {
            QuotaAction::Refuse => "its new spans are rejected",
            QuotaAction::DropOldestDay => "its oldest partitions are deleted",
        };
        Some(format!(
            "Tenant {tenant} will have a quota, max_bytes={quota}: beyond it, {consequence}."
        ))
    }

    fn describe_usage(&self) -> String {
        match self.before.visible_usage(self.usage_by_day) {
            DailyUsage { spans: 0, .. } => "It has no spans now.".to_owned(),
            usage => format!("It has {} now.", format_usage(usage)),
        }
    }

    fn describe_first_day_change(&self) -> Option<String> {
        let before = self.before.first_day;
        let after = self.after.first_day;
        match after.cmp(&before) {
            Ordering::Equal => None,
            Ordering::Greater => Some(self.describe_deletion(before..after)),
            Ordering::Less => {
                let restored = match self.usage_in(after.max(self.before.first_stored_day())..before) {
                    DailyUsage { spans: 0, .. } => String::new(),
                    usage => format!(" Spans in the trash will be restored: {}.", format_usage(usage)),
                };
                Some(format!(
                    "Its spans from {after} on will be accepted.{restored} Permanently deleted spans are not restored."
                ))
            }
        }
    }

    fn describe_deletion(&self, days: Range<Date>) -> String {
        let first = days.end;
        let usage = self.usage_in(days);
        if usage.spans == 0 {
            return format!("Its spans from {first} on will be kept; it has no earlier ones.");
        }
        let deleted = format!(
            "Its spans that started before {first} will be deleted: {}.",
            format_usage(usage)
        );
        let recovery = describe_recovery_after_trash(self.has_bucket);
        if self.trash_period.is_zero() {
            format!("{deleted} {recovery}")
        } else {
            format!(
                "{deleted} They disappear from queries immediately, and stay in the trash for {} unless their disk \
                 space is needed: until then, `{}` restores them. {recovery}",
                self.trash_period,
                tenants_command(
                    self.tenant,
                    &policy_arguments(self.before.policy, self.after.policy),
                    self.addr_flag
                )
            )
        }
    }

    /// Describes the storage cost of a longer retention.
    fn describe_growth(&self) -> Option<String> {
        let policy = self.after.policy;
        let is_longer =
            policy.retention_days != self.before.policy.retention_days && self.after.first_day < self.before.first_day;
        let from = self.today.saturating_sub(RECENT_DAYS);
        let (first, _) = self.usage_by_day.range(from..self.today).next().filter(|_| is_longer)?;
        let daily = self.usage_in(*first..self.today).bytes / u64::from(self.today.days_since(*first));
        let days = u64::from(self.today.days_since(self.after.first_day)) + 1;
        let projected = daily.saturating_mul(days);
        let quota_note = if policy.max_bytes.is_some_and(|max_bytes| projected > max_bytes) {
            ", which is more than its quota"
        } else {
            ""
        };
        (daily > 0).then(|| {
            format!(
                "At the recent rate of {} per day, it will grow to {}{quota_note}.",
                ByteSize::rounded(daily),
                ByteSize::rounded(projected)
            )
        })
    }

    fn describe_ingestion(&self) -> Option<String> {
        let reason = match self.after.policy.at_limit {
            QuotaAction::Refuse => "",
            QuotaAction::DropOldestDay => ": today's spans alone exceed its quota",
        };
        match (self.before.verdict.is_full, self.after.verdict.is_full) {
            (false, true) => Some(format!("Its new spans will be rejected from now on{reason}.")),
            (true, true) => Some(format!("Its new spans will still be rejected{reason}.")),
            (true, false) => Some("Its new spans will be accepted again.".to_owned()),
            (false, false) => None,
        }
    }

    fn usage_in(&self, days: Range<Date>) -> DailyUsage {
        let in_range = self.usage_by_day.iter().filter(|(day, _)| days.contains(day));
        in_range.map(|(_, usage)| *usage).sum()
    }
}

/// Formats the `vtctl` arguments that change the policy from `current` to `target`.
fn policy_arguments(target: TenantPolicy, current: TenantPolicy) -> String {
    let retention = (target.retention_days != current.retention_days).then(|| match target.retention_days {
        Some(days) => format!("retention={days}d"),
        None => "retention=default".to_owned(),
    });
    let max_bytes = (target.max_bytes != current.max_bytes).then(|| match target.max_bytes {
        Some(bytes) => format!("max_bytes={}", ByteSize::new(bytes)),
        None => "max_bytes=none".to_owned(),
    });
    let is_action_changed = target.at_limit != current.at_limit && target.max_bytes.is_some();
    let at_limit = is_action_changed.then(|| match target.at_limit {
        QuotaAction::Refuse => "at_limit=refuse".to_owned(),
        QuotaAction::DropOldestDay => "at_limit=drop_oldest_day".to_owned(),
    });
    let all: Vec<String> = [retention, max_bytes, at_limit].into_iter().flatten().collect();
    if all.is_empty() {
        // The policy is unchanged, but its quota is now exceeded.
        "max_bytes=none".to_owned()
    } else {
        all.join(" ")
    }
}

/// Formats the `vtctl` command that applies these settings to a tenant.
pub(super) fn tenants_command(tenant: TenantId, settings: &str, addr_flag: &str) -> String {
    format!("vtctl tenants {tenant} {settings} --yes{addr_flag}")
}

fn format_usage(usage: DailyUsage) -> String {
    let noun = if usage.spans == 1 { "span" } else { "spans" };
    match usage.bytes {
        // All these spans are still in the WAL.
        0 => format!("{} {noun}", usage.spans),
        bytes => format!("{} {noun} in {}", usage.spans, ByteSize::rounded(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{DefaultRetention, TenantChange, TenantOverrides};

    /// 2026-12-20
    const TODAY: Date = Date(20_807);

    /// Applies the policies in turn to a tenant with 1,000 spans and 1.5 GiB per day, under a default retention of a
    /// week. Returns the effect of the last one.
    fn effect(policies: &[(Option<u32>, Option<u64>, QuotaAction)]) -> String {
        let defaults = DefaultRetention {
            today: Some(TODAY),
            first_day: TODAY - 7,
            ..DefaultRetention::default()
        };
        let usage = DailyUsage {
            spans: 1_000,
            bytes: 3 << 29,
        };
        let usage_by_day: UsageByDay = (TODAY - 7).through(TODAY).map(|day| (day, usage)).collect();
        let mut overrides = TenantOverrides::default();
        let tenant = TenantId::new(5, 0);
        let mut before = TenantRetention::default();
        for (retention_days, gibibytes, at_limit) in policies.iter().copied() {
            before = overrides.get_or_default(tenant, &defaults);
            let policy = TenantPolicy {
                retention_days,
                max_bytes: gibibytes.map(|gibibytes| gibibytes << 30),
                at_limit,
            };
            overrides
                .apply(&TenantChange::Set { tenant, policy }, &defaults)
                .unwrap();
            let verdict = overrides
                .get_or_default(tenant, &defaults)
                .evaluate_quota(&usage_by_day, TODAY);
            let quota_change = TenantChange::RecordVerdict {
                tenant,
                policy,
                verdict,
            };
            overrides.apply(&quota_change, &defaults).unwrap();
        }
        let outcome = TenantPolicyEffect {
            tenant,
            before: &before,
            after: &overrides.get_or_default(tenant, &defaults),
            usage_by_day: &usage_by_day,
            today: TODAY,
            default_retention: Period::from_days(7),
            trash_period: Period::from_secs(12 * 3_600),
            has_bucket: false,
            addr_flag: "",
        };
        outcome.describe()
    }

    #[test]
    fn describes_what_a_retention_deletes_or_costs() {
        let keep = |days| (Some(days), None, QuotaAction::Refuse);
        assert_eq!(
            effect(&[keep(1)]),
            "Spans of tenant 5:0 will be kept for 1d instead of 7d (the default retention). It has 8000 spans in \
             12.0GiB now. Its spans that started before 2026-12-19 will be deleted: 6000 spans in 9.0GiB. They \
             disappear from queries immediately, and stay in the trash for 12h unless their disk space is needed: \
             until then, `vtctl tenants 5:0 retention=default --yes` restores them. After that, only a backup can \
             restore them."
        );
        assert_eq!(
            effect(&[keep(1), keep(90)]),
            "Spans of tenant 5:0 will be kept for 90d instead of 1d. It has 2000 spans in 3.0GiB now. Its spans from \
             2026-09-21 on will be accepted. Spans in the trash will be restored: 6000 spans in 9.0GiB. Permanently \
             deleted spans are not restored. At the recent rate of 1.5GiB per day, it will grow to 136.5GiB."
        );
    }

    #[test]
    fn describes_what_a_quota_deletes_or_rejects() {
        let reject = QuotaAction::Refuse;
        let drop = QuotaAction::DropOldestDay;
        for (policies, part) in [
            (
                vec![(None, Some(10), reject)],
                "now. Its new spans will be rejected from now on.",
            ),
            (
                vec![(None, Some(10), drop)],
                "before 2026-12-15 will be deleted: 2000 spans",
            ),
            (vec![(None, Some(10), drop)], "`vtctl tenants 5:0 max_bytes=none --yes`"),
            (vec![(None, Some(1), drop)], "today's spans alone exceed its quota"),
            (
                vec![(None, Some(1), drop), (None, Some(20), drop)],
                "will be restored: 7000 spans",
            ),
            (vec![(None, Some(1), reject), (None, None, reject)], "accepted again"),
        ] {
            let effect = effect(&policies);
            assert!(effect.contains(part), "{effect}");
        }
    }

    #[test]
    fn no_backup_is_promised_for_days_in_tiered_storage() {
        let retention = TenantRetention::default();
        let effect = TenantPolicyEffect {
            tenant: TenantId(5),
            before: &retention,
            after: &retention,
            usage_by_day: &UsageByDay::from([(TODAY - 9, DailyUsage { spans: 1, bytes: 1 })]),
            today: TODAY,
            default_retention: Period::from_days(30),
            trash_period: Period::from_days(1),
            has_bucket: true,
            addr_flag: "",
        };
        let text = effect.describe_deletion(Date::MIN..TODAY);
        assert!(text.contains("the days in tiered storage are lost"), "{text}");
    }
}
