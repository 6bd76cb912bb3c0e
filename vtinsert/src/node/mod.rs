//! The program `vtinsert`: watches the cluster, hands a sink over it to the receivers, serves them, and ends in order.
//! Composition only: it has no logic of its own.

mod config;

pub use config::{InsertNodeConfig, command};

use crate::cluster::ReplicatedSink;
use crate::config::TimeWindow;
use crate::intake::Intake;
use crate::otlp::REQUIRED_RIGHTS;
use crate::receiver::Receiver;
use common::access::Needs;
use common::cluster::ClusterView;
use common::config::EffectiveFlags;
use common::http::bind;
use common::ids::TenantId;
use common::process::{FrontNode, SetupError};
use common::telemetry::Metrics;
use common::tenancy::Quotas;
use common::time::UnixNanos;
use common::today::Now;
use std::sync::Arc;
use std::time::Duration;

/// Runs until SIGTERM or SIGINT; then requests under way are answered. It is healthy once it knows the cluster.
///
/// # Errors
/// When a socket cannot be bound, a file cannot be read, or no storage node is given.
pub async fn run(config: InsertNodeConfig, flags: EffectiveFlags, metrics: Metrics) -> Result<(), SetupError> {
    let masks = config.mask.masks()?;
    let http = bind(&config.http_listen_addr).await?;
    let grpc = bind(&config.otlp_grpc_listen_addr).await?;
    let grpc_tls = config.otlp_grpc_tls.server(&config.http.tls)?;
    let mut node = FrontNode::start(config.storage_nodes, &config.secret, &config.http, flags, metrics)?;
    node.service.change_limits(|limits| {
        config.insert.widen(limits);
        config.connection_age.apply(limits);
    });
    let sink = Arc::new(ReplicatedSink::new(node.view(), &config.replication));
    let window = window(node.view(), config.future_retention.into());
    let tenants = config.tenants.tenants()?;
    node.service.set_tenants(tenants.clone());
    node.service.set_cross_origin(config.insert.cross_origin());
    let receiver = Receiver::with_window(config.insert, window, sink, tenants.map(Quotas::new), masks);
    let routes = receiver.routes(node.service.lifecycle()).await;
    let needs = Needs::of(REQUIRED_RIGHTS);
    node.service.serve(http, routes.clone(), needs.clone())?;
    node.service.serve_beside("otlp-grpc", grpc, grpc_tls, routes, needs)?;
    let tls = config.http.tls.server(None)?;
    let others = &config.other_protocols;
    let view = node.view();
    others
        .serve(&mut node.service, tls.as_ref(), &receiver, Some(view))
        .await?;
    node.run().await;
    Ok(())
}

/// By the cluster's retention. While that is not known nothing can be stored, and no span is rejected as too old.
fn window(view: Arc<dyn ClusterView>, future: Duration) -> impl Fn(TenantId) -> Intake + Send + Sync + 'static {
    move |tenant| {
        let clock = UnixNanos::now();
        let Some(state) = view.state() else {
            return Intake::of_any_age(future, Now::of(clock, None));
        };
        let past = Duration::from_secs(state.settings.retention_seconds);
        // Without the cluster's day, a wrong clock here would reject good spans for ever.
        let now = Now::of(clock, state.today);
        Intake::new(
            TimeWindow { past, future },
            now,
            state.oldest_day,
            state.tenants.get(tenant),
        )
        .closed_before(state.keeping.closed_before())
    }
}
