//! Compare-and-swap on small objects: an object is replaced only if it has not changed since it was read.

use super::{BucketClient, READ, WRITE};
use crate::error::BucketError;
use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, PutMode, UpdateVersion};
use std::fs::{File, TryLockError};
use std::sync::Arc;

/// The content of an object, with the version at which it was read.
#[derive(Clone, Debug)]
pub struct VersionedObject {
    pub bytes: Bytes,
    version: UpdateVersion,
}

enum PutOutcome {
    Written,
    Conflict,
    Unsupported,
}

impl BucketClient {
    pub(crate) async fn get_versioned(&self, name: &str) -> Result<Option<VersionedObject>, BucketError> {
        let get = |store: Arc<dyn ObjectStore>, path: Path| async move {
            let object = store.get(&path).await?;
            let version = UpdateVersion {
                e_tag: object.meta.e_tag.clone(),
                version: object.meta.version.clone(),
            };
            let bytes = object.bytes().await?;
            Ok(VersionedObject { bytes, version })
        };
        match self.request(READ, name, 0, get).await {
            Err(BucketError::Missing(_)) => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Writes an object if it still matches `expected`, or is still absent if `expected` is `None`. Returns false
    /// otherwise.
    pub(crate) async fn put_if_unchanged(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        let mode = match expected {
            None => Some(PutMode::Create),
            Some(read) if read.version.e_tag.is_some() => Some(PutMode::Update(read.version.clone())),
            Some(_) => None,
        };
        if let Some(mode) = mode.filter(|_| self.local_path(name).is_none()) {
            match self.put_with_mode(name, bytes.clone(), mode).await? {
                PutOutcome::Written => return Ok(true),
                PutOutcome::Conflict => return Ok(false),
                PutOutcome::Unsupported => {}
            }
        }
        self.compare_then_put(name, bytes, expected).await
    }

    async fn put_with_mode(&self, name: &str, bytes: Bytes, mode: PutMode) -> Result<PutOutcome, BucketError> {
        use object_store::Error::{AlreadyExists, Generic, NotImplemented, Precondition};
        let put = move |store: Arc<dyn ObjectStore>, path: Path| async move {
            match store.put_opts(&path, bytes.into(), mode.into()).await {
                Ok(_) => Ok(PutOutcome::Written),
                Err(Precondition { .. } | AlreadyExists { .. }) => Ok(PutOutcome::Conflict),
                Err(NotImplemented { .. }) => Ok(PutOutcome::Unsupported),
                // The library has no variant for this status.
                Err(Generic { source, .. }) if source.to_string().contains("501 Not Implemented") => {
                    Ok(PutOutcome::Unsupported)
                }
                Err(error) => Err(error),
            }
        };
        self.request(WRITE, name, 0, put).await
    }

    /// Fallback for directories and for servers without conditional writes. Only a file lock makes the two steps
    /// atomic. Without one, two writers can both succeed, and the first notices this at its next read.
    async fn compare_then_put(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        // The write replaces the file. A writer that locks the replaced one afterwards fails at the comparison below.
        let path = self.local_path(name);
        let locked = self.run_blocking(move || {
            let file = File::options().write(true).open(path?).ok()?;
            let is_busy = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
            Some((file, is_busy))
        });
        let lock = locked.await?;
        if lock.as_ref().is_some_and(|(_, is_busy)| *is_busy) {
            return Ok(false);
        }
        let current = self.get_versioned(name).await?;
        if current.as_ref().map(|read| &read.bytes) != expected.map(|read| &read.bytes) {
            return Ok(false);
        }
        let written = self.put_with_mode(name, bytes, PutMode::Overwrite).await?;
        Ok(matches!(written, PutOutcome::Written))
    }
}
