//! Describes when the spans of a part start. A store derives this from metadata, without reading any block.

use common_model::date::Date;
use common_model::time::TimeRange;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The times at which a part has spans. It may include more spans than the part has, but never fewer.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct PartInventory {
    pub days: BTreeMap<Date, DayInventory>,
    /// How far from a span the store searches for the other spans of its trace. `None` if there is no limit.
    pub max_trace_duration: Option<Duration>,
    /// The longest time between two span starts in one block near the time range.
    pub longest_block: Duration,
}

/// The spans of a part that start on one day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DayInventory {
    pub starts: TimeRange,
    pub spans: u64,
}

impl PartInventory {
    /// Records spans that start within `starts`, which must not cross midnight.
    pub fn add(&mut self, starts: TimeRange, spans: u64) {
        let day = self
            .days
            .entry(starts.start.day())
            .or_insert(DayInventory { starts, spans: 0 });
        day.starts = TimeRange::new(day.starts.start.min(starts.start), day.starts.end.max(starts.end));
        day.spans = day.spans.saturating_add(spans);
    }

    pub fn merge(&mut self, other: &Self) {
        for day in other.days.values() {
            self.add(day.starts, day.spans);
        }
        let limits = self.max_trace_duration.into_iter().chain(other.max_trace_duration);
        self.max_trace_duration = limits.min();
        self.longest_block = self.longest_block.max(other.longest_block);
    }
}
