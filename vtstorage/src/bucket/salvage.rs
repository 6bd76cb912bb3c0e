//! Runs whose objects may be lost: somebody has deleted or changed them.

use super::Bucket;
use super::copies::RunCopy;
use super::error::BucketError;
use super::format::{Manifest, ObjectEntry, Piece, Run, open_block};
use super::paths::Writer;
use super::write::{Upload, Work};
use std::collections::BTreeSet;

/// What the bucket lacks of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunLoss {
    /// Its manifest is missing or damaged, and this node has a sound copy
    pub can_restore_manifest: bool,
    /// In objects that are missing, or that no manifest names any more
    pub missing_spans: u64,
}

/// `None` for what is lost, and an error where the bucket does not say.
fn unless_lost<T>(read: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(why) if why.is_loss() => Ok(None),
        read => read.map(Some),
    }
}

impl Bucket {
    /// Compares a run with the listings of its folders. It reads no object, so it finds no damaged one.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn loss_of(&self, run: &Run) -> Result<RunLoss, BucketError> {
        let Some((manifest, is_copy)) = self.manifest_or_copy(run).await? else {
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
            listed.extend(self.client.objects(folder).await?);
        }
        let missing = manifest.objects.iter().filter(|object| !listed.contains(&object.name));
        let blocks = missing.flat_map(|object| &object.blocks);
        Ok(RunLoss {
            can_restore_manifest: is_copy,
            missing_spans: blocks.map(|block| u64::from(block.rows())).sum(),
        })
    }

    /// Puts this node's copy of a manifest back into the bucket, if the bucket has lost it.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn restore_manifest(&self, run: &Run) -> Result<(), BucketError> {
        if let Some((manifest, true)) = self.manifest_or_copy(run).await? {
            let (_, bytes) = manifest.to_run(run.manifest.clone())?;
            self.client.put(&run.manifest, bytes.into()).await?;
        }
        Ok(())
    }

    /// Whether each byte of a run is what was written.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn is_sound(&self, run: &Run) -> Result<bool, BucketError> {
        let Some(manifest) = unless_lost(self.client.manifest(run).await)? else {
            return Ok(false);
        };
        let job = move |work: &Work| {
            for entry in &manifest.objects {
                if !is_sound(work, entry)? {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        self.work(job).await
    }

    /// A run of all blocks of another that can be read: the same one if all can, and `None` if its manifest is lost for good.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn salvage(&self, run: &Run, writer: &Writer) -> Result<Option<Run>, BucketError> {
        let Some((manifest, is_copy)) = self.manifest_or_copy(run).await? else {
            return Ok(None);
        };
        let copy = self.copies.of(run);
        let run = run.clone();
        let writer = writer.clone();
        let job = move |work: &Work| {
            let mut upload = Upload::new(work, writer, manifest.day);
            for (number, entry) in manifest.objects.iter().enumerate() {
                if is_sound(work, entry)? {
                    upload.objects.push(entry.clone());
                } else {
                    add_sound_blocks(work, &mut upload, &copy, manifest.day, (number, entry))?;
                }
            }
            if upload.objects == manifest.objects && !is_copy {
                return Ok(run);
            }
            upload.finish(manifest.slot_count, manifest.slots)
        };
        self.work(job).await.map(Some)
    }

    /// The manifest of a run, and whether only this node's disk has it.
    async fn manifest_or_copy(&self, run: &Run) -> Result<Option<(Manifest, bool)>, BucketError> {
        if let Some(manifest) = unless_lost(self.client.manifest(run).await)? {
            return Ok(Some((manifest, false)));
        }
        let copy = self.copies.of(run);
        let run = run.clone();
        let manifest = self.client.blocking(move || copy.manifest(&run)).await?;
        Ok(manifest.map(|manifest| (manifest, true)))
    }
}

fn is_sound(work: &Work, entry: &ObjectEntry) -> Result<bool, BucketError> {
    // Twice: it may have been damaged on its way.
    Ok(unless_lost(work.object(entry).or_else(|_| work.object(entry)))?.is_some())
}

/// Queries still read the other blocks of a damaged object, so these are kept.
fn add_sound_blocks(
    work: &Work,
    upload: &mut Upload<'_>,
    copy: &RunCopy,
    day: u32,
    (number, entry): (usize, &ObjectEntry),
) -> Result<(), BucketError> {
    let Some(bytes) = unless_lost(work.wait(work.client.get(&entry.name, entry.bytes())))? else {
        return Ok(());
    };
    let in_object = |piece: Piece| piece.cut(&entry.name, &bytes, 0).ok();
    let in_index = |piece: Piece| in_object(piece).or_else(|| copy.piece(number, entry, piece));
    for block in &entry.blocks {
        work.go_on()?;
        let pieces = (in_index(block.header), in_index(block.streams), in_object(block.chunks));
        if let (Some(header), Some(streams), Some(chunks)) = pieces {
            for batch in open_block(day, &header, &streams, &chunks)?.to_batches()? {
                upload.add_rows(batch)?;
            }
        }
    }
    upload.end_object()
}
