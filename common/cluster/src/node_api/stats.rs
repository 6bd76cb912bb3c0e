//! Storage statistics that a node reports to operators.

use common_model::date::Date;
use serde::Serialize;

/// The disk usage and health of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct StoreStats {
    /// Total size of the disk.
    pub disk_bytes: u64,
    /// Free space available to this store.
    pub free_bytes: u64,
    /// Space used by spans.
    pub data_bytes: u64,
    pub spans: u64,
    /// Number of days with spans.
    pub days: u32,
    /// Number of corrupt items that have not been repaired from a replica yet.
    pub damaged: u32,
    /// True if the store rejects spans because the disk is nearly full.
    pub is_read_only: bool,
    /// The share of the above that is in the trash; `None` if the trash has no spans.
    pub bin: Option<TrashStats>,
}

/// Statistics of the partitions in a store's trash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct TrashStats {
    /// The first and last day with spans.
    pub first_day: Date,
    pub last_day: Date,
    pub spans: u64,
    pub bytes: u64,
    /// The time at which the first of them is deleted, in seconds since 1970.
    pub until: u64,
}

impl TrashStats {
    /// Combines the statistics of two trashes.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            first_day: self.first_day.min(other.first_day),
            last_day: self.last_day.max(other.last_day),
            spans: self.spans.saturating_add(other.spans),
            bytes: self.bytes.saturating_add(other.bytes),
            until: self.until.min(other.until),
        }
    }
}

impl StoreStats {
    /// Estimates the number of days until the disk is full at the average daily ingest rate so far. Returns `None` if
    /// retention frees space before that.
    pub fn days_until_full(&self, retention_days: f64) -> Option<f64> {
        let days = f64::from(self.days.max(1));
        let bytes_per_day = self.data_bytes as f64 / days;
        let days_left = self.free_bytes as f64 / bytes_per_day;
        (bytes_per_day > 0.0 && days_left < retention_days - days).then_some(days_left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_fills_up_only_if_retention_does_not_free_space_first() {
        let store = StoreStats {
            free_bytes: 30,
            data_bytes: 20,
            days: 2,
            ..StoreStats::default()
        };
        assert_eq!(store.days_until_full(30.0), Some(3.0));
        assert_eq!(store.days_until_full(5.0), None);
        assert_eq!(StoreStats::default().days_until_full(5.0), None);
    }
}
