//! Detects when new versions of services were first seen.

use super::reader::{AnalysisReader, field_function, group_by, group_timestamp};
use super::time_steps::{NANOS_PER_MINUTE, preceding_range};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{Column, FunctionKind, GroupKeyValue, SpanField, SpanFilter};
use std::collections::BTreeMap;

/// A version is new if it had no spans for at least this long before the range.
const MIN_ABSENCE_NANOS: u64 = 60 * NANOS_PER_MINUTE;
/// Versions that appear within this time after the first span of their service count as present from the start.
const STARTUP_WINDOW_NANOS: u64 = 5 * NANOS_PER_MINUTE;
const MAX_VERSIONS: usize = 200;

/// The first appearance of a new version of a service that was already running.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NewVersion {
    pub first_seen: UnixNanos,
    pub service: String,
    pub version: String,
}

/// Returns the versions first seen in `report_range`, sorted by time. If there are too many, only the latest.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn new_versions(reader: &AnalysisReader<'_>, report_range: TimeRange) -> Result<Vec<NewVersion>, QueryError> {
    let range = TimeRange::new(preceding_range(report_range, MIN_ABSENCE_NANOS).start, report_range.end);
    let by = [Column::service(), Column::resource("service.version")].map(group_by);
    let first = field_function(FunctionKind::Min, SpanField::Start);
    let groups = reader.aggregate(range, SpanFilter::All, by.into(), vec![first])?;
    let seen = (0..groups.len()).filter_map(|group| {
        let mut key = groups.key(group).map(GroupKeyValue::text);
        Some(NewVersion {
            first_seen: group_timestamp(&groups, 0, group)?,
            service: key.next()?.into_owned(),
            version: key.next()?.into_owned(),
        })
    });
    let mut seen: Vec<NewVersion> = seen.collect();
    seen.sort();
    let mut services = BTreeMap::new();
    seen.retain(|new| {
        let service_start = *services.entry(new.service.clone()).or_insert(new.first_seen);
        report_range.contains(new.first_seen)
            && new.first_seen.0 - service_start.0 > STARTUP_WINDOW_NANOS
            && !new.version.is_empty()
    });
    Ok(seen.split_off(seen.len().saturating_sub(MAX_VERSIONS)))
}
