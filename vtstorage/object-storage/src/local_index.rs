//! Local copies of manifests and indexes, so that a query needs the bucket only for blocks. Each run has a directory
//! with its manifest and, if the node owns some of its slots, one index file per object. The files are never synced,
//! because they are only copies: a corrupt one is deleted, and the data is read from the bucket.

use super::client::BucketClient;
use super::error::BucketError;
use super::format::{ObjectEntry, ObjectPiece, RunDescriptor, RunManifest};
use bytes::Bytes;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use vtstorage_disk::error::StorageError;
use xxhash_rust::xxh3::xxh3_128;

const MANIFEST_FILE: &str = "manifest";

/// The directory with the local copies for all runs.
#[derive(Debug)]
pub(super) struct LocalIndexStore(PathBuf);

/// The directory with the local copies for one run. It may not exist.
#[derive(Clone, Debug)]
pub(super) struct LocalRunIndex(PathBuf);

fn dir_name(run: &RunDescriptor) -> String {
    format!("{:032x}", xxh3_128(run.manifest.as_bytes()))
}

impl LocalIndexStore {
    pub(super) fn new(dir: &Path) -> Self {
        Self(dir.to_owned())
    }

    pub(super) fn for_run(&self, run: &RunDescriptor) -> LocalRunIndex {
        LocalRunIndex(self.0.join(dir_name(run)))
    }

    /// Deletes the local copies of all runs except `runs`. Does blocking I/O.
    pub(super) fn remove_all_but(&self, runs: &[RunDescriptor]) -> Result<(), BucketError> {
        let kept: HashSet<String> = runs.iter().map(dir_name).collect();
        let is_obsolete =
            |name: &str| name.len() == 32 && u128::from_str_radix(name, 16).is_ok() && !kept.contains(name);
        let remove = || -> io::Result<()> {
            for entry in fs::read_dir(&self.0)? {
                let entry = entry?;
                if entry.file_name().to_str().is_some_and(is_obsolete) {
                    ignore_not_found(fs::remove_dir_all(entry.path()))?;
                }
            }
            Ok(())
        };
        ignore_not_found(remove()).map_err(|error| directory_error(&self.0, &error))
    }

    /// Creates the directories of these runs. Nothing else creates them, so a download that is still in flight cannot
    /// bring back a deleted run.
    pub(super) fn create_dirs(&self, runs: &[RunDescriptor]) -> Result<(), BucketError> {
        let result = runs.iter().try_for_each(|run| fs::create_dir_all(self.for_run(run).0));
        result.map_err(|error| directory_error(&self.0, &error))
    }
}

impl LocalRunIndex {
    /// Reads the local copy of the manifest. Does blocking I/O.
    pub(super) fn manifest(&self, run: &RunDescriptor) -> Option<RunManifest> {
        let path = self.0.join(MANIFEST_FILE);
        remove_if_corrupt(&path, RunManifest::decode(run, &fs::read(&path).ok()?))
    }

    /// Reads a piece of the index of the run's object at position `number`. Does blocking I/O.
    pub(super) fn piece(&self, number: usize, object: &ObjectEntry, piece: ObjectPiece) -> Option<Bytes> {
        let offset = piece.offset.checked_sub(object.index.offset)?;
        let bytes = self.read(number, offset, usize::try_from(piece.bytes).ok()?)?;
        remove_if_corrupt(&self.index_path(number), piece.verify(&object.name, bytes.into()))
    }

    /// Reads bytes at an offset within that index, without verifying them. Does blocking I/O.
    pub(super) fn read(&self, number: usize, offset: u64, length: usize) -> Option<Vec<u8>> {
        let path = self.index_path(number);
        let file = File::open(&path).ok()?;
        let mut bytes = vec![0; length];
        let read = file.read_exact_at(&mut bytes, offset);
        remove_if_corrupt(
            &path,
            read.map(|()| bytes).map_err(|error| directory_error(&path, &error)),
        )
    }

    /// True if there is a local copy of this object's index. Does blocking I/O.
    fn has_index(&self, number: usize) -> bool {
        self.index_path(number).exists()
    }

    fn index_path(&self, number: usize) -> PathBuf {
        self.0.join(number.to_string())
    }

    /// Downloads the manifest if it is missing, then downloads or deletes the indexes according to `with_indexes`.
    /// Returns the total size of the indexes kept. Must run on the client's runtime, because it blocks briefly.
    pub(super) async fn refresh(
        &self,
        client: &BucketClient,
        run: &RunDescriptor,
        with_indexes: bool,
    ) -> Result<u64, BucketError> {
        let manifest = match self.manifest(run) {
            Some(manifest) => manifest,
            None => {
                let decode = |bytes: Bytes| Ok((RunManifest::decode(run, &bytes)?, bytes));
                let (manifest, bytes) = client.get_checked(&run.manifest, 0, decode).await?;
                write_atomically(&self.0.join(MANIFEST_FILE), &bytes)?;
                manifest
            }
        };
        if !with_indexes {
            for path in (0..manifest.objects.len()).map(|number| self.index_path(number)) {
                ignore_not_found(fs::remove_file(&path)).map_err(|error| directory_error(&path, &error))?;
            }
            return Ok(0);
        }
        for (number, object) in manifest.objects.iter().enumerate() {
            if !self.has_index(number) {
                write_atomically(
                    &self.index_path(number),
                    &client.get_piece(&object.name, object.index).await?,
                )?;
            }
        }
        Ok(manifest.objects.iter().map(|object| object.index.bytes).sum())
    }
}

/// Writes a temporary file and renames it, so that no reader sees a partial file.
fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), BucketError> {
    let temp_path = path.with_extension(format!("{:x}", rand::random::<u64>()));
    let stored = fs::write(&temp_path, bytes).and_then(|()| fs::rename(&temp_path, path));
    ignore_not_found(stored).map_err(|error| {
        // Remove the temporary file, because the disk may be full.
        let _ = fs::remove_file(&temp_path);
        directory_error(path, &error)
    })
}

fn remove_if_corrupt<T>(path: &Path, read: Result<T, BucketError>) -> Option<T> {
    if read.is_err() {
        tracing::warn!(path = %path.display(), "the local copy of a bucket index is damaged; downloading it again");
        // If the removal fails, the next read detects the corruption again.
        let _ = fs::remove_file(path);
    }
    read.ok()
}

fn ignore_not_found(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}

fn directory_error(path: &Path, error: &io::Error) -> BucketError {
    StorageError::Directory(format!("{}: {error}", path.display())).into()
}
