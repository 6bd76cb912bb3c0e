//! The marker object, `FOLDER.json` beside a store's folder. It names the store's last job and the holder of the folder's lease, and is
//! only replaced by conditional writes.

use super::Trouble;
use crate::bucket::{Bucket, BucketError, VersionedObject};
use common::cluster::BucketDays;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Names a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct JobId {
    pub(super) generation: u64,
    pub(super) token: u64,
}

/// Earlier releases read and write the job only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Marker {
    #[serde(flatten)]
    pub(super) job: JobId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lease: Option<Lease>,
    /// How many past days the owner keeps. A store with a shorter retention must not take the folder over unawares
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) days_kept: Option<u32>,
    /// The folder of the store that has taken this one over
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) successor: Option<String>,
}

/// It has no time of expiry, as clocks differ: it has expired for whoever has seen it unchanged for its period.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) holder: u64,
    /// For messages
    pub(super) host: String,
    pub(super) renewals: u64,
    pub(super) period_ms: u64,
}

/// A marker, and the version that a conditional write has to name.
pub(super) struct StoredMarker {
    pub(super) marker: Marker,
    pub(super) object: VersionedObject,
}

impl JobId {
    /// No store knows this job. So the former owner of a folder that was taken over leaves it, even if it runs an earlier release.
    pub(super) const TAKEN_OVER: Self = Self {
        generation: u64::MAX,
        token: 0,
    };

    pub(super) fn last(days: &BucketDays) -> Self {
        Self {
            generation: days.generation,
            token: days.token,
        }
    }

    /// True if the store with this state can have begun the job.
    pub(super) fn is_known_to(self, days: &BucketDays) -> bool {
        self.generation < days.generation || self == Self::last(days)
    }
}

impl Lease {
    pub(super) fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms)
    }
}

impl Marker {
    /// Without a lease.
    pub(super) fn new(job: JobId) -> Self {
        Self {
            job,
            lease: None,
            days_kept: None,
            successor: None,
        }
    }

    pub(super) fn name(folder: &str) -> String {
        format!("{folder}.json")
    }

    pub(super) async fn read(bucket: &Bucket, folder: &str) -> Result<Option<StoredMarker>, Trouble> {
        let name = Self::name(folder);
        let Some(object) = bucket.get_versioned(&name).await? else {
            return Ok(None);
        };
        match serde_json::from_slice(&object.bytes) {
            Ok(marker) => Ok(Some(StoredMarker { marker, object })),
            Err(error) => {
                let why = format!("{error}; `vtctl bucket repair` writes it again");
                Err(BucketError::Damaged { name, why }.into())
            }
        }
    }

    /// Fails with [`Trouble::MarkerChanged`] if the bucket no longer has what it `replaces`.
    pub(super) async fn write(
        &self,
        bucket: &Bucket,
        folder: &str,
        replaces: Option<&VersionedObject>,
    ) -> Result<(), Trouble> {
        let name = Self::name(folder);
        let bytes = serde_json::json!(self).to_string().into();
        if bucket.put_if_unchanged(&name, bytes, replaces).await? {
            Ok(())
        } else {
            Err(Trouble::MarkerChanged { name })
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
        assert_eq!(serde_json::from_str::<Marker>(text).unwrap(), Marker::new(job));
        assert_eq!(serde_json::to_string(&Marker::new(job)).unwrap(), text);
    }
}
