//! Writes responses in the JSON format of Prometheus.

use super::eval::PromqlValue;
use super::label::SeriesLabels;
use super::lower::EvalSteps;
use super::series::PromqlSeries;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common_plan::contract::{CaveatReason, QueryCaveats, QueryError};
use std::fmt::{self, Display, Formatter};
use std::io::Write as _;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseRenderer, ResponseWriter, json};

/// Builds a small success response. `write` appends the value of its `data` field.
pub(super) fn success(write: impl FnOnce(&mut Vec<u8>)) -> Response {
    let mut body = envelope_start(false);
    write(&mut body);
    body.extend(envelope_end(&[]));
    ([(CONTENT_TYPE, JSON_CONTENT_TYPE)], body).into_response()
}

/// Like [`success`], with warnings and for a value that may be large.
pub(super) async fn render_success(
    renderer: ResponseRenderer,
    caveats: &QueryCaveats,
    write: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError> + Send + 'static,
) -> Result<Response, QueryError> {
    render_envelope(renderer, caveats.is_partial(), &caveats.messages(), write).await
}

/// Like [`render_success`], for series, labels or exemplars. They have no numbers that sampling rates could affect.
pub(super) async fn render_list(
    renderer: ResponseRenderer,
    caveats: &QueryCaveats,
    write: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError> + Send + 'static,
) -> Result<Response, QueryError> {
    let warnings: Vec<String> = caveats
        .list()
        .into_iter()
        .filter(|caveat| !matches!(caveat.reason, CaveatReason::Sampled | CaveatReason::SamplingWeights))
        .map(|caveat| caveat.message)
        .collect();
    render_envelope(renderer, caveats.is_partial(), &warnings, write).await
}

async fn render_envelope(
    renderer: ResponseRenderer,
    partial: bool,
    warnings: &[String],
    write: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError> + Send + 'static,
) -> Result<Response, QueryError> {
    let end = envelope_end(warnings);
    let body = renderer.render(move |out| {
        out.append(&envelope_start(partial))?;
        write(out)?;
        out.append(&end)
    });
    Ok(body.await?.into_response(JSON_CONTENT_TYPE))
}

fn envelope_start(partial: bool) -> Vec<u8> {
    let mut out = b"{\"status\":\"success\",".to_vec();
    if partial {
        // vmalert reads this field. Other clients read the warning.
        out.extend_from_slice(b"\"isPartial\":true,");
    }
    out.extend_from_slice(b"\"data\":");
    out
}

fn envelope_end(warnings: &[String]) -> Vec<u8> {
    let mut out = Vec::new();
    if !warnings.is_empty() {
        out.extend_from_slice(b",\"warnings\":");
        write_array(&mut out, warnings.iter().map(String::as_str), json::string);
    }
    out.push(b'}');
    out
}

/// Appends the result of an instant query.
pub(super) fn write_instant_result(
    out: &mut ResponseWriter,
    value: PromqlValue,
    steps: &EvalSteps,
) -> Result<(), QueryError> {
    match value {
        PromqlValue::Scalar(values) => {
            write_result_header(out.buffer(), "scalar");
            write_sample(out.buffer(), steps, 0, values.first().copied().unwrap_or(f64::NAN));
        }
        PromqlValue::Vector(series) => {
            write_result_header(out.buffer(), "vector");
            let samples = series.iter().filter_map(|series| Some((series, series.get(0)?)));
            out.array(samples, |out, (series, value)| {
                let out = out.buffer();
                out.extend_from_slice(b"{\"metric\":");
                write_labels(out, &series.labels);
                out.extend_from_slice(b",\"value\":");
                write_sample(out, steps, 0, value);
                out.push(b'}');
                Ok(())
            })?;
        }
    }
    out.append(b"}")
}

/// Appends the result of a range query.
pub(super) fn write_range_result(
    out: &mut ResponseWriter,
    value: PromqlValue,
    steps: &EvalSteps,
) -> Result<(), QueryError> {
    let series = match value {
        PromqlValue::Vector(series) => series,
        PromqlValue::Scalar(values) => vec![PromqlSeries {
            labels: SeriesLabels::new(),
            values: values.into_iter().map(Some).collect(),
        }],
    };
    write_result_header(out.buffer(), "matrix");
    out.array(series, |out, series| {
        let out = out.buffer();
        out.extend_from_slice(b"{\"metric\":");
        write_labels(out, &series.labels);
        out.extend_from_slice(b",\"values\":");
        let samples = series.values.iter().enumerate();
        let samples = samples.filter_map(|(step, value)| Some((step, (*value)?)));
        write_array(out, samples, |out, (step, value)| write_sample(out, steps, step, value));
        out.push(b'}');
        Ok(())
    })?;
    out.append(b"}")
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
