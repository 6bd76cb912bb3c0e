//! Engine methods for transfers. `ReplicaStore` documents their contracts.

use super::Engine;
use crate::store::control::background;
use crate::store::rewrite::{blocks_overlap_extent, heads_overlap_extent};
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
        self.blocking(move |inner| Ok(inner.transfer_space())).await
    }

    /// Records the provenance of the extent if it has no rows, because only transfers fill it from now on.
    pub(crate) async fn has_rows_without_provenance(&self, extent: Extent) -> Result<bool, StorageError> {
        let unknown = self.blocking(move |inner| inner.without_provenance(extent)).await?;
        if unknown.is_empty() {
            return Ok(false);
        }
        let mut view = self.inner.heads.view();
        if heads_overlap_extent(&view, &unknown) {
            return Ok(true);
        }
        view.remove_heads();
        let extent = unknown.clone();
        if background::run(move || blocks_overlap_extent(view, &extent)).await? {
            return Ok(true);
        }
        self.blocking(move |inner| inner.record_provenance(unknown)).await?;
        Ok(false)
    }

    /// True if the heads are nearly full, so that clients are about to wait for a flush.
    pub(crate) fn is_flush_behind(&self) -> bool {
        self.inner.heads.memory_bytes() > self.inner.context.config.storage_max_head_bytes.as_usize() / 4 * 3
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

    pub(crate) async fn install_packed(&self, packed: Bytes, step: StepFilter) -> Result<(), StorageError> {
        let _allowance = self.replication_memory.acquire_local().await?;
        let block = background::run(move || step.unpack(&packed)).await?;
        // At normal priority, because it holds locks that flushes and erasures wait for.
        self.blocking(move |inner| inner.install_block(block)).await
    }
}
