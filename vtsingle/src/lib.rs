//! All roles in one process: opens the engine, passes the same `Arc` to the receivers and the query APIs, serves them,
//! and shuts down gracefully. This crate only wires the components together and has no logic of its own.

mod config;
mod optional_listener;
mod server;

pub use config::{SingleConfig, command};
pub use server::Server;

use common_base::config::{EffectiveFlags, Period};
use common_base::memory::ProcessRole;
use common_base::telemetry::MetricsRegistry;
use common_model::ids::TenantId;
use common_server::access::{AdminRequestGuard, ClusterSecrets, DefaultQueryToken, RoutePermissions};
use common_server::http::{ServerPhase, bind};
use common_server::process::{ServerProcess, SetupError, WorkerThreads};
use common_server::tenancy::TenantLimiter;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use vtinsert::{IngestPolicy, RetentionWindow, SpanReceiver};
use vtselect::{DownsamplingClient, ErasureClient, UiProcessInfo, UiStorageBackend};
use vtstorage::admin::{
    INTERNAL_REQUIRED_PERMISSIONS, SettingsApi, internal_router, standalone_openapi, standalone_status_router,
    track_disk_readiness,
};
use vtstorage::backups::{BackupService, ConfiguredBackups, hide_restored_erasures};
use vtstorage::lifecycle::{ConfiguredBucket, LifecycleServices, LocalMetadataStore, StoredRevocations};
use vtstorage::snapshots::{RestoreMode, SnapshotManager, snapshot_router};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{Engine, StorageConfig};
use vtstorage_raft::describe_cluster_at;

/// Reason why the process stopped, other than a signal.
#[derive(Debug, thiserror::Error)]
pub enum SingleNodeError {
    /// Failed to read a TLS, users or tenants file.
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("storage: {0}")]
    Storage(#[from] StorageError),
    #[error(
        "--storageDataPath={0} holds the data of a storage node that belongs to {1}: start vtstorage on it, or give \
         vtsingle another directory"
    )]
    ClusterDirectory(String, String),
}

/// Runs this process as `vtsingle`. `release_free_pages` belongs to the allocator, which only binaries link.
pub fn main(release_free_pages: fn()) -> ExitCode {
    let stopped_engine = OnceLock::new();
    let exit_code = common_server::process::main(
        "vtsingle",
        WorkerThreads::AllCores,
        command(),
        |config: &SingleConfig| (&config.logger, &config.memory),
        release_free_pages,
        |config, flags, metrics| run(config, flags, metrics, &stopped_engine),
    );
    // Remote write and the notifier query until the runtime ends, so one of their jobs may still use or close the
    // store. RocksDB can abort a process that exits meanwhile.
    if let Some(engine) = stopped_engine.get() {
        engine.query_pool().close();
    }
    exit_code
}

/// Runs until SIGTERM or SIGINT, then finishes the requests in flight and closes the engine.
///
/// # Errors
/// Fails if a socket cannot be bound, a file cannot be read, or the engine cannot be opened or closed.
async fn run(
    mut config: SingleConfig,
    mut flags: EffectiveFlags,
    metrics: MetricsRegistry,
    stopped_engine: &OnceLock<Arc<Engine>>,
) -> Result<(), SingleNodeError> {
    config.storage = config.storage.with_explicit_flags(&flags);
    let budget = config.memory.budget(ProcessRole::Storage);
    config.insert.apply_memory_budget(budget, &mut flags);
    config.insert.apply_explicit_flags(&flags);
    config.storage.apply_memory_budget(budget, &mut flags);
    config.tiering.bucket.apply_memory_budget(budget, &mut flags);
    config.select.memory_budget = budget;
    let masks = config.mask.load_masker()?;
    let tls = config.http.tls.server(None).map_err(SetupError::from)?;
    let mut service = ServerProcess::new(
        &config.http,
        tls.clone(),
        ClusterSecrets::default(),
        flags.clone(),
        metrics,
    )?;
    let quotas = configure_frontend(&mut service, &config)?;
    let http = bind(&config.http_listen_addr).await?;
    let mut otlp_sockets = config.otlp_grpc_listen_addr.bind().await?;
    let otlp_tls = config
        .otlp_grpc_tls
        .server(&config.http.tls)
        .map_err(SetupError::from)?;
    let path = &config.storage.storage_data_path;
    let bucket = ConfiguredBucket::open(&config.tiering, path)?;
    reject_cluster_directory(path).await?;
    let backups = ConfiguredBackups::open(&config.backups, &config.snapshots, &config.tiering)?;
    backups.restore(path, RestoreMode::Standalone, None).await?;
    let engine = open_engine(config.storage.clone()).await?;
    engine.accept_wal_loss();
    let restore = backups.report_restore(path, engine.clone(), None).await?;
    hide_restored_erasures(path, &engine).await?;
    if !service.access().has_users() {
        service.set_admin_guard(AdminRequestGuard::start(path, ClusterSecrets::default())?);
    }
    let query_listeners = [&config.http_listen_addr, &config.select.jaeger_listen_addr];
    service.protect_queries(&config.query_token, &query_listeners, DefaultQueryToken::Stored)?;
    let addr = http.as_ref().and_then(|listener| listener.local_addr().ok());
    let metadata = LocalMetadataStore::new(engine.clone());
    service
        .access()
        .share_revocations(Arc::new(StoredRevocations(metadata.clone())));
    service.set_tenant_name_store(metadata.clone());
    let settings = SettingsApi::new(engine.clone(), metadata.clone(), addr);
    let snapshots = Arc::new(SnapshotManager::new(path, engine.clone(), None));
    let backups = BackupService::new(backups, path, engine.clone(), metadata.clone(), snapshots.clone())?;
    let services = LifecycleServices::new(
        engine.clone(),
        metadata,
        snapshots.clone(),
        bucket,
        settings.addr_flag(),
    )?;
    services.erasure.set_archive(backups.clone());
    services.tiering.fetch_indexes().await;
    let mut tasks = services.spawn_jobs();
    tasks.spawn(backups.clone().run());
    tasks.spawn(settings.clone().report_pending_changes(config.confirmation.clone()));
    tasks.spawn(config.confirmation.clone().confirm_standalone(settings.clone()));
    let admin_routes = internal_router(engine.clone(), None)
        .merge(services.router())
        .merge(settings.router())
        .merge(standalone_status_router(settings, service.metrics().clone(), restore))
        .merge(backups.router())
        .merge(snapshot_router(snapshots));
    let store = engine.clone();
    let future = config.storage.future_retention.into();
    let receiver = SpanReceiver::with_policy(
        config.insert.clone(),
        move |tenant| intake(&store, future, tenant),
        engine.clone(),
        quotas.clone(),
        masks,
    );
    let pool = engine.query_pool().clone();
    let store = engine.clone();
    let retention_engine = engine.clone();
    let overrides_engine = engine.clone();
    let ui_receiver = receiver.clone();
    let rejected_exports = service.rejected_exports().clone();
    let storage = UiStorageBackend::Local {
        retention: Box::new(move |tenant| retention(&retention_engine, tenant)),
        tenant_overrides: Box::new(move || overrides_engine.tenant_overrides()),
        stats: Box::new(move || store.summary()),
        rejections: Box::new(move || rejected_exports.add_to(ui_receiver.rejection_report())),
    };
    let process_info = UiProcessInfo::new(&service, storage);
    let queries = vtselect::query_apis(&config.select, services.tiering.clone(), pool, quotas)
        .with_prices()?
        .with_erasure(ErasureClient::Local(services.erasure.clone()))
        .with_retention_rules(DownsamplingClient::local(services.downsampling.clone()))
        .with_web_ui(process_info)?;
    queries.start_federation()?;
    queries.start_remote_write(&config.storage.storage_data_path)?;
    queries.start_notifier(&config.http_listen_addr, &config.http)?;
    queries.serve_jaeger(&mut service, tls.clone()).await?;
    let others = &config.other_protocols;
    others.serve(&mut service, tls.as_ref(), &receiver, None).await?;
    otlp_sockets.extend(optional_listener::bind_if_available(&config.otlp_optional_listen_addr, &flags).await);
    // All ports are bound now, so every receiver accepts connections.
    service.lifecycle().enter(ServerPhase::Serving);
    let insert_permissions = RoutePermissions::new(vtinsert::REQUIRED_PERMISSIONS);
    let permissions = insert_permissions
        .clone()
        .and(vtselect::REQUIRED_PERMISSIONS)
        .and(INTERNAL_REQUIRED_PERMISSIONS);
    let combined_routes = receiver.routes_with(queries.grpc, service.lifecycle()).await;
    service.add_openapi(standalone_openapi());
    service.add_openapi(vtinsert::openapi());
    service.add_openapi(vtselect::openapi());
    service.serve(
        http,
        admin_routes.merge(queries.http).merge(combined_routes),
        permissions,
    )?;
    if !otlp_sockets.is_empty() {
        let routes = receiver.routes(service.lifecycle()).await;
        service.serve_additional("otlp-grpc", otlp_sockets, otlp_tls, routes, insert_permissions)?;
    }
    let readiness_task = tokio::spawn(track_disk_readiness(engine.clone(), service.lifecycle().clone()));
    tracing::info!("ready to serve");

    let result = tokio::select! {
        () = service.wait_for_signal() => Ok(()),
        error = engine.wait_for_failure() => Err(SingleNodeError::Storage(error)),
    };
    engine.exit_if_disk_stalls();
    readiness_task.abort();
    service.shutdown().await;
    tasks.abort_all();
    let closed = engine.shutdown().await;
    stopped_engine.get_or_init(|| engine.clone());
    // A store that cannot be written cannot be closed either, so report the original error first.
    result?;
    closed?;
    tracing::info!("stopped");
    Ok(())
}

/// Sets the connection limits, the tenants and the CORS policy of the server. Returns the tenants' rate limits.
fn configure_frontend(
    service: &mut ServerProcess,
    config: &SingleConfig,
) -> Result<Option<Arc<TenantLimiter>>, SetupError> {
    service.change_limits(|limits| {
        config.insert.raise_connection_limits(limits);
        config.connection_age.apply(limits);
    });
    let tenants = config.tenants.tenants()?;
    service.set_home(vtselect::UI_HOME_PATH);
    service.set_tenants(tenants.clone());
    let has_users = service.access().has_users();
    let query_cors = config.select.cross_origin(has_users, &config.insert.http_cors_origins);
    service.set_cors(config.insert.cors_policy().and(query_cors));
    Ok(tenants.map(TenantLimiter::new))
}

/// Returns the tenant's own retention, or else the default retention.
fn retention(engine: &Engine, tenant: Option<TenantId>) -> Duration {
    let tenant_days = tenant.and_then(|tenant| engine.tenant_overrides().retention_days(tenant));
    tenant_days.map_or_else(
        || Duration::from_secs(engine.standalone_state().settings.retention_seconds),
        |days| Period::from_days(days.into()).into(),
    )
}

/// Returns the ingestion policy of a tenant. Called for each request, because an operator may change retentions and
/// quotas at any time.
fn intake(engine: &Engine, future: Duration, tenant: TenantId) -> IngestPolicy {
    let past = retention(engine, None);
    let listed = engine.tenant_overrides();
    IngestPolicy::new(
        RetentionWindow { past, future },
        engine.now(),
        engine.default_first_day(),
        listed.get(tenant),
    )
    .with_read_only_before(engine.downsampling().closed_before())
    .with_bucket_only_before(engine.cold_partitions().bucket_only_before)
}

/// Rejects the data directory of a cluster node, which holds only part of the cluster's spans. The cluster would delete
/// what vtsingle stores there, and vice versa.
async fn reject_cluster_directory(path: &Path) -> Result<(), SingleNodeError> {
    let directory = path.to_owned();
    let found = tokio::task::spawn_blocking(move || describe_cluster_at(&directory)).await;
    match found.map_err(io::Error::from)? {
        None => Ok(()),
        Some(cluster) => Err(SingleNodeError::ClusterDirectory(path.display().to_string(), cluster)),
    }
}

/// Opens the engine on a blocking thread, because recovery may take a while.
async fn open_engine(config: StorageConfig) -> Result<Arc<Engine>, SingleNodeError> {
    let opened = tokio::task::spawn_blocking(|| Engine::open(config))
        .await
        .map_err(io::Error::from)?;
    Ok(opened?)
}
