//! A control group with a limit of memory, as containers have: for tests of what a program does where there is little.
//! Needs root, and a controller of memory of either version.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// A group below that of this process. It is removed when it is dropped; its processes must have ended by then.
#[derive(Debug)]
pub struct MemoryGroup {
    path: PathBuf,
    version: Version,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Version {
    One,
    Two,
}

impl MemoryGroup {
    /// `None`, with a line that says so, where no group can be made.
    pub fn new(bytes: u64) -> Option<Self> {
        let group = Self::below_own(bytes);
        if group.is_none() {
            common::skip::skip_test("needs root and a memory cgroup that it may subdivide");
        }
        group
    }

    fn below_own(bytes: u64) -> Option<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let (own, version) = own_group()?;
        if version == Version::Two {
            // It may be on already, and then this may be refused.
            let _ = fs::write(own.join("cgroup.subtree_control"), "+memory");
        }
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = own.join(format!("vt{}x{number}", std::process::id()));
        fs::create_dir(&path).ok()?;
        let group = Self { path, version };
        let limit = group.file("memory.limit_in_bytes", "memory.max");
        fs::write(limit, bytes.to_string()).ok()?;
        Some(group)
    }

    fn file(&self, one: &str, two: &str) -> PathBuf {
        self.path.join(match self.version {
            Version::One => one,
            Version::Two => two,
        })
    }

    /// What starts a program in the group.
    pub fn prefix(&self) -> [String; 4] {
        let enter = format!("echo $$ >'{}' && exec \"$@\"", self.path.join("cgroup.procs").display());
        ["sh".to_owned(), "-c".to_owned(), enter, "sh".to_owned()]
    }

    /// How many processes were killed because the group had no memory left.
    ///
    /// # Panics
    /// When the system does not say it.
    pub fn killed(&self) -> u64 {
        let events = fs::read_to_string(self.file("memory.oom_control", "memory.events")).expect("events of the group");
        let killed = events.lines().find_map(|line| line.strip_prefix("oom_kill "));
        killed.and_then(|killed| killed.parse().ok()).expect("a number")
    }
}

impl Drop for MemoryGroup {
    fn drop(&mut self) {
        // A group with processes stays: then the test has failed already, or its server is dropped later.
        let _ = fs::remove_dir(&self.path);
    }
}

/// The folder of this process's group that has a controller of memory.
fn own_group() -> Option<(PathBuf, Version)> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let find = |top: &str, version, is_it: &dyn Fn(&str) -> bool| {
        let line = groups.lines().find(|line| line.split(':').nth(1).is_some_and(is_it))?;
        let path = Path::new(top).join(line.splitn(3, ':').nth(2)?.trim_start_matches('/'));
        path.join("cgroup.procs").exists().then_some((path, version))
    };
    let has_memory = |names: &str| names.split(',').any(|name| name == "memory");
    find("/sys/fs/cgroup/memory", Version::One, &has_memory)
        .or_else(|| find("/sys/fs/cgroup", Version::Two, &str::is_empty))
}
