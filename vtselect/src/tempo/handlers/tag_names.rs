//! Which attributes there are.

use super::super::TempoApi;
use super::super::error::ApiError;
use super::super::message::{SearchTagsResponse, SearchTagsV2Response, SearchTagsV2Scope};
use super::super::request::Call;
use super::super::response::{Progress, written};
use super::super::traceql::attribute::{Intrinsic, Scope};
use super::tag_values::wanted_spans;
use axum::extract::State;
use axum::response::Response;
use common::contract::QueryContext;
use common::query::{Answer, AttrLevel, CatalogueQuery, Column, EventField, Filter, LinkField, Plan, ScanStats, Shape};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The scope of what is no attribute.
const INTRINSIC: &str = "intrinsic";

/// `GET /api/search/tags`: all names in one list.
pub(in super::super) async fn tags(State(api): State<Arc<TempoApi>>, call: Call) -> Result<Response, ApiError> {
    let (names, partial) = names(&api, &call).await?;
    Ok(written(&call, &names, partial))
}

/// `GET /api/v2/search/tags`: names by scope.
pub(in super::super) async fn tags_v2(State(api): State<Arc<TempoApi>>, call: Call) -> Result<Response, ApiError> {
    let (names, partial) = names_by_scope(&api, &call).await?;
    Ok(written(&call, &names, partial))
}

/// All names in one list, and whether something could not be reached.
pub(in super::super) async fn names(api: &TempoApi, call: &Call) -> Result<(SearchTagsResponse, bool), ApiError> {
    let (found, partial) = names_by_scope(api, call).await?;
    let is_asked_for = call.params.get("scope") == Some(INTRINSIC);
    let scopes = found
        .scopes
        .into_iter()
        .filter(|scope| is_asked_for || scope.name != INTRINSIC);
    let names: BTreeSet<String> = scopes.flat_map(|scope| scope.tags).collect();
    let names = SearchTagsResponse {
        tag_names: names.into_iter().collect(),
        metrics: found.metrics,
    };
    Ok((names, partial))
}

/// Names by scope, and whether something could not be reached.
pub(in super::super) async fn names_by_scope(
    api: &TempoApi,
    call: &Call,
) -> Result<(SearchTagsV2Response, bool), ApiError> {
    let wanted = match call.params.get("scope") {
        None | Some("none") => None,
        Some(name) if name == INTRINSIC || Scope::named(name).is_some() => Some(name),
        Some(other) => return Err(ApiError::bad_request(format!("invalid scope: {other}"))),
    };
    let limit = call.limit(usize::MAX)?;
    let is_wanted = |name: &str| wanted.is_none_or(|wanted| wanted == name);
    let (mut found, mut progress) = (Vec::new(), Progress::whole(ScanStats::default(), false));
    let scopes = Scope::NAMED.into_iter().filter(|(name, _)| is_wanted(name));
    let scopes: Vec<(&'static str, Scope)> = scopes.collect();
    if !scopes.is_empty() {
        let keys = keys(api, call, &scopes, &mut progress).await?;
        for (name, _) in scopes {
            let of_scope = keys.iter().filter(|(of, _)| *of == name);
            let tags: Vec<String> = of_scope.map(|(_, key)| key.to_string()).take(limit).collect();
            if !tags.is_empty() {
                let name = name.to_owned();
                found.push(SearchTagsV2Scope { name, tags });
            }
        }
    }
    if is_wanted(INTRINSIC) {
        let (name, tags) = (INTRINSIC.to_owned(), Intrinsic::offered().map(str::to_owned));
        let tags = tags.take(limit).collect();
        found.push(SearchTagsV2Scope { name, tags });
    }
    let names = SearchTagsV2Response {
        scopes: found,
        metrics: Some(progress.into()),
    };
    Ok((names, progress.partial))
}

/// Keys with the names of their scopes. The catalogue has those of spans, resources and libraries, whenever they came; those of events
/// and links, those within maps, and those of some spans only, are found among the spans of the time range.
async fn keys(
    api: &TempoApi,
    call: &Call,
    scopes: &[(&'static str, Scope)],
    progress: &mut Progress,
) -> Result<BTreeSet<(&'static str, Arc<str>)>, ApiError> {
    let filter = wanted_spans(call, None);
    let is_in_catalogue = |scope: Scope| !matches!(scope, Scope::Event | Scope::Link);
    let mut keys = BTreeSet::new();
    if filter == Filter::All && scopes.iter().any(|(_, scope)| is_in_catalogue(*scope)) {
        let whole = call
            .ask(api, Plan::catalogue(call.tenant, CatalogueQuery::AttributeNames))
            .await?;
        progress.partial |= whole.partial.is_set();
        if let Answer::AttributeNames(names) = whole.answer {
            keys.extend(names.into_iter().map(|(level, key)| (scope_of(level).name(), key)));
        }
    }
    let plan = call.recent_plan(filter, Shape::Columns)?;
    let whole = call.ask_with_hint(api, plan, QueryContext::set_names_only).await?;
    progress.partial |= whole.partial.is_set();
    if let Answer::Columns { spans, stats } = whole.answer {
        progress.stats = stats;
        keys.extend(spans.into_keys().filter_map(key_of));
    }
    Ok(keys)
}

fn scope_of(level: AttrLevel) -> Scope {
    match level {
        AttrLevel::Span => Scope::Span,
        AttrLevel::Resource => Scope::Resource,
        AttrLevel::Scope => Scope::Instrumentation,
    }
}

/// The key of a column of attributes.
fn key_of(column: Column) -> Option<(&'static str, Arc<str>)> {
    let (scope, key) = match column {
        Column::Attr { level, key } => (scope_of(level), key),
        Column::Event {
            field: EventField::Attr(key),
            ..
        } => (Scope::Event, key),
        Column::Link {
            field: LinkField::Attr(key),
            ..
        } => (Scope::Link, key),
        _ => return None,
    };
    Some((scope.name(), key))
}
