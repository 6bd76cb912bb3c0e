//! Background tasks that apply erasure requests to the local store and report progress to the cluster. They act on the
//! current state of both, so work that a crash or failure left unfinished is picked up again. A failed erasure never
//! stops the node.

use super::ErasureService;
use super::metadata_store::ErasureSnapshot;
use common::cluster::{
    ErasureChange, ErasureId, ErasureRecord, ErasureRegistry, ErasureRequest, ErasureStage, ErasureStep,
};
use common::contract::WriteError;
use common::erasure::sha256;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Interval between two checks of the erasure requests.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Initial and maximum backoff after a failed pass. It doubles each time.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));
/// Timeout for fetching an erasure list from another node.
const LIST_FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// A list that no request references for this long is deleted.
const UNREFERENCED_LIST_TTL: Duration = Duration::from_secs(3_600);

impl ErasureService {
    /// Runs all erasure tasks until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        describe_gauge!(
            "vt_erasures_pending",
            "Erasure requests that this node has not finished"
        );
        describe_gauge!(
            "vt_erasures_in_force",
            "Erasure requests whose spans are dropped if they arrive again"
        );
        // Separate tasks: tombstones are removed and progress is reported even during a long pass.
        tokio::join!(self.run_passes(), self.run_bookkeeping());
    }

    /// True if the local store has not finished the erasure.
    fn is_pending_on_disk(&self, erasure: &ErasureRecord) -> bool {
        self.engine.erasure_step(erasure.request.id) != Some(ErasureStep::Clean)
    }

    async fn run_passes(&self) {
        let mut backoff = BACKOFF_RANGE.0;
        loop {
            sleep(POLL_INTERVAL).await;
            let Some(snapshot) = self.metadata.try_snapshot() else {
                continue;
            };
            let pending = snapshot
                .erasures
                .active()
                .filter(|erasure| self.is_pending_on_disk(erasure));
            let pending: Vec<ErasureRecord> = pending.cloned().collect();
            if pending.is_empty() {
                continue;
            }
            let numbers: Vec<u64> = pending.iter().map(|erasure| erasure.number).collect();
            let outcome = self
                .run_pass(pending.into_iter().map(|erasure| erasure.request).collect())
                .await;
            *self.last_error.lock() = outcome.as_ref().err().map(ToString::to_string);
            if let Err(error) = outcome {
                tracing::warn!(orders = ?numbers, why = %error, "cannot finish erasure requests; retrying");
                sleep(backoff).await;
                backoff = (backoff * 2).min(BACKOFF_RANGE.1);
            } else {
                tracing::info!(orders = ?numbers, "finished erasure requests");
                backoff = BACKOFF_RANGE.0;
            }
        }
    }

    /// Runs one erasure pass. A request whose list is unavailable does not block the others.
    async fn run_pass(&self, requests: Vec<ErasureRequest>) -> Result<(), WriteError> {
        let mut fetched = Ok(());
        for request in &requests {
            if self.engine.erasure_step(request.id).is_none() {
                fetched = fetched.and(self.fetch_list(request).await);
            }
        }
        self.engine.hide_erased(requests).await?;
        self.engine.purge_erased().await?;
        fetched
    }

    async fn fetch_list(&self, request: &ErasureRequest) -> Result<(), WriteError> {
        for peer in self.metadata.peers() {
            if let Ok(Ok(list)) = timeout(LIST_FETCH_TIMEOUT, peer.list(request.id)).await
                && sha256(&list) == request.list_sha256
            {
                return Ok(self.engine.store_erasure_list(request.id, list).await?);
            }
        }
        Err(WriteError::Unavailable(
            "no reachable node provided the erasure list".to_owned(),
        ))
    }

    async fn run_bookkeeping(&self) {
        let mut unreferenced_since = BTreeMap::new();
        loop {
            if let Some(snapshot) = self.metadata.try_snapshot() {
                let is_pending = |erasure: &&ErasureRecord| {
                    self.is_pending_on_disk(erasure)
                        || self.is_pending_in_object_storage(erasure)
                        || self.has_undeletable_copies(erasure)
                };
                gauge!("vt_erasures_pending").set(snapshot.erasures.active().filter(is_pending).count() as f64);
                gauge!("vt_erasures_in_force").set(snapshot.erasures.active().count() as f64);
                let obsolete = self.obsolete_lists(&snapshot.erasures, &mut unreferenced_since);
                if !obsolete.is_empty()
                    && let Err(error) = self.engine.forget_erasures(obsolete).await
                {
                    tracing::warn!(why = %error, "cannot delete the lists of ended erasures yet");
                    sleep(BACKOFF_RANGE.1).await;
                }
                if let Some(change) = self.next_change(&snapshot) {
                    match self.metadata.commit(change).await {
                        // More changes may be pending.
                        Ok(()) => sleep(Duration::from_millis(10)).await,
                        Err(error) => {
                            tracing::debug!(why = %error, "cannot notify the other nodes of an erasure yet");
                            sleep(POLL_INTERVAL).await;
                        }
                    }
                    continue;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the lists that are no longer needed. `unreferenced_since` tracks since when each unreferenced list has
    /// had no request.
    fn obsolete_lists(
        &self,
        erasures: &ErasureRegistry,
        unreferenced_since: &mut BTreeMap<ErasureId, Instant>,
    ) -> Vec<ErasureId> {
        let is_in_force: BTreeMap<ErasureId, bool> = erasures
            .0
            .iter()
            .map(|erasure| (erasure.request.id, erasure.is_active()))
            .collect();
        let lists = self.engine.erasure_progress();
        unreferenced_since.retain(|id, _| lists.contains_key(id) && !is_in_force.contains_key(id));
        let is_expired = |id: &ErasureId| match is_in_force.get(id) {
            Some(is_in_force) => !is_in_force,
            None => unreferenced_since.entry(*id).or_insert_with(Instant::now).elapsed() >= UNREFERENCED_LIST_TTL,
        };
        lists.into_keys().filter(is_expired).collect()
    }

    /// Returns the next progress change to commit, if any. Any node may report that an erasure is finished or has
    /// expired.
    fn next_change(&self, snapshot: &ErasureSnapshot) -> Option<ErasureChange> {
        let node = self.metadata.node_id();
        let live = self.metadata.live_nodes();
        if !live.contains(&node) {
            return None;
        }
        let unreported = snapshot
            .erasures
            .active()
            .filter(|erasure| !erasure.done_by.contains(&node));
        let unreported = unreported.filter(|erasure| !self.is_pending_in_object_storage(erasure));
        let mut ids: Vec<ErasureId> = unreported.map(|erasure| erasure.request.id).collect();
        ids.retain(|id| self.engine.erasure_step(*id) == Some(ErasureStep::Clean));
        if !ids.is_empty() {
            return Some(ErasureChange::DoneBy { node, ids });
        }
        snapshot.erasures.active().find_map(|erasure| {
            let is_done = erasure.stage == ErasureStage::Erasing && live.iter().all(|id| erasure.done_by.contains(id));
            let is_expired = erasure.is_past_retention(snapshot.first_day) && !self.has_undeletable_copies(erasure);
            match (is_done, is_expired) {
                (true, _) => Some(ErasureChange::Finish(erasure.request.id)),
                (false, true) => Some(ErasureChange::Expire(erasure.request.id)),
                (false, false) => None,
            }
        })
    }
}
