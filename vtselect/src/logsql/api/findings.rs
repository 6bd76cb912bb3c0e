//! The `findings`, `marks`, `errors`, `trace_differences` and `time_goes` endpoints, which run the analyses of
//! [`vtselect_findings`] on the spans that match a filter.

use axum::extract::{Request, State};
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter, TraceOrder};
use serde::Serialize;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlFilterParams};
use super::differences::{SpanSelectionParams, filter_with_range, parse_selection};
use super::error::{LogsqlApiError, LogsqlResponse};
use super::findings_json::{
    AnomaliesResponse, ChartAnnotationJson, ChartAnnotationsResponse, ErrorGroupsResponse, TimeBreakdownResponse,
    TraceDifferencesResponse, timestamp_string,
};
use super::traces::parse_order;
use crate::logsql::run::LogsqlEngine;
use vtselect_findings::trace::TraceReader;
use vtselect_findings::{
    AnalysisReader, AnomalySymptom, DetectionDepth, ErrorSummaryQuery, PlanExecutor, TimeBreakdownQuery,
};
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::ExecError;
use vtselect_runner::http::ResponseWriter;
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};

/// Length of the time range if the request has no `start`.
const DEFAULT_RANGE: Duration = Duration::from_secs(3600);
/// Number of time steps in which errors are counted.
const ERROR_COUNT_STEPS: u64 = 30;

/// The spans to analyze and the means to query them.
pub(super) struct AnalysisScope<'a> {
    pub(super) reader: &'a AnalysisReader<'a>,
    pub(super) range: TimeRange,
    engine: &'a LogsqlEngine,
    query: &'a LogsqlQuery,
}

/// Parses the endpoint's own arguments with `parse_args`, passes them to `analyze`, and responds with its result.
pub(super) async fn respond<A: Send + 'static, R: Serialize + 'static>(
    api: &LogsqlApi,
    request: Request,
    parse_args: fn(&LogsqlArgs) -> Result<A, LogsqlApiError>,
    analyze: fn(&AnalysisScope<'_>, A) -> Result<R, ExecError>,
) -> LogsqlResponse {
    let args = LogsqlArgs::from_request(request).await;
    respond_to_args(api, args, parse_args, analyze).await
}

/// Like [`respond`], for an endpoint that reads the arguments itself.
pub(super) async fn respond_to_args<A: Send + 'static, R: Serialize + 'static>(
    api: &LogsqlApi,
    args: Result<LogsqlArgs, LogsqlApiError>,
    parse_args: fn(&LogsqlArgs) -> Result<A, LogsqlApiError>,
    analyze: fn(&AnalysisScope<'_>, A) -> Result<R, ExecError>,
) -> LogsqlResponse {
    let request = args?.into_filter()?.extrapolated();
    let endpoint_args = parse_args(&request.args)?;
    let now = UnixNanos(request.args.now.max(0).cast_unsigned());
    let work = move |engine: &LogsqlEngine, query: &LogsqlQuery, out: &mut ResponseWriter| {
        let base_plan = engine.plan_for_shape(query, QueryShape::Columns)?;
        let range = bounded_range(base_plan.range, now);
        with_reader(engine, base_plan, |reader| {
            let scope = AnalysisScope {
                reader,
                range,
                engine,
                query,
            };
            let response = analyze(&scope, endpoint_args)?;
            out.json(&json!(response)).map_err(ExecError::from)
        })
    };
    api.execute_json(&request, work).await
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
        executor: engine,
        context: engine.limits(),
        tenant: base_plan.tenant,
        filter: base_plan.filter,
    })
}

impl PlanExecutor for LogsqlEngine {
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        self.execute_plan(plan)
            .map(|(result, _)| result)
            .map_err(to_query_error)
    }

    /// Batches cost memory and replays, which only saved round trips justify.
    fn is_concurrent(&self) -> bool {
        self.session().has_remote_members()
    }

    fn execute_batch(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, QueryError> {
        self.execute_concurrently(plans).map_err(to_query_error)
    }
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

/// Detects anomalies in durations, error rates, call counts and queue waits.
///
/// Without `start`, the time range is one hour. `depth=first` checks only the durations and errors of whole operations,
/// and the call graph, in the last three hours.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/findings",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("depth" = Option<String>, Query, description = "`full` (default), or `first` for a quick check."),
    ),
    responses((status = 200, description = "The anomalies.", body = AnomaliesResponse))
)]
pub(super) async fn list_anomalies(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let parse_args = |args: &LogsqlArgs| {
        parse_choice(
            args,
            "depth",
            &[("full", DetectionDepth::Full), ("first", DetectionDepth::Quick)],
        )
    };
    respond(&api, request, parse_args, |scope, depth| {
        let found = vtselect_findings::detect_anomalies(scope.reader, scope.range, depth)?;
        Ok(AnomaliesResponse::from(&found))
    })
    .await
}

/// Lists chart annotations: the starts and ends of anomalies, and new service versions.
///
/// Without `start`, the time range is one hour.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/marks",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("of" = Option<String>, Query, description = "`all` (default), `jumps` (anomalies) or `versions`."),
    ),
    responses((status = 200, description = "The annotations.", body = ChartAnnotationsResponse))
)]
pub(super) async fn list_chart_annotations(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    const MARK_KINDS: [(&str, (bool, bool)); 3] = [
        ("all", (true, true)),
        ("jumps", (true, false)),
        ("versions", (false, true)),
    ];
    let parse_args = |args: &LogsqlArgs| parse_choice(args, "of", &MARK_KINDS);
    respond(&api, request, parse_args, |scope, (jumps, versions)| {
        let mut marks: Vec<(UnixNanos, &'static str, String, String, String)> = Vec::new();
        if jumps {
            let found =
                vtselect_findings::detect_anomalies(scope.reader, scope.range, DetectionDepth::Operations)?.findings;
            // An incident gets one mark for its slowdown and one for its failures.
            let marked = found.iter().flat_map(|incident| {
                let symptoms = || std::iter::once(incident).chain(&incident.evidence);
                let first_with =
                    |kind| symptoms().find(|found| found.is_confirmed && mark_kind(found.symptom) == Some(kind));
                ["slower", "failing"].map(|kind| Some((first_with(kind)?, kind)))
            });
            for (found, kind) in marked.flatten() {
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
                marks.push(mark(found.since, kind));
                marks.extend(found.until.map(|until| mark(until, "recovered")));
            }
        }
        if versions {
            let new = vtselect_findings::new_versions(scope.reader, scope.range)?.into_iter();
            marks.extend(new.map(|new| (new.first_seen, "version", new.service, String::new(), new.version)));
        }
        marks.retain(|(time, ..)| scope.range.contains(*time));
        marks.sort();
        let marks = marks
            .into_iter()
            .map(|(time, kind, service, name, version)| ChartAnnotationJson {
                at: timestamp_string(time),
                kind,
                service,
                name,
                version,
            });
        Ok(ChartAnnotationsResponse { marks: marks.collect() })
    })
    .await
}

/// Returns the kind of annotation for a symptom that shows in the charts.
fn mark_kind(symptom: AnomalySymptom) -> Option<&'static str> {
    match symptom {
        AnomalySymptom::Failing => Some("failing"),
        _ => symptom.is_slowdown().then_some("slower"),
    }
}

/// Groups the failed spans by operation, exception type and message.
///
/// Without `start`, the time range is one hour.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/errors",
    params(TenantHeaders, LogsqlFilterParams, PartialResponseParam),
    responses((status = 200, description = "The error groups.", body = ErrorGroupsResponse))
)]
pub(super) async fn list_error_groups(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let parse_args = |_: &LogsqlArgs| Ok(());
    respond(&api, request, parse_args, |&AnalysisScope { reader, range, .. }, ()| {
        let query = ErrorSummaryQuery {
            range,
            step: range.end.0.saturating_sub(range.start.0).div_ceil(ERROR_COUNT_STEPS),
        };
        let found = vtselect_findings::summarize_errors(reader, &query)?;
        Ok(ErrorGroupsResponse::from(&found))
    })
    .await
}

/// Finds the values that distinguish the traces of the selected spans from other traces.
///
/// The result is based on a sample. Without `start`, the time range is one hour.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/trace_differences",
    params(TenantHeaders, LogsqlFilterParams, PartialResponseParam, SpanSelectionParams),
    responses((status = 200, description = "The overrepresented values.", body = TraceDifferencesResponse))
)]
pub(super) async fn compare_trace_sets(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    respond(
        &api,
        request,
        super::differences::SpanSelection::from_args,
        |scope, selection| {
            let selection = selection.filter(scope.engine, scope.query)?;
            let found = vtselect_findings::trace_differences(scope.reader, scope.range, &selection)?;
            Ok(TraceDifferencesResponse::from(&found))
        },
    )
    .await
}

/// Breaks down the critical path time of traces by operation, and compares it with a baseline.
///
/// Without `start`, the time range is one hour.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/time_goes",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("selection" = Option<String>, Query, description = "A LogsQL filter that selects the traces to analyze."),
        ("order" = Option<String>, Query, description = "The sort order of traces: `newest` (default) or `slowest`."),
    ),
    responses((status = 200, description = "The time per operation.", body = TimeBreakdownResponse))
)]
pub(super) async fn get_time_breakdown(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let parse_args = |args: &LogsqlArgs| {
        let selection = args.get("selection").map(|text| parse_selection(args, text));
        Ok((selection.transpose()?, parse_order(args)?))
    };
    respond(
        &api,
        request,
        parse_args,
        |scope, (selection, order): (Option<LogsqlQuery>, TraceOrder)| {
            let selection = selection.map(|query| scope.engine.plan_for_shape(&query, QueryShape::Columns));
            let traces = TraceReader {
                session: scope.engine.session(),
                tenant: scope.reader.tenant,
            };
            let analyze = |ids: &[TraceId]| {
                let analyzed = traces.analyzed_traces(ids, Vec::new());
                scope.engine.wait(analyzed).map_err(to_query_error)?
            };
            let query = TimeBreakdownQuery {
                range: scope.range,
                selection: selection.transpose()?.map_or(SpanFilter::All, filter_with_range),
                order,
                analyze: &analyze,
            };
            let found = vtselect_findings::break_down_time(scope.reader, &query)?;
            Ok(TimeBreakdownResponse::from(&found))
        },
    )
    .await
}
