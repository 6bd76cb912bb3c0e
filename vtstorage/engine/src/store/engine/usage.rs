//! Engine methods for storage usage.

use super::Engine;
use crate::store::policy::variants::VariantSelector;
use crate::store::usage::{StoredBytes, UsageMeter};
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Returns a handle that measures the store's usage.
    pub fn usage_meter(&self) -> UsageMeter {
        self.inner.usage.clone()
    }

    /// Returns the size of each tenant's blocks and index for all partitions on this disk, including the trash. Blocks
    /// the calling thread.
    ///
    /// # Errors
    /// If the size breakdown of a block that tenants share cannot be computed now.
    pub fn stored_bytes(&self) -> Result<StoredBytes, StorageError> {
        let view = self.inner.view_for(VariantSelector::MostComplete);
        self.inner.usage.stored_bytes(&view)
    }
}
