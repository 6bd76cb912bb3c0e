//! What calls may ask. Their answers are tested with whole programs, which have disks.

use super::request::{Dimension, UsageRequest};
use crate::http::Params;
use common::query::Column;
use common::time::UnixNanos;

const DAY: u64 = 86_400;
/// Half past two on a day.
const NOW: u64 = 20_000 * DAY + 9_000;

fn read(query: &str) -> Result<UsageRequest, String> {
    UsageRequest::of(&Params::parse(Some(query)), UnixNanos::from_secs(NOW))
}

#[test]
fn times_are_widened_to_hours_and_for_tenants_to_days() {
    let of = |query: &str| {
        let request = read(query).unwrap();
        let seconds = |time: Option<UnixNanos>| time.map(|time| time.0 / 1_000_000_000);
        (seconds(request.start), seconds(request.end), request.times.len())
    };
    let (midnight, range) = (NOW - 9_000, format!("start={}&end={NOW}", NOW - 3_600));
    assert_eq!(of(""), (None, None, 0));
    assert_eq!(of(&range), (Some(midnight), Some(midnight + DAY), 0));
    let hours = (Some(midnight + 3_600), Some(midnight + 10_800), 2);
    assert_eq!(of(&format!("by=key&step=1h&{range}")), hours);
    assert_eq!(
        of("by=key&step=1d"),
        (Some(midnight - 29 * DAY), Some(midnight + DAY), 30)
    );
    assert_eq!(of("start=1970-01-03"), (Some(2 * DAY), None, 0));
}

#[test]
fn names_stand_for_columns() {
    let either = |key| vec![Column::resource(key), Column::span(key)];
    for (name, columns) in [
        ("service", vec![Column::service()]),
        ("k8s.namespace.name", either("k8s.namespace.name")),
        (".tenant", either("tenant")),
        ("span.customer.id", vec![Column::span("customer.id")]),
    ] {
        assert_eq!(read(&format!("by={name}")).unwrap().by, Dimension::Value(columns));
    }
}

#[test]
fn mistakes_are_named() {
    for (query, said) in [
        ("service=shop", "unknown parameter \"service\""),
        ("by=service&by=key", "by is given more than once"),
        ("by=span.", "is not an attribute name"),
        ("where=service=shop", "use a different by"),
        ("by=key&where=shop", "expected NAME=VALUE"),
        ("by=key&step=5m", "whole hours"),
        ("step=1h", "whole days"),
        ("step=0", "whole days"),
        ("by=key&step=1h&start=0", "steps are too many"),
        ("start=20&end=10", "before end"),
        ("step=1d&start=2200-01-01", "before end"),
        ("start=1700000000000", "Unix timestamp in seconds"),
        ("limit=0", "from 1 to"),
    ] {
        let error = read(query).unwrap_err();
        assert!(error.contains(said), "{query}: {error}");
    }
}
