//! The check after an import from a backend: vt must have at least as many spans as the backend, per tenant and day.
//! It may have more, from senders that already use it.

use super::session::print;
use super::uploader::SpanUploader;
use super::{Destination, ImportCommandError, format_time};
use crate::requests::{self, query_string};
use crate::routing::{self, NodeApi};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

/// The node's own limit for queries normally ends the request first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

/// Numbers of spans, by the day of their start.
pub(super) type DailyCounts = BTreeMap<Date, u64>;

/// The spans that a backend has for one tenant of vt.
pub(super) struct ExpectedSpans {
    pub(super) tenant: TenantId,
    /// The start times that were counted, in Unix nanoseconds.
    pub(super) window: Range<u64>,
    pub(super) days: DailyCounts,
}

/// A row of the command's output.
#[derive(Serialize)]
pub(super) struct ComparedDay {
    tenant: String,
    day: String,
    in_source: u64,
    in_vt: u64,
    missing: u64,
}

#[derive(Deserialize)]
struct CountRow {
    /// A number in a string, as in all LogsQL rows.
    spans: String,
}

/// Returns the days that could be compared, and reports the tenants that could not.
pub(super) async fn compare(
    uploader: &mut SpanUploader<'_>,
    destination: &Destination<'_>,
    tenants: &[ExpectedSpans],
) -> Vec<ComparedDay> {
    let mut compared = Vec::new();
    for expected in tenants {
        if let Err(error) = compare_tenant(uploader, destination, expected, &mut compared).await {
            report_not_compared(&format_args!("tenant {}", expected.tenant), &error);
        }
    }
    compared
}

async fn compare_tenant(
    uploader: &mut SpanUploader<'_>,
    destination: &Destination<'_>,
    expected: &ExpectedSpans,
    compared: &mut Vec<ComparedDay>,
) -> Result<(), ImportCommandError> {
    let tenant = expected.tenant;
    // This also reloads the retention, which moves on during a long import.
    uploader.select_tenant(Some(tenant)).await?;
    let route = routing::locate(destination.client, destination.addrs, NodeApi::Select).await?;
    for (&day, &in_source) in &expected.days {
        let window = part_of_day(day, &expected.window);
        if UnixNanos(window.start) < uploader.retention_start() {
            report_not_compared(&format_args!("tenant {tenant} on {day}"), &"the retention has passed");
            continue;
        }
        let [start, end] = [window.start, window.end].map(|time| format_time(UnixNanos(time)));
        let logsql = format!("_time:[{start}, {end}) | stats count() spans");
        let query = query_string([("query", Some(logsql.as_str())), ("allow_partial_response", Some("0"))]);
        let path = format!("/select/logsql/query?{query}");
        let body = requests::get_with_timeout(destination.client, &route.addrs, &path, REQUEST_TIMEOUT).await?;
        let in_vt: u64 = serde_json::from_str(&serde_json::from_str::<CountRow>(&body)?.spans)?;
        compared.push(ComparedDay {
            tenant: tenant.to_string(),
            day: day.to_string(),
            in_source,
            in_vt,
            missing: in_source.saturating_sub(in_vt),
        });
    }
    Ok(())
}

/// Returns the part of a window that is within the day.
pub(super) fn part_of_day(day: Date, window: &Range<u64>) -> Range<u64> {
    let start = day.start().0;
    start.max(window.start)..start.saturating_add(NANOS_PER_DAY).min(window.end)
}

pub(super) fn report_not_compared(subject: &dyn Display, reason: &dyn Display) {
    print(&format!(
        "warning: the counts of {subject} cannot be compared: {reason}"
    ));
}

pub(super) fn describe_shortfall(compared: &[ComparedDay]) -> Option<String> {
    let first = compared.iter().find(|day| day.missing > 0)?;
    Some(format!(
        "vt has fewer spans than the source, first in tenant {} on {}. If spans reached the source during the import, \
         import the days with missing spans again, with an --end that is a few minutes ago",
        first.tenant, first.day
    ))
}
