//! What another retention or quota of a tenant does and costs, in words for whoever has to decide. Pure.

use common::cluster::{AtLimit, DayStock, DayStocks, TenantDays, TenantPolicy};
use common::config::{ByteSize, Period};
use common::date::Date;
use common::ids::TenantId;
use std::cmp::Ordering;
use std::ops::Range;

/// What a tenant will need is told from so many days before today.
const RECENT_DAYS: u32 = 7;

/// One tenant before and after an order.
pub(super) struct Outcome<'a> {
    pub(super) tenant: TenantId,
    pub(super) before: &'a TenantDays,
    pub(super) after: &'a TenantDays,
    pub(super) stocks: &'a DayStocks,
    pub(super) today: u32,
    pub(super) general_retention: Period,
    pub(super) bin_period: Period,
    /// The flag by which vtctl reaches this process, after a blank
    pub(super) at: &'a str,
}

impl Outcome<'_> {
    pub(super) fn effect(&self) -> String {
        let sentences = [
            self.of_retention(),
            self.of_quota(),
            Some(self.of_stock()),
            self.of_days(),
            self.of_growth(),
            self.of_senders(),
        ];
        let is_same = self.before.policy == self.after.policy;
        let same = is_same.then(|| format!("Tenant {} already has this retention and quota.", self.tenant));
        let all: Vec<String> = same.into_iter().chain(sentences.into_iter().flatten()).collect();
        all.join(" ")
    }

    fn of_retention(&self) -> Option<String> {
        let (before, after) = (self.before.policy.retention_days, self.after.policy.retention_days);
        let named = |days: Option<u32>| match days {
            Some(days) => format!("{days}d"),
            None => format!("{} (the default retention)", self.general_retention),
        };
        (before != after).then(|| {
            let (before, after) = (named(before), named(after));
            format!(
                "Spans of tenant {} will be kept for {after} instead of {before}.",
                self.tenant
            )
        })
    }

    fn of_quota(&self) -> Option<String> {
        let (before, after, tenant) = (self.before.policy, self.after.policy, self.tenant);
        if (before.max_bytes, before.at_limit) == (after.max_bytes, after.at_limit) {
            return None;
        }
        let Some(quota) = after.max_bytes.map(ByteSize::new) else {
            return Some(format!("Tenant {tenant} will have no quota."));
        };
        let then = match after.at_limit {
            AtLimit::Refuse => "its new spans are rejected",
            AtLimit::DropOldestDay => "its oldest partitions are deleted",
        };
        Some(format!(
            "Tenant {tenant} will have a quota, max_bytes={quota}: beyond it, {then}."
        ))
    }

    fn of_stock(&self) -> String {
        match self.before.shown(self.stocks) {
            DayStock { spans: 0, .. } => "It has no spans now.".to_owned(),
            stock => format!("It has {} now.", amount(stock)),
        }
    }

    fn of_days(&self) -> Option<String> {
        let (before, after) = (self.before.first_day, self.after.first_day);
        match after.cmp(&before) {
            Ordering::Equal => None,
            Ordering::Greater => Some(self.of_deletion(before..after)),
            Ordering::Less => {
                let back = match self.within(after.max(self.before.gone_before())..before) {
                    DayStock { spans: 0, .. } => String::new(),
                    stock => format!(" Spans in the trash will be restored: {}.", amount(stock)),
                };
                Some(format!(
                    "Its spans from {} on will be accepted.{back} Permanently deleted spans are not restored.",
                    Date(after)
                ))
            }
        }
    }

    fn of_deletion(&self, days: Range<u32>) -> String {
        let (first, stock) = (Date(days.end), self.within(days));
        if stock.spans == 0 {
            return format!("Its spans from {first} on will be kept; it has no earlier ones.");
        }
        let deleted = format!(
            "Its spans that started before {first} will be deleted: {}.",
            amount(stock)
        );
        match self.bin_period.is_zero() {
            true => format!("{deleted} After that, only a backup can restore them."),
            false => format!(
                "{deleted} They disappear from queries immediately, and stay in the trash for {} unless their disk \
                 space is needed: until then, `{}` restores them. After that, only a backup can restore them.",
                self.bin_period,
                command(self.tenant, &settings(self.before.policy, self.after.policy), self.at)
            ),
        }
    }

    /// What a longer retention costs.
    fn of_growth(&self) -> Option<String> {
        let policy = self.after.policy;
        let is_longer =
            policy.retention_days != self.before.policy.retention_days && self.after.first_day < self.before.first_day;
        let from = self.today.saturating_sub(RECENT_DAYS);
        let (first, _) = self.stocks.range(from..self.today).next().filter(|_| is_longer)?;
        let daily = self.within(*first..self.today).bytes / u64::from(self.today - first);
        let days = u64::from(self.today.saturating_sub(self.after.first_day)) + 1;
        let all = daily.saturating_mul(days);
        let cut = match policy.max_bytes.is_some_and(|most| all > most) {
            true => ", which is more than its quota",
            false => "",
        };
        (daily > 0).then(|| {
            format!(
                "At the recent rate of {} per day, it will grow to {}{cut}.",
                about(daily),
                about(all)
            )
        })
    }

    fn of_senders(&self) -> Option<String> {
        let why = match self.after.policy.at_limit {
            AtLimit::Refuse => "",
            AtLimit::DropOldestDay => ": today's spans alone exceed its quota",
        };
        match (self.before.verdict.is_full, self.after.verdict.is_full) {
            (false, true) => Some(format!("Its new spans will be rejected from now on{why}.")),
            (true, true) => Some(format!("Its new spans will still be rejected{why}.")),
            (true, false) => Some("Its new spans will be accepted again.".to_owned()),
            (false, false) => None,
        }
    }

    fn within(&self, days: Range<u32>) -> DayStock {
        let within = self.stocks.iter().filter(|(day, _)| days.contains(day));
        within.map(|(_, stock)| *stock).sum()
    }
}

/// What has to be set to come to `wanted` from `now`.
fn settings(wanted: TenantPolicy, now: TenantPolicy) -> String {
    let retention = (wanted.retention_days != now.retention_days).then(|| match wanted.retention_days {
        Some(days) => format!("retention={days}d"),
        None => "retention=default".to_owned(),
    });
    let max_bytes = (wanted.max_bytes != now.max_bytes).then(|| match wanted.max_bytes {
        Some(bytes) => format!("max_bytes={}", ByteSize::new(bytes)),
        None => "max_bytes=none".to_owned(),
    });
    let is_other = wanted.at_limit != now.at_limit && wanted.max_bytes.is_some();
    let at_limit = is_other.then(|| match wanted.at_limit {
        AtLimit::Refuse => "at_limit=refuse".to_owned(),
        AtLimit::DropOldestDay => "at_limit=drop_oldest_day".to_owned(),
    });
    let all: Vec<String> = [retention, max_bytes, at_limit].into_iter().flatten().collect();
    match all.is_empty() {
        // The same quota is exceeded by now.
        true => "max_bytes=none".to_owned(),
        false => all.join(" "),
    }
}

/// The command that gives a tenant these settings.
pub(super) fn command(tenant: TenantId, settings: &str, at: &str) -> String {
    format!("vtctl tenants {tenant} {settings} --yes{at}")
}

fn amount(stock: DayStock) -> String {
    let noun = if stock.spans == 1 { "span" } else { "spans" };
    match stock.bytes {
        // All of them are in the log yet.
        0 => format!("{} {noun}", stock.spans),
        bytes => format!("{} {noun} in {}", stock.spans, about(bytes)),
    }
}

/// A size to a tenth of its unit.
fn about(bytes: u64) -> String {
    let mut units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter();
    match units.find(|(bits, _)| bytes >> bits > 0) {
        Some((bits, unit)) => format!("{:.1}{unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::cluster::{GeneralDays, ListedTenants, TenantChange};

    /// 2026-12-20
    const TODAY: u32 = 20_807;

    /// Of the last of some orders to a tenant with 1,000 spans and 1.5 GiB a day, where a week is kept.
    fn effect(policies: &[(Option<u32>, Option<u64>, AtLimit)]) -> String {
        let general = GeneralDays {
            today: Some(TODAY),
            first_day: TODAY - 7,
            ..GeneralDays::default()
        };
        let stock = DayStock {
            spans: 1_000,
            bytes: 3 << 29,
        };
        let stocks: DayStocks = (TODAY - 7..=TODAY).map(|day| (day, stock)).collect();
        let (mut listed, tenant) = (ListedTenants::default(), TenantId::new(5, 0));
        let mut before = TenantDays::default();
        for (retention_days, gibibytes, at_limit) in policies.iter().copied() {
            before = listed.days_of(tenant, &general);
            let policy = TenantPolicy {
                retention_days,
                max_bytes: gibibytes.map(|gibibytes| gibibytes << 30),
                at_limit,
            };
            listed.change(&TenantChange::Set { tenant, policy }, &general).unwrap();
            let verdict = listed.days_of(tenant, &general).judge(&stocks, TODAY);
            let judged = TenantChange::Judge {
                tenant,
                policy,
                verdict,
            };
            listed.change(&judged, &general).unwrap();
        }
        let outcome = Outcome {
            tenant,
            before: &before,
            after: &listed.days_of(tenant, &general),
            stocks: &stocks,
            today: TODAY,
            general_retention: Period::from_days(7),
            bin_period: Period::from_secs(12 * 3_600),
            at: "",
        };
        outcome.effect()
    }

    #[test]
    fn what_a_retention_deletes_or_costs_is_said_before() {
        let keep = |days| (Some(days), None, AtLimit::Refuse);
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
    fn what_a_quota_deletes_or_refuses_is_said_before() {
        let (refuse, drop) = (AtLimit::Refuse, AtLimit::DropOldestDay);
        for (policies, part) in [
            (
                vec![(None, Some(10), refuse)],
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
            (vec![(None, Some(1), refuse), (None, None, refuse)], "accepted again"),
        ] {
            let effect = effect(&policies);
            assert!(effect.contains(part), "{effect}");
        }
    }
}
