//! The folders of days: the record of their runs, by which a bucket can be read without its cluster, and deleting. Queries never
//! list a folder.

use super::Bucket;
use super::client::{AT_ONCE, VersionedObject};
use super::error::{BucketError, RequestFailure};
use super::format::{Run, day_from_bytes, day_to_bytes};
use super::paths::{self, Writer};
use bytes::Bytes;
use common::date::Date;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeSet;
use std::path::Path;

impl Bucket {
    /// Records that a day consists of these runs, and deletes all but them and `also_kept` that the owner has written of it up to the
    /// writer's generation. Later generations stay, so who acts on old news deletes nothing that is needed. Gives the number of deleted
    /// objects. It can be repeated.
    ///
    /// # Errors
    /// When the bucket fails, or lacks something of the runs: then nothing is deleted.
    pub async fn settle(
        &self,
        writer: &Writer,
        day: u32,
        runs: &[Run],
        also_kept: &[Run],
    ) -> Result<usize, BucketError> {
        let folder = paths::folder(&writer.owner, day)?;
        let mut needed = self.objects_of(day, &[runs, also_kept].concat()).await?;
        let listed: BTreeSet<String> = self.client.objects(&folder).await?.into_iter().collect();
        if let Some(lost) = needed.difference(&listed).find(|name| name.starts_with(&folder)) {
            return Err(BucketError::Missing(lost.clone()));
        }
        // All who settle a generation write the same, under the same name.
        let record = format!("{folder}/{}-{:016x}.{}", writer.generation, 0, paths::DAY);
        self.client.put(&record, day_to_bytes(runs)?.into()).await?;
        needed.insert(record);
        self.sweep(
            &folder,
            listed.difference(&needed).cloned().collect(),
            writer.generation,
        )
        .await
    }

    /// Deletes all that an owner has written of a day, up to the writer's generation.
    ///
    /// # Errors
    /// When the bucket fails. What is left is deleted by the next call.
    pub async fn delete_day(&self, writer: &Writer, day: u32) -> Result<(), BucketError> {
        let folder = paths::folder(&writer.owner, day)?;
        let listed = self.client.objects(&folder).await?.into_iter();
        // Records first: nobody is to adopt half a day.
        let (records, rest) = listed.partition(|name| paths::parse(name).is_some_and(|(_, kind)| kind == paths::DAY));
        self.sweep(&folder, records, writer.generation).await?;
        self.sweep(&folder, rest, writer.generation).await.map(drop)
    }

    /// The days that an owner has anything of, ascending.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn days(&self, owner: &str) -> Result<Vec<u32>, BucketError> {
        let folders = self.client.folders(paths::checked(owner)?).await?;
        let dates = folders.iter().filter_map(|name| name.parse::<Date>().ok());
        let days: BTreeSet<u32> = dates.map(|date| date.0).collect();
        Ok(days.into_iter().collect())
    }

    /// Those who have anything in the bucket.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn owners(&self) -> Result<Vec<String>, BucketError> {
        self.client.folders("").await
    }

    /// The runs that an owner has recorded last for a day; `None` if the day was never more than an attempt.
    ///
    /// # Errors
    /// When the bucket fails, or the record is damaged.
    pub async fn recorded_runs(&self, owner: &str, day: u32) -> Result<Option<Vec<Run>>, BucketError> {
        let listed = self.client.objects(&paths::folder(owner, day)?).await?;
        let parsed = listed.iter().filter_map(|name| Some((paths::parse(name)?, name)));
        let Some((_, record)) = parsed.filter(|((_, kind), _)| *kind == paths::DAY).max() else {
            return Ok(None);
        };
        day_from_bytes(record, &self.client.get(record, 0).await?).map(Some)
    }

    /// Reads a small object with a name of the caller's.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn get_versioned(&self, name: &str) -> Result<Option<VersionedObject>, BucketError> {
        self.client.get_versioned(name).await
    }

    /// Writes such an object if it is still `expected`, or still absent. Returns false if it is not.
    ///
    /// # Errors
    /// When the bucket fails.
    pub async fn put_if_unchanged(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        self.client.put_if_unchanged(name, bytes, expected).await
    }

    /// The names of all that the runs of a day consist of.
    async fn objects_of(&self, day: u32, runs: &[Run]) -> Result<BTreeSet<String>, BucketError> {
        let mut names = BTreeSet::new();
        for run in runs {
            if run.day != day {
                return Err(BucketError::Config(format!(
                    "the manifest {:?} does not belong to partition {}",
                    run.manifest,
                    Date(day)
                )));
            }
            let objects = self.client.manifest(run).await?.objects;
            names.extend(objects.into_iter().map(|object| object.name));
            names.insert(run.manifest.clone());
        }
        Ok(names)
    }

    /// Deletes those of some objects of a folder that were written up to a generation.
    async fn sweep(&self, folder: &str, mut names: Vec<String>, up_to: u64) -> Result<usize, BucketError> {
        names.retain(|name| is_up_to(name, up_to));
        let (count, client) = (names.len(), self.client.clone());
        let deletions = stream::iter(names).map(move |name| {
            let client = client.clone();
            async move { client.delete(name).await }
        });
        deletions.buffer_unordered(AT_ONCE).boxed().try_collect::<()>().await?;
        if let Some(path) = self.client.on_disk(folder) {
            let removed = self.client.blocking(move || remove_unfinished(&path, up_to)).await?;
            removed.map_err(|error| BucketError::Request {
                verb: "delete",
                name: folder.to_owned(),
                cause: RequestFailure::Other,
                why: error.to_string(),
            })?;
        }
        Ok(count)
    }
}

fn is_up_to(name: &str, up_to: u64) -> bool {
    paths::parse(name).is_some_and(|(generation, _)| generation <= up_to)
}

/// In a file system, a writer that was killed leaves `NAME#1`, which no listing shows. And a folder outlives its last file.
fn remove_unfinished(folder: &Path, up_to: u64) -> std::io::Result<()> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.split_once('#').is_some_and(|(name, _)| is_up_to(name, up_to)) {
            std::fs::remove_file(entry.path())?;
        }
    }
    // Fails unless it is empty.
    let _ = std::fs::remove_dir(folder);
    Ok(())
}
