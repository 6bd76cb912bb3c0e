//! Which values an attribute has, those of most spans first. If it has more than are wanted, only the newest spans are read.

use super::super::TempoApi;
use super::super::error::ApiError;
use super::super::message::{SearchTagValuesResponse, SearchTagValuesV2Response, TagValue};
use super::super::plan::Search;
use super::super::request::Call;
use super::super::response::{Progress, written};
use super::super::traceql::ast::{Constant, Field};
use super::super::traceql::attribute::{Attribute, Intrinsic, Name, Scope};
use super::super::traceql::{parse_attribute, parse_unfinished};
use super::status::not_served;
use axum::extract::{Path, State};
use axum::http::Uri;
use axum::response::Response;
use common::query::states::StateList;
use common::query::{
    AggregateQuery, Answer, CatalogueQuery, Column, EventField, Filter, Function, FunctionKind, GroupKey, Groups,
    KeyValue, LinkField, Plan, Predicate, ScanStats, Shape, SpanField,
};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// How many values are given if the request does not say.
const DEFAULT_LIMIT: usize = 1_000;
/// How many events or links of each span are searched for values.
const ITEMS: u32 = 4;
/// With more services than this, the names of spans are not taken from the catalogue, which has to be asked for each service.
const MAX_SERVICES: usize = 100;

/// `GET /api/search/tag/{tag}/values`: of an attribute by its key, as texts.
pub(in super::super) async fn tag_values(
    State(api): State<Arc<TempoApi>>,
    Path(tag): Path<TagInPath>,
    uri: Uri,
    call: Call,
) -> Result<Response, ApiError> {
    let (values, partial) = values(&api, &call, &tag.name(&uri)?).await?;
    Ok(written(&call, &values, partial))
}

/// `GET /api/v2/search/tag/{tag}/values`: of an attribute as TraceQL names it, with their types.
pub(in super::super) async fn tag_values_v2(
    State(api): State<Arc<TempoApi>>,
    Path(tag): Path<TagInPath>,
    uri: Uri,
    call: Call,
) -> Result<Response, ApiError> {
    let (values, partial) = typed_values(&api, &call, &tag.name(&uri)?).await?;
    Ok(written(&call, &values, partial))
}

/// Values of an attribute by its key, as texts, and whether something could not be reached.
pub(in super::super) async fn values(
    api: &TempoApi,
    call: &Call,
    key: &str,
) -> Result<(SearchTagValuesResponse, bool), ApiError> {
    let attribute = Attribute::intrinsic(key).unwrap_or_else(|| Attribute::unscoped(key));
    let (values, progress) = found(api, call, &attribute).await?;
    let values = SearchTagValuesResponse {
        tag_values: values.into_iter().map(|value| value.value).collect(),
        metrics: Some(progress.into()),
    };
    Ok((values, progress.partial))
}

/// Values of an attribute as TraceQL names it, and whether something could not be reached.
pub(in super::super) async fn typed_values(
    api: &TempoApi,
    call: &Call,
    name: &str,
) -> Result<(SearchTagValuesV2Response, bool), ApiError> {
    let (tag_values, progress) = found(api, call, &parse_attribute(name)?).await?;
    let metrics = Some(progress.into());
    Ok((SearchTagValuesV2Response { tag_values, metrics }, progress.partial))
}

/// The name of an attribute as it stands in a path, in front of `/values`.
#[derive(Deserialize)]
pub(in super::super) struct TagInPath {
    tag: String,
    /// What follows the first `/` of a name, with the end of the path
    rest: Option<String>,
}

impl TagInPath {
    /// The name. Older Grafana encodes it twice; newer writes it as it is, with each `/` in it.
    fn name(self, uri: &Uri) -> Result<String, ApiError> {
        let name = match &self.rest {
            None => self.tag,
            Some(rest) => match rest.strip_suffix("/values") {
                Some(rest) => format!("{}/{rest}", self.tag),
                None => return Err(not_served(uri)),
            },
        };
        Ok(percent_decode_str(&name).decode_utf8_lossy().into_owned())
    }
}

/// The spans that the parameter `q` tells, or more. People are still writing it: what is no query yet says nothing, and neither do
/// conditions on the attribute whose values are `asked` for. Grafana closes each quote at once, so that it is compared with `""`.
pub(super) fn wanted_spans(call: &Call, asked: Option<&Attribute>) -> Filter {
    let query = call.params.get("q").and_then(|query| parse_unfinished(query).ok());
    let spans = query.and_then(|query| {
        let query = match asked {
            Some(asked) => query.with_conditions(&|condition| without(condition, asked)),
            None => query,
        };
        Search::spans_of(&query).ok()
    });
    spans.unwrap_or(Filter::All)
}

/// A condition without those parts that ask for an attribute.
fn without(condition: &Field, asked: &Attribute) -> Field {
    let anything = Field::Value(Constant::Bool(true));
    match condition {
        Field::All(parts) => {
            let parts = parts.iter().map(|part| without(part, asked));
            let mut parts: Vec<Field> = parts.filter(|part| *part != anything).collect();
            match parts.len() {
                0 => anything,
                1 => parts.remove(0),
                _ => Field::All(parts),
            }
        }
        Field::Any(parts) => Field::Any(parts.iter().map(|part| without(part, asked)).collect()),
        other => {
            let mut is_asked = false;
            other.each_attribute(&mut |named| is_asked |= named.may_be(asked));
            if is_asked { anything } else { other.clone() }
        }
    }
}

async fn found(api: &TempoApi, call: &Call, attribute: &Attribute) -> Result<(Vec<TagValue>, Progress), ApiError> {
    let limit = call.limit(DEFAULT_LIMIT)?;
    let (mut counts, mut progress) = (HashMap::new(), Progress::whole(ScanStats::default(), false));
    let wanted = wanted_spans(call, Some(attribute));
    if wanted == Filter::All
        && !call.params.has("start")
        && let Some((names, partial)) = in_catalogue(api, call, attribute).await?
    {
        let names = names.iter().filter(|name| !name.is_empty()).take(limit);
        let names = names.map(|name| tag_value("string", name.to_string()));
        return Ok((names.collect(), Progress::whole(ScanStats::default(), partial)));
    }
    // A small limit selects the most frequent values, which takes more than the first few that are found.
    let enough = limit.max(DEFAULT_LIMIT);
    for (column, of) in columns(attribute) {
        let query = AggregateQuery {
            by: vec![GroupKey {
                column: column.clone(),
                bucket: None,
            }],
            functions: vec![Function {
                kind: FunctionKind::Count,
                columns: Vec::new(),
                condition: None,
            }],
        };
        let filter = wanted.clone().and(of).and(Filter::Test(column, Predicate::Exists));
        let plan = call.recent_plan(filter, Shape::Aggregate(query))?;
        let whole = call
            .ask_with_hint(api, plan, move |query| query.set_enough_groups(enough))
            .await?;
        progress.partial |= whole.partial.is_set();
        if let Answer::Groups { groups, stats } = whole.answer {
            progress.stats.add(&stats);
            count(&groups, &mut counts);
        }
    }
    let mut values: Vec<((&'static str, String), u64)> = counts.into_iter().collect();
    values.sort_unstable_by(|(a, of_a), (b, of_b)| (Reverse(of_a), a).cmp(&(Reverse(of_b), b)));
    let found = values
        .into_iter()
        .map(|((type_of, value), _)| tag_value(type_of, value));
    Ok((keywords(attribute).chain(found.take(limit)).collect(), progress))
}

/// The names of services and of spans, if they are asked for: the catalogue has them.
async fn in_catalogue(
    api: &TempoApi,
    call: &Call,
    attribute: &Attribute,
) -> Result<Option<(BTreeSet<Arc<str>>, bool)>, ApiError> {
    let of_spans = matches!(attribute.name, Name::Intrinsic(Intrinsic::Name, _)) && !attribute.of_parent;
    if !of_spans && *attribute != Attribute::service() {
        return Ok(None);
    }
    let asking = call.begin(api).await?;
    let plan = |question| Plan::catalogue(call.tenant, question);
    let Answer::Services(services) = asking.ask(plan(CatalogueQuery::Services)).await? else {
        return Err(ApiError::unexpected());
    };
    let mut names = BTreeSet::new();
    if !of_spans {
        names = services;
    } else if services.len() > MAX_SERVICES {
        asking.end();
        return Ok(None);
    } else {
        for service in services {
            let kind = None;
            let found = asking.ask(plan(CatalogueQuery::Operations { service, kind })).await?;
            if let Answer::Operations(found) = found {
                names.extend(found.into_iter().map(|operation| operation.name));
            }
        }
    }
    let partial = asking.is_partial();
    asking.end();
    Ok(Some((names, partial)))
}

fn tag_value(type_of: &str, value: String) -> TagValue {
    let r#type = type_of.to_owned();
    TagValue { r#type, value }
}

/// The words that are values of an intrinsic field.
fn keywords(attribute: &Attribute) -> impl Iterator<Item = TagValue> + use<> {
    let words: &[&str] = match attribute.name {
        Name::Intrinsic(Intrinsic::Status, _) => &["error", "ok", "unset"],
        Name::Intrinsic(Intrinsic::Kind, _) => &["server", "client", "internal", "producer", "consumer", "unspecified"],
        _ => &[],
    };
    words.iter().map(|word| tag_value("keyword", (*word).to_owned()))
}

/// Where the values lie, and which spans count. Nothing is suggested where nearly each span has a value of its own.
fn columns(attribute: &Attribute) -> Vec<(Column, Filter)> {
    let all = |column| vec![(column, Filter::All)];
    let event = |field: EventField| {
        let of = |index| Column::Event {
            field: field.clone(),
            index: Some(index),
        };
        (0..ITEMS).map(|index| (of(index), Filter::All)).collect()
    };
    let root = |column| {
        let parent = Filter::Test(Column::Field(SpanField::ParentSpanId), Predicate::Exists);
        vec![(column, !parent)]
    };
    match &attribute.name {
        Name::Key(Scope::Any, key) => [Column::span(key.clone()), Column::resource(key.clone())]
            .map(|column| (column, Filter::All))
            .to_vec(),
        Name::Key(Scope::Span, key) => all(Column::span(key.clone())),
        Name::Key(Scope::Resource, key) => all(Column::resource(key.clone())),
        Name::Key(Scope::Instrumentation, key) => all(Column::scope(key.clone())),
        Name::Key(Scope::Event, key) => event(EventField::Attr(key.clone())),
        Name::Key(Scope::Link, key) => {
            let of = |index| Column::Link {
                field: LinkField::Attr(key.clone()),
                index: Some(index),
            };
            (0..ITEMS).map(|index| (of(index), Filter::All)).collect()
        }
        Name::Intrinsic(intrinsic, _) => match intrinsic {
            Intrinsic::Name => all(Column::Field(SpanField::Name)),
            Intrinsic::StatusMessage => all(Column::Field(SpanField::StatusMessage)),
            Intrinsic::InstrumentationName => all(Column::Field(SpanField::ScopeName)),
            Intrinsic::InstrumentationVersion => all(Column::Field(SpanField::ScopeVersion)),
            Intrinsic::EventName => event(EventField::Name),
            Intrinsic::RootName => root(Column::Field(SpanField::Name)),
            Intrinsic::RootService => root(Column::service()),
            Intrinsic::GenAi(field) if !field.is_number() => all(field.column()),
            _ => Vec::new(),
        },
    }
}

/// Adds the spans of each value. Items of lists are values of their own.
fn count(groups: &Groups, counts: &mut HashMap<(&'static str, String), u64>) {
    let Some(StateList::Count(spans)) = groups.states(0) else {
        return;
    };
    let mut add = |type_of, value: String, spans: u64| *counts.entry((type_of, value)).or_default() += spans;
    for (group, spans) in spans.iter().enumerate() {
        let spans = spans.get();
        match groups.key(group).next() {
            None | Some(KeyValue::Nothing) => {}
            Some(KeyValue::Text(text)) => add("string", text.to_owned(), spans),
            Some(value @ KeyValue::Int(_)) => add("int", value.text().into_owned(), spans),
            Some(value @ KeyValue::Double(_)) => add("float", value.text().into_owned(), spans),
            Some(value @ KeyValue::Bool(_)) => add("bool", value.text().into_owned(), spans),
            Some(value @ (KeyValue::TraceId(_) | KeyValue::SpanId(_))) => {
                add("string", value.text().into_owned(), spans)
            }
            Some(KeyValue::Shown(text)) => match serde_json::from_str(text) {
                Ok(Value::Array(items)) => items.into_iter().for_each(|item| match item {
                    Value::String(text) => add("string", text, spans),
                    Value::Bool(value) => add("bool", value.to_string(), spans),
                    Value::Number(number) if number.is_f64() => add("float", number.to_string(), spans),
                    Value::Number(number) => add("int", number.to_string(), spans),
                    Value::Null | Value::Array(_) | Value::Object(_) => {}
                }),
                _ => add("string", text.to_owned(), spans),
            },
        }
    }
}
