//! Writes responses in the JSON format of Prometheus.

use super::eval::PromqlValue;
use super::label::SeriesLabels;
use super::lower::EvalSteps;
use super::series::PromqlSeries;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use std::fmt::{self, Display, Formatter};
use std::io::Write as _;
use vtselect_runner::http::{json, mark_partial, partial_warning};

/// Builds a success response. `write` appends the value of its `data` field.
pub(super) fn success(partial: bool, write: impl FnOnce(&mut Vec<u8>)) -> Response {
    success_with_warnings(&[], partial, write)
}

/// Builds a success response with warnings.
pub(super) fn success_with_warnings(warnings: &[String], partial: bool, write: impl FnOnce(&mut Vec<u8>)) -> Response {
    let mut body = b"{\"status\":\"success\",".to_vec();
    if partial {
        // vmalert reads this field. Other clients read the warning.
        body.extend_from_slice(b"\"isPartial\":true,");
    }
    body.extend_from_slice(b"\"data\":");
    write(&mut body);
    let incomplete = partial.then(partial_warning);
    let warnings = warnings.iter().map(String::as_str).chain(incomplete.as_deref());
    let warnings: Vec<&str> = warnings.collect();
    if !warnings.is_empty() {
        body.extend_from_slice(b",\"warnings\":");
        write_array(&mut body, warnings.into_iter(), |out, warning| {
            json::string(out, warning)
        });
    }
    body.push(b'}');
    mark_partial(([(CONTENT_TYPE, "application/json")], body).into_response(), partial)
}

/// Appends the result of an instant query.
pub(super) fn write_instant_result(out: &mut Vec<u8>, value: &PromqlValue, steps: &EvalSteps) {
    match value {
        PromqlValue::Scalar(values) => {
            write_result_header(out, "scalar");
            write_sample(out, steps, 0, values.first().copied().unwrap_or(f64::NAN));
        }
        PromqlValue::Vector(series) => {
            write_result_header(out, "vector");
            let samples = series.iter().filter_map(|series| Some((series, series.get(0)?)));
            write_array(out, samples, |out, (series, value)| {
                out.extend_from_slice(b"{\"metric\":");
                write_labels(out, &series.labels);
                out.extend_from_slice(b",\"value\":");
                write_sample(out, steps, 0, value);
                out.push(b'}');
            });
        }
    }
    out.push(b'}');
}

/// Appends the result of a range query.
pub(super) fn write_range_result(out: &mut Vec<u8>, value: PromqlValue, steps: &EvalSteps) {
    let series = match value {
        PromqlValue::Vector(series) => series,
        PromqlValue::Scalar(values) => vec![PromqlSeries {
            labels: SeriesLabels::new(),
            values: values.into_iter().map(Some).collect(),
        }],
    };
    write_result_header(out, "matrix");
    write_array(out, series.iter(), |out, series| {
        out.extend_from_slice(b"{\"metric\":");
        write_labels(out, &series.labels);
        out.extend_from_slice(b",\"values\":");
        let samples = series.values.iter().enumerate();
        let samples = samples.filter_map(|(step, value)| Some((step, (*value)?)));
        write_array(out, samples, |out, (step, value)| write_sample(out, steps, step, value));
        out.push(b'}');
    });
    out.push(b'}');
}

fn write_result_header(out: &mut Vec<u8>, kind: &str) {
    out.extend_from_slice(b"{\"resultType\":");
    json::string(out, kind);
    out.extend_from_slice(b",\"result\":");
}

/// Appends a JSON array, using `write` for each item.
pub(super) fn write_array<T>(
    out: &mut Vec<u8>,
    items: impl Iterator<Item = T>,
    mut write: impl FnMut(&mut Vec<u8>, T),
) {
    out.push(b'[');
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}

pub(super) fn write_labels(out: &mut Vec<u8>, labels: &SeriesLabels) {
    out.push(b'{');
    for (index, (name, value)) in labels.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        json::string(out, name);
        out.push(b':');
        json::string(out, value);
    }
    out.push(b'}');
}

fn write_sample(out: &mut Vec<u8>, steps: &EvalSteps, step: usize, value: f64) {
    out.push(b'[');
    json::double(out, (steps.seconds(step) * 1e3).round() / 1e3);
    out.push(b',');
    write_number(out, value);
    out.push(b']');
}

/// Appends a number as a JSON string.
pub(super) fn write_number(out: &mut Vec<u8>, value: f64) {
    // Writing to a Vec does not fail.
    let _ = write!(out, "\"{}\"", PromFloatDisplay(value));
}

/// Displays a number as Prometheus does.
pub(super) struct PromFloatDisplay(pub(super) f64);

impl Display for PromFloatDisplay {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            value if value.is_nan() => out.write_str("NaN"),
            f64::INFINITY => out.write_str("+Inf"),
            f64::NEG_INFINITY => out.write_str("-Inf"),
            value => write!(out, "{value}"),
        }
    }
}
