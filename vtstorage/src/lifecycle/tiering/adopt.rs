//! Leader task that tracks the folders of other stores that this store reads ([`common_cluster::PredecessorFolder`]):
//! it discovers them, lists their partitions, and advances a takeover. `merge` adopts each partition.

use super::marker::{FolderMarker, JobId};
use super::metadata::TieringSnapshot;
use super::read_only::check_objects_exist;
use super::{TieringError, TieringService, to_stored_run};
use common_cluster::{
    DownsamplingChange, DownsamplingRequest, DownsamplingStage, FolderOwnership, PartitionVersion, RecoveryChange,
    TieringChange,
};
use common_model::date::Date;
use futures::stream::{self, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_object_storage::{BucketStore, RunDescriptor};
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of folders listed in the error message when the folder to adopt does not exist.
const MAX_FOLDERS_IN_ERROR: usize = 10;
/// Number of partitions that are listed concurrently.
pub(super) const PARTITION_CONCURRENCY: usize = 16;
/// A running predecessor writes the record of a partition some time after its marker names the job. Listings are
/// therefore repeated after the marker has changed, at intervals that double up to this maximum.
const MAX_LISTING_INTERVAL: Duration = Duration::from_secs(600);

/// The runs of each partition in a folder.
pub(super) type FolderRecords = BTreeMap<Date, Vec<RunDescriptor>>;

/// The leader's cached listings of its predecessors' folders.
#[derive(Default)]
pub(super) struct PredecessorListings {
    records: BTreeMap<String, FolderRecords>,
    /// The ownership of each folder at the last complete listing.
    folders: BTreeMap<String, FolderOwnership>,
    jobs: Vec<Option<JobId>>,
    /// The latest [`FolderMarker::expiry_boundary`] of the folders.
    expired_before: Option<Date>,
    markers_read_at: Option<Instant>,
    /// Start time of the last complete listing, and the interval until the next one.
    last_listing: Option<(Instant, Duration)>,
}

/// A predecessor's version of a partition.
pub(super) struct PendingAdoption {
    pub(super) folder: String,
    pub(super) day: Date,
    pub(super) runs: Vec<RunDescriptor>,
}

impl PredecessorListings {
    /// Returns the partitions that can be adopted now, because this store's own spans of the same days are already in
    /// object storage.
    pub(super) fn due_adoptions(&self, snapshot: &TieringSnapshot) -> Vec<PendingAdoption> {
        let pending = snapshot.tiering.to_adopt(snapshot.context.first_day);
        let with_runs = |(folder, day): (&str, Date)| {
            Some(PendingAdoption {
                folder: folder.to_owned(),
                day,
                runs: self.records.get(folder)?.get(&day)?.clone(),
            })
        };
        let due = pending.filter(|(_, day)| *day < snapshot.tiering.moved_before);
        due.filter_map(with_runs).collect()
    }
}

pub(super) fn partition_version(runs: &[RunDescriptor]) -> PartitionVersion {
    let mut hash = Xxh3::new();
    for run in runs {
        hash.update(run.manifest.as_bytes());
    }
    PartitionVersion(hash.digest())
}

/// Reads the partition records in a folder for a range of days. Also returns the error of the first corrupt record,
/// which does not block the others.
pub(super) async fn read_folder_records(
    bucket: &BucketStore,
    folder: &str,
    day_range: impl RangeBounds<Date>,
) -> Result<(FolderRecords, Option<TieringError>), TieringError> {
    let mut days = bucket.list_days(folder).await?;
    days.retain(|day| day_range.contains(day));
    let read = |day: Date| async move { (day, bucket.recorded_runs(folder, day).await) };
    let mut reads = stream::iter(days).map(read).buffered(PARTITION_CONCURRENCY).boxed();
    let mut records = FolderRecords::new();
    let mut corruption = None;
    while let Some((day, read)) = reads.next().await {
        match read {
            Ok(runs) => records.extend(runs.map(|runs| (day, runs))),
            Err(error) if error.is_loss() => corruption = corruption.or(Some(error.into())),
            Err(error) => return Err(error.into()),
        }
    }
    Ok((records, corruption))
}

impl TieringService {
    pub(super) async fn commit_recovery_change(&self, change: RecoveryChange) -> Result<(), TieringError> {
        self.metadata.commit(TieringChange::Recover(change)).await?;
        self.wake.notify_one();
        Ok(())
    }

    pub(super) async fn add_predecessor(&self, folder: &str) -> Result<(), TieringError> {
        let change = RecoveryChange::AddPredecessor {
            folder: folder.to_owned(),
            found_on: self.engine.now().latest.day(),
        };
        self.commit_recovery_change(change).await
    }

    /// Returns the folders that are not yet registered as predecessors: the one named by `--bucket.adopt`, and those
    /// that a stored state names only as the origin of a partition.
    pub(super) fn unknown_predecessors<'a>(&'a self, snapshot: &'a TieringSnapshot) -> BTreeSet<&'a str> {
        let origins = snapshot
            .tiering
            .days
            .values()
            .filter_map(|partition| partition.origin.folder());
        let referenced = origins.chain(self.policy.adopt_folder.as_deref());
        referenced.filter(|folder| !snapshot.knows_folder(folder)).collect()
    }

    pub(super) async fn track_predecessors(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        listings: &mut PredecessorListings,
    ) -> Result<(), TieringError> {
        let mut outcome = Ok(());
        for folder in self.unknown_predecessors(snapshot) {
            if self.policy.adopt_folder.as_deref() == Some(folder) && bucket.list_days(folder).await?.is_empty() {
                outcome = Err(no_such_folder_error(bucket, folder).await?);
            } else {
                self.add_predecessor(folder).await?;
            }
        }
        let snapshot = &self.metadata.snapshot()?;
        let predecessors = snapshot.tiering.predecessors.iter();
        let readable = predecessors.filter(|(_, predecessor)| !predecessor.is_writable());
        let folders: BTreeMap<String, FolderOwnership> =
            (readable.map(|(folder, predecessor)| (folder.clone(), predecessor.ownership))).collect();
        if folders != listings.folders {
            // This also happens after a takeover: only a listing made after it is final.
            *listings = PredecessorListings::default();
        }
        if folders.is_empty() {
            return outcome;
        }
        self.read_markers(bucket, snapshot, &folders, listings).await?;
        if listings
            .last_listing
            .is_none_or(|(listed_at, interval)| listed_at.elapsed() >= interval)
        {
            self.list_predecessors(bucket, snapshot, listings).await?;
            listings.folders.clone_from(&folders);
        }
        let snapshot = &self.metadata.snapshot()?;
        if !snapshot.tiering.awaits_takeover {
            self.confirm_downsampling(snapshot).await?;
        }
        let is_listed = |(folder, ownership): (&String, &FolderOwnership)| {
            (snapshot.tiering.predecessors.get(folder)).is_some_and(|known| known.ownership == *ownership)
        };
        let is_claimed = folders.values().any(|ownership| *ownership == FolderOwnership::Claimed);
        if is_claimed
            && folders.iter().all(is_listed)
            && snapshot.tiering.to_adopt(snapshot.context.first_day).next().is_none()
        {
            self.commit_recovery_change(RecoveryChange::BeginSweep).await?;
        }
        outcome
    }

    /// Reads the predecessors' markers to detect a predecessor that has started a job, or another store that has taken
    /// over a predecessor and continues in its own folder.
    async fn read_markers(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        folders: &BTreeMap<String, FolderOwnership>,
        listings: &mut PredecessorListings,
    ) -> Result<(), TieringError> {
        let interval = self.lease.renewal_interval();
        if listings
            .markers_read_at
            .is_some_and(|read_at| read_at.elapsed() < interval)
        {
            return Ok(());
        }
        let mut jobs = Vec::new();
        let mut expired_before: Option<Date> = None;
        let today = self.engine.now().latest.day();
        for folder in folders.keys() {
            // The folder's partitions are readable without the marker.
            let stored = match FolderMarker::read(bucket, folder).await {
                Err(error) if error.is_data_loss() => None,
                read => read?,
            };
            jobs.push(stored.as_ref().map(|stored| stored.marker.job));
            expired_before =
                expired_before.max(stored.as_ref().and_then(|stored| stored.marker.expiry_boundary(today)));
            let successor = stored.and_then(|stored| stored.marker.successor);
            if let Some(successor) = successor.filter(|successor| !snapshot.knows_folder(successor)) {
                self.add_predecessor(&successor).await?;
            }
        }
        if jobs != listings.jobs || expired_before != listings.expired_before {
            listings.last_listing = None;
        }
        listings.jobs = jobs;
        listings.expired_before = expired_before;
        listings.markers_read_at = Some(Instant::now());
        Ok(())
    }

    async fn list_predecessors(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        listings: &mut PredecessorListings,
    ) -> Result<(), TieringError> {
        let started_at = Instant::now();
        let mut changes = Vec::new();
        let mut outcome = Ok(());
        let predecessors = snapshot.tiering.predecessors.iter();
        for (folder, predecessor) in predecessors.filter(|(_, predecessor)| !predecessor.is_writable()) {
            let before = match predecessor.ownership {
                FolderOwnership::Foreign => predecessor.found_on,
                _ => Date::MAX,
            };
            let (mut records, corruption) = read_folder_records(bucket, folder, ..before).await?;
            // A record without runs means either that all spans were erased or that an attempt was aborted. In the
            // second case it must not replace a partition that is still on local disks.
            let is_only_in_bucket =
                |day: &Date| snapshot.tiering.days.contains_key(day) && !snapshot.tiering.is_on_disks(*day);
            records.retain(|day, runs| !runs.is_empty() || is_only_in_bucket(day));
            let partitions = records
                .iter()
                .map(|(day, runs)| (*day, partition_version(runs)))
                .collect();
            let days = bucket.list_days(folder).await?.into_iter();
            let unfinished = days.filter(|day| *day < before && !records.contains_key(day)).collect();
            if predecessor.listed.as_ref() != Some(&partitions) || predecessor.unfinished != unfinished {
                changes.push(RecoveryChange::Listed {
                    folder: folder.clone(),
                    partitions,
                    unfinished,
                });
            }
            listings.records.insert(folder.clone(), records);
            outcome = outcome.and(corruption.map_or(Ok(()), Err));
        }
        // This comes first, because the adoption may count as complete as soon as the listings are committed.
        if outcome.is_ok() {
            outcome = self.forget_expired_partitions(bucket, listings).await;
        }
        for change in changes {
            self.commit_recovery_change(change).await?;
        }
        // A listing with a corrupt record does not count as complete, so no takeover deletes the objects that the
        // record references.
        outcome?;
        let interval = listings
            .last_listing
            .map_or(self.lease.renewal_interval(), |(_, interval)| 2 * interval);
        listings.last_listing = Some((started_at, interval.min(MAX_LISTING_INTERVAL)));
        Ok(())
    }

    /// Forgets the partitions that a predecessor has deleted at the end of their retention. Any other missing partition
    /// stays in the state, and is reported as lost.
    async fn forget_expired_partitions(
        &self,
        bucket: &BucketStore,
        listings: &PredecessorListings,
    ) -> Result<(), TieringError> {
        let snapshot = self.metadata.snapshot()?;
        let tiering = &snapshot.tiering;
        let before = listings
            .expired_before
            .unwrap_or(Date::MIN)
            .max(snapshot.state.first_day_visible_to_any());
        for (&day, partition) in tiering.days.range(..before) {
            let has_own_run = partition
                .all_runs()
                .any(|run| snapshot.may_change_folder(to_stored_run(day, run).folder()));
            if has_own_run || listings.records.values().any(|records| records.contains_key(&day)) {
                continue;
            }
            match check_objects_exist(bucket, tiering, day).await {
                Err(error) if error.is_data_loss() => {
                    // If the bucket is unmounted, all objects appear to be missing.
                    self.verify_folder(bucket).await?;
                    tracing::warn!(%day, "a cold partition has expired in the deployment that wrote it, and is gone");
                    self.commit_recovery_change(RecoveryChange::ForgetExpired { day })
                        .await?;
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Ends the undo period of partitions that are about to be adopted. Otherwise a partition that was just downsampled
    /// locally would stay on disk for hours and block all later ones. The store that this one was copied from has
    /// already finished with that partition, and its version is about to be merged in.
    async fn confirm_downsampling(&self, snapshot: &TieringSnapshot) -> Result<(), TieringError> {
        for (folder, day) in snapshot.tiering.to_adopt(snapshot.context.first_day) {
            // Such a folder may belong to an unrelated store that has none of this store's spans.
            let is_only_from_flag = self.policy.adopt_folder.as_deref() == Some(folder)
                && (snapshot.tiering.predecessors.get(folder))
                    .is_some_and(|known| known.ownership == FolderOwnership::Foreign);
            let stage = snapshot.context.downsampling.days.get(&day).map(|record| record.stage);
            let is_undoable = matches!(stage, Some(DownsamplingStage::Undoable { left_seconds: 1.., .. }));
            if is_undoable && day >= snapshot.tiering.moved_before && !is_only_from_flag {
                self.metadata
                    .commit_downsampling(DownsamplingChange::Request(DownsamplingRequest::Confirm { day }))
                    .await?;
            }
        }
        Ok(())
    }
}

async fn no_such_folder_error(bucket: &BucketStore, folder: &str) -> Result<TieringError, TieringError> {
    let mut folders = bucket.list_owners().await?;
    folders.truncate(MAX_FOLDERS_IN_ERROR);
    Ok(TieringError::NoSuchFolder {
        folder: folder.to_owned(),
        folders,
    })
}
