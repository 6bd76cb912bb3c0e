//! Which days the store accepts spans for, and which it keeps on disk.

use super::context::StoreContext;
use super::retention_floor::RetentionFloor;
use super::tiering::TieringControl;
use crate::store::policy::first_days::TenantFirstDays;
use crate::store::policy::retention::IngestWindow;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::today::CurrentTimeBounds;
use std::sync::Arc;
use std::time::Duration;

/// A read-only view of the retention and tiering state, for the write path and for flushes.
#[derive(Debug)]
pub(crate) struct RetainedDays {
    context: Arc<StoreContext>,
    retention_floor: Arc<RetentionFloor>,
    tiering: Arc<TieringControl>,
}

impl RetainedDays {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        retention_floor: Arc<RetentionFloor>,
        tiering: Arc<TieringControl>,
    ) -> Self {
        Self {
            context,
            retention_floor,
            tiering,
        }
    }

    /// Returns the first visible day of each tenant.
    pub(crate) fn visible_from(&self) -> Arc<TenantFirstDays> {
        self.retention_floor.visible_from()
    }

    /// Returns the first day of each tenant that is visible or in the trash.
    pub(crate) fn stored_from(&self) -> Arc<TenantFirstDays> {
        self.retention_floor.stored_from()
    }

    /// Returns the earliest and latest possible value of the current time.
    pub(crate) fn now(&self) -> CurrentTimeBounds {
        CurrentTimeBounds::new(self.context.now(), self.retention_floor.today())
    }

    /// Like [`Self::window`], for a specific tenant. If it has its own retention, a day may have expired since its
    /// spans were validated. Such spans are accepted, but not visible.
    pub(crate) fn window_for_tenant(&self, tenant: TenantId) -> IngestWindow {
        let mut window = self.window();
        if let Some(tenant_retention) = self.retention_floor.tenants().get(tenant) {
            window.first_day = window.first_day.min(tenant_retention.first_day.saturating_sub(1));
        }
        window
    }

    /// Returns the start times that are currently accepted from tenants without their own settings. It excludes spans
    /// that would be hidden immediately.
    pub(crate) fn window(&self) -> IngestWindow {
        let first_visible_day = self.retention_floor.visible_from().default_day();
        let Some(retention) = self.retention_floor.standalone_retention() else {
            return IngestWindow::from_day(first_visible_day);
        };
        let mut window = self.window_for_retention(retention);
        window.first_day = window.first_day.max(first_visible_day);
        window
    }

    /// Returns the window of a standalone store with this retention, based only on the age of spans.
    pub(crate) fn window_for_retention(&self, retention: Duration) -> IngestWindow {
        IngestWindow::around(
            self.now(),
            retention,
            self.context.config.future_retention.as_duration(),
        )
    }

    /// Returns the first day that belongs on disk. Earlier days have expired, or are only in object storage.
    pub(crate) fn first_day_on_disk(&self) -> Date {
        self.retention_floor
            .first_stored_day()
            .max(self.tiering.cold_partitions().first_day_on_disk)
    }

    /// Like [`Self::first_day_on_disk`], for the spans of one tenant.
    pub(crate) fn first_day_on_disk_for(&self, tenant: TenantId) -> Date {
        self.stored_from().for_tenant(tenant).max(self.first_day_on_disk())
    }

    /// Returns the first day that no finished or running upload covers. An upload also covers the following days, which
    /// it skips if they are empty.
    pub(crate) fn first_day_after_uploads(&self) -> Date {
        let tiering = self.tiering.cold_partitions();
        let upload = tiering.current_upload();
        tiering
            .moved_before
            .max(upload.map_or(Date::MIN, |upload| upload.next_day))
    }
}
