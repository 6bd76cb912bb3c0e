//! What those ask of the store who have it erase.

use super::Engine;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::{self, blocking};
use crate::engine::store::disk::{families, keys};
use bytes::Bytes;
use common::cluster::{ErasureId, ErasureOrder, ErasureProgress, ErasureStage, ErasureStep, Erasures};
use common::erasure::Doors;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Engine {
    /// Has an erasure that is under way leave room for queries.
    pub(crate) fn note_query(&self) {
        self.inner.erasures.has_queries.store(true, Ordering::Relaxed);
    }

    /// For other long work to call after each block, with the time at which it began that: it rests as a pass does.
    pub(crate) fn rest_for_queries(&self) -> impl Fn(std::time::Instant) + Send + use<> {
        let inner = self.inner.clone();
        move |begun| inner.rest_for_queries(begun)
    }

    /// Keeps the text of a list durably. It has no effect until [`Self::hide_erased`] is given its order.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn keep_erasure_list(&self, id: ErasureId, text: Bytes) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.keep_erasure_list(id, &text)).await
    }

    /// The text of a list, if the store has it.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn erasure_list(&self, id: ErasureId) -> Result<Option<Bytes>, StorageError> {
        let inner = self.inner.clone();
        Ok(blocking(move || inner.erasure_list(id)).await?.map(Bytes::from))
    }

    /// Closes the doors of those orders whose lists it has, and takes what they name out of the sight of all queries that begin
    /// afterwards, durably. One call of this and of [`Self::clean_erased`] at a time.
    ///
    /// # Errors
    /// When the disk fails, or a block cannot be read. What is done stays so, and the next call does the rest.
    pub async fn hide_erased(&self, orders: Vec<ErasureOrder>) -> Result<(), StorageError> {
        self.inner.hide_erased(orders).await
    }

    /// Gets all that was hidden out of the files.
    ///
    /// # Errors
    /// When the disk fails, or queries go on reading it for long.
    pub async fn clean_erased(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        background::done(move || inner.clean_erased()).await
    }

    /// Deletes lists, and opens their doors.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn forget_erasures(&self, ids: Vec<ErasureId>) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.forget_erasures(&ids)).await
    }

    /// How far the store has come with each erasure whose list it has.
    pub fn erasure_progress(&self) -> BTreeMap<ErasureId, ErasureProgress> {
        self.inner.erasures.progress()
    }

    /// The same of one.
    pub fn erasure_step(&self, id: ErasureId) -> Option<ErasureStep> {
        self.inner.erasures.step(id)
    }

    /// The number of an order that counts as done, and of which queries would still find something here. The node was away, and
    /// answers no read until it has caught up.
    pub fn overdue_erasure(&self, erasures: &Erasures) -> Option<u64> {
        let mut done = erasures.0.iter().filter(|erasure| erasure.stage == ErasureStage::Done);
        let overdue = done.find(|erasure| self.erasure_step(erasure.order.id) < Some(ErasureStep::Hidden));
        overdue.map(|erasure| erasure.number)
    }

    /// The first day that has to be on the disk.
    pub(crate) fn first_day_stored(&self) -> u32 {
        self.inner.retention_floor.gone_before()
    }

    pub(crate) fn doors(&self) -> Arc<Doors> {
        self.inner.erasures.doors()
    }

    /// The orders of a store that is alone. In a cluster the consensus has them.
    pub(crate) async fn own_erasures(&self) -> Result<Erasures, StorageError> {
        let inner = self.inner.clone();
        blocking(move || {
            let stored = inner
                .rocks
                .db()
                .get_cf(&inner.rocks.family(families::META)?, keys::ORDERS)?;
            let read = stored.map_or_else(|| Ok(Erasures::default()), |bytes| serde_json::from_slice(&bytes));
            read.map_err(|e| StorageError::corrupt("erasure requests", e.to_string()))
        })
        .await
    }

    pub(crate) async fn set_own_erasures(&self, erasures: &Erasures) -> Result<(), StorageError> {
        let bytes = serde_json::to_vec(erasures).map_err(|e| StorageError::Directory(e.to_string()))?;
        let inner = self.inner.clone();
        blocking(move || {
            let mut batch = WriteBatch::default();
            batch.put_cf(&inner.rocks.family(families::META)?, keys::ORDERS, bytes);
            inner.rocks.write_synced(batch)
        })
        .await
    }
}
