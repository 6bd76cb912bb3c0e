//! Assembles the `vtinsert` binary: watches the cluster, connects the receivers to a replicated sink, serves them, and
//! shuts down gracefully. It contains only wiring.

mod config;

pub use config::{InsertNodeConfig, command};

use crate::cluster::ReplicatedSink;
use crate::config::RetentionWindow;
use crate::ingest_policy::IngestPolicy;
use crate::otlp::REQUIRED_PERMISSIONS;
use crate::rate_sharing::share_rate_limits;
use crate::receiver::SpanReceiver;
use common_base::config::EffectiveFlags;
use common_base::memory::ProcessRole;
use common_base::telemetry::MetricsRegistry;
use common_cluster::ClusterView;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_model::today::CurrentTimeBounds;
use common_server::access::RoutePermissions;
use common_server::http::bind;
use common_server::process::{FrontendNode, SetupError, WorkerThreads, check_reachable};
use common_server::tenancy::TenantLimiter;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// Runs this process as `vtinsert`. `release_free_pages` belongs to the allocator, which only binaries link.
pub fn main(release_free_pages: fn()) -> ExitCode {
    common_server::process::main(
        "vtinsert",
        WorkerThreads::AllCores,
        command(),
        |config: &InsertNodeConfig| (&config.logger, &config.memory),
        release_free_pages,
        run,
    )
}

/// Runs until SIGTERM or SIGINT, then completes in-flight requests. The node is healthy once it has received the
/// cluster state.
///
/// # Errors
/// Fails if a socket cannot be bound, a file cannot be read, or no storage node is configured.
async fn run(
    mut config: InsertNodeConfig,
    mut flags: EffectiveFlags,
    metrics: MetricsRegistry,
) -> Result<(), SetupError> {
    let budget = config.memory.budget(ProcessRole::Insert);
    config.insert.apply_memory_budget(budget, &mut flags);
    config.insert.apply_explicit_flags(&flags);
    config.replication.memory_budget = budget;
    check_reachable(&flags, || config.storage_nodes.storage_node.clone())?;
    let masker = config.mask.load_masker()?;
    let http = bind(&config.http_listen_addr).await?;
    let grpc = config.otlp_grpc_listen_addr.bind().await?;
    let grpc_tls = config.otlp_grpc_tls.server(&config.http.tls)?;
    let mut node = FrontendNode::start(
        Some(config.storage_nodes),
        &config.secret,
        &config.http_listen_addr,
        &config.http,
        flags,
        metrics,
    )?;
    node.service.change_limits(|limits| {
        config.insert.raise_connection_limits(limits);
        config.connection_age.apply(limits);
    });
    config.replication.separates_tenants = node.service.access().has_users();
    let sink = ReplicatedSink::new(node.view(), &config.replication);
    let sink = Arc::new(sink.with_max_added_bytes(config.insert.max_added_bytes()));
    let policy = ingest_policy_fn(node.view(), config.future_retention.into());
    let tenants = config.tenants.tenants()?;
    node.service.set_tenants(tenants.clone());
    node.service.set_cors(config.insert.cors_policy());
    node.service.access().share_revocations(node.view());
    let limiter = tenants.map(TenantLimiter::new);
    if let Some(limiter) = &limiter {
        tokio::spawn(share_rate_limits(limiter.clone(), node.view()));
    }
    let receiver = SpanReceiver::with_policy(config.insert, policy, sink, limiter, masker);
    let rejected_exports = node.service.rejected_exports().clone();
    tokio::spawn(receiver.recent_rejections().publish(rejected_exports, node.view()));
    let routes = receiver.routes(node.service.lifecycle()).await;
    node.service.add_openapi(crate::openapi());
    let permissions = RoutePermissions::new(REQUIRED_PERMISSIONS);
    let tls = config.http.tls.server(None)?;
    let other_protocols = &config.other_protocols;
    let view = node.view();
    other_protocols
        .serve(&mut node.service, tls.as_ref(), &receiver, Some(view))
        .await?;
    // The main port comes last, so that no health check passes if another receiver cannot start.
    node.service.serve(http, routes.clone(), permissions.clone())?;
    node.service
        .serve_additional("otlp-grpc", grpc, grpc_tls, routes, permissions)?;
    node.run().await;
    Ok(())
}

/// Returns a function that derives a tenant's ingest policy from the cluster's retention. While the cluster state is
/// unknown, nothing can be stored and no span is rejected as too old.
fn ingest_policy_fn(
    view: Arc<dyn ClusterView>,
    future: Duration,
) -> impl Fn(TenantId) -> IngestPolicy + Send + Sync + 'static {
    move |tenant| {
        let clock = UnixNanos::now();
        let Some(state) = view.state() else {
            return IngestPolicy::without_retention(future, CurrentTimeBounds::new(clock, None));
        };
        let past = Duration::from_secs(state.settings.retention_seconds);
        // Take the cluster's current day into account. Otherwise a wrong local clock would permanently reject valid
        // spans.
        let now = CurrentTimeBounds::new(clock, state.today);
        IngestPolicy::new(
            RetentionWindow { past, future },
            now,
            state.oldest_day,
            state.tenants.get(tenant),
        )
        .with_read_only_before(state.downsampling.closed_before())
        .with_bucket_only_before(state.tiering.bucket_only_before)
    }
}
