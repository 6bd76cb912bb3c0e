//! Decides whether a select node has storage nodes or only federates. In the latter case, everything that needs its own
//! storage fails, instead of finding nothing.

use super::SelectNodeConfig;
use crate::api_error::{PlainTextFormat, QueryApiError};
use crate::federation::{FederationService, MemberCredentialsConfig, are_members};
use crate::{erase, retention};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_server::http::{ServerLifecycle, ServerPhase};
use common_server::rpc::{RemoteClusterView, StorageNodesConfig};
use std::io;
use std::sync::Arc;
use vtselect_runner::query::cluster::ClusterSource;

/// These APIs call storage nodes without running a plan.
const STORAGE_ADMIN_PATHS: [&str; 2] = [erase::BASE, retention::BASE];

/// Returns the storage nodes, or `None` if the flags show that this node only federates.
pub(super) fn storage_nodes(config: &SelectNodeConfig) -> io::Result<Option<StorageNodesConfig>> {
    let select = &config.select;
    let has_file = select.federation_config.is_some();
    let lists_members = config.member_credentials.is_set();
    if has_file && lists_members {
        return Err(io::Error::other(
            "with --federation.config, members and their credentials belong in that file, not in --storageNode flags",
        ));
    }
    let only_federates = lists_members || (has_file && config.storage_nodes.storage_node.is_empty());
    let has_notifier = select.notifier.notifier_url.iter().any(|url| !url.is_empty());
    if only_federates && (has_notifier || select.remote_write.remote_write_url.is_some()) {
        return Err(io::Error::other(
            "--notifier.url and --remoteWrite.url need storage nodes, and this node only federates: set them on each member",
        ));
    }
    Ok((!only_federates).then(|| config.storage_nodes.clone()))
}

/// Makes all addresses members, including those that are down, if they turn out not to be storage nodes.
pub(super) async fn detect_members(
    nodes: &StorageNodesConfig,
    view: Arc<RemoteClusterView>,
    federation: Arc<FederationService>,
    lifecycle: ServerLifecycle,
) -> io::Result<()> {
    if are_members(nodes, &view).await {
        view.stop();
        federation.connect_addresses(nodes, &MemberCredentialsConfig::default())?;
        lifecycle.enter(ServerPhase::Serving);
        tracing::info!(members = nodes.storage_node.len(), "ready to serve");
    }
    Ok(())
}

fn no_storage() -> QueryError {
    QueryError::Unavailable(
        "this node only federates and has no storage of its own: send this request to a member".to_owned(),
    )
}

pub(super) struct OptionalClusterSource {
    pub cluster: ClusterSource,
    pub view: Arc<RemoteClusterView>,
}

#[boxed_async]
impl SpanSource for OptionalClusterSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        if self.view.is_stopped() {
            return Err(no_storage());
        }
        self.cluster.query(plan, context).await
    }
}

/// Middleware that rejects the administration of storage on a node that has none.
pub(super) async fn require_storage(
    State(view): State<Arc<RemoteClusterView>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    // The dry run of an erasure also selects the traces of the members, which may not know each other.
    let needs_storage = STORAGE_ADMIN_PATHS.iter().any(|base| path.starts_with(base))
        && path.strip_prefix(erase::BASE) != Some("/count");
    if view.is_stopped() && needs_storage {
        return QueryApiError::<PlainTextFormat>::from(no_storage()).into_response();
    }
    next.run(request).await
}
