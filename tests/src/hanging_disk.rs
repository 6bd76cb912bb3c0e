//! A disk that hangs when it is told to: whoever writes to it waits, and no signal ends that. It is a file system in a file, which
//! is frozen. Needs root, loop devices, `mkfs.ext4` (Debian package e2fsprogs) and `fsfreeze` (util-linux).

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const SIZE: u64 = 600 << 20;

/// It is unmounted when it is dropped.
#[derive(Debug)]
pub struct HangingDisk {
    dir: TempDir,
}

/// The disk hangs until this is dropped. To be dropped before processes that write to the disk are waited for.
#[derive(Debug)]
#[must_use]
pub struct Hang(PathBuf);

impl HangingDisk {
    /// `None`, with a line that says so, where nothing can be mounted.
    ///
    /// # Panics
    /// When there is no room for its file.
    pub fn new() -> Option<Self> {
        let dir = tempfile::tempdir().expect("temporary directory");
        let disk = Self { dir };
        let image = disk.dir.path().join("image");
        File::create(&image)
            .and_then(|file| file.set_len(SIZE))
            .expect("a file");
        std::fs::create_dir(disk.path()).expect("a directory");
        let (image, path) = (image.display().to_string(), disk.path().display().to_string());
        let is_mounted = run("mkfs.ext4", &["-q", &image]) && run("mount", &["-o", "loop", &image, &path]);
        if !is_mounted || !disk.can_freeze() {
            common::skip::skip_test("needs root, loop devices, mkfs.ext4 and fsfreeze");
            return None;
        }
        Some(disk)
    }

    pub fn path(&self) -> PathBuf {
        self.dir.path().join("disk")
    }

    /// Has it hang from now on.
    ///
    /// # Panics
    /// When that fails.
    pub fn hang(&self) -> Hang {
        let hang = Hang(self.path());
        assert!(freeze("--freeze", &hang.0), "fsfreeze");
        hang
    }

    fn can_freeze(&self) -> bool {
        freeze("--freeze", &self.path()) && freeze("--unfreeze", &self.path())
    }
}

impl Drop for HangingDisk {
    fn drop(&mut self) {
        // Whoever still has files on it keeps it until they are closed.
        run("umount", &["-l", &self.path().display().to_string()]);
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        freeze("--unfreeze", &self.0);
    }
}

fn freeze(how: &str, path: &Path) -> bool {
    run("fsfreeze", &[how, &path.display().to_string()])
}

fn run(program: &str, arguments: &[&str]) -> bool {
    let output = Command::new(program).args(arguments).output();
    output.is_ok_and(|output| output.status.success())
}
