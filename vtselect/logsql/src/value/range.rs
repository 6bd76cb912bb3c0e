//! An inclusive time range.

/// Unix nanoseconds from `start` to `end`, both inclusive. `i64::MIN` and `i64::MAX` mean unbounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LogsqlTimeRange {
    /// First nanosecond.
    pub start: i64,
    /// Last nanosecond.
    pub end: i64,
}

impl LogsqlTimeRange {
    /// The unbounded range.
    pub const ALL: Self = Self {
        start: i64::MIN,
        end: i64::MAX,
    };

    /// Returns the intersection, which may be empty.
    pub fn intersect(self, other: Self) -> Self {
        Self {
            start: self.start.max(other.start),
            end: self.end.min(other.end),
        }
    }

    /// True if the range contains no timestamp.
    pub fn is_empty(self) -> bool {
        self.start > self.end
    }

    /// True if both ends are bounded.
    pub fn is_bounded(self) -> bool {
        self.start != i64::MIN && self.end != i64::MAX
    }

    /// Returns the range shifted `offset` nanoseconds into the past, saturating at the limits of `i64`.
    pub fn shifted_back(self, offset: i64) -> Self {
        Self {
            start: self.start.saturating_sub(offset),
            end: self.end.saturating_sub(offset),
        }
    }

    /// Returns the length in nanoseconds, if the range is bounded and not empty.
    pub fn length(self) -> Option<u64> {
        (self.is_bounded() && !self.is_empty()).then(|| self.end.abs_diff(self.start).saturating_add(1))
    }
}
