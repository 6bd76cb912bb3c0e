//! Translates the parameters of `GET /api/traces` to a query plan.

use super::envelope::JaegerApiError;
use super::expression;
use super::grpc::message::expression::Call as FilterExpression;
use super::params;
use super::service;
use super::tags::tag_filter;
use common_model::ids::{TenantId, TraceId};
use common_model::pasted::PastedId as _;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::{TimeRole, check_end_date, parse_duration};
use common_plan::query::{Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TraceOrder};
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;
use vtselect_runner::http::UrlParams;

/// Maximum number of traces that a search returns if `limit` is not given.
pub(crate) const DEFAULT_LIMIT: usize = 100;
/// How far back a search looks if neither `start` nor `lookback` is given.
const DEFAULT_LOOKBACK: Duration = Duration::from_secs(2 * 24 * 3600);
/// Offset of the last nanosecond in a microsecond. `end` includes its entire microsecond, because responses have
/// microsecond precision.
const LAST_NANO_OF_MICROSECOND: u64 = 999;

/// A parsed `GET /api/traces` request.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct JaegerSearchRequest {
    pub target: JaegerSearchTarget,
    /// True to return traces as stored, without adjustments.
    pub raw: bool,
}

/// The traces that a request selects.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum JaegerSearchTarget {
    /// The traces with these distinct ids. All other conditions are ignored.
    Ids(Vec<TraceId>),
    /// The traces that this search plan finds.
    Matching(Box<QueryPlan>),
}

/// Search conditions, all of which must match the same span.
#[derive(Debug)]
pub(crate) struct JaegerSearchConditions<'q> {
    pub service: Option<&'q str>,
    pub operation: Option<&'q str>,
    /// In nanoseconds; 0 if unset.
    pub min_duration: i64,
    /// In nanoseconds; 0 if unset.
    pub max_duration: i64,
    pub tags: BTreeMap<String, String>,
}

impl JaegerSearchConditions<'_> {
    /// True if the maximum duration is less than the minimum, so that nothing can match.
    pub(crate) fn has_swapped_durations(&self) -> bool {
        self.min_duration != 0 && self.max_duration != 0 && self.max_duration < self.min_duration
    }

    /// Builds the filter from the expression if there is one, otherwise from these conditions. As in Jaeger, the two
    /// cannot be combined.
    pub(crate) fn to_filter_with_expression(
        &self,
        filter: Option<&FilterExpression>,
    ) -> Result<SpanFilter, JaegerApiError> {
        let has_no_conditions =
            self.service.or(self.operation).is_none() && self.min_duration == 0 && self.max_duration == 0;
        match filter {
            None => self.to_filter(),
            Some(filter) if has_no_conditions && self.tags.is_empty() => expression::to_filter(filter),
            Some(_) => Err(JaegerApiError::bad_request(
                "a filter cannot be combined with service, operation, durations or attributes: use one or the other",
            )),
        }
    }

    /// Builds the filter. Fails if a tag value is marked as a regular expression but is not a valid one.
    pub(crate) fn to_filter(&self) -> Result<SpanFilter, JaegerApiError> {
        let mut filter = SpanFilter::All;
        if let Some(service) = self.service {
            filter = filter.and(service::name_filter(service));
        }
        if let Some(operation) = self.operation {
            filter = filter.and(SpanFilter::text_equals(Column::Field(SpanField::Name), operation));
        }
        if self.min_duration != 0 || self.max_duration != 0 {
            let duration = Predicate::Int {
                min: i128::from(self.min_duration),
                max: match self.max_duration {
                    0 => i128::from(u64::MAX),
                    max => i128::from(max),
                },
            };
            filter = filter.and(SpanFilter::Test(Column::Field(SpanField::Duration), duration));
        }
        for (key, value) in &self.tags {
            filter = filter.and(tag_filter(key, value)?);
        }
        Ok(filter)
    }
}

/// Parses the parameters. `now` is the default for `end`.
pub(crate) fn parse(
    query: &UrlParams,
    tenant: TenantId,
    now: UnixNanos,
    max_traces: usize,
) -> Result<JaegerSearchRequest, JaegerApiError> {
    let conditions = JaegerSearchConditions {
        service: query.get("service"),
        operation: query.get("operation"),
        min_duration: params::go_duration(query, "minDuration")?,
        max_duration: params::go_duration(query, "maxDuration")?,
        tags: tags(query)?,
    };
    if conditions.has_swapped_durations() {
        return Err(JaegerApiError::bad_request(
            "'maxDuration' should be greater than 'minDuration'",
        ));
    }
    let filter = conditions.to_filter()?;
    let limit = limit(query, max_traces)?;
    let raw = params::boolean(query, "raw")?;
    let ids = trace_ids(query, max_traces)?;
    if !ids.is_empty() {
        return Ok(JaegerSearchRequest {
            target: JaegerSearchTarget::Ids(ids),
            raw,
        });
    }
    let range = time_range(query, now)?;
    if range.is_empty() {
        return Err(JaegerApiError::bad_request(
            "invalid parameter: start time must be before end time",
        ));
    }
    let plan = QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::Search {
            limit,
            order: TraceOrder::Newest,
        },
    };
    Ok(JaegerSearchRequest {
        target: JaegerSearchTarget::Matching(Box::new(plan)),
        raw,
    })
}

fn time_range(query: &UrlParams, now: UnixNanos) -> Result<TimeRange, JaegerApiError> {
    let start = params::time(query, "start", TimeRole::Start, now)?;
    let end = params::time(query, "end", TimeRole::End, now)?;
    let start = match start {
        // The Jaeger UI also sends the `lookback` from which it has computed the start.
        Some(start) => start,
        None => match lookback(query)? {
            Some(lookback) => end.unwrap_or(now).min(now).saturating_sub(lookback),
            None => now.saturating_sub(DEFAULT_LOOKBACK),
        },
    };
    check_end_date(start, query.get("end")).map_err(|error| params::parse_error("end", error))?;
    let end = end.map_or(now, |end| UnixNanos(end.0.saturating_add(LAST_NANO_OF_MICROSECOND)));
    Ok(TimeRange::new(start, end))
}

/// Parses `lookback` as the Jaeger UI writes it. It needs a unit, because times are in microseconds here, and the
/// `lookback` of other endpoints is in milliseconds.
fn lookback(query: &UrlParams) -> Result<Option<Duration>, JaegerApiError> {
    let Some(text) = query.get("lookback").filter(|text| *text != "custom") else {
        return Ok(None);
    };
    match parse_duration(text.trim()) {
        Some(nanos) if nanos > 0 => Ok(Some(Duration::from_nanos(nanos.cast_unsigned()))),
        _ => Err(params::parse_error(
            "lookback",
            format_args!("expected a duration with a unit, such as 1h, got {text:?}"),
        )),
    }
}

/// Collects the tags from `tag=key:value`, then from `tags={"key":"value"}`. For duplicate keys, the last value wins.
fn tags(query: &UrlParams) -> Result<BTreeMap<String, String>, JaegerApiError> {
    let mut tags = BTreeMap::new();
    for tag in query.all("tag") {
        let Some((key, value)) = tag.split_once(':') else {
            let message = format!("malformed 'tag' parameter, expecting key:value, received: {tag}");
            return Err(JaegerApiError::bad_request(message));
        };
        tags.insert(key.to_owned(), value.to_owned());
    }
    for text in query.all("tags").filter(|text| !text.is_empty()) {
        let map = params::string_map(text).map_err(|e| {
            JaegerApiError::bad_request(format!(
                "malformed 'tags' parameter, expecting a JSON object of strings: {e}"
            ))
        })?;
        tags.extend(map);
    }
    Ok(tags)
}

fn limit(query: &UrlParams, max_traces: usize) -> Result<usize, JaegerApiError> {
    let Some(limit) = params::integer(query, "limit")? else {
        return Ok(DEFAULT_LIMIT.min(max_traces));
    };
    match usize::try_from(limit) {
        Ok(limit) if limit > max_traces => Err(JaegerApiError::bad_request(format!(
            "invalid parameter: limit {limit} is above --search.maxTraces={max_traces}"
        ))),
        Ok(limit) if limit > 0 => Ok(limit),
        _ => Err(JaegerApiError::bad_request(
            "invalid parameter: limit must be greater than 0",
        )),
    }
}

fn trace_ids(query: &UrlParams, max_traces: usize) -> Result<Vec<TraceId>, JaegerApiError> {
    let mut ids = Vec::new();
    let mut seen = HashSet::new();
    for text in query.all("traceID") {
        let id = TraceId::from_pasted(text)
            .map_err(|e| JaegerApiError::bad_request(format!("cannot parse traceID param: {e}")))?;
        if seen.insert(id) {
            ids.push(id);
        }
        if ids.len() > max_traces {
            return Err(JaegerApiError::bad_request(format!(
                "invalid parameter: more traceIDs than --search.maxTraces={max_traces}"
            )));
        }
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::TextMatch;

    /// True if `filter` tests the string form of `column` for equality with `value`.
    fn is_equality(filter: &SpanFilter, column: &Column, value: &str) -> bool {
        matches!(filter, SpanFilter::Test(c, Predicate::Text(TextMatch::Equals(v))) if c == column && **v == *value)
    }

    const NOW: UnixNanos = UnixNanos(1_000_000_000_000_000_000);

    fn parse_request(query: &str) -> Result<JaegerSearchRequest, String> {
        parse(&UrlParams::parse(Some(query)), TenantId::default(), NOW, 500).map_err(|e| {
            assert_eq!(e.status, axum::http::StatusCode::BAD_REQUEST);
            e.message
        })
    }

    fn plan(query: &str) -> QueryPlan {
        match parse_request(query).unwrap().target {
            JaegerSearchTarget::Matching(plan) => *plan,
            JaegerSearchTarget::Ids(ids) => panic!("not a search: {ids:?}"),
        }
    }

    #[test]
    fn defaults_are_two_days_and_a_hundred_traces() {
        let plan = plan("");
        assert_eq!(plan.range, TimeRange::new(UnixNanos(NOW.0 - 172_800_000_000_000), NOW));
        assert_eq!(
            plan.shape,
            QueryShape::Search {
                limit: 100,
                order: TraceOrder::Newest
            }
        );
        assert_eq!(plan.filter, SpanFilter::All);
    }

    #[test]
    fn lookback_applies_unless_there_is_a_start() {
        for (query, seconds) in [
            ("lookback=1m", 999_999_940),
            ("lookback=1m&end=999999000", 999_998_940),
            ("lookback=1m&end=9999999999", 999_999_940),
            ("lookback=1m&start=999990000", 999_990_000),
            ("lookback=custom&start=999990000", 999_990_000),
        ] {
            assert_eq!(plan(query).range.start, UnixNanos::from_secs(seconds), "{query}");
        }
    }

    #[test]
    fn all_conditions_apply_to_the_same_span() {
        let plan = plan(concat!(
            "service=shop&operation=GET+%2F&start=1000000000000010&end=1000000000000020",
            "&limit=7&minDuration=1ms&maxDuration=1.5s",
            "&tag=a:b:c&tags=%7B%22a%22%3A%22x%22%7D&lookback=1h"
        ));
        assert_eq!(
            plan.range,
            TimeRange::new(UnixNanos(NOW.0 + 10_000), UnixNanos(NOW.0 + 20_999))
        );
        assert_eq!(
            plan.shape,
            QueryShape::Search {
                limit: 7,
                order: TraceOrder::Newest
            }
        );
        let SpanFilter::And(all) = plan.filter else {
            panic!("{:?}", plan.filter)
        };
        assert!(is_equality(&all[0], &Column::service(), "shop"));
        assert!(is_equality(&all[1], &Column::Field(SpanField::Name), "GET /"));
        let duration = Predicate::Int {
            min: 1_000_000,
            max: 1_500_000_000,
        };
        assert_eq!(all[2], SpanFilter::Test(Column::Field(SpanField::Duration), duration));
        let SpanFilter::Or(levels) = &all[3] else {
            panic!("{:?}", all[3])
        };
        assert!(is_equality(&levels[0], &Column::span("a"), "x"));
        // Each of the five levels may have the value itself, or a list with it.
        assert_eq!((all.len(), levels.len()), (4, 10));
    }

    #[test]
    fn trace_ids_take_precedence_over_conditions() {
        let request = parse_request("traceID=1&traceID=AAAAAAAAAP8=&traceID=01&service=x&raw=true").unwrap();
        let ids = vec![TraceId(1u128.to_be_bytes()), TraceId(255u128.to_be_bytes())];
        assert_eq!(
            request,
            JaegerSearchRequest {
                target: JaegerSearchTarget::Ids(ids),
                raw: true
            }
        );
    }

    #[test]
    fn invalid_parameters_are_rejected_by_name() {
        for (query, message) in [
            ("start=x", "unable to parse param 'start': expected a time"),
            ("end=3600", "not a plausible time"),
            ("start=2001-09-08&end=2001-09-08", "the next day"),
            ("lookback=banana", "unable to parse param 'lookback'"),
            (
                "minDuration=5",
                "unable to parse param 'minDuration': expected a duration",
            ),
            (
                "minDuration=2s&maxDuration=1s",
                "'maxDuration' should be greater than 'minDuration'",
            ),
            ("tag=a", "malformed 'tag' parameter, expecting key:value, received: a"),
            ("tags=%7B%22a%22%3A1%7D", "malformed 'tags' parameter"),
            ("tags=x", "malformed 'tags' parameter"),
            ("limit=0", "limit must be greater than 0"),
            ("limit=501", "limit 501 is above --search.maxTraces=500"),
            ("limit=9999999999999999999", "unable to parse param 'limit'"),
            ("traceID=x", "cannot parse traceID param"),
            ("traceID=", "cannot parse traceID param"),
            ("raw=maybe", "unable to parse param 'raw'"),
            ("start=1766245620&end=1766245610", "start time must be before end time"),
            ("tag=a:~(", "invalid regular expression"),
        ] {
            let error = parse_request(query).unwrap_err();
            assert!(error.contains(message), "{query}: {error}");
        }
    }
}
