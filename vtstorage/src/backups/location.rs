//! Reads and writes the records, manifests and chunks in a backup location, and checks their checksums.

use super::error::BackupError;
use super::format::{
    BackupRecord, CHUNK_BYTES, NodeManifest, ObjectName, RECORDS_FOLDER, add_header, check_backup_name, strip_header,
};
use super::{CONCURRENT_SMALL_REQUESTS, blocking};
use bytes::Bytes;
use common_model::erasure::sha256;
use common_server::api::backups::{BackupInfo, BackupState, LATEST_BACKUP};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_object_storage::{PlainBucket, VersionedObject};

#[derive(Clone)]
pub(super) struct BackupLocation {
    pub(super) bucket: PlainBucket,
}

/// A record as it was read. It can be replaced as long as nobody else has done so.
#[derive(Clone, Debug)]
pub(super) struct StoredBackup {
    pub(super) name: String,
    pub(super) record: BackupRecord,
    version: VersionedObject,
}

/// All records of a location.
#[derive(Default, Debug)]
pub(super) struct BackupCatalog {
    /// Oldest first.
    pub(super) backups: Vec<StoredBackup>,
    /// The names of the backups whose records are corrupt.
    pub(super) unreadable: Vec<String>,
}

impl BackupCatalog {
    /// Returns the complete backups, newest first.
    pub(super) fn complete(&self) -> impl Iterator<Item = &StoredBackup> {
        let newest_first = self.backups.iter().rev();
        newest_first.filter(|backup| backup.record.state() == BackupState::Complete)
    }

    pub(super) fn to_infos(&self) -> Vec<BackupInfo> {
        let unreadable = self.unreadable.iter().map(|name| BackupInfo {
            name: name.clone(),
            state: BackupState::Damaged,
            created: None,
            deployment: None,
            nodes: Vec::new(),
            bytes: 0,
            uploaded_bytes: 0,
        });
        let readable = self.backups.iter().map(|backup| backup.record.to_info(&backup.name));
        unreadable.chain(readable).collect()
    }
}

impl BackupLocation {
    pub(super) fn new(bucket: PlainBucket) -> Self {
        Self { bucket }
    }

    pub(super) fn url(&self) -> String {
        self.bucket.url().to_owned()
    }

    pub(super) async fn catalog(&self) -> Result<BackupCatalog, BackupError> {
        let objects = self.bucket.list_names(RECORDS_FOLDER).await?;
        let prefix = format!("{RECORDS_FOLDER}/");
        let names = objects.iter().filter_map(|object| object.strip_prefix(&prefix));
        let names = names.filter(|name| check_backup_name(name).is_ok());
        let names: Vec<String> = names.map(str::to_owned).collect();
        let reads = stream::iter(names).map(|name| async move { (self.read_record(&name).await, name) });
        let mut reads = reads.buffered(CONCURRENT_SMALL_REQUESTS);
        let mut catalog = BackupCatalog::default();
        while let Some((read, name)) = reads.next().await {
            match read {
                Ok(backup) => catalog.backups.extend(backup),
                Err(error) if error.is_damage() => catalog.unreadable.push(name),
                Err(error) => return Err(error),
            }
        }
        catalog.backups.sort_by_key(|backup| backup.record.created_unix_ms);
        Ok(catalog)
    }

    pub(super) async fn read_record(&self, name: &str) -> Result<Option<StoredBackup>, BackupError> {
        check_backup_name(name)?;
        let object = record_object(name);
        let Some(version) = self.bucket.get_versioned(&object).await? else {
            return Ok(None);
        };
        let content = strip_header(&object, &version.bytes)?;
        Ok(Some(StoredBackup {
            name: name.to_owned(),
            record: serde_json::from_slice(&content).map_err(|_| BackupError::CorruptObject(object))?,
            version,
        }))
    }

    /// Returns a committed backup by its name, or the newest complete one for [`LATEST_BACKUP`].
    pub(super) async fn find_committed(&self, name: &str) -> Result<StoredBackup, BackupError> {
        if name == LATEST_BACKUP {
            let newest = self.catalog().await?.complete().next().cloned();
            return match newest {
                Some(backup) if backup.record.is_from_the_future() => Err(BackupError::FromTheFuture(backup.name)),
                newest => newest.ok_or_else(|| BackupError::NoCompleteBackup(self.url())),
            };
        }
        match self.read_record(name).await? {
            Some(backup) if backup.record.is_committed() => Ok(backup),
            Some(backup) => Err(BackupError::Incomplete(backup.name)),
            None => Err(self.not_found(name)),
        }
    }

    /// Returns a backup of `deployment` that has begun and is not committed.
    pub(super) async fn find_in_progress(&self, name: &str, deployment: &str) -> Result<StoredBackup, BackupError> {
        let backup = self.read_record(name).await?;
        let backup = backup.filter(|backup| !backup.record.is_committed() && backup.record.deployment == deployment);
        backup.ok_or_else(|| BackupError::NotInProgress {
            name: name.to_owned(),
            url: self.url(),
        })
    }

    pub(super) fn not_found(&self, name: &str) -> BackupError {
        BackupError::NotFound {
            name: name.to_owned(),
            url: self.url(),
        }
    }

    /// Writes a record, provided that the stored one is still `previous`.
    pub(super) async fn write_record(
        &self,
        name: &str,
        record: &BackupRecord,
        previous: Option<&StoredBackup>,
    ) -> Result<(), BackupError> {
        let bytes = add_header(&serde_json::to_vec(record)?);
        let expected = previous.map(|previous| &previous.version);
        if self
            .bucket
            .put_if_unchanged(&record_object(name), bytes, expected)
            .await?
        {
            Ok(())
        } else {
            Err(BackupError::Conflict(name.to_owned()))
        }
    }

    pub(super) async fn delete_record(&self, name: &str) -> Result<(), BackupError> {
        Ok(self.bucket.delete(record_object(name)).await?)
    }

    /// Reads a chunk or a manifest.
    pub(super) async fn read_object(&self, name: &ObjectName) -> Result<Bytes, BackupError> {
        let bytes = self.bucket.get(name.as_str(), CHUNK_BYTES).await?;
        let content = bytes.clone();
        if blocking(move || Ok(sha256(&content))).await? == name.sha256() {
            Ok(bytes)
        } else {
            Err(BackupError::CorruptObject(name.as_str().to_owned()))
        }
    }

    pub(super) async fn read_manifest(&self, name: &ObjectName) -> Result<NodeManifest, BackupError> {
        let bytes = self.read_object(name).await?;
        serde_json::from_slice(&bytes).map_err(|_| BackupError::CorruptObject(name.as_str().to_owned()))
    }

    /// Returns the manifests and chunks that a backup needs.
    pub(super) async fn referenced_objects(&self, record: &BackupRecord) -> Result<BTreeSet<ObjectName>, BackupError> {
        let mut objects = BTreeSet::new();
        for node in &record.nodes {
            let manifest = self.read_manifest(&node.manifest).await?;
            objects.extend(manifest.chunks().map(|chunk| chunk.object.clone()));
            objects.insert(node.manifest.clone());
        }
        Ok(objects)
    }

    /// Lists the chunks and manifests below a folder, with their sizes. Objects with other names are not ours.
    pub(super) async fn list_objects(&self, folder: &str) -> Result<BTreeMap<ObjectName, u64>, BackupError> {
        let listed = self.bucket.list_sizes(folder).await?.into_iter();
        let own = listed.filter_map(|(name, bytes)| Some((ObjectName::try_from(name).ok()?, bytes)));
        Ok(own.collect())
    }

    pub(super) async fn delete_objects(&self, names: Vec<String>) -> Result<(), BackupError> {
        let deletions = stream::iter(names).map(|name| self.bucket.delete(name));
        let deletions = deletions.buffer_unordered(CONCURRENT_SMALL_REQUESTS);
        Ok(deletions.try_collect().await?)
    }
}

fn record_object(name: &str) -> String {
    format!("{RECORDS_FOLDER}/{name}")
}
