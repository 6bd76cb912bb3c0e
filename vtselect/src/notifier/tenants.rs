//! Keeps the list of the tenants to evaluate up to date.

use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::contract::QueryError;
use common_plan::query::usage::{DiskUsageKey, UsageTotals};
use common_plan::query::{AggregateGroups, QueryPlan};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::TenantPattern;
use metrics::counter;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use vtselect_findings::INCIDENT_HISTORY;
use vtselect_runner::query::{QueryRequest, QueryRunner, ResultKind};

/// Number of intervals between two listings. A new tenant needs several minutes for a baseline anyway.
const INTERVALS_PER_LISTING: u32 = 10;

/// Publishes the tenants that have recent spans and match `patterns`, until the process exits.
pub(super) async fn watch_tenants(
    runner: Arc<QueryRunner>,
    patterns: Vec<TenantPattern>,
    interval: Duration,
    tenants: watch::Sender<BTreeSet<TenantId>>,
) {
    loop {
        // A complete listing needs every storage node. While one is down, the previous list is better than a partial
        // one, from which a tenant with an incident could be missing.
        let has_no_list = tenants.borrow().is_empty();
        match read_disk_usage(&runner, has_no_list).await {
            Ok(groups) => {
                let listed = recent_tenants(&groups, &patterns, UnixNanos::now());
                if listed != *tenants.borrow() {
                    tenants.send_replace(listed);
                }
            }
            Err(error) if has_no_list => {
                counter!("vt_notifier_evaluation_errors_total").increment(1);
                tracing::warn!(%error, "the notifier cannot list tenants; retrying");
            }
            Err(error) => tracing::warn!(%error, "the notifier cannot list tenants; it evaluates the known ones"),
        }
        let is_empty = tenants.borrow().is_empty();
        let intervals = if is_empty { 1 } else { INTERVALS_PER_LISTING };
        tokio::time::sleep(interval * intervals).await;
    }
}

async fn read_disk_usage(runner: &QueryRunner, allow_partial: bool) -> Result<AggregateGroups, QueryError> {
    let request = QueryRequest {
        caller: QueryCaller::default(),
        text: "notifier: list tenants".to_owned(),
        kind: ResultKind::Numbers,
        allow_partial: Some(allow_partial),
    };
    let plan = QueryPlan::disk_usage(TenantId::default());
    runner.run(plan, request).await?.result.into_groups()
}

pub(super) fn recent_tenants(
    groups: &AggregateGroups,
    patterns: &[TenantPattern],
    now: UnixNanos,
) -> BTreeSet<TenantId> {
    // A tenant without spans for this long has no baseline, so not even its silence is an incident.
    let first_day = now.saturating_sub(INCIDENT_HISTORY).day();
    (0..groups.len())
        // A tenant also has a group if it has only run queries, including those of the notifier.
        .filter(|group| UsageTotals::from_group(groups, *group).spans > 0)
        .filter_map(|group| DiskUsageKey::from_group(groups, group).owner)
        .filter(|(tenant, day)| *day >= first_day && patterns.iter().any(|pattern| pattern.matches(*tenant)))
        .map(|(tenant, _)| tenant)
        .collect()
}
