//! Parses the parameters of a metrics request: the query, the time range and the limits.

use super::{MetricsIntervals, default_step};
use crate::tempo::error::TempoApiError;
use crate::tempo::request::{TempoCall, check_time_order, parse_duration_nanos, parse_traceql};
use common_base::similar_names::closest_match;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::TimeRole;
use vtselect_traceql::ast::{MetricsExpr, MetricsFunction, TraceQlBody, TraceQlHint, TraceQlLiteral};

/// Default maximum number of series for a client that displays caveats.
const DEFAULT_MAX_SERIES: usize = 1_000;
/// Default and maximum number of exemplars.
const MAX_EXEMPLARS: usize = 100;

/// The hints that affect a metrics query.
const HINTS: [&str; 3] = ["attributes", "exemplars", "extrapolate"];

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const DEFAULT_RANGE_NANOS: u64 = 3_600 * NANOS_PER_SECOND;

/// Default attribute limit of `compare()`. Each attribute has up to 22 series by default, so thousands of attributes
/// would not fit in memory.
const DEFAULT_MAX_ATTRIBUTES: usize = 512;

/// The kind of a metrics query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MetricsQueryKind {
    /// One value per interval.
    Range,
    /// One value for the whole time range.
    Instant,
}

/// A parsed metrics request.
#[derive(Clone)]
pub(super) struct TempoMetricsRequest {
    pub(super) metrics: MetricsExpr,
    pub(super) intervals: MetricsIntervals,
    /// Maximum number of series to return.
    pub(super) max_series: usize,
    /// Maximum number of exemplars to return. 0 disables them.
    pub(super) max_exemplars: usize,
    /// Maximum number of attributes that `compare()` returns.
    pub(super) max_attributes: usize,
    /// True if results are scaled up to include spans that were dropped by sampling. `None` without a hint.
    pub(super) extrapolates: Option<bool>,
    pub(super) hint_warning: Option<String>,
    /// The time range to check for caveats. A streamed query has it only for its last subrange.
    pub(super) whole_range: Option<TimeRange>,
}

impl TempoMetricsRequest {
    /// Parses the parameters of `call`.
    pub(super) fn new(call: &TempoCall, kind: MetricsQueryKind) -> Result<Self, TempoApiError> {
        let text = call.params.get("q").or(call.params.get("query"));
        let query = parse_traceql(text.ok_or_else(|| TempoApiError::bad_request("q: expected a TraceQL query"))?)?;
        let TraceQlBody::Metrics(metrics) = query.body else {
            return Err(TempoApiError::bad_request(format!(
                "not a metrics query: expected a metrics function, such as `{query} | rate()`"
            )));
        };
        let (start, end) = parse_time_range(call)?;
        let is_instant = kind == MetricsQueryKind::Instant || call.params.get("instant") == Some("true");
        let intervals = if is_instant {
            MetricsIntervals::instant(start, end).without_start()
        } else {
            let step = call.params.get("step").map(parse_step).transpose()?;
            let step = step.unwrap_or_else(|| default_step(end - start));
            let now = UnixNanos::now().0;
            let intervals = match &metrics {
                MetricsExpr::Function {
                    function: MetricsFunction::Compare(..),
                    ..
                } => MetricsIntervals::for_comparison(start, end, step, now),
                _ => MetricsIntervals::for_range_query(start, end, step, now),
            };
            intervals.map_err(|error| TempoApiError::bad_request(error.to_string()))?
        };
        let limit_param = |name, default| {
            let number = call.integer(name, 0, usize::MAX)?;
            Ok::<_, TempoApiError>(number.filter(|number| *number > 0).unwrap_or(default))
        };
        let max_exemplars = if is_instant {
            0
        } else {
            max_exemplars_from_hints(&query.hints, limit_param("exemplars", MAX_EXEMPLARS)?)?
        };
        Ok(Self {
            metrics,
            intervals,
            max_series: limit_param("maxSeries", DEFAULT_MAX_SERIES)?,
            max_exemplars,
            max_attributes: max_attributes_from_hints(&query.hints)?,
            extrapolates: boolean_hint(&query.hints, "extrapolate")?,
            hint_warning: misspelled_hint_warning(&query.hints),
            whole_range: Some(intervals.range()),
        })
    }
}

/// Returns the number of exemplars that a query hint sets, or else `exemplars` from the request. Most other hints tune
/// Tempo's execution and do not affect results here.
fn max_exemplars_from_hints(hints: &[TraceQlHint], exemplars: usize) -> Result<usize, TempoApiError> {
    let mut count = exemplars;
    for TraceQlHint { name, value } in hints {
        match (name.as_str(), value) {
            ("exemplars", TraceQlLiteral::Bool(false)) => count = 0,
            ("exemplars", TraceQlLiteral::Bool(true)) => {}
            ("exemplars", TraceQlLiteral::Int(number)) if *number >= 0 => {
                count = usize::try_from(*number).unwrap_or(usize::MAX);
            }
            ("exemplars", other) => return Err(invalid_hint(name, "true, false or a number", other)),
            _ => {}
        }
    }
    Ok(count.min(MAX_EXEMPLARS))
}

/// Returns the maximum number of attributes that `compare()` returns.
pub(super) fn max_attributes_from_hints(hints: &[TraceQlHint]) -> Result<usize, TempoApiError> {
    match hints
        .iter()
        .rfind(|hint| hint.name == "attributes")
        .map(|hint| &hint.value)
    {
        None => Ok(DEFAULT_MAX_ATTRIBUTES),
        Some(TraceQlLiteral::Int(number)) if *number > 0 => Ok(usize::try_from(*number).unwrap_or(usize::MAX)),
        Some(other) => Err(invalid_hint("attributes", "a number above 0", other)),
    }
}

/// Returns the value of the boolean hint `name`.
pub(super) fn boolean_hint(hints: &[TraceQlHint], name: &str) -> Result<Option<bool>, TempoApiError> {
    match hints.iter().rfind(|hint| hint.name == name).map(|hint| &hint.value) {
        None => Ok(None),
        Some(TraceQlLiteral::Bool(value)) => Ok(Some(*value)),
        Some(other) => Err(invalid_hint(name, "true or false", other)),
    }
}

fn invalid_hint(name: &str, expected: &str, value: &TraceQlLiteral) -> TempoApiError {
    TempoApiError::bad_request(match value {
        TraceQlLiteral::Str(_) => format!("{name}: expected {expected} without quotes, got the string {value}"),
        _ => format!("{name}: expected {expected}, got {value}"),
    })
}

/// Warns only about typos, because clients routinely send hints that tune Tempo.
fn misspelled_hint_warning(hints: &[TraceQlHint]) -> Option<String> {
    let mut unknown = hints.iter().filter(|hint| !HINTS.contains(&hint.name.as_str()));
    unknown.find_map(|hint| {
        let known = closest_match(&hint.name, HINTS)?;
        Some(format!("the hint {} is ignored: did you mean {known}?", hint.name))
    })
}

/// Returns the start and end time in nanoseconds. The default is the last hour.
fn parse_time_range(call: &TempoCall) -> Result<(u64, u64), TempoApiError> {
    let now = UnixNanos::now();
    let end = call.time("end", TimeRole::End, now)?.unwrap_or(now);
    let since = call.duration("since")?.map(u64::try_from).transpose();
    let since = since.map_err(|_| TempoApiError::bad_request("since: expected a duration above 0"))?;
    let since = since.unwrap_or(DEFAULT_RANGE_NANOS);
    let start = call.time("start", TimeRole::Start, now)?;
    let start = start.unwrap_or(UnixNanos(end.0.saturating_sub(since)));
    check_time_order(start, end)?;
    Ok((start.0, end.0))
}

/// Parses a duration or a number of seconds into nanoseconds.
fn parse_step(text: &str) -> Result<u64, TempoApiError> {
    let text = text.trim();
    let nanos = match text.parse::<f64>() {
        Ok(seconds) => Some((seconds * NANOS_PER_SECOND as f64).round() as u64),
        Err(_) => parse_duration_nanos(text)
            .ok()
            .and_then(|nanos| u64::try_from(nanos).ok()),
    };
    let nanos = nanos.filter(|nanos| *nanos > 0 && i64::try_from(*nanos).is_ok());
    nanos.ok_or_else(|| {
        TempoApiError::bad_request(format!(
            "step: expected a duration such as 30s, or a number of seconds, above 0, got {text:?}"
        ))
    })
}
