//! How much room there is for spans: by the size of the disk, by what others have on it, and by the flags. It decides and touches
//! nothing.

use super::space::Bounds;
use crate::engine::store::setup::disk_space::DiskSpace;
use common::cluster::Room;

/// So much is free at most on a disk that is not too full: 15 % of a huge one would be wasted.
const MOST_FREE: u64 = 200 << 30;

/// What is to stay free on a disk of `total` bytes that may be full to so many percent; 0 is for all of it.
pub(crate) fn headroom(total: u64, max_percent: u8) -> u64 {
    match max_percent {
        0 => 0,
        percent => (total / 100 * u64::from(100u8.saturating_sub(percent))).min(MOST_FREE),
    }
}

/// The bin leaves so much free at most. It lasts until a cluster has emptied it, however fast spans come.
const MOST_BESIDE_BIN: u64 = 2 << 30;

/// How many bytes more have to be free for the bin to stay, where writes are refused below `floor` free bytes.
pub(crate) fn shortage(disk: DiskSpace, floor: u64) -> u64 {
    let margin = (disk.total / 20).min(MOST_BESIDE_BIN);
    floor.saturating_add(margin).saturating_sub(disk.free)
}

/// The room for `data` bytes of spans, which lie on the disk already, as `hints` do. `headroom` is to stay free.
pub(crate) fn room(disk: DiskSpace, data: u64, hints: u64, bounds: Bounds, headroom: u64) -> Room {
    let used = disk.total.saturating_sub(disk.free);
    let foreign = used.saturating_sub(data).saturating_sub(hints);
    let by_disk = disk.total.saturating_sub(headroom).saturating_sub(foreign);
    let by_percent = match bounds.max_percent {
        0 => u64::MAX,
        percent => (disk.total / 100 * u64::from(percent)).saturating_sub(foreign),
    };
    let by_bytes = match bounds.max_bytes {
        0 => u64::MAX,
        max => max,
    };
    Room {
        disk: disk.total,
        data,
        limit: by_disk.min(by_percent).min(by_bytes),
        foreign,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Bounds = Bounds {
        max_bytes: 0,
        max_percent: 0,
    };

    #[test]
    fn a_huge_disk_need_not_keep_a_share_of_it_free() {
        assert_eq!(headroom(1_000, 85), 150);
        assert_eq!(headroom(1_000, 0), 0);
        assert_eq!(headroom(20 << 40, 85), 200 << 30);
    }

    #[test]
    fn the_closest_bound_counts_and_files_of_others_take_room() {
        let disk = DiskSpace {
            free: 400,
            total: 1_000,
        };
        let limit = |bounds| room(disk, 300, 100, bounds, 150).limit;
        assert_eq!(limit(NONE), 650, "200 are others'");
        let percent = Bounds {
            max_percent: 70,
            ..NONE
        };
        assert_eq!(limit(percent), 500);
        let bytes = Bounds { max_bytes: 450, ..NONE };
        assert_eq!(limit(bytes), 450);
        let full = DiskSpace { free: 0, ..disk };
        assert!(room(full, 0, 0, NONE, 150).is_short());
    }
}
