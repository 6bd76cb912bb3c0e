//! Translates Zipkin search parameters to a query plan.

use super::error::ZipkinApiError;
use crate::lookback::parse_lookback;
use crate::tag_match::tag_alternatives;
use common_model::ids::{TenantId, TraceId};
use common_model::pasted::PastedId as _;
use common_model::span::StatusCode;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::graph::PEER_SERVICE_KEYS;
use common_plan::query::scalar::{TimeArgument, TimeRole};
use common_plan::query::{
    Column, EventField, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TextMatch, TraceOrder,
};
use vtselect_runner::http::UrlParams;

/// Maximum number of traces that a search returns if `limit` is not given.
pub(super) const DEFAULT_LIMIT: usize = 10;
/// How far back a search looks if `lookback` is not given: one day.
const DEFAULT_LOOKBACK_MILLIS: u64 = 86_400_000;
/// Offset of the last nanosecond in a millisecond. `endTs` includes its entire millisecond.
const LAST_NANO_OF_MILLISECOND: u64 = 999_999;

/// Builds the plan for `GET /api/v2/traces`. `now` is the default for `endTs`.
pub(super) fn plan(
    params: &UrlParams,
    tenant: TenantId,
    now: UnixNanos,
    max_traces: usize,
) -> Result<QueryPlan, ZipkinApiError> {
    let mut filter = duration_filter(params)?;
    if let Some(service) = params.get("serviceName") {
        filter = filter.and(SpanFilter::text_equals(Column::service(), service));
    }
    if let Some(peer) = params.get("remoteServiceName") {
        filter = filter.and(SpanFilter::any(
            PEER_SERVICE_KEYS
                .map(|key| SpanFilter::text_equals(Column::span(key), peer))
                .into(),
        ));
    }
    // Older clients send "all" to match any name.
    if let Some(name) = params.get("spanName").filter(|name| *name != "all") {
        filter = filter.and(SpanFilter::text_equals(Column::Field(SpanField::Name), name));
    }
    for condition in params.get("annotationQuery").unwrap_or_default().split(" and ") {
        filter = filter.and(annotation_filter(condition.trim()));
    }
    let limit = match parse_u64(params, "limit")? {
        None => DEFAULT_LIMIT.min(max_traces),
        Some(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    if limit == 0 || limit > max_traces {
        let reason = format!("expected 1 to {max_traces} (--search.maxTraces), got {limit}");
        return Err(ZipkinApiError::malformed("limit", reason));
    }
    Ok(QueryPlan {
        tenant,
        range: time_range(params, now)?,
        filter,
        shape: QueryShape::Search {
            limit,
            order: TraceOrder::Newest,
        },
    })
}

/// Parses `endTs` and `lookback`.
pub(super) fn time_range(params: &UrlParams, now: UnixNanos) -> Result<TimeRange, ZipkinApiError> {
    let lookback = parse_lookback(params).map_err(|error| ZipkinApiError::malformed("lookback", error))?;
    // Only a long lookback reaches the present from the far future.
    let role = lookback.map_or(TimeRole::Exact, |_| TimeRole::End);
    let end = match params.get("endTs") {
        Some(text) => {
            let time = TimeArgument::parse(text, role).map_err(|error| ZipkinApiError::malformed("endTs", error))?;
            UnixNanos(time.resolve(now).0.saturating_add(LAST_NANO_OF_MILLISECOND))
        }
        None => now,
    };
    let lookback = UnixNanos::from_millis(lookback.unwrap_or(DEFAULT_LOOKBACK_MILLIS));
    Ok(TimeRange::new(UnixNanos(end.0.saturating_sub(lookback.0)), end))
}

pub(super) fn parse_trace_id(name: &str, text: &str) -> Result<TraceId, ZipkinApiError> {
    TraceId::from_pasted(text).map_err(|reason| ZipkinApiError::malformed(name, reason))
}

/// Builds the filter for `minDuration` and `maxDuration`, which are in microseconds.
fn duration_filter(params: &UrlParams) -> Result<SpanFilter, ZipkinApiError> {
    let [min, max] = [parse_u64(params, "minDuration")?, parse_u64(params, "maxDuration")?];
    if min.or(max).is_none() {
        return Ok(SpanFilter::All);
    }
    let nanos = |micros: u64| i128::from(micros) * 1000;
    let bounds = Predicate::Int {
        min: nanos(min.unwrap_or_default()),
        // Responses have microsecond precision, so include the entire last microsecond.
        max: max.map_or(i128::from(u64::MAX), |max| nanos(max) + 999),
    };
    Ok(SpanFilter::Test(Column::Field(SpanField::Duration), bounds))
}

/// Builds the filter for one `annotationQuery` term. `key=value` matches a tag. A bare word matches a tag with that key
/// or an event with that name.
fn annotation_filter(condition: &str) -> SpanFilter {
    if condition.is_empty() {
        return SpanFilter::All;
    }
    let (key, value) = match condition.split_once('=') {
        Some((key, value)) => (key.trim(), Some(value.trim())),
        None => (condition, None),
    };
    let columns = [Column::span(key), Column::resource(key)];
    let mut alternatives: Vec<SpanFilter> = match value {
        Some(value) => columns
            .map(|column| tag_alternatives(&column, &TextMatch::Equals(value.into())))
            .concat(),
        None => columns.map(|column| SpanFilter::Test(column, Predicate::Exists)).into(),
    };
    if value.is_none() {
        let field = EventField::Name;
        let index = None;
        alternatives.push(SpanFilter::text_equals(Column::Event { field, index }, key));
    }
    alternatives.extend(field_tag_filter(key, value));
    SpanFilter::any(alternatives)
}

/// Builds the filter for a tag under which [responses](super::span) show a field of a span. Without a value, it matches
/// the spans that show the tag.
fn field_tag_filter(key: &str, value: Option<&str>) -> Option<SpanFilter> {
    let has_status = |code: StatusCode| SpanFilter::between(SpanField::StatusCode, code.0, code.0);
    let has_text = |field| {
        let equals = |text: &str| SpanFilter::text_equals(Column::Field(field), text);
        value.map_or_else(|| !equals(""), equals)
    };
    Some(match (key, value) {
        ("error", None | Some("true")) | ("otel.status_code", Some("ERROR")) => has_status(StatusCode::ERROR),
        ("error", Some(_)) => has_status(StatusCode::ERROR).and(has_text(SpanField::StatusMessage)),
        ("otel.status_code", Some("OK")) => has_status(StatusCode::OK),
        ("otel.status_code", None) => SpanFilter::any([StatusCode::OK, StatusCode::ERROR].map(has_status).into()),
        ("otel.status_description", _) => has_text(SpanField::StatusMessage),
        ("otel.scope.name", _) => has_text(SpanField::ScopeName),
        ("otel.scope.version", _) => has_text(SpanField::ScopeVersion),
        _ => return None,
    })
}

fn parse_u64(params: &UrlParams, name: &str) -> Result<Option<u64>, ZipkinApiError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    match text.trim().parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => {
            let excerpt: String = text.chars().take(80).collect();
            let reason = format!("expected a non-negative integer, got {excerpt:?}");
            Err(ZipkinApiError::malformed(name, reason))
        }
    }
}
