//! Assembles the `vtselect` process: watches the cluster, connects the query APIs to it, serves them, and shuts down
//! gracefully. This module only wires components together.

mod config;
mod storage;

pub use config::{SelectNodeConfig, command};

use crate::erase::ErasureClient;
use crate::router::{REQUIRED_PERMISSIONS, query_apis};
use crate::ui::{UI_HOME_PATH, UiProcessInfo, UiStorageBackend};
use axum::middleware::from_fn_with_state;
use common_base::config::EffectiveFlags;
use common_base::memory::ProcessRole;
use common_base::telemetry::MetricsRegistry;
use common_plan::schedule::QueryThreadPool;
use common_server::access::{DefaultQueryToken, RoutePermissions};
use common_server::http::bind;
use common_server::process::{FrontendNode, SetupError, WorkerThreads};
use common_server::running_queries::queries_openapi;
use common_server::tenancy::TenantLimiter;
use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use storage::OptionalClusterSource;
use vtselect_runner::query::DownsamplingClient;
use vtselect_runner::query::cluster::ClusterSource;

/// Runs this process as `vtselect`. `release_free_pages` belongs to the allocator, which only binaries link.
pub fn main(release_free_pages: fn()) -> ExitCode {
    common_server::process::main(
        "vtselect",
        WorkerThreads::HalfOfCores,
        command(),
        |config: &SelectNodeConfig| (&config.logger, &config.memory),
        release_free_pages,
        run,
    )
}

/// Runs until SIGTERM or SIGINT, then finishes the queries in flight. The node is healthy once it has received the
/// cluster state, or knows that it only federates.
///
/// # Errors
/// Fails if a socket cannot be bound, a file cannot be read, or neither storage nodes nor members are configured.
async fn run(mut config: SelectNodeConfig, flags: EffectiveFlags, metrics: MetricsRegistry) -> Result<(), SetupError> {
    config.select.memory_budget = config.memory.budget(ProcessRole::Select);
    let http = bind(&config.http_listen_addr).await?;
    let storage_nodes = storage::storage_nodes(&config)?;
    let may_list_members = storage_nodes.is_some() && config.select.federation_config.is_none();
    let mut node = FrontendNode::start(
        storage_nodes,
        &config.secret,
        &config.http_listen_addr,
        &config.http,
        flags,
        metrics,
    )?;
    let query_listeners = [&config.http_listen_addr, &config.select.jaeger_listen_addr];
    node.service
        .protect_queries(&config.query_token, &query_listeners, DefaultQueryToken::Derived)?;
    node.service.change_limits(|limits| config.connection_age.apply(limits));
    let threads = match config.search_query_threads {
        0 => config.select.memory_budget.query_threads(),
        threads => threads,
    };
    let pool = QueryThreadPool::new("vt-query", threads)?;
    let threshold = config.search_slow_node_threshold.as_duration();
    let source = ClusterSource::with_slow_node_threshold(node.view(), threshold);
    let source = Arc::new(OptionalClusterSource {
        cluster: source.with_zone(&config.cluster_zone),
        view: node.view(),
    });
    let tenants = config.tenants.tenants()?;
    node.service.set_home(UI_HOME_PATH);
    node.service.set_tenants(tenants.clone());
    let has_users = node.service.access().has_users();
    node.service
        .set_cors(config.select.cross_origin(has_users, &config.http_cors_origins));
    node.service.access().share_revocations(node.view());
    let apis = query_apis(&config.select, source, Arc::new(pool), tenants.map(TenantLimiter::new))
        .with_prices()?
        .with_erasure(ErasureClient::Cluster(node.view()))
        .with_retention_rules(DownsamplingClient::for_cluster(node.view()))
        .with_web_ui(UiProcessInfo::new(
            &node.service,
            UiStorageBackend::Cluster(node.view()),
        ))?;
    let federation = apis.federation.clone();
    federation.set_cluster(node.view());
    apis.start_federation()?;
    if config.member_credentials.is_set() {
        let connected = federation.connect_addresses(&config.storage_nodes, &config.member_credentials);
        connected.map_err(io::Error::from)?;
    }
    apis.start_remote_write_in_cluster(node.view())?;
    apis.start_notifier(&config.http_listen_addr, &config.http)?;
    apis.serve_jaeger(&mut node.service, config.http.tls.server(None)?)
        .await?;
    let grpc_routes = apis.grpc.into_router(node.service.lifecycle()).await;
    node.service.add_openapi(crate::openapi());
    node.service.add_openapi(queries_openapi());
    let http_routes = apis
        .http
        .route_layer(from_fn_with_state(node.view(), storage::require_storage));
    node.service.serve(
        http,
        http_routes.merge(grpc_routes),
        RoutePermissions::new(REQUIRED_PERMISSIONS),
    )?;
    let lifecycle = node.service.lifecycle().clone();
    let detection = storage::detect_members(&config.storage_nodes, node.view(), federation, lifecycle);
    tokio::select! {
        () = node.run() => Ok(()),
        Err(error) = detection, if may_list_members => Err(error.into()),
    }
}
