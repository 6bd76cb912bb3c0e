//! Days that are thinned in the bucket, and what else the bucket means for [`Keeping`].
//!
//! Only a job adds a thinned edition, and only by that is one shown. So an edition that is not shown can be dropped by any later job, and
//! so can the whole one of a day that is final.

use super::{BucketFacts, given_up, not_there};
use crate::cluster::{
    BucketChange, BucketDays, BucketTask, Keeping, RecoveryChange, ThinStage, ThinnedDay, ThinnedRuns,
};
use crate::date::Date;
use crate::ids::Epoch;

impl BucketDays {
    pub(super) fn ensure_due(&self, day: u32, is_its_turn: bool, facts: &BucketFacts) -> Result<(), String> {
        let mut due = self.days_to_thin(&facts.keeping, facts.today);
        match is_its_turn && day >= facts.first_day && due.any(|due| due == day) {
            true => Ok(()),
            false => Err(format!("partition {} is not due for downsampling", Date(day))),
        }
    }

    pub(super) fn add_thinned(&mut self, thinned: &ThinnedRuns, facts: &BucketFacts) -> Result<(), String> {
        let day = thinned.day;
        let is_its_turn = self.job_of(thinned.generation)?.task == BucketTask::Thin { day };
        self.ensure_due(day, is_its_turn, facts)?;
        if facts.keeping.rules.as_ref() != Some(&thinned.rules) {
            return Err(given_up());
        }
        self.days.get_mut(&day).ok_or_else(|| not_there(day))?.thinned = Some(thinned.runs.clone());
        self.job = None;
        Ok(())
    }

    pub(super) fn drop_thinned(&mut self, generation: u64, day: u32) -> Result<(), String> {
        self.rewrite_of(generation)?;
        self.days.get_mut(&day).ok_or_else(|| not_there(day))?.thinned = None;
        Ok(())
    }
}

impl Keeping {
    /// After a change that has made `days` what they are. A store that is alone may stop in between: a thinned edition is then dropped
    /// as one that was never shown.
    pub fn follow_bucket(&mut self, change: &BucketChange, days: &BucketDays) {
        self.leave_before(days.begun_before());
        match change {
            BucketChange::Thinned(thinned) => self.show_moved(thinned, days),
            BucketChange::ThinAgain { day, .. } => {
                if let Some(record) = self.days.get_mut(day).filter(|of| of.is_shown()) {
                    record.stage = ThinStage::Again;
                }
            }
            BucketChange::Rewind => self.left_before = days.moved_before,
            BucketChange::Recover(RecoveryChange::Adopt(adoption)) => self.follow_adoption(adoption),
            _ => {}
        }
    }

    fn show_moved(&mut self, thinned: &ThinnedRuns, days: &BucketDays) {
        // In a store that is alone, an order may have come in between.
        let is_spared = (self.days.get(&thinned.day)).is_some_and(|of| of.stage != ThinStage::Again);
        if is_spared || self.rules.as_ref() != Some(&thinned.rules) {
            return;
        }
        let record = ThinnedDay {
            stage: ThinStage::Undoable {
                left_seconds: thinned.time.period,
                until: thinned.time.clock.saturating_add(thinned.time.period),
            },
            one_in: thinned.rules.one_in,
            spans_before: days.days.get(&thinned.day).map_or(0, |moved| moved.spans()),
            spans_after: thinned.runs.iter().map(|run| run.spans).sum(),
            // No disk has rows of it.
            epoch: Epoch(0),
        };
        self.days.insert(thinned.day, record);
        // Stores look at records only once there has been an attempt.
        self.attempts = self.attempts.max(1);
    }
}
