//! What the tests of days have in common.

use super::Engine;
use crate::engine::store::setup::disk_space::DiskSpace;
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::testing::*;
use crate::replicas::ReplicaStore;
use common::cluster::{Extent, NodePart};
use common::contract::QueryContext;
use common::query::Answer;
use common::time::{NANOS_PER_DAY, UnixNanos};
use common::today::SETTLED;
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A world whose clocks and disk a test sets.
#[derive(Clone)]
pub(super) struct World {
    now: Arc<Mutex<UnixNanos>>,
    pub(super) uptime: Arc<Mutex<Duration>>,
    pub(super) disk: Arc<Mutex<DiskSpace>>,
    /// What is free follows from the files that there are
    pub(super) counts_files: Arc<AtomicBool>,
}

impl World {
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
        let (clock, uptime, world) = (self.now.clone(), self.uptime.clone(), self.clone());
        let environment = Environment {
            now: Arc::new(move || *clock.lock()),
            uptime: Arc::new(move || *uptime.lock()),
            disk: Arc::new(move |data| Ok(world.space(data))),
            ..Environment::default()
        };
        Engine::open_in(config(dir, flags), environment).unwrap()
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

    /// Bytes of the disk in use.
    pub(super) fn used(&self, engine: &Engine) -> u64 {
        let space = self.space(&engine.inner.rocks.directory().data);
        space.total - space.free
    }

    /// Sets the clock to noon of another day.
    pub(super) fn on_day(&self, day: u32) {
        *self.now.lock() = UnixNanos(noon().0 + u64::from(day) * NANOS_PER_DAY - u64::from(TODAY) * NANOS_PER_DAY);
    }

    /// Lets so many days go by while the engine runs.
    pub(super) async fn pass(&self, engine: &Engine, days: u32) {
        for _ in 0..days {
            let next = self.now.lock().day() + 1;
            self.on_day(next);
            engine.maintain().await.unwrap();
        }
    }

    /// Lets a clock that has jumped stay where it is for as long as it takes to believe it.
    pub(super) async fn settle(&self, engine: &Engine) {
        for _ in 0..3 {
            engine.maintain().await.unwrap();
            *self.uptime.lock() += SETTLED;
        }
    }
}

/// The sizes of all files below a directory, each once, however many links it has.
fn find_files(directory: &Path, files: &mut BTreeMap<u64, u64>) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        match entry.metadata() {
            Ok(meta) if meta.is_dir() => find_files(&entry.path(), files),
            Ok(meta) => drop(files.insert(meta.ino(), meta.len())),
            Err(_) => {}
        }
    }
}

/// Spans of `days` days, the last of them today, so many on each.
pub(super) fn on_days(days: u64, each: u64) -> impl Iterator<Item = TestSpan> {
    (0..days).flat_map(move |ago| {
        spans(ago * each, each, 4).map(move |s| TestSpan {
            start: UnixNanos(s.start.0 - ago * NANOS_PER_DAY),
            ..s
        })
    })
}

pub(super) fn days(engine: &Engine) -> Vec<u32> {
    engine.view().partitions().map(|p| p.day).collect()
}

/// The number of spans that a node says there are in all.
pub(super) async fn count(engine: &Engine) -> usize {
    let parts = ReplicaStore::query(engine, all_spans(), Extent::all(16), QueryContext::unlimited());
    let parts: Vec<_> = parts.unwrap().map(Result::unwrap).collect().await;
    let rows = parts.iter().map(|part| match part {
        NodePart::Part(Answer::Rows { parts, .. }) => parts.iter().map(|part| part.len()).sum(),
        _ => 0,
    });
    rows.sum()
}
