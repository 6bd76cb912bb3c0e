//! Operations on the folder of a partition: garbage collection, and the record of its runs, which makes a bucket
//! readable without its cluster. Queries never list a folder.

use super::BucketStore;
use super::client::{BucketRetryPolicy, MAX_CONCURRENT_REQUESTS, VersionedObject};
use super::error::{BucketError, BucketRequestFailure};
use super::format::{RunDescriptor, decode_partition_record, encode_partition_record};
use super::paths::{self, WriterIdentity};
use bytes::Bytes;
use common_model::date::Date;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// R2 and GCS accept one write per second to an object. The retries outlast that limit, but end long before those of a
/// job would, because a writer must soon learn that it cannot renew its lease.
const CONDITIONAL_WRITE_RETRIES: BucketRetryPolicy = BucketRetryPolicy::Query(Duration::from_secs(10));

impl BucketStore {
    /// Records that a partition consists of `runs`, and deletes all other objects that the owner has written for it up
    /// to the writer's generation, except those of `also_kept`. Later generations are left alone, so a caller with
    /// outdated state deletes nothing that is needed. Returns the number of deleted objects. Idempotent.
    ///
    /// # Errors
    /// Fails if a request fails. If an object of the runs is missing, fails without deleting anything.
    pub async fn commit_partition(
        &self,
        writer: &WriterIdentity,
        day: Date,
        runs: &[RunDescriptor],
        also_kept: &[RunDescriptor],
    ) -> Result<usize, BucketError> {
        let folder = paths::folder(&writer.owner, day)?;
        let mut needed = self.referenced_objects(day, &[runs, also_kept].concat()).await?;
        let listed: BTreeSet<String> = self.client.list_objects(&folder).await?.into_iter().collect();
        if let Some(lost) = needed.difference(&listed).find(|name| name.starts_with(&folder)) {
            return Err(BucketError::Missing(lost.clone()));
        }
        // All nodes that commit the same generation write the same content under the same name.
        let record = format!(
            "{folder}/{}-{:016x}.{}",
            writer.generation,
            0,
            paths::PARTITION_RECORD_KIND
        );
        self.client.put(&record, encode_partition_record(runs)?.into()).await?;
        needed.insert(record);
        let unreferenced = listed.difference(&needed).cloned().collect();
        let deleted = self.delete_objects(&folder, unreferenced, writer.generation).await?;
        // Another node may be writing a record right now. An abandoned one has no span data, so it can stay until the
        // partition is deleted.
        self.delete_unfinished(&folder, writer.generation, is_record).await?;
        Ok(deleted)
    }

    /// Deletes all objects that the owner has written for a partition, up to the writer's generation.
    ///
    /// # Errors
    /// Fails if a request fails. The next call deletes the remaining objects.
    pub async fn delete_partition(&self, writer: &WriterIdentity, day: Date) -> Result<(), BucketError> {
        let folder = paths::folder(&writer.owner, day)?;
        let listed = self.client.list_objects(&folder).await?.into_iter();
        // Delete the records first, so that no store adopts a partly deleted partition.
        let (records, rest) = listed.partition(|name| is_record(name));
        self.delete_objects(&folder, records, writer.generation).await?;
        self.delete_objects(&folder, rest, writer.generation).await?;
        self.delete_unfinished(&folder, writer.generation, |_| false).await
    }

    /// Lists the days for which an owner has any objects, in ascending order.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn list_days(&self, owner: &str) -> Result<Vec<Date>, BucketError> {
        let folders = self.client.list_folders(paths::validate_owner(owner)?).await?;
        let days: BTreeSet<Date> = folders.iter().filter_map(|name| name.parse().ok()).collect();
        Ok(days.into_iter().collect())
    }

    /// Lists the owners that have any objects in the bucket.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn list_owners(&self) -> Result<Vec<String>, BucketError> {
        self.client.list_folders("").await
    }

    /// Returns the runs that an owner last recorded for a partition, or `None` if no upload of it was ever committed.
    ///
    /// # Errors
    /// Fails if a request fails or the record is corrupt.
    pub async fn recorded_runs(&self, owner: &str, day: Date) -> Result<Option<Vec<RunDescriptor>>, BucketError> {
        let listed = self.client.list_objects(&paths::folder(owner, day)?).await?;
        let parsed = listed.iter().filter_map(|name| Some((paths::parse(name)?, name)));
        let Some((_, record)) = parsed
            .filter(|((_, kind), _)| *kind == paths::PARTITION_RECORD_KIND)
            .max()
        else {
            return Ok(None);
        };
        let decode = |bytes: Bytes| decode_partition_record(record, &bytes);
        self.client.get_checked(record, 0, decode).await.map(Some)
    }

    /// Reads a small object whose name the caller chooses.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn get_versioned(&self, name: &str) -> Result<Option<VersionedObject>, BucketError> {
        self.client.try_get_versioned(name).await
    }

    /// Writes a small object if it still matches `expected`, or is still absent if `expected` is `None`. Returns false
    /// otherwise, unless the object already has this content.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn put_if_unchanged(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        let client = self.client.with_retries(CONDITIONAL_WRITE_RETRIES);
        client.put_if_unchanged(name, bytes, expected).await
    }

    /// Returns the names of all manifests and objects of a partition's runs.
    async fn referenced_objects(&self, day: Date, runs: &[RunDescriptor]) -> Result<BTreeSet<String>, BucketError> {
        let mut names = BTreeSet::new();
        for run in runs {
            if run.day != day {
                return Err(BucketError::Config(format!(
                    "the manifest {:?} does not belong to partition {}",
                    run.manifest, day
                )));
            }
            let objects = self.client.get_manifest(run).await?.objects;
            names.extend(objects.into_iter().map(|object| object.name));
            names.insert(run.manifest.clone());
        }
        Ok(names)
    }

    /// Deletes those of the named objects in `folder` whose generation is at most `max_generation`.
    async fn delete_objects(
        &self,
        folder: &str,
        mut names: Vec<String>,
        max_generation: u64,
    ) -> Result<usize, BucketError> {
        names.retain(|name| has_generation_at_most(name, max_generation));
        let count = names.len();
        // Another node may write a record again, but it has no span data.
        let with_data: BTreeSet<String> = names.iter().filter(|name| !is_record(name)).cloned().collect();
        let client = self.client.clone();
        let deletions = stream::iter(names).map(move |name| {
            let client = client.clone();
            async move { client.delete(name).await }
        });
        deletions
            .buffer_unordered(MAX_CONCURRENT_REQUESTS)
            .boxed()
            .try_collect::<()>()
            .await?;
        if with_data.is_empty() {
            return Ok(count);
        }
        // An erasure relies on the deletion, and a gateway can confirm one that never reached the store.
        let listed = self.client.list_objects(folder).await?;
        match listed.into_iter().find(|name| with_data.contains(name)) {
            None => Ok(count),
            Some(name) => Err(BucketError::Request {
                verb: "delete",
                name,
                cause: BucketRequestFailure::Other,
                detail: "the object is still listed after its deletion".to_owned(),
            }),
        }
    }

    /// Calls [`remove_unfinished`] if the bucket is a directory.
    async fn delete_unfinished(
        &self,
        folder: &str,
        max_generation: u64,
        is_kept: fn(&str) -> bool,
    ) -> Result<(), BucketError> {
        if let Some(path) = self.client.local_path(folder) {
            let removed = self
                .client
                .run_blocking(move || remove_unfinished(&path, max_generation, is_kept))
                .await?;
            removed.map_err(|error| BucketError::Request {
                verb: "delete",
                name: folder.to_owned(),
                cause: BucketRequestFailure::Other,
                detail: error.to_string(),
            })?;
        }
        Ok(())
    }
}

fn is_record(name: &str) -> bool {
    paths::parse(name).is_some_and(|(_, kind)| kind == paths::PARTITION_RECORD_KIND)
}

fn has_generation_at_most(name: &str, max_generation: u64) -> bool {
    paths::parse(name).is_some_and(|(generation, _)| generation <= max_generation)
}

/// Cleans up a file system bucket. A killed writer leaves a file `NAME#1`, which listings do not show, and a directory
/// remains after its last file is deleted.
fn remove_unfinished(folder: &Path, max_generation: u64, is_kept: fn(&str) -> bool) -> std::io::Result<()> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name
            .split_once('#')
            .is_some_and(|(name, _)| has_generation_at_most(name, max_generation) && !is_kept(name))
        {
            match std::fs::remove_file(entry.path()) {
                // Another node has removed or renamed it.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                result => result?,
            }
        }
    }
    // Fails unless the directory is empty.
    let _ = std::fs::remove_dir(folder);
    Ok(())
}
