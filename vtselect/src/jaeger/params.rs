//! Parsers for individual parameters, with Jaeger's error messages. Surrounding whitespace, which is common in pasted
//! text, is ignored.

use super::envelope::JaegerApiError;
use common_model::time::UnixNanos;
use common_plan::query::scalar::{TimeArgument, TimeRole};
use std::collections::BTreeMap;
use std::fmt::Display;
use vtselect_go_formats::duration;
use vtselect_go_formats::go_bool;
use vtselect_runner::http::UrlParams;

pub(crate) fn parse_error(name: &str, reason: impl Display) -> JaegerApiError {
    JaegerApiError::bad_request(format!("unable to parse param '{name}': {reason}"))
}

/// Parses an integer. Returns `None` if the parameter is missing or empty.
pub(crate) fn integer(params: &UrlParams, name: &str) -> Result<Option<i64>, JaegerApiError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    match text.trim().parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => Err(parse_error(name, format_args!("expected an integer, got {text:?}"))),
    }
}

/// Parses a time. Returns `None` if the parameter is missing or empty.
pub(crate) fn time(
    params: &UrlParams,
    name: &str,
    role: TimeRole,
    now: UnixNanos,
) -> Result<Option<UnixNanos>, JaegerApiError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    let time = TimeArgument::parse(text, role).map_err(|error| parse_error(name, error))?;
    Ok(Some(time.resolve(now)))
}

/// Parses a duration in Go syntax into nanoseconds. Returns 0 if the parameter is missing.
pub(crate) fn go_duration(params: &UrlParams, name: &str) -> Result<i64, JaegerApiError> {
    params.get(name).map_or(Ok(0), |text| {
        duration::parse(text.trim()).map_err(|e| parse_error(name, e))
    })
}

/// Parses a boolean in Go syntax. Returns false if the parameter is missing.
pub(crate) fn boolean(params: &UrlParams, name: &str) -> Result<bool, JaegerApiError> {
    let Some(text) = params.get(name) else { return Ok(false) };
    go_bool(text.trim()).ok_or_else(|| parse_error(name, format_args!("expected true or false, got {text:?}")))
}

/// Parses a required number from 0 to 1.
pub(crate) fn required_fraction(params: &UrlParams, name: &str) -> Result<f64, JaegerApiError> {
    let text = params.get(name).unwrap_or_default();
    let number = text.trim().parse::<f64>().ok();
    let fraction = number.filter(|number| (0.0..=1.0).contains(number));
    fraction.ok_or_else(|| parse_error(name, format_args!("expected a number from 0 to 1, got {text:?}")))
}

/// Parses a JSON object with string values.
pub(crate) fn string_map(json: &str) -> Result<BTreeMap<String, String>, serde_json::Error> {
    let map: Option<BTreeMap<_, _>> = serde_json::from_str(json)?;
    Ok(map.unwrap_or_default())
}

/// True if the response should be pretty-printed.
pub(crate) fn pretty(params: &UrlParams) -> bool {
    params.get("prettyPrint").is_some_and(|value| value != "false")
}
