//! When partitions are due for the bucket, by the schedule of the whole cluster, and making them read-only before they move.

use super::ledger::Agreed;
use super::{NamedBucket, NodeBucket, Trouble};
use crate::bucket::Bucket;
use crate::node::closing_gate::ClosingGate;
use crate::node::lifecycle::trash_period;
use common::cluster::{EffectiveSetting, TieringSchedule};
use common::date::Date;
use std::time::Duration;

impl NamedBucket {
    /// The flags that this node reports to its cluster; `None` without `--bucket.url`.
    pub fn tiering_schedule(&self) -> Option<TieringSchedule> {
        self.bucket.is_some().then_some(self.policy.own_schedule)
    }
}

impl NodeBucket {
    pub(super) fn schedule(&self) -> EffectiveSetting<TieringSchedule> {
        let own = self.policy.own_schedule;
        match self.ledger.state() {
            // Without a bucket, this node's defaults are not part of the schedule.
            Some(state) if self.bucket.is_none() => state.tiering_schedule(TieringSchedule::default()),
            Some(state) => state.tiering_schedule(own),
            None => EffectiveSetting::standalone(own),
        }
    }

    /// How long downsampling can be undone.
    pub(super) fn trash_period(&self) -> EffectiveSetting<Duration> {
        trash_period(self.ledger.state().as_deref(), &self.engine)
    }

    /// Earlier partitions are to be moved: they are old enough, or a predecessor has moved them, and its version can be adopted only
    /// afterwards. 0 while the cluster has no confirmed schedule.
    pub(super) fn due_before(&self, now: &Agreed) -> u32 {
        let Some(schedule) = self.schedule().confirmed() else {
            return 0;
        };
        let today = now.facts.today;
        let last_to_adopt = now.days.to_adopt(now.facts.first_day).map(|(_, day)| day).max();
        // Yesterday still accepts spans.
        let adopted_before = last_to_adopt.map_or(0, |day| day + 1).min(today.saturating_sub(1));
        today.saturating_sub(schedule.after_days).max(adopted_before)
    }

    /// Every node does this for the spans on its own disk: see [`crate::node::closing_gate`].
    pub(super) async fn close_if_due(&self, bucket: &Bucket, gate: &mut ClosingGate) -> Result<(), Trouble> {
        let now = self.ledger.agreed().await?.filter(|now| self.may_write(now));
        if now.and_then(|now| self.closing_boundary(&now, gate)).is_none() {
            return Ok(());
        }
        // No spans are rejected for the sake of a bucket that cannot be reached.
        self.at_home(bucket).await?;
        // A follower may be behind, and a member may have reported a longer schedule meanwhile.
        if let Some(before) = self.closing_boundary(&self.ledger.newest().await?, gate) {
            self.ledger.close(before).await?;
            tracing::info!(before = %Date(before), "partitions are read-only from now on, to be moved to the bucket");
        }
        Ok(())
    }

    /// The partitions before this day are to be closed now.
    fn closing_boundary(&self, now: &Agreed, gate: &mut ClosingGate) -> Option<u32> {
        let keeping = &now.facts.keeping;
        let due_before = self.due_before(now);
        let is_pending = keeping.closed_before() < due_before && now.days.next_day(now.facts.first_day) < due_before;
        if !is_pending || keeping.closing_pause(now.facts.today).is_some() {
            return None;
        }
        // Partitions in the bucket are adopted, released from the disks and downsampled only after tiering has passed the following
        // ones, even if those are empty.
        let has_partitions_to_adopt = now.days.to_adopt(now.facts.first_day).next().is_some();
        let has_tiered_partitions = !now.days.days.is_empty() || has_partitions_to_adopt;
        let is_due = has_tiered_partitions || gate.may_close(&self.engine, due_before);
        (is_due && now.days.home.is_some() && now.facts.holders.is_ok()).then_some(due_before)
    }
}
