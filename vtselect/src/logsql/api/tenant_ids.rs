//! `/select/tenant_ids` of VictoriaTraces: the tenants that have spans on the days of a time range.

use super::arguments::LogsqlArgs;
use super::error::{LogsqlApiError, LogsqlErrorStyle};
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::usage::{DiskUsageKey, UsageQuery};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use common_server::access::Principal;
use common_server::tenancy::TENANT_HEADERS;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtselect_runner::http::mark_partial;
use vtselect_runner::query::QueryRunner;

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

async fn tenant_ids(State(runner): State<Arc<QueryRunner>>, request: Request) -> Response {
    respond(&runner, request)
        .await
        .unwrap_or_else(|error| error.into_styled_response(LogsqlErrorStyle::Text))
}

async fn respond(runner: &QueryRunner, request: Request) -> Result<Response, LogsqlApiError> {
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
    let request = args.into_query_without_range()?;
    let to_time = |nanos| UnixNanos(u64::try_from(nanos).unwrap_or(0));
    let range = TimeRange::new(
        to_time(request.window.start),
        to_time(request.window.end.saturating_sub(1)),
    );

    let session = runner.begin(tenant, request.timeout, request.query_request()?).await?;
    let plan = QueryPlan {
        tenant,
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::Usage(UsageQuery::Disk),
    };
    let QueryResult::Groups { groups, .. } = session.execute(plan).await? else {
        return Err(LogsqlApiError::unexpected());
    };
    let tenants: BTreeSet<TenantId> = (0..groups.len())
        .filter_map(|group| DiskUsageKey::from_group(&groups, group).owner)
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
