//! Remembers failed requests with the placement they were written under, since some nodes may have stored their part. A
//! retry should be completed under the same placement. Under a newer one, other nodes would store the spans a second
//! time.

use common_cluster::ClusterState;
use common_model::ids::RequestId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// How long a request is remembered. An old placement no longer accepts writes after this time.
const ENTRY_TTL: Duration = Duration::from_secs(60);
/// Maximum number of requests remembered.
const MAX_ENTRIES: usize = 10_000;

/// The time of failure and the cluster state of each failed request, by request ID.
#[derive(Debug, Default)]
pub(super) struct UnfinishedRequests(Mutex<HashMap<RequestId, (Instant, Arc<ClusterState>)>>);

/// Guard for one attempt to store a request. Unless it ends with [`Self::mark_stored`], the request is remembered as
/// unfinished. This includes cancellation because the client disconnected.
#[derive(Debug)]
pub(super) struct WriteAttemptGuard<'b> {
    unfinished: &'b UnfinishedRequests,
    id: RequestId,
    first_placement: OnceLock<Arc<ClusterState>>,
}

impl WriteAttemptGuard<'_> {
    /// Records that the request is about to be written under this placement. Only the first call has an effect.
    pub(super) fn record_placement(&self, state: &Arc<ClusterState>) {
        self.first_placement.get_or_init(|| state.clone());
    }

    /// Records that the whole request is stored.
    pub(super) fn mark_stored(mut self) {
        self.first_placement.take();
        self.unfinished.remove(self.id);
    }
}

impl Drop for WriteAttemptGuard<'_> {
    fn drop(&mut self) {
        if let Some(first_placement) = self.first_placement.take() {
            self.unfinished.record_failure(self.id, first_placement, Instant::now());
        }
    }
}

impl UnfinishedRequests {
    pub(super) fn begin_attempt(&self, id: RequestId) -> WriteAttemptGuard<'_> {
        WriteAttemptGuard {
            unfinished: self,
            id,
            first_placement: OnceLock::new(),
        }
    }

    /// Returns the state under whose placement the request was first written.
    pub(super) fn placement(&self, id: RequestId, now: Instant) -> Option<Arc<ClusterState>> {
        let (failed_at, state) = self.0.lock().get(&id).cloned()?;
        (now - failed_at < ENTRY_TTL).then_some(state)
    }

    fn record_failure(&self, id: RequestId, state: Arc<ClusterState>, now: Instant) {
        let mut entries = self.0.lock();
        let is_fresh = |failed_at: Instant| now - failed_at < ENTRY_TTL;
        if entries.get(&id).is_some_and(|(failed_at, _)| is_fresh(*failed_at)) {
            return;
        }
        if entries.len() >= MAX_ENTRIES {
            entries.retain(|_, (failed_at, _)| is_fresh(*failed_at));
        }
        if entries.len() < MAX_ENTRIES {
            entries.insert(id, (now, state));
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
        let state = Arc::new(memory::state(3, 2));
        let contains = |id: u32, now| unfinished.placement(RequestId(id.into()), now).is_some();
        (0..=MAX_ENTRIES as u32).for_each(|id| unfinished.record_failure(RequestId(id.into()), state.clone(), now));
        assert!(contains(0, now) && !contains(0, now + ENTRY_TTL) && !contains(MAX_ENTRIES as u32, now));
        unfinished.remove(RequestId(0));
        assert!(!contains(0, now));
        unfinished.record_failure(RequestId(1), state.clone(), now + ENTRY_TTL);
        unfinished.record_failure(RequestId(2), state.clone(), now + ENTRY_TTL);
        assert!(contains(2, now + ENTRY_TTL), "expired entries are evicted");
    }

    #[test]
    fn abandoned_attempt_is_remembered() {
        let unfinished = UnfinishedRequests::default();
        let state = Arc::new(memory::state(3, 2));
        let contains = |id| unfinished.placement(RequestId(id), Instant::now()).is_some();
        unfinished.begin_attempt(RequestId(1)).record_placement(&state);
        drop(unfinished.begin_attempt(RequestId(2)));
        assert!(contains(1) && !contains(2), "no part of the second request was sent");
        let retry = unfinished.begin_attempt(RequestId(1));
        retry.record_placement(&state);
        retry.mark_stored();
        assert!(!contains(1));
    }
}
