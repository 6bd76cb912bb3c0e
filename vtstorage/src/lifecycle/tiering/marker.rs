//! The marker object, `FOLDER.json` beside a store's folder. It names the store's last job and the holder of the
//! folder's lease, and is only replaced by conditional writes.

use super::TieringError;
use crate::ownership::Lease;
use common_cluster::TieringState;
use common_model::date::Date;
use serde::{Deserialize, Serialize};
use vtstorage_object_storage::{BucketError, BucketStore, VersionedObject};

/// Identifies a tiering job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct JobId {
    pub(super) generation: u64,
    pub(super) token: u64,
}

/// The content of a marker object. A stored one may have only the job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FolderMarker {
    #[serde(flatten)]
    pub(super) job: JobId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lease: Option<Lease>,
    /// Number of past days that the owner retains. It keeps a store with a shorter retention from taking over the
    /// folder by accident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) days_kept: Option<u32>,
    /// The day after the newest partition that the owner has deleted at the end of its retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) expired_before: Option<Date>,
    /// The folder of the store that has taken over this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) successor: Option<String>,
}

/// A marker together with the object version that a conditional write must match.
pub(super) struct StoredMarker {
    pub(super) marker: FolderMarker,
    pub(super) object: VersionedObject,
}

impl JobId {
    /// A job that no store knows. It makes the previous owner leave a folder that was taken over.
    pub(super) const TAKEN_OVER: Self = Self {
        generation: u64::MAX,
        token: 0,
    };

    pub(super) fn last(tiering: &TieringState) -> Self {
        Self {
            generation: tiering.generation,
            token: tiering.token,
        }
    }

    /// True if a store with this state can have started the job.
    pub(super) fn is_known_to(self, tiering: &TieringState) -> bool {
        self.generation < tiering.generation || self == Self::last(tiering)
    }
}

impl FolderMarker {
    /// Creates a marker without a lease.
    pub(super) fn new(job: JobId) -> Self {
        Self {
            job,
            lease: None,
            days_kept: None,
            expired_before: None,
            successor: None,
        }
    }

    /// Returns the day before which a missing partition counts as expired. A stored marker may have only
    /// `days_kept`.
    pub(super) fn expiry_boundary(&self, today: Date) -> Option<Date> {
        self.expired_before
            .max(self.days_kept.map(|days| today.saturating_sub(days)))
    }

    pub(super) fn object_name(folder: &str) -> String {
        format!("{folder}.json")
    }

    pub(super) async fn read(bucket: &BucketStore, folder: &str) -> Result<Option<StoredMarker>, TieringError> {
        let name = Self::object_name(folder);
        let Some(object) = bucket.get_versioned(&name).await? else {
            return Ok(None);
        };
        match serde_json::from_slice(&object.bytes) {
            Ok(marker) => Ok(Some(StoredMarker { marker, object })),
            Err(error) => {
                let reason = format!("{error}; `vtctl bucket repair` writes it again");
                Err(BucketError::Corrupt { name, detail: reason }.into())
            }
        }
    }

    /// Writes the marker conditionally. Fails with [`TieringError::MarkerChanged`] if the object in the bucket no
    /// longer matches `replaces`.
    pub(super) async fn write(
        &self,
        bucket: &BucketStore,
        folder: &str,
        replaces: Option<&VersionedObject>,
    ) -> Result<(), TieringError> {
        let name = Self::object_name(folder);
        let bytes = serde_json::json!(self).to_string().into();
        if bucket.put_if_unchanged(&name, bytes, replaces).await? {
            Ok(())
        } else {
            Err(TieringError::MarkerChanged { name })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_of_an_earlier_release_is_a_job_without_a_lease() {
        let text = r#"{"generation":3,"token":18446744073709551615}"#;
        let job = JobId {
            generation: 3,
            token: u64::MAX,
        };
        assert_eq!(
            serde_json::from_str::<FolderMarker>(text).unwrap(),
            FolderMarker::new(job)
        );
        assert_eq!(serde_json::to_string(&FolderMarker::new(job)).unwrap(), text);
    }
}
