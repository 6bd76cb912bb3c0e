//! Starts the background tasks: one for each transfer to this node, for as long as it is in the cluster state, and the
//! jobs for garbage collection, repair and verification.

use super::anti_entropy::AntiEntropySync;
use super::block_repair::{BlockRepair, UnrepairablePartitions};
use super::config::TransferConfig;
use super::context::{PeerLookup, TransferContext};
use super::cursor::TransferCursor;
use super::error::TransferError;
use super::event_forwarding::EventForwardingJob;
use super::garbage::ReplicaGcJob;
use super::gc_progress::ReplicaGcProgress;
use super::loss_recovery::LossRecoveryJob;
use super::metrics::TransferMetrics;
use super::progress::TransferProgress;
use super::slot_locks::SlotLocks;
use super::throttle::{ClientWriteCounter, TransferThrottle};
use super::verification::VerificationJob;
use super::verification_schedule::VerificationScheduler;
use super::wal_repair::LostWalRepair;
use crate::hints::{ByteRateLimiter, HintQueue};
use crate::job::{BackgroundJob, JobRunner};
use common_base::backoff::Backoff;
use common_cluster::{CommandRejection, SlotTransfer};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio::time::sleep;
use vtstorage_engine::replicas::ReplicaStore;
use vtstorage_engine::store::Engine;
use vtstorage_raft::{ClusterNode, ProposeError};

/// Backoff between the attempts of a transfer.
const TRANSFER_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));

/// Runs the transfers that the cluster state assigns to this node. Dropping it stops the tasks.
pub struct TransferWorker {
    context: Arc<TransferContext>,
    unrepairable: UnrepairablePartitions,
    gc_progress: ReplicaGcProgress,
    tasks: Vec<JoinHandle<()>>,
}

impl TransferWorker {
    /// Starts the tasks. `written` counts the client writes to this node. Must be called within a Tokio runtime.
    pub fn start(
        cluster: Arc<ClusterNode>,
        replicas: Arc<dyn ReplicaStore>,
        find_peer: PeerLookup,
        written: Arc<ClientWriteCounter>,
        config: &TransferConfig,
    ) -> Self {
        let context = Arc::new(TransferContext {
            cluster,
            replicas,
            find_peer,
            bytes_per_second: config.cluster_transfer_bytes_per_second.bytes(),
            rate_limiter: ByteRateLimiter::new(0),
            rebalance_throttle: TransferThrottle::new(config.cluster_balance_share, written.clone()),
            restore_throttle: TransferThrottle::new(config.cluster_restore_share, written),
            metrics: TransferMetrics::new(),
            progress: TransferProgress::default(),
            slot_locks: SlotLocks::default(),
            extents_lock: RwLock::default(),
        });
        context.progress.publish_metrics();
        let gc_progress = ReplicaGcProgress::default();
        let gc = ReplicaGcJob::new(context.clone(), gc_progress.clone());
        let unrepairable = UnrepairablePartitions::default();
        let tasks = vec![
            tokio::spawn(context.clone().spawn_transfers()),
            tokio::spawn(context.clone().report_waiting_work(config.rebalance_config().limits)),
            context.spawn_job(gc),
            context.spawn_job(BlockRepair::new(context.clone(), unrepairable.clone())),
            context.spawn_job(VerificationScheduler::new(context.clone())),
            context.spawn_job(VerificationJob::new(context.clone())),
        ];
        Self {
            context,
            unrepairable,
            gc_progress,
            tasks,
        }
    }

    /// Also starts the task that fetches the spans that were lost from the WAL.
    pub fn with_wal_repair(mut self, engine: Arc<Engine>) -> Self {
        let repair = LostWalRepair::new(self.context.clone(), engine);
        self.tasks.push(self.context.spawn_job(repair));
        self
    }

    /// Also starts the task that sends waiting detached events to the other replicas of their slots.
    pub fn with_event_forwarding(mut self, engine: Arc<Engine>) -> Self {
        let forwarding = EventForwardingJob::new(self.context.clone(), engine);
        self.tasks.push(self.context.spawn_job(forwarding));
        self
    }

    /// Also starts the task that saves the copies of lost spans, some of which may be in this node's `hints`.
    pub fn with_loss_recovery(mut self, hints: impl HintQueue) -> Self {
        let recovery = LossRecoveryJob {
            context: self.context.clone(),
            hints: Box::new(hints),
        };
        self.tasks.push(self.context.spawn_job(recovery));
        self
    }

    /// Returns a handle for callers that need this node's store to have all spans of a partition that other replicas
    /// have.
    pub fn anti_entropy_sync(&self) -> AntiEntropySync {
        AntiEntropySync::new(self.context.clone())
    }

    /// Returns the handle that shows whether this node has dropped the spans of which it is no longer a replica.
    pub fn gc_progress(&self) -> ReplicaGcProgress {
        self.gc_progress.clone()
    }

    /// Returns the partitions with corrupt data that no other node can supply.
    pub fn unrepairable(&self) -> UnrepairablePartitions {
        self.unrepairable.clone()
    }
}

impl Drop for TransferWorker {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl TransferContext {
    fn spawn_job(&self, job: impl BackgroundJob + 'static) -> JoinHandle<()> {
        let runner = JobRunner::watching(self.cluster.states());
        tokio::spawn(async move { runner.run(job).await })
    }

    /// Spawns a task for each transfer to this node.
    async fn spawn_transfers(self: Arc<Self>) {
        let mut states = self.cluster.states();
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        loop {
            let state = states.borrow_and_update().clone();
            // Tasks are never aborted and end by themselves: a write that is in flight when its transfer is canceled
            // must not be stored later.
            running.retain(|_, task| !task.is_finished());
            let incoming = state
                .iter()
                .flat_map(|state| state.transfers.targeting(self.cluster.id()));
            for transfer in incoming {
                running
                    .entry(transfer.id)
                    .or_insert_with(|| tasks.spawn(self.clone().run_transfer(transfer.clone())));
            }
            self.metrics.running.set(running.len() as f64);
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                Some(_) = tasks.join_next(), if !tasks.is_empty() => {}
            }
        }
    }

    /// Retries until the transfer is completed or aborted. This is not a [`BackgroundJob`], because it ends, and
    /// several run at once.
    async fn run_transfer(self: Arc<Self>, transfer: SlotTransfer) {
        let mut backoff = TRANSFER_BACKOFF;
        let mut cursor = TransferCursor::default();
        loop {
            match self.attempt_transfer(&transfer, &mut cursor).await {
                Ok(())
                | Err(
                    TransferError::Aborted
                    | TransferError::Propose(ProposeError::Rejected(CommandRejection::NoTransfer(_))),
                ) => break,
                Err(_) if !self.is_running(transfer.id) => break,
                Err(error) => {
                    self.metrics.failures.increment(1);
                    tracing::info!(id = transfer.id, from = %transfer.spec.from, why = %error, "could not fetch the spans of a transfer; trying again");
                }
            }
            sleep(backoff.next_delay()).await;
        }
        self.progress.remove(transfer.id);
        self.cluster.set_transfer_waiting(transfer.id, false);
    }
}
