//! Manages the store's disk usage limits. The effective limits are persisted, so that changed flags are detected at
//! startup: see [`DiskLimitState`].
//!
//! The trash counts toward a limit, and is emptied first. But a limit that an operator confirms may be a typo, just
//! like a retention period. So the partitions that it evicts go to the trash, which is then *exempt* from the limit
//! until they have left it.

use crate::store::disk::{families, keys};
use crate::store::inner::StoreInner;
use crate::store::policy::eviction::{DiskUsageLimits, DiskUsageSnapshot, EvictionPlanner};
use crate::store::policy::limits::{DiskLimitState, PendingLimitDetails};
use common_model::date::Date;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;
use vtstorage_disk::error::StorageError;

impl StoreInner {
    /// Loads the persisted limits and compares them with the flags.
    pub(crate) fn load_limits(&self, is_restored: bool) -> Result<(), StorageError> {
        let stored = self
            .rocks
            .db()
            .get_cf(&self.rocks.family(families::META)?, keys::DISK_LIMITS)?;
        let previous = stored.and_then(|bytes| DiskUsageLimits::from_bytes(&bytes));
        // The limits of a backup were confirmed for another disk.
        let previous = previous.filter(|_| !is_restored);
        let is_empty = self.heads.partitions().is_empty() && self.heads.head_stats().rows == 0;
        let requested = DiskUsageLimits {
            max_bytes: self.context.config.retention_max_disk_space_usage_bytes.bytes(),
            max_percent: self.context.config.retention_max_disk_usage_percent,
        };
        let limits = DiskLimitState::at_startup(previous, requested, is_empty);
        *self.limits.lock() = limits;
        let exempt_before = u32::try_from(self.rocks.meta_number(keys::TRASH_EXEMPT_BEFORE)?).unwrap_or_default();
        self.trash_exempt_before.store(exempt_before, Ordering::Release);
        match limits.pending {
            None if previous != Some(limits.effective) => self.persist_limits(limits.effective, Date::MIN),
            Some(_) if is_restored => self.persist_limits(limits.effective, Date::MIN),
            _ => Ok(()),
        }
    }

    /// Durably stores the limits. On a full disk, they are persisted at a later start.
    fn persist_limits(&self, effective: DiskUsageLimits, trash_exempt_before: Date) -> Result<(), StorageError> {
        self.trash_exempt_before.store(trash_exempt_before.0, Ordering::Release);
        let mut batch = WriteBatch::default();
        let meta = self.rocks.family(families::META)?;
        batch.put_cf(&meta, keys::DISK_LIMITS, effective.to_bytes());
        batch.put_cf(
            &meta,
            keys::TRASH_EXEMPT_BEFORE,
            keys::sequence(trash_exempt_before.0.into()),
        );
        match self.rocks.write(batch).and_then(|()| self.rocks.sync()) {
            Err(StorageError::DiskFull(_)) => Ok(()),
            written => written,
        }
    }

    /// Puts the pending limits into effect, on an operator's confirmation.
    pub(crate) fn confirm_limits(&self) -> Result<(), StorageError> {
        // Retention must not see the new limits before it sees that the trash is exempt.
        let _commit = self.blocks.lock_commit();
        let first_kept = self
            .pending_limit
            .lock()
            .as_ref()
            .map_or(Date::MIN, |limit| limit.first_day_kept);
        let first_visible_day = self.retention_floor.first_visible_day();
        // Another node of the cluster may already have caused the partitions to move to the trash.
        let exempt_trash = first_kept > first_visible_day || self.retention_floor.has_evicted_days();
        self.apply_pending_limits(if exempt_trash {
            first_kept.max(first_visible_day)
        } else {
            Date::MIN
        })
    }

    fn apply_pending_limits(&self, trash_exempt_before: Date) -> Result<(), StorageError> {
        let before = *self.limits.lock();
        if before.pending.is_none() {
            return Ok(());
        }
        let limits = before.confirmed();
        *self.limits.lock() = limits;
        self.persist_limits(limits.effective, trash_exempt_before)
    }

    /// True if the trash does not count toward the limits.
    pub(super) fn is_trash_exempt(&self) -> bool {
        self.trash_exempt_before.load(Ordering::Acquire) > 0
    }

    /// Ends the exemption of the trash once the partitions that it was granted for are deleted.
    pub(super) fn end_trash_exemption(&self) -> Result<(), StorageError> {
        if !self.is_trash_exempt() || self.has_days_before(Date(self.trash_exempt_before.load(Ordering::Acquire))) {
            return Ok(());
        }
        let effective = self.limits.lock().effective;
        self.persist_limits(effective, Date::MIN)
    }

    /// Checks whether the pending limits would still delete anything. If not, they take effect without confirmation.
    pub(super) fn check_pending_limits(&self, usage: DiskUsageSnapshot<'_>) -> Result<(), StorageError> {
        let pending = self.limits.lock().pending;
        metrics::gauge!("vt_retention_limit_waiting").set(f64::from(u8::from(pending.is_some())));
        let Some(pending) = pending else { return Ok(()) };
        // Everything on the disk counts here, including files that only this host has.
        let total_usage = DiskUsageSnapshot {
            unrelated_permille: None,
            // It includes space that is only reserved, so a limit could seem to delete nothing.
            rewrite_bytes: 0,
            ..usage
        };
        if total_usage.is_within(pending) {
            return self.apply_pending_limits(Date::MIN);
        }
        let evictions = |usage| {
            EvictionPlanner::default()
                .select_evictions(pending, usage)
                .unwrap_or_default()
        };
        let mut days = evictions(total_usage.without_trash());
        if days.is_empty() {
            days = evictions(total_usage);
        }
        let limit = PendingLimitDetails {
            flag: pending.as_flag(),
            limit: pending.as_limit(),
            days: days.len(),
            first_day_kept: days.last().map_or(Date::MIN, |last| last.saturating_add(1)),
        };
        let has_changed = self.pending_limit.lock().replace(limit.clone()) != Some(limit.clone());
        if has_changed {
            tracing::warn!(
                limit = limit.flag,
                days = limit.days,
                until = days.last().map(Date::to_string),
                "this new limit is already exceeded: it deletes nothing until you confirm it (`vtctl settings` shows \
                 the command)"
            );
        }
        Ok(())
    }
}
