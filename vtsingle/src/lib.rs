//! All roles in one process: opens the engine, passes the same `Arc` to the receivers and to the query APIs, serves
//! them, and ends in order. Composition only: it has no logic of its own.

mod config;

pub use config::{SingleConfig, command};

use axum::Router;
use common::access::{ClusterSecrets, Needs, Orders};
use common::config::{EffectiveFlags, Period};
use common::http::{Lifecycle, bind};
use common::ids::TenantId;
use common::process::{Service, SetupError};
use common::telemetry::Metrics;
use common::tenancy::Quotas;
use common::tls::ServerTls;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use vtinsert::{Intake, Receiver, TimeWindow};
use vtselect::{Erasers, Keepers, Program, QueryApis, Storage};
use vtstorage::cluster::cluster_of;
use vtstorage::engine::error::StorageError;
use vtstorage::node::snapshots::{Kind, Snapshots, restore, snapshot_router};
use vtstorage::node::{
    INTERNAL_REQUIRED_RIGHTS, NamedBucket, NodeBucket, NodeEraser, NodeKeeper, SingleSettings, follow_disk,
    internal_router,
};
use vtstorage::{Engine, StorageConfig};

/// Why the process ended otherwise than by a signal.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A socket, a signal handler, or a file of TLS, users or tenants.
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error("storage: {0}")]
    Storage(#[from] StorageError),
    #[error(
        "--storageDataPath={0} holds the data of a storage node that belongs to {1}: start vtstorage on it, or give \
         vtsingle an empty directory"
    )]
    Directory(String, String),
}

/// Runs until SIGTERM or SIGINT; then requests under way are answered and the engine is closed.
///
/// # Errors
/// When a socket cannot be bound, a file cannot be read, or the engine cannot be opened or closed.
pub async fn run(mut config: SingleConfig, flags: EffectiveFlags, metrics: Metrics) -> Result<(), RunError> {
    config.storage = config.storage.noting_given(&flags);
    config.select.memory_of_others = config.insert.memory() as u64 + config.storage.storage_max_head_bytes.bytes();
    let masks = config.mask.masks().map_err(SetupError::Io)?;
    let mut front = Front::prepare(&config, flags, metrics).await?;
    let path = &config.storage.storage_data_path;
    let bucket = NamedBucket::open(&config.old_days, path).map_err(SetupError::Io)?;
    refuse_part_of_cluster(path).await?;
    if let Some(from) = &config.snapshots.storage_restore_from {
        restore(path, from, Kind::Single).await.map_err(SetupError::Io)?;
    }
    let engine = open_engine(config.storage.clone()).await?;
    engine.give_up_lost();
    if !front.service.access().has_users() {
        let optional = config.http.access.operator_token_optional;
        let orders = Orders::start(path, optional, ClusterSecrets::default());
        front.service.set_orders(orders.map_err(SetupError::Io)?);
    }
    let addr = front.http.as_ref().and_then(|listener| listener.local_addr().ok());
    let settings = SingleSettings::new(engine.clone(), addr);
    let waiting = tokio::spawn(settings.clone().tell_of_waiting());
    let tenants = settings.tenants();
    let watching = tokio::spawn(tenants.clone().watch());
    let snapshots = Arc::new(Snapshots::new(path, engine.clone(), None));
    let eraser = NodeEraser::alone(engine.clone(), snapshots.clone()).await?;
    let erasing = tokio::spawn(eraser.clone().follow());
    let keeper = NodeKeeper::alone(engine.clone());
    let thinning = tokio::spawn(keeper.clone().follow());
    let bucket = NodeBucket::alone(bucket, engine.clone(), keeper.clone()).map_err(SetupError::Io)?;
    bucket.fetch_indexes().await;
    let moving = tokio::spawn(bucket.clone().follow());
    let operators = internal_router(engine.clone())
        .merge(bucket.router())
        .merge(settings.router())
        .merge(tenants.router())
        .merge(snapshot_router(snapshots));
    let quotas = front.quotas.clone();
    let (store, future) = (engine.clone(), config.storage.future_retention.into());
    let receiver = Receiver::with_window(
        config.insert.clone(),
        move |tenant| intake(&store, future, tenant),
        engine.clone(),
        quotas,
        masks,
    );
    let pool = engine.query_pool().clone();
    let (store, kept) = (engine.clone(), engine.clone());
    let storage = Storage::Here {
        retention: Box::new(move |tenant| retention(&kept, tenant)),
        figures: Box::new(move || store.figures()),
    };
    let program = Program::of(&front.service, storage);
    let queries = vtselect::query_apis(&config.select, bucket, pool, front.quotas.clone())
        .with_prices()
        .map_err(SetupError::Io)?
        .with_erasure(Erasers::Here(eraser))
        .with_keep_rules(Keepers::here(keeper.clone()))
        .with_page(program)
        .map_err(SetupError::Io)?;
    queries.write_metrics(None).map_err(SetupError::Io)?;
    let tls = config.http.tls.server(None).map_err(SetupError::from)?;
    let jaeger = queries.serve_jaeger(&mut front.service, tls.clone()).await;
    jaeger.map_err(SetupError::Io)?;
    front.serve(operators, queries, &receiver).await?;
    let others = &config.other_protocols;
    others.serve(&mut front.service, tls.as_ref(), &receiver, None).await?;
    let ready = tokio::spawn(follow_disk(engine.clone(), front.service.lifecycle().clone()));
    tracing::info!("ready to serve");

    let ended = tokio::select! {
        () = front.service.signalled() => Ok(()),
        why = engine.failed() => Err(RunError::Storage(why)),
    };
    engine.end_though_disk_hangs();
    ready.abort();
    front.service.end().await;
    waiting.abort();
    watching.abort();
    erasing.abort();
    thinning.abort();
    moving.abort();
    let closed = engine.shutdown().await;
    // A store that cannot be written cannot be closed either: the first reason is the one to tell.
    ended?;
    closed?;
    tracing::info!("stopped");
    Ok(())
}

/// What clients meet: sockets, and what is asked of who comes.
struct Front {
    service: Service,
    http: Option<TcpListener>,
    grpc: Option<TcpListener>,
    grpc_tls: Option<ServerTls>,
    quotas: Option<Arc<Quotas>>,
}

impl Front {
    async fn prepare(config: &SingleConfig, flags: EffectiveFlags, metrics: Metrics) -> Result<Self, SetupError> {
        let tls = config.http.tls.server(None)?;
        let mut service = Service::new(
            &config.http,
            tls,
            ClusterSecrets::default(),
            Lifecycle::new(),
            flags,
            metrics,
        )?;
        service.change_limits(|limits| {
            config.insert.widen(limits);
            config.connection_age.apply(limits);
        });
        let tenants = config.tenants.tenants()?;
        service.set_home(vtselect::HOME);
        service.set_tenants(tenants.clone());
        let (has_users, sites) = (service.access().has_users(), &config.insert.http_cors_origins);
        let readers = config.select.cross_origin(has_users, sites);
        service.set_cross_origin(config.insert.cross_origin().and(readers));
        Ok(Self {
            service,
            http: bind(&config.http_listen_addr).await?,
            grpc: bind(&config.otlp_grpc_listen_addr).await?,
            grpc_tls: config.otlp_grpc_tls.server(&config.http.tls)?,
            quotas: tenants.map(Quotas::new),
        })
    }

    /// Serves the receiver's paths, on the first port beside all others.
    async fn serve(
        &mut self,
        operators: Router,
        queries: QueryApis,
        receiver: &Arc<Receiver>,
    ) -> Result<(), SetupError> {
        let service = &mut self.service;
        let insert = Needs::of(vtinsert::REQUIRED_RIGHTS);
        let needs = insert
            .clone()
            .and(vtselect::REQUIRED_RIGHTS)
            .and(INTERNAL_REQUIRED_RIGHTS);
        let all = receiver.routes_with(queries.grpc, service.lifecycle()).await;
        service.serve(self.http.take(), operators.merge(queries.http).merge(all), needs)?;
        let spans = receiver.routes(service.lifecycle()).await;
        service.serve_beside("otlp-grpc", self.grpc.take(), self.grpc_tls.take(), spans, insert)?;
        Ok(())
    }
}

/// Of a tenant, or the general one.
fn retention(engine: &Engine, tenant: Option<TenantId>) -> Duration {
    let own = tenant.and_then(|tenant| engine.listed_tenants().retention_of(tenant));
    own.map_or_else(
        || Duration::from_secs(engine.retention().now),
        |days| Period::from_days(days.into()).into(),
    )
}

/// Asked for each request: an operator may change retentions and quotas at any time.
fn intake(engine: &Engine, future: Duration, tenant: TenantId) -> Intake {
    let (past, listed) = (retention(engine, None), engine.listed_tenants());
    Intake::new(
        TimeWindow { past, future },
        engine.now(),
        engine.general_first_day(),
        listed.get(tenant),
    )
    .closed_before(engine.keeping().closed_before())
}

/// A part of a cluster's spans is no store: what is stored to it here the cluster would delete, and the other way round.
async fn refuse_part_of_cluster(path: &Path) -> Result<(), RunError> {
    let searched = path.to_owned();
    let found = tokio::task::spawn_blocking(move || cluster_of(&searched)).await;
    match found.map_err(|error| SetupError::Io(error.into()))? {
        None => Ok(()),
        Some(cluster) => Err(RunError::Directory(path.display().to_string(), cluster)),
    }
}

/// Recovery may take a while, and blocks.
async fn open_engine(config: StorageConfig) -> Result<Arc<Engine>, RunError> {
    let opened = tokio::task::spawn_blocking(|| Engine::open(config))
        .await
        .map_err(|error| SetupError::Io(error.into()))?;
    Ok(opened?)
}
