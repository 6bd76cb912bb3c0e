//! Finds when groups of spans first occur. Rollups have no start times, so they only narrow down the time that is
//! scanned.

use super::reader::{AnalysisReader, count, field_function, group_number, group_timestamp, starts_in};
use super::time_steps::{NANOS_PER_MINUTE, TimeSteps};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{FunctionKind, GroupKey, GroupKeyValue, SpanField, SpanFilter};
use std::collections::{BTreeMap, BTreeSet};

/// A range is divided into about this many steps.
const STEP_COUNT: u64 = 24;
/// A step with at most this many spans is scanned instead of divided.
const MAX_SCANNED_SPANS: f64 = 200_000.0;

/// A grouping of spans, and the type that identifies its groups.
pub(super) struct FirstSeenQuery<K> {
    pub(super) by: Vec<GroupKey>,
    pub(super) read_key: fn(&mut dyn Iterator<Item = GroupKeyValue<'_>>) -> K,
}

impl<K: Ord> FirstSeenQuery<K> {
    /// Returns the groups that have spans in `range`.
    pub(super) fn groups(&self, reader: &AnalysisReader<'_>, range: TimeRange) -> Result<BTreeSet<K>, QueryError> {
        let groups = reader.aggregate(range, SpanFilter::All, self.by.clone(), vec![count(None)])?;
        let keys = (0..groups.len()).map(|group| (self.read_key)(&mut groups.key(group)));
        Ok(keys.collect())
    }

    /// Returns the earliest start in `range` of each `wanted` group that has spans in it.
    pub(super) fn first_starts(
        &self,
        reader: &AnalysisReader<'_>,
        range: TimeRange,
        wanted: &BTreeSet<K>,
    ) -> Result<BTreeMap<K, UnixNanos>, QueryError> {
        let mut windows = Vec::new();
        if !wanted.is_empty() {
            self.find_windows(reader, range, wanted, &mut windows)?;
        }
        let (Some(first), Some(last)) = (windows.first(), windows.last()) else {
            return Ok(BTreeMap::new());
        };
        let groups = reader.aggregate(
            TimeRange::new(first.start, last.end),
            starts_in(windows.iter().copied()),
            self.by.clone(),
            vec![field_function(FunctionKind::Min, SpanField::Start)],
        )?;
        let found = (0..groups.len()).filter_map(|group| {
            let key = (self.read_key)(&mut groups.key(group));
            let first_start = group_timestamp(&groups, 0, group)?;
            wanted.contains(&key).then_some((key, first_start))
        });
        Ok(found.collect())
    }

    /// Appends short parts of `range` that contain the first spans of the `wanted` groups, in ascending order.
    fn find_windows(
        &self,
        reader: &AnalysisReader<'_>,
        range: TimeRange,
        wanted: &BTreeSet<K>,
        windows: &mut Vec<TimeRange>,
    ) -> Result<(), QueryError> {
        let steps = TimeSteps::in_whole_minutes(range, STEP_COUNT);
        let by = std::iter::once(steps.group_key()).chain(self.by.iter().cloned());
        let groups = reader.aggregate(range, SpanFilter::All, by.collect(), vec![count(None)])?;
        let mut spans_per_step: BTreeMap<usize, f64> = BTreeMap::new();
        let mut first_steps: BTreeMap<K, usize> = BTreeMap::new();
        for group in 0..groups.len() {
            let mut key = groups.key(group);
            let step = steps.index_of_key(key.next());
            *spans_per_step.entry(step).or_default() += group_number(&groups, 0, group);
            let key = (self.read_key)(&mut key);
            if wanted.contains(&key) {
                let first_step = first_steps.entry(key).or_insert(step);
                *first_step = step.min(*first_step);
            }
        }
        let mut groups_by_step: BTreeMap<usize, BTreeSet<K>> = BTreeMap::new();
        for (key, step) in first_steps {
            groups_by_step.entry(step).or_default().insert(key);
        }
        for (step, wanted) in groups_by_step {
            let window = steps.range(&(step..step + 1));
            let window = TimeRange::new(window.start.max(range.start), window.end);
            let is_large = spans_per_step
                .get(&step)
                .is_some_and(|spans| *spans > MAX_SCANNED_SPANS);
            if is_large && steps.length() > NANOS_PER_MINUTE {
                self.find_windows(reader, window, &wanted, windows)?;
            } else {
                windows.push(window);
            }
        }
        Ok(())
    }
}
