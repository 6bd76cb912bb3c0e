//! Replays recorded calls to Tempo's HTTP API about one trace, which the recording also contains. vt's responses must
//! be equivalent.

use super::evaluation::{RUNTIME, get, post, router};
use crate::conformance::{CaseOutcome, FileReport};
use common_model::otlp::json::to_protobuf;
use common_model::time::UnixNanos;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;
use vtselect_traceql::ast::{SpansetExpr, TraceQlBody, TraceQlStage};
use vtselect_traceql::parse;

const FILE: &str = "tempo_http.jsonl";

const SAME_TRACE: &str = r#"{"base":{"traceId":"0af7651916cd43dd8448eb211c80319c"},"compare":{"traceId":"0af7651916cd43dd8448eb211c80319c"}}"#;

#[derive(Deserialize)]
struct RecordedExchange {
    path: String,
    params: BTreeMap<String, String>,
    accept: Option<String>,
    status: u16,
    body: Value,
}

/// A store that holds the trace, and the trace's start time in nanoseconds.
static STORE: OnceLock<(axum::Router, u64)> = OnceLock::new();

/// Start of the recorded trace, in seconds after the full hour.
const RECORDED_OFFSET_SECONDS: u64 = 1_344;

/// Intentional differences from Tempo. Each entry has a substring of the query, whether vt finds more than Tempo
/// (`None` if that varies), and the reason. An entry applies only if the responses differ.
const KNOWN_DIFFERENCES: [(&str, Option<bool>, &str); 13] = [
    (" ^ ", None, "2 ^ 3 is 8"),
    ("!(", Some(true), "the contrary of what is false is true"),
    (" !span.", Some(true), "the contrary of what is false is true"),
    ("span:id =", Some(true), "ids with leading zeros are found"),
    ("span:parentID =", Some(true), "ids with leading zeros are found"),
    ("link:", Some(true), "ids with leading zeros are found"),
    ("tags != ", Some(false), "a list with such an item is not without it"),
    ("tags !~ ", Some(false), "a list with such an item is not without it"),
    ("avg(span.", None, "spans without a value do not count"),
    ("min(span.", None, "spans without a value do not count"),
    ("sum_over_time(span.", Some(true), "spans without a value do not count"),
    ("status_code", Some(true), "numbers compare whatever their type"),
    ("ratio", Some(true), "numbers compare whatever their type"),
];

/// Replays the calls, if `folder` has the recording.
pub(super) fn run(folder: &Path) -> Option<FileReport> {
    let text = std::fs::read_to_string(folder.join(FILE)).ok()?;
    let exchanges = text
        .lines()
        .filter_map(|line| serde_json::from_str::<RecordedExchange>(line).ok());
    let mut traces =
        exchanges.filter(|call| call.path.starts_with("/api/traces/") && call.accept.is_none() && call.status == 200);
    // Use the same offset within the hour as the recorded trace, because metrics timestamps are aligned. Metrics end
    // before the newest spans, so the trace must be older than those.
    let earlier = UnixNanos::now().0 / 1_000_000_000 - 600;
    let start = ((earlier - RECORDED_OFFSET_SECONDS) / 3_600 * 3_600 + RECORDED_OFFSET_SECONDS) * 1_000_000_000;
    let recorded: Value = serde_json::from_str(&substitute_times(traces.next()?.body.as_str()?, start)).ok()?;
    let request = json!({"resourceSpans": recorded["batches"]}).to_string();
    let otlp = to_protobuf(request.as_bytes()).expect("a trace").otlp;
    STORE.get_or_init(|| (RUNTIME.block_on(router(otlp.into())), start));
    FileReport::from_file(folder, FILE, replay_exchange)
}

fn replay_exchange(line: &str) -> CaseOutcome {
    let recorded: RecordedExchange = match serde_json::from_str(line) {
        Ok(exchange) => exchange,
        Err(error) => return CaseOutcome::Failed(error.to_string()),
    };
    let accept = recorded.accept.as_deref().unwrap_or("*/*");
    let Some((router, start)) = STORE.get() else {
        return CaseOutcome::Failed("there is no trace".to_owned());
    };
    let params = recorded
        .params
        .iter()
        .map(|(name, value)| (name, substitute_times(value, *start)));
    let params: String = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(params)
        .finish();
    let path = format!("{}?{params}", recorded.path);
    let (status, body) = if path.contains("/diff?") {
        // The recorded trace was compared with itself.
        RUNTIME.block_on(post(router, &path, SAME_TRACE))
    } else {
        RUNTIME.block_on(get(router, &path, accept))
    };
    if recorded.status == 500 {
        // Span values never make a query fail in vt. The recording has no result to compare with.
        return CaseOutcome::equal(status, 200);
    }
    let query = ["q", "query"].iter().find_map(|name| recorded.params.get(*name));
    let query = query.map_or("", String::as_str);
    if recorded.status == 400
        && status == 200
        && let Some(reason) = reason_for_accepting(recorded.body.as_str().unwrap_or_default(), query)
    {
        return CaseOutcome::Skipped(reason.to_owned());
    }
    if recorded.path.ends_with("buildinfo") {
        let names = |body: &[u8]| {
            parse_normalized(body)
                .as_object()
                .map(|body| body.keys().cloned().collect::<Vec<_>>())
        };
        return CaseOutcome::equal(
            names(&body),
            names(recorded.body.as_str().unwrap_or_default().as_bytes()),
        );
    }
    if status != recorded.status || status != 200 || accept == "application/protobuf" {
        return CaseOutcome::equal(status, recorded.status);
    }
    let expected = substitute_times(recorded.body.as_str().unwrap_or_default(), *start);
    let mut found = parse_normalized(&body);
    let mut expected = parse_normalized(expected.as_bytes());
    if recorded.params.contains_key("since") {
        // Only the intervals between samples are independent of the time of the recording.
        return CaseOutcome::equal(sample_intervals(&found), sample_intervals(&expected));
    }
    // The recordings are from before Tempo returned the step.
    if let Some(fields) = found.as_object_mut() {
        fields.remove("step");
    }
    round_exemplars(&mut found);
    let is_approximate = query.contains("quantile_over_time");
    if is_approximate {
        // The quantile that an exemplar is attached to depends on the approximate values.
        [&mut found, &mut expected].into_iter().for_each(remove_exemplars);
    }
    if is_equivalent(&found, &expected, is_approximate) {
        return CaseOutcome::Passed;
    }
    let count = |response: &Value| {
        response["traces"]
            .as_array()
            .or(response["series"].as_array())
            .map_or(0, Vec::len)
    };
    let finds_more = count(&found) > count(&expected);
    let known = KNOWN_DIFFERENCES.iter().find(|(substring, expects_more, _)| {
        query.contains(substring) && expects_more.is_none_or(|expects_more| expects_more == finds_more)
    });
    match known {
        Some((_, _, reason)) => CaseOutcome::Skipped((*reason).to_owned()),
        None => CaseOutcome::Failed(format!("found {found}, expected {expected}")),
    }
}

/// Returns the reason why vt accepts a call that Tempo rejects, if there is one.
fn reason_for_accepting(rejection: &str, query: &str) -> Option<&'static str> {
    if rejection.contains("exceeds the maximum allowed duration") {
        return Some("no range is too long");
    }
    if rejection.contains("not yet supported") {
        return Some("more of TraceQL is served");
    }
    let TraceQlBody::Traces(stages) = parse(query).ok()?.body else {
        return None;
    };
    let has_pipeline = |stage: &TraceQlStage| match stage {
        TraceQlStage::Spans(SpansetExpr::Combined(_, sides)) => {
            matches!(sides.0, SpansetExpr::Pipeline(_)) || matches!(sides.1, SpansetExpr::Pipeline(_))
        }
        _ => false,
    };
    stages
        .iter()
        .any(has_pipeline)
        .then_some("one side of a relation may be a pipeline")
}

/// Returns the milliseconds between the first two samples of each series.
fn sample_intervals(response: &Value) -> Vec<Option<i64>> {
    let time = |series: &Value, index: usize| series["samples"][index]["timestampMs"].as_str()?.parse::<i64>().ok();
    let series = response["series"].as_array().into_iter().flatten();
    series.map(|series| Some(time(series, 1)? - time(series, 0)?)).collect()
}

/// Rounds exemplar timestamps up to 15 seconds. Tempo reports the span's start either exactly or, with steps of that
/// length, rounded up in this way.
fn round_exemplars(response: &mut Value) {
    const STEP_MILLIS: u64 = 15_000;
    let series = response.get_mut("series").and_then(Value::as_array_mut);
    let series = series.into_iter().flatten();
    let exemplars = series.filter_map(|series| series.get_mut("exemplars")?.as_array_mut());
    for exemplar in exemplars.flatten() {
        let time = exemplar["timestampMs"]
            .as_str()
            .and_then(|time| time.parse::<u64>().ok());
        if let Some(time) = time {
            exemplar["timestampMs"] = time.next_multiple_of(STEP_MILLIS).to_string().into();
        }
    }
}

fn remove_exemplars(response: &mut Value) {
    let series = response["series"].as_array_mut().into_iter().flatten();
    series
        .filter_map(Value::as_object_mut)
        .for_each(|series| drop(series.remove("exemplars")));
}

/// True if a response has everything expected and nothing else, except for additional attributes of matched spans:
/// Tempo omits attributes that did not contribute to the match, and all but one item of a list. With `approximate`,
/// numbers may differ by a factor of two, because Tempo only places them between two powers of two.
fn is_equivalent(found: &Value, expected: &Value, approximate: bool) -> bool {
    match (found, expected) {
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len()
                && found
                    .iter()
                    .zip(expected)
                    .all(|(found, expected)| is_equivalent(found, expected, approximate))
        }
        (Value::Object(found), Value::Object(expected)) => {
            let is_span = expected.contains_key("spanID");
            let known = |name: &String| expected.contains_key(name) || is_span && name == "attributes";
            found.keys().all(known)
                && expected.iter().all(
                    |(name, expected)| match (found.get(name), is_span && name == "attributes") {
                        (Some(found), true) => has_all_attributes(found, expected),
                        (Some(found), false) => is_equivalent(found, expected, approximate),
                        (None, _) => false,
                    },
                )
        }
        (Value::Number(found), Value::Number(expected)) if approximate => {
            let ratio = found.as_f64().zip(expected.as_f64()).map(|(a, b)| a / b);
            ratio.is_some_and(|ratio| (0.5..=2.0).contains(&ratio))
        }
        (found, expected) => found == expected,
    }
}

fn has_all_attributes(found: &Value, expected: &Value) -> bool {
    let found = found.as_array();
    let expected = expected.as_array();
    let same = |found: &Value, expected: &Value| {
        // vt returns lists as JSON strings.
        let items = found["value"]["stringValue"].as_str();
        let items: Vec<Value> = items
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let is_in_items = |value: &Value| {
            let value = value.as_object().and_then(|value| value.values().next());
            value.is_some_and(|value| items.contains(value))
        };
        let list = expected["value"]["arrayValue"]["values"].as_array();
        let is_same_list = list.is_some_and(|list| list.len() == items.len() && list.iter().all(is_in_items));
        found["key"] == expected["key"]
            && (found["value"] == expected["value"] || is_same_list || is_in_items(&expected["value"]))
    };
    let mut expected = expected.into_iter().flatten();
    expected.all(|expected| found.into_iter().flatten().any(|found| same(found, expected)))
}

/// Replaces time placeholders with timestamps relative to `start`: `T0+5` is in nanoseconds, `T0ms+5` in milliseconds
/// and `T0s-60` in seconds.
fn substitute_times(text: &str, start: u64) -> String {
    let mut parts = text.split("T0");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let units = [("ms", 1_000_000), ("s", 1_000_000_000), ("", 1)];
        let mut units = units
            .iter()
            .filter_map(|(name, unit)| Some((*unit, part.strip_prefix(name)?)));
        let (unit, rest) = units.next().unwrap_or((1, part));
        let end = rest.char_indices().skip(1).find(|(_, c)| !c.is_ascii_digit());
        let (offset, rest) = rest.split_at(end.map_or(rest.len(), |(end, _)| end));
        let time = offset
            .parse()
            .ok()
            .and_then(|offset| (start / unit).checked_add_signed(offset));
        out.push_str(&time.map_or_else(|| format!("T0{offset}"), |time| time.to_string()));
        out.push_str(rest);
    }
    out
}

/// Parses a response body, removes the query statistics, and sorts its arrays.
fn parse_normalized(body: &[u8]) -> Value {
    let mut response = match serde_json::from_slice(body) {
        Ok(response) => response,
        Err(_) => Value::String(String::from_utf8_lossy(body).into_owned()),
    };
    normalize(&mut response);
    response
}

fn normalize(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(normalize);
            items.retain(|item| {
                item["value"] != json!({"stringValue": "nil"})
                    || item["key"].as_str().is_some_and(|key| key.starts_with("by("))
            });
            // Sort spans by id, because their other fields may differ.
            items.sort_by_key(|item| match &item["spanID"] {
                Value::String(id) => id.clone(),
                _ => item.to_string(),
            });
        }
        Value::Object(members) => {
            // `spanSet` duplicates the first span set. vt always includes span names, and never shortens ids.
            let is_found_span = members.contains_key("spanID");
            let is_ignored =
                |name: &str| matches!(name, "metrics" | "spanSet" | "message") || is_found_span && name == "name";
            members.retain(|name, _| !is_ignored(name));
            if members.get("key") == Some(&json!("trace:id"))
                && let Some(Value::String(id)) = members.get_mut("value").and_then(|value| value.get_mut("stringValue"))
            {
                *id = id.trim_start_matches('0').to_owned();
            }
            if let Some(Value::String(id)) = members.get_mut("traceID") {
                *id = id.trim_start_matches('0').to_owned();
            }
            members.values_mut().for_each(normalize);
            members.retain(|_, value| *value != json!({}) && *value != json!([]));
        }
        _ => {}
    }
}
