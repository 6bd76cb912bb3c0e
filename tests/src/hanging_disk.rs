//! A disk that hangs on demand: writers block, and no signal interrupts them. It is a loop-mounted file system that
//! gets frozen. Requires root, loop devices, `mkfs.ext4` (Debian package e2fsprogs) and `fsfreeze` (util-linux).

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const IMAGE_BYTES: u64 = 600 << 20;

/// A mounted file system that can be frozen. It is unmounted on drop.
#[derive(Debug)]
pub struct HangingDisk {
    dir: TempDir,
}

/// Keeps the disk frozen until dropped. Drop it before waiting for processes that write to the disk.
#[derive(Debug)]
#[must_use]
pub struct FreezeGuard(PathBuf);

impl HangingDisk {
    /// Returns `None` and reports the test as skipped if the file system cannot be mounted.
    ///
    /// # Panics
    /// If there is not enough free space for the image file.
    pub fn new() -> Option<Self> {
        let dir = tempfile::tempdir().expect("temporary directory");
        let disk = Self { dir };
        let image = disk.dir.path().join("image");
        File::create(&image)
            .and_then(|file| file.set_len(IMAGE_BYTES))
            .expect("a file");
        std::fs::create_dir(disk.path()).expect("a directory");
        let image = image.display().to_string();
        let path = disk.path().display().to_string();
        let is_mounted = run("mkfs.ext4", &["-q", &image]) && run("mount", &["-o", "loop", &image, &path]);
        if !is_mounted || !disk.can_freeze() {
            common_testing::skip::skip_test("needs root, loop devices, mkfs.ext4 and fsfreeze");
            return None;
        }
        Some(disk)
    }

    pub fn path(&self) -> PathBuf {
        self.dir.path().join("disk")
    }

    /// Freezes the disk.
    ///
    /// # Panics
    /// If `fsfreeze` fails.
    pub fn hang(&self) -> FreezeGuard {
        let hang = FreezeGuard(self.path());
        assert!(freeze("--freeze", &hang.0), "fsfreeze");
        hang
    }

    fn can_freeze(&self) -> bool {
        freeze("--freeze", &self.path()) && freeze("--unfreeze", &self.path())
    }
}

impl Drop for HangingDisk {
    fn drop(&mut self) {
        // Lazy unmount: the file system stays until all open files on it are closed.
        run("umount", &["-l", &self.path().display().to_string()]);
    }
}

impl Drop for FreezeGuard {
    fn drop(&mut self) {
        freeze("--unfreeze", &self.0);
    }
}

fn freeze(flag: &str, path: &Path) -> bool {
    run("fsfreeze", &[flag, &path.display().to_string()])
}

fn run(binary: &str, arguments: &[&str]) -> bool {
    let output = Command::new(binary).args(arguments).output();
    output.is_ok_and(|output| output.status.success())
}
