//! Shared helpers for the tests of partitions and retention.

use super::Engine;
use crate::replicas::ReplicaStore;
use crate::store::setup::disk_space::DiskSpace;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::testing::*;
use common_cluster::{Extent, NodeResponsePart};
use common_model::date::Date;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::today::FORWARD_JUMP_DELAY;
use common_plan::contract::QueryContext;
use common_plan::query::QueryResult;
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// An environment whose clocks and disk space are controlled by the test.
#[derive(Clone)]
pub(super) struct SimulatedEnv {
    now: Arc<Mutex<UnixNanos>>,
    pub(super) uptime: Arc<Mutex<Duration>>,
    pub(super) disk: Arc<Mutex<DiskSpace>>,
    /// If true, free space is computed from the sizes of the existing files.
    pub(super) counts_files: Arc<AtomicBool>,
}

impl SimulatedEnv {
    pub(super) fn new() -> Self {
        let disk = DiskSpace {
            free: 50 << 30,
            total: 100 << 30,
        };
        Self {
            now: Arc::new(Mutex::new(noon())),
            uptime: Arc::default(),
            disk: Arc::new(Mutex::new(disk)),
            counts_files: Arc::default(),
        }
    }

    pub(super) fn open(&self, dir: &Path, flags: &[&str]) -> Arc<Engine> {
        let clock = self.now.clone();
        let uptime = self.uptime.clone();
        let env = self.clone();
        let environment = StoreEnvironment {
            now: Arc::new(move || *clock.lock()),
            uptime: Arc::new(move || *uptime.lock()),
            disk: Arc::new(move |data| Ok(env.space(data))),
            ..StoreEnvironment::default()
        };
        Engine::open_with_environment(config(dir, flags), environment).unwrap()
    }

    fn space(&self, data: &Path) -> DiskSpace {
        let mut space = *self.disk.lock();
        if self.counts_files.load(Ordering::Relaxed) {
            let mut files = BTreeMap::new();
            find_files(data.parent().unwrap(), &mut files);
            space.free = space.total.saturating_sub(files.values().sum());
        }
        space
    }

    /// Returns the number of bytes in use on the simulated disk.
    pub(super) fn used_bytes(&self, engine: &Engine) -> u64 {
        let space = self.space(&engine.inner.rocks.directory().data);
        space.total - space.free
    }

    /// Sets the clock to noon of `day`.
    pub(super) fn set_day(&self, day: Date) {
        *self.now.lock() = UnixNanos(noon().0 + day.start().0 - TODAY.start().0);
    }

    /// Advances the clock one day at a time, and runs maintenance after each day.
    pub(super) async fn advance_days(&self, engine: &Engine, days: u32) {
        for _ in 0..days {
            let next = self.now.lock().day() + 1;
            self.set_day(next);
            engine.maintain().await.unwrap();
        }
    }

    /// Advances the uptime for as long as the store needs to accept a clock jump.
    pub(super) async fn wait_out_clock_jump(&self, engine: &Engine) {
        for _ in 0..3 {
            engine.maintain().await.unwrap();
            *self.uptime.lock() += FORWARD_JUMP_DELAY;
        }
    }
}

/// Collects the sizes of all files under a directory by inode, so that hard links count once.
fn find_files(directory: &Path, files: &mut BTreeMap<u64, u64>) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        match entry.metadata() {
            Ok(meta) if meta.is_dir() => find_files(&entry.path(), files),
            Ok(meta) => drop(files.insert(meta.ino(), meta.len())),
            Err(_) => {}
        }
    }
}

/// Returns `spans_per_day` spans for each of the last `days` days, including today.
pub(super) fn spans_over_days(days: u64, spans_per_day: u64) -> impl Iterator<Item = TestSpan> {
    (0..days).flat_map(move |days_ago| {
        spans(days_ago * spans_per_day, spans_per_day, 4).map(move |s| TestSpan {
            start: UnixNanos(s.start.0 - days_ago * NANOS_PER_DAY),
            ..s
        })
    })
}

pub(super) fn visible_days(engine: &Engine) -> Vec<Date> {
    engine.view().partitions().map(|p| p.day).collect()
}

/// Returns the total number of spans that a query to the node finds.
pub(super) async fn query_span_count(engine: &Engine) -> usize {
    let parts = ReplicaStore::query(engine, all_spans_query(), Extent::all(16), QueryContext::unlimited());
    let parts: Vec<_> = parts.unwrap().map(Result::unwrap).collect().await;
    let rows = parts.iter().map(|part| match part {
        NodeResponsePart::Part(QueryResult::Rows { parts, .. }) => parts.iter().map(|part| part.len()).sum(),
        _ => 0,
    });
    rows.sum()
}
