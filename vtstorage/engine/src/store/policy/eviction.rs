//! Decides which partitions to evict when the data or the disk usage exceeds its limit. Eviction is irreversible, so a
//! partition is evicted only if that frees its space. This module has no side effects.

use super::capacity::max_counted_unrelated_bytes;
use crate::store::setup::disk_space::DiskSpace;
use common_base::config::ByteSize;
use common_model::date::Date;
use common_model::invariant::DebugUnwrap;

/// The disk usage limits; 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DiskUsageLimits {
    /// Maximum total size of all partitions.
    pub(crate) max_bytes: u64,
    /// Maximum usage of the file system, in percent.
    pub(crate) max_percent: u8,
}

impl DiskUsageLimits {
    /// Returns the name of the flag that sets this limit.
    pub(crate) fn flag_name(self) -> &'static str {
        match self.max_bytes {
            0 => "--retention.maxDiskUsagePercent",
            _ => "--retention.maxDiskSpaceUsageBytes",
        }
    }

    /// Formats the limit as a flag with its value.
    pub(crate) fn as_flag(self) -> String {
        match self.max_bytes {
            0 => format!("{}={}", self.flag_name(), self.max_percent),
            max => format!("{}={}", self.flag_name(), ByteSize::new(max)),
        }
    }
}

/// The size of a partition's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartitionFileSize {
    pub(crate) day: Date,
    pub(crate) bytes: u64,
    /// Size of the files that have other hard links, for example in a snapshot. They remain when the partition is
    /// dropped.
    pub(crate) linked_bytes: u64,
}

impl PartitionFileSize {
    /// Returns the bytes that dropping the partition would free.
    pub(super) fn reclaimable_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.linked_bytes)
    }
}

/// The current disk usage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskUsageSnapshot<'a> {
    /// The partitions, oldest first.
    pub(crate) days: &'a [PartitionFileSize],
    /// Earlier days are in the trash.
    pub(crate) first_visible_day: Date,
    pub(crate) disk: DiskSpace,
    /// Size of the hints. They are soon delivered or discarded, so no partition is evicted for them.
    pub(crate) hints: u64,
    /// The space that running rewrites will give back, and that of foreign rows. No partition is evicted for it either.
    pub(crate) rewrite_bytes: u64,
    pub(crate) today: Date,
    /// Unrelated files count only up to this many thousandths of the disk, the amount that all nodes of a cluster have;
    /// `None` counts them fully. This keeps one node's full disk from evicting a partition on all nodes.
    pub(crate) unrelated_permille: Option<u32>,
}

/// The reason why no partition is dropped although a limit is exceeded: dropping one would free no space.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum EvictionBlocker {
    #[error(
        "the files of partition {0} are also in a snapshot or hard-linked elsewhere: delete the snapshots or links \
         that you do not need"
    )]
    HardLinked(Date),
    #[error("other files alone use more of the disk than --retention.maxDiskUsagePercent allows")]
    UnrelatedFiles,
    #[error("dropping the previous partitions freed no space: something else holds it, such as a file system snapshot")]
    NotFreed,
}

/// Fraction of a limit at which an upcoming eviction is warned about. The warning is reset below `WARNING_RESET_RATIO`.
const WARNING_RATIO: f64 = 0.95;
const WARNING_RESET_RATIO: f64 = 0.9;

/// Number of newest partitions, up to today, that are never evicted.
const MIN_RETAINED_PARTITIONS: usize = 2;

/// Selects partitions to evict, and remembers how much space the last eviction should have freed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EvictionPlanner {
    /// True if the warning about an upcoming eviction has been logged.
    has_warned: bool,
    /// The share of the disk that unrelated files use on all nodes of a cluster: see [`DiskUsageSnapshot`].
    pub(crate) unrelated_permille: u32,
    planned: Option<PlannedEviction>,
    blocker: Option<EvictionBlocker>,
}

/// The partitions that were last selected for eviction.
#[derive(Clone, Copy, Debug)]
struct PlannedEviction {
    last_day: Date,
    /// The bytes that the eviction should free.
    bytes: u64,
    /// The disk usage of everything except the partitions at that time.
    other_bytes: u64,
}

impl EvictionPlanner {
    /// Returns the oldest partitions to drop. While the trash is not empty, returns only partitions from it: whether a
    /// visible partition must go is known only after their space is free.
    ///
    /// # Errors
    /// If partitions should be dropped, but that would free no space.
    pub(crate) fn select_evictions(
        &mut self,
        limits: DiskUsageLimits,
        usage: DiskUsageSnapshot<'_>,
    ) -> Result<Vec<Date>, EvictionBlocker> {
        if !self.has_freed_nothing(usage) {
            // The last eviction has worked, or has not happened and is planned again if it is still needed. Later
            // growth of other files must not be attributed to it.
            self.planned = None;
        }
        let mut excess = usage.excess(limits)?;
        if excess == 0 {
            return Ok(Vec::new());
        }
        if self.has_freed_nothing(usage) {
            return Err(EvictionBlocker::NotFreed);
        }
        if !usage.trash().is_empty() {
            return Ok(self.select_from_trash(usage, excess));
        }
        let mut freed = 0;
        let mut evicted = Vec::new();
        let mut skipped = Vec::new();
        for size in usage.droppable() {
            if excess == 0 {
                break;
            }
            if size.linked_bytes > size.bytes / 2 {
                if evicted.is_empty() {
                    return Err(EvictionBlocker::HardLinked(size.day));
                } else {
                    break;
                }
            }
            // A partition without files is evicted only together with a later one that has some.
            skipped.push(size.day);
            let free = size.reclaimable_bytes();
            if free > 0 {
                evicted.append(&mut skipped);
                (freed, excess) = (freed + free, excess.saturating_sub(free));
            }
        }
        self.planned = evicted.last().map(|last| PlannedEviction {
            last_day: *last,
            bytes: freed,
            other_bytes: usage.other_bytes(),
        });
        Ok(evicted)
    }

    /// Selects partitions from the trash, including those that free nothing because a snapshot holds them. They would
    /// otherwise block later ones that do free space.
    fn select_from_trash(&mut self, usage: DiskUsageSnapshot<'_>, excess: u64) -> Vec<Date> {
        let days = usage.oldest_in_trash(excess);
        let bytes = days.iter().map(PartitionFileSize::reclaimable_bytes).sum();
        self.planned = days.last().filter(|_| bytes > 0).map(|last| PlannedEviction {
            last_day: last.day,
            bytes,
            other_bytes: usage.other_bytes(),
        });
        days.iter().map(|size| size.day).collect()
    }

    /// True if exceeding a limit would evict one of this many partitions up to today.
    pub(crate) fn can_evict(&self, partitions: usize) -> bool {
        // A snapshot only postpones the eviction.
        matches!(self.blocker, None | Some(EvictionBlocker::HardLinked(_))) && partitions > MIN_RETAINED_PARTITIONS
    }

    /// Records why eviction is blocked, if it is. Returns true if that has changed.
    pub(crate) fn set_blocker(&mut self, blocker: Option<EvictionBlocker>) -> bool {
        std::mem::replace(&mut self.blocker, blocker) != blocker
    }

    /// Records the used fraction of the limit. Returns true if a warning about an upcoming eviction should be logged
    /// now.
    pub(crate) fn should_warn(&mut self, used_ratio: f64) -> bool {
        let had_warned = self.has_warned;
        self.has_warned = used_ratio >= WARNING_RATIO || had_warned && used_ratio >= WARNING_RESET_RATIO;
        self.has_warned && !had_warned
    }

    /// True if the last selected partitions have been dropped, but other usage grew in their place, so their space was
    /// never freed.
    fn has_freed_nothing(&self, usage: DiskUsageSnapshot<'_>) -> bool {
        self.planned.is_some_and(|planned| {
            let is_dropped = usage.days.first().is_none_or(|first| first.day > planned.last_day);
            is_dropped && usage.other_bytes() >= planned.other_bytes.saturating_add(planned.bytes / 2)
        })
    }
}

impl<'a> DiskUsageSnapshot<'a> {
    /// True if no partition has to be evicted.
    pub(crate) fn is_within(&self, limits: DiskUsageLimits) -> bool {
        matches!(self.excess(limits), Ok(0))
    }

    /// Returns the usage as if the trash were empty.
    pub(crate) fn without_trash(self) -> Self {
        let trash = self.trash();
        Self {
            days: self.days.get(trash.len()..).debug_unwrap_or_default(),
            disk: self
                .disk
                .after_freeing(trash.iter().map(PartitionFileSize::reclaimable_bytes).sum()),
            ..self
        }
    }

    /// Returns the last trashed day to delete in order to free `bytes`, ignoring trailing days that free nothing.
    pub(crate) fn last_trashed_day_to_free(&self, bytes: u64) -> Option<Date> {
        let last = self
            .oldest_in_trash(bytes)
            .iter()
            .rfind(|size| size.reclaimable_bytes() > 0);
        last.map(|size| size.day)
    }

    fn trash(&self) -> &'a [PartitionFileSize] {
        let trashed_count = self.days.partition_point(|size| size.day < self.first_visible_day);
        self.days.get(..trashed_count).debug_unwrap_or_default()
    }

    /// Returns the oldest trashed partitions that together free `bytes`, or all of them.
    fn oldest_in_trash(&self, bytes: u64) -> &'a [PartitionFileSize] {
        let trash = self.trash();
        let mut freed = 0_u64;
        let needed = trash.iter().take_while(|size| {
            let is_needed = freed < bytes;
            freed = freed.saturating_add(size.reclaimable_bytes());
            is_needed
        });
        trash.get(..needed.count()).debug_unwrap_or_default()
    }

    fn partition_bytes(&self) -> u64 {
        self.days.iter().map(|size| size.bytes).sum()
    }

    /// Returns the used disk space without hints, which are temporary.
    fn used_bytes(&self) -> u64 {
        self.disk
            .total
            .saturating_sub(self.disk.free)
            .saturating_sub(self.hints)
    }

    fn other_bytes(&self) -> u64 {
        self.used_bytes().saturating_sub(self.partition_bytes())
    }

    /// Returns the size of the unrelated files that counts toward the limit.
    fn counted_other_bytes(&self) -> u64 {
        let max_bytes = max_counted_unrelated_bytes(self.disk, self.unrelated_permille);
        self.other_bytes().min(max_bytes)
    }

    /// Returns the bytes by which the limits are exceeded.
    fn excess(&self, limits: DiskUsageLimits) -> Result<u64, EvictionBlocker> {
        let over_bytes = match limits.max_bytes {
            0 => 0,
            max => self.partition_bytes().saturating_sub(max),
        };
        let over_percent = match limits.max_percent {
            0 => 0,
            percent => {
                let allowed = (self.disk.total as f64 * f64::from(percent) / 100.0) as u64;
                let over = self
                    .partition_bytes()
                    .saturating_add(self.counted_other_bytes())
                    .saturating_sub(allowed);
                if over > 0 && self.counted_other_bytes() >= allowed {
                    return Err(EvictionBlocker::UnrelatedFiles);
                }
                over
            }
        };
        Ok(over_bytes.max(over_percent).saturating_sub(self.rewrite_bytes))
    }

    /// Returns the usage as a fraction of the limit. Above 1, partitions must be evicted.
    pub(crate) fn used_ratio(&self, limits: DiskUsageLimits) -> f64 {
        let bytes_ratio = match limits.max_bytes {
            0 => 0.0,
            max => self.partition_bytes() as f64 / max as f64,
        };
        let percent_ratio = match limits.max_percent {
            0 => 0.0,
            percent => {
                let used = self.partition_bytes().saturating_add(self.counted_other_bytes());
                used as f64 * 100.0 / (self.disk.total.max(1) as f64 * f64::from(percent))
            }
        };
        bytes_ratio.max(percent_ratio)
    }

    /// Returns the partitions that may be evicted at all. Future partitions, from senders whose clocks are ahead, do
    /// not count among the newest ones that are retained.
    fn droppable(&self) -> &'a [PartitionFileSize] {
        let past_count = self.days.partition_point(|size| size.day <= self.today);
        self.days
            .get(..past_count.saturating_sub(MIN_RETAINED_PARTITIONS))
            .debug_unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERCENT: DiskUsageLimits = DiskUsageLimits {
        max_bytes: 0,
        max_percent: 80,
    };

    fn days(range: std::ops::Range<u32>) -> Vec<PartitionFileSize> {
        let day = |day| PartitionFileSize {
            day,
            bytes: 100,
            linked_bytes: 0,
        };
        range.map(Date).map(day).collect()
    }

    /// Returns the usage of a 1,000-byte disk on day 109.
    fn usage(days: &[PartitionFileSize], free: u64) -> DiskUsageSnapshot<'_> {
        DiskUsageSnapshot {
            rewrite_bytes: 0,
            days,
            first_visible_day: Date::MIN,
            disk: DiskSpace { free, total: 1_000 },
            hints: 0,
            today: Date(109),
            unrelated_permille: None,
        }
    }

    #[test]
    fn oldest_partitions_are_evicted_until_usage_is_within_limits() {
        let days = days(104..110);
        let evictions = |limits, free| EvictionPlanner::default().select_evictions(limits, usage(&days, free));
        assert_eq!(evictions(PERCENT, 200), Ok(vec![]));
        assert_eq!(evictions(PERCENT, 199), Ok(vec![Date(104)]));
        assert_eq!(evictions(PERCENT, 50), Ok(vec![Date(104), Date(105)]));
        let bytes = |max_bytes| DiskUsageLimits {
            max_bytes,
            max_percent: 0,
        };
        assert_eq!(evictions(bytes(450), 0), Ok(vec![Date(104), Date(105)]));
        assert_eq!(
            evictions(bytes(1), 0),
            Ok(vec![Date(104), Date(105), Date(106), Date(107)]),
            "two partitions stay"
        );
    }

    #[test]
    fn warns_before_partitions_are_evicted() {
        let days = days(104..110);
        let mut planner = EvictionPlanner::default();
        let mut warns = |free| planner.should_warn(usage(&days, free).used_ratio(PERCENT));
        assert_eq!(
            [300, 240, 210, 250, 240].map(&mut warns),
            [false, true, false, false, false]
        );
        assert_eq!(
            [300, 240].map(&mut warns),
            [false, true],
            "again after a partition was dropped"
        );
    }

    #[test]
    fn future_partitions_do_not_evict_todays() {
        let days = days(108..112);
        let all = DiskUsageLimits {
            max_bytes: 1,
            max_percent: 0,
        };
        assert_eq!(
            EvictionPlanner::default().select_evictions(all, usage(&days, 0)),
            Ok(vec![])
        );
    }

    #[test]
    fn partitions_held_by_a_snapshot_are_not_evicted() {
        let mut days = days(104..110);
        days[1].linked_bytes = 90;
        let mut planner = EvictionPlanner::default();
        assert_eq!(planner.select_evictions(PERCENT, usage(&days, 0)), Ok(vec![Date(104)]));
        let result = planner.select_evictions(PERCENT, usage(&days[1..], 100));
        assert_eq!(result, Err(EvictionBlocker::HardLinked(Date(105))));
    }

    #[test]
    fn unrelated_files_do_not_evict_all_partitions() {
        let days = days(107..110);
        assert_eq!(
            EvictionPlanner::default().select_evictions(PERCENT, usage(&days, 0)),
            Ok(vec![Date(107)]),
            "700 bytes of unrelated files, 300 of partitions"
        );
        assert_eq!(
            EvictionPlanner::default().select_evictions(PERCENT, usage(&days[1..], 0)),
            Err(EvictionBlocker::UnrelatedFiles)
        );
    }

    #[test]
    fn unrelated_files_on_one_cluster_node_evict_no_partition() {
        let days = days(104..110);
        let evictions = |unrelated_permille, free| {
            let usage = DiskUsageSnapshot {
                unrelated_permille: Some(unrelated_permille),
                ..usage(&days, free)
            };
            EvictionPlanner::default().select_evictions(PERCENT, usage)
        };
        // 600 bytes of partitions and 350 of unrelated files.
        assert_eq!(evictions(100, 50), Ok(vec![]));
        assert_eq!(
            evictions(250, 50),
            Ok(vec![Date(104)]),
            "unrelated files take 25% on all nodes"
        );
        assert_eq!(evictions(900, 50), Ok(vec![Date(104), Date(105)]));
    }

    #[test]
    fn hints_do_not_evict_partitions() {
        let days = days(104..110);
        let with_hints = DiskUsageSnapshot {
            hints: 150,
            ..usage(&days, 50)
        };
        assert_eq!(
            EvictionPlanner::default().select_evictions(PERCENT, with_hints),
            Ok(vec![])
        );
    }

    #[test]
    fn eviction_stops_when_a_dropped_partition_frees_nothing() {
        let days = days(104..110);
        let mut planner = EvictionPlanner::default();
        for _ in 0..2 {
            assert_eq!(
                planner.select_evictions(PERCENT, usage(&days, 100)),
                Ok(vec![Date(104)]),
                "the partition has not been dropped yet"
            );
        }
        for _ in 0..2 {
            assert_eq!(
                planner.select_evictions(PERCENT, usage(&days[1..], 100)),
                Err(EvictionBlocker::NotFreed)
            );
        }
        // The space has been released, and unrelated files keep growing.
        assert_eq!(
            planner.select_evictions(PERCENT, usage(&days[1..], 160)),
            Ok(vec![Date(105)])
        );
    }

    #[test]
    fn later_growth_of_other_files_is_not_mistaken_for_unfreed_space() {
        let days = days(104..110);
        let mut planner = EvictionPlanner::default();
        assert_eq!(
            planner.select_evictions(PERCENT, usage(&days, 199)),
            Ok(vec![Date(104)])
        );
        assert_eq!(planner.select_evictions(PERCENT, usage(&days[1..], 299)), Ok(vec![]));
        assert_eq!(
            planner.select_evictions(PERCENT, usage(&days[1..], 139)),
            Ok(vec![Date(105)])
        );
    }

    #[test]
    fn an_eviction_that_became_unnecessary_does_not_block_later_ones() {
        let days = days(104..110);
        let mut planner = EvictionPlanner::default();
        assert_eq!(
            planner.select_evictions(PERCENT, usage(&days, 199)),
            Ok(vec![Date(104)])
        );
        let after_rebalancing = DiskUsageSnapshot {
            rewrite_bytes: 50,
            ..usage(&days, 199)
        };
        assert_eq!(planner.select_evictions(PERCENT, after_rebalancing), Ok(vec![]));
        // The partition has expired, and other files have grown.
        assert_eq!(
            planner.select_evictions(PERCENT, usage(&days[1..], 139)),
            Ok(vec![Date(105)])
        );
    }
}
