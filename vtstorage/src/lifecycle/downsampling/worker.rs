//! Creates the downsampled variants that the cluster is waiting for, and deletes variants that can never become visible
//! again. One task does both, each time based on the latest state, so it never deletes a variant that it has reported
//! as created. A failure never stops the node.

use super::metadata::DownsamplingSnapshot;
use super::{DownsamplingService, POLL_INTERVAL};
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{
    AttemptReport, CountdownTick, DownsamplingAttempt, DownsamplingChange, DownsamplingState, RetentionRules, Slot,
};
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use vtstorage_engine::leaf::{DownsampleRequest, Leaf};
use vtstorage_engine::store::Failpoint;

/// Number of spans that are evaluated together. See [`DownsampleRequest::spans_per_pass`].
const SPANS_PER_PASS: u64 = 4 << 20;

/// State that the worker keeps between steps. It guards against one hazard: a node's report of its variant may be
/// committed even though it seemed to fail. The variant then becomes visible, and must not be in the middle of being
/// rebuilt.
#[derive(Default)]
pub(super) struct DownsamplingWorkerState {
    /// The report of the variant that this node has created, while the cluster is still waiting for it.
    report: Option<AttemptReport>,
    /// True once it is certain that no earlier process has reported on a running attempt.
    is_sole_reporter: bool,
}

struct DownsamplingJob<'s> {
    service: &'s DownsamplingService,
    state_before_step: Arc<DownsamplingState>,
}

impl BackgroundJob for DownsamplingJob<'_> {
    const NAME: &'static str = "downsampling";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(600));
    type Error = WriteError;

    async fn step(&mut self) -> Result<(), WriteError> {
        self.state_before_step = self.service.metadata.downsampling_state();
        self.service.run_worker_step().await
    }

    /// New rules are tried immediately, and a request that frees space is applied.
    async fn wait_for_wakeup(&mut self) {
        sleep(POLL_INTERVAL).await;
        while self.service.metadata.downsampling_state() == self.state_before_step {
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl DownsamplingService {
    pub(super) async fn run_worker(&self) {
        let job = DownsamplingJob {
            service: self,
            state_before_step: Arc::default(),
        };
        self.runner.run(job).await;
    }

    pub(super) async fn run_worker_step(&self) -> Result<(), WriteError> {
        // Delete first, because that frees space. Neither operation blocks the other.
        let deleted = self.delete_obsolete_variants().await;
        if self
            .attempt_awaiting_this_node(&self.metadata.downsampling_state())
            .is_some()
        {
            self.build_and_report_variant().await?;
        } else {
            self.worker.lock().report = None;
        }
        deleted
    }

    async fn delete_obsolete_variants(&self) -> Result<(), WriteError> {
        let Some(obsolete) = self.engine.obsolete_blocks() else {
            return Ok(());
        };
        // The blocks must be listed before the latest state is read: see `Engine::delete_obsolete`.
        self.metadata.latest_snapshot().await?;
        Ok(self.engine.delete_obsolete(obsolete).await?)
    }

    fn attempt_awaiting_this_node<'k>(&self, downsampling: &'k DownsamplingState) -> Option<&'k DownsamplingAttempt> {
        (downsampling.current_attempt.as_ref())
            .filter(|current| current.awaited.contains(&self.metadata.store.node_id()))
    }

    /// Creates the awaited variant, unless that is already done, and reports it.
    async fn build_and_report_variant(&self) -> Result<(), WriteError> {
        let snapshot = self.metadata.latest_snapshot().await?;
        let (Some(current), Some(rules)) = (
            self.attempt_awaiting_this_node(&snapshot.downsampling),
            &snapshot.downsampling.rules,
        ) else {
            return Ok(());
        };
        if self.abort_inherited_attempt(current).await? {
            return Ok(());
        }
        let cached = self.worker.lock().report.clone();
        let report = match cached.filter(|report| report.attempt == current.attempt) {
            Some(report) => report,
            None => match self.build_variant(&snapshot, current, rules).await {
                Err(_) if !self.is_running(current) => return Ok(()),
                report => report.map_err(|error| WriteError::Unavailable(format!("{}: {error}", current.day)))?,
            },
        };
        self.worker.lock().report = Some(report.clone());
        // The period in the last report becomes the undo period, so it must be the cluster's. This step is repeated
        // until that period is known.
        if self.metadata.trash_period().blocker.is_some() {
            return Ok(());
        }
        let time = self.undo_countdown();
        match self
            .metadata
            .commit(DownsamplingChange::Report(AttemptReport { time, ..report }))
            .await
        {
            // The attempt was aborted.
            Err(WriteError::Invalid(_)) => Ok(()),
            result => result.and_then(|()| Ok(self.engine.hit_failpoint(Failpoint::VariantReported)?)),
        }
    }

    /// Aborts an attempt that an earlier process may have reported on. Returns true if it did: the variant is then
    /// either visible already or never will be.
    async fn abort_inherited_attempt(&self, current: &DownsamplingAttempt) -> Result<bool, WriteError> {
        if self.worker.lock().is_sole_reporter {
            return Ok(false);
        }
        let stored = self.engine.variant_sizes_by_day().remove(&current.day);
        let is_inherited = stored.is_some_and(|variants| variants.downsampled.spans > 0);
        if is_inherited {
            let attempt = current.attempt;
            self.metadata.commit(DownsamplingChange::Abort { attempt }).await?;
            // This node must not continue with a state that still contains the attempt.
            self.metadata.latest_snapshot().await?;
        }
        self.worker.lock().is_sole_reporter = true;
        Ok(is_inherited)
    }

    fn is_running(&self, current: &DownsamplingAttempt) -> bool {
        (self.metadata.downsampling_state().current_attempt.as_ref())
            .is_some_and(|latest| latest.attempt == current.attempt)
    }

    fn undo_countdown(&self) -> CountdownTick {
        CountdownTick::new(0, self.metadata.trash_period().value, UnixNanos::now())
    }

    async fn build_variant(
        &self,
        snapshot: &DownsamplingSnapshot,
        current: &DownsamplingAttempt,
        rules: &RetentionRules,
    ) -> Result<AttemptReport, WriteError> {
        let day = current.day;
        let started_at = Instant::now();
        let request = DownsampleRequest {
            day,
            rules,
            extent: self.metadata.drained_held_extent(snapshot).await?,
            spans_per_pass: SPANS_PER_PASS,
            should_continue: &|| self.is_running(current),
        };
        // Include the adjacent days, which show which traces cross midnight.
        let around = day.saturating_sub(1)..=day + 1;
        self.metadata
            .store
            .sync_from_replicas(around, &snapshot.downsampling.differing_slots)
            .await?;
        let tallies = Leaf(&self.engine).build_downsampled_variant(&request).await;
        if matches!(tallies, Err(WriteError::ReadOnly { .. })) && self.is_running(current) {
            // A partial variant must not keep the disk full until the next attempt.
            self.engine.clear_downsampled_variant(day).await?;
        }
        let mut tallies = tallies?;
        let node = self.metadata.store.node_id();
        // If this node holds only some epochs of a slot, the partition's spans may all be in the others.
        tallies.retain(|slot, tally| tally.before > 0 || snapshot.state.placement.is_complete_on(Slot(*slot), node));
        let spans: u64 = tallies.values().map(|tally| tally.before).sum();
        if spans > 0 {
            let kept: u64 = tallies.values().map(|tally| tally.after).sum();
            tracing::info!(
                %day, spans, kept, took = ?started_at.elapsed(),
                "created the downsampled copy of a partition"
            );
        }
        Ok(AttemptReport {
            node,
            attempt: current.attempt,
            tallies,
            next_day: self.engine.next_day_after(day),
            time: self.undo_countdown(),
        })
    }
}
