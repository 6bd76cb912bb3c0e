//! Access to objects by name, for callers that define their own layout. It has the credentials, timeouts and retries of
//! tiered storage, but none of its metrics.

use super::client::{BucketClient, VersionedObject};
use super::config::BucketConfig;
use super::error::BucketError;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A bucket or directory. Clones share their connections. Every method fails if a request fails for longer than the
/// retry period.
#[derive(Clone)]
pub struct PlainBucket {
    client: BucketClient,
}

impl PlainBucket {
    /// Opens the bucket that `config` names, if any. Sends no request.
    ///
    /// # Errors
    /// Fails if the flags or the credentials are invalid.
    pub fn open(config: &BucketConfig) -> Result<Option<Self>, BucketError> {
        config.check()?;
        let client = config.url().map(|url| BucketClient::open_without_metrics(url, config));
        Ok(client.transpose()?.map(|client| Self { client }))
    }

    pub fn url(&self) -> &str {
        self.client.url()
    }

    /// Reads a whole object. `bytes` is its approximate size, which determines the timeout.
    pub async fn get(&self, name: &str, bytes: u64) -> Result<Bytes, BucketError> {
        self.client.get(name, bytes).await
    }

    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.client.put(name, bytes).await
    }

    /// Deletes an object. Succeeds if it does not exist.
    pub async fn delete(&self, name: String) -> Result<(), BucketError> {
        self.client.delete(name).await
    }

    /// Lists the names of the objects in a small folder.
    pub async fn list_names(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        self.client.list_objects(folder).await
    }

    /// Lists the objects in a large folder and its subfolders, with their sizes.
    pub async fn list_sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, BucketError> {
        self.client.list_sizes(folder).await
    }

    /// Reads a small object for [`Self::put_if_unchanged`]. Returns `None` if it does not exist.
    pub async fn get_versioned(&self, name: &str) -> Result<Option<VersionedObject>, BucketError> {
        self.client.retry(|| self.client.get_versioned(name)).await
    }

    /// Writes a small object if it still matches `expected`, or is still absent if `expected` is `None`. Returns false
    /// otherwise, unless the object already has this content.
    pub async fn put_if_unchanged(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        self.client.put_if_unchanged(name, bytes, expected).await
    }

    /// Returns the local path of a folder if the bucket is a directory in a file system.
    pub fn local_path(&self, folder: &str) -> Option<PathBuf> {
        self.client.local_path(folder)
    }
}
