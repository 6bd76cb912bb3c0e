//! The parameters of version 3. Each has the name that JSON gives to a field of protobuf, and an older one with underscores.

use super::super::envelope::ApiError;
use super::super::grpc::message::expression::Call as FilterExpression;
use super::super::params::{go_bool, text_map};
use super::super::search::{Conditions, DEFAULT_LIMIT};
use super::page::Page;
use crate::go::duration;
use crate::http::Params;
use common::ids::TenantId;
use common::query::scalar::parse_rfc3339_of_url;
use common::query::{Filter, Plan, Shape};
use common::time::{TimeRange, UnixNanos};
use serde::Deserialize;
use std::fmt::Display;

/// The names of a parameter: the first that is given counts.
type Names = &'static [&'static str];

const FIRST_START: Names = &["query.startTimeMin", "query.start_time_min"];
const LAST_START: Names = &["query.startTimeMax", "query.start_time_max"];
const START: Names = &["startTime", "start_time"];
const END: Names = &["endTime", "end_time"];
const MIN_DURATION: Names = &["query.durationMin", "query.duration_min"];
const MAX_DURATION: Names = &["query.durationMax", "query.duration_max"];
const LIMIT: Names = &["query.searchDepth", "query.search_depth", "query.num_traces"];
const PAGE_SIZE: Names = &["query.pagination.pageSize", "query.pagination.page_size"];
const PAGE_TOKEN: Names = &["query.pagination.pageToken", "query.pagination.page_token"];

/// Which traces are wanted.
#[derive(Debug)]
pub(super) struct Search {
    range: TimeRange,
    filter: Filter,
    /// Of a page, if one is asked for
    pub(super) limit: usize,
    pub(super) page: Option<Page>,
    /// As stored, without adjustments
    pub(super) raw: bool,
}

impl Search {
    pub(super) fn plan(self, tenant: TenantId, shape: Shape) -> Plan {
        Plan {
            tenant,
            range: self.range,
            filter: self.filter,
            shape,
        }
    }
}

/// The parameters of searches, `query.*`.
pub(super) fn search(params: &Params, max_traces: usize) -> Result<Search, ApiError> {
    let conditions = Conditions {
        service: text(params, &["query.serviceName", "query.service_name"]),
        operation: text(params, &["query.operationName", "query.operation_name"]),
        min_duration: read(params, MIN_DURATION, duration::parse)?.unwrap_or_default(),
        max_duration: read(params, MAX_DURATION, duration::parse)?.unwrap_or_default(),
        tags: read(params, &["query.attributes"], text_map)?.unwrap_or_default(),
    };
    if conditions.has_swapped_durations() {
        return Err(malformed("query.durationMax", "it is less than query.durationMin"));
    }
    let filter = read(params, &["query.filter"], expression)?;
    let size = read(params, PAGE_SIZE, |text| limit(text, max_traces))?;
    let after = read(params, PAGE_TOKEN, str::parse)?;
    let depth = read(params, LIMIT, |text| limit(text, max_traces))?;
    if size.and(depth).is_some() {
        return Err(malformed(
            "query.searchDepth",
            "it cannot be combined with pagination: use the page size instead",
        ));
    }
    Ok(Search {
        range: range(params, FIRST_START, LAST_START)?,
        filter: conditions.filter_or(filter.as_ref())?,
        limit: size.or(depth).unwrap_or(DEFAULT_LIMIT.min(max_traces)),
        page: (size.is_some() || after.is_some()).then_some(Page { after }),
        raw: read(params, &["query.rawTraces", "query.raw_traces"], boolean)?.unwrap_or_default(),
    })
}

/// The parameters of a trace that is asked for by its id: whether it is wanted as stored. When it was is a hint that nothing
/// needs here.
pub(super) fn of_one_trace(params: &Params) -> Result<bool, ApiError> {
    read(params, START, time)?;
    read(params, END, time)?;
    Ok(read(params, &["rawTraces", "raw_traces"], boolean)?.unwrap_or_default())
}

/// `startTime` and `endTime` where both are needed.
pub(super) fn time_range(params: &Params) -> Result<TimeRange, ApiError> {
    range(params, START, END)
}

/// The kind of operations that are wanted.
pub(super) fn span_kind(params: &Params) -> Option<&str> {
    text(params, &["spanKind", "span_kind"])
}

pub(super) fn malformed(name: &str, why: impl Display) -> ApiError {
    ApiError::bad_request(format!("malformed parameter {name}: {why}"))
}

fn text(params: &Params, names: Names) -> Option<&str> {
    names.iter().find_map(|name| params.get(name))
}

/// `None` where the parameter is missing or empty. Blanks around it do not matter.
fn read<T, E: Display>(
    params: &Params,
    names: Names,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, ApiError> {
    let given = names.iter().find_map(|name| Some((name, params.get(name)?)));
    given
        .map(|(name, text)| parse(text.trim()).map_err(|why| malformed(name, why)))
        .transpose()
}

/// From the first time on, and before the second.
fn range(params: &Params, first: Names, second: Names) -> Result<TimeRange, ApiError> {
    let [first_name, second_name] = [first, second].map(|names| names.first().copied().unwrap_or_default());
    let bound = |names, name| read(params, names, time)?.ok_or_else(|| malformed(name, "a time is required"));
    let start = bound(first, first_name)?;
    let end = bound(second, second_name)?;
    if start >= end {
        return Err(malformed(second_name, format_args!("it is not after {first_name}")));
    }
    Ok(TimeRange::new(start, UnixNanos(end.0.saturating_sub(1))))
}

/// A time in RFC 3339. Grafana does not encode the `+` of an offset, which then comes as a blank.
fn time(text: &str) -> Result<UnixNanos, String> {
    match parse_rfc3339_of_url(text) {
        Some(nanos) => Ok(UnixNanos(u64::try_from(nanos).unwrap_or(0))),
        None => Err(format!(
            "expected a time such as 2026-01-31T12:00:00Z, got {:?}",
            cut(text)
        )),
    }
}

/// 0 stands for the default.
fn limit(text: &str, max_traces: usize) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(0) => Ok(DEFAULT_LIMIT.min(max_traces)),
        Ok(limit) if limit > max_traces => Err(format!("{limit} exceeds --search.maxTraces={max_traces}")),
        Ok(limit) => Ok(limit),
        Err(_) => Err(format!("expected an integer, got {:?}", cut(text))),
    }
}

/// A condition as it stands, or as one stands within another: `{"call": …}`.
fn expression(json: &str) -> serde_json::Result<FilterExpression> {
    #[derive(Deserialize)]
    struct Inner {
        call: FilterExpression,
    }
    match serde_json::from_str(json) {
        Ok(Inner { call }) => Ok(call),
        Err(_) => serde_json::from_str(json),
    }
}

fn boolean(text: &str) -> Result<bool, String> {
    go_bool(text).ok_or_else(|| format!("expected true or false, got {:?}", cut(text)))
}

/// As much of a text as an error shows.
fn cut(text: &str) -> String {
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: &str = "query.startTimeMin=2026-01-01T00:00:00Z&query.startTimeMax=2026-01-01T00:00:01Z";
    const START_NANOS: u64 = 1_767_225_600_000_000_000;

    fn read_search(query: &str) -> Result<Search, String> {
        search(&Params::parse(Some(query)), 500).map_err(|e| {
            assert_eq!(e.status.as_u16(), 400);
            e.message
        })
    }

    #[test]
    fn the_time_has_an_open_end_and_the_rest_defaults() {
        let search = read_search(WINDOW).unwrap();
        let range = TimeRange::new(UnixNanos(START_NANOS), UnixNanos(START_NANOS + 999_999_999));
        assert_eq!((search.range, search.filter), (range, Filter::All));
        assert_eq!((search.limit, search.raw), (100, false));
        let search = read_search(&format!("{WINDOW}&query.searchDepth=0")).unwrap();
        assert_eq!(search.limit, 100);
    }

    #[test]
    fn older_names_mean_the_same() {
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
        let (new, old) = (read_search(new).unwrap(), read_search(old).unwrap());
        assert_eq!(new.range.start, UnixNanos(START_NANOS + 500_000_000));
        assert_eq!((new.limit, new.raw), (7, true));
        assert!(
            matches!(&new.filter, Filter::And(all) if all.len() == 4),
            "{:?}",
            new.filter
        );
        assert_eq!(format!("{new:?}"), format!("{old:?}"));
    }

    #[test]
    fn bad_parameters_are_refused_by_the_name_they_have() {
        for (query, message) in [
            (
                "query.startTimeMin=now",
                "malformed parameter query.startTimeMin: expected a time",
            ),
            (
                "query.start_time_min=1",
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
            let error = read_search(query).unwrap_err();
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
            let error = read_search(&format!("{WINDOW}&{query}")).unwrap_err();
            assert!(error.contains(message), "{query}: {error}");
        }
    }

    #[test]
    fn a_filter_may_stand_as_within_another() {
        let alone = r#"{"op":"exists","args":[{"attr":{"key":"a"}}]}"#;
        let wrapped = format!(r#"{{"call":{alone}}}"#);
        assert_eq!(expression(&wrapped).unwrap(), expression(alone).unwrap());
    }
}
