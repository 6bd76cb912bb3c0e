//! Manifests and indexes on this node's disk, so that a query asks the bucket for blocks alone. Each run has a folder: its manifest,
//! and a file for the index of each object if the node has some of its slots. They are only copies, so nothing is synced: one that is damaged is deleted, and the
//! bucket is asked.

use super::client::Client;
use super::error::BucketError;
use super::format::{Manifest, ObjectEntry, Piece, Run};
use super::paths;
use crate::engine::error::StorageError;
use bytes::Bytes;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_128;

const MANIFEST: &str = "manifest";

/// The folder of all copies.
#[derive(Debug)]
pub(super) struct Copies(PathBuf);

/// The folder of a run's copies, whether it is there or not.
#[derive(Clone, Debug)]
pub(super) struct RunCopy(PathBuf);

fn folder_name(run: &Run) -> String {
    format!("{:032x}", xxh3_128(run.manifest.as_bytes()))
}

impl Copies {
    pub(super) fn new(folder: &Path) -> Self {
        Self(folder.to_owned())
    }

    pub(super) fn of(&self, run: &Run) -> RunCopy {
        RunCopy(self.0.join(folder_name(run)))
    }

    /// Deletes the copies of all other runs. Blocks.
    pub(super) fn remove_all_but(&self, runs: &[Run]) -> Result<(), BucketError> {
        let kept: HashSet<String> = runs.iter().map(folder_name).collect();
        let is_dead = |name: &str| name.len() == 32 && u128::from_str_radix(name, 16).is_ok() && !kept.contains(name);
        let remove = || -> io::Result<()> {
            for entry in fs::read_dir(&self.0)? {
                let entry = entry?;
                if entry.file_name().to_str().is_some_and(is_dead) {
                    unless_gone(fs::remove_dir_all(entry.path()))?;
                }
            }
            Ok(())
        };
        unless_gone(remove()).map_err(|error| failed(&self.0, &error))
    }

    /// Makes the folders of these runs. Nothing else does: so who still fetches a run that was deleted meanwhile cannot bring it back.
    pub(super) fn make_room_for(&self, runs: &[Run]) -> Result<(), BucketError> {
        let made = runs.iter().try_for_each(|run| fs::create_dir_all(self.of(run).0));
        made.map_err(|error| failed(&self.0, &error))
    }
}

impl RunCopy {
    /// Blocks.
    pub(super) fn manifest(&self, run: &Run) -> Option<Manifest> {
        let path = self.0.join(MANIFEST);
        unless_damaged(&path, Manifest::of_run(run, &fs::read(&path).ok()?))
    }

    /// A piece of the index of the run's object with this number. Blocks.
    pub(super) fn piece(&self, number: usize, object: &ObjectEntry, piece: Piece) -> Option<Bytes> {
        let path = self.index(number);
        let (file, offset) = (File::open(&path).ok()?, piece.offset.checked_sub(object.index.offset)?);
        let mut bytes = vec![0; usize::try_from(piece.bytes).ok()?];
        let read = file.read_exact_at(&mut bytes, offset);
        let read = read.map_err(|error| failed(&path, &error));
        unless_damaged(&path, read.and_then(|()| piece.checked(&object.name, bytes.into())))
    }

    /// Whether there is a copy of the index of this object. Blocks.
    fn has(&self, number: usize) -> bool {
        self.index(number).exists()
    }

    fn index(&self, number: usize) -> PathBuf {
        self.0.join(number.to_string())
    }

    /// Fetches the manifest if it lacks that, and fetches or deletes the indexes. Gives the bytes of those that it keeps. On a thread of
    /// the client, as it blocks for a short time.
    pub(super) async fn complete(&self, client: &Client, run: &Run, with_indexes: bool) -> Result<u64, BucketError> {
        let manifest = match self.manifest(run) {
            Some(manifest) => manifest,
            None => {
                let bytes = client.get(&run.manifest, 0).await?;
                let manifest = Manifest::of_run(run, &bytes)?;
                store(&self.0.join(MANIFEST), &bytes)?;
                manifest
            }
        };
        if !with_indexes {
            for path in (0..manifest.objects.len()).map(|number| self.index(number)) {
                unless_gone(fs::remove_file(&path)).map_err(|error| failed(&path, &error))?;
            }
            return Ok(0);
        }
        for (number, object) in manifest.objects.iter().enumerate() {
            if !self.has(number) {
                store(&self.index(number), &client.piece(&object.name, object.index).await?)?;
            }
        }
        Ok(manifest.objects.iter().map(|object| object.index.bytes).sum())
    }
}

/// By way of another name, so that nobody reads half of it.
fn store(path: &Path, bytes: &[u8]) -> Result<(), BucketError> {
    let unfinished = path.with_extension(format!("{:x}", paths::random()));
    let stored = fs::write(&unfinished, bytes).and_then(|()| fs::rename(&unfinished, path));
    unless_gone(stored).map_err(|error| {
        // It takes room on a disk that may be full.
        let _ = fs::remove_file(&unfinished);
        failed(path, &error)
    })
}

fn unless_damaged<T>(path: &Path, read: Result<T, BucketError>) -> Option<T> {
    if read.is_err() {
        tracing::warn!(path = %path.display(), "the local copy of a bucket index is damaged; downloading it again");
        // If it stays, it is found damaged again.
        let _ = fs::remove_file(path);
    }
    read.ok()
}

fn unless_gone(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}

fn failed(path: &Path, error: &io::Error) -> BucketError {
    StorageError::Directory(format!("{}: {error}", path.display())).into()
}
