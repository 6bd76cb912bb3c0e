//! The lists of erasures on the disk, and beside each a record of how far the store has come with it.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::{ErasureId, ErasureOrder, ErasureProgress, ErasureStep};
use common::erasure::{ErasureList, sha256};
use rocksdb::WriteBatch;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const FORMAT: u8 = 1;

#[derive(Serialize, Deserialize)]
struct Record {
    format: u8,
    progress: ErasureProgress,
}

fn to_bytes(progress: ErasureProgress) -> Result<Vec<u8>, StorageError> {
    let record = Record {
        format: FORMAT,
        progress,
    };
    serde_json::to_vec(&record).map_err(|e| StorageError::Directory(e.to_string()))
}

fn from_bytes(bytes: &[u8]) -> Result<ErasureProgress, StorageError> {
    const WHAT: &str = "an erasure record";
    let record: Record = serde_json::from_slice(bytes).map_err(|e| StorageError::corrupt(WHAT, e.to_string()))?;
    match record.format {
        FORMAT => Ok(record.progress),
        found => Err(StorageError::newer(WHAT, found, FORMAT)),
    }
}

impl StoreInner {
    /// Closes the doors that were closed before the start. To be called before any span is taken.
    pub(crate) fn recall_erasures(&self) -> Result<(), StorageError> {
        self.rocks.scan(families::META, &[keys::ERASURE], |key, record| {
            let id = keys::erasure_id(key).ok_or_else(|| StorageError::corrupt("erasure", "key"))?;
            let progress = from_bytes(record)?;
            let list = match progress.step {
                ErasureStep::Kept => None,
                _ => Some(parsed(&self.erasure_list(id)?.unwrap_or_default())?),
            };
            self.erasures.insert(id, progress, list);
            Ok(())
        })?;
        self.erasures.renew_doors();
        Ok(())
    }

    /// The text of a list, if the store has it.
    pub(crate) fn erasure_list(&self, id: ErasureId) -> Result<Option<Vec<u8>>, StorageError> {
        let meta = self.rocks.family(families::META)?;
        Ok(self.rocks.db().get_cf(&meta, keys::erasure_list(id))?)
    }

    /// Keeps the text of a list, unless there is one with this id.
    pub(crate) fn keep_erasure_list(&self, id: ErasureId, text: &[u8]) -> Result<(), StorageError> {
        let _changing = self.erasures.changing.lock();
        if self.erasures.step(id).is_some() {
            return Ok(());
        }
        let (meta, mut batch) = (self.rocks.family(families::META)?, WriteBatch::default());
        batch.put_cf(&meta, keys::erasure_list(id), text);
        batch.put_cf(&meta, keys::erasure(id), to_bytes(ErasureProgress::default())?);
        self.rocks.write_synced(batch)?;
        self.erasures.insert(id, ErasureProgress::default(), None);
        Ok(())
    }

    /// Closes the doors of those orders whose lists are only kept so far. A list that is not the one which its order names is deleted.
    pub(super) fn close_doors(&self, orders: &[ErasureOrder]) -> Result<(), StorageError> {
        let _changing = self.erasures.changing.lock();
        let is_kept = |order: &&ErasureOrder| self.erasures.step(order.id) == Some(ErasureStep::Kept);
        let closed = orders.iter().filter(is_kept).try_for_each(|order| self.close(order));
        // Also where one has failed: the others count as closed from now on.
        self.erasures.renew_doors();
        closed
    }

    fn close(&self, order: &ErasureOrder) -> Result<(), StorageError> {
        let text = self.erasure_list(order.id)?.unwrap_or_default();
        if sha256(&text) != order.list_sha256 {
            self.delete_erasures(&[order.id])?;
            return Err(StorageError::corrupt(
                "erasure list",
                "the erasure request refers to a different list",
            ));
        }
        let list = parsed(&text)?;
        let progress = ErasureProgress {
            step: ErasureStep::Closed,
            ..ErasureProgress::default()
        };
        self.put_progress(&[order.id], &progress)?;
        self.erasures.insert(order.id, progress, Some(list));
        Ok(())
    }

    /// Notes a step, of those erasures that were not forgotten meanwhile. All that was written before is on the disk then.
    pub(super) fn note_step(&self, ids: &[ErasureId], progress: &ErasureProgress) -> Result<(), StorageError> {
        let _changing = self.erasures.changing.lock();
        let known = ids.iter().copied().filter(|id| self.erasures.step(*id).is_some());
        self.put_progress(&known.collect::<Vec<_>>(), progress)?;
        self.erasures.tell(ids, |known| {
            *known = ErasureProgress {
                blocks: known.blocks,
                ..progress.clone()
            };
        });
        Ok(())
    }

    fn put_progress(&self, ids: &[ErasureId], progress: &ErasureProgress) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.rocks.family(families::META)?, WriteBatch::default());
        let record = to_bytes(progress.clone())?;
        ids.iter()
            .for_each(|id| batch.put_cf(&meta, keys::erasure(*id), &record));
        self.rocks.write_synced(batch)
    }

    /// Deletes lists, and opens their doors.
    pub(crate) fn forget_erasures(&self, ids: &[ErasureId]) -> Result<(), StorageError> {
        let _changing = self.erasures.changing.lock();
        self.delete_erasures(ids)?;
        self.erasures.renew_doors();
        Ok(())
    }

    fn delete_erasures(&self, ids: &[ErasureId]) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.rocks.family(families::META)?, WriteBatch::default());
        for id in ids {
            batch.delete_cf(&meta, keys::erasure(*id));
            batch.delete_cf(&meta, keys::erasure_list(*id));
        }
        self.rocks.write_synced(batch)?;
        ids.iter().for_each(|id| self.erasures.remove(*id));
        Ok(())
    }
}

fn parsed(text: &[u8]) -> Result<Arc<ErasureList>, StorageError> {
    let list = ErasureList::parse(text).map_err(|e| StorageError::corrupt("erasure list", e.to_string()))?;
    Ok(Arc::new(list))
}
