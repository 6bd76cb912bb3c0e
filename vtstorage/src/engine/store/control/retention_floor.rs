//! The first day that is shown, and the bin before it. The nodes of a cluster agree on both: a node without room for a day does not
//! drop it alone, as its replicas would have other spans than it, but asks the cluster to keep less; then all nodes drop it.
//!
//! Tenants may have days of their own. What concerns whole partitions goes by the tenant that keeps most.

use crate::engine::store::policy::first_days::FirstDays;
use common::cluster::{Bin, ListedTenants, TenantDays};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// What is kept, and what there is room for here. Days count from 1970-01-01, UTC.
#[derive(Debug, Default)]
pub(crate) struct RetentionFloor {
    kept: Mutex<Kept>,
    /// Days have gone into the bin, or out of it, since retention was last applied
    is_changed: AtomicBool,
    /// 0: for all
    first_with_room: AtomicU32,
    /// 0: of none
    bin_needed_before: AtomicU32,
}

#[derive(Debug, Default)]
struct Kept {
    is_agreed: bool,
    /// Of tenants that are not listed
    bin: Bin,
    tenants: Arc<ListedTenants>,
    shown: Arc<FirstDays>,
    stored: Arc<FirstDays>,
}

impl Kept {
    fn new(is_agreed: bool, first_day: u32, bin: Bin, tenants: Arc<ListedTenants>) -> Self {
        Self {
            is_agreed,
            shown: FirstDays::new(first_day, &tenants, |days| days.first_day).into(),
            stored: FirstDays::new(bin.gone_before(first_day), &tenants, TenantDays::gone_before).into(),
            bin,
            tenants,
        }
    }
}

impl RetentionFloor {
    /// The first day that queries of any tenant see.
    pub(crate) fn first_day(&self) -> u32 {
        self.kept.lock().shown.earliest()
    }

    /// The first day that has to be on the disk, for any tenant.
    pub(crate) fn gone_before(&self) -> u32 {
        self.kept.lock().stored.earliest()
    }

    /// As [`Self::first_day`], of each tenant.
    pub(crate) fn shown(&self) -> Arc<FirstDays> {
        self.kept.lock().shown.clone()
    }

    /// As [`Self::gone_before`], of each tenant.
    pub(crate) fn stored(&self) -> Arc<FirstDays> {
        self.kept.lock().stored.clone()
    }

    pub(crate) fn tenants(&self) -> Arc<ListedTenants> {
        self.kept.lock().tenants.clone()
    }

    /// Whether a limit of a disk has put days into any bin.
    pub(crate) fn has_days_for_room(&self) -> bool {
        let kept = self.kept.lock();
        kept.bin.has_days_for_room() || kept.tenants.bins().any(Bin::has_days_for_room)
    }

    /// Of tenants that are not listed.
    pub(crate) fn bin(&self) -> Bin {
        self.kept.lock().bin.clone()
    }

    /// Whether a cluster says which days are kept: then this node drops none by its own clock, or for its own space.
    pub(crate) fn is_agreed(&self) -> bool {
        self.kept.lock().is_agreed
    }

    /// The cluster shows this day and later ones, and has those before it in this bin.
    pub(crate) fn agree(&self, first_day: u32, bin: Bin, tenants: Arc<ListedTenants>) {
        self.set(Kept::new(true, first_day, bin, tenants));
    }

    /// The same of a store that is alone. It has no say once a cluster has spoken.
    pub(crate) fn decide(&self, first_day: u32, bin: Bin, tenants: Arc<ListedTenants>) {
        self.set(Kept::new(false, first_day, bin, tenants));
    }

    fn set(&self, next: Kept) {
        let mut kept = self.kept.lock();
        if kept.is_agreed && !next.is_agreed {
            return;
        }
        // The first that is said after a start is no change.
        if kept.shown.general() > 0 && (&kept.shown, &kept.stored) != (&next.shown, &next.stored) {
            self.is_changed.store(true, Ordering::Release);
        }
        *kept = next;
    }

    /// Whether other days are shown or in the bin than when this was last asked.
    pub(crate) fn take_change(&self) -> bool {
        self.is_changed.swap(false, Ordering::AcqRel)
    }

    /// The first day that this node has room for, by its flags; 0 where it has room for all that are shown.
    pub(crate) fn first_with_room(&self) -> u32 {
        self.first_with_room.load(Ordering::Acquire)
    }

    /// This node needs the space of the days in the bin before this one; 0 where it needs none.
    pub(crate) fn bin_needed_before(&self) -> u32 {
        self.bin_needed_before.load(Ordering::Acquire)
    }

    /// What the cluster is to be asked for.
    pub(crate) fn ask_for_room(&self, bin_before: Option<u32>, first_day: Option<u32>) {
        self.bin_needed_before
            .store(bin_before.unwrap_or_default(), Ordering::Release);
        self.first_with_room
            .store(first_day.unwrap_or_default(), Ordering::Release);
    }
}
