//! Ownership of a name in object storage: a folder in the tiering bucket, or a deployment id in the backup location.
//!
//! A *marker* guards each name. It holds the owner's last *job*, a random token that the owner commits to its own state
//! first, and a [`Lease`]. A deployment that does not know the job is an outdated copy. One that knows it, but runs on
//! another volume or after a reboot, watches the lease: if another deployment renews it, this one is a clone. In both
//! cases it takes a new name. A takeover waits for the lease in the same way, and then names a *successor* in the marker.
//!
//! `lifecycle::tiering::marker` and `backups::marker` store the markers.

use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const DEFAULT_LEASE_PERIOD: Duration = Duration::from_secs(30);
pub(crate) const MIN_LEASE_PERIOD: Duration = Duration::from_secs(1);
/// The period is bounded because a takeover waits for a lease to expire.
pub(crate) const MAX_LEASE_PERIOD: Duration = Duration::from_secs(600);

/// Number of times that a watched marker is read per lease period.
pub(crate) const MARKER_READS_PER_PERIOD: u32 = 10;

/// The lease on a name. It has no expiry time, because clocks differ: an observer considers it expired after seeing it
/// unchanged for its period.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) holder: u64,
    /// The holder's host name. Used only in messages.
    pub(crate) host: String,
    pub(crate) renewals: u64,
    pub(crate) period_ms: u64,
}

impl Lease {
    /// Returns the first lease of the process that uses this data directory.
    pub(crate) fn for_directory(directory: &Path, period: Duration) -> Self {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname");
        Self {
            holder: holder_id(directory).unwrap_or_else(rand::random),
            host: host.map_or_else(|_| "an unknown host".to_owned(), |name| name.trim().to_owned()),
            renewals: 0,
            period_ms: u64::try_from(period.as_millis()).unwrap_or(u64::MAX),
        }
    }

    pub(crate) fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms).min(MAX_LEASE_PERIOD)
    }

    /// Returns the lease with which this holder replaces `previous`.
    pub(crate) fn replacing(&self, previous: Option<&Self>) -> Self {
        Self {
            renewals: previous.map_or(0, |lease| lease.renewals.wrapping_add(1)),
            ..self.clone()
        }
    }

    /// Watches this lease for its period. Returns true as soon as `read` finds another one in the marker.
    pub(crate) async fn wait_for_renewal<E, F>(&self, read: impl Fn() -> F) -> Result<bool, E>
    where
        F: Future<Output = Result<Option<Self>, E>>,
    {
        for _ in 0..MARKER_READS_PER_PERIOD {
            sleep(self.period() / MARKER_READS_PER_PERIOD).await;
            if read().await?.as_ref() != Some(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns an id that is the same for all processes that use `directory` until the machine reboots, and different for
/// any copy of the directory. Only one of these processes runs at a time, so a restart need not wait for the lease to
/// expire.
fn holder_id(directory: &Path) -> Option<u64> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let directory = std::fs::metadata(directory).ok()?;
    let identity = format!("{} {} {}", boot.trim(), directory.dev(), directory.ino());
    Some(xxh3_64(identity.as_bytes()))
}
