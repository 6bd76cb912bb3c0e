//! Adapts the engine to the interface through which the cluster layer sees the local store.

use common_cluster::{DiskCapacity, DiskLimit, ErasureRegistry, NodeId, PendingDiskLimit, TieringSchedule};
use common_model::date::Date;
use common_model::time::UnixNanos;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::{Engine, HintStore};
use vtstorage_raft::LocalStore;

/// Implements `LocalStore` on top of the engine and the hint store.
pub(super) struct EngineStoreAdapter {
    pub(super) engine: Arc<Engine>,
    pub(super) hints: HintStore,
    /// How far in the future a span may start.
    pub(super) future_retention: Duration,
    /// Disk usage, in percent, above which other nodes take over this node's slots.
    pub(super) max_disk_percent: u8,
    /// `None` if no bucket is configured.
    pub(super) tiering: Option<TieringSchedule>,
    pub(super) has_restore_warnings: bool,
}

/// Returns the UTC day of the time that is `ahead` of now.
fn day_from_now(ahead: Duration) -> Date {
    UnixNanos::now().saturating_add(ahead).day()
}

impl LocalStore for EngineStoreAdapter {
    fn hints_for(&self, node: NodeId) -> u64 {
        self.hints.count(node).hints
    }

    fn is_short_of_hint_space(&self, target: NodeId) -> bool {
        self.hints.is_filled_by(target)
    }

    fn healthy(&self) -> bool {
        !self.engine.is_closed() && !self.engine.has_failed()
    }

    fn corrupt_parts(&self) -> u32 {
        self.engine.corrupt_part_count()
    }

    fn is_behind_on_erasures(&self, erasures: &ErasureRegistry) -> bool {
        self.engine.overdue_erasure(erasures).is_some()
    }

    fn is_disk_stalled(&self) -> bool {
        self.engine.unresponsive_disk().is_some()
    }

    fn are_writes_stalled(&self) -> bool {
        self.engine.are_writes_stalled()
    }

    fn is_rewrite_waiting(&self) -> bool {
        self.engine.is_rewrite_waiting()
    }

    fn has_restore_warnings(&self) -> bool {
        self.has_restore_warnings
    }

    fn last_sync_marker(&self) -> u64 {
        self.engine.last_sync_marker()
    }

    fn prepared_readers(&self) -> u64 {
        self.engine.prepared_readers()
    }

    fn is_full(&self) -> bool {
        self.engine.is_read_only()
    }

    fn disk_capacity(&self) -> Option<DiskCapacity> {
        Some(self.engine.disk_capacity(self.max_disk_percent))
    }

    fn set_foreign_usage_limit(&self, permille: u32) {
        self.engine.set_unrelated_permille(permille);
    }

    fn first_day_that_fits(&self) -> Date {
        self.engine.first_day_with_space()
    }

    fn empty_trash_before(&self) -> Date {
        self.engine.trash_needed_before()
    }

    fn trash_period(&self) -> Duration {
        self.engine.trash_period().as_duration()
    }

    fn tiering_schedule(&self) -> Option<TieringSchedule> {
        self.tiering
    }

    fn pending_limit(&self) -> Option<PendingDiskLimit> {
        self.engine.pending_limit_report()
    }

    fn accept_limit(&self, limit: DiskLimit) {
        if self
            .engine
            .pending_limit_report()
            .is_some_and(|pending| pending.limit == limit)
        {
            let engine = self.engine.clone();
            tokio::spawn(async move {
                if let Err(error) = engine.confirm_limits().await {
                    tracing::warn!(why = %error, "cannot persist a confirmed disk limit yet");
                }
            });
        }
    }

    fn today(&self) -> Date {
        day_from_now(Duration::ZERO)
    }

    fn last_day(&self) -> Date {
        day_from_now(self.future_retention)
    }

    fn standalone_closed_before(&self) -> Option<Date> {
        Some(self.engine.standalone_state().downsampling.closed_before()).filter(|day| *day > Date::MIN)
    }

    fn newest_day(&self) -> Date {
        self.engine.newest_day()
    }

    fn has_spans_on(&self, day: Date) -> bool {
        self.engine.has_spans_on(day)
    }
}
