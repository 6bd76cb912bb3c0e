//! Runs whose objects may be lost: somebody has deleted or changed them.

use super::Bucket;
use super::error::BucketError;
use super::format::{ObjectEntry, Run};
use super::paths::Writer;
use super::write::{Upload, Work};
use std::collections::BTreeSet;

/// `None` for what is lost, and an error where the bucket does not say.
fn unless_lost<T>(read: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(why) if why.is_loss() => Ok(None),
        read => read.map(Some),
    }
}

impl Bucket {
    /// The spans of a run in objects that no listing has. It reads none of them.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn missing_spans(&self, run: &Run) -> Result<u64, BucketError> {
        let Some(manifest) = unless_lost(self.client.manifest(run).await)? else {
            return Ok(run.spans);
        };
        let names = manifest.objects.iter().filter_map(|of| of.name.rsplit_once('/'));
        let (folders, mut listed): (BTreeSet<&str>, _) = (names.map(|(folder, _)| folder).collect(), BTreeSet::new());
        for folder in folders {
            listed.extend(self.client.objects(folder).await?);
        }
        let missing = manifest.objects.iter().filter(|of| !listed.contains(&of.name));
        let blocks = missing.flat_map(|object| &object.blocks);
        Ok(blocks.map(|block| u64::from(block.rows())).sum())
    }

    /// Whether each byte of a run is what was written.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn is_sound(&self, run: &Run) -> Result<bool, BucketError> {
        let Some(manifest) = unless_lost(self.client.manifest(run).await)? else {
            return Ok(false);
        };
        let job = move |work: &Work| Ok(sound_objects(work, &manifest.objects)? == manifest.objects);
        self.work(job).await
    }

    /// A run of those objects of another that can be read: the same one where all can, and `None` where its manifest cannot.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn salvage(&self, run: &Run, writer: &Writer) -> Result<Option<Run>, BucketError> {
        let Some(manifest) = unless_lost(self.client.manifest(run).await)? else {
            return Ok(None);
        };
        let (run, writer) = (run.clone(), writer.clone());
        let job = move |work: &Work| {
            let mut upload = Upload::new(work, writer, manifest.day);
            upload.objects = sound_objects(work, &manifest.objects)?;
            match upload.objects == manifest.objects {
                true => Ok(run),
                false => upload.finish(manifest.slot_count, manifest.slots),
            }
        };
        self.work(job).await.map(Some)
    }
}

fn sound_objects(work: &Work, objects: &[ObjectEntry]) -> Result<Vec<ObjectEntry>, BucketError> {
    let mut sound = Vec::new();
    for entry in objects {
        // Twice: it may have been damaged on its way.
        if unless_lost(work.object(entry).or_else(|_| work.object(entry)))?.is_some() {
            sound.push(entry.clone());
        }
    }
    Ok(sound)
}
