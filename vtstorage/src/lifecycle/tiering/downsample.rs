//! Leader task that downsamples cold partitions that were moved in full, one at a time and oldest first. It writes the
//! downsampled variant next to the full one, and a single metadata change registers it and makes it visible. Before
//! that change, the only effect is unreferenced objects. The rest works as on local disks: `downsampling` counts down
//! the undo period, and `rewrite` drops the obsolete variant.

use super::folder::OwnedFolder;
use super::gc::ObjectGcState;
use super::marker::JobId;
use super::metadata::TieringSnapshot;
use super::{TieringError, TieringService, to_cold_run, to_stored_run, visible_runs};
use common_base::backoff::Backoff;
use common_cluster::{CountdownTick, DownsampledRuns, RetentionRules, TieringChange};
use common_model::date::Date;
use common_model::time::UnixNanos;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_engine::store::Failpoint;
use vtstorage_object_storage::BucketStore;

/// Backoff after a partition has failed. An attempt may read the whole partition.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(3_600));

/// Partitions that could not be downsampled. They do not block the others.
#[derive(Default)]
pub(super) struct DownsamplingFailures {
    /// The rules that were used. If they change, all partitions are retried immediately.
    rules: Option<RetentionRules>,
    partitions: BTreeMap<Date, DownsamplingFailure>,
}

struct DownsamplingFailure {
    retry_at: Instant,
    backoff: Backoff,
    reason: String,
}

impl DownsamplingFailures {
    /// Returns the next partition to try, if any.
    fn next_partition(&mut self, snapshot: &TieringSnapshot) -> Option<Date> {
        let context = &snapshot.context;
        let due = snapshot
            .tiering
            .days_to_downsample(&context.downsampling, context.today);
        let due: Vec<Date> = due.filter(|day| *day >= context.first_day).collect();
        if self.rules != context.downsampling.rules {
            self.rules.clone_from(&context.downsampling.rules);
            self.partitions.clear();
        }
        self.partitions.retain(|day, _| due.contains(day));
        let is_ready = |day: &Date| {
            self.partitions
                .get(day)
                .is_none_or(|failure| Instant::now() >= failure.retry_at)
        };
        due.into_iter().find(is_ready)
    }

    fn record(&mut self, day: Date, reason: String) {
        let mut backoff = self.partitions.get(&day).map_or(BACKOFF, |failure| failure.backoff);
        let retry_at = Instant::now() + backoff.next_delay();
        self.partitions.insert(
            day,
            DownsamplingFailure {
                retry_at,
                backoff,
                reason,
            },
        );
    }

    fn first_error(&self) -> Option<String> {
        let (day, failure) = self.partitions.first_key_value()?;
        Some(format!("cannot downsample partition {}: {}", *day, failure.reason))
    }
}

impl TieringService {
    pub(super) async fn downsample_if_due(
        &self,
        bucket: &BucketStore,
        failures: &mut DownsamplingFailures,
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        let Some(snapshot) = self.metadata.try_snapshot() else {
            return Ok(());
        };
        let next = failures.next_partition(&snapshot).filter(|_| {
            snapshot.tiering.job.is_none() && !snapshot.has_pending_erasure() && self.trash_period().blocker.is_none()
        });
        *self.downsampling_error.lock() = failures.first_error();
        let (Some(day), Some(rules)) = (next, &snapshot.context.downsampling.rules) else {
            return Ok(());
        };
        let folder = self.verify_write_access(bucket).await?;
        let job @ JobId { generation, token } = folder.next_job();
        let begin = TieringChange::BeginDownsampling { generation, token, day };
        self.metadata.commit(begin).await?;
        let outcome = self.downsample_partition(bucket, &folder, job, day, rules).await;
        gc.mark_dirty(day);
        let Err(error) = outcome else { return Ok(()) };
        if self.should_continue(generation, rules).await? {
            tracing::warn!(
                %day, why = %error,
                "cannot downsample a partition in the bucket; keeping the full copy and retrying"
            );
            failures.record(day, error.to_string());
        }
        self.abort_job(generation, None).await
    }

    async fn downsample_partition(
        &self,
        bucket: &BucketStore,
        folder: &OwnedFolder,
        job: JobId,
        day: Date,
        rules: &RetentionRules,
    ) -> Result<(), TieringError> {
        self.lease.record_job(bucket, &folder.name, job).await?;
        // Read the state only now: no run changes while the job is running.
        let tiering = &self.metadata.latest_snapshot().await?.tiering;
        let generation = job.generation;
        let started_at = Instant::now();
        let writer = folder.writer(generation);
        let mut runs = Vec::new();
        for full_run in tiering.days.get(&day).into_iter().flat_map(|partition| &partition.runs) {
            if !self.should_continue(generation, rules).await? {
                return Err(TieringError::Aborted);
            }
            // A trace is kept in full if it continues in another run: on the next day, or on the same day after a
            // merge.
            let mut neighbors = visible_runs(tiering, None, |other| other.abs_diff(day) <= 1, Some(&full_run.slots));
            neighbors.retain(|run| run.manifest != full_run.manifest);
            let run =
                (bucket.downsample(&self.engine, &to_stored_run(day, full_run), &neighbors, rules, &writer)).await?;
            runs.extend((run.spans > 0).then(|| to_cold_run(run, full_run.slots.clone())));
            self.engine.hit_failpoint(Failpoint::ColdVariantWritten)?;
        }
        let kept: u64 = runs.iter().map(|run| run.spans).sum();
        let downsampled = DownsampledRuns {
            generation,
            day,
            runs,
            rules: rules.clone(),
            time: CountdownTick::new(0, self.trash_period().value, UnixNanos::now()),
        };
        self.metadata
            .commit(TieringChange::Downsampled(downsampled.into()))
            .await?;
        tracing::info!(%day, kept, took = ?started_at.elapsed(), "downsampled a partition in the bucket");
        Ok(self.engine.hit_failpoint(Failpoint::ColdVariantActivated)?)
    }

    /// True if the job is still running, its rules are still in effect, and no erasure is waiting for it to end.
    async fn should_continue(&self, generation: u64, rules: &RetentionRules) -> Result<bool, TieringError> {
        let should_continue = |snapshot: TieringSnapshot| {
            let is_running = snapshot.tiering.generation == generation && snapshot.tiering.downsampling_day().is_some();
            is_running && snapshot.context.downsampling.rules.as_ref() == Some(rules) && !snapshot.has_pending_erasure()
        };
        Ok(self.metadata.try_snapshot().is_some_and(should_continue))
    }
}
