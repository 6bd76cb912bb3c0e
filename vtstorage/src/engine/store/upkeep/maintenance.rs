//! What happens by the clock: free space and read-only mode, retention, forgetting request ids, deleting what no query
//! sees any more, gauges. This file has the rounds and the look at the disk.

use crate::engine::error::StorageError;
use crate::engine::store::disk::rocks::ROOM;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::policy::disk_floor::is_read_only;
use crate::engine::store::setup::disk_space::DiskSpace;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_secs(1);
/// Between looks at the free space when there is little more than the floor.
const WATCH: Duration = Duration::from_millis(100);
/// How much that is: a disk does not take more within a [`TICK`].
const NEAR: u64 = 1 << 30;
/// Retention is looked at this often.
const RETENTION: Duration = Duration::from_secs(30);
/// Spans in blocks take at most this part of the memory that they took in heads.
const BLOCK_SHARE: u64 = 2;

/// When rounds are due, of which there are fewer than looks at the disk.
#[derive(Debug)]
struct Due {
    maintained: Instant,
    retained: Instant,
}

impl Due {
    fn new(now: Instant) -> Self {
        Self {
            maintained: now,
            retained: now,
        }
    }

    /// Whether the round that begins now applies retention, which may be urgent; `None` while a look at the disk will do.
    /// Retention that becomes due at such a look waits for the next round: it must not count as done.
    fn round(&mut self, now: Instant, is_urgent: bool) -> Option<bool> {
        if now.duration_since(self.maintained) < TICK {
            return None;
        }
        self.maintained = now;
        let retention = is_urgent || now.duration_since(self.retained) >= RETENTION;
        if retention {
            self.retained = now;
        }
        Some(retention)
    }
}

impl StoreInner {
    /// The maintenance thread.
    pub(crate) fn run_maintenance(&self) {
        let mut due = Due::new(Instant::now());
        while self.maintenance.wait(self.disk_pause()) {
            let outcome = match due.round(Instant::now(), self.is_retention_urgent()) {
                Some(retention) => self.maintain(retention),
                None => self.check_disk().map(|_| ()),
            };
            if let Err(e) = outcome {
                tracing::error!(error = %e, "periodic maintenance (retention, free disk space) failed; retrying");
                if matches!(e, StorageError::Failpoint(_)) {
                    return;
                }
            }
        }
    }

    fn disk_pause(&self) -> Duration {
        let free = self.disk.lock().free;
        match free.saturating_sub(self.disk_floor()) {
            ..NEAR => WATCH,
            NEAR.. => TICK,
        }
    }

    /// Free bytes below which writes are refused: the configured ones, and room for what is in memory and must still
    /// be written.
    pub(super) fn disk_floor(&self) -> u64 {
        let floor = self.config.storage_min_free_disk_space_bytes.bytes();
        let unwritten = self.rocks.memtable_size() + self.heads.held_bytes() as u64 / BLOCK_SHARE;
        floor.saturating_add(unwritten)
    }

    /// One round.
    pub(crate) fn maintain(&self, retention: bool) -> Result<(), StorageError> {
        self.check_rocks();
        let space = self.check_disk()?;
        self.follow_clock()?;
        self.keep_bin(|_| {})?;
        if !self.rocks.is_full() {
            self.expire_requests()?;
            self.drop_excess_events()?;
            if retention {
                self.reclaim_events()?;
            }
        }
        // On a full disk above all: nothing else may make room.
        if retention {
            self.apply_retention(space)?;
        }
        match self.purge() {
            // What is left of it is deleted when there is room.
            Err(StorageError::Full(_)) => {}
            purged => purged?,
        }
        self.publish();
        Ok(())
    }

    /// Where RocksDB takes no more writes, it goes on only when it is opened anew: the process ends and is started
    /// again, instead of passing for one that works.
    fn check_rocks(&self) {
        let Some(why) = self.rocks.stopped().filter(|_| self.failure.borrow().is_none()) else {
            return;
        };
        if why.is_lasting_damage() {
            // A compaction has met a damaged file: the next start leaves it alone and looks for it.
            self.damages.set_suspect(true);
        }
        tracing::error!(
            error = %why,
            "RocksDB accepts no more writes until it is reopened: this process must exit and be restarted"
        );
        self.failure.send_replace(Some(why.clone()));
    }

    /// Looks at the free space, and goes into read-only mode or out of it.
    pub(crate) fn check_disk(&self) -> Result<DiskSpace, StorageError> {
        let path = &self.rocks.directory().data;
        let mut space = (self.environment.disk)(path).map_err(|e| StorageError::Directory(e.to_string()))?;
        let was_full = self.rocks.is_full();
        if was_full && space.free >= ROOM && !self.rocks.directory().reserve.could_grow(ROOM) {
            // A quota is used up: what is free is for others.
            space.free = 0;
        }
        *self.disk.lock() = space;
        let floor = self.disk_floor();
        let before = self.read_only.load(Ordering::Relaxed);
        let refused = was_full && self.rocks.try_again(space.free).is_err();
        let now = refused || is_read_only(space, floor, before);
        self.read_only.store(now, Ordering::Relaxed);
        self.rocks.directory().reserve.fill(space.free.saturating_sub(floor));
        match (before, now) {
            (false, true) => tracing::warn!(
                free_bytes = space.free,
                floor_bytes = floor,
                "the disk is nearly full: this node rejects writes"
            ),
            (true, false) => {
                tracing::info!(
                    free_bytes = space.free,
                    "the disk has free space again: this node accepts writes"
                );
            }
            _ => {}
        }
        if (before || was_full) && !now {
            // With the merges that found no room.
            self.merges.plan_all(&self.heads);
        }
        Ok(space)
    }

    /// Forgets request ids that are too old or too many.
    pub(crate) fn expire_requests(&self) -> Result<(), StorageError> {
        let Some(first) = self.dedup.expire((self.environment.now)()) else {
            return Ok(());
        };
        if self.first_request_bucket.swap(first, Ordering::Relaxed) < first {
            let mut batch = WriteBatch::default();
            batch.delete_range_cf(
                &self.rocks.family(families::SEEN)?,
                keys::sequence(0),
                keys::sequence(first),
            );
            self.rocks.write(batch)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_is_not_forgotten_where_the_disk_is_looked_at_often() {
        let begin = Instant::now();
        let mut due = Due::new(begin);
        // As after a look that was late: retention becomes due between two rounds.
        let looks = (1..=1_000).map(|look| begin + WATCH * look + WATCH / 2);
        let rounds: Vec<bool> = looks.filter_map(|now| due.round(now, false)).collect();
        assert_eq!(rounds.len(), 100);
        assert_eq!(rounds.iter().filter(|retention| **retention).count(), 3);
        assert_eq!(due.round(begin + WATCH * 1_011, true), Some(true));
    }
}
