//! The first day that is shown, and the bin before it. The nodes of a cluster agree on both: a node without room for a day does not
//! drop it alone, as its replicas would have other spans than it, but asks the cluster to keep less; then all nodes drop it.

use common::cluster::Bin;
use parking_lot::Mutex;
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
    first_day: u32,
    bin: Bin,
}

impl Kept {
    fn gone_before(&self) -> u32 {
        self.bin.gone_before(self.first_day)
    }
}

impl RetentionFloor {
    /// The first day that queries see.
    pub(crate) fn first_day(&self) -> u32 {
        self.kept.lock().first_day
    }

    /// The first day that has to be on the disk.
    pub(crate) fn gone_before(&self) -> u32 {
        self.kept.lock().gone_before()
    }

    pub(crate) fn bin(&self) -> Bin {
        self.kept.lock().bin.clone()
    }

    /// Whether a cluster says which days are kept: then this node drops none by its own clock, or for its own space.
    pub(crate) fn is_agreed(&self) -> bool {
        self.kept.lock().is_agreed
    }

    /// The cluster shows this day and later ones, and has those before it in this bin.
    pub(crate) fn agree(&self, first_day: u32, bin: Bin) {
        self.set(Kept {
            is_agreed: true,
            first_day,
            bin,
        });
    }

    /// The same of a store that is alone. It has no say once a cluster has spoken.
    pub(crate) fn decide(&self, first_day: u32, bin: Bin) {
        self.set(Kept {
            is_agreed: false,
            first_day,
            bin,
        });
    }

    fn set(&self, next: Kept) {
        let mut kept = self.kept.lock();
        if kept.is_agreed && !next.is_agreed {
            return;
        }
        // The first that is said after a start is no change.
        if kept.first_day > 0 && (kept.first_day, kept.gone_before()) != (next.first_day, next.gone_before()) {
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
