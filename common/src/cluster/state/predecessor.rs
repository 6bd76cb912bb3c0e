//! Bucket folders that another store wrote and that this one reads: it was restored from that store's backup, started on a clone of its
//! volume, or given the folder with `--bucket.adopt`.
//!
//! The leader lists such a folder and *adopts* its partitions: it merges each with what this store has of the same day. Nothing in the
//! folder is changed until an operator declares the other store gone.

use crate::cluster::{BucketDays, BucketHome, DayOrigin, Erasure, MovedDay, MovedRun};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Tells the versions of a partition apart: a hash of the runs that its record in the bucket names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartitionVersion(pub u64);

/// A folder of another store. Days count from 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Predecessor {
    pub ownership: Ownership,
    /// The day on which this store learned of the folder. The other store may still run: while the folder is foreign, its partitions
    /// of this day and later ones are not listed
    pub found_on: u32,
    /// The erasures up to this number were finished while the folder was this store's, or that of the store it is a copy of
    pub erased: u64,
    /// The partitions in the folder; `None` until it has been listed
    pub listed: Option<BTreeMap<u32, PartitionVersion>>,
    /// The other days that have objects in the folder, as after an interrupted move. Nobody reads them, but they may hold erased spans
    #[serde(default)]
    pub unfinished: BTreeSet<u32>,
    /// The versions that were merged into this store's partitions
    pub adopted: BTreeMap<u32, PartitionVersion>,
}

/// The steps of a takeover, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Ownership {
    /// Read only
    Foreign,
    /// The other store can no longer write there. Its last partitions are being adopted
    Claimed,
    /// Everything is adopted. Objects that no partition needs are being deleted
    Sweeping,
    /// Retention, downsampling and erasure apply as in this store's own folder
    Owned,
}

/// What the weights of a downsampled partition say about it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sampling {
    pub one_in: u32,
    /// Estimated
    pub spans_before: u64,
}

/// A predecessor's partition, merged with this store's partition of the same day.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Adoption {
    /// Of the rewrite job that merged them
    pub generation: u64,
    pub folder: String,
    pub day: u32,
    pub version: PartitionVersion,
    /// `None` where this store already has exactly this version
    pub merged: Option<MergedPartition>,
}

/// Replaces a partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MergedPartition {
    pub runs: Vec<MovedRun>,
    /// `None` for a full copy
    pub sampling: Option<Sampling>,
}

/// Changes of [`BucketDays`] after a restore, or after objects were lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecoveryChange {
    /// The store writes to another folder from now on. Its former one becomes a predecessor, and all predecessors are foreign again
    NewFolder {
        home: BucketHome,
        /// By the leader's clock: the state of a restored store still has the day of its backup
        found_on: u32,
        /// As [`Predecessor::erased`]
        erased: u64,
    },
    AddPredecessor {
        folder: String,
        found_on: u32,
    },
    Listed {
        folder: String,
        partitions: BTreeMap<u32, PartitionVersion>,
        #[serde(default)]
        unfinished: BTreeSet<u32>,
    },
    Adopt(Box<Adoption>),
    /// The markers of these folders name this store now
    Claim {
        folders: BTreeSet<String>,
    },
    /// Refused while any partition is still to be adopted: it may need objects of a claimed folder
    BeginSweep,
    EndSweep,
    /// As [`crate::cluster::BucketChange::Repair`], also of a partition that cannot be adopted
    DiscardLostObjects {
        day: u32,
    },
    /// Forgets the folders and all partitions in them, and deletes nothing. Days that the disks still have are read from there
    Abandon,
}

impl Predecessor {
    pub fn new(found_on: u32) -> Self {
        Self {
            ownership: Ownership::Foreign,
            found_on,
            erased: 0,
            listed: None,
            unfinished: BTreeSet::new(),
            adopted: BTreeMap::new(),
        }
    }

    /// True if this store deletes objects in the folder. It adopts nothing from there any more.
    pub fn is_writable(&self) -> bool {
        self.ownership >= Ownership::Sweeping
    }
}

impl DayOrigin {
    /// The other store's folder, if there is one.
    pub fn folder(&self) -> Option<&str> {
        match self {
            Self::Own => None,
            Self::Inherited(folder) | Self::Adopted(folder) => Some(folder),
        }
    }
}

impl BucketDays {
    /// True if the partition lies in a folder in which this store deletes nothing.
    pub fn is_foreign(&self, partition: &MovedDay) -> bool {
        let is_writable = |folder: &str| self.predecessors.get(folder).is_some_and(Predecessor::is_writable);
        partition.origin.folder().is_some_and(|folder| !is_writable(folder))
    }

    /// The folders and days of the partitions that are still to be adopted. Days before `first_day` are past their retention.
    pub fn to_adopt(&self, first_day: u32) -> impl Iterator<Item = (&str, u32)> {
        self.predecessors.iter().flat_map(move |(folder, predecessor)| {
            let listed = predecessor.listed.iter().flat_map(move |all| all.range(first_day..));
            // A partition that has expired here is adopted again if the retention grows.
            let is_pending = |(day, version): &(&u32, &PartitionVersion)| {
                predecessor.adopted.get(day) != Some(version) || !self.days.contains_key(day)
            };
            listed.filter(is_pending).map(move |(day, _)| (folder.as_str(), *day))
        })
    }

    /// The folders that may keep the spans of an erasure, because this store has not deleted anything there.
    pub fn folders_out_of_reach(&self, erasure: &Erasure) -> BTreeSet<&str> {
        let days = &erasure.order.days;
        let partitions = days.iter().filter_map(|day| self.days.get(day));
        let mut folders: BTreeSet<&str> = partitions.filter_map(|moved| moved.origin.folder()).collect();
        for (folder, predecessor) in &self.predecessors {
            let has_day = |day: &u32| match &predecessor.listed {
                Some(listed) => listed.contains_key(day) || predecessor.unfinished.contains(day),
                None => *day < predecessor.found_on,
            };
            if predecessor.ownership == Ownership::Owned || erasure.number <= predecessor.erased {
                folders.remove(folder.as_str());
            } else if predecessor.is_writable() || days.iter().any(has_day) {
                // The listing is dropped when the sweep begins, which takes a moment only.
                folders.insert(folder);
            }
        }
        folders
    }
}
