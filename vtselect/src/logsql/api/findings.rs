//! The `findings`, `marks`, `errors`, `trace_differences` and `time_goes` endpoints, which run the analyses of
//! [`crate::findings`] on the spans that match a filter. Timestamps are Unix nanoseconds encoded as strings, because
//! they exceed the precision of JavaScript numbers.

use axum::extract::{Request, State};
use axum::response::Response;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Column, QueryPlan, QueryShape, SpanFilter, TraceOrder, field_text};
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use serde_json::{Value as Json, json};
use std::sync::Arc;
use std::time::Duration;

use super::super::ast::LogsqlQuery;
use super::super::exec::ExecError;
use super::super::exec::pipes::collapse_numbers;
use super::super::fields::column_name;
use super::super::run::LogsqlEngine;
use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::differences::{filter_with_range, parse_selection};
use super::error::{LogsqlApiError, LogsqlErrorStyle};
use super::traces::parse_order;
use crate::findings::trace::TraceReader;
use crate::findings::{
    self, AnalysisReader, AnomalyFinding, AnomalySymptom, DetectionDepth, ErrorGroup, ErrorSummaryQuery, ExampleSpan,
    PerTraceAverages, Proportion, SpanOperation, TimeBreakdownQuery,
};

/// Length of the time range if the request has no `start`.
const DEFAULT_RANGE: Duration = Duration::from_secs(3600);
/// Number of time steps in which errors are counted.
const ERROR_COUNT_STEPS: u64 = 30;

/// The spans to analyze and the means to query them.
struct AnalysisScope<'a> {
    reader: &'a AnalysisReader<'a>,
    range: TimeRange,
    engine: &'a LogsqlEngine,
    query: &'a LogsqlQuery,
}

/// Parses the endpoint's own arguments with `parse_args`, passes them to `analyze`, and responds with its result.
async fn respond<A: Send + 'static>(
    api: &LogsqlApi,
    request: Request,
    parse_args: fn(&LogsqlArgs) -> Result<A, LogsqlApiError>,
    analyze: fn(&AnalysisScope<'_>, A) -> Result<Json, ExecError>,
) -> Response {
    let response = async {
        let request = LogsqlArgs::from_request(request).await?.into_filter()?;
        let endpoint_args = parse_args(&request.args)?;
        let now = UnixNanos(request.args.now.max(0).cast_unsigned());
        let work = move |engine: &LogsqlEngine, query: &LogsqlQuery| {
            let base_plan = engine.plan_for_shape(query, QueryShape::Columns)?;
            let range = bounded_range(base_plan.range, now);
            with_reader(engine, base_plan, |reader| {
                let scope = AnalysisScope {
                    reader,
                    range,
                    engine,
                    query,
                };
                Ok(analyze(&scope, endpoint_args)?.to_string())
            })
        };
        api.execute_json(&request, None, work).await
    };
    response
        .await
        .unwrap_or_else(|error| error.into_styled_response(LogsqlErrorStyle::Text))
}

fn bounded_range(range: TimeRange, now: UnixNanos) -> TimeRange {
    // A range in the future is allowed, because clocks are sometimes wrong.
    let end = match range.start > now {
        true if range.end.0 < i64::MAX.cast_unsigned() => range.end,
        true => range.start.saturating_add(DEFAULT_RANGE),
        false => range.end.min(now),
    };
    match range.start {
        UnixNanos(0) => TimeRange::new(end.saturating_sub(DEFAULT_RANGE), end),
        start => TimeRange::new(start, end),
    }
}

/// Calls `read` with a reader over the spans that match the filter of `base_plan`.
pub(super) fn with_reader<T>(
    engine: &LogsqlEngine,
    base_plan: QueryPlan,
    read: impl FnOnce(&AnalysisReader<'_>) -> T,
) -> T {
    read(&AnalysisReader {
        execute: &|plan: QueryPlan| {
            engine
                .execute_plan(plan)
                .map(|(result, _)| result)
                .map_err(to_query_error)
        },
        downsampled: engine.limits().downsampled(),
        tenant: base_plan.tenant,
        filter: base_plan.filter,
    })
}

fn to_query_error(error: ExecError) -> QueryError {
    match error {
        ExecError::Source(error) => error,
        ExecError::Cancelled => QueryError::Cancelled,
        ExecError::OverBudget { part, limit_bytes } => QueryError::OverBudget {
            limit_bytes,
            what: format!("reading {part}").into(),
        },
        ExecError::Invalid(_) | ExecError::Unsupported(_) => QueryError::Invalid(error.to_string()),
    }
}

/// Parses an argument that has a fixed set of values. The first one is the default.
fn parse_choice<T: Copy>(args: &LogsqlArgs, name: &str, choices: &[(&str, T)]) -> Result<T, LogsqlApiError> {
    let given = args.get(name);
    let found = choices
        .iter()
        .find(|(text, _)| given.is_none_or(|given| given == *text));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(text, _)| *text).collect();
        let names = names.join(", ");
        let given = given.unwrap_or_default();
        LogsqlApiError::bad_request(format!("{name} must be one of {names}; got {given:?}"))
    })
}

/// `GET /select/logsql/findings?query=…&depth=full|first`
pub(super) async fn anomalies(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let parse_args = |args: &LogsqlArgs| {
        parse_choice(
            args,
            "depth",
            &[("full", DetectionDepth::Full), ("first", DetectionDepth::Quick)],
        )
    };
    respond(&api, request, parse_args, |scope, depth| {
        let found = findings::detect_anomalies(scope.reader, scope.range, depth)?;
        Ok(json!({
            "findings": Vec::from_iter(found.findings.iter().map(finding_json)),
            "more": found.omitted,
            "from": timestamp_string(found.baseline_start),
            "judged": found.evaluated_operations,
            "unknown": found.skipped_operations,
            "lacks_waits": found.waits_unavailable,
        }))
    })
    .await
}

fn finding_json(found: &AnomalyFinding) -> Json {
    let values = found.correlations.iter().map(|distinguishing| {
        json!({
            "field": column_name(&distinguishing.column),
            "values": Vec::from_iter(distinguishing.values.iter().map(|value| field_text(&distinguishing.column, value))),
            "affected": share_json(distinguishing.affected),
            "others": share_json(distinguishing.others),
        })
    });
    let repeats = found.repeated_calls.as_ref();
    json!({
        "operation": operation_json(&found.operation),
        "symptom": symptom_name(found.symptom),
        "within": found.subgroup.as_ref().map(|within| field_value_json(&within.column, &within.value)),
        "since": timestamp_string(found.since),
        "until": found.until.map(timestamp_string),
        "now": found.current,
        "usual": found.baseline,
        "border": found.threshold,
        "affected": share_json(found.affected),
        "sure": found.is_confirmed,
        "peer": found.peer,
        "message": found.message,
        "repeats": repeats.map(|repeats| json!({"operation": operation_json(&repeats.operation), "now": repeats.current, "usual": repeats.baseline})),
        "values": Vec::from_iter(values),
        "victims": Vec::from_iter(found.impacted_callers.iter().map(operation_json)),
        "example": found.example.map(example_json),
    })
}

/// `GET /select/logsql/marks?query=…&of=all|jumps|versions`
pub(super) async fn marks(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    const MARK_KINDS: [(&str, (bool, bool)); 3] = [
        ("all", (true, true)),
        ("jumps", (true, false)),
        ("versions", (false, true)),
    ];
    let parse_args = |args: &LogsqlArgs| parse_choice(args, "of", &MARK_KINDS);
    respond(&api, request, parse_args, |scope, (jumps, versions)| {
        let mut marks: Vec<(UnixNanos, &str, String, String, String)> = Vec::new();
        if jumps {
            let found = findings::detect_anomalies(scope.reader, scope.range, DetectionDepth::Operations)?.findings;
            for found in found.iter().filter(|found| found.is_confirmed) {
                let service = &*found.operation.service;
                let name = found.operation.name.as_deref();
                let mark = |time, kind| {
                    (
                        time,
                        kind,
                        service.into(),
                        name.unwrap_or_default().into(),
                        String::new(),
                    )
                };
                marks.push(mark(found.since, symptom_name(found.symptom)));
                marks.extend(found.until.map(|until| mark(until, "recovered")));
            }
        }
        if versions {
            let new = findings::new_versions(scope.reader, scope.range)?.into_iter();
            marks.extend(new.map(|new| (new.first_seen, "version", new.service, String::new(), new.version)));
        }
        marks.retain(|(time, ..)| scope.range.contains(*time));
        marks.sort();
        let marks = marks.into_iter().map(|(time, kind, service, name, version)| {
            json!({"at": timestamp_string(time), "kind": kind, "service": service, "name": name, "version": version})
        });
        Ok(json!({"marks": Vec::from_iter(marks)}))
    })
    .await
}

/// `GET /select/logsql/errors?query=…`
pub(super) async fn errors(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let parse_args = |_: &LogsqlArgs| Ok(());
    respond(&api, request, parse_args, |&AnalysisScope { reader, range, .. }, ()| {
        let query = ErrorSummaryQuery {
            range,
            step: range.end.0.saturating_sub(range.start.0).div_ceil(ERROR_COUNT_STEPS),
            pattern: |message| collapse_numbers(message).into_owned(),
        };
        let found = findings::summarize_errors(reader, &query)?;
        Ok(json!({
            "kinds": Vec::from_iter(found.groups.iter().map(error_kind_json)),
            "all_kinds": found.total_groups,
            "spans": found.spans,
            "succeeded": share_json(found.succeeded),
        }))
    })
    .await
}

fn error_kind_json(kind: &ErrorGroup) -> Json {
    json!({
        "operation": operation_json(&kind.operation),
        "exception": kind.exception,
        "message": kind.message,
        "varies": kind.message_varies,
        "spans": kind.spans,
        "first": timestamp_string(kind.first),
        "last": timestamp_string(kind.last),
        "new": kind.is_new,
        "steps": kind.steps,
        "example": kind.example.map(example_json),
    })
}

/// `GET /select/logsql/trace_differences?query=…&selection=…&per=…`, with the same arguments as `differences`.
pub(super) async fn trace_differences(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(
        &api,
        request,
        super::differences::SpanSelection::from_args,
        |scope, selection| {
            let selection = selection.filter(scope.engine, scope.query)?;
            let found = findings::trace_differences(scope.reader, scope.range, &selection)?;
            let values = found.values.iter().map(|found| {
                json!({
                    "service": found.service,
                    "also": found.more_services,
                    "of": field_value_json(&found.value.column, &found.value.value),
                    "selected": share_json(found.selected),
                    "rest": share_json(found.rest),
                })
            });
            Ok(json!({"selected": found.selected, "rest": found.rest, "values": Vec::from_iter(values)}))
        },
    )
    .await
}

/// `GET /select/logsql/time_goes?query=…&selection=…&order=newest|slowest`
pub(super) async fn time_breakdown(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let parse_args = |args: &LogsqlArgs| {
        let selection = args.get("selection").map(|text| parse_selection(args, text));
        Ok((selection.transpose()?, parse_order(args)?))
    };
    respond(&api, request, parse_args, |scope, (selection, order): (Option<LogsqlQuery>, TraceOrder)| {
        let selection = selection.map(|query| scope.engine.plan_for_shape(&query, QueryShape::Columns));
        let traces = TraceReader {
            session: scope.engine.session(),
            tenant: scope.reader.tenant,
        };
        let query = TimeBreakdownQuery {
            range: scope.range,
            selection: selection.transpose()?.map_or(SpanFilter::All, filter_with_range),
            order,
            analyze: &|ids: &[TraceId]| scope.engine.wait(traces.analyzed_traces(ids, Vec::new())).map_err(to_query_error)?,
        };
        let found = findings::break_down_time(scope.reader, &query)?;
        let per_trace_json = |per_trace: PerTraceAverages| json!({"time": per_trace.time, "calls": per_trace.calls, "traces": per_trace.traces});
        let operations = found.operations.iter().map(|spent| {
            json!({"service": &*spent.service, "name": &*spent.name, "now": per_trace_json(spent.current), "usual": per_trace_json(spent.baseline)})
        });
        Ok(json!({
            "traces": found.traces,
            "too_large": found.too_large,
            "usual_traces": found.baseline_traces,
            "usual_before": found.is_baseline_earlier,
            "time": found.time,
            "operations": Vec::from_iter(operations),
        }))
    })
    .await
}

fn symptom_name(symptom: AnomalySymptom) -> &'static str {
    match symptom {
        AnomalySymptom::Failing => "failing",
        AnomalySymptom::Slower => "slower",
        AnomalySymptom::Repeated => "repeated",
        AnomalySymptom::Waiting => "waiting",
    }
}

fn operation_json(operation: &SpanOperation) -> Json {
    json!({"service": &*operation.service, "name": operation.name.as_deref(), "request": operation.is_request()})
}

fn field_value_json(column: &Column, value: &AttrValue) -> Json {
    json!({"field": column_name(column), "value": field_text(column, value)})
}

fn share_json(share: Proportion) -> Json {
    json!({"hits": share.hits as u64, "all": share.total as u64})
}

fn example_json(example: ExampleSpan) -> Json {
    json!({"trace_id": example.trace.to_string(), "span_id": example.span.to_string()})
}

fn timestamp_string(time: UnixNanos) -> String {
    time.0.to_string()
}
