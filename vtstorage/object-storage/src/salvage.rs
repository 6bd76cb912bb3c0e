//! Detects and recovers from lost objects, which were deleted or modified outside vt.

use super::BucketStore;
use super::error::BucketError;
use super::format::{ObjectEntry, ObjectPiece, RunDescriptor, RunManifest, open_block};
use super::local_index::LocalRunIndex;
use super::paths::WriterIdentity;
use super::write::{BucketWorker, RunUploader};
use common_model::date::Date;
use std::collections::BTreeSet;

/// The parts of a run that are missing from the bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunLoss {
    /// True if the manifest is missing or corrupt, and this node has an intact copy.
    pub can_restore_manifest: bool,
    /// Number of spans in objects that are missing, or that no manifest lists any more.
    pub missing_spans: u64,
}

/// Maps a missing or corrupt object to `None`. Other errors, which leave the object's state unknown, are passed on.
fn none_if_lost<T>(read: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(error) if error.is_loss() => Ok(None),
        read => read.map(Some),
    }
}

impl BucketStore {
    /// Compares a run with the listings of its folders. It reads no object, so it does not detect corrupt ones.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn assess_loss(&self, run: &RunDescriptor) -> Result<RunLoss, BucketError> {
        let Some((manifest, is_local_only)) = self.manifest_or_copy(run).await? else {
            return Ok(RunLoss {
                can_restore_manifest: false,
                missing_spans: run.spans,
            });
        };
        let names = manifest
            .objects
            .iter()
            .filter_map(|object| object.name.rsplit_once('/'));
        let folders: BTreeSet<&str> = names.map(|(folder, _)| folder).collect();
        let mut listed = BTreeSet::new();
        for folder in folders {
            listed.extend(self.client.list_objects(folder).await?);
        }
        let missing = manifest.objects.iter().filter(|object| !listed.contains(&object.name));
        let blocks = missing.flat_map(|object| &object.blocks);
        Ok(RunLoss {
            can_restore_manifest: is_local_only,
            missing_spans: blocks.map(|block| u64::from(block.rows())).sum(),
        })
    }

    /// Uploads this node's copy of a manifest if the bucket has lost it.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn restore_manifest(&self, run: &RunDescriptor) -> Result<(), BucketError> {
        if let Some((manifest, true)) = self.manifest_or_copy(run).await? {
            let (_, bytes) = manifest.encode(run.manifest.clone())?;
            self.client.put(&run.manifest, bytes.into()).await?;
        }
        Ok(())
    }

    /// Reads a whole run, and returns true if every byte matches what was written.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn is_intact(&self, run: &RunDescriptor) -> Result<bool, BucketError> {
        let Some(manifest) = none_if_lost(self.client.get_manifest(run).await)? else {
            return Ok(false);
        };
        let job = move |worker: &BucketWorker| {
            for entry in &manifest.objects {
                if !is_object_intact(worker, entry)? {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        self.run_job(job).await
    }

    /// Returns a run with all readable blocks of `run`: the same run if all are readable, or `None` if its manifest is
    /// lost and has no local copy.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn salvage(
        &self,
        run: &RunDescriptor,
        writer: &WriterIdentity,
    ) -> Result<Option<RunDescriptor>, BucketError> {
        let Some((manifest, is_local_only)) = self.manifest_or_copy(run).await? else {
            return Ok(None);
        };
        let local_index = self.local_indexes.for_run(run);
        let run = run.clone();
        let writer = writer.clone();
        let job = move |worker: &BucketWorker| {
            let mut upload = RunUploader::new(worker, writer, manifest.day);
            for (number, entry) in manifest.objects.iter().enumerate() {
                if is_object_intact(worker, entry)? {
                    upload.objects.push(entry.clone());
                } else {
                    add_intact_blocks(worker, &mut upload, &local_index, manifest.day, number, entry)?;
                }
            }
            if upload.objects == manifest.objects && !is_local_only {
                return Ok(run);
            }
            upload.finish(manifest.slot_count, manifest.slots)
        };
        self.run_job(job).await.map(Some)
    }

    /// Returns the manifest of a run, and whether only this node's disk has it.
    async fn manifest_or_copy(&self, run: &RunDescriptor) -> Result<Option<(RunManifest, bool)>, BucketError> {
        if let Some(manifest) = none_if_lost(self.client.get_manifest(run).await)? {
            return Ok(Some((manifest, false)));
        }
        let local_index = self.local_indexes.for_run(run);
        let run = run.clone();
        let manifest = self.client.run_blocking(move || local_index.manifest(&run)).await?;
        Ok(manifest.map(|manifest| (manifest, true)))
    }
}

fn is_object_intact(worker: &BucketWorker, entry: &ObjectEntry) -> Result<bool, BucketError> {
    // Try twice, because the data may have been corrupted in transit.
    Ok(none_if_lost(worker.read_object(entry).or_else(|_| worker.read_object(entry)))?.is_some())
}

/// Adds the intact blocks of the corrupt object at position `number` in its run. Queries can still read them, so they
/// are kept.
fn add_intact_blocks(
    worker: &BucketWorker,
    upload: &mut RunUploader<'_>,
    local_index: &LocalRunIndex,
    day: Date,
    number: usize,
    entry: &ObjectEntry,
) -> Result<(), BucketError> {
    // The bytes may be damaged on their way, so a block is given up only if it is corrupt in two downloads.
    let download = || none_if_lost(worker.wait(worker.client.get(&entry.name, entry.bytes())));
    let downloads = [download()?, download()?];
    if downloads.iter().all(Option::is_none) {
        return Ok(());
    }
    let in_object = |piece: ObjectPiece| {
        let mut copies = downloads.iter().flatten();
        copies.find_map(|bytes| piece.extract(&entry.name, bytes, 0).ok())
    };
    let in_index = |piece: ObjectPiece| in_object(piece).or_else(|| local_index.piece(number, entry, piece));
    for block in &entry.blocks {
        worker.checkpoint()?;
        let pieces = (in_index(block.header), in_index(block.streams), in_object(block.chunks));
        if let (Some(header), Some(streams), Some(chunks)) = pieces {
            for batch in open_block(day, &header, &streams, &chunks)?.to_batches()? {
                upload.add_rows(batch)?;
            }
        }
    }
    upload.flush_object()
}
