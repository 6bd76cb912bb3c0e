//! The leader keeps track of the folders of other stores that this one reads ([`common::cluster::Predecessor`]): it finds them, lists
//! their partitions, and advances a takeover. `merge` adopts each partition.

use super::ledger::Agreed;
use super::marker::{JobId, Marker};
use super::{NodeBucket, Trouble};
use crate::bucket::{Bucket, Run};
use common::cluster::{BucketChange, KeepOrder, Ownership, PartitionVersion, RecoveryChange, ThinStage};
use futures::stream::{self, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::time::Duration;
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

/// So many folders are named if the one to adopt is not there.
const NAMED_FOLDERS: usize = 10;
/// So many days are listed at a time.
pub(super) const CONCURRENT_DAYS: usize = 16;
/// A predecessor that runs writes the record of a partition some time after its marker names the job. So listings are repeated after
/// the marker has changed, with pauses that double up to this one.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// The runs of each partition in a folder.
pub(super) type FolderRecords = BTreeMap<u32, Vec<Run>>;

/// What the leader has read of its predecessors.
#[derive(Default)]
pub(super) struct PredecessorListings {
    records: BTreeMap<String, FolderRecords>,
    /// As of the last complete listing
    folders: BTreeMap<String, Ownership>,
    jobs: Vec<Option<JobId>>,
    markers_read_at: Option<Instant>,
    /// When the last complete listing began, and the pause until the next
    listed: Option<(Instant, Duration)>,
}

/// A predecessor's version of a partition.
pub(super) struct PendingAdoption {
    pub(super) folder: String,
    pub(super) day: u32,
    pub(super) runs: Vec<Run>,
}

impl PredecessorListings {
    /// The partitions that can be adopted now: this store's own spans of their days are in the bucket.
    pub(super) fn due(&self, now: &Agreed) -> Vec<PendingAdoption> {
        let pending = now.days.to_adopt(now.facts.first_day);
        let with_runs = |(folder, day): (&str, u32)| {
            Some(PendingAdoption {
                folder: folder.to_owned(),
                day,
                runs: self.records.get(folder)?.get(&day)?.clone(),
            })
        };
        let due = pending.filter(|(_, day)| *day < now.days.moved_before);
        due.filter_map(with_runs).collect()
    }
}

pub(super) fn version_of(runs: &[Run]) -> PartitionVersion {
    let mut hash = Xxh3::new();
    for run in runs {
        hash.update(run.manifest.as_bytes());
    }
    PartitionVersion(hash.digest())
}

/// The records of some days in a folder, and the first one that is damaged, which holds up no other.
pub(super) async fn records_in(
    bucket: &Bucket,
    folder: &str,
    wanted: impl RangeBounds<u32>,
) -> Result<(FolderRecords, Option<Trouble>), Trouble> {
    let mut days = bucket.days(folder).await?;
    days.retain(|day| wanted.contains(day));
    let read = |day: u32| async move { (day, bucket.recorded_runs(folder, day).await) };
    let mut reads = stream::iter(days).map(read).buffered(CONCURRENT_DAYS).boxed();
    let mut records = FolderRecords::new();
    let mut damage = None;
    while let Some((day, read)) = reads.next().await {
        match read {
            Ok(runs) => records.extend(runs.map(|runs| (day, runs))),
            Err(why) if why.is_loss() => damage = damage.or(Some(why.into())),
            Err(why) => return Err(why.into()),
        }
    }
    Ok((records, damage))
}

impl NodeBucket {
    pub(super) async fn recover(&self, change: RecoveryChange) -> Result<(), Trouble> {
        self.ledger.change(BucketChange::Recover(change)).await?;
        self.wake.notify_one();
        Ok(())
    }

    pub(super) async fn add_predecessor(&self, folder: &str) -> Result<(), Trouble> {
        let change = RecoveryChange::AddPredecessor {
            folder: folder.to_owned(),
            found_on: self.engine.now().latest.day(),
        };
        self.recover(change).await
    }

    /// The folder of `--bucket.adopt`, and those from which an earlier release has adopted days, unless the state lists them.
    pub(super) fn unknown_predecessors<'a>(&'a self, now: &'a Agreed) -> BTreeSet<&'a str> {
        let origins = now.days.days.values().filter_map(|moved| moved.origin.folder());
        let named = origins.chain(self.policy.adopt.as_deref());
        named.filter(|folder| !now.knows_folder(folder)).collect()
    }

    pub(super) async fn follow_predecessors(
        &self,
        bucket: &Bucket,
        now: &Agreed,
        listings: &mut PredecessorListings,
    ) -> Result<(), Trouble> {
        let mut outcome = Ok(());
        for folder in self.unknown_predecessors(now) {
            if self.policy.adopt.as_deref() == Some(folder) && bucket.days(folder).await?.is_empty() {
                outcome = Err(no_such_folder(bucket, folder).await?);
            } else {
                self.add_predecessor(folder).await?;
            }
        }
        let now = &self.ledger.current().await?;
        let predecessors = now.days.predecessors.iter();
        let readable = predecessors.filter(|(_, predecessor)| !predecessor.is_writable());
        let folders: BTreeMap<String, Ownership> =
            (readable.map(|(folder, predecessor)| (folder.clone(), predecessor.ownership))).collect();
        if folders != listings.folders {
            // Also after a takeover: only a listing that follows it is final.
            *listings = PredecessorListings::default();
        }
        if folders.is_empty() {
            return outcome;
        }
        self.read_markers(bucket, now, &folders, listings).await?;
        if listings.listed.is_none_or(|(at, pause)| at.elapsed() >= pause) {
            self.list_predecessors(bucket, now, listings).await?;
            listings.folders.clone_from(&folders);
        }
        let now = &self.ledger.current().await?;
        self.confirm_downsampling(now).await?;
        let is_listed = |(folder, ownership): (&String, &Ownership)| {
            (now.days.predecessors.get(folder)).is_some_and(|known| known.ownership == *ownership)
        };
        let is_claimed = folders.values().any(|ownership| *ownership == Ownership::Claimed);
        if is_claimed && folders.iter().all(is_listed) && now.days.to_adopt(now.facts.first_day).next().is_none() {
            self.recover(RecoveryChange::BeginSweep).await?;
        }
        outcome
    }

    /// Notices a predecessor that has begun a job, and a store that has taken one over and goes on in its own folder.
    async fn read_markers(
        &self,
        bucket: &Bucket,
        now: &Agreed,
        folders: &BTreeMap<String, Ownership>,
        listings: &mut PredecessorListings,
    ) -> Result<(), Trouble> {
        let interval = self.lease.renewal_interval();
        if listings.markers_read_at.is_some_and(|at| at.elapsed() < interval) {
            return Ok(());
        }
        let mut jobs = Vec::new();
        for folder in folders.keys() {
            // Its partitions are readable without it.
            let stored = match Marker::read(bucket, folder).await {
                Err(why) if why.is_loss() => None,
                read => read?,
            };
            jobs.push(stored.as_ref().map(|stored| stored.marker.job));
            let successor = stored.and_then(|stored| stored.marker.successor);
            if let Some(successor) = successor.filter(|successor| !now.knows_folder(successor)) {
                self.add_predecessor(&successor).await?;
            }
        }
        if jobs != listings.jobs {
            listings.listed = None;
        }
        listings.jobs = jobs;
        listings.markers_read_at = Some(Instant::now());
        Ok(())
    }

    async fn list_predecessors(
        &self,
        bucket: &Bucket,
        now: &Agreed,
        listings: &mut PredecessorListings,
    ) -> Result<(), Trouble> {
        let begun = Instant::now();
        let mut outcome = Ok(());
        let predecessors = now.days.predecessors.iter();
        for (folder, predecessor) in predecessors.filter(|(_, predecessor)| !predecessor.is_writable()) {
            let before = match predecessor.ownership {
                Ownership::Foreign => predecessor.found_on,
                _ => u32::MAX,
            };
            let (mut records, damage) = records_in(bucket, folder, ..before).await?;
            // A record without runs says that all spans were erased, or that an attempt was given up. The second must not replace a
            // day that the disks have.
            let is_only_in_bucket = |day: &u32| now.days.days.contains_key(day) && !now.days.is_on_disks(*day);
            records.retain(|day, runs| !runs.is_empty() || is_only_in_bucket(day));
            let partitions = records.iter().map(|(day, runs)| (*day, version_of(runs))).collect();
            let days = bucket.days(folder).await?.into_iter();
            let unfinished = days.filter(|day| *day < before && !records.contains_key(day)).collect();
            if predecessor.listed.as_ref() != Some(&partitions) || predecessor.unfinished != unfinished {
                let listed = RecoveryChange::Listed {
                    folder: folder.clone(),
                    partitions,
                    unfinished,
                };
                self.recover(listed).await?;
            }
            listings.records.insert(folder.clone(), records);
            outcome = outcome.and(damage.map_or(Ok(()), Err));
        }
        // After a damaged record the listing does not count, so no takeover deletes the objects that it names.
        outcome?;
        let pause = listings
            .listed
            .map_or(self.lease.renewal_interval(), |(_, pause)| 2 * pause);
        listings.listed = Some((begun, pause.min(LONGEST_PAUSE)));
        Ok(())
    }

    /// A day that was just downsampled on the disks would wait there for hours, and all later ones behind it. The store that this one
    /// is a copy of has finished with that day, and its version is about to be merged in: so the time to undo ends now.
    async fn confirm_downsampling(&self, now: &Agreed) -> Result<(), Trouble> {
        for (folder, day) in now.days.to_adopt(now.facts.first_day) {
            // Such a folder may be of an unrelated store, which has none of this one's spans.
            let is_only_named = self.policy.adopt.as_deref() == Some(folder)
                && (now.days.predecessors.get(folder)).is_some_and(|known| known.ownership == Ownership::Foreign);
            let stage = now.facts.keeping.days.get(&day).map(|record| record.stage);
            let is_undoable = matches!(stage, Some(ThinStage::Undoable { left_seconds: 1.., .. }));
            if is_undoable && day >= now.days.moved_before && !is_only_named {
                self.ledger.order(KeepOrder::Confirm { day }).await?;
            }
        }
        Ok(())
    }
}

async fn no_such_folder(bucket: &Bucket, folder: &str) -> Result<Trouble, Trouble> {
    let mut folders = bucket.owners().await?;
    folders.truncate(NAMED_FOLDERS);
    Ok(Trouble::Other(format!(
        "--bucket.adopt={folder}: the folder does not exist or contains no partitions; the bucket has {folders:?}"
    )))
}
