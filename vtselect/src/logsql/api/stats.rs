//! The `stats_query` and `stats_query_range` endpoints: the results of `stats` as Prometheus vectors and matrices.

use axum::extract::{Request, State};
use axum::response::Response;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::error::LogsqlApiError;
use super::window::StepGrid;
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::{LogsqlQuery, Pipe};
use vtselect_logsql::exec::stats::metric_value;
use vtselect_logsql::exec::{ArcStr, ExecError, RowBlock, RowDemand, json};
use vtselect_logsql::fields::TIME;
use vtselect_logsql::rewrite::StatsColumns;
use vtselect_logsql::value::{SECOND, parse_rfc3339};
use vtselect_runner::http::ResponseWriter;

pub(super) async fn instant(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let response = respond_instant(&api, request).await;
    response.unwrap_or_else(LogsqlApiError::into_prometheus_response)
}

pub(super) async fn range(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let response = respond_range(&api, request).await;
    response.unwrap_or_else(LogsqlApiError::into_prometheus_response)
}

async fn respond_instant(api: &LogsqlApi, request: Request) -> Result<Response, LogsqlApiError> {
    let request = LogsqlArgs::from_request(request).await?.into_query()?;
    let columns = request
        .query
        .stats_columns()
        .map_err(|e| LogsqlApiError::bad_request(e.to_string()))?;
    let eval_time = request.eval_time;
    api.execute_json(&request, move |engine, query, out| {
        render_vector(engine, query, &columns, eval_time, out)?;
        Ok(engine.session().check_numbers()?)
    })
    .await
}

async fn respond_range(api: &LogsqlApi, request: Request) -> Result<Response, LogsqlApiError> {
    let args = LogsqlArgs::from_request(request).await?;
    let steps = StepGrid::from_args(&args)?;
    let mut request = args.into_step_aligned_query(steps)?;
    let columns = request.query.stats_columns_by_step(steps.length, steps.shift());
    let mut columns = columns.map_err(|error| LogsqlApiError::bad_request(error.to_string()))?;
    // The time is the timestamp of each point, not a label.
    columns.labels.retain(|label| label != TIME);
    api.execute_json(&request, move |engine, query, out| {
        render_matrix(engine, query, &columns, out)?;
        Ok(engine.session().check_numbers()?)
    })
    .await
}

/// One value of a series.
struct StatsPoint {
    /// The name and labels of the series, as a JSON object.
    metric: String,
    time: Option<ArcStr>,
    value: ArcStr,
}

/// One bucket in the result of `histogram`.
#[derive(serde::Deserialize)]
struct VmrangeBucket {
    vmrange: String,
    hits: u64,
}

/// Parses the result of `histogram`, each bucket of which becomes a series. Returns `None` for any other result.
fn parse_histogram(result: &str) -> Option<Vec<VmrangeBucket>> {
    if result != "[]" && !result.starts_with("[{\"vmrange\":") {
        return None;
    }
    serde_json::from_str(result).ok()
}

/// Runs the query and calls `visit` once per row and metric, or per bucket for a histogram. Non-numeric values are
/// skipped.
fn for_each_point(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    columns: &StatsColumns,
    visit: &mut dyn FnMut(StatsPoint) -> Result<(), ExecError>,
) -> Result<(), ExecError> {
    engine.run(query, &mut |rows| {
        // A batch of rows may omit columns that have no values.
        let present = rows
            .columns
            .iter()
            .map(|column| &*column.name)
            .filter(|name| columns.metrics.contains(*name));
        let missing = columns
            .metrics
            .iter()
            .map(String::as_str)
            .filter(|name| rows.column(name).is_none());
        let metrics: Vec<&str> = present.chain(missing).collect();
        for row in 0..rows.len() {
            let time = rows.column(TIME).and_then(|column| column.values.get(row));
            let mut push = |metric, value| {
                let time = time.cloned();
                visit(StatsPoint { metric, time, value })
            };
            for name in &metrics {
                let result = rows.get(name, row);
                let Some(buckets) = parse_histogram(result) else {
                    if let Some(value) = metric_value(&result.into()) {
                        push(metric_json(name, None, columns, &rows, row), value)?;
                    }
                    continue;
                };
                let name = format!("{name}_bucket");
                for VmrangeBucket { vmrange, hits } in buckets {
                    let metric = metric_json(&name, Some(&vmrange), columns, &rows, row);
                    push(metric, hits.to_string().into())?;
                }
            }
        }
        Ok(RowDemand::More)
    })
}

fn metric_json(name: &str, vmrange: Option<&str>, columns: &StatsColumns, rows: &RowBlock, row: usize) -> String {
    let mut out = String::from("{\"__name__\":");
    json::write_string(&mut out, name);
    for label in &columns.labels {
        out.push(',');
        json::write_string(&mut out, label);
        out.push(':');
        json::write_string(&mut out, rows.get(label, row));
    }
    if let Some(vmrange) = vmrange {
        out.push_str(",\"vmrange\":");
        json::write_string(&mut out, vmrange);
    }
    out.push('}');
    out
}

/// Converts nanoseconds to seconds, with the precision of an `f64`.
fn to_seconds(nanos: i64) -> f64 {
    nanos as f64 / SECOND as f64
}

fn render_vector(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    columns: &StatsColumns,
    eval_time: i64,
    out: &mut ResponseWriter,
) -> Result<(), ExecError> {
    let mut points = Vec::new();
    for_each_point(engine, query, columns, &mut |point| {
        points.push(point);
        Ok(())
    })?;
    let sets_order = |pipe: &Pipe| matches!(pipe, Pipe::Sort(_) | Pipe::First(_) | Pipe::Last(_));
    if !query.pipes.iter().any(sets_order) {
        points.sort_by(|a, b| a.metric.cmp(&b.metric));
    }
    let time = to_seconds(eval_time);
    out.append(response_prefix("vector", engine.limits().is_partial()).as_bytes())?;
    out.array(points, |out, point| {
        let mut item = format!("{{\"metric\":{},\"value\":[{time},", point.metric);
        json::write_string(&mut item, &point.value);
        item.push_str("]}");
        out.append(item.as_bytes())
    })?;
    Ok(out.append(response_suffix(engine).as_bytes())?)
}

fn render_matrix(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    columns: &StatsColumns,
    out: &mut ResponseWriter,
) -> Result<(), ExecError> {
    let mut series: BTreeMap<String, Vec<(i64, ArcStr)>> = BTreeMap::new();
    // Label sets are long, so they are stored once per series, not once per point.
    for_each_point(engine, query, columns, &mut |point| {
        let time = point
            .time
            .as_deref()
            .and_then(parse_rfc3339)
            .ok_or_else(missing_time_error)?;
        series.entry(point.metric).or_default().push((time, point.value));
        Ok(())
    })?;
    out.append(response_prefix("matrix", engine.limits().is_partial()).as_bytes())?;
    out.array(series, |out, (metric, mut points)| {
        points.sort_by_key(|(time, _)| *time);
        out.append(series_json(&metric, &points).as_bytes())
    })?;
    Ok(out.append(response_suffix(engine).as_bytes())?)
}

fn series_json(metric: &str, points: &[(i64, ArcStr)]) -> String {
    let mut out = format!("{{\"metric\":{metric},\"values\":[");
    for (i, (time, value)) in points.iter().enumerate() {
        let comma = if i > 0 { "," } else { "" };
        // Writing to a `String` cannot fail.
        let _ = write!(out, "{comma}[{},", to_seconds(*time));
        json::write_string(&mut out, value);
        out.push(']');
    }
    out.push_str("]}");
    out
}

/// The error for rows without a time, which occur if a pipe such as `uniq` precedes `stats`.
fn missing_time_error() -> ExecError {
    ExecError::Invalid("the input rows of `stats` have no `_time`: an earlier pipe dropped or changed it".to_owned())
}

fn response_prefix(result_type: &str, partial: bool) -> String {
    let partial = if partial { "\"isPartial\":true," } else { "" };
    format!("{{\"status\":\"success\",{partial}\"data\":{{\"resultType\":\"{result_type}\",\"result\":")
}

fn response_suffix(engine: &LogsqlEngine) -> String {
    let warnings = engine.limits().caveats().messages();
    if warnings.is_empty() {
        return "}}".to_owned();
    }
    format!("}},\"warnings\":{}}}", serde_json::Value::from(warnings))
}
