//! Runs the query of an example and formats the result as the example files do: one line per row, span set or series.

use super::examples::pairs;
use super::spans::{NOW, spans};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_plan::contract::QueryContext;
use serde_json::Value;
use std::sync::Arc;
use tower::ServiceExt as _;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::filters::RowFilter;
use vtselect_logsql::exec::{
    ExecContext, ExecError, LogsqlPipeline, RowBlock, RowBlockSink, RowDemand, SubqueryRunner,
};
use vtselect_logsql::{ParseContext, parse_query};

/// The lines of a result, or the error message.
pub type ResultLines = Result<Vec<String>, String>;

const NOW_NANOS: i64 = NOW as i64 * 1_000_000_000;

/// Runs a LogsQL query over the input rows of an example.
pub fn run_on_rows(input: &[String], query: &str) -> ResultLines {
    let mut query = parse_query(query, &ParseContext::at(NOW_NANOS)).map_err(|error| error.to_string())?;
    query.adapt_to_spans().map_err(|error| error.to_string())?;
    let input = InputRows(Arc::new(input.iter().map(|row| pairs(row)).collect()));
    let mut lines = Vec::new();
    let result = input.run(&query, &mut |rows| {
        let line = |row| rows.pairs(row).map(|(name, value)| format_pair(name, value)).collect();
        lines.extend((0..rows.len()).map(line));
        Ok(RowDemand::More)
    });
    result.map(|()| lines).map_err(|error| error.to_string())
}

/// The input rows of an example. Subqueries read the same rows.
#[derive(Clone)]
struct InputRows(Arc<Vec<Vec<(String, String)>>>);

impl SubqueryRunner for InputRows {
    fn run(&self, query: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let context = ExecContext {
            subqueries: Arc::new(self.clone()),
            ..ExecContext::new(QueryContext::unlimited(), NOW_NANOS)
        };
        let mut rows = RowBlock::from_pairs(&self.0);
        let keep = RowFilter::new(&query.filter)?.matches(&rows);
        rows.retain(&keep);
        let mut pipeline = LogsqlPipeline::new(&query.pipes, &context)?;
        pipeline.push(rows, out)?;
        pipeline.finish(out)
    }
}

pub async fn run_on_spans(router: &Router, language: &str, query: &str) -> ResultLines {
    match language {
        "logsql" => logsql(router, query).await,
        "traceql" => match vtselect_traceql::parse(query).map_err(|error| error.to_string())?.body {
            vtselect_traceql::ast::TraceQlBody::Traces(_) => search(router, query).await,
            vtselect_traceql::ast::TraceQlBody::Metrics(_) => traceql_metrics(router, query).await,
        },
        _ => promql(router, query).await,
    }
}

async fn logsql(router: &Router, query: &str) -> ResultLines {
    let body = get(router, &format!("logsql/query?time={NOW}"), ("query", query)).await?;
    let rows: Vec<Value> = body.lines().map(json).collect();
    let has_pipes = !parse_query(query, &ParseContext::at(NOW_NANOS)).is_ok_and(|query| query.pipes.is_empty());
    Ok(if has_pipes || rows.is_empty() {
        rows.iter().map(fields).collect()
    } else {
        vec![rows.iter().map(|row| text(&row["name"]) + " ").collect()]
    })
}

async fn search(router: &Router, query: &str) -> ResultLines {
    let path = format!("tempo/api/search?spss=0&start={}&end={NOW}", NOW - 3_600);
    let response = json(&get(router, &path, ("q", query)).await?);
    let spans = spans();
    let selected = query.split_once("select(").unwrap_or_default().1;
    let format_span = |found: &Value| {
        let span = spans.iter().find(|span| found["spanID"] == span.span_id.to_string());
        let attributes = labels(&found["attributes"], |key| selected.contains(key));
        format!("{} {attributes}", span.expect("a known span").name)
    };
    let sets = list(&response["traces"]).flat_map(|trace| list(&trace["spanSets"]));
    Ok(sets.map(|set| list(&set["spans"]).map(format_span).collect()).collect())
}

async fn traceql_metrics(router: &Router, query: &str) -> ResultLines {
    let path = format!("tempo/api/metrics/query?start={}&end={NOW}", NOW - 3_600);
    let response = json(&get(router, &path, ("q", query)).await?);
    // Protobuf JSON omits zero values.
    let number = |series: &Value| rounded(series["value"].as_f64().unwrap_or_default());
    let line = |series: &Value| labels(&series["labels"], |key| key != "__name__") + &number(series);
    Ok(list(&response["series"]).map(line).collect())
}

async fn promql(router: &Router, query: &str) -> ResultLines {
    let response = json(&get(router, &format!("prometheus/api/v1/query?time={NOW}"), ("query", query)).await?);
    let number = |point: &Value| rounded(text(&point[1]).parse().expect("a number"));
    let line = |series: &Value| fields(&series["metric"]) + &number(&series["value"]);
    Ok(if response["data"]["resultType"] == "scalar" {
        vec![number(&response["data"]["result"])]
    } else {
        list(&response["data"]["result"]).map(line).collect()
    })
}

async fn get(router: &Router, path: &str, (name, query): (&str, &str)) -> Result<String, String> {
    let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let request = Request::get(format!("/select/{path}&{name}={query}")).body(Body::empty());
    let response = router.clone().oneshot(request.expect("a request")).await;
    let (head, body) = response.expect("a response").into_parts();
    let body = String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.expect("a body")).into_owned();
    if head.status.is_success() { Ok(body) } else { Err(body) }
}

/// Formats the OTLP attributes whose keys match `is_wanted`.
fn labels(attributes: &Value, is_wanted: impl Fn(&str) -> bool) -> String {
    let label = |attribute: &Value| {
        let key = text(&attribute["key"]);
        let value = attribute["value"].as_object()?.values().next()?;
        is_wanted(&key).then(|| format_pair(&key, &value.as_f64().map_or_else(|| text(value), rounded)))
    };
    list(attributes).filter_map(label).collect()
}

fn fields(object: &Value) -> String {
    let fields = object.as_object().expect("an object").iter();
    fields.map(|(name, value)| format_pair(name, &text(value))).collect()
}

fn format_pair(name: &str, value: &str) -> String {
    if value.contains(' ') {
        format!("{name}='{value}' ")
    } else {
        format!("{name}={value} ")
    }
}

fn rounded(number: f64) -> String {
    format!("{number:.4}")
        .trim_end_matches('0')
        .trim_end_matches('.')
        .to_owned()
}

pub fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}
