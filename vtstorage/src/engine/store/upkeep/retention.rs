//! Dropping days that have left the bin, or have to make room. Which ones is decided by `policy::retention` and `policy::space`.

use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::PartitionView;
use crate::engine::store::policy::room::{headroom, room, shortage};
use crate::engine::store::policy::space::{Bounds, DaySize, Usage, Useless};
use crate::engine::store::setup::disk_space::DiskSpace;
use common::cluster::Room;
use common::date::Date;
use common::ids::TenantId;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// To drop a day takes some space itself, for its record and for lists of what is left.
const TO_DROP: u64 = 1 << 20;

impl StoreInner {
    /// Whether retention is not to wait for its next round: days have left the bin or gone into it, or its space is needed.
    pub(super) fn is_retention_urgent(&self) -> bool {
        let disk = *self.disk.lock();
        self.retention_floor.take_change()
            || self.has_days_before(self.first_day_on_disk())
            || self.needed_of_bin(disk) > 0
    }

    pub(super) fn has_days_before(&self, day: u32) -> bool {
        let partitions = self.heads.partitions();
        partitions.first_key_value().is_some_and(|(first, _)| *first < day)
    }

    /// How many bytes the bin has to give back, so that the disk does not refuse spans because of it.
    fn needed_of_bin(&self, disk: DiskSpace) -> u64 {
        match self.has_days_before(self.retention_floor.first_day()) {
            true => shortage(disk, self.disk_floor()),
            false => 0,
        }
    }

    /// Retires partitions that have left the bin, or have to make room.
    pub(super) fn apply_retention(&self, disk: DiskSpace) -> Result<(), StorageError> {
        let _commit = self.commit.lock();
        self.drop_gone_days()?;
        self.expiry.signal.raise();
        self.end_sparing()?;
        self.make_room(disk)
    }

    fn drop_gone_days(&self) -> Result<(), StorageError> {
        let first = self.first_day_on_disk();
        let days: Vec<u32> = self.heads.partitions().range(..first).map(|(day, _)| *day).collect();
        for day in days {
            tracing::info!(day = %Date(day), "dropping a partition that is no longer retained on disk");
            self.drop_day(day)?;
        }
        // Also of days without files here: they were given up to be fetched anew, or dropped when the process was stopped.
        self.damages.forget_before(first);
        Ok(())
    }

    fn drop_day(&self, day: u32) -> Result<(), StorageError> {
        let free = self.disk.lock().free;
        if free < TO_DROP && self.rocks.directory().reserve.give_back() {
            self.disk.lock().free = TO_DROP;
        }
        self.retire_partition(day)?;
        self.counters.dropped_partitions.increment();
        self.damages.forget_day(day);
        Ok(())
    }

    /// Has the oldest days give way where more is used than the flags allow, and the bin also where the disk is nearly full: at once,
    /// or in a cluster when all nodes agree.
    fn make_room(&self, disk: DiskSpace) -> Result<(), StorageError> {
        let (limits, needed) = (*self.limits.lock(), self.needed_of_bin(disk));
        let has_limits = limits.held != Bounds::default() || limits.waiting.is_some();
        // Whole days of the bin go first: that takes no work.
        let is_short = needed == 0 && shortage(disk, self.disk_floor()) > 0 && self.has_rows_out_of_sight()?;
        // Space that was given up is not free yet.
        if (!has_limits && needed == 0 && !is_short) || !self.retired.lock().partitions.is_empty() {
            self.retention_floor.ask_for_room(None, None);
            return Ok(());
        }
        let days = self.day_sizes()?;
        let usage = Usage {
            days: &days,
            first_shown: self.retention_floor.first_day(),
            disk,
            hints: self.hint_bytes(),
            today: self.now().earliest.day(),
            // In a cluster none counts before the others have said what they have.
            foreign_permille: self
                .retention_floor
                .is_agreed()
                .then(|| self.space.lock().foreign_permille),
        };
        let surplus = match has_limits {
            true => self.beyond_limits(usage, limits.held)?,
            false => Vec::new(),
        };
        if self.moved.is_in_use() {
            self.keep_days_for_bucket(!surplus.is_empty());
            return Ok(());
        }
        let (binned, mut shown): (Vec<u32>, Vec<u32>) = surplus.into_iter().partition(|day| *day < usage.first_shown);
        let last_binned = binned.last().copied().max(usage.last_of_bin_to_free(needed));
        let mut bin_before = last_binned.map(|last| last.saturating_add(1));
        if is_short || (!shown.is_empty() && !self.spares_bin() && self.has_rows_out_of_sight()?) {
            // What tenants no longer see goes before any day that one of them does, unless it cannot be deleted.
            bin_before = Some(self.retention_floor.shown().latest());
            if !self.expiry.has_failed.load(Ordering::Relaxed) {
                shown.clear();
            }
        }
        if let Some(before) = bin_before.filter(|before| *before != self.retention_floor.bin_needed_before()) {
            tracing::warn!(
                before = %Date(before), free_bytes = disk.free,
                "deleting partitions from the trash early: their disk space is needed"
            );
        }
        if self.retention_floor.is_agreed() {
            let first_day = shown.last().map(|last| last.saturating_add(1));
            self.retention_floor.ask_for_room(bin_before, first_day);
            return Ok(());
        }
        if let Some(before) = bin_before {
            self.keep_bin(|own| own.change_bins(|bin| bin.empty_before(before)))?;
        }
        self.give_up_days(&shown, limits.held, disk)?;
        self.drop_gone_days()
    }

    /// Days go oldest first, so to give up one on the disk would delete all in the bucket, and those of its bin. That frees nothing: days
    /// make room by being moved, and a disk that fills before that refuses spans.
    fn keep_days_for_bucket(&self, is_beyond_limit: bool) {
        self.retention_floor.ask_for_room(None, None);
        if is_beyond_limit {
            metrics::gauge!("vt_retention_blocked").set(1.0);
            tracing::warn!(
                "disk usage exceeds the configured limit, but the limit deletes no partitions while tiered storage is \
                 in use: lower --bucket.after"
            );
        }
    }

    /// Whether days that some tenants see take space for spans that other tenants do not see any more.
    fn has_rows_out_of_sight(&self) -> Result<bool, StorageError> {
        let (shown, partitions) = (self.retention_floor.shown(), self.heads.partitions());
        let shared = partitions.range(shown.earliest()..shown.latest());
        let mut blocks = shared.flat_map(|(_, partition)| &partition.blocks);
        let is_hidden = |tenant: &TenantId, day| day < shown.of(*tenant);
        let in_blocks = blocks.any(|block| block.summary.tenants.iter().any(|tenant| is_hidden(tenant, block.day)));
        Ok(in_blocks || !self.rocks.unreclaimed()?.is_empty())
    }

    /// The days for which the limits that hold leave no room: of the bin, or else of those that are shown.
    fn beyond_limits(&self, usage: Usage<'_>, bounds: Bounds) -> Result<Vec<u32>, StorageError> {
        self.look_at_waiting_limits(usage)?;
        self.announce(usage.without_bin(), bounds);
        let counted = if self.spares_bin() { usage.without_bin() } else { usage };
        let surplus = self.space.lock().surplus(bounds, counted);
        self.tell_of_useless(surplus.as_ref().err().copied());
        Ok(surplus.unwrap_or_default())
    }

    /// A store that is alone gives up days that are shown. They go into the bin where that does not count for the limits; else
    /// their space is needed.
    fn give_up_days(&self, days: &[u32], bounds: Bounds, disk: DiskSpace) -> Result<(), StorageError> {
        for day in days {
            tracing::warn!(
                day = %Date(*day),
                free_bytes = disk.free,
                "deleting a partition before its retention ends: disk usage exceeds {}",
                bounds.flag()
            );
        }
        match days.last().filter(|_| self.spares_bin()) {
            Some(last) => self.keep_bin(|own| own.record.first_with_room = last.saturating_add(1)),
            None => days.iter().try_for_each(|day| self.drop_day(*day)),
        }
    }

    fn hint_bytes(&self) -> u64 {
        self.hints.targets().iter().map(|(_, count, _)| count.bytes).sum()
    }

    /// How much room the disk has for spans, if it may be full to so many percent. The bin counts as free: it gives way before
    /// slots are moved for it.
    pub(crate) fn room(&self, max_percent: u8) -> Room {
        let first_shown = self.retention_floor.first_day();
        let (binned, data) = (
            self.bytes_of(&(0..first_shown)),
            self.bytes_of(&(first_shown..u32::MAX)),
        );
        let disk = self.disk.lock().freed(binned);
        let headroom = headroom(disk.total, max_percent);
        room(disk, data, self.hint_bytes(), self.limits.lock().held, headroom)
    }

    /// Tells that days will have to make room soon, before they do.
    fn announce(&self, usage: Usage<'_>, bounds: Bounds) {
        let part = usage.part_of(bounds);
        metrics::gauge!("vt_retention_disk_limit_used_ratio").set(part);
        if self.space.lock().announces(part) {
            let oldest = usage.days.first().map(|size| Date(size.day).to_string());
            tracing::warn!(
                oldest,
                limit = bounds.as_flag(),
                free_bytes = usage.disk.free,
                "spans will soon reach the disk usage limit: the oldest partition will then be deleted before its \
                 retention ends"
            );
        }
    }

    fn tell_of_useless(&self, why: Option<Useless>) {
        metrics::gauge!("vt_retention_blocked").set(f64::from(u8::from(why.is_some())));
        let is_news = self.space.lock().note(why);
        if let Some(why) = why.filter(|_| is_news) {
            tracing::warn!(%why, "disk usage exceeds the configured limit, and dropping old partitions would free no space");
        }
    }

    pub(crate) fn day_sizes(&self) -> Result<Vec<DaySize>, StorageError> {
        let files = self.rocks.file_sizes()?;
        let size = |view: &Arc<PartitionView>| {
            let families = [&view.partition.chunks, &view.partition.index];
            let sizes = families.into_iter().filter_map(|name| files.get(name));
            let (bytes, held) = sizes.fold((0, 0), |(bytes, held), size| (bytes + size.bytes, held + size.held));
            DaySize {
                day: view.day,
                bytes,
                held,
            }
        };
        Ok(self.heads.partitions().values().map(size).collect())
    }
}
