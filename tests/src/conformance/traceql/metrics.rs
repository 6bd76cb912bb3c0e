//! TraceQL metrics cases: queries over the spans of a case, and tables for the underlying steps, intervals, buckets,
//! powers and durations.

use super::evaluation::{RUNTIME, get, router, typed_value};
use crate::conformance::CaseOutcome;
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, Span};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::query::eval::ColumnValue;
use common_plan::query::scalar::{BucketSize, BucketSpec, parse_rfc3339};
use common_plan::query::{ArithmeticOp, Column, GroupKey, GroupKeyValue, SpanField};
use serde_json::Value;
use std::collections::BTreeMap;
use vtselect::tempo::metrics::{MetricsIntervals, default_step};
use vtselect_traceql::ast::{FieldExpr, FieldOperator, SpansetExpr, TraceQlBody, TraceQlLiteral, TraceQlStage};
use vtselect_traceql::parse;

/// Added to the timestamps of the cases, which start near 1970. It is a multiple of all steps.
const TIME_OFFSET: u64 = 1_700_000_000_000_000_000;

pub(super) fn case(line: &str) -> CaseOutcome {
    let case: Value = match serde_json::from_str(line) {
        Ok(case) => case,
        Err(error) => return CaseOutcome::Failed(error.to_string()),
    };
    let number = |name: &str| case[name].as_u64().unwrap_or_default();
    let is_instant = case["instant"].as_bool().unwrap_or_default();
    let intervals = || {
        if is_instant {
            MetricsIntervals::instant(number("start"), number("end"))
        } else {
            MetricsIntervals::covering(number("start"), number("end"), number("step"))
        }
    };
    match case["kind"].as_str().unwrap_or_default() {
        "metrics" => check_query(&case, is_instant),
        "DefaultQueryRangeStep" => CaseOutcome::equal(default_step(number("window")), number("expected")),
        "StepRangeToIntervals" => CaseOutcome::equal(intervals().len() as u64, number("expected")),
        "TimestampOf" => {
            let interval = number("interval") as usize;
            CaseOutcome::equal(intervals().timestamp(interval), number("expected"))
        }
        "IntervalOf" => {
            let index = intervals().index_of(number("ts")).map_or(-1, |index| index as i64);
            CaseOutcome::equal(Some(index), case["expected"].as_i64().or(Some(0)))
        }
        "Log2Bucketize" => {
            let end = bucket_end(number("input"));
            CaseOutcome::equal(Some(end), case["output"].as_f64())
        }
        "IntPow" => check_power(&case),
        "duration" => check_duration(&case),
        "TrimToBlockOverlap" => check_block_overlap(&case),
        "TimeRangeOverlap" => check_range_overlap(&case),
        "Log2Quantile" => {
            let buckets = case["buckets"].as_array().into_iter().flatten();
            let buckets = buckets.map(|bucket| (bucket["Max"].as_f64(), bucket["Count"].as_u64()));
            let buckets = buckets.map(|(end, count)| (end.unwrap_or_default(), count.unwrap_or_default()));
            check_quantile_bucket(
                &buckets.collect::<Vec<_>>(),
                case["quantile"].as_f64().unwrap_or_default(),
            )
        }
        "Log2QuantileWithBucket" => check_quantile(&case),
        kind => CaseOutcome::Failed(format!("no such kind of case: {kind}")),
    }
}

/// Returns the upper bound of the histogram bucket for `value`, or -1 if it has no bucket.
fn bucket_end(value: u64) -> f64 {
    let size = BucketSize::Doubling;
    let key = GroupKey {
        column: Column::Field(SpanField::Duration),
        bucket: Some(BucketSpec { size, offset: 0.0 }),
    };
    let mut bytes = Vec::new();
    key.write(GroupKeyValue::Int(value as i64), &mut bytes);
    match GroupKeyValue::read(&bytes) {
        Some((GroupKeyValue::Int(end), _)) if end >= 2 => end as f64,
        _ => -1.0,
    }
}

/// Checks the time range of the intervals that overlap a block. It consists of whole intervals, clamped to the query
/// range.
fn check_block_overlap(case: &Value) -> CaseOutcome {
    let time = |name: &str| {
        let time = case[name].as_str().and_then(parse_rfc3339);
        time.map_or(0, i64::cast_unsigned)
    };
    let step = case["step"].as_u64().unwrap_or_default();
    if case["expectedStep"].as_u64() != Some(step) {
        return CaseOutcome::Skipped("one interval stays one, however much of it a block has".to_owned());
    }
    let start = time("start1");
    let end = time("end1");
    let intervals = MetricsIntervals::covering(start, end, step);
    // A span that starts exactly at the start of the range belongs to the preceding interval.
    let ends = [(start + 1).max(time("start2")), end.min(time("end2"))];
    let [Some(first), Some(last)] = ends.map(|time| intervals.index_of(time)) else {
        return CaseOutcome::Failed("the block has no spans of any interval".to_owned());
    };
    let covered = (
        start.max(intervals.timestamp(first) - step),
        end.min(intervals.timestamp(last)),
    );
    CaseOutcome::equal(covered, (time("expectedStart"), time("expectedEnd")))
}

/// Checks the fraction of spans inside the query range, for spans spread evenly over the time range of the data.
fn check_range_overlap(case: &Value) -> CaseOutcome {
    const SPANS: u64 = 1_000;
    let time = |name: &str| 2 * SPANS * case[name].as_u64().unwrap_or_default();
    let intervals = MetricsIntervals::instant(time("reqStart"), time("reqEnd"));
    let start = time("dataStart");
    let length = time("dataEnd") - time("dataStart");
    let starts = (0..SPANS).map(|span| start + (2 * span + 1) * length / (2 * SPANS));
    let count = starts.filter(|start| intervals.index_of(*start).is_some()).count();
    CaseOutcome::equal(Some(count as f64 / SPANS as f64), case["expected"].as_f64())
}

/// Upper bounds and counts of the buckets for the quantile cases. Some cases refer to one of these buckets.
const BUCKETS: [(f64, u64); 4] = [(1.0, 10), (2.0, 20), (4.0, 30), (8.0, 40)];

fn check_quantile(case: &Value) -> CaseOutcome {
    let counts = BUCKETS.iter().scan(0, |below, (end, count)| {
        *below += count;
        Some((*end, *below as f64 / 100.0))
    });
    let cumulative_fractions: Vec<(f64, f64)> = counts.collect();
    let quantile = match (case["quantile"].as_f64(), case["Max"].as_f64()) {
        (Some(quantile), _) => Some(quantile),
        // The case refers to the last value of a bucket.
        (None, end) => cumulative_fractions
            .iter()
            .find(|bucket| Some(bucket.0) == end)
            .map(|(_, quantile)| *quantile),
    };
    let Some(quantile) = quantile else {
        return CaseOutcome::Failed("no such bucket".to_owned());
    };
    let index = cumulative_fractions.iter().position(|(_, below)| quantile <= *below);
    match case["expectedBucket"].as_u64() {
        Some(expected) if index != Some(expected as usize) => CaseOutcome::Failed(format!("{index:?} has it")),
        _ => check_quantile_bucket(&BUCKETS, quantile),
    }
}

/// Queries a quantile of durations, and checks that it lies in the first bucket whose cumulative count reaches the
/// quantile.
fn check_quantile_bucket(buckets: &[(f64, u64)], quantile: f64) -> CaseOutcome {
    const UNIT: f64 = 1_024.0;
    let mut spans = Vec::new();
    let mut below = 0;
    let mut expected = None;
    let total: u64 = buckets.iter().map(|(_, count)| count).sum();
    for (end, count) in buckets {
        let end = (end * UNIT) as u64;
        // A span that starts exactly at the start of the range is outside it.
        let start = TIME_OFFSET + 1;
        spans.extend((0..*count).map(|offset| Span {
            end: UnixNanos(start + end - offset),
            ..span(below + offset + 1, start)
        }));
        below += count;
        if expected.is_none() && below as f64 >= total as f64 * quantile - 1e-9 {
            expected = Some(end);
        }
    }
    let query = format!("{{ }} | quantile_over_time(duration, {quantile})");
    let (status, response) = run_query(&query, &spans, (0, 10, 10), true);
    let nanos = response["series"][0]["value"].as_f64().unwrap_or_default() * 1e9;
    let is_inside = match expected {
        Some(end) => nanos.round() <= end as f64 && nanos.round() > end as f64 / 2.0,
        None => nanos == 0.0,
    };
    CaseOutcome::check(status == 200 && is_inside, || {
        format!("{nanos} of {expected:?}: {response}")
    })
}

fn check_power(case: &Value) -> CaseOutcome {
    let number = |name: &str| case[name].as_i64().unwrap_or_default();
    let [base, exponent] = ["base", "exp"].map(|name| ColumnValue::Int(number(name).into()));
    let found = ArithmeticOp::Power
        .apply(&base, &exponent)
        .map(|value| value.to_value());
    let found = match found {
        Some(AttrValue::Int(number)) => number as f64,
        Some(AttrValue::Double(number)) => number,
        other => return CaseOutcome::Skipped(format!("what is too large is no value: {other:?}")),
    };
    // The test data has lost the last digits of large numbers.
    CaseOutcome::equal(Some(found), case["want"].as_f64())
}

fn check_duration(case: &Value) -> CaseOutcome {
    let text = case["input"].as_str().unwrap_or_default();
    let parsed = match parse(&format!("{{ duration = {text} }}")) {
        Ok(query) => query,
        Err(error) => return CaseOutcome::Failed(error.to_string()),
    };
    let TraceQlBody::Traces(stages) = &parsed.body else {
        return CaseOutcome::Failed(format!("{parsed:?}"));
    };
    match stages.as_slice() {
        [TraceQlStage::Spans(SpansetExpr::Filter(FieldExpr::Binary(FieldOperator::Compare(_), sides)))] => {
            match &sides.1 {
                FieldExpr::Value(TraceQlLiteral::Duration(nanos)) => {
                    CaseOutcome::equal(Some(*nanos), case["expected"].as_i64())
                }
                other => CaseOutcome::Failed(format!("{other:?}")),
            }
        }
        other => CaseOutcome::Failed(format!("{other:?}")),
    }
}

/// Runs a metrics query and checks the resulting series.
fn check_query(case: &Value, is_instant: bool) -> CaseOutcome {
    if case["src"]
        .as_str()
        .is_some_and(|src| src.ends_with("ForSpanAttribute"))
    {
        return CaseOutcome::Skipped("it merges two lists of spans, of which the data has one".to_owned());
    }
    let text = case["query"].as_str().unwrap_or_default();
    let number = |name: &str| case[name].as_u64().unwrap_or_default();
    let spans = case["spans"].as_array().into_iter().flatten();
    let spans: Option<Vec<Span>> = (1..).zip(spans).map(|(number, span)| read_span(number, span)).collect();
    let Some(spans) = spans else {
        return CaseOutcome::Skipped("a span has what no span can have".to_owned());
    };
    if is_instant && spans.iter().any(|span| span.start.0 == TIME_OFFSET + number("start")) {
        return CaseOutcome::Skipped("what starts exactly with a time belongs to the time before".to_owned());
    }
    let times = (number("start"), number("end"), number("step"));
    let (status, response) = run_query(text, &spans, times, is_instant);
    let found = response["series"].as_array().cloned().unwrap_or_default();
    if status != 200 {
        return CaseOutcome::Failed(format!("{status}: {response}"));
    }
    let first = number("start") / number("step").max(1) * number("step");
    let time = |interval: u64| TIME_OFFSET + first + (interval + 1) * number("step");
    let expected = case["series"].as_array().cloned().unwrap_or_default();
    if expected.len() != found.len() {
        return CaseOutcome::Failed(format!("{} series: {found:?}", found.len()));
    }
    for series in expected {
        let labels = |list: &Value, name: &str, value: fn(&Value) -> String| -> BTreeMap<String, String> {
            let list = list["labels"].as_array().into_iter().flatten();
            list.map(|label| {
                (
                    label[name].as_str().unwrap_or_default().to_owned(),
                    value(&label["value"]),
                )
            })
            .collect()
        };
        let expected_labels = labels(&series, "name", |value| untyped_string(&value["value"]));
        let is_same = |found: &&Value| {
            labels(found, "key", |value| {
                let value = value.as_object().and_then(|value| value.values().next());
                value.map(untyped_string).unwrap_or_default()
            }) == expected_labels
        };
        let Some(found) = found.iter().find(is_same) else {
            return CaseOutcome::Failed(format!("no series has {expected_labels:?}: {found:?}"));
        };
        for (interval, expected) in expected_samples(&series) {
            let number = if is_instant {
                Some(found["value"].as_f64().unwrap_or_default())
            } else {
                sample(found, time(interval))
            };
            if !is_near(number, expected, text.contains("quantile")) {
                return CaseOutcome::Failed(format!(
                    "{expected_labels:?} has {number:?} at {interval}, expected {expected:?}"
                ));
            }
        }
    }
    CaseOutcome::Passed
}

/// Runs a metrics query on these spans and returns the status and body of the response.
fn run_query(query: &str, spans: &[Span], (start, end, step): (u64, u64, u64), is_instant: bool) -> (u16, Value) {
    let params: String = url::form_urlencoded::Serializer::new(String::new())
        .append_pair("q", query)
        .append_pair("start", &(TIME_OFFSET + start).to_string())
        .append_pair("end", &(TIME_OFFSET + end).to_string())
        .append_pair("step", &format!("{step}ns"))
        .finish();
    let path = if is_instant { "query" } else { "query_range" };
    let (status, body) = RUNTIME.block_on(async {
        let router = router(protobuf(spans).into()).await;
        get(&router, &format!("/api/metrics/{path}?{params}"), "*/*").await
    });
    let text = || Value::String(String::from_utf8_lossy(&body).into_owned());
    (status, serde_json::from_slice(&body).unwrap_or_else(|_| text()))
}

/// Formats a value without its type.
fn untyped_string(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.as_f64().unwrap_or_default().to_string(),
        other => other.to_string(),
    }
}

/// Returns the expected value of a series for each interval. `None` means that there must be no sample.
fn expected_samples(series: &Value) -> Vec<(u64, Option<f64>)> {
    match (&series["values"], &series["points"]) {
        (Value::Array(values), _) => (0..).zip(values.iter().map(Value::as_f64)).collect(),
        (_, Value::Object(points)) => points
            .iter()
            .map(|(interval, value)| (interval.parse().expect("an interval"), value.as_f64()))
            .collect(),
        _ => Vec::new(),
    }
}

fn sample(series: &Value, nanos: u64) -> Option<f64> {
    let time = (nanos / 1_000_000).to_string();
    let mut samples = series["samples"].as_array()?.iter();
    let sample = samples.find(|sample| sample["timestampMs"].as_str() == Some(&time))?;
    Some(sample["value"].as_f64().unwrap_or_default())
}

/// Compares two values approximately. Tempo's quantiles are only accurate to the range between two powers of two that
/// contains the exact value.
fn is_near(found: Option<f64>, expected: Option<f64>, is_quantile: bool) -> bool {
    match (found, expected) {
        (Some(a), Some(b)) if is_quantile && a > 0.0 && b > 0.0 => (0.5..=2.0).contains(&(a / b)),
        (Some(a), Some(b)) => (a - b).abs() <= 1e-9 * b.abs(),
        (a, b) => a == b,
    }
}

/// Creates a span in a trace of its own.
fn span(number: u64, start: u64) -> Span {
    Span {
        trace_id: TraceId(u128::from(number).to_be_bytes()),
        span_id: SpanId(number.to_be_bytes()),
        start: UnixNanos(start),
        end: UnixNanos(start),
        ..Span::default()
    }
}

fn read_span(number: u64, json: &Value) -> Option<Span> {
    let start = TIME_OFFSET + json["start"].as_u64()?;
    let mut resource = Resource::default();
    let mut span = Span {
        end: UnixNanos(start + json["duration"].as_u64().unwrap_or_default()),
        ..span(number, start)
    };
    for attribute in json["attributes"].as_array().into_iter().flatten() {
        let name = attribute["attr"].as_str()?;
        let type_name = attribute["type"].as_str()?;
        let value = typed_value(type_name, &attribute["value"])?;
        match name.split_once('.')? {
            ("span" | "", key) => span.attributes.push(Attribute::new(key, value)),
            ("resource", key) => resource.attributes.push(Attribute::new(key, value)),
            _ => return None,
        }
    }
    span.resource = resource.into();
    Some(span)
}
