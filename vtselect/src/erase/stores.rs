//! Client for the stores that carry out erasures: the store in this process, or the storage nodes of a cluster.

use super::ErasureApiError;
use axum::http::StatusCode;
use bytes::Bytes;
use common_cluster::{
    ClusterView, ErasureAdmin, ErasureBackupReport, ErasureId, ErasureRecord, ErasureReport, ErasureRequest, NodeId,
};
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A node that does not report within this time is considered down.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Together with [`REPORT_TIMEOUT`], it stays below the ten seconds that `vtctl` waits for a status.
const BACKUP_REPORT_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for transferring an erasure list or for committing a request through Raft.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Provides access to the stores that carry out erasures.
pub enum ErasureClient {
    Local(Arc<dyn ErasureAdmin>),
    Cluster(Arc<dyn ClusterView>),
}

/// The erasure state of one store at a point in time.
pub(super) struct StoreErasureView {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// The store's client and report, or `None` while it is down.
    online: Option<(Arc<dyn ErasureAdmin>, ErasureReport)>,
}

/// The erasure state of all stores at a point in time. At least one store is reachable, if there is any.
pub(super) struct ClusterErasureView(pub(super) Vec<StoreErasureView>);

impl StoreErasureView {
    pub(super) fn report(&self) -> Option<&ErasureReport> {
        self.online.as_ref().map(|(_, report)| report)
    }
}

pub(super) fn unavailable(message: impl Into<String>) -> ErasureApiError {
    ErasureApiError::new(StatusCode::BAD_GATEWAY, message)
}

/// The id and name of a storage node, and its client if the address is known.
type MemberClient = (NodeId, String, Option<Arc<dyn ErasureAdmin>>);

async fn with_timeout<T>(limit: Duration, call: impl Future<Output = Result<T, WriteError>>) -> Result<T, WriteError> {
    let timed_out = |_| Err(WriteError::Unavailable(format!("no response within {limit:?}")));
    timeout(limit, call).await.unwrap_or_else(timed_out)
}

impl ErasureClient {
    fn members(&self) -> Vec<MemberClient> {
        match self {
            Self::Local(eraser) => vec![(NodeId(0), "local".to_owned(), Some(eraser.clone()))],
            Self::Cluster(view) => {
                let state = view.state();
                let members = state.iter().flat_map(|state| state.members.values());
                let eraser = |id| view.node(id)?.erasure_admin();
                members
                    .map(|member| (member.id, member.addr.clone(), eraser(member.id)))
                    .collect()
            }
        }
    }

    /// Waits until this process knows the current placement. With an older one, a search would skip added replicas.
    pub(super) async fn catch_up(&self) -> Result<(), ErasureApiError> {
        let Self::Cluster(view) = self else {
            return Ok(());
        };
        let stores = self.fetch_reports().await?;
        let reports = stores.0.iter().filter_map(StoreErasureView::report);
        let newest = reports.map(|report| report.version).max();
        let caught_up = async {
            while let Some(state) = view.state().filter(|state| Some(state.version) < newest) {
                view.refresh(state.version);
                sleep(STATE_POLL_INTERVAL).await;
            }
        };
        let outdated = |_| unavailable("nothing was erased, because this select node has an outdated cluster state");
        timeout(REPORT_TIMEOUT, caught_up).await.map_err(outdated)
    }

    /// Fetches a report from every store.
    pub(super) async fn fetch_reports(&self) -> Result<ClusterErasureView, ErasureApiError> {
        let fetch = |(id, name, eraser): (_, _, Option<Arc<dyn ErasureAdmin>>)| async move {
            let online = match eraser {
                Some(eraser) => with_timeout(REPORT_TIMEOUT, eraser.report())
                    .await
                    .map(|report| (eraser, report)),
                None => Err(WriteError::Unavailable("the node's address is unknown".to_owned())),
            };
            (id, name, online)
        };
        let mut nodes = Vec::new();
        let mut reasons = Vec::new();
        for (id, name, online) in join_all(self.members().into_iter().map(fetch)).await {
            match &online {
                Err(WriteError::Invalid(reason)) => return Err(unavailable(reason)),
                Err(reason) => reasons.push(format!("{name}: {reason}")),
                Ok(_) => {}
            }
            let online = online.ok();
            nodes.push(StoreErasureView { id, name, online });
        }
        match (reasons.len() < nodes.len(), reasons.first()) {
            (true, _) => Ok(ClusterErasureView(nodes)),
            (false, Some(reason)) => Err(unavailable(reason)),
            (false, None) => Err(unavailable("no storage node has been discovered yet")),
        }
    }
}

impl ClusterErasureView {
    fn online_clients(&self) -> impl Iterator<Item = (&str, &Arc<dyn ErasureAdmin>)> {
        let nodes = self.0.iter();
        nodes.filter_map(|node| Some((node.name.as_str(), &node.online.as_ref()?.0)))
    }

    /// Returns the erasure requests of all tenants, oldest first, from the node with the newest state.
    pub(super) fn erasures(&self) -> &[ErasureRecord] {
        let newest = self
            .0
            .iter()
            .filter_map(StoreErasureView::report)
            .max_by_key(|report| report.version);
        newest.map_or(&[], |report| &report.erasures.0)
    }

    /// Finds an erasure request of `tenant` by its number. Requests of other tenants are reported as not found.
    pub(super) fn find_by_number(&self, tenant: TenantId, number: &str) -> Result<&ErasureRecord, ErasureApiError> {
        let is_match =
            |erasure: &&ErasureRecord| Ok(erasure.number) == number.parse() && erasure.request.tenant == tenant;
        let found = self.erasures().iter().find(is_match);
        found.ok_or_else(|| ErasureApiError::not_found(format!("tenant {tenant} has no erasure request with this id")))
    }

    /// Sends the list to all reachable nodes, then submits the request to one of them. Nodes without the list fetch it
    /// from their peers later, so a majority must have stored it.
    pub(super) async fn submit(&self, request: &ErasureRequest, list: &Bytes) -> Result<(), ErasureApiError> {
        let uploads = self
            .online_clients()
            .map(|(_, eraser)| with_timeout(CALL_TIMEOUT, eraser.store_list(request.id, list.clone())));
        let uploads = join_all(uploads.collect::<Vec<_>>()).await;
        let mut accepted_by = Vec::new();
        let mut reasons = String::new();
        for ((name, eraser), result) in self.online_clients().zip(uploads) {
            match result {
                Ok(()) => accepted_by.push(eraser.clone()),
                Err(error) => reasons = format!(" ({name}: {error})"),
            }
        }
        if accepted_by.len() * 2 <= self.0.len() {
            let accepted = accepted_by.len();
            let total = self.0.len();
            return Err(unavailable(format!(
                "the erasure request was not submitted: only {accepted} of {total} storage nodes accepted the list{reasons}"
            )));
        }
        call_any_node(accepted_by, |node| async move { node.submit(request.clone()).await }).await
    }

    pub(super) async fn withdraw(&self, id: ErasureId) -> Result<(), ErasureApiError> {
        call_any_node(self.all_online(), |node| async move { node.withdraw(id).await }).await
    }

    pub(super) async fn revoke(&self, id: ErasureId) -> Result<(), ErasureApiError> {
        // Each node has its own snapshots.
        for node in self.all_online() {
            call_any_node(vec![node], |node| async move { node.revoke(id).await }).await?;
        }
        Ok(())
    }

    /// Asks one node for the affected backups. A failure becomes a warning, because it must not prevent an erasure.
    pub(super) async fn report_backups(&self, erasure: Option<&ErasureRecord>) -> ErasureBackupReport {
        let call = call_any_node(self.all_online(), |node| async move {
            node.report_backups(erasure.cloned()).await
        });
        if let Ok(Ok(report)) = timeout(BACKUP_REPORT_TIMEOUT, call).await {
            return report;
        }
        let warning = "any backup may contain the data: the storage nodes did not list the backups in time";
        ErasureBackupReport {
            warnings: vec![warning.to_owned()],
            ..ErasureBackupReport::default()
        }
    }

    pub(super) async fn fetch_list(&self, id: ErasureId) -> Result<Bytes, ErasureApiError> {
        call_any_node(self.all_online(), |node| async move { node.list(id).await }).await
    }

    fn all_online(&self) -> Vec<Arc<dyn ErasureAdmin>> {
        self.online_clients().map(|(_, eraser)| eraser.clone()).collect()
    }
}

/// Tries the nodes in turn and returns the first successful response. A rejection by one node is final. The calls are
/// idempotent, so another node may safely repeat one whose outcome is unknown.
async fn call_any_node<T, F>(
    nodes: Vec<Arc<dyn ErasureAdmin>>,
    call: impl Fn(Arc<dyn ErasureAdmin>) -> F,
) -> Result<T, ErasureApiError>
where
    F: Future<Output = Result<T, WriteError>>,
{
    let mut reasons = Vec::new();
    for node in nodes {
        match with_timeout(CALL_TIMEOUT, call(node)).await {
            Ok(response) => return Ok(response),
            Err(WriteError::Invalid(reason)) => return Err(ErasureApiError::new(StatusCode::CONFLICT, reason)),
            Err(reason) => reasons.push(reason.to_string()),
        }
    }
    // Report all errors, because an earlier one may say that the outcome is unknown.
    reasons.dedup();
    Err(unavailable(reasons.join("; ")))
}
