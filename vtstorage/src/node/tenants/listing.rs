//! The tenants with a retention or a quota of their own, and what they have in the bin, as operators see them.

use super::census::Census;
use super::effect::command;
use super::keeper::{AllDays, TenantKeeper};
use common::cluster::{AtLimit, DayStock, ListedTenants, Lot, TenantDays};
use common::config::ByteSize;
use common::date::Date;
use common::ids::TenantId;
use common::query::scalar::format_rfc3339;
use common::time::UnixNanos;
use serde_json::{Value, json};

/// The answer of `/cluster/tenants`.
pub(super) fn listing(keeper: &TenantKeeper, all: &AllDays, census: &Census) -> Value {
    let tenant = |(tenant, days): (TenantId, &TenantDays)| {
        let DayStock { spans, bytes } = days.shown(census.of(tenant));
        let policy = days.policy;
        json!({
            "tenant_id": tenant.to_string(),
            "retention_days": policy.retention_days,
            "kept_from": Date(days.first_day).to_string(),
            "spans": spans,
            "bytes": bytes,
            "max_bytes": policy.max_bytes,
            "at_limit": policy.max_bytes.map(|_| policy.at_limit),
            "quota": policy.max_bytes.map(|_| standing(days)),
        })
    };
    let today = all.general.today.unwrap_or_default();
    let mut bin = Vec::new();
    for (tenant, days) in all.listed.iter() {
        let lots = days.bin.lots().iter();
        bin.extend(lots.filter_map(|lot| binned(keeper, (tenant, days), lot, census, today)));
    }
    json!({
        "retention_seconds": all.retention_seconds,
        "note": census.doubt,
        "tenants": all.listed.iter().map(tenant).collect::<Vec<_>>(),
        "bin": bin,
    })
}

fn standing(days: &TenantDays) -> &'static str {
    match (days.verdict.is_full, days.is_cut_by_quota()) {
        (true, _) => "refusing",
        (false, true) => "dropping",
        (false, false) => "within",
    }
}

/// `None` where the tenant has no spans of these days.
fn binned(keeper: &TenantKeeper, of: (TenantId, &TenantDays), lot: &Lot, census: &Census, today: u32) -> Option<Value> {
    let (tenant, days) = of;
    let stocks = census.of(tenant).iter().filter(|(day, _)| lot.days.contains(day));
    let (first, last) = (*stocks.clone().next()?.0, *stocks.clone().next_back()?.0);
    let DayStock { spans, bytes } = stocks.map(|(_, stock)| *stock).sum();
    let undo = match lot.is_for_room {
        true => format!("vtctl settings kept_from={} --yes{}", Date(first), keeper.at),
        false => command(tenant, &bringing_back(days, first, today), &keeper.at),
    };
    let until = UnixNanos::from_secs(keeper.engine.end_of_stay(lot));
    Some(json!({
        "tenant_id": tenant.to_string(),
        "first_day": Date(first).to_string(),
        "last_day": Date(last).to_string(),
        "spans": spans,
        "bytes": bytes,
        "until": format_rfc3339(i64::try_from(until.0).unwrap_or(i64::MAX)),
        "undo": undo,
    }))
}

/// The settings by which a tenant sees a day again: both its age and the quota may keep it away.
fn bringing_back(days: &TenantDays, day: u32, today: u32) -> String {
    let age = today.saturating_sub(day).max(1);
    let is_for_quota = days.verdict.first_day > day;
    let is_too_old = days.policy.retention_days.map_or(!is_for_quota, |kept| kept < age);
    match (is_too_old, is_for_quota) {
        (true, true) => format!("retention={age}d max_bytes=none"),
        (false, true) => "max_bytes=none".to_owned(),
        (_, false) => format!("retention={age}d"),
    }
}

/// For `/cluster/status`: tenants whose spans are refused.
pub(in crate::node) fn quota_warnings(listed: &ListedTenants) -> impl Iterator<Item = String> {
    let full = listed.iter().filter(|(_, days)| days.verdict.is_full);
    full.map(|(tenant, days)| {
        let quota = ByteSize::new(days.policy.max_bytes.unwrap_or_default());
        let or = match days.policy.at_limit {
            AtLimit::Refuse => ", shorten its retention, or set at_limit=drop_oldest_day",
            AtLimit::DropOldestDay => "",
        };
        format!(
            "tenant {tenant} has used up its quota (max_bytes={quota}), and its spans are rejected: raise the \
             quota{or} (`vtctl tenants`)"
        )
    })
}
