//! The store's copy of the retention state: the reference date, the first visible day, and the trash before it. The
//! cluster or the standalone metadata store decides them. A cluster member that is short of disk space does not drop a
//! partition on its own, because its replicas would diverge. It asks the cluster to retain less, and then all nodes
//! drop the partition.
//!
//! Tenants may have their own retention. Operations on whole partitions follow the tenant with the longest one.

use crate::store::policy::first_days::TenantFirstDays;
use common_cluster::{ClusterState, TenantOverrides, TenantRetention, TrashState};
use common_model::date::Date;
use common_model::ids::TenantId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// The retained days, and this node's requests for disk space.
#[derive(Debug, Default)]
pub(crate) struct RetentionFloor {
    state: Mutex<RetentionFloorState>,
    /// See [`ClusterState::evicted_within_retention`].
    evicted_before: Mutex<TenantFirstDays>,
    /// True if days have moved into or out of the trash since retention was last applied.
    is_changed: AtomicBool,
    /// The first day that this node has disk space for; 0 if it has space for all.
    first_day_with_space: AtomicU32,
    /// This node needs the space of the trashed days before this one; 0 if it needs none.
    trash_needed_before: AtomicU32,
    /// Version of the last cluster state that was applied. Held while one is applied, and acquired before `state`.
    pub(crate) followed_version: Mutex<u64>,
    /// Process uptime at the last warning that the clock differs from the reference date.
    pub(crate) last_clock_warning: Mutex<Option<Duration>>,
}

#[derive(Debug, Default)]
struct RetentionFloorState {
    is_cluster_managed: bool,
    /// The day from which the age of spans is counted; `None` if the cluster has not agreed on one yet.
    today: Option<Date>,
    /// The retention of a standalone store, which rejects older spans itself. In a cluster the insert nodes do.
    standalone_retention: Option<Duration>,
    /// The trash of tenants without their own settings.
    trash: TrashState,
    tenants: Arc<TenantOverrides>,
    visible_from: Arc<TenantFirstDays>,
    stored_from: Arc<TenantFirstDays>,
}

impl RetentionFloorState {
    fn new(first_day: Date, trash: TrashState, tenants: Arc<TenantOverrides>, today: Option<Date>) -> Self {
        Self {
            is_cluster_managed: true,
            today,
            standalone_retention: None,
            visible_from: TenantFirstDays::new(first_day, &tenants, |days| days.first_day).into(),
            stored_from: TenantFirstDays::new(
                trash.first_stored_day(first_day),
                &tenants,
                TenantRetention::first_stored_day,
            )
            .into(),
            trash,
            tenants,
        }
    }
}

impl RetentionFloor {
    /// Returns the reference date for retention.
    pub(crate) fn today(&self) -> Option<Date> {
        self.state.lock().today
    }

    /// Returns `None` on a cluster member.
    pub(crate) fn standalone_retention(&self) -> Option<Duration> {
        self.state.lock().standalone_retention
    }

    /// Returns the first day that is visible to any tenant.
    pub(crate) fn first_visible_day(&self) -> Date {
        self.state.lock().visible_from.earliest()
    }

    /// Returns the first day that must stay on disk for any tenant.
    pub(crate) fn first_stored_day(&self) -> Date {
        self.state.lock().stored_from.earliest()
    }

    /// Like [`Self::first_visible_day`], per tenant.
    pub(crate) fn visible_from(&self) -> Arc<TenantFirstDays> {
        self.state.lock().visible_from.clone()
    }

    /// Like [`Self::first_stored_day`], per tenant.
    pub(crate) fn stored_from(&self) -> Arc<TenantFirstDays> {
        self.state.lock().stored_from.clone()
    }

    pub(crate) fn tenants(&self) -> Arc<TenantOverrides> {
        self.state.lock().tenants.clone()
    }

    /// True if a disk usage limit has moved days into any trash.
    pub(crate) fn has_evicted_days(&self) -> bool {
        let state = self.state.lock();
        state.trash.has_days_for_disk_space() || state.tenants.trash_states().any(TrashState::has_days_for_disk_space)
    }

    /// Returns the trash of tenants without their own settings.
    pub(crate) fn trash(&self) -> TrashState {
        self.state.lock().trash.clone()
    }

    /// True if a cluster decides which days are retained. This node then drops none based on its own clock or disk
    /// space.
    pub(crate) fn is_cluster_managed(&self) -> bool {
        self.state.lock().is_cluster_managed
    }

    /// Applies the cluster's decision: days from `first_visible_day` on are visible, and `trash` holds earlier ones.
    pub(crate) fn set_from_cluster(
        &self,
        first_day: Date,
        trash: TrashState,
        tenants: Arc<TenantOverrides>,
        today: Option<Date>,
    ) {
        self.set(RetentionFloorState::new(first_day, trash, tenants, today));
    }

    /// Returns the day before which a tenant's spans were evicted within their retention; 0 if there is none.
    pub(crate) fn evicted_before(&self, tenant: TenantId) -> Date {
        self.evicted_before.lock().for_tenant(tenant)
    }

    /// Must be called before the evicted days are hidden, or a query could miss them without a caveat.
    pub(crate) fn set_evictions(&self, state: &ClusterState) {
        let first_day = |tenant: Option<&TenantRetention>| state.evicted_within_retention(tenant).unwrap_or_default();
        *self.evicted_before.lock() =
            TenantFirstDays::new(first_day(None), &state.tenants, |tenant| first_day(Some(tenant)));
    }

    /// Applies the decision of a standalone store. Ignored once a cluster's decision has been applied.
    pub(crate) fn set_standalone(&self, state: &ClusterState) {
        if !self.is_cluster_managed() {
            self.set_evictions(state);
        }
        self.set(RetentionFloorState {
            is_cluster_managed: false,
            standalone_retention: Some(Duration::from_secs(state.settings.retention_seconds)),
            ..RetentionFloorState::new(
                state.oldest_day,
                state.trash.clone(),
                state.tenants.clone(),
                state.today,
            )
        });
    }

    fn set(&self, next: RetentionFloorState) {
        let mut state = self.state.lock();
        if state.is_cluster_managed && !next.is_cluster_managed {
            return;
        }
        // The first value after startup does not count as a change.
        if state.visible_from.default_day() > Date::MIN
            && (&state.visible_from, &state.stored_from) != (&next.visible_from, &next.stored_from)
        {
            self.is_changed.store(true, Ordering::Release);
        }
        *state = next;
    }

    /// Returns true if the visible or trashed days have changed since the last call.
    pub(crate) fn take_change(&self) -> bool {
        self.is_changed.swap(false, Ordering::AcqRel)
    }

    /// Returns the first day that fits within this node's disk usage limits; 0 if all visible days fit.
    pub(crate) fn first_day_with_space(&self) -> Date {
        Date(self.first_day_with_space.load(Ordering::Acquire))
    }

    /// Returns the day before which this node needs the space of trashed partitions; 0 if it needs none.
    pub(crate) fn trash_needed_before(&self) -> Date {
        Date(self.trash_needed_before.load(Ordering::Acquire))
    }

    /// Sets the request for disk space that this node reports to the cluster.
    pub(crate) fn request_space(&self, trash_before: Option<Date>, first_day: Option<Date>) {
        self.trash_needed_before
            .store(trash_before.unwrap_or_default().0, Ordering::Release);
        self.first_day_with_space
            .store(first_day.unwrap_or_default().0, Ordering::Release);
    }
}
