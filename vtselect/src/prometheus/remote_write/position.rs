//! The progress of remote write, as stored in the queue directory and in the cluster's lease.

/// The end of the last written interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WritePosition {
    /// In milliseconds. Always a whole second.
    pub(super) until: i64,
    /// True for a stored position without the mark: its interval counted all spans when they started.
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

    /// Encodes the position after an interval. The added millisecond is the mark, which needs no field of its own in
    /// the replicated state.
    pub(super) fn encode(until: i64) -> i64 {
        until + 1
    }
}
