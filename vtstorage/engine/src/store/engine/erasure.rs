//! Engine methods for carrying out erasure requests.

use super::Engine;
use crate::store::control::background;
use crate::store::disk::corruption_record::CorruptPart;
use bytes::Bytes;
use common_cluster::{ErasureId, ErasureProgress, ErasureRegistry, ErasureRequest, ErasureStage, ErasureStep};
use common_model::date::Date;
use common_model::erasure::{ErasureList, TombstoneSet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Records that a query has started, so that a running erasure pass yields to queries.
    pub(crate) fn record_query_start(&self) {
        self.inner.rewriter.record_query_start();
    }

    /// Returns a function that throttles other long-running work like an erasure pass. Call it after each block, with
    /// the time at which work on that block started.
    pub(crate) fn query_throttle(&self) -> impl Fn(std::time::Instant) + Send + use<> {
        let rewriter = self.inner.rewriter.clone();
        move |started| rewriter.throttle_for_queries(started)
    }

    /// Durably stores the text of an erasure list. It has no effect until its request is passed to
    /// [`Self::hide_erased`].
    ///
    /// # Errors
    /// On a disk error.
    pub async fn store_erasure_list(&self, id: ErasureId, text: Bytes) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.eraser.store_erasure_list(id, &text))
            .await
    }

    /// Returns the text of an erasure list, if the store has it.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn erasure_list(&self, id: ErasureId) -> Result<Option<Bytes>, StorageError> {
        let text = self.blocking(move |inner| inner.eraser.erasure_list(id)).await?;
        Ok(text.map(Bytes::from))
    }

    /// Installs the tombstones of those requests whose lists are stored here, and durably hides the listed data from
    /// all later queries. Only one call of this method or of [`Self::purge_erased`] may run at a time.
    ///
    /// # Errors
    /// On a disk error, or if a block is unreadable. Completed work persists, and the next call does the rest.
    pub async fn hide_erased(&self, requests: Vec<ErasureRequest>) -> Result<(), StorageError> {
        self.inner.eraser.hide_erased(requests).await
    }

    /// Physically removes all hidden data from the files.
    ///
    /// # Errors
    /// On a disk error, or if queries keep reading the data for too long.
    pub async fn purge_erased(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        background::run(move || {
            // The blocks that had erased data are replaced by now. This comes first, because the next call reports the
            // erasure as complete.
            inner.rollups.purge_local(&inner.heads.partitions())?;
            inner.eraser.purge_erased()
        })
        .await
    }

    /// Deletes erasure lists and removes their tombstones.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn forget_erasures(&self, ids: Vec<ErasureId>) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.eraser.forget_erasures(&ids)).await
    }

    /// Returns the store's progress on each erasure request whose list it has.
    pub fn erasure_progress(&self) -> BTreeMap<ErasureId, ErasureProgress> {
        self.inner.erasures.progress()
    }

    /// Returns the current step of one erasure request.
    pub fn erasure_step(&self, id: ErasureId) -> Option<ErasureStep> {
        self.inner.erasures.step(id)
    }

    /// Returns the number of an erasure request that counts as done, but whose data queries could still find here. This
    /// happens after the node was down; it serves no reads until it has caught up.
    pub fn overdue_erasure(&self, erasures: &ErasureRegistry) -> Option<u64> {
        let mut done = erasures.0.iter().filter(|erasure| erasure.stage == ErasureStage::Done);
        let overdue = done.find(|erasure| self.erasure_step(erasure.request.id) < Some(ErasureStep::Hidden));
        overdue.map(|erasure| erasure.number)
    }

    /// True if the pass of a request had to skip damaged files, and the store has damaged data that it may serve again.
    /// Only the request's tombstones then keep the erased data out.
    pub fn may_hide_erased_data(&self, id: ErasureId) -> bool {
        self.inner.erasures.has_skipped_files(id) && !self.retried_parts().is_empty()
    }

    /// Returns the damaged parts that are served again if they become readable, even if their loss was accepted.
    pub(crate) fn retried_parts(&self) -> BTreeSet<CorruptPart> {
        self.inner.blocks.corruption().parts_to_retry()
    }

    /// Returns the first day that must stay on disk.
    pub fn first_day_stored(&self) -> Date {
        self.inner.retention_floor.first_stored_day()
    }

    /// Returns the list of an erasure request once its tombstones are installed.
    pub fn active_erasure_list(&self, id: ErasureId) -> Option<Arc<ErasureList>> {
        self.inner.erasures.list(id)
    }

    pub fn tombstones(&self) -> Arc<TombstoneSet> {
        self.inner.erasures.tombstones()
    }
}
