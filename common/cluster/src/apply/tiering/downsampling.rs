//! Downsampling of cold partitions, and the other effects of tiering on [`DownsamplingState`].
//!
//! Only a job adds a downsampled variant, and only that step makes one visible. Any later job can therefore drop a
//! downsampled variant that is not visible, and the full variant of a final partition.

use super::{TieringContext, TieringRejection};
use crate::{
    DownsampledRuns, DownsamplingRecord, DownsamplingStage, DownsamplingState, RecoveryChange, TieringChange,
    TieringState, TieringTask,
};
use common_model::date::Date;
use common_model::ids::Epoch;

impl TieringState {
    pub(super) fn ensure_due(
        &self,
        day: Date,
        job_may_run: bool,
        context: &TieringContext,
    ) -> Result<(), TieringRejection> {
        let mut due = self.days_to_downsample(&context.downsampling, context.today);
        if job_may_run && day >= context.first_day && due.any(|due| due == day) {
            Ok(())
        } else {
            Err(TieringRejection::NotDueForDownsampling(day))
        }
    }

    pub(super) fn add_downsampled(
        &mut self,
        downsampled: &DownsampledRuns,
        context: &TieringContext,
    ) -> Result<(), TieringRejection> {
        let day = downsampled.day;
        let job_may_run = self.current_job(downsampled.generation)?.task == TieringTask::Downsample { day };
        self.ensure_due(day, job_may_run, context)?;
        if context.downsampling.rules.as_ref() != Some(&downsampled.rules) {
            return Err(TieringRejection::Aborted);
        }
        self.days
            .get_mut(&day)
            .ok_or(TieringRejection::NotInBucket(day))?
            .downsampled = Some(downsampled.runs.clone());
        self.job = None;
        Ok(())
    }

    pub(super) fn drop_downsampled(&mut self, generation: u64, day: Date) -> Result<(), TieringRejection> {
        self.current_rewrite_job(generation)?;
        self.days
            .get_mut(&day)
            .ok_or(TieringRejection::NotInBucket(day))?
            .downsampled = None;
        Ok(())
    }
}

impl DownsamplingState {
    /// Updates this state after `change` has been applied to `tiering`.
    pub(super) fn apply_tiering_change(&mut self, change: &TieringChange, tiering: &TieringState) {
        self.mark_tiered_before(tiering.upload_started_before());
        match change {
            TieringChange::Downsampled(downsampled) => self.record_cold_downsampling(downsampled, tiering),
            TieringChange::DownsampleAgain { day, .. } => {
                if let Some(record) = self.days.get_mut(day).filter(|record| record.is_downsampled()) {
                    record.stage = DownsamplingStage::Again;
                }
            }
            TieringChange::Rewind => self.tiered_before = tiering.moved_before,
            TieringChange::Recover(RecoveryChange::Adopt(adoption)) => self.record_adoption(adoption),
            _ => {}
        }
    }

    fn record_cold_downsampling(&mut self, downsampled: &DownsampledRuns, tiering: &TieringState) {
        let record = DownsamplingRecord {
            stage: DownsamplingStage::Undoable {
                left_seconds: downsampled.time.period,
                until: downsampled.time.clock.saturating_add(downsampled.time.period),
            },
            one_in: downsampled.rules.one_in,
            spans_before: tiering
                .days
                .get(&downsampled.day)
                .map_or(0, |partition| partition.spans()),
            spans_after: downsampled.runs.iter().map(|run| run.spans).sum(),
            // No local disk has rows of this partition.
            epoch: Epoch(0),
        };
        self.days.insert(downsampled.day, record);
        // Stores only consult the records once there has been an attempt.
        self.attempts = self.attempts.max(1);
    }
}
