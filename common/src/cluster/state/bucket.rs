//! The days that lie in a bucket, as all nodes agree on them. A store that is alone keeps the same record.
//!
//! Days move in order, once they are closed and final. Each node writes some of its slots of a day, and tells what it has of all of them.
//! With the last one that agrees, the day is in the bucket. The disks let go of it some time later, and always keep the newest such day:
//! so a query of later days has the traces whole that began on it, without the bucket.
//!
//! A day that has moved whole is thinned in the bucket once it is due. It then has two editions for a while, as one on the disks has, and
//! the same record in [`Keeping`] says which of them is shown.

use crate::cluster::{
    BinTime, KeepRules, Keeping, Level, NodeId, Predecessor, RecoveryChange, SlotDigest, SlotSet, ThinStage, ThinnedDay,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Days count from 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BucketDays {
    pub home: Option<BucketHome>,
    /// Those that have spans
    pub days: BTreeMap<u32, MovedDay>,
    /// Earlier days are in the bucket, or have no spans
    pub moved_before: u32,
    /// Queries read earlier days from the bucket, and no others
    pub read_before: u32,
    /// The disks keep no earlier day
    pub on_disks_from: u32,
    /// Replicas were lost after earlier partitions had moved: only the bucket has all of their spans. Select nodes see this field
    #[serde(default)]
    pub bucket_only_before: u32,
    /// What `read_before` was until each version of the state at which it rose, as far as the disks still have those days
    pub earlier: BTreeMap<u64, u32>,
    /// The last version that was taken out of `earlier`
    pub forgotten: u64,
    /// No day has anything of the erasures up to this number
    pub erased: u64,
    /// Counts the jobs. What a job writes bears its number, so that the objects of dead ones are known as such
    pub generation: u64,
    /// Of the last job: a copy of this store that begins one of the same generation has another
    pub token: u64,
    pub job: Option<BucketJob>,
    /// How many moves in a row have failed, and why the last one did
    pub failures: Option<(u32, String)>,
    /// Slots of the next day whose replicas were found to differ: each fetches what it lacks before it tries again
    pub differing: SlotSet,
    /// Days that an operator has allowed to do without the objects that are lost
    pub to_repair: BTreeSet<u32>,
    /// Folders of other stores that this one reads, by name
    #[serde(default)]
    pub predecessors: BTreeMap<String, Predecessor>,
    /// Members that a forced recovery has left behind, and that are neither back nor removed. They may only be cut off, and go on with
    /// the same folder: so this side changes nothing in the bucket
    #[serde(default)]
    pub left_behind: BTreeSet<NodeId>,
}

/// Where a store writes. It deletes there, and in the folders that it has taken over.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketHome {
    pub url: String,
    pub folder: String,
    /// The cluster, or the data directory of a store that is alone. What is restored from its backup is another store
    pub store: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MovedDay {
    /// No two have a span in common, nor a slot unless the day was merged with a predecessor's. Where there are two editions, these
    /// are the whole one
    pub runs: Vec<MovedRun>,
    /// The thinned edition, for as long as the whole one is there, too
    pub thinned: Option<Vec<MovedRun>>,
    pub origin: DayOrigin,
}

/// Whose folder the objects of a day were written to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DayOrigin {
    Own,
    /// Of the store that this one is a copy of
    Inherited(String),
    /// Merged from a predecessor's folder: the disks do not have all of it
    Adopted(String),
}

/// Some slots of a day.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MovedRun {
    pub slots: SlotSet,
    /// The name of what lists its objects, and the checksum of that
    pub manifest: String,
    pub checksum: u64,
    pub spans: u64,
    pub bytes: u64,
}

/// What writes to the bucket. There is one at a time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketJob {
    /// The number of the last erasure when it began
    pub erasure: u64,
    pub task: BucketTask,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BucketTask {
    Move(Moving),
    /// The leader writes days anew
    Rewrite,
    /// The leader makes the thinned edition of a day
    Thin {
        day: u32,
    },
}

/// One attempt of all nodes at a day.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Moving {
    pub day: u32,
    /// Those that have yet to tell, each with the slots that it is to write
    pub awaited: BTreeMap<NodeId, SlotSet>,
    pub runs: Vec<MovedRun>,
    /// By slot, what its first replica has told
    pub digests: BTreeMap<u16, SlotDigest>,
    /// Of which another replica has told something else
    pub differing: SlotSet,
    /// No day between the two has spans, as far as nodes have told
    pub next_day: u32,
}

/// A node has written its part of a day, read it back, and found it equal to what is on its disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Copied {
    pub node: NodeId,
    pub generation: u64,
    pub runs: Vec<MovedRun>,
    /// Of all slots that it holds, also of those without spans and of those that others write
    pub digests: BTreeMap<u16, SlotDigest>,
    /// The first later day that it has spans of
    pub next_day: u32,
}

/// The leader has written the thinned edition of a day, and read it back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ThinnedRuns {
    pub generation: u64,
    pub day: u32,
    pub runs: Vec<MovedRun>,
    /// Those that it went by
    pub rules: KeepRules,
    /// Its `period` is for how long it can be undone
    pub time: BinTime,
}

/// What may be asked of [`BucketDays`]. What names another generation than the present one is refused; a job begins with the next.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BucketChange {
    /// Ends the job. With another folder, the days in the former one are no longer this store's own
    Home(BucketHome),
    BeginMove {
        generation: u64,
        token: u64,
        day: u32,
        /// This day and later ones are too young
        due_before: u32,
        /// Who writes which slots
        parts: BTreeMap<NodeId, SlotSet>,
    },
    /// With the last one the day is in the bucket
    Copied(Box<Copied>),
    /// Ends the job; a move has failed if it says why
    GiveUp { generation: u64, why: Option<String> },
    /// Also while another job runs: erasing goes first
    BeginRewrite { generation: u64, token: u64 },
    /// A day was written anew. Earlier releases also adopt days with it
    Put { generation: u64, day: u32, moved: MovedDay },
    /// No day has anything of the erasures that there were when it began
    EndRewrite { generation: u64 },
    /// Of a day that is due
    BeginThinning { generation: u64, token: u64, day: u32 },
    /// Ends the job, and shows the thinned edition. Refused if the rules have changed meanwhile, or the day was spared
    Thinned(Box<ThinnedRuns>),
    /// While days are written anew: something of a day's thinned edition is lost, so the whole one is shown until there is another
    ThinAgain { generation: u64, day: u32 },
    /// Something of a day is lost that the disks still have: it is read from them, and moved once more with all later ones
    MoveAgain { day: u32, why: String },
    /// An operator gives up the objects of a day that are lost
    Repair { day: u32 },
    /// The day that age is counted from was set back: days that were passed over as they had no spans may get some
    Rewind,
    /// The disks let go of earlier days
    Release { before: u32 },
    /// Days that have left all bins leave the bucket
    Forget,
    /// A store that was alone has become the first node of the cluster, with these days
    Inherit { days: Box<BucketDays>, store: String },
    /// After a restore, or after objects were lost
    Recover(RecoveryChange),
}

impl BucketChange {
    /// As [`crate::cluster::Command::level`].
    pub fn level(&self) -> Level {
        match self {
            Self::Recover(_) => Level::RECOVERY,
            Self::Inherit { days, .. } if !days.predecessors.is_empty() => Level::RECOVERY,
            _ => Level::BUCKET,
        }
    }
}

/// What a node says of the bucket. All but `trouble` and `warnings` is the same on all nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BucketReport {
    pub url: String,
    /// Where in it this store writes
    pub folder: Option<String>,
    /// So many days after its end a day is moved
    pub after_days: u32,
    /// Also those in the bin, by days since 1970-01-01, UTC
    pub days: BTreeMap<u32, MovedSize>,
    /// The disks keep no earlier day
    pub on_disks_from: u32,
    pub moving: Option<u32>,
    /// The day that is being thinned in the bucket
    pub thinning: Option<u32>,
    /// Days with spans on this node that are old enough and not moved
    pub waiting: u32,
    /// What fails, or what a day that is old enough waits for
    pub trouble: Option<String>,
    /// Conditions that are no failure, and that an operator should know of
    #[serde(default)]
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MovedSize {
    /// Of the edition that is shown
    pub spans: u64,
    pub bytes: u64,
    /// Of the other one, if there are two
    pub hidden_bytes: u64,
    /// It lies in another store's folder, where it is neither thinned nor deleted
    pub is_foreign: bool,
}

impl MovedDay {
    /// With one edition.
    pub fn new(runs: Vec<MovedRun>, origin: DayOrigin) -> Self {
        let thinned = None;
        Self { runs, thinned, origin }
    }

    /// Of the whole edition, for as long as there is one.
    pub fn spans(&self) -> u64 {
        self.runs.iter().map(|run| run.spans).sum()
    }

    /// Of all its editions.
    pub fn all_runs(&self) -> impl Iterator<Item = &MovedRun> {
        self.runs.iter().chain(self.thinned.iter().flatten())
    }

    /// What queries read, by the day's record in [`Keeping`]. It is one edition also where that is older or newer than this.
    pub fn shown(&self, record: Option<&ThinnedDay>) -> &[MovedRun] {
        let is_thinned = record.is_some_and(ThinnedDay::is_shown);
        self.thinned.as_ref().filter(|_| is_thinned).unwrap_or(&self.runs)
    }

    pub fn size(&self, record: Option<&ThinnedDay>, is_foreign: bool) -> MovedSize {
        let shown = self.shown(record);
        let bytes = shown.iter().map(|run| run.bytes).sum();
        MovedSize {
            spans: shown.iter().map(|run| run.spans).sum(),
            bytes,
            hidden_bytes: self.all_runs().map(|run| run.bytes).sum::<u64>() - bytes,
            is_foreign,
        }
    }

    /// Whether one of two editions is never shown again.
    pub fn has_surplus(&self, record: Option<&ThinnedDay>) -> bool {
        self.thinned.is_some() && !record.is_some_and(|of| matches!(of.stage, ThinStage::Undoable { .. }))
    }
}

impl BucketDays {
    /// The day that is moved next, if days before `first_day` are no longer kept.
    pub fn next_day(&self, first_day: u32) -> u32 {
        self.moved_before.max(first_day)
    }

    pub fn moving(&self) -> Option<&Moving> {
        match &self.job.as_ref()?.task {
            BucketTask::Move(moving) => Some(moving),
            BucketTask::Rewrite | BucketTask::Thin { .. } => None,
        }
    }

    pub fn thinning(&self) -> Option<u32> {
        match self.job.as_ref()?.task {
            BucketTask::Thin { day } => Some(day),
            BucketTask::Rewrite | BucketTask::Move(_) => None,
        }
    }

    /// The days that are to be thinned in the bucket now, oldest first. No disk has them any more, and the day after each is in the
    /// bucket, too: traces go on over midnight.
    pub fn days_to_thin<'a>(&'a self, keeping: &'a Keeping, today: u32) -> impl Iterator<Item = u32> + 'a {
        let before = self.on_disks_from.min(self.moved_before.saturating_sub(1));
        let is_whole = |day: &u32| keeping.days.get(day).is_none_or(|of| of.stage == ThinStage::Again);
        let old = self.days.range(..before.min(keeping.due_before(today)));
        let own = old.filter(|(_, moved)| !self.is_foreign(moved) && !moved.runs.is_empty());
        own.map(|(day, _)| *day).filter(is_whole)
    }

    /// Whether the disks have all of a day that is in the bucket.
    pub fn is_on_disks(&self, day: u32) -> bool {
        let is_moved = |of: &MovedDay| !matches!(of.origin, DayOrigin::Adopted(_));
        day >= self.on_disks_from.max(self.bucket_only_before) && self.days.get(&day).is_some_and(is_moved)
    }

    /// Where days are moved from after a [`BucketChange::Rewind`], if that does anything. A day in the bucket is not on the disks when
    /// the one after it is thinned, so that one is left out, too.
    pub fn rewound(&self, today: u32) -> Option<u32> {
        let after_last = self.days.last_key_value().map_or(0, |(day, _)| day.saturating_add(2));
        let from = after_last.max(today.saturating_sub(1));
        (self.moved_before > from.max(today)).then_some(from)
    }

    /// [`Self::read_before`] at an earlier version of the state; `None` where the disks have let go of a day since then.
    pub fn read_before_at(&self, version: u64) -> Option<u32> {
        let earlier = self.earlier.range(version.saturating_add(1)..).next();
        (version >= self.forgotten).then(|| earlier.map_or(self.read_before, |(_, before)| *before))
    }

    /// Whether nothing of an erasure is in any day, nor can come there.
    pub fn is_free_of(&self, erasure: u64) -> bool {
        (self.days.is_empty() || self.erased >= erasure) && self.job.as_ref().is_none_or(|job| job.erasure >= erasure)
    }

    /// Whether [`BucketChange::Put`] may adopt a day: this store has nothing of it but from that folder.
    pub(crate) fn may_adopt(&self, day: u32, folder: &str) -> bool {
        let is_from_there = |known: &MovedDay| matches!(&known.origin, DayOrigin::Inherited(from) if from == folder);
        day < self.moved_before && self.days.get(&day).is_none_or(is_from_there)
    }
}
