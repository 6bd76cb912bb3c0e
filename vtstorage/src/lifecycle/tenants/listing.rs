//! Lists for operators the tenants with their own retention or quota, and the contents of their trash.

use super::effect::tenants_command;
use super::service::{TenantPolicyService, TenantRetentionSnapshot};
use super::usage::TenantUsageEstimate;
use common_base::config::ByteSize;
use common_cluster::{DailyUsage, QuotaAction, TenantOverrides, TenantRetention, TrashBatch};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use common_plan::query::usage::coarse_size;
use common_server::access::AdminScope;
use common_server::api::tenants::{TenantPoliciesResponse, TenantPolicyInfo, TenantQuotaStatus, TenantTrashBatchInfo};

/// Builds the response of `/cluster/tenants`, with the tenants in `scope`.
pub(super) fn tenants_response(
    service: &TenantPolicyService,
    scope: &AdminScope,
    snapshot: &TenantRetentionSnapshot,
    usage: &TenantUsageEstimate,
) -> TenantPoliciesResponse {
    let visible_size = |bytes| {
        if scope.is_cluster_wide() {
            bytes
        } else {
            coarse_size(bytes)
        }
    };
    let tenant = |(tenant, retention): (TenantId, &TenantRetention)| {
        let DailyUsage { spans, bytes } = retention.visible_usage(usage.for_tenant(tenant));
        let policy = retention.policy;
        TenantPolicyInfo {
            tenant_id: tenant.to_string(),
            retention_days: policy.retention_days,
            kept_from: retention.first_day.max(snapshot.evicted_before).to_string(),
            spans,
            bytes: visible_size(bytes),
            max_bytes: policy.max_bytes,
            at_limit: policy.max_bytes.map(|_| policy.at_limit),
            quota: policy.max_bytes.map(|_| quota_status(retention)),
        }
    };
    let today = snapshot.defaults.today.unwrap_or_default();
    let mut trash = Vec::new();
    let visible = || snapshot.overrides.iter().filter(|(tenant, _)| scope.includes(*tenant));
    for (tenant, retention) in visible() {
        let batches = retention.trash.batches().iter();
        trash.extend(batches.filter_map(|batch| trash_batch_info(service, (tenant, retention), batch, usage, today)));
    }
    for batch in &mut trash {
        batch.bytes = visible_size(batch.bytes);
    }
    TenantPoliciesResponse {
        retention_seconds: snapshot.retention_seconds,
        note: usage.caveat(),
        tenants: visible().map(tenant).collect(),
        bin: trash,
    }
}

fn quota_status(retention: &TenantRetention) -> TenantQuotaStatus {
    match (retention.verdict.is_full, retention.is_limited_by_quota()) {
        (true, _) => TenantQuotaStatus::Rejecting,
        (false, true) => TenantQuotaStatus::Dropping,
        (false, false) => TenantQuotaStatus::Within,
    }
}

/// Describes a trash batch of a tenant. Returns `None` if the tenant has no spans in it.
fn trash_batch_info(
    service: &TenantPolicyService,
    entry: (TenantId, &TenantRetention),
    batch: &TrashBatch,
    usage: &TenantUsageEstimate,
    today: Date,
) -> Option<TenantTrashBatchInfo> {
    let (tenant, retention) = entry;
    let batch_usage = usage
        .for_tenant(tenant)
        .iter()
        .filter(|(day, _)| batch.days.contains(day));
    let first = *batch_usage.clone().next()?.0;
    let last = *batch_usage.clone().next_back()?.0;
    let DailyUsage { spans, bytes } = batch_usage.map(|(_, daily)| *daily).sum();
    let undo = if batch.is_for_disk_space {
        format!("vtctl settings kept_from={} --yes{}", first, service.addr_flag)
    } else {
        tenants_command(
            tenant,
            &settings_to_restore(retention, first, today),
            &service.addr_flag,
        )
    };
    let until = UnixNanos::from_secs(service.engine.trash_deadline(batch));
    Some(TenantTrashBatchInfo {
        tenant_id: tenant.to_string(),
        first_day: first.to_string(),
        last_day: last.to_string(),
        spans,
        bytes,
        until: format_rfc3339(i64::try_from(until.0).unwrap_or(i64::MAX)),
        undo,
    })
}

/// Returns the settings that make a day visible to a tenant again. Both its age and the quota may hide it.
fn settings_to_restore(retention: &TenantRetention, day: Date, today: Date) -> String {
    let age = today.days_since(day).max(1);
    let is_for_quota = retention.verdict.first_day > day;
    let is_too_old = retention
        .policy
        .retention_days
        .map_or(!is_for_quota, |retained_days| retained_days < age);
    match (is_too_old, is_for_quota) {
        (true, true) => format!("retention={age}d max_bytes=none"),
        (false, true) => "max_bytes=none".to_owned(),
        (_, false) => format!("retention={age}d"),
    }
}

/// Returns warnings for `/cluster/status` about tenants whose spans are rejected.
pub(crate) fn quota_warnings(overrides: &TenantOverrides) -> impl Iterator<Item = String> {
    let full = overrides.iter().filter(|(_, retention)| retention.verdict.is_full);
    full.map(|(tenant, retention)| {
        let quota = ByteSize::new(retention.policy.max_bytes.unwrap_or_default());
        let alternatives = match retention.policy.at_limit {
            QuotaAction::Refuse => ", shorten its retention, or set at_limit=drop_oldest_day",
            QuotaAction::DropOldestDay => "",
        };
        format!(
            "tenant {tenant} has used up its quota (max_bytes={quota}), and its spans are rejected: raise the \
             quota{alternatives} (`vtctl tenants`)"
        )
    })
}
