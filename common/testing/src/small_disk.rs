//! A small, dedicated file system for tests that fill the disk. Mounting it requires root.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// A small tmpfs, which is unmounted on drop.
pub struct SmallDisk(TempDir);

impl SmallDisk {
    /// Mounts the file system. Returns `None` and reports the test as skipped if mounting fails.
    pub fn new(mib: u64) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let size = format!("size={mib}m");
        let mount = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "tmpfs"])
            .arg(dir.path())
            .output();
        if mount.is_ok_and(|mount| mount.status.success()) {
            return Some(Self(dir));
        }
        crate::skip::skip_test("needs root to mount a small file system");
        None
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn used_bytes(&self) -> u64 {
        let stat = rustix::fs::statvfs(self.path()).unwrap();
        (stat.f_blocks - stat.f_bavail) * stat.f_frsize
    }

    /// Changes the size of the file system, which must not be less than its contents.
    pub fn resize(&self, bytes: u64) {
        let options = format!("remount,size={bytes}");
        let remounted = Command::new("mount").args(["-o", &options]).arg(self.path()).status();
        assert!(remounted.is_ok_and(|status| status.success()), "remount");
    }

    /// Fills the file system completely.
    pub fn fill(&self) {
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(self.filler_path())
            .unwrap();
        for size in [1 << 20, 4 << 10] {
            let bytes = vec![1; size];
            while file.write_all(&bytes).is_ok() {}
        }
    }

    /// Allocates space until this fraction of the file system is in use.
    #[allow(dead_code, reason = "not all tests need it")]
    pub fn fill_to(&self, fraction: f64) {
        let stat = rustix::fs::statvfs(self.path()).unwrap();
        let size = stat.f_blocks * stat.f_frsize;
        let free = stat.f_bavail * stat.f_frsize;
        let to_allocate = (size as f64 * fraction) as u64 - (size - free);
        let file = File::options()
            .create(true)
            .append(true)
            .open(self.filler_path())
            .unwrap();
        rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, to_allocate).unwrap();
    }

    pub fn free_space(&self) {
        std::fs::remove_file(self.filler_path()).unwrap();
    }

    fn filler_path(&self) -> std::path::PathBuf {
        self.path().join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazy unmount: the file system remains until all open files on it are closed.
        let unmounted = Command::new("umount").arg("-l").arg(self.path()).status();
        assert!(unmounted.is_ok_and(|status| status.success()), "umount");
    }
}
