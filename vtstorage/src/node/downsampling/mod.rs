//! Downsampling on a node. It serves the downsampling API, makes partitions read-only (`closing`), creates and deletes
//! partition variants (`worker`), and advances partitions through their stages while it is the leader (`leader`). A
//! standalone store plays all roles itself and keeps the metadata locally (`metadata_store`).

mod closing;
mod leader;
mod metadata_store;
#[cfg(test)]
mod tests;
mod worker;

use super::closing_gate::ClosingGate;
use super::epochs::EpochTracker;
use crate::cluster::ClusterNode;
use crate::engine::store::Engine;
use crate::job::JobRunner;
use crate::transfer::AntiEntropySync;
use async_trait::async_trait;
use common::cluster::{DownsamplingAdmin, DownsamplingChange, DownsamplingReport, DownsamplingRequest, SlotSet};
use common::contract::WriteError;
use common::date::Date;
use metadata_store::{DownsamplingMetadataStore, DownsamplingSnapshot};
use metrics::{describe_gauge, gauge};
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Interval between two checks for pending work.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the downsampling jobs of one node, and accepts admin requests about them.
pub struct DownsamplingService {
    engine: Arc<Engine>,
    metadata: DownsamplingMetadataStore,
    /// `None` in a standalone store.
    anti_entropy: Option<AntiEntropySync>,
    worker: Mutex<worker::DownsamplingWorkerState>,
    closing_gate: Mutex<ClosingGate>,
    runner: JobRunner,
}

impl DownsamplingService {
    /// Creates the service for a standalone store. The caller must run [`Self::run`].
    pub fn standalone(engine: Arc<Engine>) -> Arc<Self> {
        Self::new(engine, None, None)
    }

    pub(super) fn in_cluster(
        engine: Arc<Engine>,
        cluster: Arc<ClusterNode>,
        epochs: EpochTracker,
        anti_entropy: AntiEntropySync,
    ) -> Arc<Self> {
        Self::new(engine, Some((cluster, epochs)), Some(anti_entropy))
    }

    fn new(
        engine: Arc<Engine>,
        cluster: Option<(Arc<ClusterNode>, EpochTracker)>,
        anti_entropy: Option<AntiEntropySync>,
    ) -> Arc<Self> {
        let states = cluster.as_ref().map(|(node, _)| node.states());
        Arc::new(Self {
            runner: states.map(JobRunner::watching).unwrap_or_default(),
            metadata: DownsamplingMetadataStore::new(engine.clone(), cluster),
            engine,
            anti_entropy,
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
    pub async fn close(&self, before: u32) -> Result<(), WriteError> {
        self.metadata.commit(DownsamplingChange::Close { before }).await
    }

    /// Returns the day before which partitions are complete, and can no longer be downsampled or reverted.
    pub fn final_before(&self) -> u32 {
        let final_before = |DownsamplingSnapshot {
                                downsampling, context, ..
                            }: DownsamplingSnapshot| {
            downsampling.final_before(context.first_day, context.complete_before, context.today)
        };
        self.metadata.try_snapshot().map_or(0, final_before)
    }

    /// Prevents later requests from changing the partitions before this day.
    ///
    /// # Errors
    /// Fails if they are not final, or if the change cannot be committed now.
    pub async fn freeze_before(&self, before: u32) -> Result<(), WriteError> {
        self.metadata
            .commit(DownsamplingChange::HandOverToTiering { before })
            .await
    }

    /// Calls [`AntiEntropySync::sync_from_replicas`] in a cluster. The fetched spans are stored in heads.
    pub(in crate::node) async fn sync_from_replicas(
        &self,
        days: RangeInclusive<u32>,
        slots: &SlotSet,
    ) -> Result<(), WriteError> {
        let Some(anti_entropy) = self.anti_entropy.as_ref().filter(|_| !slots.is_empty()) else {
            return Ok(());
        };
        let spans = anti_entropy.sync_from_replicas(days, slots).await?;
        if spans > 0 {
            tracing::info!(
                spans,
                "fetched spans of read-only partitions that only other replicas had"
            );
        }
        Ok(())
    }

    /// Returns the reason why downsampling has failed, on this or another node.
    fn current_error(&self, snapshot: &DownsamplingSnapshot) -> Option<String> {
        let mismatch = snapshot.downsampling.current_attempt.as_ref().and_then(|attempt| {
            let reason = attempt.differs.as_ref()?;
            Some(format!(
                "the replicas disagree on partition {}: {reason}",
                Date(attempt.day)
            ))
        });
        mismatch.or_else(|| self.runner.last_error())
    }

    fn error_or_blocking_reason(&self, snapshot: &DownsamplingSnapshot) -> Option<String> {
        self.current_error(snapshot).or_else(|| {
            let downsampling = &snapshot.downsampling;
            let context = &snapshot.context;
            let due = Some(downsampling.next_day(context.first_day)).filter(|day| {
                downsampling.current_attempt.is_none() && *day < downsampling.due_before(context.today.unwrap_or(0))
            });
            if let (Some(day), Some(blocker)) = (due, self.metadata.trash_period().blocker) {
                return Some(format!("partition {} is waiting: {blocker}", Date(day)));
            }
            let mut days = due.into_iter().chain(leader::partitions_to_finalize(snapshot));
            let (day, reason) =
                days.find_map(|day| Some((day, self.metadata.check_replicas_healthy(snapshot, day).err()?)))?;
            Some(format!("partition {} is waiting: {reason}", Date(day)))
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
            ..downsampling.due_before(snapshot.context.today.unwrap_or(0));
        if due.is_empty() {
            return 0;
        }
        let is_waiting = |day: &u32| *day == due.start || *day >= downsampling.processed_before;
        let days = self.engine.variant_sizes_by_day().into_keys();
        days.filter(|day| due.contains(day) && is_waiting(day)).count()
    }
}

#[async_trait]
impl DownsamplingAdmin for DownsamplingService {
    async fn report(&self) -> Result<DownsamplingReport, WriteError> {
        let snapshot = self
            .metadata
            .try_snapshot()
            .ok_or_else(metadata_store::no_cluster_error)?;
        Ok(DownsamplingReport {
            tiering: self.engine.tiering_report(),
            version: snapshot.version,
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
