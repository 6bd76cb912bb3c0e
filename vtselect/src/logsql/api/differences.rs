//! `differences`: what a selection of spans has in common that the others of the same filter have not, field by field.

use axum::extract::{Request, State};
use axum::response::Response;
use common::contract::QueryError;
use common::query::{Answer, Column, Filter, Plan, Predicate, Shape, SpanField, field_text};
use common::time::TimeRange;
use serde::Serialize;
use std::sync::Arc;

use super::super::ast::Query;
use super::super::exec::ExecError;
use super::super::fields::column_name;
use super::super::run::Engine;
use super::super::{ParseContext, parse_typed_query};
use super::LogsqlApi;
use super::arguments::Call;
use super::error::{ApiError, ErrorForm};
use super::findings::with_reader;
use super::slow;
use crate::query::differences::{Compared, FieldDifferences, Sides, ValueDifference};

/// Values of each field where the call does not say.
const DEFAULT_LIMIT: usize = 10;
/// Fewer selected spans with a value may be chance.
const LEAST_SELECTED: u64 = 5;
/// With `few=1` one in so many of a small selection will do: an incident of three minutes has no more.
const ONE_IN: u64 = 8;
/// A field in which no value has this share of the selection tells spans apart, not causes: ids are such fields.
const LEAST_SHARE: f64 = 0.02;

#[derive(Serialize)]
struct Answered {
    selected: u64,
    rest: u64,
    fields: Vec<ListedField>,
}

#[derive(Serialize)]
struct ListedField {
    name: String,
    /// How many values there are; `null` if too many to be counted
    values: Option<usize>,
    /// No value is frequent: fields of this kind are last
    spread: bool,
    /// Values that are more frequent in the selection first
    top: Vec<Value>,
}

#[derive(Serialize)]
struct Value {
    value: String,
    selected: u64,
    rest: u64,
    /// Its share of the selection minus its share of the rest
    difference: f64,
}

/// What is selected.
pub(super) struct Selection {
    query: Query,
    /// Only spans that are slow among those with the same values of these fields
    per: Vec<String>,
}

/// `GET /select/logsql/differences?query=…&selection=…&per=…&limit=…`, with `start` and `end` as everywhere. `selection` is a filter. With `per`, a field that may
/// repeat, only those of its spans count that took longer than 95 % of the query's spans with the same values of these fields.
pub(super) async fn differences(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(&api, request)
        .await
        .unwrap_or_else(|error| error.respond(ErrorForm::Text))
}

async fn respond(api: &LogsqlApi, request: Request) -> Result<Response, ApiError> {
    let call = Call::read(request).await?.into_filter()?;
    let selection = Selection::of(&call.call)?;
    let limit = match call.call.count("limit")? {
        0 => DEFAULT_LIMIT,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    let few = call.call.is_on("few");
    api.answer(&call, None, move |engine, query| {
        let all = engine.plan(query, Shape::Columns)?;
        let compared = Compared {
            tenant: all.tenant,
            range: all.range,
            selection: selection.filter(engine, query)?,
            rest: all.filter.clone(),
            values: usize::MAX,
        };
        // What is selected is so among the spans of the query.
        let plan = Plan {
            filter: all.filter.clone(),
            ..compared.plan()
        };
        let (answer, _account) = engine.whole(plan)?;
        let found = match &answer {
            Answer::Groups { groups, .. } => compared.read(groups),
            _ => return Err(QueryError::unexpected().into()),
        };
        let weight = with_reader(engine, all, |reader| {
            reader.mean_weight(compared.range, compared.selection)
        })?;
        let weight = (weight.round() as u64).max(1);
        let least = match few {
            true => (found.spans.selection / weight / ONE_IN).clamp(1, LEAST_SELECTED),
            false => LEAST_SELECTED,
        };
        let fields = found
            .fields
            .into_iter()
            .filter_map(|field| ListedField::of(field, found.spans, least, weight, limit));
        let mut answered = Answered {
            selected: found.spans.selection,
            rest: found.spans.rest,
            fields: fields.collect(),
        };
        answered
            .fields
            .sort_by(|a, b| a.spread.cmp(&b.spread).then(b.largest().total_cmp(&a.largest())));
        serde_json::to_string(&answered).map_err(|error| ExecError::Invalid(error.to_string()))
    })
    .await
}

impl Selection {
    pub(super) fn of(call: &Call) -> Result<Self, ApiError> {
        let per: Vec<String> = call.all("per").into_iter().filter(|field| !field.is_empty()).collect();
        let text = match call.get("selection") {
            Some(text) => text,
            None if !per.is_empty() => "*",
            None => {
                return Err(ApiError::bad_request(
                    "missing selection: a filter, such as status_code:=error",
                ));
            }
        };
        let query = selection(call, text)?;
        Ok(Self { query, per })
    }

    /// The condition on spans of `among`.
    pub(super) fn filter(&self, engine: &Engine, among: &Query) -> Result<Filter, ExecError> {
        let selected = alone(engine.plan(&self.query, Shape::Columns)?);
        if self.per.is_empty() {
            return Ok(selected);
        }
        Ok(selected.and(slow::filter(engine, among, &self.per)?))
    }
}

/// Reads the text of the argument `selection`.
pub(super) fn selection(call: &Call, text: &str) -> Result<Query, ApiError> {
    let bad =
        |error: &dyn std::fmt::Display| ApiError::bad_request(format!("cannot parse selection [{text}]: {error}"));
    let mut query = parse_typed_query(text, &ParseContext::at(call.now)).map_err(|error| bad(&error))?;
    query.adapt_to_spans().map_err(|error| bad(&error))?;
    match query.pipes.first() {
        Some(pipe) => Err(bad(&format_args!("expected a filter without pipes: remove [{pipe}]"))),
        None => Ok(query),
    }
}

/// The filter of a plan, its time range included.
pub(super) fn alone(plan: Plan) -> Filter {
    if plan.range == TimeRange::ALL {
        return plan.filter;
    }
    let within = Predicate::Int {
        min: plan.range.start.0.into(),
        max: plan.range.end.0.into(),
    };
    plan.filter.and(Filter::Test(Column::Field(SpanField::Start), within))
}

impl ListedField {
    /// `None` for fields that say nothing: one value everywhere, or hardly any selected span with a value. A selected span that stands
    /// for `weight` others is one witness.
    fn of(field: FieldDifferences, all: Sides, least: u64, weight: u64, limit: usize) -> Option<Self> {
        let FieldDifferences { column, count, values } = field;
        // Exceptions say that spans failed, not what sets them apart.
        if count == Some(1) || matches!(column, Column::Event { .. } | Column::Link { .. }) {
            return None;
        }
        let frequent = values
            .into_iter()
            .filter(|value| value.spans.selection >= least * weight);
        let mut top: Vec<Value> = frequent.map(|value| Value::of(&column, value)).collect();
        if top.is_empty() && count.is_some() {
            return None;
        }
        top.sort_by(|a, b| b.difference.total_cmp(&a.difference));
        let share = |value: &Value| value.selected as f64 / all.selection.max(1) as f64;
        // Among few selected spans any id has a large share: then the number of values tells ids from others.
        let has_few = count.is_some_and(|count| count as u64 * weight * ONE_IN <= all.selection + all.rest);
        let is_frequent = |value: &Value| value.selected >= LEAST_SELECTED * weight || has_few;
        let spread = !top
            .iter()
            .any(|value| share(value) >= LEAST_SHARE && is_frequent(value));
        top.truncate(limit);
        Some(Self {
            name: column_name(&column),
            values: count,
            spread,
            top,
        })
    }

    fn largest(&self) -> f64 {
        self.top.first().map_or(-1.0, |value| value.difference)
    }
}

impl Value {
    fn of(column: &Column, found: ValueDifference) -> Self {
        Self {
            value: field_text(column, &found.value).into_owned(),
            selected: found.spans.selection,
            rest: found.spans.rest,
            difference: found.difference,
        }
    }
}
