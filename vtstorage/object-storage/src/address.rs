//! Parses `--bucket.url` and opens the object store that it names.

use super::config::BucketConfig;
use super::error::BucketError;
use common_base::config::redact_secrets;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CloudProvider {
    S3,
    Gcs,
    Azure,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum BucketAddress {
    Directory(PathBuf),
    Cloud {
        cloud: CloudProvider,
        bucket: String,
        prefix: Path,
    },
}

impl BucketAddress {
    pub(super) fn parse(url: &str) -> Result<Self, BucketError> {
        let invalid_url = || {
            BucketError::Config(format!(
                "--bucket.url: expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
                 file:///FOLDER, got {:?}; set the server address with --bucket.endpoint, and credentials with \
                 --bucket.secretsDir",
                redact_secrets(url)
            ))
        };
        let (cloud, rest) = match url.split_once("://").ok_or_else(invalid_url)? {
            ("file", folder) if folder.starts_with('/') => return Ok(Self::Directory(folder.into())),
            ("s3", rest) => (CloudProvider::S3, rest),
            ("gs", rest) => (CloudProvider::Gcs, rest),
            ("az", rest) => (CloudProvider::Azure, rest),
            _ => return Err(invalid_url()),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if bucket.is_empty() || !bucket.chars().all(is_plain) || prefix.contains(['?', '#', '@']) {
            return Err(invalid_url());
        }
        Ok(Self::Cloud {
            cloud,
            bucket: bucket.into(),
            prefix: Path::parse(prefix).map_err(|_| invalid_url())?,
        })
    }

    pub(super) fn open(&self, config: &BucketConfig) -> Result<Arc<dyn ObjectStore>, BucketError> {
        match self {
            // The directory is not created here: if a shared directory were not mounted, partitions would end up on
            // this node's disk only.
            Self::Directory(folder) => match LocalFileSystem::new_with_prefix(folder) {
                Ok(store) if folder.is_dir() => Ok(Arc::new(store.with_fsync(true))),
                _ => Err(BucketError::Config(format!(
                    "--bucket.url: the directory {} does not exist: create or mount it",
                    folder.display()
                ))),
            },
            Self::Cloud { cloud, bucket, prefix } => {
                let store = crate::clouds::open(*cloud, bucket, prefix, config)?;
                Ok(Arc::new(PrefixStore::new(store, prefix.clone())))
            }
        }
    }
}
