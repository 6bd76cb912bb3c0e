//! The minimum free disk space, below which the node rejects writes.

use crate::store::setup::disk_space::DiskSpace;

/// True if a node with this disk `space` rejects writes. Once it does, slightly more than `floor` must be free before
/// it resumes, so that it does not flap.
pub(crate) fn is_read_only(space: DiskSpace, floor: u64, was_read_only: bool) -> bool {
    let floor = if was_read_only {
        free_bytes_to_resume(floor)
    } else {
        floor
    };
    space.free < floor
}

/// Returns the free space with which a read-only node accepts writes again.
pub(crate) fn free_bytes_to_resume(floor: u64) -> u64 {
    floor.saturating_add(floor / 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_mode_has_hysteresis() {
        let free = |free| DiskSpace { free, total: 1_000 };
        assert!(is_read_only(free(99), 100, false));
        assert!(!is_read_only(free(100), 100, false));
        assert!(is_read_only(free(104), 100, true));
        assert!(!is_read_only(free(105), 100, true));
        assert!(!is_read_only(free(0), 0, true));
    }
}
