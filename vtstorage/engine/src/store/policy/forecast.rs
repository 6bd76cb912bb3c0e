//! Forecasts when the disk will be full, if spans keep arriving at their recent rate and retention keeps deleting the
//! oldest partition at midnight. This module has no side effects.

use super::eviction::PartitionFileSize;
use common_model::date::Date;
use common_model::time::UnixNanos;
use std::collections::BTreeMap;
use std::time::Duration;

/// A longer forecast would mean nothing.
pub(crate) const HORIZON: Duration = Duration::from_secs(30 * 86_400);

/// The state from which a forecast starts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskForecast<'a> {
    pub(crate) partitions: &'a [PartitionFileSize],
    /// Earlier days are in the trash, which is emptied before spans are rejected.
    pub(crate) first_visible_day: Date,
    /// The space that is left before spans are rejected.
    pub(crate) free_bytes: u64,
    pub(crate) bytes_per_second: f64,
    pub(crate) now: UnixNanos,
}

impl DiskForecast<'_> {
    /// Returns the time until spans are rejected, at most [`HORIZON`].
    pub(crate) fn time_until_full(self) -> Duration {
        let sizes = self.partitions.iter();
        let mut stored: BTreeMap<Date, f64> = sizes.map(|size| (size.day, size.reclaimable_bytes() as f64)).collect();
        let mut free_bytes = self.free_bytes as f64;
        let mut first_day = self.first_visible_day;
        let mut today = self.now.day();
        let mut elapsed = Duration::ZERO;
        while elapsed < HORIZON {
            let retained = stored.split_off(&first_day);
            free_bytes += stored.values().sum::<f64>();
            stored = retained;

            let midnight = Duration::from_nanos(today.saturating_add(1).start().0.saturating_sub(self.now.0));
            let Some(rest_of_day) = midnight.checked_sub(elapsed).filter(|rest| !rest.is_zero()) else {
                // The clock is at the end of its range.
                break;
            };
            let growth = self.bytes_per_second * rest_of_day.as_secs_f64();
            if growth > free_bytes {
                return HORIZON.min(elapsed + rest_of_day.mul_f64(free_bytes / growth));
            }
            free_bytes -= growth;
            *stored.entry(today).or_default() += growth;
            elapsed = midnight;
            today = today.saturating_add(1);
            first_day = first_day.saturating_add(1);
        }
        HORIZON
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: Date = Date(20_000);
    /// The size of a day at one byte per second.
    const DAY_BYTES: u64 = 86_400;

    /// Returns the partitions of the days before today, each with `bytes`.
    fn partitions(days: u32, bytes: u64) -> Vec<PartitionFileSize> {
        let size = |day| PartitionFileSize {
            day,
            bytes,
            linked_bytes: 0,
        };
        (TODAY - days).through(TODAY - 1).map(size).collect()
    }

    /// Forecasts from midnight, at one byte per second.
    fn days_until_full(partitions: &[PartitionFileSize], retention_days: u32, free_days: f64) -> f64 {
        let forecast = DiskForecast {
            partitions,
            first_visible_day: TODAY - retention_days,
            free_bytes: (free_days * DAY_BYTES as f64) as u64,
            bytes_per_second: 1.0,
            now: TODAY.start(),
        };
        forecast.time_until_full().as_secs_f64() / 86_400.0
    }

    #[test]
    fn a_new_store_fills_its_disk_only_if_the_retention_does_not_fit() {
        let stored = partitions(5, DAY_BYTES);
        assert_eq!(days_until_full(&stored, 7, 2.5), 2.5);
        assert_eq!(days_until_full(&stored, 7, 3.25), 30.0);
        // The partitions that expire do not exist yet.
        assert_eq!(days_until_full(&[], 1, 2.25), 30.0);
    }

    #[test]
    fn a_higher_rate_fills_the_disk_although_partitions_expire() {
        assert_eq!(days_until_full(&partitions(7, DAY_BYTES), 7, 1.25), 30.0);
        assert_eq!(days_until_full(&partitions(7, DAY_BYTES / 2), 7, 2.25), 3.75);
    }

    #[test]
    fn the_trash_counts_as_free_space_and_files_in_a_snapshot_do_not() {
        let mut stored = partitions(8, DAY_BYTES);
        assert_eq!(days_until_full(&stored, 7, 0.25), 30.0);
        for size in &mut stored {
            size.linked_bytes = size.bytes;
        }
        assert_eq!(days_until_full(&stored, 7, 2.5), 2.5);
    }
}
