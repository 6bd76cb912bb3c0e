//! Directories in which somebody did not mean to begin a new store: the disk is not mounted, or a store is next to them. Spans would
//! go to the wrong place, and those that there are would be missing in every answer.

use std::fs;
use std::path::{Path, PathBuf};

/// The file that says which format a store has: every store has it in its `data`
const FORMAT: &str = "data/format";

/// Why no store should be opened at `path`, or begin there, if there is a reason.
pub(super) fn why_not(path: &Path) -> Option<String> {
    let path = path.canonicalize().or_else(|_| std::path::absolute(path)).ok()?;
    // A snapshot is a whole store: opened here, it would no longer be what was saved.
    let is_new = !path.join(FORMAT).exists();
    let is_snapshot = path
        .parent()
        .and_then(Path::file_name)
        .is_some_and(|name| name == "snapshots");
    if let Some(store) = store_around(&path).filter(|_| is_new || is_snapshot) {
        return Some(format!(
            "this path is inside the data directory {}: set --storageDataPath to that directory",
            store.display()
        ));
    }
    if !is_new {
        return None;
    }
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let unmounted = unmounted(&read("/etc/fstab"), &read("/proc/self/mountinfo"), &path)?;
    Some(format!(
        "the disk that /etc/fstab lists for {} is not mounted, so the node would start without its data: mount the disk",
        unmounted.display()
    ))
}

/// Stores in the folders of `path`, whoever meant one of them has named the folder above.
pub(super) fn stores_below(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let folders = entries.map(|entry| entry.path());
    let mut stores: Vec<PathBuf> = folders.filter(|folder| folder.join(FORMAT).exists()).collect();
    stores.sort();
    stores
}

/// The store of which `path` is a folder that the store itself has made.
fn store_around(path: &Path) -> Option<PathBuf> {
    let own = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name == "data" || name == "meta" || name == "snapshots")
    };
    let inside = path.ancestors().take(2).find(|folder| own(folder))?;
    let store = inside.parent()?;
    store.join(FORMAT).exists().then(|| store.to_owned())
}

/// The place nearest to `path` that `fstab` has a file system for, if it is not mounted now.
fn unmounted(fstab: &str, mountinfo: &str, path: &Path) -> Option<PathBuf> {
    let expected = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    let expected = expected
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(unescaped);
    let nearest = expected
        .filter(|place| path.starts_with(place))
        .max_by_key(|place| place.components().count())?;
    let mut mounted = mountinfo
        .lines()
        .filter_map(|line| line.split_whitespace().nth(4))
        .map(unescaped);
    // Where that cannot be read, nobody knows.
    (!mountinfo.is_empty() && mounted.all(|place| place != nearest)).then_some(nearest)
}

/// Both files write blanks as octal numbers.
fn unescaped(place: &str) -> PathBuf {
    let blanks = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    blanks
        .iter()
        .fold(place.to_owned(), |place, (written, meant)| {
            place.replace(written, meant)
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
    fn a_disk_that_is_not_mounted_is_noticed() {
        let at = |mountinfo: &str, path: &str| unmounted(FSTAB, mountinfo, Path::new(path));
        let place = Some(PathBuf::from("/var/lib/vt data"));
        assert_eq!(at(ROOT, "/var/lib/vt data"), place);
        assert_eq!(at(ROOT, "/var/lib/vt data/node"), place);
        let mounted = format!("{ROOT}30 25 8:16 / /var/lib/vt\\040data rw - xfs /dev/sdb rw\n");
        for (mountinfo, path) in [
            (&*mounted, "/var/lib/vt data/node"),
            (ROOT, "/var/lib/vt"),
            (ROOT, "/home/x"),
            ("", "/var/lib/vt data"),
        ] {
            assert_eq!(at(mountinfo, path), None, "{path}");
        }
        assert_eq!(unmounted("", ROOT, Path::new("/data")), None);
    }

    #[test]
    fn folders_of_a_store_are_no_place_for_another_one() {
        let root = tempfile::tempdir().unwrap();
        let store = root.path().join("vt");
        for folder in ["data", "meta", "snapshots/monday", "other"] {
            fs::create_dir_all(store.join(folder)).unwrap();
        }
        assert_eq!(store_around(&store.join("data")), None);
        fs::write(store.join(FORMAT), "vtstorage format 1\n").unwrap();
        for folder in ["data", "meta", "snapshots", "snapshots/monday"] {
            assert_eq!(store_around(&store.join(folder)).as_ref(), Some(&store), "{folder}");
        }
        for folder in ["", "other", "other/node"] {
            assert_eq!(store_around(&store.join(folder)), None, "{folder}");
        }
        assert_eq!(stores_below(root.path()), [store]);
    }
}
