//! `about`: what the page needs to know once: who the user is and what he may do, how long spans are kept, and links.

use super::UiApi;
use super::call::{Call, json_response};
use super::error::ApiError;
use super::links::Link;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use common::access::{Right, Visitor};
use common::ids::TenantId;
use common::tenancy::TenantPattern;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

const RIGHTS: [(&str, Right); 5] = [
    ("insert", Right::Insert),
    ("select", Right::Select),
    ("metrics", Right::Metrics),
    ("admin", Right::Admin),
    ("erase", Right::Erase),
];

#[derive(Serialize)]
struct About<'a> {
    version: &'static str,
    /// `null` where nobody has to say who he is
    user: Option<&'a str>,
    /// His provider has left out groups, so that he may lack rights or tenants
    groups_are_cut: bool,
    rights: Vec<&'static str>,
    /// Whose spans the page shows: that of this request
    tenant: String,
    /// Those that the user may name, as far as they are known
    tenants: Vec<Tenant>,
    /// There may be others, which people have to know
    more_tenants: bool,
    retention_ns: Option<u64>,
    limits: Limits,
    languages: [&'static str; 2],
    links: Vec<Link>,
}

#[derive(Serialize)]
struct Tenant {
    id: String,
    name: Option<String>,
}

#[derive(Serialize)]
struct Limits {
    traces: usize,
    query_seconds: f64,
    query_memory_bytes: usize,
}

/// `GET /select/ui/about`.
pub(super) async fn about(
    State(api): State<Arc<UiApi>>,
    visitor: Option<Extension<Visitor>>,
    call: Call,
) -> Result<Response, ApiError> {
    let visitor = visitor.map(|Extension(visitor)| visitor);
    let may = |right| visitor.as_ref().is_none_or(|visitor| visitor.may(right));
    let (tenants, more_tenants) = tenants(&api, visitor.as_ref());
    let about = About {
        version: env!("CARGO_PKG_VERSION"),
        user: visitor.as_ref().map(Visitor::name),
        groups_are_cut: visitor.as_ref().is_some_and(Visitor::groups_are_cut),
        rights: RIGHTS
            .into_iter()
            .filter(|(_, right)| may(*right))
            .map(|(name, _)| name)
            .collect(),
        tenant: call.tenant.to_string(),
        tenants,
        more_tenants,
        retention_ns: api
            .program
            .retention(Some(call.tenant))
            .map(|period| period.as_nanos() as u64),
        limits: Limits {
            traces: api.config.search_max_traces,
            query_seconds: api.config.max_query_duration().as_secs_f64(),
            query_memory_bytes: api.config.search_max_memory_per_query.as_usize(),
        },
        languages: ["logsql", "traceql"],
        links: api.links.load_full().to_vec(),
    };
    let body = serde_json::to_vec(&about).map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(json_response(body, false))
}

/// Tenants by their ids, and whether there may be more.
fn tenants(api: &UiApi, visitor: Option<&Visitor>) -> (Vec<Tenant>, bool) {
    let all = [TenantPattern::All];
    let patterns = visitor.map_or(&all[..], Visitor::tenants);
    let mut known: BTreeMap<TenantId, Option<String>> = patterns
        .iter()
        .filter_map(|pattern| Some((pattern.one()?, None)))
        .collect();
    if let Some(named) = api.program.tenants.as_ref().map(|tenants| tenants.load_full()) {
        for (name, tenant) in named
            .names()
            .filter(|(_, tenant)| patterns.iter().any(|pattern| pattern.is(*tenant)))
        {
            let shown = known.entry(tenant).or_default();
            // Of several names the first in the alphabet, so that it is always the same.
            if shown.as_deref().is_none_or(|shown| name < shown) {
                *shown = Some(name.to_owned());
            }
        }
    }
    // Who names none sees the first of his own. There has to be a way back to it from the others.
    let usual = patterns.first().and_then(TenantPattern::one).unwrap_or_default();
    if !known.is_empty() && patterns.iter().any(|pattern| pattern.is(usual)) {
        known.entry(usual).or_default();
    }
    let tenants = known.into_iter().map(|(id, name)| Tenant {
        id: id.to_string(),
        name,
    });
    (
        tenants.collect(),
        patterns.iter().any(|pattern| pattern.one().is_none()),
    )
}
