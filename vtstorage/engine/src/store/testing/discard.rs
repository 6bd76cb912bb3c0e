//! Drops an extent in one call.

use crate::store::{DiscardCursor, DiscardStep, Engine};
use common_cluster::Extent;
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Runs all steps of a discard, and returns the number of dropped rows.
    ///
    /// # Errors
    /// If a step fails.
    pub async fn discard(&self, extent: Extent) -> Result<u64, StorageError> {
        let mut dropped = 0;
        let mut next = Some(DiscardCursor::default());
        while let Some(from) = next {
            let step = DiscardStep {
                extent: extent.clone(),
                from,
                min_garbage_percent: 0,
            };
            let progress = self.discard_step(step).await?;
            progress.error.map_or(Ok(()), Err)?;
            dropped += progress.dropped_spans;
            next = progress.next;
        }
        Ok(dropped)
    }
}
