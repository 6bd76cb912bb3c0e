//! A cgroup with a memory limit, as in a container, for testing behavior under memory pressure. Requires root and the
//! memory controller of cgroup v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// A child of this process's cgroup. It is removed on drop; its processes must have exited by then.
#[derive(Debug)]
pub struct MemoryCgroup {
    path: PathBuf,
    version: CgroupVersion,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CgroupVersion {
    Version1,
    Version2,
}

impl MemoryCgroup {
    /// Returns `None` if no cgroup can be created. Under cgroup v2, even root cannot subdivide one that has processes.
    pub fn new(bytes: u64) -> Option<Self> {
        static NEXT_ID: AtomicU32 = AtomicU32::new(0);
        let (parent, version) = current_cgroup()?;
        if version == CgroupVersion::Version2 {
            // The controller may already be enabled, in which case this write can fail.
            let _ = fs::write(parent.join("cgroup.subtree_control"), "+memory");
        }
        let number = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("vt{}x{number}", std::process::id()));
        fs::create_dir(&path).ok()?;
        let group = Self { path, version };
        let limit = group.file("memory.limit_in_bytes", "memory.max");
        fs::write(limit, bytes.to_string()).ok()?;
        Some(group)
    }

    fn file(&self, v1_name: &str, v2_name: &str) -> PathBuf {
        self.path.join(match self.version {
            CgroupVersion::Version1 => v1_name,
            CgroupVersion::Version2 => v2_name,
        })
    }

    /// Returns the command prefix that runs a process in this cgroup.
    pub fn command_prefix(&self) -> [String; 4] {
        let enter = format!("echo $$ >'{}' && exec \"$@\"", self.path.join("cgroup.procs").display());
        ["sh".to_owned(), "-c".to_owned(), enter, "sh".to_owned()]
    }

    /// Returns the number of processes killed by the OOM killer in this cgroup.
    ///
    /// # Panics
    /// If the kernel does not report it.
    pub fn oom_kills(&self) -> u64 {
        let events = fs::read_to_string(self.file("memory.oom_control", "memory.events")).expect("the cgroup's events");
        let killed = events.lines().find_map(|line| line.strip_prefix("oom_kill "));
        killed.and_then(|killed| killed.parse().ok()).expect("a number")
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // A cgroup that still has processes is left behind: either the test has already failed, or its server is
        // dropped later.
        let _ = fs::remove_dir(&self.path);
    }
}

/// Returns the directory and version of this process's cgroup that has the memory controller.
fn current_cgroup() -> Option<(PathBuf, CgroupVersion)> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let find = |mount_point: &str, version, matches_controllers: &dyn Fn(&str) -> bool| {
        let line = groups
            .lines()
            .find(|line| line.split(':').nth(1).is_some_and(matches_controllers))?;
        let path = Path::new(mount_point).join(line.splitn(3, ':').nth(2)?.trim_start_matches('/'));
        path.join("cgroup.procs").exists().then_some((path, version))
    };
    let has_memory = |names: &str| names.split(',').any(|name| name == "memory");
    find("/sys/fs/cgroup/memory", CgroupVersion::Version1, &has_memory)
        .or_else(|| find("/sys/fs/cgroup", CgroupVersion::Version2, &str::is_empty))
}
