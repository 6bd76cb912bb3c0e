//! Flags that control which partitions move to object storage, and when.

use crate::ownership::{DEFAULT_LEASE_PERIOD, MAX_LEASE_PERIOD, MIN_LEASE_PERIOD};
use common_base::config::Period;
use common_cluster::TieringSchedule;
use std::time::Duration;
use vtstorage_object_storage::BucketConfig;

const SECONDS_PER_DAY: u64 = 86_400;
const DEFAULT_AFTER_DAYS: u32 = 7;
const DEFAULT_LOCAL_COPY_PERIOD: Duration = Duration::from_secs(3_600);

/// All flags for tiered storage.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TieringConfig {
    #[command(flatten)]
    pub bucket: BucketConfig,

    /// Move a daily partition to the bucket this many whole days after its day ends. From then on it is read-only and
    /// rejects late spans. In a cluster, the longest value among the storage nodes applies. Default: 7d
    #[arg(long = "bucket.after", value_name = "DAYS")]
    pub bucket_after: Option<Period>,

    /// How long the local copy of a partition stays on disk after queries start to read it from the bucket. In a
    /// cluster, the longest value among the storage nodes applies. Default: 1h
    #[arg(long = "bucket.localCopyPeriod")]
    pub bucket_local_copy_period: Option<Period>,

    /// How long the lease on this deployment's folder in the bucket lasts without renewal, from 1s to 10m. The leader
    /// renews it three times per period. After a crash, the next leader waits this long before it moves or deletes
    /// anything there. Default: 30s
    #[arg(long = "bucket.leasePeriod")]
    pub bucket_lease_period: Option<Period>,

    /// Folder in the bucket that a lost cluster or server wrote. Its partitions are merged with this deployment's.
    /// Nothing in that folder is changed or deleted until you run `vtctl bucket take-over`. A restored backup finds its
    /// folder without this flag
    #[arg(long = "bucket.adopt", value_name = "FOLDER")]
    pub bucket_adopt: Option<String>,
}

/// The validated tiering flags.
#[derive(Clone, Debug)]
pub(super) struct TieringPolicy {
    /// The schedule from this node's flags. Decisions use `TieringService::schedule`, which is the cluster's.
    pub(super) local_schedule: TieringSchedule,
    pub(super) lease_period: Duration,
    pub(super) adopt_folder: Option<String>,
}

/// The reason why the tiering flags are invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum TieringFlagError {
    #[error("--bucket.{0} requires --bucket.url")]
    NoBucket(&'static str),
    #[error("--bucket.adopt must be the name of a folder directly under --bucket.url, got {0:?}")]
    NestedFolder(String),
    #[error("--bucket.leasePeriod must be from 1s to 10m, got {0:?}")]
    LeasePeriodOutOfRange(Duration),
    #[error("--bucket.after must be whole days, at least 1d, got {0}")]
    NotWholeDays(Period),
}

impl TieringConfig {
    pub(super) fn policy(&self, has_bucket: bool) -> Result<TieringPolicy, TieringFlagError> {
        let adopt = self.bucket_adopt.as_deref().map(|folder| folder.trim_matches('/'));
        let adopt = adopt.filter(|folder| !folder.is_empty());
        let set_flags = [
            ("after", self.bucket_after.is_some()),
            ("localCopyPeriod", self.bucket_local_copy_period.is_some()),
            ("leasePeriod", self.bucket_lease_period.is_some()),
            ("adopt", adopt.is_some()),
        ];
        if let Some((flag, _)) = set_flags.iter().find(|(_, is_set)| *is_set && !has_bucket) {
            return Err(TieringFlagError::NoBucket(flag));
        }
        if let Some(folder) = adopt.filter(|folder| folder.contains(['/', ':'])) {
            return Err(TieringFlagError::NestedFolder(folder.to_owned()));
        }
        let lease_period = self.bucket_lease_period.map_or(DEFAULT_LEASE_PERIOD, Duration::from);
        if !(MIN_LEASE_PERIOD..=MAX_LEASE_PERIOD).contains(&lease_period) {
            return Err(TieringFlagError::LeasePeriodOutOfRange(lease_period));
        }
        Ok(TieringPolicy {
            local_schedule: TieringSchedule {
                after_days: self.bucket_after.map_or(Ok(DEFAULT_AFTER_DAYS), to_whole_days)?,
                local_copy_period: self
                    .bucket_local_copy_period
                    .map_or(DEFAULT_LOCAL_COPY_PERIOD, Duration::from),
            },
            lease_period,
            adopt_folder: adopt.map(str::to_owned),
        })
    }
}

fn to_whole_days(period: Period) -> Result<u32, TieringFlagError> {
    let seconds = period.as_duration().as_secs();
    let days = u32::try_from(seconds / SECONDS_PER_DAY).ok();
    let days = days.filter(|days| *days > 0 && seconds.is_multiple_of(SECONDS_PER_DAY));
    days.ok_or(TieringFlagError::NotWholeDays(period))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_flags_are_rejected() {
        let after = |period: &str| TieringConfig {
            bucket_after: Some(period.parse().unwrap()),
            ..TieringConfig::default()
        };
        assert_eq!(after("2w").policy(true).unwrap().local_schedule.after_days, 14);
        assert!(
            after("2d")
                .policy(false)
                .unwrap_err()
                .to_string()
                .contains("--bucket.url")
        );
        for period in ["0d", "12h", "36h"] {
            assert!(
                after(period)
                    .policy(true)
                    .unwrap_err()
                    .to_string()
                    .contains("whole days")
            );
        }
        let adopt = TieringConfig {
            bucket_adopt: Some("s3://traces/old".to_owned()),
            ..TieringConfig::default()
        };
        assert!(adopt.policy(true).unwrap_err().to_string().contains("directly under"));
    }
}
