//! Days in a bucket: a folder, S3, GCS or Azure. It writes some slots of a day there, reads them for queries, writes them anew
//! without what has to go, and deletes them. It knows nothing of a cluster: who calls says what lies there.
//!
//! Nothing in a bucket is ever changed. A [`Run`] names a *manifest*, which lists *objects* with a checksum for each piece of them.
//! An object is blocks as a disk has them, column by column, and behind these their *index*, which nodes copy to their disks.
//!
//! | Room | What is in it |
//! |---|---|
//! | `config`, `error` | Flags, and what can go wrong |
//! | `format`, `paths` | The bytes of manifests and objects, and their names |
//! | `address`, `clouds`, `client` | Requests: where to, as whom, how long they may take, what they cost |
//! | `copies` | Manifests and indexes on this node's disk |
//! | `pace` | How work on the bucket leaves the CPUs to queries of recent days |
//! | `read` | Queries, their caches and their limit |
//! | `write`, `rewrite`, `check` | Making runs of a store's day and of other runs; reading them back |
//! | `thin`, `salvage` | Runs with the spans that keep rules leave, and with the objects that are not lost |
//! | `merge` | Comparing two versions of a partition, after a restore |
//! | `days` | Which runs a day consists of; deleting |

mod address;
mod check;
mod client;
#[cfg(feature = "clouds")]
mod clouds;
mod config;
mod copies;
mod days;
mod error;
mod format;
mod merge;
mod pace;
mod paths;
mod read;
mod rewrite;
mod salvage;
#[cfg(test)]
mod tests;
mod thin;
mod write;

pub use client::VersionedObject;
pub use config::BucketConfig;
pub use error::BucketError;
pub use format::Run;
pub use paths::Writer;
pub use read::Question;
pub use rewrite::Removal;
pub use salvage::RunLoss;

use client::Client;
use common::ids::Epoch;
use config::Sizes;
use copies::Copies;
use read::Reader;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// A run should have no more spans than about so many: to check it takes 8 bytes of memory for each.
pub const RUN_SPANS: u64 = 16 << 20;

/// The epoch of all blocks in a bucket.
pub const EPOCH: Epoch = Epoch(u32::MAX);

/// A bucket, with what this node keeps of it. Clones are the same one.
#[derive(Clone)]
pub struct Bucket {
    client: Arc<Client>,
    copies: Arc<Copies>,
    reader: Arc<Reader>,
    sizes: Sizes,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Bucket").field(&self.url()).finish()
    }
}

impl Bucket {
    /// The bucket that the flags name, if any. It sends no request. `index_dir` is a folder of its own on this node's disk.
    ///
    /// # Errors
    /// When the flags or the credentials are of no use.
    pub fn open(config: &BucketConfig, index_dir: &Path) -> Result<Option<Self>, BucketError> {
        config.check()?;
        let Some(url) = config.url() else { return Ok(None) };
        Ok(Some(Self {
            client: Arc::new(Client::open(url, config)?),
            copies: Arc::new(Copies::new(index_dir)),
            reader: Arc::new(Reader::new(config)?),
            sizes: Sizes::default(),
        }))
    }

    /// As the flag has it.
    pub fn url(&self) -> &str {
        self.client.url()
    }
}
