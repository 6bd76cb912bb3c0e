//! Asks a query of an example, and writes what comes as examples do: a line for each row, set of spans or series.

use super::examples::pairs;
use super::spans::{NOW, spans};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common::contract::QueryContext;
use serde_json::Value;
use std::sync::Arc;
use tower::ServiceExt as _;
use vtselect::logsql::ast::Query;
use vtselect::logsql::exec::filters::RowFilter;
use vtselect::logsql::exec::{ExecContext, ExecError, Flow, Out, Pipeline, Rows, Subqueries};
use vtselect::logsql::{ParseContext, parse_query};
use vtselect::tempo::traceql;

/// The lines of an answer, or its error.
pub type Lines = Result<Vec<String>, String>;

const NOW_NANOS: i64 = NOW as i64 * 1_000_000_000;

/// LogsQL over the rows of an example.
pub fn over_rows(input: &[String], query: &str) -> Lines {
    let mut query = parse_query(query, &ParseContext::at(NOW_NANOS)).map_err(|error| error.to_string())?;
    query.adapt_to_spans().map_err(|error| error.to_string())?;
    let input = InputRows(Arc::new(input.iter().map(|row| pairs(row)).collect()));
    let mut lines = Vec::new();
    let ran = input.run(&query, &mut |rows| {
        let line = |row| rows.pairs(row).map(|(name, value)| word(name, value)).collect();
        lines.extend((0..rows.len()).map(line));
        Ok(Flow::More)
    });
    ran.map(|()| lines).map_err(|error| error.to_string())
}

/// Queries inside of a query read the same rows.
#[derive(Clone)]
struct InputRows(Arc<Vec<Vec<(String, String)>>>);

impl Subqueries for InputRows {
    fn run(&self, query: &Query, out: &mut Out<'_>) -> Result<(), ExecError> {
        let context = ExecContext {
            subqueries: Arc::new(self.clone()),
            ..ExecContext::new(QueryContext::unlimited(), NOW_NANOS)
        };
        let mut rows = Rows::from_pairs(&self.0);
        let keep = RowFilter::new(&query.filter)?.matches(&rows);
        rows.retain(&keep);
        let mut pipeline = Pipeline::new(&query.pipes, &context)?;
        pipeline.push(rows, out)?;
        pipeline.finish(out)
    }
}

pub async fn over_spans(router: &Router, language: &str, query: &str) -> Lines {
    match language {
        "logsql" => logsql(router, query).await,
        "traceql" => match traceql::parse(query).map_err(|error| error.to_string())?.body {
            traceql::ast::Body::Traces(_) => search(router, query).await,
            traceql::ast::Body::Metrics(_) => over_time(router, query).await,
        },
        _ => promql(router, query).await,
    }
}

async fn logsql(router: &Router, query: &str) -> Lines {
    let body = get(router, &format!("logsql/query?time={NOW}"), ("query", query)).await?;
    let rows: Vec<Value> = body.lines().map(json).collect();
    let has_pipes = !parse_query(query, &ParseContext::at(NOW_NANOS)).is_ok_and(|query| query.pipes.is_empty());
    Ok(match has_pipes || rows.is_empty() {
        true => rows.iter().map(fields).collect(),
        false => vec![rows.iter().map(|row| text(&row["name"]) + " ").collect()],
    })
}

async fn search(router: &Router, query: &str) -> Lines {
    let path = format!("tempo/api/search?spss=0&start={}&end={NOW}", NOW - 3_600);
    let answer = json(&get(router, &path, ("q", query)).await?);
    let (spans, selected) = (spans(), query.split_once("select(").unwrap_or_default().1);
    let shown = |found: &Value| {
        let span = spans.iter().find(|span| found["spanID"] == span.span_id.to_string());
        let attributes = labels(&found["attributes"], |key| selected.contains(key));
        format!("{} {attributes}", span.expect("a known span").name)
    };
    let sets = list(&answer["traces"]).flat_map(|trace| list(&trace["spanSets"]));
    Ok(sets.map(|set| list(&set["spans"]).map(shown).collect()).collect())
}

async fn over_time(router: &Router, query: &str) -> Lines {
    let path = format!("tempo/api/metrics/query?start={}&end={NOW}", NOW - 3_600);
    let answer = json(&get(router, &path, ("q", query)).await?);
    // Protobuf's JSON leaves out a zero.
    let number = |series: &Value| rounded(series["value"].as_f64().unwrap_or_default());
    let line = |series: &Value| labels(&series["labels"], |key| key != "__name__") + &number(series);
    Ok(list(&answer["series"]).map(line).collect())
}

async fn promql(router: &Router, query: &str) -> Lines {
    let answer = json(&get(router, &format!("prometheus/api/v1/query?time={NOW}"), ("query", query)).await?);
    let number = |point: &Value| rounded(text(&point[1]).parse().expect("a number"));
    let line = |series: &Value| fields(&series["metric"]) + &number(&series["value"]);
    Ok(match answer["data"]["resultType"] == "scalar" {
        true => vec![number(&answer["data"]["result"])],
        false => list(&answer["data"]["result"]).map(line).collect(),
    })
}

async fn get(router: &Router, path: &str, (name, query): (&str, &str)) -> Result<String, String> {
    let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let request = Request::get(format!("/select/{path}&{name}={query}")).body(Body::empty());
    let response = router.clone().oneshot(request.expect("a request")).await;
    let (head, body) = response.expect("an answer").into_parts();
    let body = String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.expect("a body")).into_owned();
    match head.status.is_success() {
        true => Ok(body),
        false => Err(body),
    }
}

/// Those of a list of OTLP's attributes whose keys are wanted.
fn labels(attributes: &Value, is_wanted: impl Fn(&str) -> bool) -> String {
    let label = |attribute: &Value| {
        let (key, value) = (
            text(&attribute["key"]),
            attribute["value"].as_object()?.values().next()?,
        );
        is_wanted(&key).then(|| word(&key, &value.as_f64().map_or_else(|| text(value), rounded)))
    };
    list(attributes).filter_map(label).collect()
}

fn fields(object: &Value) -> String {
    let fields = object.as_object().expect("an object").iter();
    fields.map(|(name, value)| word(name, &text(value))).collect()
}

fn word(name: &str, value: &str) -> String {
    match value.contains(' ') {
        true => format!("{name}='{value}' "),
        false => format!("{name}={value} "),
    }
}

fn rounded(number: f64) -> String {
    format!("{number:.4}")
        .trim_end_matches('0')
        .trim_end_matches('.')
        .to_owned()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}
