//! The `about` endpoint: data that the web UI loads once, namely the user and their permissions, the retention and
//! quota of their tenant, external links and named views.

use super::UiApi;
use super::counters::{RejectedRequestCount, tenant_rejections};
use super::error::UiApiError;
use super::links::LinkTemplate;
use super::outline::outcome_attribute_keys;
use super::quota::UiTenantQuota;
use super::request::{UiRequest, json_response};
use super::views::NamedView;
use crate::federation::FederationService;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use common_model::ids::TenantId;
use common_server::access::{Permission, Principal, UserName};
use common_server::tenancy::TenantPattern;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

const PERMISSION_NAMES: [(&str, Permission); 6] = [
    ("insert", Permission::Insert),
    ("select", Permission::Select),
    ("metrics", Permission::Metrics),
    ("admin", Permission::Admin),
    ("erase", Permission::Erase),
    ("tenant_admin", Permission::TenantAdmin),
];

#[derive(Serialize)]
struct UiAboutResponse<'a> {
    version: &'static str,
    /// `null` if authentication is not required
    user: Option<&'a str>,
    /// True if the identity provider omitted some groups, so the user may lack permissions or tenants
    groups_are_cut: bool,
    rights: Vec<&'static str>,
    /// The tenant of this request, whose spans the UI shows
    tenant: String,
    /// The known tenants that the user may select
    tenants: Vec<UiTenant>,
    /// True if there may be other tenants, which the user has to enter manually
    more_tenants: bool,
    retention_ns: Option<u64>,
    /// The storage quota of this request's tenant; `null` if it has none
    quota: Option<UiTenantQuota>,
    /// This tenant's insert requests that exceeded one of its limits since the process started
    rejected_requests: Vec<RejectedRequestCount>,
    /// True if this process also receives spans
    accepts_spans: bool,
    /// The federation members that a request can select; empty if there are no others
    members: Vec<&'a str>,
    /// True if there is an archive, and the user may copy traces to it
    can_archive: bool,
    limits: UiQueryLimits,
    languages: [&'static str; 2],
    /// The span attributes that `explain` needs to tell which spans of a file have failed
    outcome_attributes: Vec<Arc<str>>,
    links: &'a [LinkTemplate],
    /// The named views of this request's tenant
    views: Vec<&'a NamedView>,
}

#[derive(Serialize)]
struct UiTenant {
    id: String,
    name: Option<String>,
}

#[derive(Serialize)]
struct UiQueryLimits {
    traces: usize,
    query_seconds: f64,
    query_memory_bytes: usize,
}

/// `GET /select/ui/about`.
pub(super) async fn about(
    State(api): State<Arc<UiApi>>,
    user: Option<Extension<UserName>>,
    principal: Option<Extension<Principal>>,
    request: UiRequest,
) -> Result<Response, UiApiError> {
    let principal = principal.map(|Extension(principal)| principal);
    let is_permitted = |permission| {
        principal
            .as_ref()
            .is_none_or(|principal| principal.has_permission(permission))
    };
    let (tenants, more_tenants) = selectable_tenants(&api, principal.as_ref());
    let quota = api
        .process
        .tenant_overrides()
        .get(request.tenant)
        .and_then(|retention| UiTenantQuota::new(retention, api.process.replicas()));
    let accepts_spans = api.process.accepts_spans();
    // Rendering the metrics is the only expensive step here.
    let rejected_requests = if accepts_spans && (quota.is_some() || api.process.tenants.is_some()) {
        tenant_rejections(&api.process.render_metrics(), request.tenant)
    } else {
        Vec::new()
    };
    let links = api.links.load_full();
    let federation = api.federation.as_deref();
    let about = UiAboutResponse {
        version: env!("CARGO_PKG_VERSION"),
        user: user.as_ref().map(|Extension(UserName(name))| &**name),
        groups_are_cut: principal.as_ref().is_some_and(Principal::groups_truncated),
        rights: PERMISSION_NAMES
            .into_iter()
            .filter(|(_, permission)| is_permitted(*permission))
            .filter(|(_, permission)| *permission != Permission::TenantAdmin || !is_permitted(Permission::Admin))
            .map(|(name, _)| name)
            .collect(),
        tenant: request.tenant.to_string(),
        tenants,
        more_tenants,
        retention_ns: api
            .process
            .retention(Some(request.tenant))
            .map(|period| period.as_nanos() as u64),
        quota,
        rejected_requests,
        accepts_spans,
        members: federation.map(FederationService::member_names).unwrap_or_default(),
        can_archive: federation.and_then(FederationService::archive).is_some() && is_permitted(Permission::Archive),
        limits: UiQueryLimits {
            traces: api.config.search_max_traces,
            query_seconds: api.config.max_query_duration().as_secs_f64(),
            query_memory_bytes: api.config.search_max_memory_per_query.as_usize(),
        },
        languages: ["logsql", "traceql"],
        outcome_attributes: outcome_attribute_keys(),
        links: &links.templates,
        views: links
            .views
            .iter()
            .filter(|view| view.is_shown_to(request.tenant))
            .collect(),
    };
    let body = serde_json::to_vec(&about).map_err(|error| UiApiError::internal(error.to_string()))?;
    Ok(json_response(body, false))
}

/// Returns the tenants sorted by id, and whether there may be more.
fn selectable_tenants(api: &UiApi, principal: Option<&Principal>) -> (Vec<UiTenant>, bool) {
    let all = [TenantPattern::All];
    let patterns = principal.map_or(&all[..], Principal::tenants);
    let mut known: BTreeMap<TenantId, Option<String>> = patterns
        .iter()
        .filter_map(|pattern| Some((pattern.single_tenant()?, None)))
        .collect();
    if let Some(registry) = api.process.tenants.as_ref().map(|tenants| tenants.load_full()) {
        for (name, tenant) in registry
            .names()
            .filter(|(_, tenant)| patterns.iter().any(|pattern| pattern.matches(*tenant)))
        {
            let display_name = known.entry(tenant).or_default();
            // If a tenant has several names, use the alphabetically first, so that the choice is stable.
            if display_name.as_deref().is_none_or(|display_name| name < display_name) {
                *display_name = Some(name.to_owned());
            }
        }
    }
    // A user who specifies no tenant gets their first one. List it, so that they can switch back to it.
    let default_tenant = patterns
        .first()
        .and_then(TenantPattern::single_tenant)
        .unwrap_or_default();
    if !known.is_empty() && patterns.iter().any(|pattern| pattern.matches(default_tenant)) {
        known.entry(default_tenant).or_default();
    }
    let tenants = known.into_iter().map(|(id, name)| UiTenant {
        id: id.to_string(),
        name,
    });
    (
        tenants.collect(),
        patterns.iter().any(|pattern| pattern.single_tenant().is_none()),
    )
}
