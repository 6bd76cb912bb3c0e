//! Determines how much memory the process may use: the machine's memory, or a lower cgroup limit, as in containers.

use procfs::process::Process;
use procfs::{FromRead as _, ProcessCGroup, ProcessCGroups};
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the number of bytes that the process may use, or `None` if neither the system nor a cgroup reports it.
pub(super) fn available_memory() -> Option<u64> {
    read_memory_limit(Path::new("/"))
}

/// Returns the resident memory of the process, without mapped files, which the kernel can reclaim.
pub(super) fn resident_memory() -> Option<u64> {
    Process::myself().ok()?.status().ok()?.rssanon?.checked_mul(1_024)
}

fn read_memory_limit(root: &Path) -> Option<u64> {
    let cgroups = ProcessCGroups::from_file(root.join("proc/self/cgroup"));
    let limits = cgroups.iter().flatten().filter_map(|cgroup| cgroup_limit(root, cgroup));
    limits.chain(machine_memory(root)).min()
}

/// `procfs::Meminfo` fails unless a dozen other fields exist, which an emulated `/proc` need not have.
fn machine_memory(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let size = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = size.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1_024)
}

/// Returns the limit of a cgroup v2, which names no controllers, or of the memory controller of cgroup v1.
fn cgroup_limit(root: &Path, cgroup: &ProcessCGroup) -> Option<u64> {
    let (top, files): (_, &[&str]) = match cgroup.controllers.as_slice() {
        // Above `memory.high`, a process without swap is throttled until it hardly runs.
        [] => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
        names if names.iter().any(|name| name == "memory") => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    // A cgroup is also bound by the limits of its ancestors. In a container, the path may be the host's and not exist;
    // the root is then the container's own cgroup.
    let top = root.join(top);
    let mut groups: Vec<PathBuf> = vec![top.clone()];
    for name in cgroup
        .pathname
        .split('/')
        .filter(|name| !matches!(*name, "" | "." | ".."))
    {
        groups.extend(groups.last().map(|parent| parent.join(name)));
    }
    let files = groups
        .iter()
        .flat_map(|group| files.iter().map(|file| group.join(file)));
    // An unlimited cgroup has the value `max`, or a number larger than any memory.
    let limits = files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    limits.chain(hierarchical_limit(&top)).min()
}

/// Returns the limit that cgroup v1 reports for ancestors that a container cannot see, such as its pod.
fn hierarchical_limit(group: &Path) -> Option<u64> {
    let statistics = fs::read_to_string(group.join("memory.stat")).ok()?;
    let limit = statistics
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit "))?;
    limit.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// Returns the memory limit of a system with these files.
    fn limit_for(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        read_memory_limit(root.path())
    }

    const MACHINE: (&str, &str) = ("proc/meminfo", "MemTotal:       16777216 kB\nMemFree:        1 kB\n");

    #[test]
    fn lowest_limit_applies() {
        assert_eq!(limit_for(&[]), None);
        assert_eq!(limit_for(&[MACHINE]), Some(16 * GIB));
        let cgroup_v2 = ("proc/self/cgroup", "0::/a/b\n");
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
            (vec![limit("sys/fs/cgroup/a/memory.high", "1073741824\n")], GIB),
            // A container without its own cgroup namespace.
            (vec![limit("sys/fs/cgroup/memory.max", "1073741824\n")], GIB),
        ] {
            assert_eq!(
                limit_for(&[&[MACHINE, cgroup_v2], files.as_slice()].concat()),
                Some(expected),
                "{files:?}"
            );
        }
    }

    #[test]
    fn limit_of_a_hidden_ancestor_applies() {
        let statistics = (
            "sys/fs/cgroup/memory/memory.stat",
            "rss 1\nhierarchical_memory_limit 1073741824\n",
        );
        assert_eq!(
            limit_for(&[MACHINE, ("proc/self/cgroup", "4:memory:/\n"), statistics]),
            Some(GIB)
        );
    }

    #[test]
    fn cgroup_v1_limits_apply() {
        let groups = ("proc/self/cgroup", "5:devices:/\n4:cpu,memory:/a\n0::/\n");
        let unlimited = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        let limited = ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "1073741824\n");
        assert_eq!(limit_for(&[MACHINE, groups, unlimited]), Some(16 * GIB));
        assert_eq!(limit_for(&[MACHINE, groups, unlimited, limited]), Some(GIB));
    }

    #[test]
    fn limit_of_this_system_is_plausible() {
        assert!(available_memory().is_none_or(|bytes| bytes > 1 << 20));
    }
}
