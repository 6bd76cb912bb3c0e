//! Persists erasure lists, each with a record of the store's progress on it.

use super::Eraser;
use crate::store::disk::{families, keys};
use common_cluster::{ErasureId, ErasureProgress, ErasureRequest, ErasureStep};
use common_model::erasure::{ErasureList, sha256};
use rocksdb::WriteBatch;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

const FORMAT: u8 = 1;

#[derive(Serialize, Deserialize)]
struct ErasureProgressRecord {
    format: u8,
    progress: ErasureProgress,
}

fn to_bytes(progress: ErasureProgress) -> Result<Vec<u8>, StorageError> {
    let record = ErasureProgressRecord {
        format: FORMAT,
        progress,
    };
    serde_json::to_vec(&record).map_err(|e| StorageError::encode("an erasure record", e))
}

fn from_bytes(bytes: &[u8]) -> Result<ErasureProgress, StorageError> {
    const RECORD_NAME: &str = "an erasure record";
    let record: ErasureProgressRecord =
        serde_json::from_slice(bytes).map_err(|e| StorageError::corrupt(RECORD_NAME, e.to_string()))?;
    match record.format {
        FORMAT => Ok(record.progress),
        found => Err(StorageError::newer_format(RECORD_NAME, found, FORMAT)),
    }
}

impl Eraser {
    /// Reinstalls the tombstones that were active before the restart. Must be called before any span is accepted.
    pub(crate) fn load_erasures(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        rocks.scan(families::META, &[keys::ERASURE], |key, record| {
            let id = keys::parse_erasure(key).ok_or_else(|| StorageError::corrupt("erasure", "key"))?;
            let progress = from_bytes(record)?;
            let list = match progress.step {
                ErasureStep::ListStored => None,
                _ => Some(parse_list(&self.erasure_list(id)?.unwrap_or_default())?),
            };
            self.erasures.insert(id, progress, list);
            Ok(())
        })?;
        self.erasures.rebuild_tombstones();
        Ok(())
    }

    /// Returns the text of an erasure list, if the store has it.
    pub(crate) fn erasure_list(&self, id: ErasureId) -> Result<Option<Vec<u8>>, StorageError> {
        let meta = self.context.rocks.family(families::META)?;
        Ok(self.context.rocks.db().get_cf(&meta, keys::erasure_list(id))?)
    }

    /// Stores the text of an erasure list, unless one with this id exists.
    pub(crate) fn store_erasure_list(&self, id: ErasureId, text: &[u8]) -> Result<(), StorageError> {
        let _update_guard = self.update_lock.lock();
        if self.erasures.step(id).is_some() {
            return Ok(());
        }
        let meta = self.context.rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        batch.put_cf(&meta, keys::erasure_list(id), text);
        batch.put_cf(&meta, keys::erasure(id), to_bytes(ErasureProgress::default())?);
        self.context.rocks.write_synced(batch)?;
        self.erasures.insert(id, ErasureProgress::default(), None);
        Ok(())
    }

    /// Installs the tombstones of requests whose lists are stored but not yet active. A list that does not match its
    /// request's checksum is deleted.
    pub(super) fn install_tombstones(&self, requests: &[ErasureRequest]) -> Result<(), StorageError> {
        let _update_guard = self.update_lock.lock();
        let is_inactive = |request: &&ErasureRequest| self.erasures.step(request.id) == Some(ErasureStep::ListStored);
        let result = requests
            .iter()
            .filter(is_inactive)
            .try_for_each(|request| self.activate_list(request));
        // Rebuild even after a failure, because the other requests now count as active.
        self.erasures.rebuild_tombstones();
        result
    }

    fn activate_list(&self, request: &ErasureRequest) -> Result<(), StorageError> {
        let text = self.erasure_list(request.id)?.unwrap_or_default();
        if sha256(&text) != request.list_sha256 {
            self.delete_erasures(&[request.id])?;
            return Err(StorageError::corrupt(
                "erasure list",
                "the erasure request refers to a different list",
            ));
        }
        let list = parse_list(&text)?;
        let progress = ErasureProgress {
            step: ErasureStep::WritesFiltered,
            ..ErasureProgress::default()
        };
        self.put_progress(&[request.id], &progress)?;
        self.erasures.insert(request.id, progress, Some(list));
        Ok(())
    }

    /// Persists the progress of the requests that still exist. All earlier writes are durable afterward.
    pub(super) fn persist_step(&self, ids: &[ErasureId], progress: &ErasureProgress) -> Result<(), StorageError> {
        let _update_guard = self.update_lock.lock();
        let current = ids.iter().copied().filter(|id| self.erasures.step(*id).is_some());
        self.put_progress(&current.collect::<Vec<_>>(), progress)?;
        self.erasures.update_progress(ids, |current| {
            *current = ErasureProgress {
                blocks: current.blocks,
                ..progress.clone()
            };
        });
        Ok(())
    }

    fn put_progress(&self, ids: &[ErasureId], progress: &ErasureProgress) -> Result<(), StorageError> {
        let meta = self.context.rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        let record = to_bytes(progress.clone())?;
        ids.iter()
            .for_each(|id| batch.put_cf(&meta, keys::erasure(*id), &record));
        self.context.rocks.write_synced(batch)
    }

    /// Deletes erasure lists and removes their tombstones.
    pub(crate) fn forget_erasures(&self, ids: &[ErasureId]) -> Result<(), StorageError> {
        let _update_guard = self.update_lock.lock();
        self.delete_erasures(ids)?;
        self.erasures.rebuild_tombstones();
        Ok(())
    }

    fn delete_erasures(&self, ids: &[ErasureId]) -> Result<(), StorageError> {
        let meta = self.context.rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        for id in ids {
            batch.delete_cf(&meta, keys::erasure(*id));
            batch.delete_cf(&meta, keys::erasure_list(*id));
        }
        self.context.rocks.write_synced(batch)?;
        ids.iter().for_each(|id| self.erasures.remove(*id));
        Ok(())
    }
}

fn parse_list(text: &[u8]) -> Result<Arc<ErasureList>, StorageError> {
    let list = ErasureList::parse(text).map_err(|e| StorageError::corrupt("erasure list", e.to_string()))?;
    Ok(Arc::new(list))
}
