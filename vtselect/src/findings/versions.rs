//! When versions of services were first seen.

use super::reader::{Reader, function, key, moment};
use super::steps::{MINUTE, before};
use common::contract::QueryError;
use common::query::{Column, Filter, FunctionKind, KeyValue, SpanField};
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;

/// A version is new if it had no span for at least so long before the range.
const UNSEEN: u64 = 60 * MINUTE;
/// Versions that come within so much time after the first span of their service were there from its beginning.
const AT_ONCE: u64 = 5 * MINUTE;
const MOST: usize = 200;

/// The first span of a version of a service that was running before.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NewVersion {
    pub at: UnixNanos,
    pub service: String,
    pub version: String,
}

/// Those within `shown` by their times; of very many the last ones.
///
/// # Errors
/// Those of storage.
pub fn new_versions(reader: &Reader<'_>, shown: TimeRange) -> Result<Vec<NewVersion>, QueryError> {
    let range = TimeRange::new(before(shown, UNSEEN).start, shown.end);
    let by = [Column::service(), Column::resource("service.version")].map(key);
    let first = function(FunctionKind::Min, SpanField::Start);
    let groups = reader.aggregate(range, Filter::All, by.into(), vec![first])?;
    let seen = (0..groups.len()).filter_map(|group| {
        let mut key = groups.key(group).map(KeyValue::text);
        Some(NewVersion {
            at: moment(&groups, 0, group)?,
            service: key.next()?.into_owned(),
            version: key.next()?.into_owned(),
        })
    });
    let mut seen: Vec<NewVersion> = seen.collect();
    seen.sort();
    let mut services = BTreeMap::new();
    seen.retain(|new| {
        let began = *services.entry(new.service.clone()).or_insert(new.at);
        shown.contains(new.at) && new.at.0 - began.0 > AT_ONCE && !new.version.is_empty()
    });
    Ok(seen.split_off(seen.len().saturating_sub(MOST)))
}
