//! What a call asks: a query, when, and how much of the answer is wanted.

use super::super::error::ApiError;
use super::super::request::{Call, nanos, traceql};
use super::super::traceql::ast::{Body, Constant, Hint, Metrics};
use super::{Intervals, default_step};
use common::query::scalar::parse_rfc3339_of_url;
use common::time::UnixNanos;

/// How many series are given if the request does not say.
const DEFAULT_SERIES: usize = 1_000;
/// How many exemplars are given if the request does not say, and at most.
const MAX_EXEMPLARS: usize = 100;

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const DEFAULT_RANGE: u64 = 3_600 * NANOS_PER_SECOND;

/// Each attribute of `compare()` has up to 22 series by default, so thousands of them would not fit into memory.
const DEFAULT_ATTRIBUTES: usize = 512;

/// Seconds since 1970 have no more digits, nanoseconds always have.
const MAX_SECOND_DIGITS: usize = 10;

/// What a call asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum QueryKind {
    /// Numbers by interval
    Range,
    /// One number for all of the time
    Instant,
}

/// A query over time.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) metrics: Metrics,
    pub(super) intervals: Intervals,
    /// How many series are given at most
    pub(super) max_series: usize,
    /// How many exemplars are given at most; 0 where none are wanted
    pub(super) max_exemplars: usize,
    /// How many attributes `compare()` gives at most
    pub(super) max_attributes: usize,
    /// Whether spans count for those, too, that sampling left out
    pub(super) extrapolates: bool,
}

impl Request {
    /// Reads the parameters of a call.
    pub(super) fn new(call: &Call, kind: QueryKind) -> Result<Self, ApiError> {
        let text = call.params.get("q").or(call.params.get("query"));
        let query = traceql(text.ok_or_else(|| ApiError::bad_request("q: expected a TraceQL query"))?)?;
        let Body::Metrics(metrics) = query.body else {
            return Err(ApiError::bad_request(format!(
                "not a metrics query: expected a metrics function, such as `{query} | rate()`"
            )));
        };
        let (start, end) = times(call)?;
        let is_instant = kind == QueryKind::Instant || call.params.get("instant") == Some("true");
        let intervals = match is_instant {
            true => Intervals::instant(start, end).without_start(),
            false => {
                let step = call.params.get("step").map(step).transpose()?;
                let step = step.unwrap_or_else(|| default_step(end - start));
                Intervals::of_answer(start, end, step, UnixNanos::now().0).map_err(ApiError::bad_request)?
            }
        };
        let wanted = |name, default| {
            let number = call.number(name, 0, usize::MAX)?;
            Ok::<_, ApiError>(number.filter(|number| *number > 0).unwrap_or(default))
        };
        let max_exemplars = match is_instant {
            true => 0,
            false => exemplars_by_hints(&query.hints, wanted("exemplars", MAX_EXEMPLARS)?)?,
        };
        Ok(Self {
            metrics,
            intervals,
            max_series: wanted("maxSeries", DEFAULT_SERIES)?,
            max_exemplars,
            max_attributes: attributes_by_hints(&query.hints)?,
            extrapolates: is_hinted(&query.hints, "extrapolate")?,
        })
    }
}

/// The number of exemplars that a hint wants, or else the request. Most other hints say how Tempo shall do its work, which changes no
/// answer here.
fn exemplars_by_hints(hints: &[Hint], exemplars: usize) -> Result<usize, ApiError> {
    let mut wanted = exemplars;
    for Hint { name, value } in hints {
        match (name.as_str(), value) {
            ("exemplars", Constant::Bool(false)) => wanted = 0,
            ("exemplars", Constant::Bool(true)) => {}
            ("exemplars", Constant::Int(number)) if *number >= 0 => {
                wanted = usize::try_from(*number).unwrap_or(usize::MAX);
            }
            ("exemplars", other) => {
                let message = format!("exemplars: expected true, false or a number, got {other}");
                return Err(ApiError::bad_request(message));
            }
            _ => {}
        }
    }
    Ok(wanted.min(MAX_EXEMPLARS))
}

/// How many attributes `compare()` gives at most.
pub(super) fn attributes_by_hints(hints: &[Hint]) -> Result<usize, ApiError> {
    match hints
        .iter()
        .rfind(|hint| hint.name == "attributes")
        .map(|hint| &hint.value)
    {
        None => Ok(DEFAULT_ATTRIBUTES),
        Some(Constant::Int(number)) if *number > 0 => Ok(usize::try_from(*number).unwrap_or(usize::MAX)),
        Some(other) => Err(ApiError::bad_request(format!(
            "attributes: expected a number above 0, got {other}"
        ))),
    }
}

/// Whether a hint is switched on.
pub(super) fn is_hinted(hints: &[Hint], name: &str) -> Result<bool, ApiError> {
    match hints.iter().rfind(|hint| hint.name == name).map(|hint| &hint.value) {
        None | Some(Constant::Bool(false)) => Ok(false),
        Some(Constant::Bool(true)) => Ok(true),
        Some(other) => Err(ApiError::bad_request(format!(
            "{name}: expected true or false, got {other}"
        ))),
    }
}

/// The first and the last time in nanoseconds: the last hour, if nothing is said.
fn times(call: &Call) -> Result<(u64, u64), ApiError> {
    let end = time(call, "end")?.unwrap_or_else(|| UnixNanos::now().0);
    let since = call.duration("since")?.map(u64::try_from).transpose();
    let since = since.map_err(|_| ApiError::bad_request("since: expected a duration above 0"))?;
    let since = since.unwrap_or(DEFAULT_RANGE);
    let start = time(call, "start")?.unwrap_or_else(|| end.saturating_sub(since));
    match start < end {
        true => Ok((start, end)),
        false => Err(ApiError::bad_request(format!(
            "start must be before end, got start={start} and end={end} in nanoseconds"
        ))),
    }
}

/// Seconds, also with a fraction, nanoseconds, or a date. Grafana says 0 where it has no time.
fn time(call: &Call, name: &str) -> Result<Option<u64>, ApiError> {
    let Some(text) = call.params.get(name).map(str::trim) else {
        return Ok(None);
    };
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let time = match whole.parse::<u64>() {
        Ok(nanos) if whole.len() > MAX_SECOND_DIGITS => Some(nanos),
        Ok(seconds) => nanos_of(fraction).and_then(|rest| seconds.checked_mul(NANOS_PER_SECOND)?.checked_add(rest)),
        Err(_) => parse_rfc3339_of_url(text).and_then(|nanos| u64::try_from(nanos).ok()),
    };
    // Storage counts nanoseconds with a sign.
    let time = time.filter(|time| i64::try_from(*time).is_ok());
    let expected = "expected a Unix timestamp in seconds or nanoseconds, or a time such as 2026-01-02T15:04:05Z";
    let time = time.ok_or_else(|| ApiError::bad_request(format!("{name}: {expected}, got {text:?}")))?;
    Ok(Some(time).filter(|time| *time > 0))
}

/// The digits behind the point of some seconds.
fn nanos_of(fraction: &str) -> Option<u64> {
    let digits = fraction.get(..9).unwrap_or(fraction);
    match digits {
        "" => Some(0),
        digits => Some(u64::from(digits.parse::<u32>().ok()?) * 10u64.pow(9 - digits.len() as u32)),
    }
}

/// A duration, or a number of seconds.
fn step(text: &str) -> Result<u64, ApiError> {
    let text = text.trim();
    let nanos = match text.parse::<f64>() {
        Ok(seconds) => Some((seconds * NANOS_PER_SECOND as f64).round() as u64),
        Err(_) => nanos(text).ok().and_then(|nanos| u64::try_from(nanos).ok()),
    };
    let nanos = nanos.filter(|nanos| *nanos > 0 && i64::try_from(*nanos).is_ok());
    nanos.ok_or_else(|| {
        ApiError::bad_request(format!(
            "step: expected a duration such as 30s, or a number of seconds, above 0, got {text:?}"
        ))
    })
}
