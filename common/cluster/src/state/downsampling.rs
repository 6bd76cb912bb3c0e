//! Replicated state of read-only and downsampled partitions.
//!
//! A partition is first *closed*: it becomes read-only. Each replica then builds a downsampled variant next to the full
//! one. Once all replicas have built the same variant, queries switch to it. This can be undone for a few hours; after
//! that the partition is *final* and the full variant is deleted.

use crate::{ClusterState, CountdownTick, NodeId, RetentionRules, SlotSet};
use common_model::date::Date;
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The state of read-only partitions and downsampling.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DownsamplingState {
    pub rules: Option<RetentionRules>,
    /// Oldest first.
    #[serde(rename = "closings")]
    pub read_only_boundaries: Vec<ReadOnlyBoundary>,
    /// Earlier days have been processed and are not downsampled again, unless their stage is
    /// [`DownsamplingStage::Again`].
    #[serde(rename = "judged_before")]
    pub processed_before: Date,
    /// Earlier days are in object storage or being uploaded, and are only downsampled there.
    #[serde(rename = "left_before")]
    pub tiered_before: Date,
    /// The partitions that are or were downsampled.
    pub days: BTreeMap<Date, DownsamplingRecord>,
    #[serde(rename = "making")]
    pub current_attempt: Option<DownsamplingAttempt>,
    /// Number of the last [`DownsamplingAttempt`].
    pub attempts: u64,
    /// Slots whose replicas produced different results for the next partition. The replicas sync with each other before
    /// the next attempt.
    #[serde(rename = "uneven")]
    pub differing_slots: SlotSet,
    /// No partition is made read-only before this day starts; see [`PartitionReopening`].
    #[serde(default)]
    pub closing_paused_until: Option<Date>,
    /// The downsampled or cold partitions that were ever reopened, each with the epoch of its first reopening. Local
    /// rows from that epoch on belong to the partition, whichever variant is visible.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reopened: BTreeMap<Date, Epoch>,
    /// The first writable day of the standalone store that has created the cluster, until its state is imported. No
    /// command depends on this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standalone_closed_before: Option<Date>,
}

/// An administrator's request to accept spans for old days again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionReopening {
    /// The first partition to make writable.
    pub from: Date,
    /// Closing resumes on this day. Without the pause, partitions that are due would be closed again at once
    pub pause_until: Date,
}

/// Writes under epoch `from` and later epochs contain no spans of days before `before`. The epoch of a write decides
/// this, not a clock, so all replicas accept the same spans, including those delivered as hints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReadOnlyBoundary {
    pub from: Epoch,
    pub before: Date,
}

/// Records the downsampling of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DownsamplingRecord {
    pub stage: DownsamplingStage,
    pub one_in: u32,
    /// Span counts are per replica.
    pub spans_before: u64,
    pub spans_after: u64,
    /// The last epoch that downsampling covered. Spans of this day under later epochs come from a split-brain branch
    /// and are kept.
    pub epoch: Epoch,
}

/// The stage of a partition that is or was downsampled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DownsamplingStage {
    /// Queries see the downsampled variant, and the full variant is still on disk.
    Undoable {
        /// Remaining undo period. Measured in uptime, as for the trash.
        left_seconds: u64,
        /// Expected end of the undo period if there is no downtime, in seconds since 1970. For display only.
        until: u64,
    },
    /// Only the downsampled variant exists.
    Final,
    /// Only the full variant exists, and the partition will not be downsampled.
    Undone,
    /// Downsampling was undone and will be repeated with the rules in effect at that time.
    Again,
}

/// One attempt by all replicas to build the downsampled variant of a partition. Any event that could make their results
/// differ aborts it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DownsamplingAttempt {
    pub day: Date,
    pub attempt: u64,
    /// The nodes that have not reported yet.
    pub awaited: BTreeSet<NodeId>,
    /// For each slot, the tally from the first replica that reported.
    pub tallies: BTreeMap<u16, SlotTally>,
    /// According to the reports so far, no day between `day` and this one has spans.
    pub next_day: Date,
    /// Describes a mismatch between two replicas. If set, the variant is not made visible.
    pub differs: Option<String>,
}

/// A summary of the result of downsampling one slot on one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SlotTally {
    /// Number of rows in the full variant.
    pub before: u64,
    /// Number of spans in the downsampled variant.
    pub after: u64,
    /// Sum of the hashes of the kept spans' identities and weights, modulo 2⁶⁴.
    pub sum: u64,
}

/// Reports that a node has written the downsampled variant of all its slots to disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AttemptReport {
    pub node: NodeId,
    pub attempt: u64,
    /// Tallies by slot. Slots without spans are included if the node holds all their epochs.
    pub tallies: BTreeMap<u16, SlotTally>,
    /// The next day for which the node has spans or may still receive some.
    pub next_day: Date,
    /// Its `period` is the length of the undo period.
    pub time: CountdownTick,
}

/// An operator's request concerning downsampling.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DownsamplingRequest {
    /// Sets the rules, starting with the next partition to be downsampled. `None` disables downsampling.
    SetRules(Option<RetentionRules>),
    /// Makes the full variant visible again. A partition that is currently being downsampled is left unchanged.
    Undo { day: Date },
    /// Downsamples a partition again after an undo.
    Redo { day: Date },
    /// Ends the undo period early.
    Confirm { day: Date },
}

/// A change to [`DownsamplingState`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DownsamplingChange {
    #[serde(rename = "Order")]
    Request(DownsamplingRequest),
    /// Makes the days before `before` read-only.
    Close { before: Date },
    /// Reopens partitions after a wrong clock was corrected; see [`DownsamplingState::to_reopen`].
    Reopen,
    /// Starts a [`DownsamplingAttempt`] for a partition that is due.
    Begin { day: Date },
    /// A node's report. With the last report, all nodes switch to the downsampled variant.
    #[serde(rename = "Made")]
    Report(AttemptReport),
    #[serde(rename = "GiveUp")]
    Abort { attempt: u64 },
    /// Advances the undo periods.
    Age {
        #[serde(rename = "passed")]
        elapsed: u64,
        clock: u64,
    },
    /// Makes a partition final. Its undo period has ended and no replica is missing.
    Finish { day: Date },
    /// Freezes the days before `before`, which are final and about to be tiered. No request changes them on the local
    /// disks any more.
    #[serde(rename = "Leave")]
    HandOverToTiering { before: Date },
    /// Imports the state of a standalone store that has become the first node of the cluster.
    Adopt(Box<DownsamplingState>),
}

impl DownsamplingState {
    /// Creates the reduced state that insert and select nodes see.
    pub fn with_closed_before(before: Date) -> Self {
        let boundary = (before > Date::MIN).then_some(ReadOnlyBoundary { from: Epoch(0), before });
        Self {
            read_only_boundaries: boundary.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Returns the first writable day. Earlier partitions are read-only.
    pub fn closed_before(&self) -> Date {
        self.read_only_boundaries
            .last()
            .map_or(Date::MIN, |boundary| boundary.before)
    }

    /// Returns the first day that insert nodes accept. Spans of a standalone store's cold partitions would be dropped
    /// when those are imported.
    pub fn first_accepted_day(&self) -> Date {
        let pending = self.standalone_closed_before.filter(|_| self.attempts == 0);
        self.closed_before().max(pending.unwrap_or(Date::MIN))
    }

    /// Returns the day on which closing resumes, if an administrator has paused it.
    pub fn closing_pause(&self, today: Date) -> Option<Date> {
        self.closing_paused_until.filter(|until| today < *until)
    }

    /// Like [`Self::closed_before`], for writes under `epoch`.
    pub fn closed_at(&self, epoch: Epoch) -> Date {
        let mut newest_first = self.read_only_boundaries.iter().rev();
        newest_first
            .find(|boundary| boundary.from <= epoch)
            .map_or(Date::MIN, |boundary| boundary.before)
    }

    /// If today is read-only because a clock was ahead, returns the first day to make writable again. Partitions that
    /// are final or tiered are not reopened.
    pub fn to_reopen(&self, today: Date) -> Option<Date> {
        let last_final = self
            .days
            .iter()
            .rfind(|(_, record)| record.stage == DownsamplingStage::Final);
        let fixed_before = last_final
            .map_or(Date::MIN, |(day, _)| *day + 1)
            .max(self.tiered_before);
        let from = today.saturating_sub(1).max(fixed_before);
        (today.max(from) < self.closed_before()).then_some(from)
    }

    /// Returns the first day that is too recent to be downsampled.
    pub fn due_before(&self, today: Date) -> Date {
        (self.rules.as_ref()).map_or(Date::MIN, |rules| today.saturating_sub(rules.full_days))
    }

    /// Returns the next day to downsample, once it is old enough. The disks store `first_day` and later days.
    pub fn next_day(&self, first_day: Date) -> Date {
        let first_day = first_day.max(self.tiered_before);
        let again = (self.days.range(first_day..)).find(|(_, record)| record.stage == DownsamplingStage::Again);
        again.map_or(self.processed_before.max(first_day), |(day, _)| *day)
    }

    /// See [`ClusterState::final_before`]. The disks store `first_day` and later days.
    pub fn final_before(&self, first_day: Date, complete_before: Date, today: Option<Date>) -> Date {
        let mut days = self.days.range(first_day.max(self.tiered_before)..);
        let undoable = days.find(|(_, record)| matches!(record.stage, DownsamplingStage::Undoable { .. }));
        // A partition that is not due yet is downsampled in object storage, if it has been uploaded by then.
        let due = Some(self.next_day(first_day)).filter(|day| *day < self.due_before(today.unwrap_or(Date::MIN)));
        let next = self.current_attempt.as_ref().map(|attempt| attempt.day).or(due);
        let unfinished = undoable.map(|(day, _)| *day).into_iter().chain(next);
        unfinished.fold(complete_before, Date::min)
    }

    /// Ensures that no day before `day` is downsampled on the local disks any more, even if the rules change.
    pub fn mark_tiered_before(&mut self, day: Date) {
        self.tiered_before = self.tiered_before.max(day);
    }
}

impl DownsamplingRecord {
    /// True if queries see the downsampled variant.
    pub fn is_downsampled(&self) -> bool {
        matches!(
            self.stage,
            DownsamplingStage::Undoable { .. } | DownsamplingStage::Final
        )
    }
}

impl ClusterState {
    /// Returns the first incomplete day. Earlier days are read-only and all epochs that contain their spans are sealed,
    /// so every replica that is not stale has all of those spans.
    pub fn complete_before(&self) -> Date {
        let first_unsealed = Epoch(self.sealed.0.saturating_add(1));
        // A later boundary may have reopened partitions.
        let later = self
            .downsampling
            .read_only_boundaries
            .iter()
            .filter(|boundary| boundary.from > first_unsealed);
        later.fold(self.downsampling.closed_at(first_unsealed), |day, boundary| {
            day.min(boundary.before)
        })
    }

    /// Returns the first day that is not final. Earlier days are complete, and on the local disks none of them is due
    /// for downsampling or within its undo period.
    pub fn final_before(&self) -> Date {
        (self.downsampling).final_before(self.first_stored_day(), self.complete_before(), self.today)
    }
}
