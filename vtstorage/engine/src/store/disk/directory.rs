//! The data directory: its process lock, format version and incarnation id. This module does not depend on RocksDB.
//!
//! ```text
//! <storageDataPath>/
//!   lock              held while a process has the directory open
//!   reserve           reserved space that is released when the disk is full
//!   data/             RocksDB
//!     format          version of the layout
//!     incarnation     random id of this data: a new one means that the disk was lost or replaced
//!     damage          corrupt data, if any: see `corruption_record`
//!     no-restore      marks a start without `--storage.restoreFrom`; the engine does not read it
//!     restored.json   the backup that this data was restored from, if any; the engine does not read it
//!     rollups/        precomputed span metrics, which can be rebuilt: see `rollups`
//!     witness         the last synced WAL position: see `wal::sync_markers`
//! ```

use super::path_checks;
use common_base::atomic_file;
use common_cluster::Incarnation;
use parking_lot::Mutex;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vtstorage_disk::directory::create_synced_directory;
use vtstorage_disk::error::{StorageError, is_io_error};
use vtstorage_disk::reserve::DiskReserve;

/// The format version of a directory that has never held a downsampled span. Opening a directory raises its version, so
/// that release 0.7.0 refuses it. That release would drop the parts of the state that it does not know.
const FORMAT: u32 = 3;
/// The format version of a directory that may hold two variants of a partition.
const FORMAT_WITH_VARIANTS: u32 = 4;

const FORMAT_PREFIX: &str = "vtstorage format ";

/// An open data directory, locked for as long as this lives.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    /// The RocksDB directory.
    pub(crate) data: PathBuf,
    /// Stored as 32 hexadecimal digits.
    pub(crate) incarnation: Incarnation,
    pub(crate) reserve: Arc<DiskReserve>,
    /// True if the format version allows partition variants.
    allows_variants: AtomicBool,
    /// Held while the format version is raised.
    upgrade_lock: Mutex<()>,
    _lock: File,
}

impl DataDirectory {
    /// Name of the corruption record file, which is optional.
    pub(crate) const CORRUPTION_FILE: &str = "damage";
    /// Name of the sync marker file, which records the last synced WAL position.
    pub(crate) const SYNC_MARKER_FILE: &str = "witness";
    /// The files that identify a RocksDB directory as a store. Every copy of it needs them.
    pub(crate) const METADATA_FILES: [&str; 2] = ["format", "incarnation"];

    /// Opens the directory, or creates an empty one.
    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        if let Some(reason) = path_checks::rejection_reason(path) {
            return Err(directory_error(path, &reason));
        }
        let data = path.join("data");
        if !data.join("format").exists() {
            log_new_store(path);
        }
        create_synced_directory(&data).map_err(|e| directory_error(&data, &e))?;
        let lock = lock_directory(path)?;
        let reserve = path.join("reserve");
        let reserve = DiskReserve::open(&reserve).map_err(|e| directory_error(&reserve, &e))?;
        let format = upgrade_format(&data, &reserve)?;
        let incarnation = incarnation(&data.join("incarnation"))?;
        Ok(Self {
            data,
            incarnation,
            reserve: Arc::new(reserve),
            allows_variants: (format == FORMAT_WITH_VARIANTS).into(),
            upgrade_lock: Mutex::default(),
            _lock: lock,
        })
    }

    /// False if no downsampled span has ever been stored.
    pub(crate) fn may_have_variants(&self) -> bool {
        self.allows_variants.load(Ordering::SeqCst)
    }

    /// Raises the format version. Must be called before a downsampled span is stored.
    pub(crate) fn enable_variants(&self) -> Result<(), StorageError> {
        let _upgrade_guard = self.upgrade_lock.lock();
        if !self.may_have_variants() {
            write_format(&self.data, FORMAT_WITH_VARIANTS)?;
            self.allows_variants.store(true, Ordering::SeqCst);
        }
        Ok(())
    }
}

/// Logs that a new store is being created, so that an operator who expected existing data notices before new spans go
/// to the wrong place.
fn log_new_store(path: &Path) {
    for store in path_checks::stores_below(path) {
        tracing::warn!(
            path = %path.display(),
            store = %store.display(),
            "creating a new data directory, although a subdirectory already contains one: to use the existing data, \
             stop this process and set --storageDataPath to that subdirectory"
        );
    }
    tracing::info!(path = %path.display(), "no existing data found: creating a new data directory");
}

fn directory_error(path: &Path, reason: &dyn std::fmt::Display) -> StorageError {
    StorageError::Directory(format!("{}: {reason}", path.display()))
}

/// Like [`directory_error`] for an I/O error, but reports a full disk and `EIO` as distinct errors.
pub(crate) fn file_error(path: &Path, error: &std::io::Error) -> StorageError {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            StorageError::DiskFull(format!("{}: {error}", path.display()))
        }
        _ if is_io_error(error) => StorageError::Io(format!("{}: {error}", path.display())),
        _ => directory_error(path, error),
    }
}

/// Keeps other processes out of `path`, an existing `--storageDataPath`, until the returned file is closed.
///
/// # Errors
/// Fails if the directory is in use, or on a disk error.
pub fn lock_directory(path: &Path) -> Result<File, StorageError> {
    lock(&path.join("lock"))
}

fn lock(path: &Path) -> Result<File, StorageError> {
    let open = OpenOptions::new().create(true).truncate(false).write(true).open(path);
    let file = open.map_err(|e| directory_error(path, &e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(directory_error(path, &"in use by another process")),
        Err(TryLockError::Error(e)) => Err(directory_error(path, &e)),
    }
}

/// Replaces a lost format file, with the version that assumes the least about the data.
pub(super) fn write_current_format(data: &Path) -> Result<(), StorageError> {
    write_format(data, FORMAT_WITH_VARIANTS)
}

fn write_format(data: &Path, format: u32) -> Result<(), StorageError> {
    write(&data.join("format"), &format!("{FORMAT_PREFIX}{format}\n"))
}

/// Returns the format version, after writing it if the directory is new or has an old one.
fn upgrade_format(data: &Path, reserve: &DiskReserve) -> Result<u32, StorageError> {
    let format = match read_format(&data.join("format"))? {
        None | Some(1) => FORMAT,
        Some(2) => FORMAT_WITH_VARIANTS,
        Some(current @ (FORMAT | FORMAT_WITH_VARIANTS)) => return Ok(current),
        Some(found) => {
            return Err(StorageError::newer_format(
                "the data directory",
                found,
                FORMAT_WITH_VARIANTS,
            ));
        }
    };
    loop {
        match write_format(data, format) {
            Err(StorageError::DiskFull(_)) if reserve.release_step() => {}
            written => return written.map(|()| format),
        }
    }
}

fn read_format(path: &Path) -> Result<Option<u32>, StorageError> {
    let Some(text) = read(path)? else {
        return Ok(None);
    };
    let text = text.trim();
    match text.strip_prefix(FORMAT_PREFIX).map(str::parse) {
        Some(Ok(version @ 1..)) => Ok(Some(version)),
        _ => Err(directory_error(path, &format!("invalid format version: {text:?}"))),
    }
}

fn incarnation(path: &Path) -> Result<Incarnation, StorageError> {
    if let Some(text) = read(path)? {
        let id = text.trim();
        let is_valid = id.len() == 32 && id.bytes().all(|b| b.is_ascii_hexdigit());
        let id = u128::from_str_radix(id, 16).ok().filter(|_| is_valid);
        return id
            .map(Incarnation)
            .ok_or_else(|| directory_error(path, &"invalid incarnation id"));
    }
    let id = Incarnation(rand::random());
    write(path, &format!("{id}\n"))?;
    Ok(id)
}

/// Unlike [`Path::exists`], this does not take a file for missing because the disk failed.
pub(crate) fn exists(path: &Path) -> Result<bool, StorageError> {
    path.try_exists().map_err(|e| file_error(path, &e))
}

/// Reads a file if it exists. Invalid UTF-8 is replaced, so that the caller detects it like any other invalid content.
pub(super) fn read(path: &Path) -> Result<Option<String>, StorageError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(file_error(path, &e)),
    }
}

/// Writes a file atomically and durably, so that it is complete or absent even after a power failure.
pub(super) fn write(path: &Path, text: &str) -> Result<(), StorageError> {
    atomic_file::write(path, text.as_bytes()).map_err(|e| file_error(path, &e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_incarnation() {
        let root = tempfile::tempdir().unwrap();
        let first = DataDirectory::open(root.path()).unwrap();
        let id = first.incarnation;
        drop(first);
        assert_eq!(DataDirectory::open(root.path()).unwrap().incarnation, id);
        let other = tempfile::tempdir().unwrap();
        assert_ne!(DataDirectory::open(other.path()).unwrap().incarnation, id);
    }

    #[test]
    fn a_directory_in_use_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        let _first = DataDirectory::open(root.path()).unwrap();
        let error = DataDirectory::open(root.path()).unwrap_err().to_string();
        assert!(error.contains("in use"), "{error}");
    }

    #[test]
    fn old_formats_are_raised_to_one_that_old_binaries_refuse() {
        for (old, raised, has_variants) in [(1, 3, false), (2, 4, true)] {
            let root = tempfile::tempdir().unwrap();
            let data = DataDirectory::open(root.path()).unwrap().data;
            write_format(&data, old).unwrap();
            assert_eq!(
                DataDirectory::open(root.path()).unwrap().may_have_variants(),
                has_variants
            );
            assert_eq!(read_format(&data.join("format")).unwrap(), Some(raised));
        }
    }

    #[test]
    fn newer_and_unknown_formats_are_rejected() {
        let root = tempfile::tempdir().unwrap();
        drop(DataDirectory::open(root.path()).unwrap());
        let format = root.path().join("data/format");
        fs::write(&format, "vtstorage format 5\n").unwrap();
        let error = DataDirectory::open(root.path()).unwrap_err();
        assert!(
            matches!(
                error,
                StorageError::NewerFormat {
                    found: 5,
                    supported: FORMAT_WITH_VARIANTS,
                    ..
                }
            ),
            "{error}"
        );
        fs::write(&format, "something\n").unwrap();
        assert!(matches!(
            DataDirectory::open(root.path()),
            Err(StorageError::Directory(_))
        ));
    }
}
