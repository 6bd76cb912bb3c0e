//! Decides when partitions are due for object storage under the cluster-wide schedule, and makes them read-only before
//! they move.

use super::metadata::TieringSnapshot;
use super::{ConfiguredBucket, TieringError, TieringService};
use crate::lifecycle::closing_gate::ClosingGate;
use crate::lifecycle::trash_period;
use common_cluster::{DownsamplingChange, EffectiveSetting, TieringSchedule, UnsettledReplicas};
use common_model::date::Date;
use std::time::Duration;
use vtstorage_object_storage::BucketStore;

impl ConfiguredBucket {
    /// Returns the schedule flags that this node reports to its cluster, or `None` without `--bucket.url`.
    pub fn tiering_schedule(&self) -> Option<TieringSchedule> {
        self.bucket.is_some().then_some(self.policy.local_schedule)
    }
}

impl TieringService {
    pub(super) fn schedule(&self) -> EffectiveSetting<TieringSchedule> {
        let local_schedule = self.policy.local_schedule;
        match self.metadata.store.state() {
            // Without a bucket, this node's defaults are not part of its cluster's schedule.
            Some(state) if self.bucket.is_none() && !state.is_standalone() => {
                state.tiering_schedule(TieringSchedule::default())
            }
            Some(state) => state.tiering_schedule(local_schedule),
            None => EffectiveSetting {
                value: local_schedule,
                blocker: None,
            },
        }
    }

    /// Returns the period during which downsampling can be undone.
    pub(super) fn trash_period(&self) -> EffectiveSetting<Duration> {
        trash_period(self.metadata.store.state().as_deref(), &self.engine)
    }

    /// Returns the day before which partitions are due to move: either they are old enough, or a predecessor has moved
    /// them and its version can be adopted only after this store has moved its own. Returns 0 while the cluster has no
    /// confirmed schedule.
    pub(super) fn due_before(&self, snapshot: &TieringSnapshot) -> Date {
        let Some(schedule) = self.schedule().confirmed() else {
            return Date::MIN;
        };
        let today = snapshot.context.today;
        let last_to_adopt = snapshot
            .tiering
            .to_adopt(snapshot.context.first_day)
            .map(|(_, day)| day)
            .max();
        // Yesterday still accepts spans.
        let adopted_before = last_to_adopt
            .map_or(Date::MIN, |day| day + 1)
            .min(today.saturating_sub(1));
        // New spans of cold partitions must move even if the schedule has become longer.
        let reopened_before = snapshot.tiering.reopened_before.unwrap_or(Date::MIN);
        today
            .saturating_sub(schedule.after_days)
            .max(adopted_before)
            .max(reopened_before)
    }

    /// Makes due partitions read-only. Every node does this for the spans on its own disk: see
    /// [`crate::lifecycle::closing_gate`].
    pub(super) async fn close_if_due(&self, bucket: &BucketStore, gate: &mut ClosingGate) -> Result<(), TieringError> {
        let snapshot = self.metadata.try_snapshot().filter(|snapshot| self.may_write(snapshot));
        if snapshot
            .and_then(|snapshot| self.closing_boundary(&snapshot, gate))
            .is_none()
        {
            return Ok(());
        }
        // Do not start rejecting spans for a move to a bucket that is unreachable.
        self.verify_write_access(bucket).await?;
        // A follower may be behind, and a member may have reported a longer schedule meanwhile.
        if let Some(before) = self.closing_boundary(&self.metadata.latest_snapshot().await?, gate) {
            self.metadata
                .commit_downsampling(DownsamplingChange::Close { before })
                .await?;
            tracing::info!(%before, "partitions are read-only from now on, to be moved to the bucket");
        }
        Ok(())
    }

    /// Returns the day before which partitions should be made read-only now, if any.
    fn closing_boundary(&self, snapshot: &TieringSnapshot, gate: &mut ClosingGate) -> Option<Date> {
        let downsampling = &snapshot.context.downsampling;
        let due_before = self.due_before(snapshot);
        let is_pending = downsampling.closed_before() < due_before
            && snapshot.tiering.next_day(snapshot.context.first_day) < due_before;
        if !is_pending || downsampling.closing_pause(snapshot.context.today).is_some() {
            return None;
        }
        // Cold partitions are adopted, released from local disks and downsampled only after tiering has advanced past
        // the following partitions, even if those are empty.
        let has_partitions_to_adopt = snapshot.tiering.to_adopt(snapshot.context.first_day).next().is_some();
        let has_tiered_partitions = !snapshot.tiering.days.is_empty() || has_partitions_to_adopt;
        let is_due = has_tiered_partitions || gate.may_close(&self.engine, due_before);
        let is_blocked = snapshot
            .context
            .holders
            .as_ref()
            .is_err_and(UnsettledReplicas::blocks_closing);
        (is_due && snapshot.tiering.folder.is_some() && !is_blocked).then_some(due_before)
    }
}
