//! Which folder of which bucket is this store's, by the [`Marker`] beside it. If there is none, the flags name another bucket, or the
//! bucket has lost it. If it names a job that the store does not know, or a lease that another process renews, this store is a copy of
//! the folder's owner. In all these cases nothing is written there, and above all nothing deleted.

use super::lease::{LeaseStatus, LeaseVerdict, LeaseWatch};
use super::ledger::Agreed;
use super::marker::{JobId, Marker, StoredMarker};
use super::{LOOK, NodeBucket, Trouble};
use crate::bucket::{Bucket, Writer};
use common::cluster::{BucketChange, BucketDays, BucketHome, ErasureStage, RecoveryChange};
use common::date::Date;
use futures::future::BoxFuture;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// In the data directory, and in no snapshot: what is restored is another store.
const NAME_FILE: &str = "bucket-owner";
/// Between two looks at the bucket while it is known to work, and otherwise.
const PROBES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(2));

/// This store's folder, as it was just found in the bucket.
pub(super) struct AtHome {
    pub(super) now: Agreed,
    pub(super) folder: String,
    pub(super) marker: Marker,
}

impl AtHome {
    pub(super) fn writer(&self, generation: u64) -> Writer {
        let owner = self.folder.clone();
        Writer { owner, generation }
    }

    /// Of the job that is begun next.
    pub(super) fn next_job(&self) -> JobId {
        JobId {
            generation: self.now.days.generation + 1,
            token: random(),
        }
    }
}

pub(super) fn random() -> u64 {
    RandomState::new().hash_one(std::time::SystemTime::now())
}

/// The name of a store that is alone; empty where it has none and `is_needed` is false.
pub(super) fn name_of_store(directory: &Path, is_needed: bool) -> io::Result<String> {
    let path = directory.join(NAME_FILE);
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let known = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read.map_err(named)?,
    };
    if !known.is_empty() || !is_needed {
        return Ok(known);
    }
    let name = format!("{:016x}", random());
    let mut file = std::fs::File::create(&path).map_err(named)?;
    let written = file.write_all(name.as_bytes()).and_then(|()| file.sync_all());
    written.map(|()| name).map_err(named)
}

impl NodeBucket {
    /// The newest state, and the marker of its folder as it was before: so the marker is ahead only if somebody else has written it.
    async fn look_home(&self, bucket: &Bucket) -> Result<(Agreed, Option<StoredMarker>), Trouble> {
        let home = self.ledger.agreed().await?.and_then(|now| now.days.home.clone());
        let stored = match &home {
            Some(home) => Marker::read(bucket, &home.folder).await?,
            None => None,
        };
        let now = self.ledger.newest().await?;
        if now.days.home != home {
            return Err(Trouble::Other("the folder in the bucket has just changed".to_owned()));
        }
        Ok((now, stored))
    }

    /// Fails unless the folder is at this address, and its marker is this store's. It does not look at the lease.
    pub(super) async fn verify_folder(&self, bucket: &Bucket) -> Result<AtHome, Trouble> {
        let (now, stored) = self.look_home(bucket).await?;
        let home = now.days.home.clone().ok_or(Trouble::NotOwner)?;
        let stored = stored.filter(|_| home.url == bucket.url());
        let marker = stored.ok_or_else(|| Trouble::no_marker(bucket, &home))?.marker;
        if home.store != now.store || !marker.job.is_known_to(&now.days) {
            return Err(Trouble::NotOwner);
        }
        let folder = home.folder;
        Ok(AtHome { now, folder, marker })
    }

    /// To be called before anything is written or deleted.
    pub(super) async fn at_home(&self, bucket: &Bucket) -> Result<AtHome, Trouble> {
        let home = self.verify_folder(bucket).await?;
        if !home.now.days.left_behind.is_empty() {
            return Err(Trouble::LeftBehind);
        }
        if self.ledger.leads() && !self.lease.holds(&home.marker) {
            self.lease.set_status(LeaseStatus::NotHeld);
            return Err(Trouble::NotOwner);
        }
        Ok(home)
    }

    /// Runs work that deletes objects, and cancels it as soon as [`Self::at_home`] fails. Its requests are retried for minutes, and another
    /// store may have the folder by then. It has to be safe to repeat.
    pub(super) async fn while_owner(
        &self,
        bucket: &Bucket,
        work: BoxFuture<'_, Result<(), Trouble>>,
    ) -> Result<(), Trouble> {
        let watch = async {
            loop {
                sleep(self.lease.renewal_interval()).await;
                self.at_home(bucket).await?;
            }
        };
        tokio::select! {
            done = work => done,
            lost = watch => lost,
        }
    }

    /// The leader sees to it that there is a folder, that it holds the lease, and that the marker is true. Gives the state after that;
    /// `None` while it waits for the lease.
    pub(super) async fn find_home(
        &self,
        bucket: &Bucket,
        watch: &mut Option<LeaseWatch>,
    ) -> Result<Option<Agreed>, Trouble> {
        let term = self.ledger.term();
        let (now, stored) = self.look_home(bucket).await?;
        if !self.is_coordinator(&now) || self.ledger.term() != term {
            return Ok(None);
        }
        match (&now.days.home, stored) {
            (Some(home), None) if !now.days.days.is_empty() => return Err(Trouble::no_marker(bucket, home)),
            (Some(home), Some(_)) if home.store != now.store => {
                self.make_home(bucket, &now, "this deployment was restored from a backup")
                    .await?;
            }
            (Some(_), Some(stored)) if !stored.marker.job.is_known_to(&now.days) => {
                let why = "another deployment has taken over the folder, or has written to it since this deployment's disks \
                     were copied";
                self.make_home(bucket, &now, why).await?;
            }
            (Some(home), Some(stored)) => match self.lease.judge(&stored.marker, term, watch) {
                LeaseVerdict::Free => self.resume_in(bucket, home, &stored, &now).await?,
                verdict => {
                    let host = stored.marker.lease.map(|lease| lease.host).unwrap_or_default();
                    if verdict == LeaseVerdict::Undecided {
                        self.lease.set_status(LeaseStatus::Waiting(host));
                        return Ok(None);
                    }
                    let why =
                        format!("this deployment is a clone of one on {host}, which is running and holds the lease");
                    self.make_home(bucket, &now, &why).await?;
                }
            },
            _ => {
                self.make_home(bucket, &now, "the folder's marker object is missing")
                    .await?
            }
        }
        self.ledger.current().await.map(Some)
    }

    /// Goes on in a folder whose lease is free, or this node's.
    async fn resume_in(
        &self,
        bucket: &Bucket,
        home: &BucketHome,
        stored: &StoredMarker,
        now: &Agreed,
    ) -> Result<(), Trouble> {
        let url = bucket.url().to_owned();
        let is_behind = stored.marker.job.generation < now.days.generation;
        if home.url != url && is_behind {
            return Err(Trouble::no_marker(bucket, home));
        }
        if self.lease.holds(&stored.marker) {
            self.lease.set_status(LeaseStatus::Held);
        } else {
            self.lease.acquire(bucket, &home.folder, Some(stored), now).await?;
        }
        if home.url != url {
            tracing::info!(from = home.url, to = url, "the bucket URL has changed");
            let moved = BucketHome { url, ..home.clone() };
            self.ledger.change(BucketChange::Home(moved)).await?;
        } else if is_behind {
            let job = JobId::last(&now.days);
            self.lease.record_job(bucket, &home.folder, job).await?;
        }
        Ok(())
    }

    /// `why` says why the store leaves its former folder, if it has one.
    async fn make_home(&self, bucket: &Bucket, now: &Agreed, why: &str) -> Result<(), Trouble> {
        let folder = format!("{}-{:016x}", Date(now.facts.today), random());
        // First: a bucket that takes nothing is no home.
        self.lease.acquire(bucket, &folder, None, now).await?;
        let home = BucketHome {
            url: bucket.url().to_owned(),
            folder: folder.clone(),
            store: now.store.clone(),
        };
        let found_on = self.engine.now().latest.day();
        let finished = now
            .erasures
            .0
            .iter()
            .take_while(|erasure| erasure.stage != ErasureStage::Erasing);
        let erased = finished.last().map_or(0, |erasure| erasure.number);
        self.recover(RecoveryChange::NewFolder { home, found_on, erased })
            .await?;
        tracing::info!(
            url = bucket.url(),
            folder,
            "tiered storage uses this folder in the bucket"
        );
        if let Some(former) = &now.days.home {
            tracing::warn!(
                folder = former.folder,
                why,
                "this deployment reads its former folder, but deletes nothing there. If the folder's owner is \
                 permanently gone, run `vtctl bucket take-over`"
            );
        }
        Ok(())
    }

    /// Maintains the lease, and looks at the bucket also while there is nothing to do, so that a fault is known before a day is due.
    pub(super) async fn probe(&self) {
        loop {
            let days = self.engine.bucket_days();
            let was_leader = self.ledger.leads();
            let outcome = self.probe_once(&days).await;
            let is_well = outcome.is_ok() && days.home.is_some();
            let pause = if is_well { PROBES.0 } else { PROBES.1 };
            *self.unusable.lock() = outcome.err().map(|why| why.to_string());
            let next = Instant::now() + pause.min(self.lease.renewal_interval());
            while Instant::now() < next && self.ledger.leads() == was_leader {
                sleep(LOOK).await;
            }
        }
    }

    pub(super) async fn probe_once(&self, days: &BucketDays) -> Result<(), Trouble> {
        let (Some(bucket), Some(home)) = (&self.bucket, &days.home) else {
            return Ok(());
        };
        let stored = Marker::read(bucket, &home.folder).await?;
        let stored = stored.ok_or_else(|| Trouble::no_marker(bucket, home))?;
        // Queries work all the same. The next job reports it if the lease is lost.
        if let Err(why) = self.maintain_lease(bucket, &home.folder, &stored.marker).await {
            tracing::warn!(%why, "cannot renew or release the lease on the folder in the bucket");
        }
        Ok(())
    }

    pub(super) async fn look_at(&self, days: &BucketDays) -> Result<(), Trouble> {
        let (Some(bucket), Some(home)) = (&self.bucket, &days.home) else {
            return Ok(());
        };
        match Marker::read(bucket, &home.folder).await? {
            Some(_) => Ok(()),
            None => Err(Trouble::no_marker(bucket, home)),
        }
    }
}
