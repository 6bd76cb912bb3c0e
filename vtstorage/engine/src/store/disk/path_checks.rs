//! Detects paths at which the operator probably did not mean to create a new store: the disk is not mounted, or there
//! is a store next to them. New spans would go to the wrong place, and existing spans would be missing from every query
//! result.

use std::fs;
use std::path::{Path, PathBuf};

/// The format file, which every store has in its `data` directory.
const FORMAT_FILE: &str = "data/format";

/// Returns the reason why no store should be opened or created at `path`, if there is one.
pub(super) fn rejection_reason(path: &Path) -> Option<String> {
    let path = path.canonicalize().or_else(|_| std::path::absolute(path)).ok()?;
    // A snapshot is a complete store, but opening it in place would modify the backup.
    let is_new = !path.join(FORMAT_FILE).exists();
    let is_snapshot = path
        .parent()
        .and_then(Path::file_name)
        .is_some_and(|name| name == "snapshots");
    if let Some(store) = enclosing_store(&path).filter(|_| is_new || is_snapshot) {
        return Some(format!(
            "this path is inside the data directory {}: set --storageDataPath to that directory",
            store.display()
        ));
    }
    if !is_new {
        return None;
    }
    // Deleting that directory after the migration would delete the new store too.
    if path.join("partitions").is_dir() && path.join("flock.lock").exists() {
        return Some(
            "this path holds the data of VictoriaTraces, which vt cannot open: set --storageDataPath to a new \
             directory, and copy the spans with `vtctl import --victoriatraces URL`"
                .to_owned(),
        );
    }
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let mount_point = find_unmounted(&read("/etc/fstab"), &read("/proc/self/mountinfo"), &path)?;
    Some(format!(
        "the disk that /etc/fstab lists for {} is not mounted, so the node would start without its data: mount the disk",
        mount_point.display()
    ))
}

/// Returns the stores in direct subdirectories of `path`. An operator who meant one of them has specified its parent by
/// mistake.
pub(super) fn stores_below(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let folders = entries.map(|entry| entry.path());
    let mut stores: Vec<PathBuf> = folders.filter(|folder| folder.join(FORMAT_FILE).exists()).collect();
    stores.sort();
    stores
}

/// Returns the store that contains `path`, if `path` is in a directory that the store itself created.
fn enclosing_store(path: &Path) -> Option<PathBuf> {
    let is_store_subdirectory = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name == "data" || name == "meta" || name == "snapshots")
    };
    let inside = path.ancestors().take(2).find(|folder| is_store_subdirectory(folder))?;
    let store = inside.parent()?;
    store.join(FORMAT_FILE).exists().then(|| store.to_owned())
}

/// Returns the closest mount point above `path` in `fstab`, if it is not currently mounted.
fn find_unmounted(fstab: &str, mountinfo: &str, path: &Path) -> Option<PathBuf> {
    let expected = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    let expected = expected
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(unescape_mount_point);
    let nearest = expected
        .filter(|mount_point| path.starts_with(mount_point))
        .max_by_key(|mount_point| mount_point.components().count())?;
    let mut mounted = mountinfo
        .lines()
        .filter_map(|line| line.split_whitespace().nth(4))
        .map(unescape_mount_point);
    // If `mountinfo` is unreadable, the mount state is unknown.
    (!mountinfo.is_empty() && mounted.all(|mount_point| mount_point != nearest)).then_some(nearest)
}

/// Decodes a mount point. Both files escape whitespace as octal numbers.
fn unescape_mount_point(mount_point: &str) -> PathBuf {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes
        .iter()
        .fold(mount_point.to_owned(), |mount_point, (escaped, literal)| {
            mount_point.replace(escaped, literal)
        })
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FSTAB: &str =
        "# disks\nUUID=1 / ext4 defaults 0 1\nUUID=2 none swap sw 0 0\n/dev/sdb /var/lib/vt\\040data xfs noauto 0 2\n";
    const ROOT: &str = "25 1 8:1 / / rw - ext4 /dev/sda rw\n";

    #[test]
    fn unmounted_disk_is_detected() {
        let check = |mountinfo: &str, path: &str| find_unmounted(FSTAB, mountinfo, Path::new(path));
        let mount_point = Some(PathBuf::from("/var/lib/vt data"));
        assert_eq!(check(ROOT, "/var/lib/vt data"), mount_point);
        assert_eq!(check(ROOT, "/var/lib/vt data/node"), mount_point);
        let mounted = format!("{ROOT}30 25 8:16 / /var/lib/vt\\040data rw - xfs /dev/sdb rw\n");
        for (mountinfo, path) in [
            (&*mounted, "/var/lib/vt data/node"),
            (ROOT, "/var/lib/vt"),
            (ROOT, "/home/x"),
            ("", "/var/lib/vt data"),
        ] {
            assert_eq!(check(mountinfo, path), None, "{path}");
        }
        assert_eq!(find_unmounted("", ROOT, Path::new("/data")), None);
    }

    #[test]
    fn only_a_new_store_is_rejected_in_a_directory_of_victoriatraces() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path();
        fs::create_dir(path.join("partitions")).unwrap();
        fs::write(path.join("flock.lock"), "").unwrap();
        let reason = rejection_reason(path).unwrap();
        assert!(reason.contains("vtctl import"), "{reason}");

        fs::create_dir(path.join("data")).unwrap();
        fs::write(path.join(FORMAT_FILE), "vtstorage format 1\n").unwrap();
        assert_eq!(rejection_reason(path), None);
    }

    #[test]
    fn paths_inside_an_existing_store_are_detected() {
        let root = tempfile::tempdir().unwrap();
        let store = root.path().join("vt");
        for folder in ["data", "meta", "snapshots/monday", "other"] {
            fs::create_dir_all(store.join(folder)).unwrap();
        }
        assert_eq!(enclosing_store(&store.join("data")), None);
        fs::write(store.join(FORMAT_FILE), "vtstorage format 1\n").unwrap();
        for folder in ["data", "meta", "snapshots", "snapshots/monday"] {
            assert_eq!(enclosing_store(&store.join(folder)).as_ref(), Some(&store), "{folder}");
        }
        for folder in ["", "other", "other/node"] {
            assert_eq!(enclosing_store(&store.join(folder)), None, "{folder}");
        }
        assert_eq!(stores_below(root.path()), [store]);
    }
}
