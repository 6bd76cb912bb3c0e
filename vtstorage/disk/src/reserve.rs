//! Disk space that is reserved for when the disk is full. RocksDB writes while it opens, and Raft must write to elect a
//! leader, so without some free space a node on a full disk could not even serve queries. The reserve file is then
//! released in steps, and is refilled when there is free space again. It also lets a full node drop the spans that have
//! moved to other nodes, which takes space before it frees any.

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// Size of the reserve, and the amount released at a time. Opening both stores takes about a megabyte.
const RESERVE_BYTES: u64 = 32 << 20;
const RELEASE_STEP_BYTES: u64 = 4 << 20;
/// The part of the reserve that [`DiskReserve::release`] leaves for Raft and for the next start.
const ESSENTIAL_BYTES: u64 = 2 * RELEASE_STEP_BYTES;
/// The reserve is filled only if much more than its size is free.
const MIN_FREE_BYTES_TO_FILL: u64 = 4 * RESERVE_BYTES;
/// With more free space than this, one step is enough: the disk cannot fill up between two checks, but it may while the
/// node is stopped. So a small store on a large disk takes little more space than its spans.
const AMPLE_FREE_BYTES: u64 = 16 << 30;

/// A file whose only purpose is to reserve disk space.
#[derive(Debug)]
pub struct DiskReserve(Mutex<File>);

impl DiskReserve {
    /// Opens the file, or creates an empty one.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        Ok(Self(Mutex::new(file)))
    }

    /// Releases one step of the reserve to the file system. Returns false if nothing is left.
    pub fn release_step(&self) -> bool {
        let file = self.0.lock();
        let length = file.metadata().map_or(0, |file| file.len());
        length > 0 && shrink(&file, length.saturating_sub(RELEASE_STEP_BYTES))
    }

    /// Releases at least `bytes`, or nothing if the reserve cannot spare that much. Returns true if it released any.
    pub fn release(&self, bytes: u64) -> bool {
        let file = self.0.lock();
        let length = file.metadata().map_or(0, |file| file.len());
        let remaining = length.saturating_sub(bytes.div_ceil(RELEASE_STEP_BYTES).saturating_mul(RELEASE_STEP_BYTES));
        bytes > 0 && remaining >= ESSENTIAL_BYTES && shrink(&file, remaining)
    }

    /// True if the node can start again with `free` bytes on the file system, without the essential part of the
    /// reserve. Repeated restarts would otherwise use that up.
    pub fn can_afford_restart(&self, free: u64) -> bool {
        let length = self.0.lock().metadata().map_or(0, |file| file.len());
        free.saturating_add(length.saturating_sub(ESSENTIAL_BYTES)) >= RELEASE_STEP_BYTES
    }

    /// Tests whether `bytes` more can be allocated. The free space that a file system reports does not account for
    /// quotas.
    pub fn can_allocate(&self, bytes: u64) -> bool {
        let file = self.0.lock();
        let Ok(length) = file.metadata().map(|file| file.len()) else {
            return true;
        };
        let grown = fallocate(&*file, FallocateFlags::empty(), length, bytes);
        // Release the probe. A failed attempt may also have allocated some space.
        if let Err(error) = file.set_len(length) {
            tracing::warn!(%error, "cannot release the disk space allocated by a free space probe");
        }
        !matches!(grown, Err(Errno::NOSPC | Errno::DQUOT))
    }

    /// Grows the reserve to the size that `free` bytes on the file system call for, if there is enough space.
    /// `extra_bytes` are added to its full size.
    pub fn fill(&self, free: u64, extra_bytes: u64) {
        let size = if free >= AMPLE_FREE_BYTES {
            RELEASE_STEP_BYTES
        } else if free >= MIN_FREE_BYTES_TO_FILL + 2 * extra_bytes {
            RESERVE_BYTES + extra_bytes
        } else {
            RESERVE_BYTES
        };
        let file = self.0.lock();
        let is_filled = file.metadata().is_ok_and(|file| file.len() >= size);
        if free < MIN_FREE_BYTES_TO_FILL || is_filled {
            return;
        }
        // Not all file systems support `fallocate`. There is no reserve on those.
        if let Err(error) = fallocate(&*file, FallocateFlags::empty(), 0, size) {
            tracing::debug!(%error, "no disk space can be reserved");
        }
    }
}

fn shrink(file: &File, left_bytes: u64) -> bool {
    tracing::warn!(left_bytes, "the disk is full: releasing part of the reserved space");
    file.set_len(left_bytes).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_testing::small_disk::SmallDisk;

    #[test]
    fn probe_detects_whether_space_can_be_allocated() {
        let Some(disk) = SmallDisk::new(8) else { return };
        let reserve = DiskReserve::open(&disk.path().join("reserve")).unwrap();
        assert!(reserve.can_allocate(4 << 20) && !reserve.can_allocate(16 << 20));
        assert!(reserve.can_allocate(4 << 20), "the failed probe must release its space");
        disk.fill();
        assert!(!reserve.can_allocate(1 << 20));
    }

    #[test]
    fn reserve_is_released_in_steps_and_refilled() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("reserve");
        let reserve = DiskReserve::open(&path).unwrap();
        let length = || std::fs::metadata(&path).unwrap().len();
        reserve.fill(MIN_FREE_BYTES_TO_FILL - 1, 0);
        assert!(length() == 0 && !reserve.release_step());
        reserve.fill(AMPLE_FREE_BYTES, 0);
        if length() == 0 {
            common_testing::skip::skip_test("needs a file system with fallocate");
            return;
        }
        assert_eq!(length(), RELEASE_STEP_BYTES);
        reserve.fill(AMPLE_FREE_BYTES - 1, 0);
        assert!(length() == RESERVE_BYTES && reserve.release_step() && length() == RESERVE_BYTES - RELEASE_STEP_BYTES);
        reserve.fill(MIN_FREE_BYTES_TO_FILL, 0);
        assert_eq!(length(), RESERVE_BYTES);
        reserve.fill(MIN_FREE_BYTES_TO_FILL, RELEASE_STEP_BYTES);
        assert_eq!(length(), RESERVE_BYTES);
        reserve.fill(AMPLE_FREE_BYTES - 1, RELEASE_STEP_BYTES);
        assert_eq!(length(), RESERVE_BYTES + RELEASE_STEP_BYTES);
    }

    #[test]
    fn restart_needs_free_space_or_a_spare_step() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let reserve = DiskReserve::open(file.path()).unwrap();
        assert!(reserve.can_afford_restart(RELEASE_STEP_BYTES));
        assert!(!reserve.can_afford_restart(RELEASE_STEP_BYTES - 1));
        file.as_file().set_len(ESSENTIAL_BYTES + RELEASE_STEP_BYTES).unwrap();
        assert!(reserve.can_afford_restart(0));
        assert!(reserve.release_step());
        assert!(!reserve.can_afford_restart(0));
    }

    #[test]
    fn release_is_all_or_nothing_and_leaves_space_for_raft() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(RESERVE_BYTES).unwrap();
        let reserve = DiskReserve::open(file.path()).unwrap();
        assert!(!reserve.release(0));
        assert!(!reserve.release(RESERVE_BYTES));
        assert!(reserve.release(RESERVE_BYTES - ESSENTIAL_BYTES - 1));
        assert!(!reserve.release(1));
        assert_eq!(file.as_file().metadata().unwrap().len(), ESSENTIAL_BYTES);
    }
}
