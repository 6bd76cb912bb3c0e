//! The `vtstorage` process: opens the engine and the cluster metadata, serves both through one server, and shuts down
//! gracefully. This module only wires the components together.

mod config;
mod store;

pub use config::{StorageNodeConfig, command};

use crate::admin::{
    AdminApiState, DiskPressureReporter, INTERNAL_REQUIRED_PERMISSIONS, ProgressEstimator, ReadinessMonitor,
    SettingsLogger, cluster_openapi, export_cluster_gauges, in_sync_router, internal_router, status_router,
};
use crate::backups::{BackupService, ConfiguredBackups, RestoreReport, hide_restored_erasures};
use crate::hints::HintDelivery;
use crate::lifecycle::{ConfiguredBucket, LifecycleServices, MetadataStore, RaftMetadataStore, StoredRevocations};
use crate::local_node::{LocalNode, hint_recipient_lookup};
use crate::server::{StorageService, routes};
use crate::snapshots::{ClusterSnapshotSource, RestoreMode, SnapshotManager, snapshot_router};
use crate::transfer::{PeerLookup, TransferWorker};
use common_base::config::EffectiveFlags;
use common_base::memory::ProcessRole;
use common_base::telemetry::MetricsRegistry;
use common_base::tls::ServerTls;
use common_cluster::{ClusterSettings, ExplicitFlags, PeerNode};
use common_server::access::{AccessRequirement, AdminRequestGuard, RoutePermissions};
use common_server::http::bind;
use common_server::process::{ServerProcess, SetupError, ShutdownSignals, WorkerThreads, check_reachable};
use common_server::rpc::{IdleKeepalive, NodeClientPool, NodeCredentials};
use common_server::running_queries::queries_router;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use store::EngineStoreAdapter;
use tokio::task::JoinSet;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{Engine, StorageConfig};
use vtstorage_raft::disk::RocksDisk;
use vtstorage_raft::grpc::{self, RemotePeers};
use vtstorage_raft::{
    ClusterNode, ClusterNodeParams, ConsensusConfig, LocalNodeInfo, PeerDiscovery, RebalanceConfig, SystemPeerResolver,
    UnknownClusterSize, has_run_in_restored_cluster, metadata,
};

/// Permissions required by the paths listed here. All other paths require the admin permission.
const REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    ("/vt.v1.Storage", AccessRequirement::InternalRpc),
    ("/vt.v1.Raft", AccessRequirement::InternalRpc),
    ("/cluster/in_sync", AccessRequirement::Health),
];

/// The reason why the process ended, other than a signal.
#[derive(Debug, thiserror::Error)]
pub enum StorageNodeError {
    /// A socket, a signal handler or the cluster metadata failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A TLS file, the user file or the cluster secret file cannot be used.
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error("storage: {0}")]
    Storage(#[from] StorageError),
    #[error("--httpListenAddr must not be empty")]
    NoListenAddr,
    #[error(transparent)]
    Peers(#[from] UnknownClusterSize),
    /// The node can no longer be a cluster member.
    #[error("{0}")]
    Cluster(String),
}

/// Runs this process as `vtstorage`. `release_free_pages` belongs to the allocator, which only binaries link.
pub fn main(release_free_pages: fn()) -> ExitCode {
    common_server::process::main(
        "vtstorage",
        WorkerThreads::HalfOfCores,
        command(),
        |config: &StorageNodeConfig| (&config.logger, &config.memory),
        release_free_pages,
        run,
    )
}

/// Runs the node until SIGTERM or SIGINT. It then transfers Raft leadership, finishes in-flight requests and closes the
/// engine. The node reports healthy once it is a cluster member.
///
/// # Errors
/// Fails if the node cannot start or cannot continue.
async fn run(
    mut config: StorageNodeConfig,
    mut flags: EffectiveFlags,
    metrics: MetricsRegistry,
) -> Result<(), StorageNodeError> {
    config.storage = config.storage.with_explicit_flags(&flags);
    let explicit_flags = explicit_flags_from(&config, &flags);
    let budget = config.memory.budget(ProcessRole::Storage);
    config.server.apply_memory_budget(budget, &mut flags);
    config.storage.apply_memory_budget(budget, &mut flags);
    config.tiering.bucket.apply_memory_budget(budget, &mut flags);
    // These checks precede all writes to the data directory, which the previous release then refuses to open.
    check_reachable(&flags, || known_nodes(&config))?;
    let (tls, credentials) = load_security_config(&config)?;
    let mut termination = ShutdownSignals::listen()?;
    let bucket = ConfiguredBucket::open(&config.tiering, &config.storage.storage_data_path)?;
    let backups = ConfiguredBackups::open(&config.backups, &config.snapshots, &config.tiering)?;
    let secrets = credentials.cluster_secrets();
    let mut server = ServerProcess::new(&config.http, tls, secrets.clone(), flags, metrics)?;
    // Other nodes keep their connections open: their writes must not fail because a connection is closed.
    server.change_limits(|limits| config.server.adjust_connection_limits(limits));
    let listener = bind(&config.http_listen_addr).await?;
    let listener = listener.ok_or(StorageNodeError::NoListenAddr)?;
    let path = &config.storage.storage_data_path;
    let restore_node = config.storage_restore_node;
    let bound_addr = listener.local_addr()?;
    // A failure is reported when the node joins its cluster, which needs the address too.
    let own_addr = config.cluster.advertised_addr(bound_addr).unwrap_or_default();
    let backups = backups.with_peers(&config.cluster.cluster_peers, &own_addr);
    let is_finished = async |backup: Option<&str>| is_restore_finished(&config, &credentials, bound_addr, backup).await;
    if !backups.skip_finished_restore(path, restore_node, is_finished).await? {
        backups.restore(path, RestoreMode::ClusterMember, restore_node).await?;
    }
    let engine = open_engine(config.storage.clone()).await?;
    let restore = backups.report_restore(path, engine.clone(), restore_node).await?;
    hide_restored_erasures(path, &engine).await?;
    if !server.access().has_users() {
        server.set_admin_guard(AdminRequestGuard::start(path, secrets)?);
    }
    let mut node = NodeComponents::start(
        &config,
        explicit_flags,
        &credentials,
        engine.clone(),
        bucket,
        bound_addr,
        &restore,
    )
    .await?;
    server
        .access()
        .share_revocations(Arc::new(StoredRevocations(node.metadata.clone())));
    let backups = BackupService::new(
        backups,
        path,
        engine.clone(),
        node.metadata.clone(),
        node.snapshots.clone(),
    )?;
    node.services.erasure.set_archive(backups.clone());
    node.tasks.spawn(backups.clone().run());
    let lifecycle = server.lifecycle().clone();
    let service = StorageService::new(
        node.local.clone(),
        node.local.clone(),
        lifecycle.clone(),
        &config.server,
    );
    let mut queries = queries_router(service.running_queries().clone());
    if config.http_listen_addr.is_exposed() {
        // Plans contain trace ids and attribute values. No other HTTP route of a storage node shows any.
        queries = server.require_admin_token(queries);
    }
    let grpc = routes(service, grpc::routes(node.cluster.peer()), credentials.clone()).await;
    let routes = internal_router(engine.clone(), Some(node.transfers.unrepairable()))
        .merge(in_sync_router(node.cluster.clone()))
        .merge(snapshot_router(node.snapshots.clone()))
        .merge(backups.router())
        .merge(status_router(node.admin_api_state(restore, credentials)))
        .merge(node.services.router())
        .merge(queries)
        .merge(grpc);
    let permissions = RoutePermissions::new(REQUIRED_PERMISSIONS).and(INTERNAL_REQUIRED_PERMISSIONS);
    server.add_openapi(cluster_openapi());
    server.serve(Some(listener), routes, permissions)?;
    let ready = tokio::spawn(node.readiness().run(lifecycle));

    let outcome = tokio::select! {
        () = wait_for_graceful_shutdown(&mut termination, &node.cluster) => Ok(()),
        error = node.cluster.failed() => Err(StorageNodeError::Cluster(error)),
        error = engine.wait_for_failure() => Err(StorageNodeError::Storage(error)),
    };
    engine.exit_if_disk_stalls();
    ready.abort();
    if outcome.is_ok() {
        // The server has received the same signal.
        server.wait_for_signal().await;
    }
    server.shutdown().await;
    node.stop().await;
    let closed = engine.shutdown().await;
    // A store that cannot be written cannot be closed either, so report the first error.
    outcome?;
    closed?;
    tracing::info!("stopped");
    Ok(())
}

/// Returns the addresses of the storage nodes in the flags and in the stored cluster state. Blocks briefly.
fn known_nodes(config: &StorageNodeConfig) -> Vec<String> {
    let mut nodes = config.cluster.cluster_peers.clone();
    nodes.extend(config.cluster.cluster_advertise_addr.clone());
    let path = config.storage.storage_data_path.join("meta");
    // Unreadable metadata is reported when the node opens it.
    if path.exists()
        && let Ok(Some(state)) = metadata::read_state(&path)
    {
        nodes.extend(state.members.values().map(|member| member.addr.clone()));
    }
    nodes
}

/// Builds the TLS configuration of this node's listener, and the credentials that it presents to other nodes.
fn load_security_config(config: &StorageNodeConfig) -> Result<(Option<ServerTls>, NodeCredentials), SetupError> {
    let listener = &config.http.tls;
    let internal = &config.internal_tls;
    let authorities = internal.client_ca_file(listener)?;
    let secret = &config.secret;
    secret.check_required(&config.http_listen_addr, &config.http.access, authorities.is_some())?;
    if secret.cluster_secret_file.is_some() && config.cluster.cluster_secret_optional {
        tracing::warn!(
            "--cluster.secretOptional: nodes without the cluster secret are accepted until this node is restarted \
             without the flag"
        );
    }
    let credentials = secret.credentials()?;
    let credentials = credentials
        .with_optional_secret(config.cluster.cluster_secret_optional)
        .with_tls(internal.client(listener)?)
        .with_required_certificates(authorities.is_some());
    Ok((listener.server(authorities)?, credentials))
}

fn peer_discovery(
    config: &StorageNodeConfig,
    credentials: &NodeCredentials,
) -> Result<PeerDiscovery, UnknownClusterSize> {
    Ok(PeerDiscovery {
        resolver: Arc::new(SystemPeerResolver(credentials.clone())),
        ..config.cluster.discovery()?
    })
}

async fn is_restore_finished(
    config: &StorageNodeConfig,
    credentials: &NodeCredentials,
    bound_addr: SocketAddr,
    backup: Option<&str>,
) -> std::io::Result<bool> {
    // Without replicas, only the backup has this node's spans.
    if config.cluster.replication_factor == 1 {
        return Ok(false);
    }
    let peers = RemotePeers::new(credentials.clone(), credentials.without_membership());
    let own_addr = config.cluster.advertised_addr(bound_addr)?;
    let discovery = peer_discovery(config, credentials).map_err(std::io::Error::other)?;
    Ok(has_run_in_restored_cluster(&discovery, &peers, &own_addr, backup).await)
}

/// Opens the engine on a blocking thread, because recovery may take a while.
async fn open_engine(mut config: StorageConfig) -> Result<Arc<Engine>, StorageNodeError> {
    config.is_cluster_member = true;
    let opened = tokio::task::spawn_blocking(|| Engine::open(config)).await;
    Ok(opened.map_err(std::io::Error::from)??)
}

/// Opens the local copy of the cluster metadata on a blocking thread.
async fn open_metadata(
    config: &StorageNodeConfig,
    engine: &Engine,
    credentials: &NodeCredentials,
) -> Result<Arc<RocksDisk>, StorageNodeError> {
    let path = config.storage.storage_data_path.join("meta");
    let reserve = engine.reserve();
    let opened = tokio::task::spawn_blocking(move || {
        let disk = metadata::open(&path, reserve)?;
        let key = metadata::members_key(&disk)?;
        Ok::<_, std::io::Error>((disk, key))
    });
    let (disk, key) = opened.await.map_err(std::io::Error::from)??;
    credentials.set_members_key(key.as_ref());
    Ok(Arc::new(disk))
}

/// Returns the cluster settings that were explicitly set by flags.
fn explicit_flags_from(config: &StorageNodeConfig, flags: &EffectiveFlags) -> ExplicitFlags {
    let retention = config.storage.retention_period.as_duration().as_secs();
    ExplicitFlags {
        replication_factor: flags
            .is_explicitly_set("replicationFactor")
            .then_some(config.cluster.replication_factor),
        retention_seconds: config.storage.retention_is_given.then_some(retention),
    }
}

/// Returns the settings of a cluster that this node bootstraps. Data that it stored as a standalone node keeps its
/// retention.
fn initial_settings(config: &StorageNodeConfig, engine: &Engine) -> ClusterSettings {
    ClusterSettings {
        replication_factor: config.cluster.replication_factor,
        slots: config.debug_slots,
        retention_seconds: engine.standalone_state().settings.retention_seconds,
    }
}

/// The components of a storage node behind its server.
struct NodeComponents {
    cluster: Arc<ClusterNode>,
    engine: Arc<Engine>,
    local: Arc<LocalNode>,
    explicit_flags: ExplicitFlags,
    rebalance_config: RebalanceConfig,
    route: PeerLookup,
    progress: Arc<ProgressEstimator>,
    delivery: HintDelivery,
    snapshots: Arc<SnapshotManager>,
    disk: Arc<RocksDisk>,
    transfers: TransferWorker,
    metadata: Arc<dyn MetadataStore>,
    services: LifecycleServices,
    tasks: JoinSet<()>,
}

impl NodeComponents {
    async fn start(
        config: &StorageNodeConfig,
        explicit_flags: ExplicitFlags,
        credentials: &NodeCredentials,
        engine: Arc<Engine>,
        bucket: ConfiguredBucket,
        bound_addr: SocketAddr,
        restore: &RestoreReport,
    ) -> Result<Self, StorageNodeError> {
        let hints = engine.hints(config.hints.cluster_max_hint_bytes.bytes());
        let disk = open_metadata(config, &engine, credentials).await?;
        let local_store = EngineStoreAdapter {
            engine: engine.clone(),
            hints: hints.clone(),
            future_retention: Duration::from(config.storage.future_retention),
            max_disk_percent: config.transfers.cluster_max_disk_usage_percent,
            tiering: bucket.tiering_schedule(),
            has_restore_warnings: !restore.warnings.is_empty(),
        };
        let params = cluster_node_params(
            config,
            explicit_flags,
            credentials,
            disk.clone(),
            local_store,
            bound_addr,
            restore,
        )?;
        let cluster = Arc::new(ClusterNode::start(params).await?);
        if let Some(id) = cluster.cluster() {
            credentials.bind(id);
        }
        let route = peer_resolver(
            cluster.clone(),
            NodeClientPool::new(credentials.clone(), IdleKeepalive::Disabled),
        );
        let grace = config.transfers.cluster_epoch_grace.as_duration();
        let local = LocalNode::new(engine.clone(), hints.clone(), cluster.clone(), grace);
        let snapshots = new_snapshot_manager(config, &engine, &disk, &cluster);
        let written = local.written_bytes();
        let flags = &config.transfers;
        let transfers = TransferWorker::start(cluster.clone(), engine.clone(), route.clone(), written, flags);
        let metadata: Arc<dyn MetadataStore> = Arc::new(RaftMetadataStore {
            engine: engine.clone(),
            cluster: cluster.clone(),
            route: route.clone(),
            epochs: local.epochs(),
            anti_entropy: transfers.anti_entropy_sync(),
        });
        let services = LifecycleServices::new(
            engine.clone(),
            metadata.clone(),
            snapshots.clone(),
            bucket,
            String::new(),
        )?;
        let local = local.with_route(route.clone()).with_services(&services);
        let local = local.with_checkpoint_in(&config.storage.storage_data_path);
        let local = Arc::new(local.with_gc_progress(transfers.gc_progress()));
        let mut tasks = services.spawn_jobs();
        tasks.spawn(propagate_cluster_state(
            cluster.clone(),
            engine.clone(),
            local.clone(),
            credentials.clone(),
            explicit_flags,
            SettingsLogger::new(&config.confirmation),
        ));
        tasks.spawn(export_cluster_gauges(cluster.clone()));
        let max_rate = config.transfers.cluster_transfer_bytes_per_second.bytes();
        let progress = Arc::new(ProgressEstimator::new(cluster.clone(), max_rate));
        tasks.spawn(progress.clone().run());
        let confirmation = config.confirmation.clone();
        tasks.spawn(confirmation.confirm_in_cluster(metadata.clone(), explicit_flags));
        let bytes_per_second = config.hints.cluster_hint_bytes_per_second.bytes();
        Ok(Self {
            transfers: transfers
                .with_wal_repair(engine.clone())
                .with_event_forwarding(engine.clone())
                .with_loss_recovery(hints.clone()),
            metadata,
            services,
            delivery: HintDelivery::start(
                hints,
                hint_recipient_lookup(route.clone(), cluster.clone()),
                cluster.clone().hint_actions(),
                bytes_per_second,
            ),
            engine,
            local,
            cluster,
            explicit_flags,
            snapshots,
            disk,
            rebalance_config: config.transfers.rebalance_config(),
            route,
            progress,
            tasks,
        })
    }

    fn admin_api_state(&self, restore: RestoreReport, credentials: NodeCredentials) -> AdminApiState {
        AdminApiState {
            cluster: self.cluster.clone(),
            metadata: self.metadata.clone(),
            engine: self.engine.clone(),
            flags: self.explicit_flags,
            rebalance_config: self.rebalance_config,
            route: self.route.clone(),
            progress: self.progress.clone(),
            gc_progress: self.transfers.gc_progress(),
            restore,
            credentials,
        }
    }

    fn readiness(&self) -> ReadinessMonitor {
        ReadinessMonitor {
            cluster: self.cluster.clone(),
            engine: self.engine.clone(),
            unrepairable: self.transfers.unrepairable(),
        }
    }

    async fn stop(mut self) {
        drop(self.transfers);
        drop(self.delivery);
        self.tasks.shutdown().await;
        self.disk.stop_waiting_for_space();
        self.cluster.shutdown().await;
    }
}

fn new_snapshot_manager(
    config: &StorageNodeConfig,
    engine: &Arc<Engine>,
    disk: &Arc<RocksDisk>,
    cluster: &Arc<ClusterNode>,
) -> Arc<SnapshotManager> {
    let cluster_source = ClusterSnapshotSource {
        disk: disk.clone(),
        node: cluster.clone(),
    };
    let path = &config.storage.storage_data_path;
    Arc::new(SnapshotManager::new(path, engine.clone(), Some(cluster_source)))
}

fn cluster_node_params(
    config: &StorageNodeConfig,
    explicit_flags: ExplicitFlags,
    credentials: &NodeCredentials,
    disk: Arc<RocksDisk>,
    store: EngineStoreAdapter,
    bound_addr: SocketAddr,
    restore: &RestoreReport,
) -> Result<ClusterNodeParams, StorageNodeError> {
    let addr = config.cluster.advertised_addr(bound_addr)?;
    tracing::info!(addr, "advertising this address to other nodes");
    let weight = config.cluster.weight(&addr);
    Ok(ClusterNodeParams {
        info: LocalNodeInfo {
            addr,
            zone: config.cluster.cluster_zone.clone(),
            weight,
            incarnation: store.engine.incarnation(),
            standalone: store.engine.has_spans_in_any_tier(),
            is_restored: restore.summary.is_some(),
            settings: initial_settings(config, &store.engine),
            flags: explicit_flags,
        },
        discovery: peer_discovery(config, credentials)?,
        consensus: ConsensusConfig::default(),
        disk,
        rebalancing: config.transfers.rebalance_config(),
        peers: Arc::new(RemotePeers::new(credentials.clone(), credentials.without_membership())),
        store: Arc::new(store),
    })
}

/// Returns a function that maps a member's id to a client for that member.
fn peer_resolver(cluster: Arc<ClusterNode>, nodes: NodeClientPool) -> PeerLookup {
    Arc::new(move |id| {
        let state = cluster.state().filter(|_| cluster.is_addr_verified())?;
        let node = nodes.client_for(state.member(id)?)?;
        Some(node as Arc<dyn PeerNode>)
    })
}

/// Propagates each new cluster state to the components: which epochs are open, which partitions are retained, and from
/// which cluster calls are accepted.
async fn propagate_cluster_state(
    cluster: Arc<ClusterNode>,
    engine: Arc<Engine>,
    local: Arc<LocalNode>,
    credentials: NodeCredentials,
    flags: ExplicitFlags,
    mut settings_logger: SettingsLogger,
) {
    // A restored node may learn the final id from a peer, and then needs it to receive the state.
    if let Some(id) = cluster.wait_for_final_cluster().await {
        credentials.rebind(id);
    }
    let mut states = cluster.states();
    let mut disk_pressure = DiskPressureReporter::new();
    let own_addr = cluster.introduction().member.addr;
    loop {
        let state = states.borrow_and_update().clone();
        if let Some(state) = state {
            local.on_state_applied(&state);
            engine.follow_stored_days(&state);
            credentials.rebind(state.cluster);
            credentials.set_members_key(state.members_key.as_ref());
            credentials.set_other_members(&state, cluster.id(), &own_addr);
            settings_logger.log_changes(&state, cluster.id(), flags, &engine);
            disk_pressure.report(&state, cluster.id());
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for the shutdown signal, then transfers leadership and releases the read lease while other nodes can still
/// reach this one.
async fn wait_for_graceful_shutdown(termination: &mut ShutdownSignals, cluster: &ClusterNode) {
    termination.next().await;
    cluster.transfer_leadership().await;
    cluster.relinquish_lease().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtstorage_engine::store::testing::{assert_contains_exactly, config, message, spans, write};

    #[tokio::test]
    async fn no_partition_is_dropped_before_the_cluster_retention_is_known() {
        let dir = tempfile::tempdir().unwrap();
        let flags = ["--retentionPeriod=1d", "--retention.maxDiskSpaceUsageBytes=1KB"];
        let engine = open_engine(config(dir.path(), &flags)).await.unwrap();
        // By the system clock, these spans are past the retention.
        write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
        engine.force_flush().await.unwrap();
        engine.maintain().await.unwrap();
        assert_contains_exactly(&engine.view(), spans(0, 10, 2));
    }
}
