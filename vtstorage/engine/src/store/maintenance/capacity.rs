//! Determines how far the store can grow: for the cluster, which plans transfers, and for local background work.

use crate::store::inner::StoreInner;
use crate::store::policy::capacity::{DeletionThresholds, compute_capacity, headroom};
use crate::store::policy::eviction::DiskUsageLimits;
use crate::store::policy::forecast::DiskForecast;
use common_cluster::{DailyUsage, DiskCapacity};
use common_model::date::Date;
use std::ops::Range;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// The size of a day is that of the largest among this many, so that a weekend does not lower it.
const RECENT_DAYS: u32 = 7;

/// The rate of a new store is averaged over at least this time, so that its first flush is not extrapolated.
const MIN_RATE_PERIOD: Duration = Duration::from_secs(3_600);

impl StoreInner {
    /// Returns the disk capacity for spans if the disk may be filled to `max_percent` percent. The trash and foreign
    /// rows count as free space, because they are deleted before any slots are moved.
    pub(crate) fn disk_capacity(&self, max_percent: u8) -> DiskCapacity {
        let first_visible_day = self.retention_floor.first_visible_day();
        let trashed = self.partition_bytes(&(Date::MIN..first_visible_day));
        let visible = first_visible_day..Date::MAX;
        let reclaimable_bytes = self.foreign_usage(&visible).bytes;
        let data = self.partition_bytes(&visible).saturating_sub(reclaimable_bytes);
        let disk = self.disk.space().after_freeing(trashed + reclaimable_bytes);
        let headroom = headroom(disk.total, max_percent);
        let limits = self.limits.lock().effective;
        let capacity = compute_capacity(disk, data, self.hint_bytes(), limits, headroom);
        let unusable = capacity.unrelated_bytes.saturating_add(self.disk.min_free_bytes());
        DiskCapacity {
            ceiling_bytes: capacity.ceiling_bytes.min(disk.total.saturating_sub(unusable)),
            day_bytes: self.largest_recent_day_bytes(first_visible_day),
            reclaimable_bytes,
            ..capacity
        }
    }

    /// Returns the spans in these partitions whose slots have moved to other nodes, and their share of the files.
    pub(crate) fn foreign_usage(&self, days: &Range<Date>) -> DailyUsage {
        let partitions = self.heads.partitions();
        let mut usage = DailyUsage::default();
        for (day, rows) in self.blocks.foreign_rows().by_day() {
            let Some(view) = partitions.get(&day).filter(|_| days.contains(&day)) else {
                continue;
            };
            let all_rows = view.blocks.stats().rows;
            let rows = rows.min(all_rows);
            let bytes = self.rocks.family_size(&view.partition.chunks) + self.rocks.family_size(&view.partition.index);
            usage.spans += rows;
            usage.bytes += (bytes as f64 * rows as f64 / all_rows.max(1) as f64) as u64;
        }
        usage
    }

    fn largest_recent_day_bytes(&self, first_visible_day: Date) -> u64 {
        let today = self.context.now().day();
        let first = today.saturating_sub(RECENT_DAYS).max(first_visible_day);
        let days = first.through(today.saturating_sub(1));
        let own_bytes = |day: Range<Date>| {
            self.partition_bytes(&day)
                .saturating_sub(self.foreign_usage(&day).bytes)
        };
        days.map(|day| own_bytes(day..day + 1)).max().unwrap_or(0)
    }

    /// Forecasts the time until spans are rejected, at the rate of yesterday and today. It ignores disk limits, and the
    /// space that downsampling, tiering and shorter retentions of tenants will free.
    pub(crate) fn time_until_full(&self) -> Result<Duration, StorageError> {
        let now = self.context.now();
        let recent_days = now.day().saturating_sub(1)..now.day().saturating_add(1);
        let partitions = self.heads.partitions();
        let recent_blocks = partitions.range(recent_days.clone()).flat_map(|(_, view)| &view.blocks);
        let first_start = recent_blocks.map(|block| block.summary.min_start).min();
        let period = Duration::from_nanos(now.0.saturating_sub(first_start.unwrap_or(now.0)));
        let forecast = DiskForecast {
            partitions: &self.partition_sizes()?,
            first_visible_day: self.retention_floor.first_visible_day(),
            free_bytes: self.disk.space().free.saturating_sub(self.disk.min_free_bytes()),
            bytes_per_second: self.partition_bytes(&recent_days) as f64 / period.max(MIN_RATE_PERIOD).as_secs_f64(),
            now,
        };
        Ok(forecast.time_until_full())
    }

    pub(super) fn deletion_thresholds(&self) -> DeletionThresholds {
        if self.tiering.is_in_use() {
            return DeletionThresholds::default();
        }
        let has_trash = self.has_days_before(self.retention_floor.first_visible_day());
        let today = self.retained_days.now().earliest.day();
        let partitions = self.heads.partitions().range(..=today).count();
        // A store can stay above a limit that evicts nothing, which must not stop its background work for good.
        let can_evict = self.eviction.lock().can_evict(partitions);
        let limits = if can_evict {
            self.limits.lock().effective
        } else {
            DiskUsageLimits::default()
        };
        DeletionThresholds {
            limits,
            has_trash,
            hints: self.hint_bytes(),
            unrelated_permille: self.unrelated_permille(),
        }
    }

    /// In a cluster, unrelated files do not count toward a limit until the other nodes have reported theirs.
    pub(super) fn unrelated_permille(&self) -> Option<u32> {
        let is_clustered = self.retention_floor.is_cluster_managed();
        is_clustered.then(|| self.eviction.lock().unrelated_permille)
    }
}
