//! Computes the disk capacity for spans from the size of the disk, the unrelated files on it, and the flags. This
//! module has no side effects.

use super::eviction::DiskUsageLimits;
use crate::store::setup::disk_space::DiskSpace;
use common_cluster::DiskCapacity;

/// Upper bound for the headroom. Keeping 15% of a huge disk free would be wasteful.
const MAX_HEADROOM_BYTES: u64 = 200 << 30;

/// Returns the bytes to keep free on a disk of `total` bytes that may be filled to `max_percent` percent; 0 allows
/// filling it completely.
pub(crate) fn headroom(total: u64, max_percent: u8) -> u64 {
    match max_percent {
        0 => 0,
        percent => (total / 100 * u64::from(100u8.saturating_sub(percent))).min(MAX_HEADROOM_BYTES),
    }
}

/// Upper bound for the free space that the trash must leave. This much space lasts, at any ingestion rate, until a
/// cluster has emptied the trash.
const MAX_TRASH_MARGIN_BYTES: u64 = 2 << 30;

/// Returns how many more bytes must be free for the trash to be kept, if writes are rejected below `floor` free bytes.
pub(crate) fn free_space_deficit(disk: DiskSpace, floor: u64) -> u64 {
    let margin = (disk.total / 20).min(MAX_TRASH_MARGIN_BYTES);
    floor.saturating_add(margin).saturating_sub(disk.free)
}

/// Computes the capacity for spans. `data` bytes of spans and `hints` bytes of hints are already on disk, and
/// `headroom` bytes must stay free.
pub(crate) fn compute_capacity(
    disk: DiskSpace,
    data: u64,
    hints: u64,
    limits: DiskUsageLimits,
    headroom: u64,
) -> DiskCapacity {
    let used = disk.total.saturating_sub(disk.free);
    let foreign = used.saturating_sub(data).saturating_sub(hints);
    let by_disk = disk.total.saturating_sub(headroom).saturating_sub(foreign);
    let by_percent = match limits.max_percent {
        0 => u64::MAX,
        percent => (disk.total / 100 * u64::from(percent)).saturating_sub(foreign),
    };
    let by_bytes = match limits.max_bytes {
        0 => u64::MAX,
        max => max,
    };
    // Shares are uneven, so a drain may use half of the headroom. It may use more if unrelated files occupy most of the
    // disk: otherwise even a tiny drain would be rejected there.
    let available = disk.total.saturating_sub(foreign);
    let ceiling = available - (headroom / 2).min(available / 10);
    DiskCapacity {
        disk_bytes: disk.total,
        data_bytes: data,
        limit_bytes: by_disk.min(by_percent).min(by_bytes),
        ceiling_bytes: ceiling.min(by_percent).min(by_bytes),
        unrelated_bytes: foreign,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_LIMITS: DiskUsageLimits = DiskUsageLimits {
        max_bytes: 0,
        max_percent: 0,
    };

    #[test]
    fn headroom_is_capped_on_huge_disks() {
        assert_eq!(headroom(1_000, 85), 150);
        assert_eq!(headroom(1_000, 0), 0);
        assert_eq!(headroom(20 << 40, 85), 200 << 30);
    }

    #[test]
    fn the_strictest_limit_applies_and_unrelated_files_reduce_capacity() {
        let disk = DiskSpace {
            free: 400,
            total: 1_000,
        };
        let limit = |limits| compute_capacity(disk, 300, 100, limits, 150).limit_bytes;
        assert_eq!(limit(NO_LIMITS), 650, "unrelated files take 200 bytes");
        let percent = DiskUsageLimits {
            max_percent: 70,
            ..NO_LIMITS
        };
        assert_eq!(limit(percent), 500);
        let bytes = DiskUsageLimits {
            max_bytes: 450,
            ..NO_LIMITS
        };
        assert_eq!(limit(bytes), 450);
        let ceiling = |limits| compute_capacity(disk, 300, 100, limits, 150).ceiling_bytes;
        assert_eq!([NO_LIMITS, percent, bytes].map(ceiling), [725, 500, 450]);
        let full = DiskSpace { free: 0, ..disk };
        assert!(compute_capacity(full, 0, 0, NO_LIMITS, 150).is_exhausted());
    }
}
