//! A disk usage limit that would delete partitions immediately needs confirmation: changing a number in a configuration
//! file is not a request to delete data. This module has no side effects.

use super::eviction::DiskUsageLimits;
use common_cluster::DiskLimit;
use common_model::date::Date;

/// The disk usage limits in effect, and the ones that the flags request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DiskLimitState {
    pub(crate) effective: DiskUsageLimits,
    /// Limits that are stricter than the effective ones, and were exceeded when the store was opened.
    pub(crate) pending: Option<DiskUsageLimits>,
}

/// A disk usage limit that needs confirmation because it would delete partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PendingLimitDetails {
    /// The flag as it was specified, such as `--retention.maxDiskUsagePercent=80`.
    pub flag: String,
    pub limit: DiskLimit,
    /// Number of partitions that it would delete now.
    pub days: usize,
    /// Days before this one would be deleted
    pub first_day_kept: Date,
}

impl DiskLimitState {
    /// Computes the state at startup from the `previous` limits, which earlier releases did not persist, and those that
    /// the flags request. Looser limits, and any limits of an empty store, take effect immediately.
    pub(crate) fn at_startup(previous: Option<DiskUsageLimits>, requested: DiskUsageLimits, is_empty: bool) -> Self {
        let effective = previous.unwrap_or_default();
        if is_empty || !requested.is_stricter_than(effective) {
            Self {
                effective: requested,
                pending: None,
            }
        } else {
            Self {
                effective,
                pending: Some(requested),
            }
        }
    }

    /// Returns the state in which the pending limits are in effect.
    pub(crate) fn confirmed(self) -> Self {
        Self {
            effective: self.pending.unwrap_or(self.effective),
            pending: None,
        }
    }
}

impl DiskUsageLimits {
    /// True if these limits may delete partitions that `other` retains.
    fn is_stricter_than(self, other: Self) -> bool {
        let is_lower = |new: u64, old: u64| new > 0 && (old == 0 || new < old);
        is_lower(self.max_bytes, other.max_bytes) || is_lower(self.max_percent.into(), other.max_percent.into())
    }

    /// Converts to the form that an operator confirms. The flags set only one of the two limits.
    pub(crate) fn as_limit(self) -> DiskLimit {
        match self.max_bytes {
            0 => DiskLimit::Percent(self.max_percent),
            bytes => DiskLimit::Bytes(bytes),
        }
    }

    /// Encodes the limits for storage.
    pub(crate) fn to_bytes(self) -> [u8; 10] {
        let mut bytes = [VERSION; 10];
        bytes[1] = self.max_percent;
        bytes[2..].copy_from_slice(&self.max_bytes.to_be_bytes());
        bytes
    }

    /// Decodes the output of [`Self::to_bytes`]. Returns `None` for a record from a later release.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let [VERSION, max_percent, max_bytes @ ..] = bytes else {
            return None;
        };
        Some(Self {
            max_bytes: u64::from_be_bytes(max_bytes.try_into().ok()?),
            max_percent: *max_percent,
        })
    }
}

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    fn percent(max_percent: u8) -> DiskUsageLimits {
        DiskUsageLimits {
            max_bytes: 0,
            max_percent,
        }
    }

    fn bytes(max_bytes: u64) -> DiskUsageLimits {
        DiskUsageLimits {
            max_bytes,
            max_percent: 0,
        }
    }

    #[test]
    fn stricter_limits_need_confirmation() {
        let is_pending = |previous, requested| DiskLimitState::at_startup(previous, requested, false).pending.is_some();
        for (previous, requested) in [
            (None, percent(90)),
            (Some(percent(0)), percent(90)),
            (Some(percent(90)), percent(80)),
            (Some(percent(90)), bytes(1)),
            (Some(bytes(2)), bytes(1)),
        ] {
            assert!(is_pending(previous, requested), "{previous:?} {requested:?}");
            assert!(DiskLimitState::at_startup(previous, requested, true).pending.is_none());
        }
        for (previous, requested) in [
            (None, percent(0)),
            (Some(percent(90)), percent(90)),
            (Some(percent(80)), percent(90)),
            (Some(percent(80)), percent(0)),
            (Some(bytes(1)), bytes(2)),
        ] {
            assert!(!is_pending(previous, requested), "{previous:?} {requested:?}");
        }
    }

    #[test]
    fn previous_limits_apply_until_new_ones_are_confirmed() {
        let limits = DiskLimitState::at_startup(Some(percent(90)), percent(80), false);
        assert_eq!(
            (limits.effective, limits.confirmed().effective),
            (percent(90), percent(80))
        );
        assert_eq!(limits.confirmed().pending, None);
    }

    #[test]
    fn limits_round_trip() {
        for bounds in [percent(90), bytes(u64::MAX)] {
            assert_eq!(DiskUsageLimits::from_bytes(&bounds.to_bytes()), Some(bounds));
        }
        assert_eq!(percent(90).to_bytes(), [1, 90, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(DiskUsageLimits::from_bytes(&[2; 10]), None);
    }
}
