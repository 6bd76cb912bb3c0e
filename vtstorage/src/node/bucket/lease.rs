//! The lease on a store's folder. A clone of a volume has the same state as its original, so only a sign of life tells the two apart.
//!
//! The leader holds the lease, and renews it three times per period. A new leader that finds another holder watches the marker. If the
//! lease stays unchanged for its period, the holder is gone. If it is renewed, this store is a copy of one that runs.

use super::home::random;
use super::ledger::Agreed;
use super::marker::{JobId, Lease, Marker, StoredMarker};
use super::{NodeBucket, Trouble};
use crate::bucket::Bucket;
use parking_lot::Mutex;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

const RENEWALS_PER_PERIOD: u32 = 3;

/// One renewal proves nothing: the write of this cluster's former leader may have arrived late. That leader confirms its leadership
/// before each write, so it makes no second one.
const RENEWALS_OF_A_LIVE_HOLDER: u32 = 2;

/// This node's part in the lease.
pub(super) struct LeaseHolder {
    id: u64,
    host: String,
    period: Duration,
    status: Mutex<LeaseStatus>,
    /// Held from reading the marker until writing it: renewals run beside jobs, and would fail each other's conditional writes
    writing: tokio::sync::Mutex<()>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum LeaseStatus {
    NotHeld,
    Held,
    /// For the lease of a process on this host to expire
    Waiting(String),
}

/// What a leader has seen of another holder's lease during one Raft term.
pub(super) struct LeaseWatch {
    term: u64,
    lease: Lease,
    unchanged_since: Instant,
    renewals_seen: u32,
}

/// What a leader concludes from the marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LeaseVerdict {
    Free,
    Undecided,
    HolderIsAlive,
}

impl LeaseHolder {
    /// For the process that uses this data directory.
    pub(super) fn new(directory: &Path, period: Duration) -> Self {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname");
        Self {
            id: holder_id(directory).unwrap_or_else(random),
            host: host.map_or_else(|_| "an unknown host".to_owned(), |name| name.trim().to_owned()),
            period,
            status: Mutex::new(LeaseStatus::NotHeld),
            writing: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn period(&self) -> Duration {
        self.period
    }

    pub(super) fn renewal_interval(&self) -> Duration {
        self.period / RENEWALS_PER_PERIOD
    }

    pub(super) fn status(&self) -> LeaseStatus {
        self.status.lock().clone()
    }

    pub(super) fn set_status(&self, status: LeaseStatus) {
        *self.status.lock() = status;
    }

    pub(super) fn holds(&self, marker: &Marker) -> bool {
        marker.lease.as_ref().is_some_and(|lease| lease.holder == self.id)
    }

    /// To be called after each read of the marker, by a leader that has confirmed its leadership in `term` since that read.
    pub(super) fn judge(&self, marker: &Marker, term: u64, watch: &mut Option<LeaseWatch>) -> LeaseVerdict {
        let earlier = watch.take().filter(|watch| watch.term == term);
        let Some(lease) = marker.lease.as_ref().filter(|_| !self.holds(marker)) else {
            return LeaseVerdict::Free;
        };
        let watch = watch.insert(match earlier {
            Some(earlier) if earlier.lease == *lease => earlier,
            earlier => LeaseWatch {
                term,
                lease: lease.clone(),
                unchanged_since: Instant::now(),
                renewals_seen: earlier.map_or(0, |earlier| earlier.renewals_seen + 1),
            },
        });
        if watch.renewals_seen >= RENEWALS_OF_A_LIVE_HOLDER {
            LeaseVerdict::HolderIsAlive
        } else if watch.unchanged_since.elapsed() >= lease.period() {
            LeaseVerdict::Free
        } else {
            LeaseVerdict::Undecided
        }
    }

    /// Acquires a lease that was judged free, or that of a new folder.
    pub(super) async fn acquire(
        &self,
        bucket: &Bucket,
        folder: &str,
        replaces: Option<&StoredMarker>,
        now: &Agreed,
    ) -> Result<(), Trouble> {
        let _writing = self.writing.lock().await;
        let marker = replaces.map_or_else(|| Marker::new(JobId::last(&now.days)), |stored| stored.marker.clone());
        let object = replaces.map(|stored| &stored.object);
        self.renewed(marker, now).write(bucket, folder, object).await?;
        self.set_status(LeaseStatus::Held);
        Ok(())
    }

    fn renewed(&self, marker: Marker, now: &Agreed) -> Marker {
        let lease = Lease {
            holder: self.id,
            host: self.host.clone(),
            renewals: marker.lease.as_ref().map_or(0, |lease| lease.renewals.wrapping_add(1)),
            period_ms: u64::try_from(self.period.as_millis()).unwrap_or(u64::MAX),
        };
        Marker {
            lease: Some(lease),
            days_kept: Some(now.days_kept()),
            ..marker
        }
    }

    /// Changes the marker, if this node holds its lease.
    async fn update(
        &self,
        bucket: &Bucket,
        folder: &str,
        change: impl FnOnce(Marker) -> Marker,
    ) -> Result<(), Trouble> {
        let _writing = self.writing.lock().await;
        let stored = Marker::read(bucket, folder).await?;
        let Some(StoredMarker { marker, object }) = stored.filter(|stored| self.holds(&stored.marker)) else {
            self.set_status(LeaseStatus::NotHeld);
            return Err(Trouble::NotOwner);
        };
        change(marker).write(bucket, folder, Some(&object)).await
    }

    /// Names a job that has begun. Copies of this store do not know it, and leave the folder alone from then on.
    pub(super) async fn record_job(&self, bucket: &Bucket, folder: &str, job: JobId) -> Result<(), Trouble> {
        self.update(bucket, folder, |marker| Marker { job, ..marker }).await
    }
}

/// The same for all processes that use a directory until the machine reboots, and different for any copy of it. Only one of them runs at
/// a time, so a restart need not wait for the lease to expire.
fn holder_id(directory: &Path) -> Option<u64> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let directory = std::fs::metadata(directory).ok()?;
    let identity = format!("{} {} {}", boot.trim(), directory.dev(), directory.ino());
    Some(xxh3_64(identity.as_bytes()))
}

impl NodeBucket {
    /// True if this node may hold the lease.
    pub(super) fn is_coordinator(&self, now: &Agreed) -> bool {
        self.ledger.leads() && now.days.left_behind.is_empty()
    }

    /// False while the leader waits for the lease, and after a forced recovery.
    pub(super) fn may_write(&self, now: &Agreed) -> bool {
        now.days.left_behind.is_empty() && (!self.ledger.leads() || self.lease.status() == LeaseStatus::Held)
    }

    /// Renews the lease if this node holds it. A node that no longer leads releases it, so that its successor need not wait.
    pub(super) async fn maintain_lease(&self, bucket: &Bucket, folder: &str, marker: &Marker) -> Result<(), Trouble> {
        if !self.lease.holds(marker) {
            if self.lease.status() == LeaseStatus::Held {
                self.lease.set_status(LeaseStatus::NotHeld);
            }
            return Ok(());
        }
        // It needs a quorum: a leader that was deposed must not look like a live copy to the next one.
        let now = self.ledger.newest().await?;
        if self.is_coordinator(&now) {
            let renew = |marker| self.lease.renewed(marker, &now);
            return self.lease.update(bucket, folder, renew).await;
        }
        self.lease.set_status(LeaseStatus::NotHeld);
        let release = |marker| Marker { lease: None, ..marker };
        self.lease.update(bucket, folder, release).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(30);

    fn held_by(holder: u64, renewals: u64) -> Marker {
        let lease = Lease {
            holder,
            host: "elsewhere".to_owned(),
            renewals,
            period_ms: 30_000,
        };
        Marker {
            lease: Some(lease),
            ..Marker::new(JobId::TAKEN_OVER)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_free_after_a_period_without_renewal() {
        let holder = LeaseHolder::new(Path::new("."), Duration::from_secs(1));
        let mut watch = None;
        let mut judge = |renewals| holder.judge(&held_by(holder.id ^ 1, renewals), 1, &mut watch);
        assert_eq!(judge(7), LeaseVerdict::Undecided);
        tokio::time::advance(PERIOD / 2).await;
        assert_eq!(judge(8), LeaseVerdict::Undecided, "a late write of the former leader");
        tokio::time::advance(PERIOD / 2).await;
        assert_eq!(judge(8), LeaseVerdict::Undecided, "the holder's period counts");
        tokio::time::advance(PERIOD / 2).await;
        assert_eq!(judge(8), LeaseVerdict::Free);
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_is_alive_after_two_renewals_within_one_term() {
        let holder = LeaseHolder::new(Path::new("."), PERIOD);
        let mut watch = None;
        let mut judge = |renewals, term| holder.judge(&held_by(holder.id ^ 1, renewals), term, &mut watch);
        for (renewals, term) in [(1, 1), (2, 1), (3, 3), (4, 3)] {
            assert_eq!(judge(renewals, term), LeaseVerdict::Undecided);
        }
        assert_eq!(judge(5, 3), LeaseVerdict::HolderIsAlive);
        assert_eq!(holder.judge(&held_by(holder.id, 9), 3, &mut watch), LeaseVerdict::Free);
    }
}
