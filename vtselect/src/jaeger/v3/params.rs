//! Parses the parameters of the v3 API. Each has a camelCase name from protobuf's JSON mapping and an older snake_case
//! name.

use super::page::PageRequest;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::grpc::message::expression::Call as FilterExpression;
use crate::jaeger::params::string_map;
use crate::jaeger::search::{DEFAULT_LIMIT, JaegerSearchConditions};
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::{TimeArgument, TimeRole};
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use serde::Deserialize;
use std::fmt::Display;
use vtselect_go_formats::duration;
use vtselect_go_formats::go_bool;
use vtselect_runner::http::UrlParams;

/// Alternative names of a parameter. The first one that is present is used.
type ParamAliases = &'static [&'static str];

const START_TIME_MIN: ParamAliases = &["query.startTimeMin", "query.start_time_min"];
const START_TIME_MAX: ParamAliases = &["query.startTimeMax", "query.start_time_max"];
const START: ParamAliases = &["startTime", "start_time"];
const END: ParamAliases = &["endTime", "end_time"];
const MIN_DURATION: ParamAliases = &["query.durationMin", "query.duration_min"];
const MAX_DURATION: ParamAliases = &["query.durationMax", "query.duration_max"];
const LIMIT: ParamAliases = &["query.searchDepth", "query.search_depth", "query.num_traces"];
const PAGE_SIZE: ParamAliases = &["query.pagination.pageSize", "query.pagination.page_size"];
const PAGE_TOKEN: ParamAliases = &["query.pagination.pageToken", "query.pagination.page_token"];

/// A parsed v3 search request.
#[derive(Debug)]
pub(super) struct JaegerV3Search {
    range: TimeRange,
    filter: SpanFilter,
    /// Maximum number of results; the page size if pagination is requested.
    pub(super) limit: usize,
    pub(super) page: Option<PageRequest>,
    /// True to return traces as stored, without adjustments.
    pub(super) raw: bool,
}

impl JaegerV3Search {
    pub(super) fn into_plan(self, tenant: TenantId, shape: QueryShape) -> QueryPlan {
        QueryPlan {
            tenant,
            range: self.range,
            filter: self.filter,
            shape,
        }
    }
}

/// Parses the search parameters, `query.*`.
pub(super) fn search(params: &UrlParams, max_traces: usize) -> Result<JaegerV3Search, JaegerApiError> {
    let conditions = JaegerSearchConditions {
        service: get_str(params, &["query.serviceName", "query.service_name"]),
        operation: get_str(params, &["query.operationName", "query.operation_name"]),
        min_duration: parse_param(params, MIN_DURATION, duration::parse)?.unwrap_or_default(),
        max_duration: parse_param(params, MAX_DURATION, duration::parse)?.unwrap_or_default(),
        tags: parse_param(params, &["query.attributes"], string_map)?.unwrap_or_default(),
    };
    if conditions.has_swapped_durations() {
        return Err(malformed("query.durationMax", "it is less than query.durationMin"));
    }
    let filter = parse_param(params, &["query.filter"], parse_expression)?;
    let size = parse_param(params, PAGE_SIZE, |text| parse_limit(text, max_traces))?;
    let after = parse_param(params, PAGE_TOKEN, str::parse)?;
    let depth = parse_param(params, LIMIT, |text| parse_limit(text, max_traces))?;
    if size.and(depth).is_some() {
        return Err(malformed(
            "query.searchDepth",
            "it cannot be combined with pagination: use the page size instead",
        ));
    }
    Ok(JaegerV3Search {
        range: parse_range(params, START_TIME_MIN, START_TIME_MAX)?,
        filter: conditions.to_filter_with_expression(filter.as_ref())?,
        limit: size.or(depth).unwrap_or(DEFAULT_LIMIT.min(max_traces)),
        page: (size.is_some() || after.is_some()).then_some(PageRequest { after }),
        raw: parse_param(params, &["query.rawTraces", "query.raw_traces"], parse_bool)?.unwrap_or_default(),
    })
}

/// Parses the parameters of a lookup by trace id and returns `rawTraces`. The time range is only a hint, which is
/// validated but not used.
pub(super) fn trace_lookup_is_raw(params: &UrlParams) -> Result<bool, JaegerApiError> {
    for names in [START, END] {
        parse_param(params, names, |text| TimeArgument::parse(text, TimeRole::Start))?;
    }
    Ok(parse_param(params, &["rawTraces", "raw_traces"], parse_bool)?.unwrap_or_default())
}

/// Parses `startTime` and `endTime`, both of which are required.
pub(super) fn time_range(params: &UrlParams) -> Result<TimeRange, JaegerApiError> {
    parse_range(params, START, END)
}

/// Returns the requested span kind of operations.
pub(super) fn span_kind(params: &UrlParams) -> Option<&str> {
    get_str(params, &["spanKind", "span_kind"])
}

pub(super) fn malformed(name: &str, reason: impl Display) -> JaegerApiError {
    JaegerApiError::bad_request(format!("malformed parameter {name}: {reason}"))
}

fn get_str(params: &UrlParams, names: ParamAliases) -> Option<&str> {
    names.iter().find_map(|name| params.get(name))
}

/// Parses a parameter, ignoring surrounding whitespace. Returns `None` if it is missing or empty.
fn parse_param<T, E: Display>(
    params: &UrlParams,
    names: ParamAliases,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, JaegerApiError> {
    let present = names.iter().find_map(|name| Some((name, params.get(name)?)));
    present
        .map(|(name, text)| parse(text.trim()).map_err(|reason| malformed(name, reason)))
        .transpose()
}

/// Parses the half-open range from the `start_names` parameter to the `end_names` parameter.
fn parse_range(
    params: &UrlParams,
    start_names: ParamAliases,
    end_names: ParamAliases,
) -> Result<TimeRange, JaegerApiError> {
    let [start_name, end_name] = [start_names, end_names].map(|names| names.first().copied().unwrap_or_default());
    let now = UnixNanos::now();
    let bound = |names, name, role| {
        let time = parse_param(params, names, |text| TimeArgument::parse(text, role))?;
        time.ok_or_else(|| malformed(name, "a time is required"))
    };
    let start = bound(start_names, start_name, TimeRole::Start)?.resolve(now);
    let end = bound(end_names, end_name, TimeRole::End)?.resolve(now);
    if start >= end {
        return Err(malformed(end_name, format_args!("it is not after {start_name}")));
    }
    Ok(TimeRange::new(start, UnixNanos(end.0.saturating_sub(1))))
}

/// The reason why the value of a parameter is invalid.
#[derive(Debug, thiserror::Error)]
enum ParamValueError {
    #[error("expected {0}, got {1:?}")]
    Unexpected(&'static str, String),
    #[error("{limit} exceeds --search.maxTraces={max_traces}")]
    TooManyTraces { limit: usize, max_traces: usize },
}

/// Parses a limit. 0 selects the default.
fn parse_limit(text: &str, max_traces: usize) -> Result<usize, ParamValueError> {
    match text.parse::<usize>() {
        Ok(0) => Ok(DEFAULT_LIMIT.min(max_traces)),
        Ok(limit) if limit > max_traces => Err(ParamValueError::TooManyTraces { limit, max_traces }),
        Ok(limit) => Ok(limit),
        Err(_) => Err(ParamValueError::Unexpected("an integer", excerpt(text))),
    }
}

/// Parses a filter expression, either bare or wrapped like a nested one: `{"call": …}`.
fn parse_expression(json: &str) -> serde_json::Result<FilterExpression> {
    #[derive(Deserialize)]
    struct WrappedExpression {
        call: FilterExpression,
    }
    match serde_json::from_str(json) {
        Ok(WrappedExpression { call }) => Ok(call),
        Err(_) => serde_json::from_str(json),
    }
}

fn parse_bool(text: &str) -> Result<bool, ParamValueError> {
    go_bool(text).ok_or_else(|| ParamValueError::Unexpected("true or false", excerpt(text)))
}

/// Truncates a value for use in an error message.
fn excerpt(text: &str) -> String {
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: &str = "query.startTimeMin=2026-01-01T00:00:00Z&query.startTimeMax=2026-01-01T00:00:01Z";
    const START_NANOS: u64 = 1_767_225_600_000_000_000;

    fn parse_search(query: &str) -> Result<JaegerV3Search, String> {
        search(&UrlParams::parse(Some(query)), 500).map_err(|e| {
            assert_eq!(e.status.as_u16(), 400);
            e.message
        })
    }

    #[test]
    fn end_time_is_exclusive_and_other_parameters_have_defaults() {
        let search = parse_search(WINDOW).unwrap();
        let range = TimeRange::new(UnixNanos(START_NANOS), UnixNanos(START_NANOS + 999_999_999));
        assert_eq!((search.range, search.filter), (range, SpanFilter::All));
        assert_eq!((search.limit, search.raw), (100, false));
        let search = parse_search(&format!("{WINDOW}&query.searchDepth=0")).unwrap();
        assert_eq!(search.limit, 100);
    }

    #[test]
    fn snake_case_names_are_equivalent() {
        let new = concat!(
            "query.startTimeMin=2026-01-01T02:00:00.5%2B02:00&query.startTimeMax=2026-01-02T00:00:00Z",
            "&query.serviceName=shop&query.operationName=GET&query.durationMin=1ms&query.durationMax=1.5s",
            "&query.searchDepth=7&query.rawTraces=true&query.attributes=%7B%22a%22:%22b%22%7D"
        );
        let old = concat!(
            "query.start_time_min=2026-01-01T02:00:00.5+02:00&query.start_time_max=2026-01-02T00:00:00Z",
            "&query.service_name=shop&query.operation_name=GET&query.duration_min=1ms&query.duration_max=1.5s",
            "&query.num_traces=7&query.raw_traces=1&query.attributes=%7B%22a%22:%22b%22%7D"
        );
        let new = parse_search(new).unwrap();
        let old = parse_search(old).unwrap();
        assert_eq!(new.range.start, UnixNanos(START_NANOS + 500_000_000));
        assert_eq!((new.limit, new.raw), (7, true));
        assert!(
            matches!(&new.filter, SpanFilter::And(all) if all.len() == 4),
            "{:?}",
            new.filter
        );
        assert_eq!(format!("{new:?}"), format!("{old:?}"));
    }

    #[test]
    fn invalid_parameters_are_rejected_under_the_name_used() {
        for (query, message) in [
            (
                "query.startTimeMin=soon",
                "malformed parameter query.startTimeMin: expected a time",
            ),
            (
                "query.start_time_min=x",
                "malformed parameter query.start_time_min: expected a time",
            ),
            ("", "malformed parameter query.startTimeMin: a time is required"),
            (
                "query.startTimeMin=2026-01-01T00:00:00Z",
                "malformed parameter query.startTimeMax: a time is required",
            ),
            (
                "query.startTimeMin=2026-01-01T00:00:00Z&query.startTimeMax=2026-01-01T00:00:00Z",
                "it is not after query.startTimeMin",
            ),
            (
                "query.durationMin=5",
                "malformed parameter query.durationMin: expected a duration",
            ),
            (
                "query.durationMin=2s&query.durationMax=1s",
                "malformed parameter query.durationMax",
            ),
            (
                "query.attributes=%7B%22a%22:1%7D",
                "malformed parameter query.attributes",
            ),
            ("query.pagination.pageSize=501", "501 exceeds --search.maxTraces"),
            (
                "query.pagination.page_size=5&query.searchDepth=5",
                "use the page size instead",
            ),
            ("query.pagination.pageToken=1_2", "expected the nextPageToken"),
            ("query.filter=%7B%22up%22:1%7D", "malformed parameter query.filter"),
        ] {
            let error = parse_search(query).unwrap_err();
            assert!(error.contains(message), "{query}: {error}");
        }
        for (query, message) in [
            (
                "query.searchDepth=-1",
                "malformed parameter query.searchDepth: expected an integer",
            ),
            (
                "query.num_traces=501",
                "query.num_traces: 501 exceeds --search.maxTraces=500",
            ),
            ("query.rawTraces=maybe", "query.rawTraces: expected true or false"),
            ("query.attributes=%7B%22a%22:%22~(%22%7D", "invalid regular expression"),
            ("query.filter=%7B%7D", "filter: operator \"\" is not supported"),
            ("query.filter=%7B%7D&query.serviceName=a", "use one or the other"),
        ] {
            let error = parse_search(&format!("{WINDOW}&{query}")).unwrap_err();
            assert!(error.contains(message), "{query}: {error}");
        }
    }

    #[test]
    fn filter_may_be_wrapped_in_a_call_object() {
        let bare = r#"{"op":"exists","args":[{"attr":{"key":"a"}}]}"#;
        let wrapped = format!(r#"{{"call":{bare}}}"#);
        assert_eq!(parse_expression(&wrapped).unwrap(), parse_expression(bare).unwrap());
    }
}
