//! Background tasks that apply erasure requests to the local store and report progress to the cluster. They act on the
//! current state of both, so work that a crash or failure left unfinished is picked up again. A failed erasure never
//! stops the node.

use super::ErasureService;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{
    ClusterState, ErasureChange, ErasureId, ErasureRecord, ErasureRegistry, ErasureRequest, ErasureStage, ErasureStep,
};
use common_model::erasure::sha256;
use common_plan::contract::WriteError;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Interval between two checks of the erasure requests.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after obsolete lists could not be deleted.
const LIST_DELETION_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Timeout for fetching an erasure list from another node.
const LIST_FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// A list that no request references for this long is deleted.
const UNREFERENCED_LIST_TTL: Duration = Duration::from_secs(3_600);

/// Applies the erasure requests that the local store has not finished.
struct ErasureJob<'s> {
    service: &'s ErasureService,
    /// The numbers of the requests in the last pass.
    numbers: Vec<u64>,
}

impl BackgroundJob for ErasureJob<'_> {
    const NAME: &'static str = "erasure";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
    type Error = WriteError;

    async fn step(&mut self) -> Result<(), WriteError> {
        let Some(state) = self.service.metadata.state() else {
            return Ok(());
        };
        let mut pending: Vec<&ErasureRecord> = state.erasures.active().collect();
        pending.retain(|erasure| self.service.is_pending_on_disk(erasure));
        if pending.is_empty() {
            return Ok(());
        }
        self.numbers = pending.iter().map(|erasure| erasure.number).collect();
        let requests = pending.iter().map(|erasure| erasure.request.clone()).collect();
        self.service.run_pass(requests).await?;
        tracing::info!(orders = ?self.numbers, "finished erasure requests");
        Ok(())
    }

    fn log_failure(&self, error: &WriteError) {
        tracing::warn!(orders = ?self.numbers, why = %error, "cannot finish erasure requests; retrying");
    }
}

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
        let job = ErasureJob {
            service: &self,
            numbers: Vec::new(),
        };
        // Separate tasks: tombstones are removed and progress is reported even during a long pass.
        tokio::join!(self.runner.run(job), self.run_bookkeeping());
    }

    /// True if the local store has not finished the erasure.
    fn is_pending_on_disk(&self, erasure: &ErasureRecord) -> bool {
        self.engine.erasure_step(erasure.request.id) != Some(ErasureStep::Clean)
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
        for peer in self.metadata.erasure_peers() {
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
            if let Some(state) = self.metadata.state() {
                let is_pending = |erasure: &&ErasureRecord| {
                    self.is_pending_on_disk(erasure)
                        || self.is_pending_in_object_storage(erasure)
                        || self.has_undeletable_copies(erasure)
                        || self.engine.may_hide_erased_data(erasure.request.id)
                };
                gauge!("vt_erasures_pending").set(state.erasures.active().filter(is_pending).count() as f64);
                gauge!("vt_erasures_in_force").set(state.erasures.active().count() as f64);
                let obsolete = self.obsolete_lists(&state.erasures, &mut unreferenced_since);
                if !obsolete.is_empty()
                    && let Err(error) = self.engine.forget_erasures(obsolete).await
                {
                    tracing::warn!(why = %error, "cannot delete the lists of ended erasures yet");
                    sleep(LIST_DELETION_RETRY_DELAY).await;
                }
                if let Some(change) = self.next_change(&state) {
                    match self.commit(change).await {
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
        // Requests from this node's time as a standalone store stay in force until the cluster has imported them.
        let pending_import = self.metadata.pending_import();
        let unimported = pending_import.iter().flat_map(|local| local.erasures.active());
        let is_in_force: BTreeMap<ErasureId, bool> = unimported
            .chain(&erasures.0)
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
    fn next_change(&self, state: &ClusterState) -> Option<ErasureChange> {
        let node = self.metadata.node_id();
        let live = self.metadata.live_nodes();
        if !live.contains(&node) {
            return None;
        }
        let unreported = state
            .erasures
            .active()
            .filter(|erasure| !erasure.done_by.contains(&node));
        let unreported = unreported.filter(|erasure| !self.is_pending_in_object_storage(erasure));
        let mut ids: Vec<ErasureId> = unreported.map(|erasure| erasure.request.id).collect();
        ids.retain(|id| self.engine.erasure_step(*id) == Some(ErasureStep::Clean));
        if !ids.is_empty() {
            return Some(ErasureChange::DoneBy { node, ids });
        }
        state.erasures.active().find_map(|erasure| {
            let is_done = erasure.stage == ErasureStage::Erasing && live.iter().all(|id| erasure.done_by.contains(id));
            let is_expired =
                erasure.is_past_retention(state.first_stored_day()) && !self.has_undeletable_copies(erasure);
            match (is_done, is_expired) {
                (true, _) => Some(ErasureChange::Finish(erasure.request.id)),
                (false, true) => Some(ErasureChange::Expire(erasure.request.id)),
                (false, false) => None,
            }
        })
    }
}
