//! Cold partitions in object storage: S3, GCS, Azure or a directory. This crate uploads some slots of a partition,
//! reads them for queries, rewrites them without removed data, and deletes them. It is independent of the cluster: the
//! caller tracks which runs exist.
//!
//! Stored data is immutable. A *run* holds some slots of one partition. Its [`RunDescriptor`] names a *manifest*, which
//! lists *objects* with a checksum for each *piece* (byte range) of them. An object contains blocks in the on-disk
//! format, column by column, followed by their *index*, which nodes copy to their local disks.
//!
//! Each cluster or standalone store writes to its own top-level folder, and is the *owner* of the objects there. A
//! *job* is an upload, rewrite or deletion, as opposed to a query. Object names contain the *generation* of the job
//! that wrote them, so that garbage collection can spare those of later jobs.
//!
//! | Module | Purpose |
//! |---|---|
//! | `config`, `error` | Flags and error types |
//! | `format`, `paths` | Encoding and naming of manifests and objects |
//! | `address`, `clouds`, `client` | Requests: endpoint, credentials, timeouts and cost. Backups use them too |
//! | `local_index` | Copies of manifests and indexes on this node's disk |
//! | `throttle` | Slows down work on cold partitions in favor of queries of recent data |
//! | `read` | Queries, their caches and their request limit |
//! | `write`, `rewrite`, `verify` | Creating runs from a local partition or from other runs, and reading them back |
//! | `downsample`, `salvage` | Creating runs with only the retained spans, or only the readable data |
//! | `combine` | Adding imported or restored spans to a partition |
//! | `merge` | Describing the versions of a partition after a restore |
//! | `partitions` | Recording the runs of a partition, and garbage collection |

mod address;
mod client;
mod clouds;
mod combine;
mod config;
mod downsample;
mod error;
mod format;
mod local_index;
mod merge;
mod partitions;
mod paths;
mod read;
mod rewrite;
mod salvage;
#[cfg(test)]
mod tests;
mod throttle;
mod verify;
mod write;

pub use client::{BucketClient, VersionedObject};
pub use combine::CombinedRuns;
pub use config::BucketConfig;
pub use error::BucketError;
pub use format::RunDescriptor;
pub use paths::WriterIdentity;
pub use read::{BucketQuery, PendingErasures};
pub use rewrite::RemovalSpec;
pub use salvage::RunLoss;

use common_model::ids::Epoch;
use config::BucketSizeLimits;
use local_index::LocalIndexStore;
use read::BucketReader;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// Approximate maximum number of spans in a run. Verifying a run takes 8 bytes of memory per span.
pub const MAX_RUN_SPANS: u64 = 16 << 20;

/// The epoch of all blocks in object storage. They belong to no placement, so it is a value that no cluster reaches.
pub const COLD_EPOCH: Epoch = Epoch(u32::MAX);

/// Handle to a bucket, with this node's caches and local indexes for it. Clones share all state.
#[derive(Clone)]
pub struct BucketStore {
    client: Arc<BucketClient>,
    local_indexes: Arc<LocalIndexStore>,
    reader: Arc<BucketReader>,
    sizes: BucketSizeLimits,
    pending_erasures: Arc<PendingErasures>,
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BucketStore").field(&self.url()).finish()
    }
}

impl BucketStore {
    /// Opens the bucket that the flags name, if any. Sends no request. `index_dir` is a dedicated directory on this
    /// node's disk.
    ///
    /// # Errors
    /// Fails if the flags or the credentials are invalid.
    pub fn open(config: &BucketConfig, index_dir: &Path) -> Result<Option<Self>, BucketError> {
        let Some(client) = BucketClient::open(config)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            client: Arc::new(client.with_metrics()),
            local_indexes: Arc::new(LocalIndexStore::new(index_dir)),
            reader: Arc::new(BucketReader::new(config)?),
            sizes: BucketSizeLimits::default(),
            pending_erasures: Arc::default(),
        }))
    }

    /// Returns a handle through which every write and deletion fails with [`BucketError::ReadOnly`].
    #[must_use]
    pub fn read_only(&self) -> Self {
        let mut client = BucketClient::clone(&self.client);
        client.is_read_only = true;
        Self {
            client: Arc::new(client),
            ..self.clone()
        }
    }

    /// Returns a handle whose queries do not see the listed data. The lists must be of the queried tenant.
    #[must_use]
    pub fn hiding(&self, erasures: PendingErasures) -> Self {
        Self {
            pending_erasures: Arc::new(erasures),
            ..self.clone()
        }
    }

    pub fn is_read_only(&self) -> bool {
        self.client.is_read_only
    }

    /// Returns the value of `--bucket.url`.
    pub fn url(&self) -> &str {
        self.client.url()
    }
}
