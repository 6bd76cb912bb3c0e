//! Closed and thinned days, as all nodes agree on them. A store that is alone keeps the same record.
//!
//! A day is first *closed*: it takes no more spans. Then each replica *makes* a thinned edition of it beside the whole one. When all
//! have made the same, queries see that one. For some hours this can be undone; then the day is *final*, and the whole edition goes.

use crate::cluster::{BinTime, ClusterState, KeepRules, NodeId, Slot, SlotSet};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Days count from 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Keeping {
    pub rules: Option<KeepRules>,
    /// Oldest first
    pub closings: Vec<Closing>,
    /// Earlier days are not thinned any more, unless they are to be [`ThinStage::Again`]
    pub judged_before: u32,
    /// Earlier days are in the bucket or on their way there, and are thinned only there
    pub left_before: u32,
    /// Those that are thinned, or were
    pub days: BTreeMap<u32, ThinnedDay>,
    pub making: Option<Making>,
    /// The number of the last [`Making`]
    pub attempts: u64,
    /// Slots whose replicas have made different things of the day that is next. They fetch from each other before they try again
    pub uneven: SlotSet,
    /// No partition is closed before this day begins: see [`Reopening`]
    #[serde(default)]
    pub closing_paused_until: Option<u32>,
}

/// An administrator's request to accept spans of old days again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reopening {
    /// The first partition that is to be writable
    pub from: u32,
    /// Closing resumes on this day. Without the pause, partitions that are due would be closed again at once
    pub pause_until: u32,
}

/// What is written under an epoch, and under later ones, has no spans of some days. Not a clock decides but the epoch of a write, so
/// all replicas take the same, also from hints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Closing {
    pub from: Epoch,
    pub before: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ThinnedDay {
    pub stage: ThinStage,
    pub one_in: u32,
    /// Of one copy
    pub spans_before: u64,
    pub spans_after: u64,
    /// The last one that was judged. Spans of the day under later ones come from a part of the cluster that had gone on alone: they stay
    pub epoch: Epoch,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ThinStage {
    /// Queries see the thinned edition, and the whole one is still on the disks
    Undoable {
        /// Of uptime, as in the bin
        left_seconds: u64,
        /// When that is over if nothing stops, in seconds since 1970. It is shown to people, and nothing goes by it
        until: u64,
    },
    /// There is only the thinned edition
    Final,
    /// There is only the whole edition, and it stays so
    Undone,
    /// It was undone, and is to be thinned by the rules as they are then
    Again,
}

/// One attempt of all replicas at the thinned edition of a day. It is given up with whatever could make them differ.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Making {
    pub day: u32,
    pub attempt: u64,
    /// Those that have yet to make it
    pub awaited: BTreeSet<NodeId>,
    /// By slot, what its first replica has made
    pub tallies: BTreeMap<u16, Tally>,
    /// No day between the two has spans, as far as nodes have told
    pub next_day: u32,
    /// Where two replicas have made different things. The edition is not shown then
    pub differs: Option<String>,
}

/// What a replica has made of a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// Rows of the whole edition
    pub before: u64,
    /// Spans of the thinned one
    pub after: u64,
    /// Of hashes of their identities and weights, modulo 2⁶⁴
    pub sum: u64,
}

/// A node has the thinned edition of all its slots on its disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Made {
    pub node: NodeId,
    pub attempt: u64,
    /// Also of those without spans
    pub tallies: BTreeMap<u16, Tally>,
    /// The first later day that it has spans of, or that may still get some
    pub next_day: u32,
    /// Its `period` is for how long it can be undone
    pub time: BinTime,
}

/// What an operator may ask.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeepOrder {
    /// They hold from the next day to be thinned. `None`: no more days are
    SetRules(Option<KeepRules>),
    /// Shows the whole edition again. A day that is being thinned stays as it is
    Undo { day: u32 },
    /// Has a day thinned once more that was undone
    Redo { day: u32 },
    /// Ends the time in which it can be undone
    Confirm { day: u32 },
}

/// What may be asked of [`Keeping`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeepChange {
    Order(KeepOrder),
    /// Earlier days take no more spans
    Close {
        before: u32,
    },
    /// A wrong clock was set right: see [`Keeping::to_reopen`]
    Reopen,
    /// Begins a [`Making`] of the day, which is due
    Begin {
        day: u32,
    },
    /// With the last one, all nodes show the thinned edition
    Made(Made),
    GiveUp {
        attempt: u64,
    },
    /// Time has passed for days that can be undone
    Age {
        passed: u64,
        clock: u64,
    },
    /// The time to undo it is over, and no copy is missing
    Finish {
        day: u32,
    },
    /// Earlier days, which are final, stay as they are whatever is ordered: they are about to lie elsewhere
    Leave {
        before: u32,
    },
    /// A store that was alone has become the first node of the cluster, with these days
    Adopt(Box<Keeping>),
}

impl Keeping {
    /// What insert and select nodes know of it.
    pub fn closed(before: u32) -> Self {
        let closing = (before > 0).then_some(Closing { from: Epoch(0), before });
        Self {
            closings: closing.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Earlier days take no spans.
    pub fn closed_before(&self) -> u32 {
        self.closings.last().map_or(0, |closing| closing.before)
    }

    /// The day on which closing resumes, if an administrator has paused it.
    pub fn closing_pause(&self, today: u32) -> Option<u32> {
        self.closing_paused_until.filter(|until| today < *until)
    }

    /// As [`Self::closed_before`], for what is written under an epoch.
    pub fn closed_at(&self, epoch: Epoch) -> u32 {
        let mut newest_first = self.closings.iter().rev();
        newest_first.find(|of| of.from <= epoch).map_or(0, |of| of.before)
    }

    /// Where today is closed, as a clock was ahead: the day from which on days take spans again. Not those that are thinned for good or
    /// lie elsewhere.
    pub fn to_reopen(&self, today: u32) -> Option<u32> {
        let last_final = self.days.iter().rfind(|(_, of)| of.stage == ThinStage::Final);
        let fixed_before = last_final.map_or(0, |(day, _)| day + 1).max(self.left_before);
        let from = today.saturating_sub(1).max(fixed_before);
        (today.max(from) < self.closed_before()).then_some(from)
    }

    /// The days before this one are old enough to be thinned.
    pub fn due_before(&self, today: u32) -> u32 {
        (self.rules.as_ref()).map_or(0, |rules| today.saturating_sub(rules.full_days))
    }

    /// The day that is thinned next, once it is old enough. The disks keep `first_day` and later ones.
    pub fn next_day(&self, first_day: u32) -> u32 {
        let first_day = first_day.max(self.left_before);
        let again = (self.days.range(first_day..)).find(|(_, of)| of.stage == ThinStage::Again);
        again.map_or(self.judged_before.max(first_day), |(day, _)| *day)
    }

    /// As [`ClusterState::final_before`]. The disks keep `first_day` and later ones.
    pub fn final_before(&self, first_day: u32, complete_before: u32, today: Option<u32>) -> u32 {
        let mut days = self.days.range(first_day.max(self.left_before)..);
        let undoable = days.find(|(_, of)| matches!(of.stage, ThinStage::Undoable { .. }));
        // One that is not due yet is thinned in the bucket, if it has moved by then.
        let due = Some(self.next_day(first_day)).filter(|day| *day < self.due_before(today.unwrap_or(0)));
        let next = self.making.as_ref().map(|making| making.day).or(due);
        let open = undoable.map(|(day, _)| *day).into_iter().chain(next);
        open.fold(complete_before, u32::min)
    }

    /// No day before this one is thinned on the disks any more, whatever the rules become.
    pub fn leave_before(&mut self, day: u32) {
        self.left_before = self.left_before.max(day);
    }
}

impl ThinnedDay {
    /// Whether queries see the thinned edition.
    pub fn is_shown(&self) -> bool {
        matches!(self.stage, ThinStage::Undoable { .. } | ThinStage::Final)
    }
}

impl ClusterState {
    /// Earlier days are closed, and all epochs that have spans of them are sealed: a replica without a mark has them all.
    pub fn complete_before(&self) -> u32 {
        let first_open = Epoch(self.sealed.0.saturating_add(1));
        // A later one may have reopened days.
        let later = self.keeping.closings.iter().filter(|of| of.from > first_open);
        later.fold(self.keeping.closed_at(first_open), |day, of| day.min(of.before))
    }

    /// Earlier days are complete, and on the disks none is due to be thinned, or can be undone.
    pub fn final_before(&self) -> u32 {
        (self.keeping).final_before(self.gone_before(), self.complete_before(), self.today)
    }

    /// The nodes that hold spans, if each has all of its slots: then a trace is whole on each of its replicas, and stays there.
    ///
    /// # Errors
    /// Says what is waited for.
    pub fn settled_holders(&self) -> Result<BTreeSet<NodeId>, String> {
        let is_misplaced = |slot| {
            let owners = self.placement.owners(slot);
            (self.placement.history(slot).iter()).any(|entry| entry.misplaced(owners) > 0)
        };
        if !self.transfers.running.is_empty() || (0..self.settings.slots).map(Slot).any(is_misplaced) {
            return Err("rebalancing is in progress, or replicas are missing".to_owned());
        }
        let holders: BTreeSet<NodeId> = self.placement.all_owners().into_iter().flatten().collect();
        if let Some(node) = holders.iter().find(|node| !self.in_sync(**node)) {
            return Err(format!("node {node} is a stale replica"));
        }
        match self.erasures.in_force().find(|of| !holders.is_subset(&of.done_by)) {
            Some(erasure) => Err(format!(
                "erasure request {} is not complete on all nodes",
                erasure.number
            )),
            None => Ok(holders),
        }
    }
}
