//! The data directory: who uses it, what format it has, which incarnation of the data it holds. It knows nothing of
//! RocksDB.
//!
//! ```text
//! <storageDataPath>/
//!   lock              held while a process has the directory open
//!   reserve           takes space that is given back when the disk is full
//!   data/             RocksDB
//!     format          version of the layout
//!     incarnation     random id of this data: another one means that the disk was lost or replaced
//!     damage          what of it cannot be read, if anything: see `damage_record`
//!     witness         how far the log had come: see `log::marks`
//! ```

use super::misplaced;
use crate::engine::error::StorageError;
use crate::reserve::Reserve;
use common::cluster::Incarnation;
use parking_lot::Mutex;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The version of a new directory.
const FIRST_FORMAT: u32 = 1;
/// That of one which may hold two editions of a day: an earlier program would show both.
const FORMAT: u32 = 2;

const FORMAT_LABEL: &str = "vtstorage format ";

/// An open data directory, locked for as long as this lives.
#[derive(Debug)]
pub(crate) struct Directory {
    /// Where RocksDB lies
    pub(crate) data: PathBuf,
    /// In the file as 32 hexadecimal digits
    pub(crate) incarnation: Incarnation,
    pub(crate) reserve: Arc<Reserve>,
    /// Whether it has the format that allows them
    has_editions: AtomicBool,
    /// Held by who raises the format
    raising: Mutex<()>,
    _lock: File,
}

impl Directory {
    /// The name of the file about damage, which may be missing
    pub(crate) const DAMAGE: &str = "damage";
    /// The name of the file that says how far the log had come
    pub(crate) const WITNESS: &str = "witness";
    /// The files that make RocksDB's directory one of ours: every copy of it needs them
    pub(crate) const OWN_FILES: [&str; 2] = ["format", "incarnation"];

    /// Opens the directory, or makes an empty one.
    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        if let Some(why) = misplaced::why_not(path) {
            return Err(failed(path, &why));
        }
        let data = path.join("data");
        if !data.join("format").exists() {
            tell_of_new_store(path);
        }
        fs::create_dir_all(&data).map_err(|e| failed(&data, &e))?;
        let lock = lock(&path.join("lock"))?;
        let reserve = path.join("reserve");
        let reserve = Reserve::open(&reserve).map_err(|e| failed(&reserve, &e))?;
        let format = check_format(&data.join("format"))?;
        let incarnation = incarnation(&data.join("incarnation"))?;
        Ok(Self {
            data,
            incarnation,
            reserve: Arc::new(reserve),
            has_editions: (format > FIRST_FORMAT).into(),
            raising: Mutex::default(),
            _lock: lock,
        })
    }

    /// False as long as no span of a thinned edition was ever stored.
    pub(crate) fn may_have_editions(&self) -> bool {
        self.has_editions.load(Ordering::SeqCst)
    }

    /// To be called before a span of a thinned edition is stored.
    pub(crate) fn allow_editions(&self) -> Result<(), StorageError> {
        let _raising = self.raising.lock();
        if !self.may_have_editions() {
            write(&self.data.join("format"), &format!("{FORMAT_LABEL}{FORMAT}\n"))?;
            self.has_editions.store(true, Ordering::SeqCst);
        }
        Ok(())
    }
}

/// Whoever had spans here has to hear of it before others are written elsewhere.
fn tell_of_new_store(path: &Path) {
    for store in misplaced::stores_below(path) {
        tracing::warn!(
            path = %path.display(),
            store = %store.display(),
            "creating a new data directory, although a subdirectory already contains one: to use the existing data, \
             stop this process and set --storageDataPath to that subdirectory"
        );
    }
    tracing::info!(path = %path.display(), "no existing data found: creating a new data directory");
}

fn failed(path: &Path, why: &dyn std::fmt::Display) -> StorageError {
    StorageError::Directory(format!("{}: {why}", path.display()))
}

/// As [`failed`], of a file; a full disk is told apart.
pub(crate) fn io_failed(path: &Path, why: &std::io::Error) -> StorageError {
    match why.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => StorageError::Full(format!("{}: {why}", path.display())),
        _ => failed(path, why),
    }
}

fn lock(path: &Path) -> Result<File, StorageError> {
    let open = OpenOptions::new().create(true).truncate(false).write(true).open(path);
    let file = open.map_err(|e| failed(path, &e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(failed(path, &"in use by another process")),
        Err(TryLockError::Error(e)) => Err(failed(path, &e)),
    }
}

fn check_format(path: &Path) -> Result<u32, StorageError> {
    let Some(text) = read(path)? else {
        return write(path, &format!("{FORMAT_LABEL}{FIRST_FORMAT}\n")).map(|()| FIRST_FORMAT);
    };
    let version = text
        .trim()
        .strip_prefix(FORMAT_LABEL.trim())
        .and_then(|v| v.trim().parse::<u32>().ok());
    match version {
        Some(known @ (FIRST_FORMAT | FORMAT)) => Ok(known),
        Some(found) if found > FORMAT => Err(StorageError::newer("the data directory", found, FORMAT)),
        _ => Err(failed(path, &format!("invalid format version: {:?}", text.trim()))),
    }
}

fn incarnation(path: &Path) -> Result<Incarnation, StorageError> {
    if let Some(text) = read(path)? {
        let id = text.trim();
        let sound = id.len() == 32 && id.bytes().all(|b| b.is_ascii_hexdigit());
        let id = u128::from_str_radix(id, 16).ok().filter(|_| sound);
        return id
            .map(Incarnation)
            .ok_or_else(|| failed(path, &"invalid incarnation id"));
    }
    let mut random = [0; 16];
    let source = Path::new("/dev/urandom");
    let filled = File::open(source).and_then(|mut file| file.read_exact(&mut random));
    filled.map_err(|e| failed(source, &e))?;
    let id = Incarnation(u128::from_be_bytes(random));
    write(path, &format!("{id}\n"))?;
    Ok(id)
}

/// What a file says, if it is there. What is no text in it is for the caller to notice, like everything else that is wrong.
pub(super) fn read(path: &Path) -> Result<Option<String>, StorageError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(failed(path, &e)),
    }
}

/// Writes a file so that it is there whole or not at all, also after a power cut.
pub(super) fn write(path: &Path, text: &str) -> Result<(), StorageError> {
    let new = path.with_extension("new");
    let written = File::create(&new).and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
    });
    written.map_err(|e| io_failed(path, &e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_incarnation() {
        let root = tempfile::tempdir().unwrap();
        let first = Directory::open(root.path()).unwrap();
        let id = first.incarnation;
        drop(first);
        assert_eq!(Directory::open(root.path()).unwrap().incarnation, id);
        let other = tempfile::tempdir().unwrap();
        assert_ne!(Directory::open(other.path()).unwrap().incarnation, id);
    }

    #[test]
    fn a_directory_in_use_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let _first = Directory::open(root.path()).unwrap();
        let refused = Directory::open(root.path()).unwrap_err().to_string();
        assert!(refused.contains("in use"), "{refused}");
    }

    #[test]
    fn newer_and_unknown_formats_are_refused() {
        let root = tempfile::tempdir().unwrap();
        drop(Directory::open(root.path()).unwrap());
        let format = root.path().join("data/format");
        fs::write(&format, "vtstorage format 3\n").unwrap();
        let refused = Directory::open(root.path()).unwrap_err();
        assert!(
            matches!(
                refused,
                StorageError::NewerFormat {
                    found: 3,
                    known: FORMAT,
                    ..
                }
            ),
            "{refused}"
        );
        fs::write(&format, "something\n").unwrap();
        assert!(matches!(Directory::open(root.path()), Err(StorageError::Directory(_))));
    }
}
