//! Downsampling on a node. It serves the downsampling API, makes partitions read-only (`closing`), creates and deletes
//! partition variants (`worker`), and advances partitions through their stages while it is the leader (`leader`).

mod closing;
mod leader;
mod metadata;
#[cfg(test)]
mod tests;
mod worker;

use super::closing_gate::ClosingGate;
use super::metadata_store::MetadataStore;
use crate::job::JobRunner;
use common_cluster::{DownsamplingAdmin, DownsamplingChange, DownsamplingReport, DownsamplingRequest};
use common_macros::boxed_async;
use common_model::date::Date;
use common_plan::contract::WriteError;
use metadata::{DownsamplingMetadata, DownsamplingSnapshot};
use metrics::{describe_gauge, gauge};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use vtstorage_engine::store::Engine;

/// Interval between two checks for pending work.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the downsampling jobs of one node, and accepts admin requests about them.
pub struct DownsamplingService {
    engine: Arc<Engine>,
    metadata: DownsamplingMetadata,
    worker: Mutex<worker::DownsamplingWorkerState>,
    closing_gate: Mutex<ClosingGate>,
    runner: JobRunner,
}

impl DownsamplingService {
    /// Creates the service. The caller must run [`Self::run`].
    pub fn new(engine: Arc<Engine>, store: Arc<dyn MetadataStore>) -> Arc<Self> {
        Arc::new(Self {
            engine: engine.clone(),
            runner: JobRunner::watching(store.states()),
            metadata: DownsamplingMetadata::new(engine, store),
            worker: Mutex::default(),
            closing_gate: Mutex::default(),
        })
    }

    /// Runs all downsampling tasks until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        // Separate tasks, because creating a variant can take a long time.
        tokio::join!(
            self.run_worker(),
            self.run_closing(),
            self.run_leader(),
            self.publish_metrics()
        );
    }

    /// Makes the partitions before this day read-only.
    ///
    /// # Errors
    /// Fails if one of them ended less than a day ago, or if the change cannot be committed now.
    pub async fn close(&self, before: Date) -> Result<(), WriteError> {
        self.metadata.commit(DownsamplingChange::Close { before }).await
    }

    /// Returns the reason why downsampling has failed, on this or another node.
    fn current_error(&self, snapshot: &DownsamplingSnapshot) -> Option<String> {
        let mismatch = snapshot.downsampling.current_attempt.as_ref().and_then(|attempt| {
            let reason = attempt.differs.as_ref()?;
            Some(format!("the replicas disagree on partition {}: {reason}", attempt.day))
        });
        mismatch.or_else(|| self.runner.last_error())
    }

    fn error_or_blocking_reason(&self, snapshot: &DownsamplingSnapshot) -> Option<String> {
        self.current_error(snapshot).or_else(|| {
            let downsampling = &snapshot.downsampling;
            let context = &snapshot.context;
            let due = Some(downsampling.next_day(context.first_day)).filter(|day| {
                downsampling.current_attempt.is_none()
                    && *day < downsampling.due_before(context.today.unwrap_or_default())
            });
            if let (Some(day), Some(blocker)) = (due, self.metadata.trash_period().blocker) {
                return Some(format!("partition {day} is waiting: {blocker}"));
            }
            let mut days = due.into_iter().chain(leader::partitions_to_finalize(snapshot));
            let (day, reason) =
                days.find_map(|day| Some((day, self.metadata.check_replicas_healthy(snapshot, day).err()?)))?;
            Some(format!("partition {day} is waiting: {reason}"))
        })
    }

    async fn publish_metrics(&self) {
        describe_gauge!(
            "vt_thinning_partitions_waiting",
            "Partitions on this node that are due to be downsampled"
        );
        describe_gauge!(
            "vt_thinning_failing",
            "1 while this node cannot create or delete a full or downsampled copy of a partition, or the replicas \
             disagree on one"
        );
        loop {
            let snapshot = self.metadata.try_snapshot();
            let is_failing = snapshot
                .as_ref()
                .is_some_and(|snapshot| self.current_error(snapshot).is_some());
            gauge!("vt_thinning_failing").set(f64::from(u8::from(is_failing)));
            gauge!("vt_thinning_partitions_waiting")
                .set(snapshot.map_or(0, |snapshot| self.count_waiting_partitions(&snapshot)) as f64);
            sleep(8 * POLL_INTERVAL).await;
        }
    }

    fn count_waiting_partitions(&self, snapshot: &DownsamplingSnapshot) -> usize {
        let downsampling = &snapshot.downsampling;
        let due = downsampling.next_day(snapshot.context.first_day)
            ..downsampling.due_before(snapshot.context.today.unwrap_or_default());
        if due.is_empty() {
            return 0;
        }
        let is_waiting = |day: &Date| *day == due.start || *day >= downsampling.processed_before;
        let days = self.engine.variant_sizes_by_day().into_keys();
        days.filter(|day| due.contains(day) && is_waiting(day)).count()
    }
}

#[boxed_async]
impl DownsamplingAdmin for DownsamplingService {
    async fn report(&self) -> Result<DownsamplingReport, WriteError> {
        let snapshot = self.metadata.snapshot_from_state(self.metadata.store.require_state()?);
        Ok(DownsamplingReport {
            tiering: self.engine.tiering_report(),
            version: snapshot.state.version,
            today: snapshot.context.today,
            days: self.engine.variant_sizes_by_day(),
            last_error: self.error_or_blocking_reason(&snapshot),
            undo_seconds: self.metadata.trash_period().value.as_secs(),
            downsampling: snapshot.downsampling,
        })
    }

    async fn submit(&self, request: DownsamplingRequest) -> Result<(), WriteError> {
        if let DownsamplingRequest::SetRules(Some(rules)) = &request {
            rules.check().map_err(WriteError::Invalid)?;
        }
        self.metadata.commit(DownsamplingChange::Request(request)).await
    }
}
