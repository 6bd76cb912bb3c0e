//! The stores that erase: the one in this process, or those of a cluster's nodes.

use super::ApiError;
use axum::http::StatusCode;
use bytes::Bytes;
use common::cluster::{ClusterView, Eraser, Erasure, ErasureId, ErasureOrder, ErasureReport, NodeId};
use common::contract::WriteError;
use common::ids::TenantId;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A node that does not report within this time is away.
const REPORT: Duration = Duration::from_secs(5);
/// How long a node may take for a list, or to have the others agree.
const CALL: Duration = Duration::from_secs(30);

/// Who erases.
pub enum Erasers {
    Here(Arc<dyn Eraser>),
    Cluster(Arc<dyn ClusterView>),
}

/// A store at a moment.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// `None` while it is away
    there: Option<(Arc<dyn Eraser>, ErasureReport)>,
}

/// All stores at a moment. At least one is there.
pub(super) struct Stores(pub(super) Vec<Node>);

impl Node {
    pub(super) fn report(&self) -> Option<&ErasureReport> {
        self.there.as_ref().map(|(_, report)| report)
    }
}

pub(super) fn unavailable(why: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_GATEWAY, why)
}

/// A storage node, its name, and the way to it if there is one.
type Member = (NodeId, String, Option<Arc<dyn Eraser>>);

async fn within<T>(time: Duration, call: impl Future<Output = Result<T, WriteError>>) -> Result<T, WriteError> {
    let silent = |_| Err(WriteError::Unavailable(format!("no response within {time:?}")));
    timeout(time, call).await.unwrap_or_else(silent)
}

impl Erasers {
    fn members(&self) -> Vec<Member> {
        match self {
            Self::Here(eraser) => vec![(NodeId(0), "local".to_owned(), Some(eraser.clone()))],
            Self::Cluster(view) => {
                let state = view.state();
                let members = state.iter().flat_map(|state| state.members.values());
                let eraser = |id| view.node(id)?.eraser();
                members.map(|of| (of.id, of.addr.clone(), eraser(of.id))).collect()
            }
        }
    }

    /// Asks all stores.
    pub(super) async fn look(&self) -> Result<Stores, ApiError> {
        let ask = |(id, name, eraser): (_, _, Option<Arc<dyn Eraser>>)| async move {
            let there = match eraser {
                Some(eraser) => within(REPORT, eraser.report()).await.map(|report| (eraser, report)),
                None => Err(WriteError::Unavailable("the node's address is unknown".to_owned())),
            };
            (id, name, there)
        };
        let (mut nodes, mut reasons) = (Vec::new(), Vec::new());
        for (id, name, there) in join_all(self.members().into_iter().map(ask)).await {
            match &there {
                Err(WriteError::Invalid(why)) => return Err(unavailable(why)),
                Err(why) => reasons.push(format!("{name}: {why}")),
                Ok(_) => {}
            }
            let there = there.ok();
            nodes.push(Node { id, name, there });
        }
        match (reasons.len() < nodes.len(), reasons.first()) {
            (true, _) => Ok(Stores(nodes)),
            (false, Some(why)) => Err(unavailable(why)),
            (false, None) => Err(unavailable("no storage node has been discovered yet")),
        }
    }
}

impl Stores {
    fn erasers(&self) -> impl Iterator<Item = (&str, &Arc<dyn Eraser>)> {
        let nodes = self.0.iter();
        nodes.filter_map(|node| Some((node.name.as_str(), &node.there.as_ref()?.0)))
    }

    /// The orders of all tenants, oldest first, as the node knows them that knows most.
    pub(super) fn erasures(&self) -> &[Erasure] {
        let newest = self.0.iter().filter_map(Node::report).max_by_key(|of| of.version);
        newest.map_or(&[], |report| &report.erasures.0)
    }

    /// Those of other tenants are not there for this one.
    pub(super) fn numbered(&self, tenant: TenantId, number: &str) -> Result<&Erasure, ApiError> {
        let is_it = |of: &&Erasure| Ok(of.number) == number.parse() && of.order.tenant == tenant;
        let found = self.erasures().iter().find(is_it);
        found.ok_or_else(|| ApiError::not_found(format!("tenant {tenant} has no erasure request with this id")))
    }

    /// Gives the list to all that are there, and then the order to one. Those that lack the list later ask the others for it: so
    /// most have to have it.
    pub(super) async fn order(&self, order: &ErasureOrder, list: &Bytes) -> Result<(), ApiError> {
        let kept = self
            .erasers()
            .map(|(_, of)| within(CALL, of.keep_list(order.id, list.clone())));
        let kept = join_all(kept.collect::<Vec<_>>()).await;
        let (mut keepers, mut reasons) = (Vec::new(), String::new());
        for ((name, eraser), kept) in self.erasers().zip(kept) {
            match kept {
                Ok(()) => keepers.push(eraser.clone()),
                Err(why) => reasons = format!(" ({name}: {why})"),
            }
        }
        if keepers.len() * 2 <= self.0.len() {
            let (some, all) = (keepers.len(), self.0.len());
            return Err(unavailable(format!(
                "the erasure request was not submitted: only {some} of {all} storage nodes accepted the list{reasons}"
            )));
        }
        by_any(keepers, |node| async move { node.order(order.clone()).await }).await
    }

    pub(super) async fn withdraw(&self, id: ErasureId) -> Result<(), ApiError> {
        by_any(self.all_there(), |node| async move { node.withdraw(id).await }).await
    }

    pub(super) async fn list(&self, id: ErasureId) -> Result<Bytes, ApiError> {
        by_any(self.all_there(), |node| async move { node.list(id).await }).await
    }

    fn all_there(&self) -> Vec<Arc<dyn Eraser>> {
        self.erasers().map(|(_, eraser)| eraser.clone()).collect()
    }
}

/// What the first node answers that can. One that refuses speaks for all; what one may have done another may do again.
async fn by_any<T, F>(nodes: Vec<Arc<dyn Eraser>>, call: impl Fn(Arc<dyn Eraser>) -> F) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, WriteError>>,
{
    let mut reasons = Vec::new();
    for node in nodes {
        match within(CALL, call(node)).await {
            Ok(answer) => return Ok(answer),
            Err(WriteError::Invalid(why)) => return Err(ApiError::new(StatusCode::CONFLICT, why)),
            Err(why) => reasons.push(why.to_string()),
        }
    }
    // All of them: an earlier one may say that it is not known what came of it.
    reasons.dedup();
    Err(unavailable(reasons.join("; ")))
}
