//! Remembers failed requests with the placement they were written under, since some nodes may have stored their part. A
//! retry should be completed under the same placement. Under a newer one, other nodes would store the spans a second
//! time. Slots that are completely stored are not sent again, so they count once under any placement.

use common_cluster::{ClusterMember, ClusterState, SlotSet};
use common_model::ids::RequestId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a request is remembered after its last attempt. Clients usually retry within this time.
const ENTRY_TTL: Duration = Duration::from_secs(60);
/// Maximum number of requests remembered.
const MAX_ENTRIES: usize = 10_000;

/// What the attempts of a request have achieved so far.
#[derive(Clone, Debug)]
pub(super) struct RequestProgress {
    /// The state under whose placement the last attempt began to write.
    pub placement: Arc<ClusterState>,
    /// Slots that each owner has stored, or will receive as hints.
    pub stored: SlotSet,
    /// Earliest time at which these slots may be acknowledged.
    pub ack_after: Instant,
    /// The state whose members hold these slots. Rerouted slots and hints can be on nodes that `placement` lacks.
    holders: Arc<ClusterState>,
}

impl RequestProgress {
    fn new(placement: Arc<ClusterState>, ack_after: Instant) -> Self {
        Self {
            holders: placement.clone(),
            placement,
            stored: SlotSet::new(),
            ack_after,
        }
    }
}

/// The time of the last failure and the progress of each failed request, by request ID.
#[derive(Debug, Default)]
pub(super) struct UnfinishedRequests(Mutex<HashMap<RequestId, (Instant, RequestProgress)>>);

/// Guard for one attempt to store a request. Unless it ends with [`Self::mark_stored`], the request is remembered as
/// unfinished. This includes cancellation because the client disconnected.
#[derive(Debug)]
pub(super) struct WriteAttemptGuard<'b> {
    unfinished: &'b UnfinishedRequests,
    id: RequestId,
    /// `None` until some attempt has sent a part of the request.
    progress: Option<RequestProgress>,
    has_sent: bool,
}

impl WriteAttemptGuard<'_> {
    /// Returns the progress of earlier attempts. No slot counts as stored if a disk has been lost since.
    pub(super) fn resume(&mut self, newest: &Arc<ClusterState>) -> Option<RequestProgress> {
        self.track_disks(newest);
        self.progress.clone()
    }

    /// Forgets the stored slots if a disk has been lost. From now on, that applies to all members of `newest`.
    pub(super) fn track_disks(&mut self, newest: &Arc<ClusterState>) {
        let Some(progress) = &mut self.progress else {
            return;
        };
        if !Arc::ptr_eq(&progress.holders, newest) && !has_kept_all_disks(&progress.holders, newest) {
            progress.stored = SlotSet::new();
        }
        progress.holders = newest.clone();
    }

    /// Records that the request is about to be written under this placement. A retry uses the attempt's first one.
    pub(super) fn record_placement(&mut self, state: &Arc<ClusterState>, ack_after: Instant) {
        let progress = self
            .progress
            .get_or_insert_with(|| RequestProgress::new(state.clone(), ack_after));
        progress.ack_after = ack_after;
        if !self.has_sent {
            progress.placement = state.clone();
        }
        self.has_sent = true;
    }

    /// Records slots that a retry need not send.
    pub(super) fn record_stored(&mut self, slots: &SlotSet) {
        if let Some(progress) = &mut self.progress {
            progress.stored.extend(slots);
        }
    }

    /// Records that the whole request is stored.
    pub(super) fn mark_stored(mut self) {
        self.progress.take();
        self.unfinished.remove(self.id);
    }
}

impl Drop for WriteAttemptGuard<'_> {
    fn drop(&mut self) {
        if let Some(progress) = self.progress.take() {
            self.unfinished.record_failure(self.id, progress, Instant::now());
        }
    }
}

/// True if no member of `old` has left, or has had its disk replaced.
fn has_kept_all_disks(old: &ClusterState, newest: &ClusterState) -> bool {
    let is_kept = |member: &ClusterMember| {
        newest
            .member(member.id)
            .is_some_and(|current| current.incarnation == member.incarnation)
    };
    old.cluster == newest.cluster && old.members.values().all(is_kept)
}

impl UnfinishedRequests {
    pub(super) fn begin_attempt(&self, id: RequestId) -> WriteAttemptGuard<'_> {
        WriteAttemptGuard {
            unfinished: self,
            id,
            progress: self.progress(id, Instant::now()),
            has_sent: false,
        }
    }

    fn progress(&self, id: RequestId, now: Instant) -> Option<RequestProgress> {
        let (failed_at, progress) = self.0.lock().get(&id).cloned()?;
        (now - failed_at < ENTRY_TTL).then_some(progress)
    }

    fn record_failure(&self, id: RequestId, progress: RequestProgress, now: Instant) {
        let mut entries = self.0.lock();
        let is_fresh = |failed_at: Instant| now - failed_at < ENTRY_TTL;
        entries.remove(&id);
        if entries.len() >= MAX_ENTRIES {
            entries.retain(|_, (failed_at, _)| is_fresh(*failed_at));
        }
        if entries.len() < MAX_ENTRIES {
            entries.insert(id, (now, progress));
        }
    }

    fn remove(&self, id: RequestId) {
        let mut entries = self.0.lock();
        if !entries.is_empty() {
            entries.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::memory;

    #[test]
    fn entries_expire_and_are_limited_in_number() {
        let unfinished = UnfinishedRequests::default();
        let now = Instant::now();
        let progress = RequestProgress::new(Arc::new(memory::state(3, 2)), now);
        let contains = |id: u32, now| unfinished.progress(RequestId(id.into()), now).is_some();
        (0..=MAX_ENTRIES as u32).for_each(|id| unfinished.record_failure(RequestId(id.into()), progress.clone(), now));
        assert!(contains(0, now) && !contains(0, now + ENTRY_TTL) && !contains(MAX_ENTRIES as u32, now));
        unfinished.remove(RequestId(0));
        assert!(!contains(0, now));
        unfinished.record_failure(RequestId(1), progress.clone(), now + ENTRY_TTL);
        unfinished.record_failure(RequestId(2), progress.clone(), now + ENTRY_TTL);
        assert!(contains(2, now + ENTRY_TTL), "expired entries are evicted");
    }

    #[test]
    fn abandoned_attempt_is_remembered() {
        let unfinished = UnfinishedRequests::default();
        let state = Arc::new(memory::state(3, 2));
        let contains = |id| unfinished.progress(RequestId(id), Instant::now()).is_some();
        unfinished
            .begin_attempt(RequestId(1))
            .record_placement(&state, Instant::now());
        drop(unfinished.begin_attempt(RequestId(2)));
        assert!(contains(1) && !contains(2), "no part of the second request was sent");
        let mut retry = unfinished.begin_attempt(RequestId(1));
        retry.record_placement(&state, Instant::now());
        retry.mark_stored();
        assert!(!contains(1));
    }
}
