//! Endpoints that list the values of an attribute, most frequent first. If there are more values than requested, only
//! the newest spans are read.

use super::status::unsupported_endpoint_error;
use crate::limit_caveat::report_limit;
use crate::tempo::TempoApi;
use crate::tempo::encoding::encode_response;
use crate::tempo::error::TempoApiError;
use crate::tempo::message::{SearchTagValuesResponse, SearchTagValuesV2Response, TagValue};
use crate::tempo::request::TempoCall;
use crate::tempo::response::TempoQueryProgress;
use axum::extract::{Path, State};
use axum::http::Uri;
use axum::response::Response;
use common_plan::contract::PlanHints;
use common_plan::query::states::StateList;
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, CatalogQuery, Column, ColumnAccess as _, EventField, GroupKey,
    GroupKeyValue, LinkField, Predicate, QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection,
    RowsQuery, ScanStats, SpanField, SpanFilter, TextMatch,
};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use vtselect_traceql::ast::{FieldExpr, TraceQlLiteral};
use vtselect_traceql::attribute::{AttributeName, AttributeScope, IntrinsicField, TraceQlAttribute};
use vtselect_traceql::plan::TraceQlSearch;
use vtselect_traceql::{parse_attribute, parse_unfinished};

/// Default number of values to return.
const DEFAULT_LIMIT: usize = 1_000;
/// Storage groups by one event or link at a time, so it counts the values of only this many per span.
const MAX_EVENTS_OR_LINKS: u32 = 4;
/// The values of later ones are read from this many spans at a time.
const MAX_SPANS_WITH_MORE_ITEMS: usize = 200;
/// With more services than this, span names are not read from the catalog, which needs one query per service.
const MAX_CATALOG_SERVICES: usize = 100;

const MORE_VALUES: &str = "the attribute has too many values to list them all: raise `limit`, or narrow the query";

/// `GET /api/search/tag/{tag}/values`: the values of an unscoped attribute key, as strings.
pub(in crate::tempo) async fn tag_values(
    State(api): State<Arc<TempoApi>>,
    Path(tag): Path<TagPathParams>,
    uri: Uri,
    call: TempoCall,
) -> Result<Response, TempoApiError> {
    let (values, partial) = list_tag_values(&api, &call, &tag.into_name(&uri)?).await?;
    encode_response(&api, &call, &values, partial)
}

/// `GET /api/v2/search/tag/{tag}/values`: the typed values of an attribute given by its TraceQL name.
pub(in crate::tempo) async fn tag_values_v2(
    State(api): State<Arc<TempoApi>>,
    Path(tag): Path<TagPathParams>,
    uri: Uri,
    call: TempoCall,
) -> Result<Response, TempoApiError> {
    let (values, partial) = list_typed_tag_values(&api, &call, &tag.into_name(&uri)?).await?;
    encode_response(&api, &call, &values, partial)
}

/// Returns the values of an unscoped attribute key as strings, and whether the result is partial.
pub(in crate::tempo) async fn list_tag_values(
    api: &TempoApi,
    call: &TempoCall,
    key: &str,
) -> Result<(SearchTagValuesResponse, bool), TempoApiError> {
    let attribute = TraceQlAttribute::intrinsic(key).unwrap_or_else(|| TraceQlAttribute::unscoped(key));
    let (values, progress) = fetch_tag_values(api, call, &attribute).await?;
    let values = SearchTagValuesResponse {
        tag_values: values.into_iter().map(|value| value.value).collect(),
        metrics: Some(progress.into()),
    };
    Ok((values, progress.partial))
}

/// Returns the typed values of an attribute given by its TraceQL name, and whether the result is partial.
pub(in crate::tempo) async fn list_typed_tag_values(
    api: &TempoApi,
    call: &TempoCall,
    name: &str,
) -> Result<(SearchTagValuesV2Response, bool), TempoApiError> {
    let (tag_values, progress) = fetch_tag_values(api, call, &parse_attribute(name)?).await?;
    let metrics = Some(progress.into());
    Ok((SearchTagValuesV2Response { tag_values, metrics }, progress.partial))
}

/// The path segments that hold the attribute name, which precedes `/values`.
#[derive(Deserialize)]
pub(in crate::tempo) struct TagPathParams {
    tag: String,
    /// Everything after the first `/` in the name, including the trailing `/values`.
    rest: Option<String>,
}

impl TagPathParams {
    /// Returns the decoded name. Older Grafana versions percent-encode it twice. Newer ones do not encode it, not even
    /// a `/`.
    fn into_name(self, uri: &Uri) -> Result<String, TempoApiError> {
        let name = match &self.rest {
            None => self.tag,
            Some(rest) => match rest.strip_suffix("/values") {
                Some(rest) => format!("{}/{rest}", self.tag),
                None => return Err(unsupported_endpoint_error(uri)),
            },
        };
        Ok(percent_decode_str(&name).decode_utf8_lossy().into_owned())
    }
}

/// Returns a filter for a superset of the spans that the `q` parameter selects. The user is still typing the query, so
/// one that does not parse is ignored. So are conditions on `target`, the attribute whose values are requested: Grafana
/// auto-closes quotes, so that attribute would be compared with `""`.
pub(super) fn suggestion_filter(call: &TempoCall, target: Option<&TraceQlAttribute>) -> SpanFilter {
    let query = call.params.get("q").and_then(|query| parse_unfinished(query).ok());
    let filter = query.and_then(|query| {
        let query = match target {
            Some(target) => query.map_conditions(&|condition| strip_conditions_on(condition, target)),
            None => query,
        };
        TraceQlSearch::candidates_for_query(&query).ok()
    });
    filter.unwrap_or(SpanFilter::All)
}

/// Returns `condition` without the parts that refer to `target`.
fn strip_conditions_on(condition: &FieldExpr, target: &TraceQlAttribute) -> FieldExpr {
    let match_all = FieldExpr::Value(TraceQlLiteral::Bool(true));
    match condition {
        FieldExpr::All(parts) => {
            let parts = parts.iter().map(|part| strip_conditions_on(part, target));
            let mut parts: Vec<FieldExpr> = parts.filter(|part| *part != match_all).collect();
            match parts.len() {
                0 => match_all,
                1 => parts.remove(0),
                _ => FieldExpr::All(parts),
            }
        }
        FieldExpr::Any(parts) => FieldExpr::Any(parts.iter().map(|part| strip_conditions_on(part, target)).collect()),
        other => {
            let mut refers_to_target = false;
            other.for_each_attribute(&mut |attribute| refers_to_target |= attribute.may_alias(target));
            if refers_to_target { match_all } else { other.clone() }
        }
    }
}

async fn fetch_tag_values(
    api: &TempoApi,
    call: &TempoCall,
    attribute: &TraceQlAttribute,
) -> Result<(Vec<TagValue>, TempoQueryProgress), TempoApiError> {
    let limit = call.limit(DEFAULT_LIMIT)?;
    let is_default_limit = call.limit(0)? == 0;
    let mut counts = HashMap::new();
    let mut progress = TempoQueryProgress::complete(ScanStats::default(), false);
    let span_filter = suggestion_filter(call, Some(attribute));
    if span_filter == SpanFilter::All
        && !call.params.has("start")
        && let Some((names, partial)) = fetch_catalog_names(api, call, attribute).await?
    {
        let names = names.iter().filter(|name| !name.is_empty());
        if is_default_limit && names.clone().count() > limit {
            report_limit(MORE_VALUES);
        }
        let names = names.take(limit).map(|name| tag_value("string", name.to_string()));
        return Ok((
            names.collect(),
            TempoQueryProgress::complete(ScanStats::default(), partial),
        ));
    }
    // Even with a small limit, the most frequent values must be returned, so more than the first few values have to be
    // counted.
    let hints = PlanHints {
        enough_groups: limit.max(DEFAULT_LIMIT),
        ..PlanHints::default()
    };
    let columns = value_columns(attribute);
    let later_items = columns.first().and_then(|(column, _)| unread_items(column));
    let mut has_stopped_early = false;
    for (column, column_filter) in columns {
        let query = AggregateQuery {
            by: vec![GroupKey::from(column.clone())],
            functions: vec![AggregateFunction::count(None)],
        };
        let filter = span_filter
            .clone()
            .and(column_filter)
            .and(SpanFilter::Test(column, Predicate::Exists));
        let plan = call.recent_plan(filter, QueryShape::Aggregate(query))?;
        let output = call.run_plan_with_hints(api, plan, hints).await?;
        progress.partial |= output.caveats.is_partial();
        if let QueryResult::Groups { groups, stats } = output.result {
            progress.stats.add(&stats);
            has_stopped_early |= groups.len() > hints.enough_groups;
            add_value_counts(&groups, &mut counts);
        }
    }
    if let Some((column, has_more)) = later_items {
        add_later_values(
            api,
            call,
            &column,
            span_filter.and(has_more),
            hints.enough_groups,
            &mut counts,
        )
        .await?;
    }
    let mut values: Vec<((&'static str, String), u64)> = counts.into_iter().collect();
    // Many distinct arrays can stop the scan, although they have few distinct elements.
    if (is_default_limit && values.len() > limit) || (has_stopped_early && values.len() <= limit) {
        report_limit(MORE_VALUES);
    }
    values.sort_unstable_by(|(a, count_a), (b, count_b)| (Reverse(count_a), a).cmp(&(Reverse(count_b), b)));
    let tag_values = values
        .into_iter()
        .map(|((value_type, value), _)| tag_value(value_type, value));
    Ok((
        keyword_values(attribute).chain(tag_values.take(limit)).collect(),
        progress,
    ))
}

/// For a column of events or links, returns that of all items, and the filter for spans with more than storage counts.
fn unread_items(column: &Column) -> Option<(Column, SpanFilter)> {
    let index = Some(MAX_EVENTS_OR_LINKS);
    let (any_item, first_unread) = match column.clone() {
        Column::Event { field, .. } => (
            Column::Event { field, index: None },
            Column::Event {
                field: EventField::Name,
                index,
            },
        ),
        Column::Link { field, .. } => (
            Column::Link { field, index: None },
            Column::Link {
                field: LinkField::TraceId,
                index,
            },
        ),
        _ => return None,
    };
    let exists = |column| SpanFilter::Test(column, Predicate::Exists);
    Some((any_item.clone(), exists(any_item).and(exists(first_unread))))
}

/// Adds the values that `counts` lacks, from all items of the spans that match, until it has more than `enough`. After the
/// newest spans, it reads only those with a string that is still unknown.
async fn add_later_values(
    api: &TempoApi,
    call: &TempoCall,
    column: &Column,
    filter: SpanFilter,
    enough: usize,
    counts: &mut HashMap<(&'static str, String), u64>,
) -> Result<(), TempoApiError> {
    let shape = QueryShape::Rows(RowsQuery {
        projection: RowProjection::Spans,
        order: RowOrder::Newest,
        limit: Some(MAX_SPANS_WITH_MORE_ITEMS),
    });
    let mut plan = call.recent_plan(filter.clone(), shape)?;
    let session = call.begin_session(api).await?;
    let mut strings = BTreeSet::new();
    while counts.len() <= enough {
        let spans = ResultRowBatch::into_spans(session.run_plan(plan.clone()).await?.into_rows()?);
        let known_strings = strings.len();
        let mut has_other_types = false;
        for span in &spans {
            span.any_value(column, &mut |value| {
                let value = value.to_value();
                strings.extend(value.as_str().map(Arc::<str>::from));
                has_other_types |= value.as_str().is_none();
                let mut buffer = String::new();
                for typed in typed_values(GroupKeyValue::from_value(column, &value, &mut buffer)) {
                    counts.entry(typed).or_insert(1);
                }
                false
            });
        }
        if spans.len() < MAX_SPANS_WITH_MORE_ITEMS {
            break;
        }
        if has_other_types {
            report_limit(&format!(
                "after a span's first {MAX_EVENTS_OR_LINKS} events or links, values other than strings are listed only \
                 from the newest spans"
            ));
        }
        if strings.len() == known_strings {
            break;
        }
        let is_unknown = Predicate::Unlike(TextMatch::In(strings.iter().cloned().collect()));
        plan.filter = filter.clone().and(SpanFilter::Test(column.clone(), is_unknown));
    }
    session.finish();
    Ok(())
}

/// Returns service names or span names from the catalog, and whether the result is partial. Returns `None` for other
/// attributes.
async fn fetch_catalog_names(
    api: &TempoApi,
    call: &TempoCall,
    attribute: &TraceQlAttribute,
) -> Result<Option<(BTreeSet<Arc<str>>, bool)>, TempoApiError> {
    let is_span_name =
        matches!(attribute.name, AttributeName::Intrinsic(IntrinsicField::Name, _)) && !attribute.on_parent;
    if !is_span_name && *attribute != TraceQlAttribute::service() {
        return Ok(None);
    }
    let session = call.begin_session(api).await?;
    let plan = |query| QueryPlan::catalog(call.tenant, query);
    let QueryResult::Services(services) = session.run_plan(plan(CatalogQuery::Services)).await? else {
        return Err(TempoApiError::unexpected());
    };
    let mut names = BTreeSet::new();
    if !is_span_name {
        names = services;
    } else if services.len() > MAX_CATALOG_SERVICES {
        session.finish();
        return Ok(None);
    } else {
        for service in services {
            let kind = None;
            let found = session
                .run_plan(plan(CatalogQuery::Operations { service, kind }))
                .await?;
            if let QueryResult::Operations(found) = found {
                names.extend(found.into_iter().map(|operation| operation.name));
            }
        }
    }
    let partial = session.is_partial();
    session.finish();
    Ok(Some((names, partial)))
}

fn tag_value(value_type: &str, value: String) -> TagValue {
    let r#type = value_type.to_owned();
    TagValue { r#type, value }
}

/// Returns the keywords that are valid values of `status` or `kind`.
fn keyword_values(attribute: &TraceQlAttribute) -> impl Iterator<Item = TagValue> + use<> {
    let words: &[&str] = match attribute.name {
        AttributeName::Intrinsic(IntrinsicField::Status, _) => &["error", "ok", "unset"],
        AttributeName::Intrinsic(IntrinsicField::Kind, _) => {
            &["server", "client", "internal", "producer", "consumer", "unspecified"]
        }
        _ => &[],
    };
    words.iter().map(|word| tag_value("keyword", (*word).to_owned()))
}

/// Returns the columns that hold the attribute's values, each with a filter for the spans to count. Returns none for
/// fields whose value is unique to almost every span.
fn value_columns(attribute: &TraceQlAttribute) -> Vec<(Column, SpanFilter)> {
    let all = |column| vec![(column, SpanFilter::All)];
    let event = |field: EventField| {
        let column_at = |index| Column::Event {
            field: field.clone(),
            index: Some(index),
        };
        (0..MAX_EVENTS_OR_LINKS)
            .map(|index| (column_at(index), SpanFilter::All))
            .collect()
    };
    let root = |column| {
        let parent = SpanFilter::Test(Column::Field(SpanField::ParentSpanId), Predicate::Exists);
        vec![(column, !parent)]
    };
    match &attribute.name {
        AttributeName::Key(AttributeScope::Any, key) => [Column::span(key.clone()), Column::resource(key.clone())]
            .map(|column| (column, SpanFilter::All))
            .to_vec(),
        AttributeName::Key(AttributeScope::Span, key) => all(Column::span(key.clone())),
        AttributeName::Key(AttributeScope::Resource, key) => all(Column::resource(key.clone())),
        AttributeName::Key(AttributeScope::Instrumentation, key) => all(Column::scope(key.clone())),
        AttributeName::Key(AttributeScope::Event, key) => event(EventField::Attr(key.clone())),
        AttributeName::Key(AttributeScope::Link, key) => {
            let column_at = |index| Column::Link {
                field: LinkField::Attr(key.clone()),
                index: Some(index),
            };
            (0..MAX_EVENTS_OR_LINKS)
                .map(|index| (column_at(index), SpanFilter::All))
                .collect()
        }
        AttributeName::Intrinsic(intrinsic, _) => match intrinsic {
            IntrinsicField::Name => all(Column::Field(SpanField::Name)),
            IntrinsicField::StatusMessage => all(Column::Field(SpanField::StatusMessage)),
            IntrinsicField::InstrumentationName => all(Column::Field(SpanField::ScopeName)),
            IntrinsicField::InstrumentationVersion => all(Column::Field(SpanField::ScopeVersion)),
            IntrinsicField::EventName => event(EventField::Name),
            IntrinsicField::RootName => root(Column::Field(SpanField::Name)),
            IntrinsicField::RootService => root(Column::service()),
            IntrinsicField::GenAi(field) if !field.is_number() => all(field.column()),
            IntrinsicField::Derived(field) => all(field.column()),
            _ => Vec::new(),
        },
    }
}

/// Adds the span count of each value to `counts`.
fn add_value_counts(groups: &AggregateGroups, counts: &mut HashMap<(&'static str, String), u64>) {
    let Some(StateList::Count(spans)) = groups.states(0) else {
        return;
    };
    for (group, spans) in spans.iter().enumerate() {
        for typed in groups.key(group).take(1).flat_map(typed_values) {
            *counts.entry(typed).or_default() += spans.get();
        }
    }
}

/// Returns the type and the text of a value, or of each element of an array.
fn typed_values(value: GroupKeyValue<'_>) -> Vec<(&'static str, String)> {
    let typed_element = |element| match element {
        Value::String(text) => Some(("string", text)),
        Value::Bool(value) => Some(("bool", value.to_string())),
        Value::Number(number) if number.is_f64() => Some(("float", number.to_string())),
        Value::Number(number) => Some(("int", number.to_string())),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    let value_type = match value {
        GroupKeyValue::Missing => return Vec::new(),
        GroupKeyValue::Formatted(text) => match serde_json::from_str(text) {
            Ok(Value::Array(elements)) => return elements.into_iter().filter_map(typed_element).collect(),
            _ => "string",
        },
        GroupKeyValue::Text(_) | GroupKeyValue::TraceId(_) | GroupKeyValue::SpanId(_) => "string",
        GroupKeyValue::Int(_) => "int",
        GroupKeyValue::Double(_) => "float",
        GroupKeyValue::Bool(_) => "bool",
    };
    vec![(value_type, value.text().into_owned())]
}
