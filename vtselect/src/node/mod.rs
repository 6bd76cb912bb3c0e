//! The program `vtselect`: watches the cluster, hands a source over it to the query APIs, serves them, and ends in order.
//! Composition only: it has no logic of its own.

mod config;

pub use config::{SelectNodeConfig, command};

use crate::erase::Erasers;
use crate::query::Keepers;
use crate::query::cluster::ClusterSource;
use crate::router::{REQUIRED_RIGHTS, query_apis};
use crate::ui::{HOME, Program, Storage};
use common::access::Needs;
use common::config::EffectiveFlags;
use common::http::bind;
use common::process::{FrontNode, SetupError};
use common::schedule::WorkPool;
use common::telemetry::Metrics;
use common::tenancy::Quotas;
use std::sync::Arc;

/// Runs until SIGTERM or SIGINT; then queries under way are answered. It is healthy once it knows the cluster.
///
/// # Errors
/// When a socket cannot be bound, a file cannot be read, or no storage node is given.
pub async fn run(config: SelectNodeConfig, flags: EffectiveFlags, metrics: Metrics) -> Result<(), SetupError> {
    let http = bind(&config.http_listen_addr).await?;
    let mut node = FrontNode::start(config.storage_nodes, &config.secret, &config.http, flags, metrics)?;
    node.service.change_limits(|limits| config.connection_age.apply(limits));
    let pool = match config.search_query_threads {
        0 => WorkPool::on_all_cpus("vt-query")?,
        threads => WorkPool::new("vt-query", threads)?,
    };
    let source = Arc::new(ClusterSource::new(node.view()));
    let tenants = config.tenants.tenants()?;
    node.service.set_home(HOME);
    node.service.set_tenants(tenants.clone());
    let has_users = node.service.access().has_users();
    node.service
        .set_cross_origin(config.select.cross_origin(has_users, &config.http_cors_origins));
    let apis = query_apis(&config.select, source, Arc::new(pool), tenants.map(Quotas::new))
        .with_prices()?
        .with_erasure(Erasers::Cluster(node.view()))
        .with_keep_rules(Keepers::of_cluster(node.view()))
        .with_page(Program::of(&node.service, Storage::Cluster(node.view())))?;
    apis.write_metrics(Some(node.view()))?;
    apis.serve_jaeger(&mut node.service, config.http.tls.server(None)?)
        .await?;
    let calls = apis.grpc.into_router(node.service.lifecycle()).await;
    node.service
        .serve(http, apis.http.merge(calls), Needs::of(REQUIRED_RIGHTS))?;
    node.run().await;
    Ok(())
}
