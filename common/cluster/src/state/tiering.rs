//! Replicated metadata of the cold partitions in object storage.
//!
//! Partitions are uploaded in order, once they are read-only and final. Each node uploads some of its slots and reports
//! a digest of all of them. When the last matching report arrives, the partition counts as cold. The local copies are
//! evicted some time later, except for the newest cold partition: queries of later days can then complete traces that
//! started on that day without reading object storage.
//!
//! A partition that was uploaded in full is downsampled in object storage when it becomes due. Like a local partition,
//! it then has two variants for a while, and the same record in [`DownsamplingState`] selects the visible one.

use crate::{
    CountdownTick, DownsamplingRecord, DownsamplingStage, DownsamplingState, NodeId, PredecessorFolder, RecoveryChange,
    RetentionRules, SlotDigest, SlotSet,
};
use common_model::date::Date;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The state of tiered storage.
///
/// A partition is first uploaded, then read from object storage, and finally evicted from the disks. So the boundaries
/// advance in this order: `first_day_on_disk <= read_before <= moved_before`. `bucket_only_before` is not one of these
/// steps: when replicas are lost, it and `read_before` both jump to `moved_before`.
/// While cold partitions are reopened, `moved_before` may be less than `read_before`: see `reopened_before`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TieringState {
    #[serde(rename = "home")]
    pub folder: Option<TieringFolder>,
    /// The cold partitions by day. Days without spans have no entry.
    pub days: BTreeMap<Date, ColdPartition>,
    /// Earlier days are in object storage or have no spans.
    pub moved_before: Date,
    /// Queries read exactly the days before this one from object storage.
    pub read_before: Date,
    /// Earlier days are no longer stored on local disks.
    #[serde(rename = "on_disks_from")]
    pub first_day_on_disk: Date,
    /// Replicas were lost after the partitions before this day had been uploaded, so only object storage has all of
    /// their spans. Select nodes also see this field.
    #[serde(default)]
    pub bucket_only_before: Date,
    /// Set from the reopening of cold partitions until their new spans are merged into them. Queries keep reading the
    /// days before this one from object storage, while the disks collect the new spans and then upload them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reopened_before: Option<Date>,
    /// Maps each state version at which `read_before` increased to its previous value, for as long as the local disks
    /// still have those days.
    #[serde(rename = "earlier")]
    pub read_before_history: BTreeMap<u64, Date>,
    /// The last version that was removed from `read_before_history`.
    #[serde(rename = "forgotten")]
    pub history_pruned_at: u64,
    /// All erasures up to this number have been applied to every cold partition.
    pub erased: u64,
    /// Job counter. Objects carry the generation of the job that wrote them, which identifies the objects of dead jobs.
    pub generation: u64,
    /// Token of the last job. A clone of this store that starts a job of the same generation has a different token.
    pub token: u64,
    pub job: Option<TieringJob>,
    /// Number of consecutive failed uploads, and the reason for the last failure.
    pub failures: Option<(u32, String)>,
    /// Slots of the next partition whose replicas were found to differ. Each replica fetches its missing spans before
    /// the next attempt.
    pub differing: SlotSet,
    /// Days for which an operator has allowed the lost objects to be discarded.
    pub to_repair: BTreeSet<Date>,
    /// Folders of other stores that this store reads, by name.
    #[serde(default)]
    pub predecessors: BTreeMap<String, PredecessorFolder>,
    /// True in a restored or cloned store until its takeover. It writes nothing to object storage, and `folder` is only
    /// a placeholder. Instead of uploading a partition, its nodes verify that a predecessor's version has their spans.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_takeover: bool,
    /// Members that a forced recovery excluded and that have neither returned nor been removed. They may only be
    /// partitioned off and still use the same folder, so this side must not modify object storage.
    #[serde(default, rename = "left_behind")]
    pub excluded_members: BTreeSet<NodeId>,
}

/// The folder in object storage that a store writes to. The store only deletes objects there and in folders that it has
/// taken over.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TieringFolder {
    pub url: String,
    #[serde(rename = "folder")]
    pub name: String,
    /// Identifies the cluster, or the data directory of a standalone store. A store restored from its backup counts as
    /// a different store.
    pub store: String,
}

/// A partition that is stored in object storage.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ColdPartition {
    /// No two runs share a span, nor a slot unless the partition was reopened or merged with a predecessor's. If
    /// there are two variants, these runs are the full one.
    pub runs: Vec<ColdRun>,
    /// The downsampled variant, for as long as the full one also exists.
    #[serde(rename = "thinned")]
    pub downsampled: Option<Vec<ColdRun>>,
    /// Runs that were uploaded after the partition was reopened. They may repeat spans of `runs`, so queries do not
    /// read them until a rewrite job has merged them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmerged: Vec<ColdRun>,
    pub origin: PartitionOrigin,
}

/// Identifies the store whose folder a partition's objects were written to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionOrigin {
    Own,
    /// Written by the store that this one is a copy of.
    Inherited(String),
    /// Merged from a predecessor's folder. The local disks do not have all of its spans.
    Adopted(String),
}

/// A run: a subset of the slots of a cold partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ColdRun {
    pub slots: SlotSet,
    /// Name of the manifest that lists the run's objects. `checksum` is the checksum of that manifest.
    pub manifest: String,
    pub checksum: u64,
    pub spans: u64,
    pub bytes: u64,
}

/// A job that writes to object storage. Only one job runs at a time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TieringJob {
    /// Number of the latest erasure when the job started.
    pub erasure: u64,
    pub task: TieringTask,
}

/// The work that a tiering job performs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TieringTask {
    #[serde(rename = "Move")]
    Upload(UploadAttempt),
    /// The leader rewrites cold partitions.
    Rewrite,
    /// The leader builds the downsampled variant of a cold partition.
    #[serde(rename = "Thin")]
    Downsample { day: Date },
}

/// One attempt by all nodes to upload a partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UploadAttempt {
    pub day: Date,
    /// The nodes that have not reported yet, each with the slots that it must upload.
    pub awaited: BTreeMap<NodeId, SlotSet>,
    pub runs: Vec<ColdRun>,
    /// For each slot, the digest from the first replica that reported.
    pub digests: BTreeMap<u16, SlotDigest>,
    /// Slots for which another replica reported a different digest.
    pub differing: SlotSet,
    /// According to the reports so far, no day between `day` and this one has spans.
    pub next_day: Date,
}

/// Reports that a node has uploaded its share of a partition, read it back, and verified it against its local data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UploadReport {
    pub node: NodeId,
    pub generation: u64,
    pub runs: Vec<ColdRun>,
    /// Digests of all slots that the node holds, including empty slots and those that other nodes upload.
    pub digests: BTreeMap<u16, SlotDigest>,
    /// The next day for which the node has spans.
    pub next_day: Date,
}

/// Reports that the leader has written the downsampled variant of a cold partition and read it back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DownsampledRuns {
    pub generation: u64,
    pub day: Date,
    pub runs: Vec<ColdRun>,
    /// The rules that were applied.
    pub rules: RetentionRules,
    /// Its `period` is the length of the undo period.
    pub time: CountdownTick,
}

/// A change to [`TieringState`]. Changes that refer to any generation but the current one are rejected; a new job
/// starts with the next generation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TieringChange {
    /// Sets the folder and ends the current job. If the folder changes, the partitions in the previous one no longer
    /// belong to this store.
    #[serde(rename = "Home")]
    SetFolder(TieringFolder),
    #[serde(rename = "BeginMove")]
    BeginUpload {
        generation: u64,
        token: u64,
        day: Date,
        /// This day and later ones are too recent to be uploaded.
        due_before: Date,
        /// The slots that each node uploads.
        parts: BTreeMap<NodeId, SlotSet>,
    },
    /// A node's upload report. With the last report, the partition becomes cold.
    #[serde(rename = "Copied")]
    Uploaded(Box<UploadReport>),
    /// Ends the job. If a reason is given, it is recorded as a failed upload.
    #[serde(rename = "GiveUp")]
    Abort {
        generation: u64,
        #[serde(rename = "why")]
        reason: Option<String>,
    },
    /// Starts a rewrite job, even while another job is running: erasure has priority.
    BeginRewrite { generation: u64, token: u64 },
    /// Replaces a partition that was rewritten. In stored logs, it also adopts partitions.
    Put {
        generation: u64,
        day: Date,
        moved: ColdPartition,
    },
    /// Ends the rewrite job. All erasures that existed when it started have been applied to every partition.
    EndRewrite { generation: u64 },
    /// Starts downsampling a partition that is due.
    #[serde(rename = "BeginThinning")]
    BeginDownsampling { generation: u64, token: u64, day: Date },
    /// Ends the job and makes the downsampled variant visible. Rejected if the rules have changed or the partition was
    /// exempted in the meantime.
    #[serde(rename = "Thinned")]
    Downsampled(Box<DownsampledRuns>),
    /// During a rewrite job: part of the downsampled variant is lost, so the full variant is visible until the
    /// partition is downsampled again.
    #[serde(rename = "ThinAgain")]
    DownsampleAgain { generation: u64, day: Date },
    /// Objects of a partition are lost, but the local disks still have it. It is read from the disks and uploaded
    /// again, along with all later partitions.
    #[serde(rename = "MoveAgain")]
    UploadAgain {
        day: Date,
        #[serde(rename = "why")]
        reason: String,
    },
    /// An operator discards the lost objects of a partition.
    Repair { day: Date },
    /// The cluster's current day was moved back, so days that were skipped as empty may still receive spans.
    Rewind,
    /// Evicts the days before `before` from the local disks.
    Release { before: Date },
    /// Removes the days that have left every trash from object storage.
    #[serde(rename = "Forget")]
    DropExpired,
    /// Imports the tiering state of a standalone store that has become the first node of the cluster.
    Inherit { days: Box<TieringState>, store: String },
    /// A recovery step after a restore, or after objects were lost.
    Recover(RecoveryChange),
}

/// A node's report on tiered storage. All fields except `last_error` and `warnings` are the same on all nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TieringReport {
    pub url: String,
    /// The folder under `url` that this store writes to.
    pub folder: Option<String>,
    /// Number of days after its end at which a partition is uploaded.
    pub after_days: u32,
    /// The cold partitions, including those in the trash, keyed by day.
    pub days: BTreeMap<Date, ColdPartitionSize>,
    /// Earlier days are no longer stored on local disks.
    #[serde(rename = "on_disks_from")]
    pub first_day_on_disk: Date,
    /// The day that is being uploaded.
    pub moving: Option<Date>,
    /// The day that is being downsampled in object storage.
    #[serde(rename = "thinning")]
    pub downsampling: Option<Date>,
    /// Number of non-empty partitions on this node that are old enough but not uploaded yet.
    pub waiting: u32,
    /// The current failure, or the reason why a partition that is old enough is still waiting.
    #[serde(rename = "trouble")]
    pub last_error: Option<String>,
    /// Conditions that are not failures but need an operator's attention.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The size of a cold partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ColdPartitionSize {
    /// Number of spans in the visible variant.
    pub spans: u64,
    pub bytes: u64,
    /// Size of the hidden variant, if there are two.
    pub hidden_bytes: u64,
    /// True if the partition is in another store's folder, where it is neither downsampled nor deleted.
    pub is_foreign: bool,
}

impl ColdPartition {
    /// Creates a partition with a single variant.
    pub fn new(runs: Vec<ColdRun>, origin: PartitionOrigin) -> Self {
        let downsampled = None;
        Self {
            runs,
            downsampled,
            unmerged: Vec::new(),
            origin,
        }
    }

    /// Returns the number of spans in the full variant, for as long as that exists.
    pub fn spans(&self) -> u64 {
        self.runs.iter().map(|run| run.spans).sum()
    }

    /// Returns the runs of all variants, and the unmerged ones.
    pub fn all_runs(&self) -> impl Iterator<Item = &ColdRun> {
        self.runs
            .iter()
            .chain(self.downsampled.iter().flatten())
            .chain(&self.unmerged)
    }

    /// Returns the runs that queries read, according to the partition's record in [`DownsamplingState`]. The result is
    /// always a single variant, even if the record is older or newer than `self`.
    pub fn visible_runs(&self, record: Option<&DownsamplingRecord>) -> &[ColdRun] {
        let is_downsampled = record.is_some_and(DownsamplingRecord::is_downsampled);
        self.downsampled
            .as_ref()
            .filter(|_| is_downsampled)
            .unwrap_or(&self.runs)
    }

    pub fn size(&self, record: Option<&DownsamplingRecord>, is_foreign: bool) -> ColdPartitionSize {
        let visible_runs = self.visible_runs(record);
        let bytes = visible_runs.iter().map(|run| run.bytes).sum();
        ColdPartitionSize {
            spans: visible_runs.iter().map(|run| run.spans).sum(),
            bytes,
            hidden_bytes: self.all_runs().map(|run| run.bytes).sum::<u64>() - bytes,
            is_foreign,
        }
    }

    /// True if there are two variants and one of them will never be visible again.
    pub fn has_obsolete_variant(&self, record: Option<&DownsamplingRecord>) -> bool {
        self.downsampled.is_some()
            && !record.is_some_and(|record| matches!(record.stage, DownsamplingStage::Undoable { .. }))
    }
}

impl TieringState {
    /// Returns the next day to upload, given that days before `first_day` have expired.
    pub fn next_day(&self, first_day: Date) -> Date {
        self.moved_before.max(first_day)
    }

    /// Returns the day before which all partitions are in object storage, including those that are reopened.
    pub fn cold_before(&self) -> Date {
        self.moved_before.max(self.reopened_before.unwrap_or(Date::MIN))
    }

    pub fn has_unmerged_runs(&self) -> bool {
        self.days.values().any(|partition| !partition.unmerged.is_empty())
    }

    pub fn current_upload(&self) -> Option<&UploadAttempt> {
        match &self.job.as_ref()?.task {
            TieringTask::Upload(upload) => Some(upload),
            TieringTask::Rewrite | TieringTask::Downsample { .. } => None,
        }
    }

    pub fn downsampling_day(&self) -> Option<Date> {
        match self.job.as_ref()?.task {
            TieringTask::Downsample { day } => Some(day),
            TieringTask::Rewrite | TieringTask::Upload(_) => None,
        }
    }

    /// Returns the cold partitions that are due for downsampling, oldest first. They are no longer on any local disk,
    /// and the day after each is also cold, because traces can cross midnight.
    pub fn days_to_downsample<'a>(
        &'a self,
        downsampling: &'a DownsamplingState,
        today: Date,
    ) -> impl Iterator<Item = Date> + 'a {
        let before = self.first_day_on_disk.min(self.moved_before.saturating_sub(1));
        let is_full_variant = |day: &Date| {
            downsampling
                .days
                .get(day)
                .is_none_or(|record| record.stage == DownsamplingStage::Again)
        };
        let old = self.days.range(..before.min(downsampling.due_before(today)));
        let owned = old.filter(|(_, partition)| !self.is_foreign(partition) && !partition.runs.is_empty());
        let merged = owned.filter(|(_, partition)| partition.unmerged.is_empty());
        merged.map(|(day, _)| *day).filter(is_full_variant)
    }

    /// True if the local disks have a complete copy of this cold partition.
    pub fn is_on_disks(&self, day: Date) -> bool {
        let was_uploaded = |partition: &ColdPartition| !matches!(partition.origin, PartitionOrigin::Adopted(_));
        day >= self.first_day_on_disk.max(self.bucket_only_before) && self.days.get(&day).is_some_and(was_uploaded)
    }

    /// Returns the day from which uploads resume after a [`TieringChange::Rewind`], or `None` if a rewind would have no
    /// effect. The day after the newest cold partition is skipped too, because that partition is not on the local disks
    /// when the day after it is downsampled.
    pub fn rewind_target(&self, today: Date) -> Option<Date> {
        let after_last = self
            .days
            .last_key_value()
            .map_or(Date::MIN, |(day, _)| day.saturating_add(2));
        let from = after_last.max(today.saturating_sub(1));
        (self.moved_before > from.max(today)).then_some(from)
    }

    /// Returns [`Self::read_before`] as of an earlier state version; `None` if a partition has been evicted from the
    /// local disks since then.
    pub fn read_before_at(&self, version: u64) -> Option<Date> {
        let next_change = self.read_before_history.range(version.saturating_add(1)..).next();
        (version >= self.history_pruned_at).then(|| next_change.map_or(self.read_before, |(_, before)| *before))
    }

    /// True if no cold partition contains spans of this erasure and no running job can upload any.
    pub fn has_applied_erasure(&self, erasure: u64) -> bool {
        (self.days.is_empty() || self.erased >= erasure) && self.job.as_ref().is_none_or(|job| job.erasure >= erasure)
    }

    /// True if [`TieringChange::Put`] may adopt a day: this store has no data for it except from that folder.
    pub(crate) fn may_adopt(&self, day: Date, folder: &str) -> bool {
        let is_from_folder =
            |partition: &ColdPartition| matches!(&partition.origin, PartitionOrigin::Inherited(from) if from == folder);
        day < self.moved_before && self.days.get(&day).is_none_or(is_from_folder)
    }
}
