//! Drops partitions that have left the trash, or must be evicted to free space. `policy::retention` and
//! `policy::eviction` decide which ones.

use crate::store::disk::compaction::CompactionReason;
use crate::store::inner::StoreInner;
use crate::store::memory::view::PartitionView;
use crate::store::policy::capacity::free_space_deficit;
use crate::store::policy::eviction::{DiskUsageLimits, DiskUsageSnapshot, EvictionBlocker, PartitionFileSize};
use crate::store::setup::disk_space::DiskSpace;
use common_cluster::ClusterCommand;
use common_model::date::Date;
use common_model::ids::TenantId;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Free space needed to drop a partition, for its state record and for the lists of remaining files.
const FREE_BYTES_NEEDED_TO_DROP: u64 = 1 << 20;

impl StoreInner {
    /// True if retention must not wait for its next round: partitions have entered or left the trash, or its space is
    /// needed.
    pub(super) fn is_retention_urgent(&self) -> bool {
        let disk = self.disk.space();
        self.retention_floor.take_change()
            || self.has_days_before(self.retained_days.first_day_on_disk())
            || self.bytes_needed_from_trash(disk) > 0
    }

    pub(super) fn has_days_before(&self, day: Date) -> bool {
        let partitions = self.heads.partitions();
        partitions.first_key_value().is_some_and(|(first, _)| *first < day)
    }

    /// Returns how many bytes of the trash must be freed, so that it does not cause spans to be rejected.
    fn bytes_needed_from_trash(&self, disk: DiskSpace) -> u64 {
        if self.has_days_before(self.retention_floor.first_visible_day()) {
            self.space_deficit(disk)
        } else {
            0
        }
    }

    fn space_deficit(&self, disk: DiskSpace) -> u64 {
        let floor = self.disk.floor();
        // This runs often, and counting the temporary bytes lists all blocks.
        if free_space_deficit(disk, floor) == 0 {
            return 0;
        }
        free_space_deficit(disk.after_freeing(self.temporary_bytes(disk)), floor)
    }

    /// Returns the space that background work will give back, so that nothing is deleted for it. It is at most the space
    /// that is left for writes, so a deletion still comes before a rejection.
    fn temporary_bytes(&self, disk: DiskSpace) -> u64 {
        let bytes = self.reclaimer.temporary_bytes() + self.expiry.pending_copy_bytes();
        bytes.min(disk.free.saturating_sub(self.disk.floor()))
    }

    /// Retires the partitions that have left the trash, or must be evicted to free space.
    pub(super) fn apply_retention(&self, disk: DiskSpace) -> Result<(), StorageError> {
        let _commit = self.blocks.lock_commit();
        self.drop_expired_partitions()?;
        self.expiry.wake();
        self.end_trash_exemption()?;
        self.free_disk_space(disk)
    }

    fn drop_expired_partitions(&self) -> Result<(), StorageError> {
        let first_day = self.retained_days.first_day_on_disk();
        let days: Vec<Date> = self
            .heads
            .partitions()
            .range(..first_day)
            .map(|(day, _)| *day)
            .collect();
        for day in &days {
            tracing::info!(%day, "dropping a partition that is no longer retained on disk");
        }
        self.drop_partitions(&days)?;
        // This includes days without local files: they were discarded for a repair, or were being dropped when the
        // process stopped.
        self.blocks.corruption().forget_before(first_day);
        Ok(())
    }

    fn drop_partitions(&self, days: &[Date]) -> Result<(), StorageError> {
        if days.is_empty() {
            return Ok(());
        }
        let free = self.disk.space().free;
        if free < FREE_BYTES_NEEDED_TO_DROP && self.rocks.directory().reserve.release_step() {
            self.disk.set_free_bytes(FREE_BYTES_NEEDED_TO_DROP);
        }
        self.blocks.retire_partitions(days)?;
        self.context.counters.dropped_partitions.add(days.len() as u64);
        for day in days {
            self.blocks.corruption().forget_day(*day);
        }
        Ok(())
    }

    /// Evicts the oldest partitions if usage exceeds the limits, and also empties the trash if the disk is nearly full.
    /// A standalone store does so immediately; a cluster node waits for the cluster's decision.
    fn free_disk_space(&self, disk: DiskSpace) -> Result<(), StorageError> {
        let limits = *self.limits.lock();
        let needed = self.bytes_needed_from_trash(disk);
        let has_limits = limits.effective != DiskUsageLimits::default() || limits.pending.is_some();
        // Whole partitions in the trash go first, because dropping them is cheap.
        let is_short = needed == 0 && self.space_deficit(disk) > 0 && self.has_hidden_tenant_rows()?;
        // The space of retired partitions has not been freed yet.
        if (!has_limits && needed == 0 && !is_short) || self.blocks.has_retired_partitions() {
            self.retention_floor.request_space(None, None);
            return Ok(());
        }
        // After a start, an excess may be foreign rows that are not counted yet. Even a full disk waits for the count,
        // because an eviction deletes on all nodes. This is read before the counts, which may be finishing.
        let is_counting = self.retention_floor.is_cluster_managed() && !self.blocks.foreign_rows().is_complete();
        let days = self.partition_sizes()?;
        let usage = DiskUsageSnapshot {
            days: &days,
            first_visible_day: self.retention_floor.first_visible_day(),
            disk,
            hints: self.hint_bytes(),
            rewrite_bytes: self.temporary_bytes(disk) + self.foreign_usage(&(Date::MIN..Date::MAX)).bytes,
            today: self.retained_days.now().earliest.day(),
            unrelated_permille: self.unrelated_permille(),
        };
        if has_limits {
            self.check_pending_limits(usage)?;
        }
        let evicted = if has_limits && !is_counting {
            self.partitions_over_limit(usage, limits.effective)
        } else {
            Vec::new()
        };
        if self.tiering.is_in_use() {
            self.skip_eviction_for_tiering(!evicted.is_empty());
            return Ok(());
        }
        let (trashed, mut visible): (Vec<Date>, Vec<Date>) =
            evicted.into_iter().partition(|day| *day < usage.first_visible_day);
        let last_trashed = trashed.last().copied().max(usage.last_trashed_day_to_free(needed));
        let mut trash_before = last_trashed.map(|last| last.saturating_add(1));
        if is_short || (!visible.is_empty() && !self.is_trash_exempt() && self.has_hidden_tenant_rows()?) {
            // Spans that are hidden from their tenants are deleted before any visible partition, unless their deletion
            // is failing.
            trash_before = Some(self.retention_floor.visible_from().latest());
            if !self.expiry.has_failed() {
                visible.clear();
            }
        }
        if let Some(before) = trash_before.filter(|before| *before != self.retention_floor.trash_needed_before()) {
            tracing::warn!(
                %before, free_bytes = disk.free,
                "deleting partitions from the trash early: their disk space is needed"
            );
        }
        if self.retention_floor.is_cluster_managed() {
            let first_day = visible.last().map(|last| last.saturating_add(1));
            self.retention_floor.request_space(trash_before, first_day);
            return Ok(());
        }
        if let Some(before) = trash_before {
            self.apply_to_free_space(&ClusterCommand::EmptyTrash { before })?;
        }
        self.evict_partitions(&visible, limits.effective, disk)?;
        self.drop_expired_partitions()
    }

    /// Skips eviction while tiering is in use. Partitions are deleted oldest first, so evicting a local one would
    /// delete all cold partitions, including those in the trash, which frees no disk space. Space is freed by moving
    /// partitions instead, and a disk that fills up before that rejects spans.
    fn skip_eviction_for_tiering(&self, is_beyond_limit: bool) {
        self.retention_floor.request_space(None, None);
        if is_beyond_limit {
            metrics::gauge!("vt_retention_blocked").set(1.0);
            tracing::warn!(
                "disk usage exceeds the configured limit, but the limit deletes no partitions while tiered storage is \
                 in use: lower --bucket.after"
            );
        }
    }

    /// True if partitions that are visible to some tenants use space for spans that are hidden from other tenants.
    fn has_hidden_tenant_rows(&self) -> Result<bool, StorageError> {
        let visible_from = self.retention_floor.visible_from();
        let partitions = self.heads.partitions();
        let shared = partitions.range(visible_from.earliest()..visible_from.latest());
        let mut blocks = shared.flat_map(|(_, partition)| &partition.blocks);
        let is_hidden = |tenant: &TenantId, day| day < visible_from.for_tenant(*tenant);
        let in_blocks = blocks.any(|block| block.summary.tenants.iter().any(|tenant| is_hidden(tenant, block.day)));
        Ok(in_blocks || !self.rocks.days_to_compact(CompactionReason::Expiry)?.is_empty())
    }

    /// Returns the partitions that exceed the effective limits: from the trash or, if that is empty, visible ones.
    fn partitions_over_limit(&self, usage: DiskUsageSnapshot<'_>, limits: DiskUsageLimits) -> Vec<Date> {
        self.warn_if_near_limit(usage.without_trash(), limits);
        let counted = if self.is_trash_exempt() {
            usage.without_trash()
        } else {
            usage
        };
        let evicted = self.eviction.lock().select_evictions(limits, counted);
        self.report_eviction_blocker(evicted.as_ref().err().copied());
        evicted.unwrap_or_default()
    }

    /// Evicts visible partitions of a standalone store. They go to the trash if that is exempt from the limits;
    /// otherwise they pass through it at once, because their space is needed. The state changes before any file is
    /// dropped, so that no query misses them without a caveat.
    fn evict_partitions(&self, days: &[Date], limits: DiskUsageLimits, disk: DiskSpace) -> Result<(), StorageError> {
        for day in days {
            tracing::warn!(
                %day,
                free_bytes = disk.free,
                "deleting a partition before its retention ends: disk usage exceeds {}",
                limits.flag_name()
            );
        }
        let Some(before) = days.last().map(|last| last.saturating_add(1)) else {
            return Ok(());
        };
        self.apply_to_free_space(&ClusterCommand::SetOldestDay(before))?;
        if !self.is_trash_exempt() {
            self.apply_to_free_space(&ClusterCommand::EmptyTrash { before })?;
        }
        Ok(())
    }

    /// Changes the state of a standalone store. A rejection is not an error: a partition may have become cold since the
    /// eviction was planned.
    fn apply_to_free_space(&self, command: &ClusterCommand) -> Result<(), StorageError> {
        if let Err(rejection) = self.apply_standalone(command)? {
            tracing::warn!(why = %rejection, "cannot evict partitions to free disk space");
        }
        Ok(())
    }

    pub(super) fn hint_bytes(&self) -> u64 {
        self.hints.targets().iter().map(|(_, count, _)| count.bytes).sum()
    }

    /// Warns in advance that partitions will soon be evicted.
    fn warn_if_near_limit(&self, usage: DiskUsageSnapshot<'_>, limits: DiskUsageLimits) {
        let used_ratio = usage.used_ratio(limits);
        metrics::gauge!("vt_retention_disk_limit_used_ratio").set(used_ratio);
        if self.eviction.lock().should_warn(used_ratio) {
            let oldest = usage.days.first().map(|size| size.day.to_string());
            tracing::warn!(
                oldest,
                limit = limits.as_flag(),
                free_bytes = usage.disk.free,
                "spans will soon reach the disk usage limit: the oldest partition will then be deleted before its \
                 retention ends"
            );
        }
    }

    fn report_eviction_blocker(&self, why: Option<EvictionBlocker>) {
        metrics::gauge!("vt_retention_blocked").set(f64::from(u8::from(why.is_some())));
        let has_changed = self.eviction.lock().set_blocker(why);
        if let Some(why) = why.filter(|_| has_changed) {
            tracing::warn!(%why, "disk usage exceeds the configured limit, and dropping old partitions would free no space");
        }
    }

    pub(crate) fn partition_sizes(&self) -> Result<Vec<PartitionFileSize>, StorageError> {
        let files = self.rocks.file_sizes()?;
        let size = |view: &Arc<PartitionView>| {
            let families = [&view.partition.chunks, &view.partition.index];
            let sizes = families.into_iter().filter_map(|name| files.get(name));
            let (bytes, linked_bytes) = sizes.fold((0, 0), |(bytes, linked_bytes), size| {
                (bytes + size.bytes, linked_bytes + size.linked_bytes)
            });
            PartitionFileSize {
                day: view.day,
                bytes,
                linked_bytes,
            }
        };
        Ok(self.heads.partitions().values().map(size).collect())
    }
}
