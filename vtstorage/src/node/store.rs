//! The store, as the membership asks for it.

use crate::cluster::LocalStore;
use crate::engine::store::{Engine, HintStore};
use common::cluster::{AskedLimit, DiskLimit, Erasures, NodeId, Room, TieringSchedule};
use common::time::{NANOS_PER_DAY, UnixNanos};
use std::sync::Arc;
use std::time::Duration;

/// See the module.
pub(super) struct Store {
    pub(super) engine: Arc<Engine>,
    pub(super) hints: HintStore,
    /// How far in the future the start of a span may lie
    pub(super) future: Duration,
    /// How full its disk may be before others take its slots, in percent
    pub(super) max_disk_percent: u8,
    /// `None` without a bucket
    pub(super) tiering: Option<TieringSchedule>,
}

/// Days since 1970-01-01, UTC, of a time from now.
fn day(ahead: Duration) -> u32 {
    let ahead = u64::try_from(ahead.as_nanos()).unwrap_or(u64::MAX);
    let day = UnixNanos::now().0.saturating_add(ahead) / NANOS_PER_DAY;
    u32::try_from(day).unwrap_or(u32::MAX)
}

impl LocalStore for Store {
    fn hints_for(&self, node: NodeId) -> u64 {
        self.hints.count(node).hints
    }

    fn healthy(&self) -> bool {
        !self.engine.is_closed() && !self.engine.has_failed()
    }

    fn damaged(&self) -> u32 {
        self.engine.unreadable_parts()
    }

    fn is_behind_with(&self, erasures: &Erasures) -> bool {
        self.engine.overdue_erasure(erasures).is_some()
    }

    fn disk_hangs(&self) -> bool {
        self.engine.silent_disk().is_some()
    }

    fn log_mark(&self) -> u64 {
        self.engine.log_mark()
    }

    fn full(&self) -> bool {
        self.engine.is_read_only()
    }

    fn room(&self) -> Option<Room> {
        Some(self.engine.room(self.max_disk_percent))
    }

    fn tolerate_foreign(&self, permille: u32) {
        self.engine.tolerate_foreign(permille);
    }

    fn first_day_with_room(&self) -> u32 {
        self.engine.first_day_with_room()
    }

    fn bin_needed_before(&self) -> u32 {
        self.engine.bin_needed_before()
    }

    fn bin_period(&self) -> Duration {
        self.engine.bin_period().as_duration()
    }

    fn tiering_schedule(&self) -> Option<TieringSchedule> {
        self.tiering
    }

    fn asked_limit(&self) -> Option<AskedLimit> {
        self.engine.asked_limit()
    }

    fn accept_limit(&self, limit: DiskLimit) {
        if self.engine.asked_limit().is_some_and(|asked| asked.limit == limit) {
            let engine = self.engine.clone();
            tokio::spawn(async move {
                if let Err(why) = engine.accept_limits().await {
                    tracing::warn!(%why, "cannot persist a confirmed disk limit yet");
                }
            });
        }
    }

    fn today(&self) -> u32 {
        day(Duration::ZERO)
    }

    fn last_day(&self) -> u32 {
        day(self.future)
    }

    fn newest_day(&self) -> u32 {
        self.engine.newest_day()
    }

    fn has_spans_of(&self, day: u32) -> bool {
        self.engine.has_spans_of(day)
    }
}
