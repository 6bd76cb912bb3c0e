//! The lease on a store's folder. A clone of a volume has the same state as its original, so only a liveness signal
//! distinguishes the two.
//!
//! The leader holds the lease and renews it three times per period. A new leader that finds another holder watches the
//! marker. If the lease stays unchanged for its period, the holder is gone. If it is renewed, this store is a copy of a
//! running one.

use super::marker::{FolderMarker, JobId, StoredMarker};
use super::metadata::TieringSnapshot;
use super::{TieringError, TieringService};
use crate::ownership::Lease;
use parking_lot::Mutex;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_object_storage::BucketStore;

const RENEWALS_PER_PERIOD: u32 = 3;

/// Number of observed renewals that prove a holder is alive. One is not enough: a write of this cluster's previous
/// leader may have arrived late. That leader confirms its leadership before each write, so it never makes a second one.
const RENEWALS_TO_PROVE_LIVENESS: u32 = 2;

/// Acquires and renews the folder lease on behalf of this node.
pub(super) struct LeaseHolder {
    own: Lease,
    status: Mutex<LeaseStatus>,
    /// Held from reading the marker until writing it. Renewals run concurrently with jobs, and their conditional writes
    /// would otherwise conflict.
    write_lock: tokio::sync::Mutex<()>,
}

/// Whether this node holds the folder lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum LeaseStatus {
    NotHeld,
    Held,
    /// Waiting for the lease of a process on the given host to expire.
    Waiting(String),
}

/// A leader's observations of another holder's lease during one Raft term.
pub(super) struct LeaseWatch {
    term: u64,
    lease: Lease,
    unchanged_since: Instant,
    renewals_seen: u32,
}

/// The leader's conclusion about the lease in a marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LeaseVerdict {
    Free,
    Undecided,
    HolderIsAlive,
}

impl LeaseHolder {
    /// Creates the holder for the process that uses this data directory.
    pub(super) fn new(directory: &Path, period: Duration) -> Self {
        Self {
            own: Lease::for_directory(directory, period),
            status: Mutex::new(LeaseStatus::NotHeld),
            write_lock: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn period(&self) -> Duration {
        self.own.period()
    }

    pub(super) fn renewal_interval(&self) -> Duration {
        self.period() / RENEWALS_PER_PERIOD
    }

    pub(super) fn status(&self) -> LeaseStatus {
        self.status.lock().clone()
    }

    pub(super) fn set_status(&self, status: LeaseStatus) {
        *self.status.lock() = status;
    }

    pub(super) fn holds(&self, marker: &FolderMarker) -> bool {
        marker
            .lease
            .as_ref()
            .is_some_and(|lease| lease.holder == self.own.holder)
    }

    /// Decides whether the lease is free. Must be called after each read of the marker, by a leader that has confirmed
    /// its leadership in `term` since that read.
    pub(super) fn evaluate(&self, marker: &FolderMarker, term: u64, watch: &mut Option<LeaseWatch>) -> LeaseVerdict {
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
        if watch.renewals_seen >= RENEWALS_TO_PROVE_LIVENESS {
            LeaseVerdict::HolderIsAlive
        } else if watch.unchanged_since.elapsed() >= lease.period() {
            LeaseVerdict::Free
        } else {
            LeaseVerdict::Undecided
        }
    }

    /// Acquires a lease that was found to be free, or the lease of a new folder.
    pub(super) async fn acquire(
        &self,
        bucket: &BucketStore,
        folder: &str,
        replaces: Option<&StoredMarker>,
        snapshot: &TieringSnapshot,
    ) -> Result<(), TieringError> {
        let _guard = self.write_lock.lock().await;
        let marker = replaces.map_or_else(
            || FolderMarker::new(JobId::last(&snapshot.tiering)),
            |stored| stored.marker.clone(),
        );
        let object = replaces.map(|stored| &stored.object);
        self.with_renewed_lease(marker, snapshot)
            .write(bucket, folder, object)
            .await?;
        self.set_status(LeaseStatus::Held);
        Ok(())
    }

    fn with_renewed_lease(&self, marker: FolderMarker, snapshot: &TieringSnapshot) -> FolderMarker {
        let lease = self.own.replacing(marker.lease.as_ref());
        FolderMarker {
            lease: Some(lease),
            days_kept: Some(snapshot.days_kept()),
            ..marker
        }
    }

    /// Updates the marker. Fails unless this node holds its lease.
    pub(super) async fn update_marker(
        &self,
        bucket: &BucketStore,
        folder: &str,
        change: impl FnOnce(FolderMarker) -> FolderMarker,
    ) -> Result<(), TieringError> {
        let _guard = self.write_lock.lock().await;
        let stored = FolderMarker::read(bucket, folder).await?;
        let Some(StoredMarker { marker, object }) = stored.filter(|stored| self.holds(&stored.marker)) else {
            self.set_status(LeaseStatus::NotHeld);
            return Err(TieringError::NotOwner);
        };
        change(marker).write(bucket, folder, Some(&object)).await
    }

    /// Records a started job in the marker. Copies of this store do not know the job, and stop using the folder from
    /// then on.
    pub(super) async fn record_job(&self, bucket: &BucketStore, folder: &str, job: JobId) -> Result<(), TieringError> {
        // A store that awaits its takeover has no marker.
        if bucket.is_read_only() {
            return Ok(());
        }
        self.update_marker(bucket, folder, |marker| FolderMarker { job, ..marker })
            .await
    }
}

impl TieringService {
    /// True if this node may hold the lease.
    pub(super) fn is_coordinator(&self, snapshot: &TieringSnapshot) -> bool {
        self.metadata.store.is_leader() && snapshot.tiering.excluded_members.is_empty()
    }

    /// False while the leader waits for the lease, and after a forced recovery.
    pub(super) fn may_write(&self, snapshot: &TieringSnapshot) -> bool {
        let needs_lease = self.metadata.store.is_leader() && !snapshot.tiering.awaits_takeover;
        snapshot.tiering.excluded_members.is_empty() && (!needs_lease || self.lease.status() == LeaseStatus::Held)
    }

    /// Renews the lease if this node holds it. A node that is no longer the leader releases it, so that its successor
    /// need not wait.
    pub(super) async fn maintain_lease(
        &self,
        bucket: &BucketStore,
        folder: &str,
        marker: &FolderMarker,
    ) -> Result<(), TieringError> {
        if !self.lease.holds(marker) {
            if self.lease.status() == LeaseStatus::Held {
                self.lease.set_status(LeaseStatus::NotHeld);
            }
            return Ok(());
        }
        // This requires a quorum: a deposed leader must not look like a running clone to the next leader.
        let snapshot = self.metadata.latest_snapshot().await?;
        if self.is_coordinator(&snapshot) {
            let renew = |marker| self.lease.with_renewed_lease(marker, &snapshot);
            return self.lease.update_marker(bucket, folder, renew).await;
        }
        self.lease.set_status(LeaseStatus::NotHeld);
        let release = |marker| FolderMarker { lease: None, ..marker };
        self.lease.update_marker(bucket, folder, release).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(30);

    fn held_by(holder: u64, renewals: u64) -> FolderMarker {
        let lease = Lease {
            holder,
            host: "elsewhere".to_owned(),
            renewals,
            period_ms: 30_000,
        };
        FolderMarker {
            lease: Some(lease),
            ..FolderMarker::new(JobId::TAKEN_OVER)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_free_after_a_period_without_renewal() {
        let holder = LeaseHolder::new(Path::new("."), Duration::from_secs(1));
        let mut watch = None;
        let mut evaluate = |renewals| holder.evaluate(&held_by(holder.own.holder ^ 1, renewals), 1, &mut watch);
        assert_eq!(evaluate(7), LeaseVerdict::Undecided);
        tokio::time::advance(PERIOD / 2).await;
        assert_eq!(
            evaluate(8),
            LeaseVerdict::Undecided,
            "a late write of the former leader"
        );
        tokio::time::advance(PERIOD / 2).await;
        assert_eq!(evaluate(8), LeaseVerdict::Undecided, "the holder's period counts");
        tokio::time::advance(PERIOD / 2).await;
        assert_eq!(evaluate(8), LeaseVerdict::Free);
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_is_alive_after_two_renewals_within_one_term() {
        let holder = LeaseHolder::new(Path::new("."), PERIOD);
        let mut watch = None;
        let mut evaluate =
            |renewals, term| holder.evaluate(&held_by(holder.own.holder ^ 1, renewals), term, &mut watch);
        for (renewals, term) in [(1, 1), (2, 1), (3, 3), (4, 3)] {
            assert_eq!(evaluate(renewals, term), LeaseVerdict::Undecided);
        }
        assert_eq!(evaluate(5, 3), LeaseVerdict::HolderIsAlive);
        assert_eq!(
            holder.evaluate(&held_by(holder.own.holder, 9), 3, &mut watch),
            LeaseVerdict::Free
        );
    }
}
