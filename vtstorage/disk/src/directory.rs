//! Durable changes to directories. Syncing a file does not sync its name: until its directory is synced too, a power
//! failure can undo its creation, renaming or removal.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Makes the current entries of a directory survive a power failure.
///
/// # Errors
/// Fails on a disk error.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates a directory and its missing parents, so that they survive a power failure.
///
/// # Errors
/// Fails if one of them cannot be created.
pub fn create_synced_directory(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|ancestor| !ancestor.exists()).collect();
    fs::create_dir_all(&path)?;
    missing
        .into_iter()
        .filter_map(Path::parent)
        .try_for_each(sync_directory)
}
