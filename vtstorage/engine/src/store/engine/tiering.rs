//! Engine methods for cold partitions, which are in object storage.

use super::Engine;
use crate::store::control::tiering::LocalTieringStatus;
use common_cluster::{TieringReport, TieringState};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Engine {
    /// Returns the most recently applied tiering metadata.
    pub fn cold_partitions(&self) -> Arc<TieringState> {
        self.inner.tiering.cold_partitions()
    }

    /// Applies new tiering metadata. Partitions that no longer belong on disk are excluded from new views, and deleted
    /// soon.
    pub fn follow_tiering(&self, days: Arc<TieringState>) {
        *self.inner.tiering.cold_partitions.lock() = days;
    }

    /// Reads or updates this node's tiering status.
    pub fn with_tiering_status<T>(&self, f: impl FnOnce(&mut LocalTieringStatus) -> T) -> T {
        f(&mut self.inner.tiering.local_status.lock())
    }

    /// True if the store has spans on disk or in object storage. A cluster must then be created with its settings.
    pub fn has_spans_in_any_tier(&self) -> bool {
        let stats = self.stats();
        let tiering = self.cold_partitions();
        stats.rows > 0
            || stats.head_rows > 0
            || !tiering.days.is_empty()
            || tiering.to_adopt(Date::MIN).next().is_some()
    }

    /// True if partitions are in object storage, or will move there.
    pub fn uses_tiering(&self) -> bool {
        self.inner.tiering.is_in_use()
    }

    /// Returns this node's tiering report, or `None` without object storage.
    pub fn tiering_report(&self) -> Option<TieringReport> {
        self.with_tiering_status(|status| status.report.clone())
    }

    /// True if this node has verified that no data of an erasure request remains in object storage, or in its caches of
    /// it.
    pub fn is_erased_from_object_storage(&self, erasure_number: u64) -> bool {
        self.cold_partitions().folder.is_none()
            || self.with_tiering_status(|status| status.erased_through >= erasure_number)
    }

    /// True if a tenant's spans of this day are visible or in its trash.
    pub fn retains_tenant_day(&self, tenant: TenantId, day: Date) -> bool {
        day >= self.inner.retention_floor.stored_from().for_tenant(tenant)
    }

    /// Returns the days before `before` that have spans on disk.
    pub fn days_before(&self, before: Date) -> BTreeSet<Date> {
        let view = self.stored_view();
        let early = view.batches().filter(|head| UnixNanos(head.min_start).day() < before);
        let in_heads = early
            .flat_map(|head| &head.batch.rows)
            .map(|row| UnixNanos(row.start).day());
        let days = view.partitions().map(|partition| partition.day).chain(in_heads);
        days.filter(|day| *day < before).collect()
    }
}
