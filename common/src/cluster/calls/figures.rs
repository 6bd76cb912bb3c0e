//! What a node says of its store to those who look after it.

use serde::Serialize;

/// How full a store is, and whether it is well.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct StoreFigures {
    /// Size of the disk
    pub disk_bytes: u64,
    /// What is free of it for this store
    pub free_bytes: u64,
    /// What spans take
    pub data_bytes: u64,
    pub spans: u64,
    /// Days that it has spans of
    pub days: u32,
    /// Parts that could not be read, and were not fetched from a replica yet
    pub damaged: u32,
    /// It takes no spans, as the disk is nearly full
    pub is_read_only: bool,
    /// What of all this is in the bin; `None` where that has no spans
    pub bin: Option<BinFigures>,
}

/// What a store has of days in the bin. Days count from 1970-01-01, UTC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct BinFigures {
    /// The first and the last day that it has spans of
    pub first_day: u32,
    pub last_day: u32,
    pub spans: u64,
    pub bytes: u64,
    /// When the first of them are deleted, in seconds since 1970
    pub until: u64,
}

impl BinFigures {
    /// Of both together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            first_day: self.first_day.min(other.first_day),
            last_day: self.last_day.max(other.last_day),
            spans: self.spans.saturating_add(other.spans),
            bytes: self.bytes.saturating_add(other.bytes),
            until: self.until.min(other.until),
        }
    }
}

impl StoreFigures {
    /// After how many days the disk is full, if as much comes each day as until now. `None` if that is never: old days make room
    /// before.
    pub fn days_until_full(&self, retention_days: f64) -> Option<f64> {
        let days = f64::from(self.days.max(1));
        let daily = self.data_bytes as f64 / days;
        let left = self.free_bytes as f64 / daily;
        (daily > 0.0 && left < retention_days - days).then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_fills_up_only_before_old_days_make_room() {
        let store = StoreFigures {
            free_bytes: 30,
            data_bytes: 20,
            days: 2,
            ..StoreFigures::default()
        };
        assert_eq!(store.days_until_full(30.0), Some(3.0));
        assert_eq!(store.days_until_full(5.0), None);
        assert_eq!(StoreFigures::default().days_until_full(5.0), None);
    }
}
