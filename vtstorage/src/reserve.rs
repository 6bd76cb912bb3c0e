//! Disk space that is kept for when there is none. RocksDB writes while it opens, and the consensus must write to have
//! a leader: without some space a node on a full disk could not even answer queries. Pieces of a file are given back
//! then, and the file is filled again when there is room.

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// How much is kept, and how much is given back at a time: opening both stores takes about a megabyte.
const SIZE: u64 = 32 << 20;
const PIECE: u64 = 4 << 20;
/// It is filled only where much more than that is free.
const PLENTY: u64 = 4 * SIZE;
/// Where more than this is free, one piece will do: a disk does not fill between two looks at it, but it may while the node is
/// stopped. So small stores on large disks take little more space than their spans.
const AMPLE: u64 = 16 << 30;

/// A file that takes space.
#[derive(Debug)]
pub(crate) struct Reserve(Mutex<File>);

impl Reserve {
    /// Opens the file, or makes an empty one.
    ///
    /// # Errors
    /// When it cannot be made.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        Ok(Self(Mutex::new(file)))
    }

    /// Gives a piece back to the file system. False if there is none left.
    pub(crate) fn give_back(&self) -> bool {
        let file = self.0.lock();
        let length = file.metadata().map_or(0, |file| file.len());
        if length == 0 {
            return false;
        }
        let left = length.saturating_sub(PIECE);
        tracing::warn!(
            left_bytes = left,
            "the disk is full: releasing part of the reserved space"
        );
        file.set_len(left).is_ok()
    }

    /// Whether there is room for so many more bytes. A file system says how much is free on it, and not what a quota leaves of
    /// that.
    pub(crate) fn could_grow(&self, bytes: u64) -> bool {
        let file = self.0.lock();
        let Ok(length) = file.metadata().map(|file| file.len()) else {
            return true;
        };
        let grown = fallocate(&*file, FallocateFlags::empty(), length, bytes);
        // Also what a failed attempt has taken.
        if let Err(error) = file.set_len(length) {
            tracing::warn!(%error, "cannot release the disk space allocated by a free space probe");
        }
        !matches!(grown, Err(Errno::NOSPC | Errno::DQUOT))
    }

    /// Fills it as far as is necessary with `free` bytes on the file system, if they allow that.
    pub(crate) fn fill(&self, free: u64) {
        let size = if free < AMPLE { SIZE } else { PIECE };
        let file = self.0.lock();
        let is_filled = file.metadata().is_ok_and(|file| file.len() >= size);
        if free < PLENTY || is_filled {
            return;
        }
        // Not all file systems can; then there is no reserve.
        if let Err(error) = fallocate(&*file, FallocateFlags::empty(), 0, size) {
            tracing::debug!(%error, "no disk space can be reserved");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::small_disk::SmallDisk;

    #[test]
    fn it_finds_out_whether_there_is_room() {
        let Some(disk) = SmallDisk::new(8) else { return };
        let reserve = Reserve::open(&disk.path().join("reserve")).unwrap();
        assert!(reserve.could_grow(4 << 20) && !reserve.could_grow(16 << 20));
        assert!(reserve.could_grow(4 << 20), "nothing is left of the attempt");
        disk.fill();
        assert!(!reserve.could_grow(1 << 20));
    }

    #[test]
    fn it_is_given_back_in_pieces_and_filled_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("reserve");
        let reserve = Reserve::open(&path).unwrap();
        let length = || std::fs::metadata(&path).unwrap().len();
        reserve.fill(PLENTY - 1);
        assert!(length() == 0 && !reserve.give_back());
        reserve.fill(AMPLE);
        if length() == 0 {
            common::skip::skip_test("needs a file system with fallocate");
            return;
        }
        assert_eq!(length(), PIECE);
        reserve.fill(AMPLE - 1);
        assert!(length() == SIZE && reserve.give_back() && length() == SIZE - PIECE);
        reserve.fill(PLENTY);
        assert_eq!(length(), SIZE);
    }
}
