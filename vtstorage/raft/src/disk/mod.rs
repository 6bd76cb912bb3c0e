//! The small durable key-value store underneath Raft. It has a few column families, is read once at startup, and is
//! written in batches that are durable when the call returns. It does not interpret its contents.

mod memory;
mod rocks;

pub use memory::MemoryDisk;
pub use rocks::RocksDisk;

use common_macros::boxed_async;
use std::io;
use std::sync::Arc;

/// A column family of the metadata store: a separate key space.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MetaFamily {
    /// The Raft vote and log.
    Log,
    /// The applied cluster state.
    State,
    /// Records that are local to this node, such as its identity.
    Node,
}

impl MetaFamily {
    const ALL: [Self; 3] = [Self::Log, Self::State, Self::Node];

    fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::State => "state",
            Self::Node => "node",
        }
    }
}

/// A change to one key or to a range of keys.
#[derive(Clone, Debug)]
pub(crate) enum MetaChange {
    Put(MetaFamily, Vec<u8>, Vec<u8>),
    /// Deletes from the first key (inclusive) to the second key (exclusive).
    DeleteRange(MetaFamily, Vec<u8>, Vec<u8>),
}

/// Changes that are applied atomically and in order.
#[derive(Clone, Debug, Default)]
pub struct MetaBatch {
    changes: Vec<MetaChange>,
}

impl MetaBatch {
    pub fn put(&mut self, family: MetaFamily, key: impl Into<Vec<u8>>, value: Vec<u8>) {
        self.changes.push(MetaChange::Put(family, key.into(), value));
    }

    /// Deletes the keys in the range `from..to`.
    pub fn delete_range(&mut self, family: MetaFamily, from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) {
        self.changes
            .push(MetaChange::DeleteRange(family, from.into(), to.into()));
    }
}

/// A key and its value.
pub type MetaRecord = (Vec<u8>, Vec<u8>);

/// Durable storage for a node's cluster metadata. Errors are permanent: after one, nothing more is written, because the
/// contents of the disk are unknown. While the disk is full, writes wait.
#[boxed_async]
pub trait MetaDisk: Send + Sync + 'static {
    /// Returns all records of a column family, sorted by key. Blocks, so it is only called at startup.
    ///
    /// # Errors
    /// Fails if the disk cannot be read.
    fn load(&self, family: MetaFamily) -> io::Result<Vec<MetaRecord>>;

    /// True if the store is in memory, so that [`Self::load`] never blocks.
    fn is_memory(&self) -> bool {
        false
    }

    /// Writes a batch durably. Batches take effect in the order in which their futures are first polled.
    ///
    /// # Errors
    /// Fails if the disk fails now or has failed before.
    async fn commit(&self, batch: MetaBatch) -> io::Result<()>;
}

/// Runs `read` on a blocking thread. An in-memory disk is read inline, so that simulations need no other threads.
pub(super) async fn read_blocking<T: Send + 'static>(
    disk: Arc<dyn MetaDisk>,
    read: impl FnOnce(Arc<dyn MetaDisk>) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    if disk.is_memory() {
        read(disk)
    } else {
        tokio::task::spawn_blocking(move || read(disk)).await?
    }
}
