//! Free and total space of the disk.

use std::io;
use std::path::Path;

/// The file system that holds the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskSpace {
    /// Bytes that an unprivileged process may still write
    pub free: u64,
    pub total: u64,
}

impl DiskSpace {
    /// Returns the space after deleting `bytes` bytes of files.
    pub(crate) fn after_freeing(self, bytes: u64) -> Self {
        Self {
            free: self.free.saturating_add(bytes).min(self.total),
            ..self
        }
    }

    /// Returns the space of the file system that contains `path`.
    pub fn for_path(path: &Path) -> io::Result<Self> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(Self {
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_has_a_size() {
        let space = DiskSpace::for_path(&std::env::temp_dir()).unwrap();
        assert!(space.total > 0 && space.free <= space.total);
    }
}
