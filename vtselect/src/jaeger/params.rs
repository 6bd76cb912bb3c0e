//! Readers of single parameters, with Jaeger's error texts. Blanks around values, which come with copied text, do not matter.

use super::envelope::ApiError;
use crate::go::duration;
use crate::http::Params;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;

fn unreadable(name: &str, why: impl Display) -> ApiError {
    ApiError::bad_request(format!("unable to parse param '{name}': {why}"))
}

/// A whole number; `None` where the parameter is missing or empty.
pub(crate) fn integer(params: &Params, name: &str) -> Result<Option<i64>, ApiError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    match text.trim().parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => Err(unreadable(name, format_args!("expected an integer, got {text:?}"))),
    }
}

/// A number that is not negative; negative ones read as 0.
pub(crate) fn unsigned(params: &Params, name: &str) -> Result<Option<u64>, ApiError> {
    Ok(integer(params, name)?.map(|number| u64::try_from(number).unwrap_or(0)))
}

/// Units of times, and how many make a second.
const UNITS: [(&str, u64); 4] = [
    ("seconds", 1),
    ("milliseconds", 1_000),
    ("microseconds", 1_000_000),
    ("nanoseconds", 1_000_000_000),
];
/// From 2000 to 2100, in seconds since 1970.
const YEARS: Range<u64> = 946_684_800..4_102_444_800;

/// A time since 1970 in `unit`; `None` where the parameter is missing or empty. Many mistake the unit. They would get no traces
/// and not know why, so a number that means a time of these years in another unit is an error.
pub(crate) fn time(params: &Params, name: &str, unit: &str) -> Result<Option<u64>, ApiError> {
    let Some(number) = unsigned(params, name)? else {
        return Ok(None);
    };
    match UNITS.iter().find(|(_, parts)| YEARS.contains(&(number / parts))) {
        Some((meant, _)) if *meant != unit => Err(unreadable(
            name,
            format_args!("expected a Unix timestamp in {unit}, got {number}, which seems to be in {meant}"),
        )),
        _ => Ok(Some(number)),
    }
}

/// A duration in Go's notation, in nanoseconds; 0 where the parameter is missing.
pub(crate) fn go_duration(params: &Params, name: &str) -> Result<i64, ApiError> {
    params.get(name).map_or(Ok(0), |text| {
        duration::parse(text.trim()).map_err(|e| unreadable(name, e))
    })
}

/// A boolean in Go's notation; false where the parameter is missing.
pub(crate) fn boolean(params: &Params, name: &str) -> Result<bool, ApiError> {
    let Some(text) = params.get(name) else { return Ok(false) };
    go_bool(text.trim()).ok_or_else(|| unreadable(name, format_args!("expected true or false, got {text:?}")))
}

/// A part of the whole, which must be there.
pub(crate) fn required_share(params: &Params, name: &str) -> Result<f64, ApiError> {
    let text = params.get(name).unwrap_or_default();
    let number = text.trim().parse::<f64>().ok();
    let share = number.filter(|number| (0.0..=1.0).contains(number));
    share.ok_or_else(|| unreadable(name, format_args!("expected a number from 0 to 1, got {text:?}")))
}

/// The texts that Go's `strconv.ParseBool` knows.
pub(crate) fn go_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// A JSON object whose values are texts.
pub(crate) fn text_map(json: &str) -> Result<BTreeMap<String, String>, serde_json::Error> {
    let map: Option<BTreeMap<_, _>> = serde_json::from_str(json)?;
    Ok(map.unwrap_or_default())
}

/// Whether the answer shall be indented.
pub(crate) fn pretty(params: &Params) -> bool {
    params.get("prettyPrint").is_some_and(|value| value != "false")
}
