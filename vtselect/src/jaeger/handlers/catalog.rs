//! Lists services and their operations from the catalog.

use super::page_not_found;
use super::request::JaegerApiCall;
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::service::{display_name, stored_names};
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use common_model::span::SpanKind;
use common_plan::query::{CatalogQuery, QueryPlan, QueryResult, ServiceOperation};
use percent_encoding::percent_decode_str;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtselect_runner::http::json;

/// `GET /api/services`: returns all service names, sorted.
pub(crate) async fn services(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    let (names, partial) = find_services(&api, &call).await?;
    names_response(&api, &call, &names, partial)
}

/// Returns the names of all services, and whether the result is partial.
pub(crate) async fn find_services(
    api: &JaegerApi,
    call: &JaegerApiCall,
) -> Result<(BTreeSet<String>, bool), JaegerApiError> {
    let plan = QueryPlan::catalog(call.tenant()?, CatalogQuery::Services);
    let output = call.run_query(api, plan).await?;
    let names = match &output.result {
        QueryResult::Services(names) => names.iter().map(|name| display_name(&**name).into_owned()).collect(),
        _ => BTreeSet::new(),
    };
    Ok((names, output.caveats.is_partial()))
}

/// `GET /api/services/{service}/operations`: returns the operation names of all span kinds, or `null` if there are
/// none.
///
/// The service name is percent-decoded twice, as Jaeger does for names with slashes. A name that itself looks
/// percent-encoded is found by decoding it only once. Grafana does not encode slashes at all, so the name is everything
/// before the last path segment, and a leading slash in the name is lost.
pub(crate) async fn operation_names(
    State(api): State<Arc<JaegerApi>>,
    Path(rest): Path<String>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    let Some(decoded_once) = rest.strip_suffix("/operations").map(str::to_owned) else {
        return Ok(page_not_found().await.into_response());
    };
    let decoded_twice = percent_decode_str(&decoded_once.replace('+', " "))
        .decode_utf8()
        .map(|text| text.into_owned());
    let with_slash = decoded_once.contains('/').then(|| format!("/{decoded_once}"));
    let candidates = [
        decoded_twice
            .ok()
            .filter(|decoded_twice| *decoded_twice != decoded_once),
        Some(decoded_once),
        with_slash,
    ];
    let mut partial = false;
    for service in candidates.into_iter().flatten() {
        let (found, is_partial) = find_operations(&api, &call, &service, None).await?;
        partial |= is_partial;
        let names: BTreeSet<&str> = found.iter().map(|operation| &*operation.name).collect();
        if !names.is_empty() {
            return names_response(&api, &call, &names, partial);
        }
    }
    call.respond_with_envelope(&api, 0, partial, |out| out.append(b"null"))
}

/// `GET /api/operations?service=&spanKind=`: returns operation names with their span kinds.
pub(crate) async fn operations(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    let Some(service) = call.params.get("service") else {
        return Err(JaegerApiError::bad_request("parameter 'service' is required"));
    };
    let kind = match call.params.get("spanKind").map(SpanKind::from_name) {
        Some(None) => return call.respond_with_envelope(&api, 0, false, |out| out.append(b"[]")),
        Some(kind) => kind,
        None => None,
    };
    let (found, partial) = find_operations(&api, &call, service, kind).await?;
    // Deduplicate, because all kinds without a name map to the same empty string.
    let distinct: BTreeSet<_> = found
        .iter()
        .map(|operation| (&*operation.name, operation.kind.name()))
        .collect();
    call.respond_with_envelope(&api, distinct.len(), partial, |out| {
        out.array(distinct, |out, (name, kind)| {
            let out = out.buffer();
            out.extend_from_slice(b"{\"name\":");
            json::string(out, name);
            out.extend_from_slice(b",\"spanKind\":");
            json::string(out, kind);
            out.push(b'}');
            Ok(())
        })
    })
}

/// Returns the operations of a service, and whether the result is partial.
pub(crate) async fn find_operations(
    api: &JaegerApi,
    call: &JaegerApiCall,
    service: &str,
    kind: Option<SpanKind>,
) -> Result<(BTreeSet<ServiceOperation>, bool), JaegerApiError> {
    let mut operations = BTreeSet::new();
    let mut partial = false;
    for name in stored_names(service) {
        let query = CatalogQuery::Operations {
            service: name.into(),
            kind,
        };
        let output = call.run_query(api, QueryPlan::catalog(call.tenant()?, query)).await?;
        partial |= output.caveats.is_partial();
        if let QueryResult::Operations(found) = output.result {
            operations.extend(found);
        }
    }
    Ok((operations, partial))
}

fn names_response<N: AsRef<str>>(
    api: &JaegerApi,
    call: &JaegerApiCall,
    names: &BTreeSet<N>,
    partial: bool,
) -> Result<Response, JaegerApiError> {
    call.respond_with_envelope(api, names.len(), partial, |out| {
        out.array(names, |out, name| {
            json::string(out.buffer(), name.as_ref());
            Ok(())
        })
    })
}
