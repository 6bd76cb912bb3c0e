//! The program `vtstorage`: opens the engine and the cluster's metadata, puts one server in front of both, and ends in
//! order. Composition only: what a node is for others is in [`LocalNode`](local), the rest in its parts.

mod answers;
mod bin;
mod bucket;
mod closing_gate;
mod config;
mod copies;
mod effect;
mod epochs;
mod erasure;
mod gauges;
mod hint_recipients;
mod in_sync;
mod internal;
mod keeping;
mod lifecycle;
mod local;
mod loss_estimate;
mod move_effects;
mod moves;
mod notices;
mod ready;
mod room;
mod settings;
mod single;
pub mod snapshots;
mod status;
mod store;
mod tenants;
mod trouble;
mod waiting;

pub use bucket::{NamedBucket, NodeBucket, OldDaysConfig};
pub use config::{StorageNodeConfig, command};
pub use erasure::NodeEraser;
pub use hint_recipients::recipients;
pub use internal::{INTERNAL_REQUIRED_RIGHTS, internal_router};
pub use keeping::NodeKeeper;
pub use local::LocalNode;
pub use ready::follow_disk;
pub use single::SingleSettings;
pub use tenants::TenantKeeper;

use crate::cluster::disk::RocksDisk;
use crate::cluster::grpc::{self, RemotePeers};
use crate::cluster::{About, ClusterNode, ConsensusConfig, Membership, MoveConfig, Search, SystemNames, metadata};
use crate::engine::error::StorageError;
use crate::engine::store::{Engine, StorageConfig};
use crate::hints::HintDelivery;
use crate::server::{StorageService, routes};
use crate::transfer::{Route, Transfers};
use answers::Status;
use common::access::{Need, Needs, Orders};
use common::cluster::{GivenFlags, PeerNode, Settings};
use common::config::EffectiveFlags;
use common::http::{Lifecycle, bind};
use common::process::{Service, SetupError, Termination};
use common::rpc::{Credentials, Nodes, WhileIdle, write_frames};
use common::running::queries_router;
use common::telemetry::Metrics;
use common::tls::ServerTls;
use ready::Readiness;
use snapshots::{ClusterPart, Kind, Snapshots, restore, snapshot_router};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use tokio::task::JoinSet;

/// Slots of a cluster that this node makes.
const SLOTS: u16 = 1_024;

/// The largest write of another node, with its framing.
const LARGEST_BODY: u64 = write_frames::MAX_WRITE as u64 + (16 << 20);

/// What the paths of other nodes' calls need; the rest is for operators.
const REQUIRED_RIGHTS: &[(&str, Need)] = &[
    ("/vt.v1.Storage", Need::Nodes),
    ("/vt.v1.Raft", Need::Nodes),
    ("/cluster/in_sync", Need::Health),
    ("/internal/snapshot/prepare", Need::OrderToAll),
    ("/internal/snapshot/create", Need::OrderToAll),
    ("/internal/snapshot/delete", Need::OrderToAll),
];

/// Why the process ended otherwise than by a signal.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A socket, a signal handler or the cluster's metadata
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A file of TLS, users or the cluster's secret
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error("storage: {0}")]
    Storage(#[from] StorageError),
    #[error("{0}")]
    Flags(String),
    /// The node cannot be a member any more
    #[error("{0}")]
    Cluster(String),
}

/// Runs until SIGTERM or SIGINT; then another node leads the cluster, requests under way are answered, and the engine is
/// closed. It is healthy once it is a member of a cluster.
///
/// # Errors
/// When it cannot start, or cannot go on.
pub async fn run(mut config: StorageNodeConfig, flags: EffectiveFlags, metrics: Metrics) -> Result<(), RunError> {
    config.storage = config.storage.noting_given(&flags);
    let given = given_flags(&config, &flags);
    config.server.head_bytes = config.storage.storage_max_head_bytes.bytes();
    let mut termination = Termination::listen()?;
    let bucket = NamedBucket::open(&config.old_days, &config.storage.storage_data_path)?;
    let (tls, credentials) = security(&config)?;
    let secrets = credentials.cluster_secrets();
    let mut server = Service::new(
        &config.http,
        tls,
        secrets.clone(),
        Lifecycle::starting(),
        flags,
        metrics,
    )?;
    // Other nodes keep their connections: what they write must not fail because one ends.
    server.change_limits(|limits| limits.body.bytes = LARGEST_BODY);
    let listener = bind(&config.http_listen_addr).await?;
    let listener = listener.ok_or_else(|| RunError::Flags("--httpListenAddr must not be empty".into()))?;
    if let Some(from) = &config.snapshots.storage_restore_from {
        restore(&config.storage.storage_data_path, from, Kind::Member).await?;
    }
    let engine = open_engine(config.storage.clone()).await?;
    if !server.access().has_users() {
        let optional = config.http.access.operator_token_optional;
        server.set_orders(Orders::start(&config.storage.storage_data_path, optional, secrets)?);
    }
    let bound = listener.local_addr()?;
    let node = Node::start(&config, given, &credentials, engine.clone(), bucket, bound).await?;
    let lifecycle = server.lifecycle().clone();
    let service = StorageService::new(
        node.local.clone(),
        node.local.clone(),
        lifecycle.clone(),
        &config.server,
    );
    let queries = queries_router(service.queries().clone());
    let grpc = routes(service, grpc::routes(node.cluster.peer()), credentials).await;
    let routes = internal_router(engine.clone())
        .merge(in_sync::in_sync_router(node.cluster.clone()))
        .merge(snapshot_router(node.snapshots.clone()))
        .merge(status::status_router(node.status()))
        .merge(node.tenants.router())
        .merge(node.bucket.router())
        .merge(queries)
        .merge(grpc);
    let needs = Needs::of(REQUIRED_RIGHTS).and(INTERNAL_REQUIRED_RIGHTS);
    server.serve(Some(listener), routes, needs)?;
    let ready = tokio::spawn(node.readiness().keep(lifecycle));

    let ended = tokio::select! {
        () = take_leave(&mut termination, &node.cluster) => Ok(()),
        why = node.cluster.failed() => Err(RunError::Cluster(why)),
        why = engine.failed() => Err(RunError::Storage(why)),
    };
    engine.end_though_disk_hangs();
    ready.abort();
    if ended.is_ok() {
        // It has the same signal.
        server.signalled().await;
    }
    server.end().await;
    node.stop().await;
    let closed = engine.shutdown().await;
    // A store that cannot be written cannot be closed either: the first reason is the one to tell.
    ended?;
    closed?;
    tracing::info!("stopped");
    Ok(())
}

/// What the node's own socket shows and demands, and what it shows to others.
fn security(config: &StorageNodeConfig) -> Result<(Option<ServerTls>, Credentials), SetupError> {
    let (listener, internal) = (&config.http.tls, &config.internal_tls);
    let authorities = internal.client_authorities(listener)?;
    let users = &config.http.access.auth_config;
    let has_secret = config.secret.cluster_secret_file.is_some();
    if users.is_some() && authorities.is_none() && !has_secret {
        tracing::warn!(
            "user authentication does not apply between nodes: without --cluster.secretFile, any client can connect as a node"
        );
    }
    if has_secret && config.cluster.cluster_secret_optional {
        tracing::warn!(
            "--cluster.secretOptional: nodes without the cluster secret are accepted until this node is restarted \
             without the flag"
        );
    }
    let credentials = config.secret.credentials()?;
    let credentials = credentials
        .accepting_no_secret(config.cluster.cluster_secret_optional)
        .with_tls(internal.client(listener)?)
        .demanding_certificates(authorities.is_some());
    Ok((listener.server(authorities)?, credentials))
}

/// Recovery may take a while, and blocks.
async fn open_engine(config: StorageConfig) -> Result<Arc<Engine>, RunError> {
    let opened = tokio::task::spawn_blocking(|| Engine::open(config))
        .await
        .map_err(std::io::Error::from)??;
    // Which days are kept the cluster will say. Until it has, none is given up, neither by this node's flags and clock nor for its
    // disk: its replicas would go on having other spans than it.
    opened.keep_from(0, None);
    Ok(opened)
}

/// Opening what the node remembers of the cluster blocks, too.
async fn open_metadata(
    config: &StorageNodeConfig,
    engine: &Engine,
    credentials: &Credentials,
) -> Result<Arc<RocksDisk>, RunError> {
    let (path, reserve) = (config.storage.storage_data_path.join("meta"), engine.reserve());
    let opened = tokio::task::spawn_blocking(move || {
        let disk = metadata::open(&path, reserve)?;
        let key = metadata::members_key(&disk)?;
        Ok::<_, std::io::Error>((disk, key))
    });
    let (disk, key) = opened.await.map_err(std::io::Error::from)??;
    credentials.set_members_key(key.as_ref());
    Ok(Arc::new(disk))
}

/// What the flags say about the settings of the cluster, where they are given.
fn given_flags(config: &StorageNodeConfig, flags: &EffectiveFlags) -> GivenFlags {
    let retention = config.storage.retention_period.as_duration().as_secs();
    GivenFlags {
        replication_factor: flags
            .is_given("replicationFactor")
            .then_some(config.cluster.replication_factor),
        retention_seconds: config.storage.retention_is_given.then_some(retention),
    }
}

/// The settings of a cluster that this node makes. What it has stored alone is kept for as long as before.
fn first_settings(config: &StorageNodeConfig, engine: &Engine) -> Settings {
    Settings {
        replication_factor: config.cluster.replication_factor,
        slots: config.debug_slots,
        retention_seconds: engine.retention().now,
    }
}

/// The node's parts behind its server.
struct Node {
    cluster: Arc<ClusterNode>,
    engine: Arc<Engine>,
    local: Arc<LocalNode>,
    given: GivenFlags,
    moves: MoveConfig,
    route: Route,
    delivery: HintDelivery,
    snapshots: Arc<Snapshots>,
    disk: Arc<RocksDisk>,
    transfers: Transfers,
    tenants: TenantKeeper,
    bucket: Arc<NodeBucket>,
    tasks: JoinSet<()>,
}

impl Node {
    async fn start(
        config: &StorageNodeConfig,
        given: GivenFlags,
        credentials: &Credentials,
        engine: Arc<Engine>,
        bucket: NamedBucket,
        bound: SocketAddr,
    ) -> Result<Self, RunError> {
        let hints = engine.hints(config.hints.cluster_max_hint_bytes.bytes());
        let disk = open_metadata(config, &engine, credentials).await?;
        let local_store = Store {
            engine: engine.clone(),
            hints: hints.clone(),
            future: Duration::from(config.storage.future_retention),
            max_disk_percent: config.transfers.cluster_max_disk_usage_percent,
            tiering: bucket.tiering_schedule(),
        };
        let membership = membership(config, given, credentials, disk.clone(), local_store, bound)?;
        let cluster = Arc::new(ClusterNode::start(membership).await?);
        if let Some(id) = cluster.cluster() {
            credentials.bind(id);
        }
        let route = route(cluster.clone(), Nodes::new(credentials.clone(), WhileIdle::Rest));
        let grace = config.transfers.cluster_epoch_grace.as_duration();
        let local = LocalNode::new(engine.clone(), hints.clone(), cluster.clone(), grace);
        let snapshots = snapshots_of(config, &engine, &disk, &cluster);
        let eraser = NodeEraser::in_cluster(engine.clone(), snapshots.clone(), cluster.clone(), route.clone());
        let (written, flags) = (local.written(), &config.transfers);
        let transfers = Transfers::start(cluster.clone(), engine.clone(), route.clone(), written, flags);
        let local = local.with_route(route.clone()).with_eraser(eraser.clone());
        let refill = transfers.refill(engine.clone());
        let keeper = NodeKeeper::in_cluster(engine.clone(), cluster.clone(), local.epochs(), refill);
        let bucket = NodeBucket::in_cluster(
            bucket,
            engine.clone(),
            keeper.clone(),
            (cluster.clone(), local.epochs()),
        )?;
        let local = local.with_keeper(keeper.clone()).with_bucket(bucket.clone());
        let local = Arc::new(local.with_collected(transfers.collected()));
        let tenants = TenantKeeper::in_cluster(engine.clone(), cluster.clone(), route.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(tenants.clone().watch());
        tasks.spawn(eraser.follow());
        tasks.spawn(keeper.follow());
        tasks.spawn(bucket.clone().follow());
        tasks.spawn(follow(
            cluster.clone(),
            engine.clone(),
            local.clone(),
            credentials.clone(),
            given,
        ));
        tasks.spawn(gauges::keep(cluster.clone()));
        let bytes_per_second = config.hints.cluster_hint_bytes_per_second.bytes();
        Ok(Self {
            transfers: transfers.repairing(engine.clone()),
            tenants,
            bucket,
            delivery: HintDelivery::start(
                hints,
                recipients(route.clone(), cluster.clone()),
                cluster.clone().hint_fates(),
                bytes_per_second,
            ),
            engine,
            local,
            cluster,
            given,
            snapshots,
            disk,
            moves: config.transfers.moves(),
            route,
            tasks,
        })
    }

    fn status(&self) -> Status {
        Status {
            cluster: self.cluster.clone(),
            engine: self.engine.clone(),
            flags: self.given,
            moves: self.moves,
            route: self.route.clone(),
        }
    }

    fn readiness(&self) -> Readiness {
        Readiness {
            cluster: self.cluster.clone(),
            engine: self.engine.clone(),
            unmendable: self.transfers.unmendable(),
        }
    }

    async fn stop(mut self) {
        drop(self.transfers);
        drop(self.delivery);
        self.tasks.shutdown().await;
        self.disk.wait_no_longer();
        self.cluster.shutdown().await;
    }
}

fn snapshots_of(
    config: &StorageNodeConfig,
    engine: &Arc<Engine>,
    disk: &Arc<RocksDisk>,
    cluster: &Arc<ClusterNode>,
) -> Arc<Snapshots> {
    let of_cluster = ClusterPart {
        disk: disk.clone(),
        node: cluster.clone(),
    };
    let path = &config.storage.storage_data_path;
    Arc::new(Snapshots::new(path, engine.clone(), Some(of_cluster)))
}

fn membership(
    config: &StorageNodeConfig,
    given: GivenFlags,
    credentials: &Credentials,
    disk: Arc<RocksDisk>,
    store: Store,
    bound: SocketAddr,
) -> Result<Membership, RunError> {
    let stats = store.engine.stats();
    let addr = config.cluster.advertised(bound)?;
    tracing::info!(addr, "advertising this address to other nodes");
    Ok(Membership {
        about: About {
            addr,
            zone: config.cluster.cluster_zone.clone(),
            incarnation: store.engine.incarnation(),
            standalone: stats.rows > 0 || stats.head_rows > 0,
            settings: first_settings(config, &store.engine),
            given,
        },
        search: Search {
            names: Arc::new(SystemNames(credentials.clone())),
            ..config.cluster.search().map_err(RunError::Flags)?
        },
        consensus: ConsensusConfig::default(),
        disk,
        moves: config.transfers.moves(),
        peers: Arc::new(RemotePeers::new(credentials.clone(), credentials.stranger())),
        store: Arc::new(store),
    })
}

/// The way to other members.
fn route(cluster: Arc<ClusterNode>, nodes: Nodes) -> Route {
    Arc::new(move |id| {
        let state = cluster.state()?;
        let node = nodes.of(state.member(id)?)?;
        Some(node as Arc<dyn PeerNode>)
    })
}

/// Tells the parts of each state: which epochs are open, which days are kept, and which cluster's calls are taken.
async fn follow(
    cluster: Arc<ClusterNode>,
    engine: Arc<Engine>,
    local: Arc<LocalNode>,
    credentials: Credentials,
    flags: GivenFlags,
) {
    let mut states = cluster.states();
    let mut told = settings::Told::default();
    let mut room = room::Told::new();
    loop {
        let state = states.borrow_and_update().clone();
        if let Some(state) = state {
            local.applied(&state);
            engine.keep_days(state.oldest_day, state.bin.clone(), state.tenants.clone(), state.today);
            engine.follow_bucket(state.bucket.clone());
            credentials.bind(state.cluster);
            credentials.set_members_key(state.members_key.as_ref());
            told.tell(&state, cluster.id(), flags, &engine);
            room.tell(&state, cluster.id());
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for the signal to end, and says goodbye to the others while they still reach this node.
async fn take_leave(termination: &mut Termination, cluster: &ClusterNode) {
    termination.next().await;
    cluster.hand_over().await;
    cluster.give_up_lease().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::store::testing::{assert_holds, config, message, spans, write};

    #[tokio::test]
    async fn no_day_is_dropped_before_the_cluster_has_said_which_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let flags = ["--retentionPeriod=1d", "--retention.maxDiskSpaceUsageBytes=1KB"];
        let engine = open_engine(config(dir.path(), &flags)).await.unwrap();
        // By the clock of the machine they are old.
        write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
        engine.force_flush().await.unwrap();
        engine.maintain().await.unwrap();
        assert_holds(&engine.view(), spans(0, 10, 2));
    }
}
