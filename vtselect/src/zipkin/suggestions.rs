//! What Zipkin's own interface asks beyond traces: its settings, and the names that it offers for a search.

use super::ZipkinApi;
use super::error::ApiError;
use super::handlers::{json, respond};
use super::request::Call;
use super::search::{self, DEFAULT_LIMIT};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use common::query::graph::PEERS;
use common::query::{
    AggregateQuery, Answer, AttrLevel, CatalogueQuery, Column, Filter, GroupKey, Plan, Predicate, Shape,
};
use common::time::UnixNanos;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Values that are offered of a tag: the first of the alphabet among those that were read.
const MOST_VALUES: usize = 1_000;

/// Storage reads the newest spans until it has this many groups. A group is a combination of the values of several columns, so there
/// may be more groups than values.
const ENOUGH_GROUPS: usize = 10 * MOST_VALUES;

/// `GET /config.json`, without which the interface does not start.
pub(super) async fn config() -> Json<Value> {
    Json(json!({"searchEnabled": true, "queryLimit": DEFAULT_LIMIT, "dependency": {"enabled": true}}))
}

/// `GET /api/v2/remoteServices?serviceName=`: whom a service's spans name as their peers.
pub(super) async fn remote_services(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let of_service = Filter::text_equals(Column::service(), required(&call, "serviceName")?);
    values(&api, &call, of_service, PEERS.map(Column::span).into()).await
}

/// `GET /api/v2/autocompleteKeys`: the keys of tags. In Zipkin an operator lists them.
pub(super) async fn keys(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let whole = call
        .ask(&api, Plan::catalogue(call.tenant, CatalogueQuery::AttributeNames))
        .await?;
    let mut keys = BTreeSet::new();
    if let Answer::AttributeNames(names) = &whole.answer {
        let of_tags = names
            .iter()
            .filter(|(level, key)| *level != AttrLevel::Scope && !key.is_empty());
        keys.extend(of_tags.map(|(_, key)| &**key));
    }
    respond(json(&keys)?, whole.partial.is_set())
}

/// `GET /api/v2/autocompleteValues?key=`.
pub(super) async fn values_of_key(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let key = required(&call, "key")?;
    values(&api, &call, Filter::All, vec![Column::span(key), Column::resource(key)]).await
}

fn required<'c>(call: &'c Call, name: &str) -> Result<&'c str, ApiError> {
    let missing = || ApiError::bad_request(format!("parameter {name} is required"));
    call.params.get(name).ok_or_else(missing)
}

/// The texts that some spans have in any of the columns, in the time that a search would cover.
async fn values(api: &ZipkinApi, call: &Call, spans: Filter, columns: Vec<Column>) -> Result<Response, ApiError> {
    let exists = columns
        .iter()
        .map(|column| Filter::Test(column.clone(), Predicate::Exists));
    let plan = Plan {
        tenant: call.tenant,
        range: search::range(&call.params, UnixNanos::now())?,
        filter: spans.and(Filter::any(exists.collect())),
        shape: Shape::Aggregate(AggregateQuery {
            by: columns
                .into_iter()
                .map(|column| GroupKey { column, bucket: None })
                .collect(),
            functions: Vec::new(),
        }),
    };
    let whole = call.ask_for_groups(api, plan, ENOUGH_GROUPS).await?;
    let mut texts = BTreeSet::new();
    if let Answer::Groups { groups, .. } = &whole.answer {
        let all = (0..groups.len())
            .flat_map(|group| groups.key(group))
            .map(|value| value.text());
        for text in all.filter(|text| !text.is_empty()) {
            if texts.insert(text) && texts.len() > MOST_VALUES {
                texts.pop_last();
            }
        }
    }
    respond(json(&texts)?, whole.partial.is_set())
}
