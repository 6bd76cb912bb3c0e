//! Finds the backups in a backup location, reads their manifests and chunks, and checks their checksums.

use super::error::BackupError;
use super::format::{BackupRecord, CHUNK_BYTES, NodeManifest, ObjectName};
use super::{CONCURRENT_SMALL_REQUESTS, blocking};
use bytes::Bytes;
use common_model::erasure::sha256;
use common_server::api::backups::{BackupInfo, BackupState, BackupSummary, LATEST_BACKUP};
use futures::{StreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_object_storage::BucketClient;

/// The bytes may be damaged on their way, so an object counts as corrupt only if this many downloads are.
const DOWNLOAD_ATTEMPTS: usize = 2;

#[derive(Clone)]
pub(super) struct BackupLocation {
    pub(super) bucket: BucketClient,
}

/// The current record of a backup.
#[derive(Clone, Debug)]
pub(super) struct StoredBackup {
    pub(super) name: String,
    pub(super) record: BackupRecord,
    /// The name of the object that holds the record, within its folder.
    pub(super) object: String,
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

    /// Returns the committed backups of some deployments, oldest first, except those that are dated in the future.
    pub(super) fn history(&self, deployments: &BTreeSet<String>) -> Vec<&StoredBackup> {
        self.backups
            .iter()
            .filter(|backup| deployments.contains(&backup.record.deployment))
            .filter(|backup| backup.record.is_committed() && !backup.record.is_from_the_future())
            .collect()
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
            contents: BackupSummary::default(),
        });
        let readable = self.backups.iter().map(|backup| backup.record.to_info(&backup.name));
        unreadable.chain(readable).collect()
    }
}

impl BackupLocation {
    pub(super) fn new(bucket: BucketClient) -> Self {
        Self { bucket }
    }

    pub(super) fn url(&self) -> String {
        self.bucket.url().to_owned()
    }

    /// Returns a committed backup by its name, or the newest complete one for [`LATEST_BACKUP`].
    pub(super) async fn find_committed(&self, name: &str) -> Result<StoredBackup, BackupError> {
        if name == LATEST_BACKUP {
            return self.find_latest().await;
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

    /// Reads a chunk or a manifest.
    pub(super) async fn read_object(&self, name: &ObjectName) -> Result<Bytes, BackupError> {
        for _ in 0..DOWNLOAD_ATTEMPTS {
            let bytes = self.bucket.get(name.as_str(), CHUNK_BYTES).await?;
            let content = bytes.clone();
            if blocking(move || Ok(sha256(&content))).await? == name.sha256() {
                return Ok(bytes);
            }
        }
        Err(BackupError::CorruptObject(name.as_str().to_owned()))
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

    /// Continues after a refusal, because a write-once bucket may allow deleting the other objects.
    pub(super) async fn delete_objects(&self, names: Vec<String>) -> Result<(), BackupError> {
        let deletions = stream::iter(names).map(|name| self.bucket.delete(name));
        let mut deletions = deletions.buffer_unordered(CONCURRENT_SMALL_REQUESTS);
        let mut outcome = Ok(());
        while let Some(deleted) = deletions.next().await {
            match deleted {
                Err(error) if error.is_denied() => outcome = Err(BackupError::from(error)),
                deleted => deleted?,
            }
        }
        outcome
    }
}
