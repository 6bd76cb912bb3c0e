//! Stateless nodes, which store no spans themselves and access them in a cluster of storage nodes.

use super::{ServerProcess, SetupError};
use crate::access::AdminRequestGuard;
use crate::http::{HttpConfig, ServerLifecycle, ServerPhase};
use crate::rpc::{ClusterTenantNames, RemoteClusterView, SecretConfig, StorageNodesConfig};
use common_base::config::{EffectiveFlags, ListenAddr};
use common_base::telemetry::MetricsRegistry;
use std::sync::Arc;

/// A stateless node in front of a cluster. It becomes healthy once it has received the cluster state.
pub struct FrontendNode {
    pub service: ServerProcess,
    view: Arc<RemoteClusterView>,
}

impl FrontendNode {
    /// Starts watching the cluster. Without `storage`, the view is stopped, and the node is healthy at once. Must be
    /// called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if `storage` lists no node, or if a required secret is missing, or if the secret or a TLS file cannot be read.
    pub fn start(
        storage: Option<StorageNodesConfig>,
        secret: &SecretConfig,
        listen_addr: &ListenAddr,
        http: &HttpConfig,
        flags: EffectiveFlags,
        metrics: MetricsRegistry,
    ) -> Result<Self, SetupError> {
        let has_storage = storage.is_some();
        let storage = storage.unwrap_or_default();
        let credentials = secret.credentials()?.with_tls(storage.tls.client()?);
        let tls = http.tls.server(None)?;
        let secrets = credentials.cluster_secrets();
        let mut service = ServerProcess::new(http, tls, secrets.clone(), flags, metrics)?;
        if has_storage && storage.storage_node.is_empty() {
            return Err(SetupError::NoStorageNode);
        }
        if has_storage {
            let has_mutual_tls = storage.tls.storage_node_tls && storage.tls.storage_node_tls_cert_file.is_some();
            secret.check_required(listen_addr, &http.access, has_mutual_tls)?;
        }
        if !service.access().has_users() {
            service.set_admin_guard(AdminRequestGuard::start_stateless(secrets)?);
        }
        let view = RemoteClusterView::start(storage.storage_node, credentials);
        if !has_storage {
            view.stop();
        }
        service.set_tenant_name_store(Arc::new(ClusterTenantNames::new(view.clone())));
        Ok(Self { service, view })
    }

    /// Returns this node's view of the cluster.
    pub fn view(&self) -> Arc<RemoteClusterView> {
        self.view.clone()
    }

    /// Runs until SIGTERM or SIGINT, and then finishes the requests in flight. Call this after starting the servers.
    pub async fn run(mut self) {
        let become_ready = serve_after_first_state(self.view.clone(), self.service.lifecycle().clone());
        let ready = tokio::spawn(become_ready);
        self.service.wait_for_signal().await;
        self.service.shutdown().await;
        ready.abort();
        tracing::info!("stopped");
    }
}

async fn serve_after_first_state(view: Arc<RemoteClusterView>, lifecycle: ServerLifecycle) {
    if view.is_stopped() {
        lifecycle.enter(ServerPhase::Serving);
        tracing::info!("ready to serve");
    } else if let Some(state) = view.wait_until_usable().await {
        lifecycle.enter(ServerPhase::Serving);
        tracing::info!(cluster = %state.cluster, nodes = state.members.len(), "ready to serve");
    }
}
