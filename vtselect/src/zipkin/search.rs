//! The parameters of searches, lowered to what to ask the store.

use super::error::ApiError;
use crate::http::Params;
use common::ids::{TenantId, TraceId};
use common::query::graph::PEERS;
use common::query::{Column, EventField, Filter, Order, Plan, Predicate, Shape, SpanField};
use common::span::StatusCode;
use common::time::{TimeRange, UnixNanos};

/// Traces that a search returns where `limit` is not given.
pub(super) const DEFAULT_LIMIT: usize = 10;
/// How far back a search looks where `lookback` is not given: a day in milliseconds.
const DEFAULT_LOOKBACK: u64 = 86_400_000;
/// The last nanosecond of a millisecond: `endTs` includes the whole of it.
const LAST_NANO: u64 = 999_999;

/// The traces of `GET /api/v2/traces`; `now` stands in for a missing `endTs`.
pub(super) fn plan(params: &Params, tenant: TenantId, now: UnixNanos, max_traces: usize) -> Result<Plan, ApiError> {
    let mut filter = duration(params)?;
    if let Some(service) = params.get("serviceName") {
        filter = filter.and(Filter::text_equals(Column::service(), service));
    }
    if let Some(peer) = params.get("remoteServiceName") {
        filter = filter.and(Filter::any(
            PEERS.map(|key| Filter::text_equals(Column::span(key), peer)).into(),
        ));
    }
    // "all" stands for every name in older clients.
    if let Some(name) = params.get("spanName").filter(|name| *name != "all") {
        filter = filter.and(Filter::text_equals(Column::Field(SpanField::Name), name));
    }
    for condition in params.get("annotationQuery").unwrap_or_default().split(" and ") {
        filter = filter.and(annotation(condition.trim()));
    }
    let limit = match whole(params, "limit")? {
        None => DEFAULT_LIMIT.min(max_traces),
        Some(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    if limit == 0 || limit > max_traces {
        let why = format!("expected 1 to {max_traces} (--search.maxTraces), got {limit}");
        return Err(ApiError::malformed("limit", why));
    }
    Ok(Plan {
        tenant,
        range: range(params, now)?,
        filter,
        shape: Shape::Search {
            limit,
            order: Order::Newest,
        },
    })
}

/// `endTs` and `lookback`, in milliseconds.
pub(super) fn range(params: &Params, now: UnixNanos) -> Result<TimeRange, ApiError> {
    let end = match whole(params, "endTs")? {
        Some(millis) => UnixNanos(UnixNanos::from_millis(millis).0.saturating_add(LAST_NANO)),
        None => now,
    };
    let lookback = UnixNanos::from_millis(whole(params, "lookback")?.unwrap_or(DEFAULT_LOOKBACK));
    Ok(TimeRange::new(UnixNanos(end.0.saturating_sub(lookback.0)), end))
}

pub(super) fn trace_id(name: &str, text: &str) -> Result<TraceId, ApiError> {
    text.trim().parse().map_err(|why| ApiError::malformed(name, why))
}

/// `minDuration` and `maxDuration`, in microseconds.
fn duration(params: &Params) -> Result<Filter, ApiError> {
    let [min, max] = [whole(params, "minDuration")?, whole(params, "maxDuration")?];
    if min.or(max).is_none() {
        return Ok(Filter::All);
    }
    let nanos = |micros: u64| i128::from(micros) * 1000;
    let bounds = Predicate::Int {
        min: nanos(min.unwrap_or_default()),
        // Answers show whole microseconds.
        max: max.map_or(i128::from(u64::MAX), |max| nanos(max) + 999),
    };
    Ok(Filter::Test(Column::Field(SpanField::Duration), bounds))
}

/// `key=value` finds a tag, a single word a tag of that name or an annotation that begins with it.
fn annotation(condition: &str) -> Filter {
    if condition.is_empty() {
        return Filter::All;
    }
    let (key, value) = match condition.split_once('=') {
        Some((key, value)) => (key.trim(), Some(value.trim())),
        None => (condition, None),
    };
    let columns = [Column::span(key), Column::resource(key)];
    let mut found: Vec<Filter> = match value {
        Some(value) => columns.map(|column| Filter::text_equals(column, value)).into(),
        None => columns.map(|column| Filter::Test(column, Predicate::Exists)).into(),
    };
    if value.is_none() {
        let (field, index) = (EventField::Name, None);
        found.push(Filter::text_equals(Column::Event { field, index }, key));
    }
    if key == "error" && matches!(value, None | Some("true")) {
        let (min, max) = (StatusCode::ERROR.0.into(), StatusCode::ERROR.0.into());
        let failed = Predicate::Int { min, max };
        found.push(Filter::Test(Column::Field(SpanField::StatusCode), failed));
    }
    Filter::any(found)
}

fn whole(params: &Params, name: &str) -> Result<Option<u64>, ApiError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    match text.trim().parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => {
            let begins: String = text.chars().take(80).collect();
            let why = format!("expected a non-negative integer, got {begins:?}");
            Err(ApiError::malformed(name, why))
        }
    }
}
