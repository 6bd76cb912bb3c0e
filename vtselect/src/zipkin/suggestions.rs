//! Endpoints that the Zipkin UI needs besides traces: its configuration and autocomplete suggestions.

use super::ZipkinApi;
use super::error::ZipkinApiError;
use super::handlers::respond_with_list;
use super::request::ZipkinApiCall;
use super::search::{self, DEFAULT_LIMIT};
use crate::limit_caveat::report_limit;
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use common_model::time::UnixNanos;
use common_plan::query::graph::PEER_SERVICE_KEYS;
use common_plan::query::{
    AggregateQuery, AttrLevel, CatalogQuery, Column, GroupKey, Predicate, QueryPlan, QueryResult, QueryShape,
    SpanFilter,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of values suggested for a tag. Of the values that were read, the alphabetically first are kept.
const MAX_SUGGESTED_VALUES: usize = 1_000;

/// Storage reads the newest spans until it has this many groups. A group is a combination of the values of several
/// columns, so there may be more groups than values.
const GROUP_LIMIT: usize = 10 * MAX_SUGGESTED_VALUES;

/// `GET /config.json`, which the Zipkin UI needs in order to start.
pub(super) async fn config() -> Json<Value> {
    Json(json!({"searchEnabled": true, "queryLimit": DEFAULT_LIMIT, "dependency": {"enabled": true}}))
}

/// `GET /api/v2/remoteServices?serviceName=`: returns the peer services named in a service's spans.
pub(super) async fn remote_services(
    State(api): State<Arc<ZipkinApi>>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let service_filter = SpanFilter::text_equals(Column::service(), required_param(&call, "serviceName")?);
    respond_with_values(&api, &call, service_filter, PEER_SERVICE_KEYS.map(Column::span).into()).await
}

/// `GET /api/v2/autocompleteKeys`: returns all tag keys. In Zipkin, this list is configured by the operator.
pub(super) async fn keys(State(api): State<Arc<ZipkinApi>>, call: ZipkinApiCall) -> Result<Response, ZipkinApiError> {
    let output = call
        .run_query(&api, QueryPlan::catalog(call.tenant, CatalogQuery::AttributeNames))
        .await?;
    let mut keys = BTreeSet::new();
    if let QueryResult::AttributeNames(names) = &output.result {
        let tag_names = names
            .iter()
            .filter(|(level, key)| *level != AttrLevel::Scope && !key.is_empty());
        keys.extend(tag_names.map(|(_, key)| &**key));
    }
    respond_with_list(&api, &call, &keys, output.caveats.is_partial())
}

/// `GET /api/v2/autocompleteValues?key=`.
pub(super) async fn values_of_key(
    State(api): State<Arc<ZipkinApi>>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let key = required_param(&call, "key")?;
    respond_with_values(
        &api,
        &call,
        SpanFilter::All,
        vec![Column::span(key), Column::resource(key)],
    )
    .await
}

fn required_param<'c>(call: &'c ZipkinApiCall, name: &str) -> Result<&'c str, ZipkinApiError> {
    let missing = || ZipkinApiError::bad_request(format!("parameter {name} is required"));
    call.params.get(name).ok_or_else(missing)
}

/// Responds with the distinct values of `columns` in the spans that match `filter`, within the time range that a search
/// would cover.
async fn respond_with_values(
    api: &ZipkinApi,
    call: &ZipkinApiCall,
    filter: SpanFilter,
    columns: Vec<Column>,
) -> Result<Response, ZipkinApiError> {
    let exists = columns
        .iter()
        .map(|column| SpanFilter::Test(column.clone(), Predicate::Exists));
    let plan = QueryPlan {
        tenant: call.tenant,
        range: search::time_range(&call.params, UnixNanos::now())?,
        filter: filter.and(SpanFilter::any(exists.collect())),
        shape: QueryShape::Aggregate(AggregateQuery {
            by: columns.into_iter().map(GroupKey::from).collect(),
            functions: Vec::new(),
        }),
    };
    let output = call.run_query_with_group_limit(api, plan, GROUP_LIMIT).await?;
    let mut values = BTreeSet::new();
    if let QueryResult::Groups { groups, .. } = &output.result {
        let mut is_cut = groups.len() > GROUP_LIMIT;
        let all = (0..groups.len())
            .flat_map(|group| groups.key(group))
            .map(|value| value.text());
        for text in all.filter(|text| !text.is_empty()) {
            if values.insert(text) && values.len() > MAX_SUGGESTED_VALUES {
                values.pop_last();
                is_cut = true;
            }
        }
        if is_cut {
            report_limit(&format!(
                "there are too many values: at most {MAX_SUGGESTED_VALUES} are listed"
            ));
        }
    }
    respond_with_list(api, call, &values, output.caveats.is_partial())
}
