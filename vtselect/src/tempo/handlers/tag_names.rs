//! Endpoints that list attribute names.

use super::tag_values::suggestion_filter;
use crate::tempo::TempoApi;
use crate::tempo::encoding::encode_response;
use crate::tempo::error::TempoApiError;
use crate::tempo::message::{SearchTagsResponse, SearchTagsV2Response, SearchTagsV2Scope};
use crate::tempo::request::TempoCall;
use crate::tempo::response::TempoQueryProgress;
use axum::extract::State;
use axum::response::Response;
use common_plan::contract::PlanHints;
use common_plan::query::{
    AttrLevel, CatalogQuery, Column, EventField, LinkField, QueryPlan, QueryResult, QueryShape, ScanStats, SpanFilter,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use vtselect_traceql::attribute::{AttributeScope, IntrinsicField};

/// The scope under which intrinsic fields are listed.
const INTRINSIC_SCOPE: &str = "intrinsic";

/// `GET /api/search/tags`: all names in one list.
pub(in crate::tempo) async fn tags(
    State(api): State<Arc<TempoApi>>,
    call: TempoCall,
) -> Result<Response, TempoApiError> {
    let (names, partial) = list_tag_names(&api, &call).await?;
    encode_response(&api, &call, &names, partial)
}

/// `GET /api/v2/search/tags`: names grouped by scope.
pub(in crate::tempo) async fn tags_v2(
    State(api): State<Arc<TempoApi>>,
    call: TempoCall,
) -> Result<Response, TempoApiError> {
    let (names, partial) = list_tag_names_by_scope(&api, &call).await?;
    encode_response(&api, &call, &names, partial)
}

/// Returns all names in one list, and whether the result is partial.
pub(in crate::tempo) async fn list_tag_names(
    api: &TempoApi,
    call: &TempoCall,
) -> Result<(SearchTagsResponse, bool), TempoApiError> {
    let (scoped, partial) = list_tag_names_by_scope(api, call).await?;
    let include_intrinsics = call.params.get("scope") == Some(INTRINSIC_SCOPE);
    let scopes = scoped
        .scopes
        .into_iter()
        .filter(|scope| include_intrinsics || scope.name != INTRINSIC_SCOPE);
    let names: BTreeSet<String> = scopes.flat_map(|scope| scope.tags).collect();
    let names = SearchTagsResponse {
        tag_names: names.into_iter().collect(),
        metrics: scoped.metrics,
    };
    Ok((names, partial))
}

/// Returns the names grouped by scope, and whether the result is partial.
pub(in crate::tempo) async fn list_tag_names_by_scope(
    api: &TempoApi,
    call: &TempoCall,
) -> Result<(SearchTagsV2Response, bool), TempoApiError> {
    let requested_scope = match call.params.get("scope") {
        None | Some("none") => None,
        Some(name) if name == INTRINSIC_SCOPE || AttributeScope::from_name(name).is_some() => Some(name),
        Some(other) => return Err(TempoApiError::bad_request(format!("invalid scope: {other}"))),
    };
    let limit = call.limit(usize::MAX)?;
    let is_requested = |name: &str| requested_scope.is_none_or(|requested_scope| requested_scope == name);
    let mut response_scopes = Vec::new();
    let mut progress = TempoQueryProgress::complete(ScanStats::default(), false);
    let scopes = AttributeScope::NAMED.into_iter().filter(|(name, _)| is_requested(name));
    let scopes: Vec<(&'static str, AttributeScope)> = scopes.collect();
    if !scopes.is_empty() {
        let keys = fetch_attribute_keys(api, call, &scopes, &mut progress).await?;
        for (name, _) in scopes {
            let scope_keys = keys.iter().filter(|(key_scope, _)| *key_scope == name);
            let tags: Vec<String> = scope_keys.map(|(_, key)| key.to_string()).take(limit).collect();
            if !tags.is_empty() {
                let name = name.to_owned();
                response_scopes.push(SearchTagsV2Scope { name, tags });
            }
        }
    }
    if is_requested(INTRINSIC_SCOPE) {
        let name = INTRINSIC_SCOPE.to_owned();
        // The limit does not apply: editors offer only the intrinsics that are listed here.
        let tags = IntrinsicField::suggested_names().map(str::to_owned).collect();
        response_scopes.push(SearchTagsV2Scope { name, tags });
    }
    let names = SearchTagsV2Response {
        scopes: response_scopes,
        metrics: Some(progress.into()),
    };
    Ok((names, progress.partial))
}

/// Returns pairs of scope name and attribute key. The catalog has the span, resource and instrumentation scope keys,
/// regardless of time. Event and link keys, keys nested in maps, and the keys of a filtered set of spans are found by
/// scanning the time range.
async fn fetch_attribute_keys(
    api: &TempoApi,
    call: &TempoCall,
    scopes: &[(&'static str, AttributeScope)],
    progress: &mut TempoQueryProgress,
) -> Result<BTreeSet<(&'static str, Arc<str>)>, TempoApiError> {
    let filter = suggestion_filter(call, None);
    let is_in_catalog = |scope: AttributeScope| !matches!(scope, AttributeScope::Event | AttributeScope::Link);
    let mut keys = BTreeSet::new();
    if filter == SpanFilter::All && scopes.iter().any(|(_, scope)| is_in_catalog(*scope)) {
        let output = call
            .run_plan(api, QueryPlan::catalog(call.tenant, CatalogQuery::AttributeNames))
            .await?;
        progress.partial |= output.caveats.is_partial();
        if let QueryResult::AttributeNames(names) = output.result {
            keys.extend(
                names
                    .into_iter()
                    .map(|(level, key)| (scope_for_level(level).name(), key)),
            );
        }
    }
    let plan = call.recent_plan(filter, QueryShape::Columns)?;
    let hints = PlanHints {
        names_only: true,
        ..PlanHints::default()
    };
    let output = call.run_plan_with_hints(api, plan, hints).await?;
    progress.partial |= output.caveats.is_partial();
    if let QueryResult::Columns { spans, stats } = output.result {
        progress.stats = stats;
        keys.extend(spans.into_keys().filter_map(scoped_key));
    }
    Ok(keys)
}

fn scope_for_level(level: AttrLevel) -> AttributeScope {
    match level {
        AttrLevel::Span => AttributeScope::Span,
        AttrLevel::Resource => AttributeScope::Resource,
        AttrLevel::Scope => AttributeScope::Instrumentation,
    }
}

/// Returns the scope name and key of an attribute column, or `None` for other columns.
fn scoped_key(column: Column) -> Option<(&'static str, Arc<str>)> {
    let (scope, key) = match column {
        Column::Attr { level, key } => (scope_for_level(level), key),
        Column::Event {
            field: EventField::Attr(key),
            ..
        } => (AttributeScope::Event, key),
        Column::Link {
            field: LinkField::Attr(key),
            ..
        } => (AttributeScope::Link, key),
        _ => return None,
    };
    Some((scope.name(), key))
}
