//! `/select/tenant_ids` of VictoriaTraces: the tenants that have spans on the days of a time range.

use super::arguments::LogsqlArgs;
use super::error::LogsqlResponse;
use axum::extract::{Request, State};
use axum::response::IntoResponse as _;
use axum::routing::get;
use axum::{Json, Router};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanHints, QueryError};
use common_plan::query::usage::{DiskCategory, DiskUsageKey, UsageTotals};
use common_plan::query::{AggregateGroups, QueryPlan};
use common_server::access::Principal;
use common_server::tenancy::TENANT_HEADERS;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtselect_runner::http::mark_partial;
use vtselect_runner::query::{QueryRunner, ResultKind};

const UNKNOWN_COLD_TENANTS: &str =
    "the tenants of some partitions in the bucket are not known yet (see /cluster/bucket)";

#[derive(Serialize)]
struct TenantIds {
    account_id: u32,
    project_id: u32,
}

pub(crate) fn router(runner: Arc<QueryRunner>) -> Router {
    Router::new()
        .route("/select/tenant_ids", get(tenant_ids).post(tenant_ids))
        .with_state(runner)
}

async fn tenant_ids(State(runner): State<Arc<QueryRunner>>, request: Request) -> LogsqlResponse {
    let principal = request.extensions().get::<Principal>().cloned();
    let names_tenant = TENANT_HEADERS.iter().any(|name| request.headers().contains_key(*name));
    let mut args = LogsqlArgs::from_request(request).await?;
    let tenant = args.tenant;
    let is_visible = |other: &TenantId| match &principal {
        Some(principal) => principal.tenants().iter().any(|pattern| pattern.matches(*other)),
        // Without users, a proxy confines its clients by naming a tenant, which may be the default one.
        None => *other == tenant || (tenant == TenantId::default() && !names_tenant),
    };
    args.set_default("query", "*");
    let mut request = args.into_query_without_range()?;
    request.result_kind = ResultKind::PlainList;
    let to_time = |nanos| UnixNanos(u64::try_from(nanos).unwrap_or(0));
    let range = TimeRange::new(
        to_time(request.window.start),
        to_time(request.window.end.saturating_sub(1)),
    );

    let session = runner.begin(tenant, request.timeout, request.query_request()?).await?;
    let plan = QueryPlan::disk_usage(tenant);
    let hints = PlanHints {
        names_only: true,
        ..PlanHints::default()
    };
    let groups = session.execute_with_hints(plan, hints).await?.into_groups()?;
    if has_unknown_cold_tenants(&groups) {
        if !session.context().is_partial_allowed() {
            return Err(QueryError::Unavailable(UNKNOWN_COLD_TENANTS.to_owned()).into());
        }
        session.caveats().mark_partial_with_cause(UNKNOWN_COLD_TENANTS);
    }
    let tenants: BTreeSet<TenantId> = days_with_spans(&groups)
        .filter_map(|(owner, day)| range.overlaps(day.start(), day.end()).then_some(owner))
        .filter(is_visible)
        .collect();
    let ids = tenants.into_iter().map(|tenant| TenantIds {
        account_id: tenant.account(),
        project_id: tenant.project(),
    });
    session.mark_completed();
    Ok(mark_partial(
        Json(Vec::from_iter(ids)).into_response(),
        session.is_partial(),
    ))
}

fn days_with_spans(groups: &AggregateGroups) -> impl Iterator<Item = (TenantId, Date)> {
    (0..groups.len()).filter_map(|group| {
        let key = DiskUsageKey::from_group(groups, group);
        // A tenant also has a group if it has only run queries, such as this one.
        let has_spans = key.part == DiskCategory::Cold || UsageTotals::from_group(groups, group).spans > 0;
        key.owner.filter(|_| has_spans)
    })
}

fn has_unknown_cold_tenants(groups: &AggregateGroups) -> bool {
    let mut keys = (0..groups.len()).map(|group| DiskUsageKey::from_group(groups, group));
    keys.any(|key| key.part == DiskCategory::Cold && key.owner.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::usage::UsageQuery;

    #[test]
    fn only_stored_spans_make_a_tenant_exist() {
        let day = Date(20_000);
        let mut groups = UsageQuery::Disk.empty_groups();
        for (tenant, part, spans, cpu) in [
            (1, DiskCategory::Spans, 1, 0),
            (2, DiskCategory::Spans, 0, 9),
            (3, DiskCategory::Index, 0, 0),
            (4, DiskCategory::Cold, 0, 0),
        ] {
            let owner = Some((TenantId(tenant), day));
            let totals = UsageTotals {
                spans,
                cpu,
                ..UsageTotals::default()
            };
            totals.add_to(&mut groups, &DiskUsageKey { part, owner }.to_bytes());
        }
        let listed: Vec<_> = days_with_spans(&groups).collect();
        assert_eq!(listed, [(TenantId(1), day), (TenantId(4), day)]);
        assert!(!has_unknown_cold_tenants(&groups));

        let unknown = DiskUsageKey {
            part: DiskCategory::Cold,
            owner: None,
        };
        UsageTotals::default().add_to(&mut groups, &unknown.to_bytes());
        assert!(has_unknown_cold_tenants(&groups));
    }
}
