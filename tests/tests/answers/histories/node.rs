//! One store, and the rollup job that a storage node runs on it.

use common_cluster::{ClusterState, Extent, NodeId, plan_call_reads, plan_reads};
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::QueryPlan;
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tests::process::TEST_TIMEOUT;
use vtstorage_engine::leaf::{ColdPartitions, ReaderRole, RollupKind, RollupMaintenance, RollupSources};
use vtstorage_engine::replicas::ReplicaStore as _;
use vtstorage_engine::store::{DiskSpace, Engine, StorageConfig, StoreEnvironment, testing};

/// The work is a few milliseconds, and is awaited after every step.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Rollups and rewrites wait for free space, so the real disk must not matter.
const EMPTY_DISK: DiskSpace = DiskSpace {
    free: 100 << 30,
    total: 100 << 30,
};

pub struct Node {
    id: NodeId,
    config: StorageConfig,
    pub engine: Arc<Engine>,
    rollups: RollupMaintenance,
}

fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {description}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

impl Node {
    pub fn open(id: NodeId, config: StorageConfig) -> Self {
        let environment = StoreEnvironment {
            disk: Arc::new(|_| Ok(EMPTY_DISK)),
            ..testing::environment()
        };
        let engine = Engine::open_with_environment(config.clone(), environment).unwrap();
        let rollups = RollupMaintenance::new(engine.clone()).unwrap().unwrap();
        Self {
            id,
            config,
            engine,
            rollups,
        }
    }

    pub fn restart(self) -> Self {
        let (id, config) = (self.id, self.config.clone());
        drop(self);
        // A thread of the last query may still hold a reference to the store.
        let path = config.storage_data_path.join("lock");
        let is_held = |lock: File| matches!(lock.try_lock(), Err(TryLockError::WouldBlock));
        wait_until("the store is closed", || !File::open(&path).is_ok_and(is_held));
        Self::open(id, config)
    }

    /// Applies a state of the cluster.
    pub fn follow(&self, state: &ClusterState) {
        self.engine.apply_state(state);
        self.engine.follow_stored_days(state);
        self.engine.set_current_epoch(state.epoch);
    }

    /// Otherwise, the blocks of a history would depend on the speed of the merge thread.
    pub fn wait_for_merges(&self) {
        wait_until("the merges are done", || {
            let stats = self.engine.stats();
            stats.active_merges + stats.pending_merges == 0
        });
    }

    /// `previous` is the state before a recent switch of readers.
    pub async fn build_rollups(&mut self, state: &ClusterState, previous: Option<&ClusterState>) {
        self.engine.set_current_epoch(state.epoch);
        let sources = ReaderStates {
            node: self.id,
            current: state,
            next: state.with_next_readers(),
            previous,
        };
        self.rollups.run_round(&sources).await.unwrap();
    }
}

struct ReaderStates<'s> {
    node: NodeId,
    current: &'s ClusterState,
    next: Option<ClusterState>,
    previous: Option<&'s ClusterState>,
}

#[boxed_async]
impl RollupSources for ReaderStates<'_> {
    fn extent(&self, role: ReaderRole, kind: RollupKind) -> Option<Extent> {
        let state = match role {
            ReaderRole::Current => self.current,
            ReaderRole::Next => self.next.as_ref()?,
            ReaderRole::Previous => self.previous?,
        };
        let all = Extent::all(state.settings.slots);
        let mut plan = match kind {
            RollupKind::Spans | RollupKind::Errors => plan_reads(state, &all, |_| true),
            RollupKind::Calls => plan_call_reads(state, &all),
        };
        Some(plan.nodes.remove(&self.node).unwrap_or_else(|| all.without(&all)))
    }

    fn cold_spans(&self) -> BTreeMap<TenantId, u64> {
        BTreeMap::new()
    }

    async fn cold_partitions(
        &self,
        _: &QueryPlan,
        _: &Extent,
        _: &QueryContext,
    ) -> Result<Option<ColdPartitions>, QueryError> {
        Ok(None)
    }
}
