//! Engine methods for transfers. `ReplicaStore` documents their contracts.

use super::Engine;
use crate::store::control::background::{self, blocking};
use crate::store::step_filter::StepFilter;
use bytes::Bytes;
use common_cluster::Extent;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockOptions;

impl Engine {
    pub(crate) fn block_options(&self) -> BlockOptions {
        self.inner.context.block_options()
    }

    pub(crate) fn corruption_generation(&self) -> u64 {
        self.inner.blocks.corruption().generation()
    }

    pub(crate) async fn measure_transfer_space(&self) -> Result<u64, StorageError> {
        let inner = self.inner.clone();
        blocking(move || Ok(inner.transfer_space())).await
    }

    pub(crate) async fn discard_without_provenance(&self, extent: Extent) -> Result<u64, StorageError> {
        let inner = self.inner.clone();
        let unknown = blocking(move || inner.without_provenance(extent)).await?;
        if unknown.is_empty() {
            return Ok(0);
        }
        // In this order: after a crash in between, the record must not vouch for the old rows.
        let dropped = self.discard(unknown.clone()).await?;
        let inner = self.inner.clone();
        blocking(move || inner.record_provenance(unknown)).await?;
        Ok(dropped)
    }

    pub(crate) async fn discard_matching(&self, step: StepFilter) -> Result<(), StorageError> {
        let is_in_heads = self
            .inner
            .heads
            .view()
            .batches()
            .any(|head| !step.batch_rows(&head.batch).is_empty());
        if is_in_heads {
            self.flush().await?;
        }
        let inner = self.inner.clone();
        background::run(move || inner.discard_range(&step)).await
    }

    /// Runs at normal priority, because it holds locks that flushes and erasures wait for.
    pub(crate) async fn install_packed(&self, packed: Bytes, step: StepFilter) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.install_block(&packed, &step)).await
    }
}
