//! Bucket folders that another store wrote and that this one reads: it was restored from that store's backup, started
//! on a clone of its volume, or given the folder with `--bucket.adopt`.
//!
//! The leader lists such a folder and *adopts* its partitions: it merges each with what this store has of the same day.
//! Nothing in the folder is changed until an operator declares the other store gone.

use crate::{ColdPartition, ColdRun, ErasureRecord, PartitionOrigin, TieringFolder, TieringState};
use common_model::date::Date;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a version of a partition: a hash of the runs listed in its record in object storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartitionVersion(pub u64);

/// A folder of another store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PredecessorFolder {
    pub ownership: FolderOwnership,
    /// The day on which this store learned of the folder. The other store may still be running, so while the folder is
    /// foreign, its partitions of this day and later ones are not listed.
    pub found_on: Date,
    /// The erasures up to this number were completed while the folder belonged to this store, or to the store that it
    /// is a copy of.
    pub erased: u64,
    /// The partitions in the folder; `None` until it has been listed
    pub listed: Option<BTreeMap<Date, PartitionVersion>>,
    /// The other days that have objects in the folder, for example after an interrupted upload. They are never read,
    /// but may contain erased spans.
    #[serde(default)]
    pub unfinished: BTreeSet<Date>,
    /// The versions that were merged into this store's partitions
    pub adopted: BTreeMap<Date, PartitionVersion>,
}

/// The steps of a takeover, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum FolderOwnership {
    /// Read only
    Foreign,
    /// The other store can no longer write there. Its last partitions are being adopted
    Claimed,
    /// Everything is adopted. Objects that no partition needs are being deleted
    Sweeping,
    /// Retention, downsampling and erasure apply as in this store's own folder
    Owned,
}

/// Sampling parameters derived from the span weights of a downsampled partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionSampling {
    pub one_in: u32,
    /// Estimated number of spans before downsampling.
    pub spans_before: u64,
}

/// A predecessor's partition, merged with this store's partition of the same day.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionAdoption {
    /// Generation of the rewrite job that merged them.
    pub generation: u64,
    pub folder: String,
    pub day: Date,
    pub version: PartitionVersion,
    /// `None` if this store already has exactly this version.
    pub merged: Option<MergedPartition>,
}

/// The result of a merge. It replaces this store's partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MergedPartition {
    pub runs: Vec<ColdRun>,
    /// `None` for a full variant.
    pub sampling: Option<PartitionSampling>,
}

/// Changes to [`TieringState`] after a restore, or after objects were lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecoveryChange {
    /// Switches the store to a new folder. The previous folder becomes a predecessor, and all predecessors become
    /// foreign again.
    NewFolder {
        #[serde(rename = "home")]
        folder: TieringFolder,
        /// Taken from the leader's clock, because the state of a restored store still has the day of its backup.
        found_on: Date,
        /// See [`PredecessorFolder::erased`].
        erased: u64,
        /// See [`TieringState::awaits_takeover`].
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        awaits_takeover: bool,
    },
    AddPredecessor {
        folder: String,
        found_on: Date,
    },
    Listed {
        folder: String,
        partitions: BTreeMap<Date, PartitionVersion>,
        #[serde(default)]
        unfinished: BTreeSet<Date>,
    },
    Adopt(Box<PartitionAdoption>),
    /// The ownership markers of these folders now name this store. Occurs only in stored logs.
    Claim {
        folders: BTreeSet<String>,
    },
    /// Like `Claim`, but first moves the spans that are past this store's retention to the trash.
    TakeOver {
        folders: BTreeSet<String>,
        /// Replaces the placeholder of a store that awaits its takeover.
        own_folder: TieringFolder,
        /// The first day with such spans. Every trash is extended to it, and starts its period again.
        trash_from: Option<Date>,
    },
    /// Forgets a cold partition that a predecessor has deleted at the end of its retention. A local copy is kept.
    ForgetExpired {
        day: Date,
    },
    /// Starts garbage collection in the claimed folders. Rejected while any partition is still to be adopted, because
    /// it may need their objects.
    BeginSweep,
    EndSweep,
    /// Like [`crate::TieringChange::Repair`], but also for a partition that cannot be adopted.
    DiscardLostObjects {
        day: Date,
    },
    /// Forgets the folders and all partitions in them without deleting anything. Days that are still on the local disks
    /// are read from there.
    Abandon,
}

impl PredecessorFolder {
    pub fn new(found_on: Date) -> Self {
        Self {
            ownership: FolderOwnership::Foreign,
            found_on,
            erased: 0,
            listed: None,
            unfinished: BTreeSet::new(),
            adopted: BTreeMap::new(),
        }
    }

    /// True if this store deletes objects in the folder. It adopts nothing from there any more.
    pub fn is_writable(&self) -> bool {
        self.ownership >= FolderOwnership::Sweeping
    }
}

impl PartitionOrigin {
    /// The other store's folder, if there is one.
    pub fn folder(&self) -> Option<&str> {
        match self {
            Self::Own => None,
            Self::Inherited(folder) | Self::Adopted(folder) => Some(folder),
        }
    }
}

impl TieringState {
    /// True if the partition is in a folder in which this store deletes nothing.
    pub fn is_foreign(&self, partition: &ColdPartition) -> bool {
        let is_writable = |folder: &str| {
            self.predecessors
                .get(folder)
                .is_some_and(PredecessorFolder::is_writable)
        };
        partition.origin.folder().is_some_and(|folder| !is_writable(folder))
    }

    /// True if the day may be in a folder that this store has not taken over. The store's settings may be older than
    /// the spans there, so a tenant's retention and quota only hide them.
    pub fn is_in_foreign_folder(&self, day: Date) -> bool {
        let may_have_day = |predecessor: &PredecessorFolder| {
            predecessor.ownership == FolderOwnership::Foreign
                && predecessor
                    .listed
                    .as_ref()
                    .is_none_or(|listed| listed.contains_key(&day))
        };
        self.awaits_takeover || self.predecessors.values().any(may_have_day)
    }

    /// Returns the first predecessor's folder whose listing has this partition.
    pub fn predecessor_with(&self, day: Date) -> Option<&str> {
        self.predecessors.iter().find_map(|(folder, predecessor)| {
            let listed = predecessor.listed.as_ref()?;
            listed.contains_key(&day).then_some(folder.as_str())
        })
    }

    /// True from a takeover until its last partitions are adopted.
    pub fn has_claimed_folder(&self) -> bool {
        let mut predecessors = self.predecessors.values();
        predecessors.any(|predecessor| predecessor.ownership == FolderOwnership::Claimed)
    }

    /// The folders and days of the partitions that are still to be adopted. Days before `first_day` are past their
    /// retention.
    pub fn to_adopt(&self, first_day: Date) -> impl Iterator<Item = (&str, Date)> {
        self.predecessors.iter().flat_map(move |(folder, predecessor)| {
            let listed = predecessor.listed.iter().flat_map(move |all| all.range(first_day..));
            // A partition that has expired here is adopted again if the retention grows.
            let is_pending = |(day, version): &(&Date, &PartitionVersion)| {
                predecessor.adopted.get(day) != Some(version) || !self.days.contains_key(day)
            };
            listed.filter(is_pending).map(move |(day, _)| (folder.as_str(), *day))
        })
    }

    /// Returns the folders that may still contain the spans of an erasure, because this store has not deleted anything
    /// there.
    pub fn folders_out_of_reach(&self, erasure: &ErasureRecord) -> BTreeSet<&str> {
        let days = &erasure.request.days;
        let partitions = days.iter().filter_map(|day| self.days.get(day));
        let mut folders: BTreeSet<&str> = partitions.filter_map(|partition| partition.origin.folder()).collect();
        for (folder, predecessor) in &self.predecessors {
            let has_day = |day: &Date| match &predecessor.listed {
                Some(listed) => listed.contains_key(day) || predecessor.unfinished.contains(day),
                None => *day < predecessor.found_on,
            };
            if predecessor.ownership == FolderOwnership::Owned || erasure.number <= predecessor.erased {
                folders.remove(folder.as_str());
            } else if predecessor.is_writable() || days.iter().any(has_day) {
                // The listing is dropped when garbage collection starts, which only takes a moment.
                folders.insert(folder);
            }
        }
        folders
    }
}
