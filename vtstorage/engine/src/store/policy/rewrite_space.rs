//! How much disk space a rewrite may use, and how large its steps are. Steps are a share of the store, so that they
//! are small on a small disk, and few on a large one.

use crate::store::setup::disk_space::DiskSpace;

const STEPS_PER_STORE: u64 = 64;
const MIN_STEP_BYTES: u64 = 64 << 10;
pub(crate) const MAX_STEP_BYTES: u64 = 64 << 20;

/// Upper bound for the margin above the floor that is left for the spans that arrive during a step.
const MAX_INGESTION_MARGIN_BYTES: u64 = 256 << 20;
/// Never used by rewrites. RocksDB's manifest and the Raft log must be able to grow.
const METADATA_MARGIN_BYTES: u64 = 1 << 20;

/// Returns how many bytes of replaced blocks may accumulate before their space is returned to the file system.
pub(crate) fn step_bytes(store_bytes: u64) -> u64 {
    (store_bytes / STEPS_PER_STORE).clamp(MIN_STEP_BYTES, MAX_STEP_BYTES)
}

/// Returns how many bytes of replaced blocks readers may pin before rewrites wait for them.
pub(crate) fn max_pinned_bytes(store_bytes: u64) -> u64 {
    (2 * (store_bytes / STEPS_PER_STORE)).max(MIN_STEP_BYTES)
}

/// Returns the space that ingestion must leave, so that a full disk can still be freed by rewrites: one step of new
/// blocks, the copy of one file, and as much again for hints and logs.
pub(crate) fn working_bytes(store_bytes: u64) -> u64 {
    3 * (store_bytes / STEPS_PER_STORE).min(MAX_STEP_BYTES)
}

/// The free space of a disk, and the claims on it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RewriteSpace {
    pub(crate) disk: DiskSpace,
    pub(crate) store_bytes: u64,
    /// Writes are rejected if less than this would be free once the unwritten data is on disk.
    pub(crate) min_free_bytes: u64,
    /// The space that heads, memtables and running rewrites will take.
    pub(crate) unwritten_bytes: u64,
}

impl RewriteSpace {
    /// The space that ingestion does not need. Any rewrite may use it.
    pub(crate) fn spare_bytes(self) -> u64 {
        let margin = (self.disk.total / 100).min(MAX_INGESTION_MARGIN_BYTES);
        self.unclaimed_bytes()
            .saturating_sub(self.min_free_bytes)
            .saturating_sub(margin)
    }

    /// The space for a rewrite that returns it at the end of its step. It includes the minimum free space.
    pub(crate) fn borrowable_bytes(self) -> u64 {
        self.unclaimed_bytes().saturating_sub(METADATA_MARGIN_BYTES)
    }

    /// True if the disk can afford rewrites whose old files stay, for example in a snapshot.
    pub(crate) fn is_ample(self) -> bool {
        self.spare_bytes() > self.store_bytes.min(self.disk.total / 4)
    }

    fn unclaimed_bytes(self) -> u64 {
        self.disk.free.saturating_sub(self.unwritten_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_ingestion_has_filled_has_space_for_two_steps() {
        for store_bytes in [50 << 20, 1 << 30, 4 << 40] {
            let min_free_bytes = working_bytes(store_bytes).max(10_000_000);
            let space = RewriteSpace {
                disk: DiskSpace {
                    free: min_free_bytes,
                    total: store_bytes + min_free_bytes,
                },
                store_bytes,
                min_free_bytes,
                unwritten_bytes: 0,
            };
            assert!(space.spare_bytes() == 0 && !space.is_ample());
            assert!(space.borrowable_bytes() >= 2 * step_bytes(store_bytes));
        }
    }
}
