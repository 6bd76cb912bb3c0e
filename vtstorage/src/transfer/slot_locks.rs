//! Mutual exclusion between transfers of the same slots. A canceled transfer may still be dropping or storing spans
//! when its successor starts.

use common_cluster::SlotSet;
use tokio::sync::watch;

/// The slots for which a step is running.
#[derive(Debug, Default)]
pub(super) struct SlotLocks(watch::Sender<SlotSet>);

pub(super) struct SlotLockGuard<'a> {
    locks: &'a SlotLocks,
    slots: SlotSet,
}

impl SlotLocks {
    /// Waits until none of the slots is locked, and locks all of them.
    pub(super) async fn lock(&self, slots: SlotSet) -> SlotLockGuard<'_> {
        let mut changes = self.0.subscribe();
        while !self.try_lock(&slots) {
            // Cannot fail, because `self` is the sender.
            let _ = changes.changed().await;
        }
        SlotLockGuard { locks: self, slots }
    }

    fn try_lock(&self, slots: &SlotSet) -> bool {
        self.0.send_if_modified(|locked| {
            let is_free = locked.intersection(slots).is_empty();
            if is_free {
                locked.extend(slots);
            }
            is_free
        })
    }
}

impl Drop for SlotLockGuard<'_> {
    fn drop(&mut self) {
        self.locks.0.send_modify(|locked| *locked = locked.without(&self.slots));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::Slot;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn only_steps_that_share_a_slot_wait_for_each_other() {
        let locks = SlotLocks::default();
        let slots = |slots: [u16; 2]| slots.into_iter().map(Slot).collect::<SlotSet>();
        let first = locks.lock(slots([1, 2])).await;
        assert!(locks.lock(slots([3, 4])).now_or_never().is_some());
        let mut overlapping = Box::pin(locks.lock(slots([2, 3])));
        assert!(overlapping.as_mut().now_or_never().is_none());
        drop(first);
        overlapping.await;
    }
}
