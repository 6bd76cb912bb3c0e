//! The trash of a standalone store, which is persisted next to the data. In a cluster, the trash is part of the cluster
//! state instead.

use common::cluster::{CountdownTick, DefaultRetention, TenantOverrides, TrashState};
use common::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const FORMAT: u32 = 1;
/// Interval at which the elapsed trash time is persisted. At most this much of it is lost when the process exits.
const PERSIST_INTERVAL: Duration = Duration::from_secs(60);

/// The persisted trash state. Days count from 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct TrashRecord {
    format: u32,
    /// The first visible day. The trash ends before it.
    pub(crate) first_day: u32,
    /// Days before this one are in the trash because of a disk usage limit, regardless of their age; 0 if there are
    /// none.
    #[serde(rename = "first_with_room")]
    pub(crate) first_day_with_space: u32,
    #[serde(rename = "bin")]
    pub(crate) trash: TrashState,
}

impl Default for TrashRecord {
    /// The record of a store that has not written one: all expired partitions go to the trash, so that an upgrade
    /// deletes nothing immediately.
    fn default() -> Self {
        Self {
            format: FORMAT,
            first_day: 0,
            first_day_with_space: 0,
            trash: TrashState::default(),
        }
    }
}

/// The trash record, and the in-memory state needed to age and persist it.
#[derive(Debug, Default)]
pub(crate) struct StandaloneTrash {
    pub(crate) record: TrashRecord,
    /// Tenants with their own retention or quota. They are persisted in a separate record: see `standalone_tenants`.
    pub(crate) tenants: TenantOverrides,
    /// The process uptime up to which the trash has been aged.
    aged_until: Duration,
    /// The last persisted state, and the uptime at which it was written.
    persisted: (TrashRecord, TenantOverrides, Duration),
}

impl StandaloneTrash {
    /// Restores the persisted state. A record from a later release is ignored, so partitions stay in the trash longer.
    pub(crate) fn restore(bytes: Option<&[u8]>, tenants: TenantOverrides, uptime: Duration) -> Self {
        let record = bytes.and_then(|bytes| serde_json::from_slice::<TrashRecord>(bytes).ok());
        let record = record.filter(|record| record.format == FORMAT).unwrap_or_default();
        Self {
            persisted: (record.clone(), tenants.clone(), uptime),
            record,
            tenants,
            aged_until: uptime,
        }
    }

    /// Moves days into or out of the trash. `first_day_by_age` is the first day within the retention period, and
    /// `oldest` is the first day that has spans.
    pub(crate) fn apply_retention(&mut self, first_day_by_age: u32, oldest: Option<u32>, today: Option<u32>) {
        let record = &mut self.record;
        let oldest = oldest.unwrap_or(u32::MAX);
        if oldest >= record.first_day_with_space {
            // Those partitions have been deleted, so late spans for them are accepted again while there is free space.
            record.first_day_with_space = 0;
        }
        let first_day = first_day_by_age.max(record.first_day_with_space);
        let previous_first_day = std::mem::replace(&mut record.first_day, first_day);
        record
            .trash
            .update_first_day(previous_first_day, first_day, first_day == record.first_day_with_space);
        record.trash.empty_before(oldest);
        let general = self.default_retention(today);
        self.tenants.apply_defaults(&general);
    }

    /// Returns the retention state of tenants without their own settings.
    pub(crate) fn default_retention(&self, today: Option<u32>) -> DefaultRetention {
        DefaultRetention {
            today,
            first_day: self.record.first_day,
            first_day_by_space: self.record.first_day_with_space,
            trash: self.record.trash.clone(),
        }
    }

    /// Applies `change` to the default trash and to each tenant's trash, to age or empty them.
    pub(crate) fn update_all_trash(&mut self, change: impl Fn(&mut TrashState)) {
        change(&mut self.record.trash);
        self.tenants.update_trash(change);
    }

    /// Ages the trash by the time that the process has run since the last call.
    pub(crate) fn age(&mut self, uptime: Duration, period: Duration, clock: UnixNanos) {
        let elapsed_seconds = uptime.saturating_sub(self.aged_until).as_secs();
        self.aged_until += Duration::from_secs(elapsed_seconds);
        self.update_all_trash(|trash| trash.age(CountdownTick::new(elapsed_seconds, period, clock)));
    }

    /// True if the next start would otherwise miss a change. A later first day need not be persisted, because it is
    /// recomputed at startup.
    pub(crate) fn needs_persisting(&self, uptime: Duration) -> bool {
        let (persisted, tenants, since) = &self.persisted;
        let record = &self.record;
        let stored = |tenants: &TenantOverrides| {
            let entries = tenants.iter();
            entries
                .map(|(tenant, days)| (tenant, days.first_stored_day()))
                .collect::<Vec<_>>()
        };
        let has_aged = record.trash != persisted.trash || self.tenants != *tenants;
        let days = |record: &TrashRecord| {
            record
                .trash
                .batches()
                .iter()
                .map(|batch| batch.days.clone())
                .collect::<Vec<_>>()
        };
        days(record) != days(persisted)
            || record.first_day < persisted.first_day
            || record.first_day_with_space != persisted.first_day_with_space
            || stored(&self.tenants) != stored(tenants)
            || (has_aged && uptime.saturating_sub(*since) >= PERSIST_INTERVAL)
    }

    pub(crate) fn mark_persisted(&mut self, uptime: Duration) {
        self.persisted = (self.record.clone(), self.tenants.clone(), uptime);
    }
}
