//! With which limits of the disk the store lives. What it has lived with is written down, so that others are told from them when
//! it is opened: see [`DiskLimits`].
//!
//! The bin counts for a limit, and is emptied first. But a limit that an operator accepts may be a typo like a retention: the days
//! that it takes go into the bin, which is *spared*, and does not count, until they have left it.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::policy::limits::{DiskLimits, WaitingLimit};
use crate::engine::store::policy::space::{Bounds, SpaceKeeper, Usage};
use common::date::Date;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;

impl StoreInner {
    /// Compares the flags with what the store has lived with.
    pub(crate) fn recall_limits(&self) -> Result<(), StorageError> {
        let stored = self
            .rocks
            .db()
            .get_cf(&self.rocks.family(families::META)?, keys::DISK_LIMITS)?;
        let lived = stored.and_then(|bytes| Bounds::from_bytes(&bytes));
        let is_empty = self.heads.partitions().is_empty() && self.heads.head_stats().rows == 0;
        let asked = Bounds {
            max_bytes: self.config.retention_max_disk_space_usage_bytes.bytes(),
            max_percent: self.config.retention_max_disk_usage_percent,
        };
        let limits = DiskLimits::opened(lived, asked, is_empty);
        *self.limits.lock() = limits;
        let spared = u32::try_from(self.rocks.meta_number(keys::SPARED)?).unwrap_or_default();
        self.spared_before.store(spared, Ordering::Release);
        match limits.waiting {
            None if lived != Some(limits.held) => self.remember_limits(limits.held, 0),
            _ => Ok(()),
        }
    }

    /// On a full disk it is remembered at a later start.
    fn remember_limits(&self, held: Bounds, spared_before: u32) -> Result<(), StorageError> {
        self.spared_before.store(spared_before, Ordering::Release);
        let (mut batch, meta) = (WriteBatch::default(), self.rocks.family(families::META)?);
        batch.put_cf(&meta, keys::DISK_LIMITS, held.to_bytes());
        batch.put_cf(&meta, keys::SPARED, keys::sequence(spared_before.into()));
        match self.rocks.write(batch) {
            Err(StorageError::Full(_)) => Ok(()),
            written => written,
        }
    }

    /// An operator has what waits hold from now on.
    pub(crate) fn accept_limits(&self) -> Result<(), StorageError> {
        // Retention must not find the new limits before it finds that the bin is spared.
        let _commit = self.commit.lock();
        let first_kept = self
            .waiting_limit
            .lock()
            .as_ref()
            .map_or(0, |limit| limit.first_day_kept);
        let first_shown = self.retention_floor.first_day();
        // Another node of the cluster may have had the days put into the bin already.
        let spares = first_kept > first_shown || self.retention_floor.has_days_for_room();
        self.hold_waiting_limits(if spares { first_kept.max(first_shown) } else { 0 })
    }

    fn hold_waiting_limits(&self, spared_before: u32) -> Result<(), StorageError> {
        let before = *self.limits.lock();
        if before.waiting.is_none() {
            return Ok(());
        }
        let limits = before.accepted();
        *self.limits.lock() = limits;
        self.remember_limits(limits.held, spared_before)
    }

    /// Whether the bin does not count for the limits.
    pub(super) fn spares_bin(&self) -> bool {
        self.spared_before.load(Ordering::Acquire) > 0
    }

    /// Has the bin count again once the days are deleted that it was spared for.
    pub(super) fn end_sparing(&self) -> Result<(), StorageError> {
        if !self.spares_bin() || self.has_days_before(self.spared_before.load(Ordering::Acquire)) {
            return Ok(());
        }
        let held = self.limits.lock().held;
        self.remember_limits(held, 0)
    }

    /// Looks whether what waits would still delete anything: if not, nobody has to be asked.
    pub(super) fn look_at_waiting_limits(&self, usage: Usage<'_>) -> Result<(), StorageError> {
        let waiting = self.limits.lock().waiting;
        metrics::gauge!("vt_retention_limit_waiting").set(f64::from(u8::from(waiting.is_some())));
        let Some(waiting) = waiting else { return Ok(()) };
        // All that is on the disk counts here, also what only this host has.
        let all = Usage {
            foreign_permille: None,
            ..usage
        };
        if all.is_within(waiting) {
            return self.hold_waiting_limits(0);
        }
        let surplus = |usage| SpaceKeeper::default().surplus(waiting, usage).unwrap_or_default();
        let mut days = surplus(all.without_bin());
        if days.is_empty() {
            days = surplus(all);
        }
        let limit = WaitingLimit {
            flag: waiting.as_flag(),
            limit: waiting.as_limit(),
            days: days.len(),
            first_day_kept: days.last().map_or(0, |last| last.saturating_add(1)),
        };
        let is_news = self.waiting_limit.lock().replace(limit.clone()) != Some(limit.clone());
        if is_news {
            tracing::warn!(
                limit = limit.flag,
                days = limit.days,
                until = days.last().map(|day| Date(*day).to_string()),
                "this new limit is already exceeded: it deletes nothing until you confirm it (`vtctl settings` shows \
                 the command)"
            );
        }
        Ok(())
    }
}
