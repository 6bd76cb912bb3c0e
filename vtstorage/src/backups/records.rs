//! Stores the record of a backup without ever replacing an object, so that write-once buckets work.
//!
//! | Object in `backups/` | Written by |
//! |---|---|
//! | `begun-<hash of the name>-<n>` | Each attempt to create the backup. The commit deletes them, if it may |
//! | `<name>` | The commit |
//! | `<name>.<n>` | A verification that changes the list of damaged objects |
//!
//! Each holds a whole record, and the last one in this order applies.

use super::CONCURRENT_SMALL_REQUESTS;
use super::error::BackupError;
use super::format::{BackupRecord, RECORDS_FOLDER, add_header, check_backup_name, strip_header};
use super::location::{BackupCatalog, BackupLocation, StoredBackup};
use common_model::erasure::sha256;
use futures::{StreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};

/// Records by their object's name within the folder; `None` for a corrupt one.
type RecordObjects = BTreeMap<String, Option<BackupRecord>>;

impl BackupLocation {
    pub(super) async fn catalog(&self) -> Result<BackupCatalog, BackupError> {
        Ok(assemble(&self.read_record_objects(None).await?))
    }

    pub(super) async fn read_record(&self, name: &str) -> Result<Option<StoredBackup>, BackupError> {
        check_backup_name(name)?;
        let catalog = assemble(&self.read_record_objects(Some(name)).await?);
        if catalog.unreadable.iter().any(|unreadable| unreadable == name) {
            return Err(BackupError::CorruptObject(record_path(name)));
        }
        Ok(catalog.backups.into_iter().find(|backup| backup.name == name))
    }

    /// Writes the record that follows `previous`. Fails if another process does so at the same time.
    pub(super) async fn write_record(
        &self,
        name: &str,
        record: &BackupRecord,
        previous: Option<&StoredBackup>,
    ) -> Result<(), BackupError> {
        let mut record = record.clone();
        record.attempt_of = (!record.is_committed()).then(|| name.to_owned());
        let object = match previous {
            Some(previous) if previous.record.is_committed() => self.next_object(&revision_prefix(name)).await?,
            Some(attempt) if record.is_committed() => return self.commit_attempt(attempt, &record).await,
            Some(_) => self.next_object(&attempt_prefix(name)).await?,
            None if record.is_committed() => name.to_owned(),
            None => format!("{}1", attempt_prefix(name)),
        };
        self.create_record(name, &object, &record).await?;
        // Release 0.4.0 stored an attempt as `<name>`, where it hides later attempts and blocks the commit.
        if previous.is_some_and(|previous| previous.object == name && !previous.record.is_committed()) {
            self.bucket.delete(record_path(name)).await?;
        }
        Ok(())
    }

    async fn commit_attempt(&self, attempt: &StoredBackup, record: &BackupRecord) -> Result<(), BackupError> {
        let name = &attempt.name;
        let attempt_path = record_path(&attempt.object);
        // Only the attempt protects the uploads from garbage collection, so it must last until the record exists.
        if self.bucket.get_versioned(&attempt_path).await?.is_none() {
            return Err(BackupError::Conflict(name.clone()));
        }
        self.create_record(name, name, record).await?;
        if self.bucket.get_versioned(&attempt_path).await?.is_none() {
            self.bucket.delete(record_path(name)).await?;
            return Err(BackupError::Conflict(name.clone()));
        }
        if let Err(error) = self.delete_numbered(&attempt_prefix(name)).await {
            tracing::debug!(%error, "the record of a backup's start stays until the backup is deleted");
        }
        Ok(())
    }

    async fn create_record(&self, name: &str, object: &str, record: &BackupRecord) -> Result<(), BackupError> {
        let bytes = add_header(&serde_json::to_vec(record)?);
        if self.bucket.put_if_unchanged(&record_path(object), bytes, None).await? {
            Ok(())
        } else {
            Err(BackupError::Conflict(name.to_owned()))
        }
    }

    pub(super) async fn delete_record(&self, name: &str) -> Result<(), BackupError> {
        // In this order, an interruption neither makes a backup incomplete nor clears its damage mark.
        self.delete_numbered(&attempt_prefix(name)).await?;
        self.bucket.delete(record_path(name)).await?;
        if let Err(error) = self.delete_numbered(&revision_prefix(name)).await {
            tracing::warn!(%error, "cannot delete the damage mark of a deleted backup; it has no effect");
        }
        Ok(())
    }

    async fn delete_numbered(&self, prefix: &str) -> Result<(), BackupError> {
        for object in self.list_record_objects().await? {
            if sequence_number(&object, prefix).is_some() {
                self.bucket.delete(record_path(&object)).await?;
            }
        }
        Ok(())
    }

    async fn next_object(&self, prefix: &str) -> Result<String, BackupError> {
        let objects = self.list_record_objects().await?;
        let last = objects
            .iter()
            .filter_map(|object| sequence_number(object, prefix))
            .max();
        Ok(format!("{prefix}{}", last.unwrap_or(0).saturating_add(1)))
    }

    async fn list_record_objects(&self) -> Result<Vec<String>, BackupError> {
        let paths = self.bucket.list_objects(RECORDS_FOLDER).await?;
        let prefix = record_path("");
        let objects = paths.iter().filter_map(|path| path.strip_prefix(&prefix));
        let objects = objects.filter(|object| check_backup_name(strip_revision(object)).is_ok());
        Ok(objects.map(str::to_owned).collect())
    }

    /// Reads the objects of one backup, or of all.
    async fn read_record_objects(&self, name: Option<&str>) -> Result<RecordObjects, BackupError> {
        let mut records = RecordObjects::new();
        let mut seen = BTreeSet::new();
        // A commit creates one object and deletes another, so a single pass could miss both.
        for pass in 0_u64.. {
            let mut objects = self.list_record_objects().await?;
            if let Some(name) = name {
                let attempts = attempt_prefix(name);
                objects.retain(|object| strip_revision(object) == name || object.starts_with(&attempts));
            }
            objects.retain(|object| seen.insert(object.clone()));
            if objects.is_empty() && pass > 0 {
                break;
            }
            let reads = stream::iter(objects).map(|object| async move {
                let stored = self.bucket.get_versioned(&record_path(&object)).await;
                (object, stored)
            });
            let mut reads = reads.buffered(CONCURRENT_SMALL_REQUESTS);
            while let Some((object, stored)) = reads.next().await {
                let Some(stored) = stored? else { continue };
                let record = match decode(&record_path(&object), &stored.bytes) {
                    Err(error) if error.is_damage() => None,
                    record => Some(record?),
                };
                records.insert(object, record);
            }
        }
        Ok(records)
    }
}

/// Selects the record that applies for each backup.
fn assemble(objects: &RecordObjects) -> BackupCatalog {
    let mut catalog = BackupCatalog::default();
    let mut backups = BTreeMap::new();
    for (object, record) in objects.iter().filter(|(object, _)| !object.contains('.')) {
        let Some(record) = record else {
            catalog.unreadable.push(object.clone());
            continue;
        };
        let name = record.attempt_of.as_ref().unwrap_or(object);
        let newest = if name == object {
            // A deleted backup of the same name may have left revisions behind.
            let prefix = revision_prefix(name);
            last_numbered(objects, &prefix, Some(record.id.as_str()))
        } else if objects.contains_key(name) {
            continue;
        } else {
            last_numbered(objects, &attempt_prefix(name), None)
        };
        let (object, record) = newest.unwrap_or((object, record));
        let backup = StoredBackup {
            name: name.clone(),
            record: record.clone(),
            object: object.clone(),
        };
        backups.insert(name, backup);
    }
    catalog.backups = backups.into_values().collect();
    catalog.backups.sort_by_key(|backup| backup.record.created_unix_ms);
    catalog
}

/// Returns the readable record with the highest number after `prefix`, among those with the given backup id.
fn last_numbered<'o>(
    objects: &'o RecordObjects,
    prefix: &str,
    id: Option<&str>,
) -> Option<(&'o String, &'o BackupRecord)> {
    objects
        .iter()
        .filter(|(object, _)| object.starts_with(prefix))
        .filter_map(|(object, record)| Some((object, record.as_ref()?)))
        .filter(|(_, record)| id.is_none_or(|id| record.id == id))
        .max_by_key(|(object, _)| sequence_number(object, prefix))
}

fn decode(path: &str, object: &bytes::Bytes) -> Result<BackupRecord, BackupError> {
    let content = strip_header(path, object)?;
    serde_json::from_slice(&content).map_err(|_| BackupError::CorruptObject(path.to_owned()))
}

fn record_path(object: &str) -> String {
    format!("{RECORDS_FOLDER}/{object}")
}

/// Uses a hash, because the result must not exceed the length of a backup name.
fn attempt_prefix(name: &str) -> String {
    format!("begun-{:.32}-", sha256(name.as_bytes()))
}

fn revision_prefix(name: &str) -> String {
    format!("{name}.")
}

fn sequence_number(object: &str, prefix: &str) -> Option<u64> {
    object.strip_prefix(prefix)?.parse().ok()
}

fn strip_revision(object: &str) -> &str {
    match object.split_once('.') {
        Some((name, number)) if number.parse::<u64>().is_ok() => name,
        _ => object,
    }
}
