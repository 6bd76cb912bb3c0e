//! Compare-and-swap on small objects: an object is replaced only if it has not changed since it was read.

use super::{BucketClient, READ, WRITE, format_with_sources};
use crate::error::{BucketError, BucketRequestFailure, names_missing_object};
use axum::http::StatusCode;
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

impl VersionedObject {
    /// Returns the version with its ETag unquoted, or `None` if it has no quoted ETag.
    fn unquoted_version(&self) -> Option<UpdateVersion> {
        let e_tag = self.version.e_tag.as_deref()?.strip_prefix('"')?.strip_suffix('"')?;
        Some(UpdateVersion {
            e_tag: Some(e_tag.to_owned()),
            version: self.version.version.clone(),
        })
    }
}

#[derive(PartialEq, Eq)]
enum PutOutcome {
    Written,
    /// The object does not have the expected version.
    PreconditionFailed,
    /// The object exists already, or another write to it is in progress.
    Conflict,
    Unsupported,
}

impl BucketClient {
    /// Reads a small object for [`Self::put_if_unchanged`]. Returns `None` if it does not exist.
    pub async fn get_versioned(&self, name: &str) -> Result<Option<VersionedObject>, BucketError> {
        self.retry(|| self.try_get_versioned(name)).await
    }

    /// Like [`Self::get_versioned`], with a single attempt.
    pub(crate) async fn try_get_versioned(&self, name: &str) -> Result<Option<VersionedObject>, BucketError> {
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
    /// otherwise, unless the object already has this content. Competing writers must therefore write different content.
    pub async fn put_if_unchanged(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        // Every attempt has the same condition, so none can replace another writer's content.
        let attempt = || self.try_put_if_unchanged(name, bytes.clone(), expected);
        let denial = match self.retry(attempt).await {
            Ok(true) => return Ok(true),
            Ok(false) => None,
            // A write-once bucket may refuse an existing object before it evaluates the condition.
            Err(error) if error.is_denied() && expected.is_none() => Some(error),
            Err(error) => return Err(error),
        };
        match (self.get_versioned(name).await, denial) {
            // The conflict may be with an earlier attempt whose response was lost.
            (Ok(Some(current)), _) => Ok(current.bytes == bytes),
            (Ok(None), None) => Ok(false),
            (_, Some(error)) | (Err(error), None) => Err(error),
        }
    }

    async fn try_put_if_unchanged(
        &self,
        name: &str,
        bytes: Bytes,
        expected: Option<&VersionedObject>,
    ) -> Result<bool, BucketError> {
        let is_directory = self.local_path(name).is_some();
        let outcome = match expected {
            None => match self.put_with_mode(name, bytes.clone(), PutMode::Create).await {
                // An atomic creation needs hard links, which some file systems lack.
                Err(_) if is_directory => PutOutcome::Unsupported,
                outcome => outcome?,
            },
            Some(read) if is_directory || read.version.e_tag.is_none() => PutOutcome::Unsupported,
            Some(read) => self.replace_version(name, bytes.clone(), read).await?,
        };
        match outcome {
            PutOutcome::Written => Ok(true),
            PutOutcome::PreconditionFailed | PutOutcome::Conflict => Ok(false),
            PutOutcome::Unsupported => self.compare_then_put(name, bytes, expected).await,
        }
    }

    /// Ceph RGW returns a quoted ETag, but matches only an unquoted one. Another server might ignore that nonstandard
    /// form, so it is sent only after the server has rejected the ETag that the object still has.
    async fn replace_version(
        &self,
        name: &str,
        bytes: Bytes,
        expected: &VersionedObject,
    ) -> Result<PutOutcome, BucketError> {
        let mode = PutMode::Update(expected.version.clone());
        let outcome = self.put_with_mode(name, bytes.clone(), mode).await?;
        if outcome == PutOutcome::PreconditionFailed
            && let Some(unquoted) = expected.unquoted_version()
            && let Some(current) = self.try_get_versioned(name).await?
            && current.version == expected.version
        {
            return self.put_with_mode(name, bytes, PutMode::Update(unquoted)).await;
        }
        Ok(outcome)
    }

    async fn put_with_mode(&self, name: &str, bytes: Bytes, mode: PutMode) -> Result<PutOutcome, BucketError> {
        use object_store::Error::{AlreadyExists, Generic, NotImplemented, Precondition};
        let put = move |store: Arc<dyn ObjectStore>, path: Path| async move {
            match store.put_opts(&path, bytes.into(), mode.into()).await {
                Ok(_) => Ok(PutOutcome::Written),
                Err(error) if only_resembles_conflict(&error) => Err(error),
                Err(Precondition { .. }) => Ok(PutOutcome::PreconditionFailed),
                Err(AlreadyExists { .. }) => Ok(PutOutcome::Conflict),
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
        let current = self.try_get_versioned(name).await?;
        if current.as_ref().map(|read| &read.bytes) != expected.map(|read| &read.bytes) {
            return Ok(false);
        }
        let written = self.put_with_mode(name, bytes, PutMode::Overwrite).await?;
        Ok(matches!(written, PutOutcome::Written))
    }
}

/// The library reports Azure's refusal to replace a write-once object as `AlreadyExists`, and any status 404 as a failed
/// precondition.
fn only_resembles_conflict(error: &object_store::Error) -> bool {
    use BucketRequestFailure::{Status, Temporary, WriteOnce};
    let message = format_with_sources(error);
    match BucketRequestFailure::from_message(&message) {
        WriteOnce => true,
        Status(StatusCode::NOT_FOUND) | Temporary(StatusCode::NOT_FOUND) => !names_missing_object(&message),
        _ => false,
    }
}
