//! Limits the effect of an unreachable backup location on the erasure API.

use super::objects::ErasureObject;
use crate::backups::error::BackupError;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use vtstorage_object_storage::BucketError;

/// Select nodes wait four seconds for the report.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Applies for [`OUTAGE_PERIOD`] after a read has timed out, because a client polls the status of its erasure.
const OUTAGE_READ_TIMEOUT: Duration = Duration::from_millis(300);
const OUTAGE_PERIOD: Duration = Duration::from_secs(30);

/// What this process has last seen of the location.
#[derive(Default)]
pub(in crate::backups) struct ErasureArchiveStatus {
    /// The objects that existed after the last export. Their requests can be withdrawn without the location.
    pub(super) objects: Mutex<BTreeSet<ErasureObject>>,
    timed_out_at: Mutex<Option<Instant>>,
}

impl ErasureArchiveStatus {
    /// Runs a read that a client waits for.
    pub(super) async fn limit_read<T>(
        &self,
        read: impl Future<Output = Result<T, BackupError>>,
    ) -> Result<T, BackupError> {
        let is_down = self.timed_out_at.lock().is_some_and(|at| at.elapsed() < OUTAGE_PERIOD);
        let limit = if is_down { OUTAGE_READ_TIMEOUT } else { READ_TIMEOUT };
        let result = within(limit, read).await;
        if !matches!(result, Err(BackupError::NoResponse(_))) {
            *self.timed_out_at.lock() = None;
        } else if !is_down {
            *self.timed_out_at.lock() = Some(Instant::now());
        }
        result
    }
}

pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, BackupError>>,
) -> Result<T, BackupError> {
    timeout(limit, work).await.map_err(|_| BackupError::NoResponse(limit))?
}

/// Describes a failure to a client of the erasure API, who need not be an operator. The full error may contain paths,
/// host names and the response of the bucket's server.
pub(super) fn reason_for_client(error: &BackupError) -> String {
    match error {
        BackupError::Bucket(BucketError::Request { cause, .. }) => cause.to_string(),
        BackupError::NoResponse(_) | BackupError::NotConfigured => error.to_string(),
        _ => "an operator finds the cause with `vtctl backup list`, or in the log".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    async fn read_succeeds(status: &ErasureArchiveStatus, seconds: u64) -> bool {
        let read = async {
            sleep(Duration::from_secs(seconds)).await;
            Ok(())
        };
        status.limit_read(read).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_timeout_reads_give_up_early_until_one_succeeds_or_the_period_ends() {
        let status = ErasureArchiveStatus::default();
        assert!(!read_succeeds(&status, 60).await);
        assert!(!read_succeeds(&status, 1).await);
        assert!(read_succeeds(&status, 0).await);
        assert!(read_succeeds(&status, 1).await);

        assert!(!read_succeeds(&status, 60).await);
        sleep(OUTAGE_PERIOD).await;
        assert!(read_succeeds(&status, 1).await);
    }
}
