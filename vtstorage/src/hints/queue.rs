//! The interface to the storage of pending hints.

use common_cluster::{HintCount, NodeId, ReplicaWrite};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{Hint, HintStore};

/// Stores the writes that other nodes missed. [`HintStore`] implements it in the engine, and simulations implement it
/// in memory.
#[boxed_async]
pub trait HintQueue: Send + Sync + 'static {
    /// Stores a write for `target`. It is durable once this returns `Ok`.
    ///
    /// # Errors
    /// [`WriteError::ReadOnly`] if there is no space for it.
    async fn put(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError>;

    /// Returns the number and size of the hints for `target`, including those being stored.
    fn count(&self, target: NodeId) -> HintCount;

    /// True if there is space for hints that merely save time, beside those for nodes that are down.
    fn has_spare_capacity(&self) -> bool {
        true
    }

    /// Returns the nodes for which there are hints.
    fn targets(&self) -> Vec<NodeId>;

    /// Returns a channel that changes whenever a hint is stored.
    fn stored(&self) -> watch::Receiver<u64>;

    /// Returns the oldest hints for `target` with a sequence number above `after` (0 for all). Their payloads total at
    /// most `max_bytes`, but at least one hint is returned.
    ///
    /// # Errors
    /// Fails if the hints cannot be read.
    async fn oldest(&self, target: NodeId, after: u64, max_bytes: u64) -> Result<Vec<Hint>, StorageError>;

    /// Deletes hints that were delivered. They may reappear after a crash.
    ///
    /// # Errors
    /// Fails if the disk fails.
    async fn remove(&self, target: NodeId, numbers: Vec<u64>) -> Result<(), StorageError>;
}

#[boxed_async]
impl HintQueue for HintStore {
    async fn put(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        Self::put(self, target, write).await
    }

    fn count(&self, target: NodeId) -> HintCount {
        Self::count(self, target)
    }

    fn has_spare_capacity(&self) -> bool {
        Self::has_spare_capacity(self)
    }

    fn targets(&self) -> Vec<NodeId> {
        Self::targets(self)
    }

    fn stored(&self) -> watch::Receiver<u64> {
        Self::subscribe(self)
    }

    async fn oldest(&self, target: NodeId, after: u64, max_bytes: u64) -> Result<Vec<Hint>, StorageError> {
        Self::read_oldest(self, target, after, max_bytes).await
    }

    async fn remove(&self, target: NodeId, numbers: Vec<u64>) -> Result<(), StorageError> {
        Self::remove(self, target, numbers).await
    }
}
