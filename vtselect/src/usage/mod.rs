//! The storage usage API for the web UI and `vtctl usage`: bytes, spans and query CPU time by tenant, service,
//! attribute or attribute key. `request` parses the parameters, and `report` builds the response from the groups that
//! storage returns.

mod report;
mod request;
#[cfg(test)]
mod tests;

use crate::SelectConfig;
use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::get;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_server::access::{Permission, Principal};
use common_server::api::usage::{UsagePrice, UsageResponse};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::{TenantLimiter, tenant_from_headers};
use request::{UsageDimension, UsageParams, UsageRequest};
use std::sync::Arc;
use utoipa::OpenApi;
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};
use vtselect_runner::http::{JSON_CONTENT_TYPE, UrlParams, mark_partial};
use vtselect_runner::query::{QueryRequest, QueryRunner, ResultKind};

const PATH: &str = "/select/usage";

type UsageApiError = QueryApiError<PlainTextFormat>;

#[derive(OpenApi)]
#[openapi(
    paths(get_storage_usage),
    tags((
        name = "usage",
        description = "Storage usage and cost attribution. Requires the `select` permission."
    ))
)]
pub(crate) struct UsageOpenApi;

/// State of the usage handler.
pub(crate) struct UsageApi {
    runner: Arc<QueryRunner>,
    currency: String,
    /// Used to look up tenant names.
    quotas: Option<Arc<TenantLimiter>>,
}

impl UsageApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        Self {
            quotas: runner.quotas().cloned(),
            currency: config.usage_currency.clone(),
            runner,
        }
    }

    pub(crate) fn router(self) -> Router {
        Router::new()
            .route(PATH, get(get_storage_usage))
            .with_state(Arc::new(self))
    }

    fn price(&self) -> Option<UsagePrice> {
        Some(UsagePrice {
            gigabyte_month: self.runner.gigabyte_price()?.monthly_cost(1e9),
            currency: self.currency.clone(),
        })
    }

    /// Returns the name of a tenant. If it has several, returns the first in alphabetical order.
    fn tenant_name(&self, tenant: TenantId) -> Option<String> {
        let tenants = self.quotas.as_ref()?.tenants();
        let names = tenants.names().filter(|(_, named)| *named == tenant);
        names.map(|(name, _)| name).min().map(str::to_owned)
    }
}

/// The caller's identity, which determines what it may see of other tenants.
struct UsageViewer {
    principal: Option<Principal>,
    tenant: TenantId,
}

impl UsageViewer {
    /// True if the caller may see the usage of `tenant`. If no users are configured, a proxy may restrict its clients
    /// by setting their tenant headers, so a caller that names a tenant sees only that one.
    fn can_see_tenant(&self, tenant: TenantId) -> bool {
        match &self.principal {
            Some(principal) => principal.tenants().iter().any(|pattern| pattern.matches(tenant)),
            None => self.tenant == tenant || self.tenant == TenantId::default(),
        }
    }

    /// True if the caller may see the combined usage of all tenants and the remaining contents of the disks.
    fn can_see_disk(&self) -> bool {
        match &self.principal {
            Some(principal) => principal.has_permission(Permission::Admin),
            None => self.tenant == TenantId::default(),
        }
    }
}

/// Reports storage usage by tenant, service, operation, attribute value or attribute key.
///
/// Times are rounded to whole hours, or to whole days for `by=tenant`. Unknown parameters are rejected.
#[utoipa::path(
    get,
    path = "/select/usage",
    params(TenantHeaders, UsageParams, PartialResponseParam),
    responses((status = 200, description = "The usage report.", body = UsageResponse))
)]
async fn get_storage_usage(State(api): State<Arc<UsageApi>>, request: Request) -> Result<Response, UsageApiError> {
    let (parts, _) = request.into_parts();
    let params = UrlParams::parse(parts.uri.query());
    let tenant = tenant_from_headers(&parts.headers).map_err(|error| UsageApiError::bad_request(error.to_string()))?;
    let principal = parts.extensions.get::<Principal>().cloned();
    let usage_request = UsageRequest::parse(&params, UnixNanos::now())?;
    let caller = QueryCaller::from_extensions(&parts.extensions);
    let text = parts.uri.to_string();
    let query_request = QueryRequest::new(&caller, &text, ResultKind::Numbers, &params)?;
    let session = api.runner.begin(tenant, None, query_request).await?;
    let groups = session.execute(usage_request.plan(tenant)).await?.into_groups()?;
    let partial = session.is_partial();
    let caveats = session.caveats().added();
    let messages = caveats.into_iter().map(|caveat| caveat.message);
    let warnings = messages.chain(session.caveats().out_of_scope()).collect();
    let report = session.run_on_pool(move |_| {
        let report = match usage_request.by {
            UsageDimension::Tenant => {
                let tenant_name = |tenant| api.tenant_name(tenant);
                report::from_disk_groups(
                    &usage_request,
                    &groups,
                    &UsageViewer { principal, tenant },
                    tenant_name,
                    api.price(),
                )?
            }
            _ => report::from_span_groups(&usage_request, &groups, tenant, api.price())?,
        };
        Ok::<_, UsageApiError>(UsageResponse {
            partial,
            warnings,
            ..report
        })
    });
    let report = report.await?;
    let body = session.renderer().render(move |out| out.json(&report)).await?;
    session.mark_completed();
    Ok(mark_partial(body.into_response(JSON_CONTENT_TYPE), partial))
}
