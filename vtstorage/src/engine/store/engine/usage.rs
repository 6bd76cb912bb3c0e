//! What is asked of the store about who uses it.

use super::Engine;
use crate::engine::error::StorageError;
use crate::engine::store::usage::{Meter, StoredBytes};

impl Engine {
    /// Tells what is used of the store.
    pub fn meter(&self) -> Meter {
        Meter(self.inner.clone())
    }

    /// What each tenant's blocks take with their index, on all days that are on this disk, those in the bin too. Blocks.
    ///
    /// # Errors
    /// When a block that tenants share cannot be weighed now.
    pub fn stored_bytes(&self) -> Result<StoredBytes, StorageError> {
        self.inner.stored_bytes()
    }
}
