//! Tests for parsing usage requests. The responses are covered by integration tests, which have real disks.

use super::request::{UsageDimension, UsageRequest};
use common_model::time::UnixNanos;
use common_plan::query::Column;
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::ParamError;

const DAY: u64 = 86_400;
/// 02:30 UTC on an arbitrary day.
const NOW: u64 = 20_000 * DAY + 9_000;

fn parse(query: &str) -> Result<UsageRequest, ParamError> {
    UsageRequest::parse(&UrlParams::parse(Some(query)), UnixNanos::from_secs(NOW))
}

#[test]
fn times_are_widened_to_hours_and_for_tenants_to_days() {
    let range_and_steps = |query: &str| {
        let request = parse(query).unwrap();
        let seconds = |time: Option<UnixNanos>| time.map(|time| time.0 / 1_000_000_000);
        (seconds(request.start), seconds(request.end), request.times.len())
    };
    let midnight = NOW - 9_000;
    let range = format!("start={}&end={NOW}", NOW - 3_600);
    assert_eq!(range_and_steps(""), (None, None, 0));
    assert_eq!(range_and_steps(&range), (Some(midnight), Some(midnight + DAY), 0));
    let hours = (Some(midnight + 3_600), Some(midnight + 10_800), 2);
    assert_eq!(range_and_steps(&format!("by=key&step=1h&{range}")), hours);
    assert_eq!(
        range_and_steps("by=key&step=1d"),
        (Some(midnight - 29 * DAY), Some(midnight + DAY), 30)
    );
    assert_eq!(range_and_steps("start=1970-01-03"), (Some(2 * DAY), None, 0));
    assert_eq!(range_and_steps("by=key&step=1h&start=now-1h&end=now"), hours);
}

#[test]
fn names_resolve_to_columns() {
    let either = |key| vec![Column::resource(key), Column::span(key)];
    for (name, columns) in [
        ("service", vec![Column::service()]),
        ("k8s.namespace.name", either("k8s.namespace.name")),
        (".tenant", either("tenant")),
        ("span.customer.id", vec![Column::span("customer.id")]),
    ] {
        assert_eq!(parse(&format!("by={name}")).unwrap().by, UsageDimension::Value(columns));
    }
}

#[test]
fn invalid_parameters_are_reported() {
    for (query, expected) in [
        ("service=shop", "unknown parameter \"service\""),
        ("by=service&by=key", "by is given more than once"),
        ("by=span.", "is not an attribute name"),
        ("where=service=shop", "use a different by"),
        ("by=key&where=shop", "expected NAME=VALUE"),
        ("by=key&step=5m", "whole hours"),
        ("step=1h", "whole days"),
        ("step=0", "whole days"),
        ("by=key&step=1h&start=0", "steps are too many"),
        ("start=1700000020&end=1700000010", "before end"),
        ("step=1d&start=2200-01-01", "before end"),
        ("start=20261220", "not a plausible time"),
        ("limit=0", "from 1 to"),
    ] {
        let error = parse(query).unwrap_err().to_string();
        assert!(error.contains(expected), "{query}: {error}");
    }
}
