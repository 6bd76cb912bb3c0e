//! Serves hidden data again once it is readable. A failed read does not tell a bad sector from a volume that has lost
//! its connection, so every damaged part is read again until it verifies, is repaired, or expires. That includes parts
//! from before a restart, and those whose loss was accepted.
//!
//! # Locks
//! The retry lock of the corruption tracker is held for one part. It is verified without any other lock. Under the
//! commit lock, it must then still be in the record, because a repair may have deleted it.

mod block;
mod index;
#[cfg(test)]
mod tests;

use crate::store::control::background;
use crate::store::corruption::Scrubber;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::inner::StoreInner;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;

/// The shortest and the longest time between two attempts to read a part.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(600);
/// The delay is the time for which a part has been failing, divided by this. It is also at least this multiple of the
/// duration of the attempt, because a bad sector can keep a disk busy for seconds.
const BACKOFF_FACTOR: u32 = 10;

/// When a part is read next.
struct RetrySchedule {
    first_attempt: Instant,
    next_attempt: Instant,
}

impl RetrySchedule {
    fn due_at(now: Instant) -> Self {
        Self {
            first_attempt: now,
            next_attempt: now,
        }
    }

    fn record_failure(&mut self, started: Instant) {
        let delay = (self.first_attempt.elapsed() / BACKOFF_FACTOR).max(started.elapsed() * BACKOFF_FACTOR);
        self.next_attempt = Instant::now() + delay.min(MAX_RETRY_DELAY);
    }
}

impl StoreInner {
    /// Main loop of the retry thread.
    pub(crate) fn run_retries(&self) {
        background::lower_thread_priority();
        let corruption = self.blocks.corruption();
        let mut schedules = BTreeMap::new();
        loop {
            self.retry_due_parts(&mut schedules);
            schedules.retain(|part, _| corruption.contains(part));
            if !corruption.retry_signal.wait(MIN_RETRY_DELAY) {
                return;
            }
        }
    }

    /// Reads all hidden parts now, and serves those that verify.
    pub(crate) fn retry_hidden_parts(&self) {
        self.retry_due_parts(&mut BTreeMap::new());
    }

    fn retry_due_parts(&self, schedules: &mut BTreeMap<CorruptPart, RetrySchedule>) {
        let corruption = self.blocks.corruption();
        let mut days = BTreeSet::new();
        let mut parts = corruption.parts_to_retry();
        while let Some(part) = parts.pop_first() {
            let started = Instant::now();
            let schedule = schedules.entry(part.clone()).or_insert(RetrySchedule::due_at(started));
            if started < schedule.next_attempt || self.context.is_closed() {
                continue;
            }
            if let Err(error) = self.reinstate(&part) {
                tracing::debug!(%error, day = %part.day, block = part.block, "damaged data is still unreadable");
                schedule.record_failure(started);
                continue;
            }
            days.insert(part.day);
            if part.is_index() {
                // It may list further blocks.
                parts.extend(corruption.parts_to_retry().into_iter().filter(|other| *other > part));
            }
        }
        if !days.is_empty() {
            self.merges.retry_failed(&self.heads);
        }
        for day in days {
            self.scrubber().resume_compactions(day, f64::INFINITY);
        }
    }

    /// Serves a part again if it verifies.
    fn reinstate(&self, part: &CorruptPart) -> Result<(), StorageError> {
        let _retry_guard = self.blocks.corruption().retry_lock.lock();
        if !self.blocks.corruption().contains(part) {
            return Ok(());
        }
        match part.block {
            Some(id) => self.reinstate_block(part, BlockId(id))?,
            None => self.reinstate_index(part)?,
        }
        tracing::warn!(day = %part.day, block = part.block, "damaged data is readable again, and is served");
        Ok(())
    }

    fn scrubber(&self) -> Scrubber {
        Scrubber::new(self.context.clone(), self.blocks.clone())
    }
}

/// The error for a part whose partition is being deleted.
fn missing_partition() -> StorageError {
    StorageError::corrupt("partition", "not found")
}
