//! The `differences` endpoint: finds, field by field, the values that distinguish a selection of spans from the other
//! spans that match the same filter.

use axum::extract::{Request, State};
use common_model::time::TimeRange;
use common_plan::contract::CaveatReason;
use common_plan::query::{Column, QueryPlan, QueryShape, SpanField, SpanFilter};
use serde::Serialize;
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlFilterParams};
use super::comparison_sample::ComparisonSample;
use super::error::{LogsqlApiError, LogsqlResponse};
use super::findings::with_reader;
use super::slow;
use crate::logsql::run::LogsqlEngine;
use vtselect_findings::{compare_event_names, is_compared_event_field};
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::ExecError;
use vtselect_logsql::fields::{column_name, value_text};
use vtselect_logsql::{ParseContext, parse_user_query};
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};
use vtselect_runner::query::differences::{FieldDifferences, SpanSetComparison, SpanSetCounts, ValueDifference};

/// Default number of values per field.
const DEFAULT_LIMIT: usize = 10;
/// A value that occurs in fewer selected spans may be a coincidence.
const MIN_SELECTED_SPANS: u64 = 5;
/// With `few=1`, a value needs to occur in only one in this many spans of a small selection. A three-minute incident
/// yields no more than that.
const SMALL_SELECTION_DIVISOR: u64 = 8;
/// If no value of a field reaches this share of the selection, the field identifies individual spans, as ids do, and
/// does not point to a cause.
const MIN_SELECTION_SHARE: f64 = 0.02;

/// How the selected spans differ from the other spans that match the query.
#[derive(Serialize, ToSchema)]
struct DifferencesResponse {
    /// Number of selected spans.
    selected: u64,
    /// Number of other spans.
    rest: u64,
    /// Set if `max_blocks` has limited the comparison to a sample. The counts of values are then estimates.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sample: Option<SampleSizeJson>,
    /// The fields with the largest differences come first.
    fields: Vec<FieldDifferencesJson>,
}

/// The number of selected and other spans in a sample.
#[derive(Serialize, ToSchema)]
struct SampleSizeJson {
    selected: u64,
    rest: u64,
}

/// The values of one field that are frequent in the selection.
#[derive(Serialize, ToSchema)]
struct FieldDifferencesJson {
    /// The LogsQL field name.
    name: String,
    /// Number of distinct values, or `null` if there are too many to count.
    #[schema(required)]
    values: Option<usize>,
    /// True if no value is frequent. Such fields are listed last.
    spread: bool,
    /// The values most overrepresented in the selection come first.
    top: Vec<ValueDifferenceJson>,
}

/// The number of selected and other spans that have one value.
#[derive(Serialize, ToSchema)]
struct ValueDifferenceJson {
    value: String,
    selected: u64,
    rest: u64,
    /// The value's share of the selection minus its share of the rest.
    difference: f64,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "only describes the parameters")]
pub(super) struct SpanSelectionParams {
    /// A LogsQL filter that selects a subset of the query's spans, such as `derived:outcome:=failed`. Required unless `per`
    /// is given.
    selection: Option<String>,
    /// Field names. Restricts the selection to spans that took longer than 95% of the query's spans with the same
    /// values of these fields.
    per: Option<Vec<String>>,
}

/// The spans selected by the `selection` and `per` arguments.
pub(super) struct SpanSelection {
    query: LogsqlQuery,
    /// If not empty, selects only spans that are slow among those with the same values of these fields.
    per: Vec<String>,
}

/// Finds the field values that are overrepresented in a selection of spans.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/differences",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        SpanSelectionParams,
        ("limit" = Option<u64>, Query, description = "Maximum number of values per field. Default: 10."),
        ("few" = Option<bool>, Query, description = "In a small selection, includes values of fewer than five spans."),
        ("events" = Option<bool>, Query, description = "Also compares events. In their names, `<N>` is any number."),
        ("max_blocks" = Option<u64>, Query, description = "Compares a sample from about this many blocks of spans, such as 48. \
            Default: all spans."),
    ),
    responses((status = 200, description = "The overrepresented values.", body = DifferencesResponse))
)]
pub(super) async fn compare_span_sets(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let request = LogsqlArgs::from_request(request).await?.into_filter()?.extrapolated();
    let selection = SpanSelection::from_args(&request.args)?;
    let limit = match request.args.get_u64("limit")? {
        0 => DEFAULT_LIMIT,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    let few = request.args.is_enabled("few");
    let with_events = request.args.is_enabled("events");
    let max_blocks = request.args.get_u64("max_blocks")?;
    api.execute_json(&request, move |engine, query, out| {
        let mut base_plan = engine.plan_for_shape(query, QueryShape::Columns)?;
        let comparison = SpanSetComparison {
            tenant: base_plan.tenant,
            range: base_plan.range,
            selection: selection.filter(engine, query)?,
            rest: base_plan.filter.clone(),
            max_values: usize::MAX,
        };
        let sample = with_reader(engine, base_plan.clone(), |reader| {
            ComparisonSample::read(reader, &comparison, max_blocks)
        })?;
        if let Some(sample) = &sample {
            base_plan.filter = base_plan.filter.and(sample.filter.clone());
        }
        // The selection is a subset of the spans that match the query.
        let plan = QueryPlan {
            filter: base_plan.filter.clone(),
            ..comparison.plan()
        };
        let (result, _account) = engine.execute_plan(plan)?;
        let mut found = comparison.interpret(&result.into_groups()?);
        found.fields.retain(|field| match field.column {
            Column::Event { .. } | Column::Link { .. } => with_events && is_compared_event_field(&field.column),
            _ => true,
        });
        let weight = with_reader(engine, base_plan, |reader| {
            compare_event_names(reader, comparison.range, &comparison.selection, &mut found)?;
            reader.mean_weight(comparison.range, comparison.selection)
        })?;
        let weight = (weight.round() as u64).max(1);
        let min_spans = if few {
            (found.spans.selection / weight / SMALL_SELECTION_DIVISOR).clamp(1, MIN_SELECTED_SPANS)
        } else {
            MIN_SELECTED_SPANS
        };
        let fields = found
            .fields
            .into_iter()
            .filter_map(|field| FieldDifferencesJson::from_differences(field, found.spans, min_spans, weight, limit));
        let mut response = DifferencesResponse {
            selected: found.spans.selection,
            rest: found.spans.rest,
            sample: None,
            fields: fields.collect(),
        };
        if let Some(sample) = sample {
            let message = "the counts of values are estimated from a sample of the spans";
            engine.limits().caveats().add(CaveatReason::Sampled, message);
            response.scale_to(sample.totals);
        }
        response.fields.sort_by(|a, b| {
            a.spread
                .cmp(&b.spread)
                .then(b.max_difference().total_cmp(&a.max_difference()))
        });
        Ok(out.json(&response)?)
    })
    .await
}

impl DifferencesResponse {
    /// Turns the counts of a sample into estimates for all spans.
    fn scale_to(&mut self, totals: SpanSetCounts) {
        let scale =
            |count: u64, sampled: u64, total: u64| (count as f64 * total as f64 / sampled.max(1) as f64).round() as u64;
        for value in self.fields.iter_mut().flat_map(|field| &mut field.top) {
            value.selected = scale(value.selected, self.selected, totals.selection);
            value.rest = scale(value.rest, self.rest, totals.rest);
        }
        self.sample = Some(SampleSizeJson {
            selected: std::mem::replace(&mut self.selected, totals.selection),
            rest: std::mem::replace(&mut self.rest, totals.rest),
        });
    }
}

impl SpanSelection {
    pub(super) fn from_args(args: &LogsqlArgs) -> Result<Self, LogsqlApiError> {
        let per: Vec<String> = args
            .get_all("per")
            .into_iter()
            .filter(|field| !field.is_empty())
            .collect();
        let text = match args.get("selection") {
            Some(text) => text,
            None if !per.is_empty() => "*",
            None => {
                return Err(LogsqlApiError::bad_request(
                    "missing selection: a filter, such as derived:outcome:=failed",
                ));
            }
        };
        let query = parse_selection(args, text)?;
        Ok(Self { query, per })
    }

    /// Returns the storage filter that picks the selection from the spans of `base_query`.
    pub(super) fn filter(&self, engine: &LogsqlEngine, base_query: &LogsqlQuery) -> Result<SpanFilter, ExecError> {
        let selected = filter_with_range(engine.plan_for_shape(&self.query, QueryShape::Columns)?);
        if self.per.is_empty() {
            return Ok(selected);
        }
        Ok(selected.and(slow::slow_span_filter(engine, base_query, &self.per)?))
    }
}

/// Parses the `selection` argument.
pub(super) fn parse_selection(args: &LogsqlArgs, text: &str) -> Result<LogsqlQuery, LogsqlApiError> {
    let invalid = |error: &dyn std::fmt::Display| {
        LogsqlApiError::bad_request(format!("cannot parse selection [{text}]: {error}"))
    };
    let mut query = parse_user_query(text, &ParseContext::at(args.now)).map_err(|error| invalid(&error))?;
    query.adapt_to_spans().map_err(|error| invalid(&error))?;
    match query.pipes.first() {
        Some(pipe) => Err(invalid(&format_args!(
            "expected a filter without pipes: remove [{pipe}]"
        ))),
        None => Ok(query),
    }
}

/// Returns the filter of a plan combined with its time range.
pub(super) fn filter_with_range(plan: QueryPlan) -> SpanFilter {
    if plan.range == TimeRange::ALL {
        return plan.filter;
    }
    let in_range = SpanFilter::between(SpanField::Start, plan.range.start.0, plan.range.end.0);
    plan.filter.and(in_range)
}

impl FieldDifferencesJson {
    /// Returns `None` for uninformative fields: those with the same value everywhere, and those that hardly any
    /// selected span has. A sampled span that represents `weight` spans counts as a single observation.
    fn from_differences(
        field: FieldDifferences,
        totals: SpanSetCounts,
        min_spans: u64,
        weight: u64,
        limit: usize,
    ) -> Option<Self> {
        let FieldDifferences { column, count, values } = field;
        // An event with a single value still distinguishes the spans that have it.
        if count == Some(1) && !matches!(column, Column::Event { .. }) {
            return None;
        }
        let frequent = values
            .into_iter()
            .filter(|value| value.spans.selection >= min_spans * weight);
        let mut top: Vec<ValueDifferenceJson> = frequent
            .map(|value| ValueDifferenceJson::from_difference(&column, value))
            .collect();
        if top.is_empty() && count.is_some() {
            return None;
        }
        top.sort_by(|a, b| b.difference.total_cmp(&a.difference));
        let share = |value: &ValueDifferenceJson| value.selected as f64 / totals.selection.max(1) as f64;
        // In a small selection even an id has a large share, so the number of distinct values is used to recognize ids.
        let is_low_cardinality = count
            .is_some_and(|count| count as u64 * weight * SMALL_SELECTION_DIVISOR <= totals.selection + totals.rest);
        let is_frequent =
            |value: &ValueDifferenceJson| value.selected >= MIN_SELECTED_SPANS * weight || is_low_cardinality;
        let spread = !top
            .iter()
            .any(|value| share(value) >= MIN_SELECTION_SHARE && is_frequent(value));
        top.truncate(limit);
        Some(Self {
            name: column_name(&column),
            values: count,
            spread,
            top,
        })
    }

    fn max_difference(&self) -> f64 {
        self.top.first().map_or(-1.0, |value| value.difference)
    }
}

impl ValueDifferenceJson {
    fn from_difference(column: &Column, found: ValueDifference) -> Self {
        Self {
            value: value_text(column, &found.value).to_string(),
            selected: found.spans.selection,
            rest: found.spans.rest,
            difference: found.difference,
        }
    }
}
