//! How much memory the process may use: what the machine has, or less where a control group allows less, as containers do.

use std::fs;
use std::path::{Path, PathBuf};

/// Bytes that the process may use, unless neither the system nor a control group says it.
pub fn available_memory() -> Option<u64> {
    memory_under(Path::new("/"))
}

/// What is left of [`available_memory`] beside `taken` bytes that parts of the program may take without asking.
pub fn memory_beside(taken: u64) -> Option<u64> {
    available_memory().map(|all| all.saturating_sub(taken))
}

/// Whether the process has taken three quarters of [`available_memory`].
pub fn is_memory_nearly_full() -> bool {
    let taken = bytes_in(Path::new("/proc/self/status"), "RssAnon:");
    taken
        .zip(available_memory())
        .is_some_and(|(taken, all)| taken > all / 4 * 3)
}

fn memory_under(root: &Path) -> Option<u64> {
    let machine = bytes_in(&root.join("proc/meminfo"), "MemTotal:");
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().filter_map(|line| group_limit(root, line));
    limits.chain(machine).min()
}

/// Reads a line such as `MemTotal: 1024 kB`.
fn bytes_in(file: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let size = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = size.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1_024)
}

/// The limit of a group, named by a line such as `0::/a/b` (version 2) or `4:memory:/a/b` (version 1).
fn group_limit(root: &Path, line: &str) -> Option<u64> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (controllers, path) = (fields.next()?, fields.next()?);
    let (top, file) = match controllers {
        "" => ("sys/fs/cgroup", "memory.max"),
        names if names.split(',').any(|name| name == "memory") => ("sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    // Each group is within the limits of those above it. In a container the path may be that of the host, which is not there;
    // the top is the container's own group then.
    let top = root.join(top);
    let mut groups: Vec<PathBuf> = vec![top.clone()];
    for name in path.split('/').filter(|name| !matches!(*name, "" | "." | "..")) {
        groups.extend(groups.last().map(|above| above.join(name)));
    }
    let limit = |group: &PathBuf| fs::read_to_string(group.join(file)).ok()?.trim().parse().ok();
    // Without a limit it is `max`, or a number beyond any memory.
    groups.iter().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// The memory under a system with these files.
    fn found(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_under(root.path())
    }

    const MACHINE: (&str, &str) = ("proc/meminfo", "MemTotal:       16777216 kB\nMemFree:        1 kB\n");

    #[test]
    fn the_least_limit_holds() {
        assert_eq!(found(&[]), None);
        assert_eq!(found(&[MACHINE]), Some(16 * GIB));
        let second = ("proc/self/cgroup", "0::/a/b\n");
        let limit = |path, text| (path, text);
        for (files, expected) in [
            (vec![limit("sys/fs/cgroup/a/b/memory.max", "max\n")], 16 * GIB),
            (vec![limit("sys/fs/cgroup/a/b/memory.max", "1073741824\n")], GIB),
            (
                vec![
                    limit("sys/fs/cgroup/a/b/memory.max", "4294967296\n"),
                    limit("sys/fs/cgroup/a/memory.max", "2147483648\n"),
                ],
                2 * GIB,
            ),
            // In a container, without a namespace of its own.
            (vec![limit("sys/fs/cgroup/memory.max", "1073741824\n")], GIB),
        ] {
            assert_eq!(
                found(&[&[MACHINE, second], files.as_slice()].concat()),
                Some(expected),
                "{files:?}"
            );
        }
    }

    #[test]
    fn groups_of_the_first_version_limit_too() {
        let groups = ("proc/self/cgroup", "5:devices:/\n4:cpu,memory:/a\n0::/\n");
        let unlimited = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        let limited = ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "1073741824\n");
        assert_eq!(found(&[MACHINE, groups, unlimited]), Some(16 * GIB));
        assert_eq!(found(&[MACHINE, groups, unlimited, limited]), Some(GIB));
    }

    #[test]
    fn this_system_tells() {
        assert!(available_memory().is_none_or(|bytes| bytes > 1 << 20));
    }
}
