//! The progress of remote write, as stored in the queue directory and in the cluster's lease.

/// The end of the last written interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WritePosition {
    /// In milliseconds. Always a whole second.
    pub(super) until: i64,
    /// True if the interval was written by an earlier release, which counted all spans when they started.
    pub(super) is_by_start: bool,
}

impl WritePosition {
    /// Decodes a stored position.
    pub(super) fn decode(stored: i64) -> Self {
        let mark = stored.rem_euclid(1_000);
        Self {
            until: stored - mark,
            is_by_start: mark == 0,
        }
    }

    /// Encodes the position after an interval that this release wrote. The added millisecond tells it apart without a
    /// new field in the replicated state. Earlier releases round it down to the end of the interval.
    pub(super) fn encode(until: i64) -> i64 {
        until + 1
    }
}
