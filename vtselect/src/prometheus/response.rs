//! Answers in Prometheus' JSON.

use super::compute::Value;
use super::label::Labels;
use super::lower::Steps;
use super::series::Series;
use crate::http::{json, mark_partial, partial_warning};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use std::fmt::{self, Display, Formatter};
use std::io::Write as _;

/// An answer whose data `write` appends.
pub(super) fn success(partial: bool, write: impl FnOnce(&mut Vec<u8>)) -> Response {
    success_with(&[], partial, write)
}

/// The same with what people should know about the answer.
pub(super) fn success_with(warnings: &[String], partial: bool, write: impl FnOnce(&mut Vec<u8>)) -> Response {
    let mut body = b"{\"status\":\"success\",".to_vec();
    if partial {
        // vmalert reads it; others read the warning.
        body.extend_from_slice(b"\"isPartial\":true,");
    }
    body.extend_from_slice(b"\"data\":");
    write(&mut body);
    let incomplete = partial.then(partial_warning);
    let warnings = warnings.iter().map(String::as_str).chain(incomplete.as_deref());
    let warnings: Vec<&str> = warnings.collect();
    if !warnings.is_empty() {
        body.extend_from_slice(b",\"warnings\":");
        list(&mut body, warnings.into_iter(), |out, warning| {
            json::string(out, warning)
        });
    }
    body.push(b'}');
    mark_partial(([(CONTENT_TYPE, "application/json")], body).into_response(), partial)
}

/// Appends what a query gives at one point in time.
pub(super) fn instant(out: &mut Vec<u8>, value: &Value, steps: &Steps) {
    match value {
        Value::Scalar(values) => {
            result(out, "scalar");
            sample(out, steps, 0, values.first().copied().unwrap_or(f64::NAN));
        }
        Value::Vector(series) => {
            result(out, "vector");
            let there = series.iter().filter_map(|series| Some((series, series.get(0)?)));
            list(out, there, |out, (series, value)| {
                out.extend_from_slice(b"{\"metric\":");
                labels(out, &series.labels);
                out.extend_from_slice(b",\"value\":");
                sample(out, steps, 0, value);
                out.push(b'}');
            });
        }
    }
    out.push(b'}');
}

/// Appends what a query gives over time.
pub(super) fn range(out: &mut Vec<u8>, value: Value, steps: &Steps) {
    let series = match value {
        Value::Vector(series) => series,
        Value::Scalar(values) => vec![Series {
            labels: Labels::new(),
            values: values.into_iter().map(Some).collect(),
        }],
    };
    result(out, "matrix");
    list(out, series.iter(), |out, series| {
        out.extend_from_slice(b"{\"metric\":");
        labels(out, &series.labels);
        out.extend_from_slice(b",\"values\":");
        let there = series.values.iter().enumerate();
        let there = there.filter_map(|(step, value)| Some((step, (*value)?)));
        list(out, there, |out, (step, value)| sample(out, steps, step, value));
        out.push(b'}');
    });
    out.push(b'}');
}

fn result(out: &mut Vec<u8>, kind: &str) {
    out.extend_from_slice(b"{\"resultType\":");
    json::string(out, kind);
    out.extend_from_slice(b",\"result\":");
}

/// Appends a list of what `write` appends.
pub(super) fn list<T>(out: &mut Vec<u8>, items: impl Iterator<Item = T>, mut write: impl FnMut(&mut Vec<u8>, T)) {
    out.push(b'[');
    for (number, item) in items.enumerate() {
        if number > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}

pub(super) fn labels(out: &mut Vec<u8>, labels: &Labels) {
    out.push(b'{');
    for (number, (name, value)) in labels.iter().enumerate() {
        if number > 0 {
            out.push(b',');
        }
        json::string(out, name);
        out.push(b':');
        json::string(out, value);
    }
    out.push(b'}');
}

fn sample(out: &mut Vec<u8>, steps: &Steps, step: usize, value: f64) {
    out.push(b'[');
    json::double(out, (steps.seconds(step) * 1e3).round() / 1e3);
    out.push(b',');
    number(out, value);
    out.push(b']');
}

/// A number as a text.
pub(super) fn number(out: &mut Vec<u8>, value: f64) {
    // Writing to a Vec does not fail.
    let _ = write!(out, "\"{}\"", NumberText(value));
}

/// A number as Prometheus writes it.
pub(super) struct NumberText(pub(super) f64);

impl Display for NumberText {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            value if value.is_nan() => out.write_str("NaN"),
            f64::INFINITY => out.write_str("+Inf"),
            f64::NEG_INFINITY => out.write_str("-Inf"),
            value => write!(out, "{value}"),
        }
    }
}
