//! Tests of a storage node's gRPC server, which runs in-process and is called through the client that other nodes use.

use super::*;
use axum::Router;
use bytes::Bytes;
use common_base::config::ByteSize;
use common_cluster::{
    ClusterId, ClusterSettings, ClusterState, ClusterView as _, Extent, HintCount, Incarnation, NewMember, NodeId,
    NodeQuery, NodeResponsePart, NodeResponseStream, PeerNode, PullItem, PullItemStream, PullScope, ReplicaWrite,
    RequestPart, Slot, SlotSet, SpanPullRequest, StorageNode,
};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{
    AggregateGroups, AggregateQuery, CatalogQuery, QueryPlan, QueryResult, QueryShape, ScanStats,
};
use common_plan::wire::WireSchema;
use common_server::http::{ConnectionLimits, HttpApp, ServerLifecycle, ServerPhase, serve};
use common_server::rpc::{
    NodeCredentials, NodeHandshake, PROTOCOL_VERSION, RemoteClusterView, SharedSecret, StorageNodeClient,
};
use futures::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tonic::Code;
use tonic::service::Routes;
use vtstorage_raft::PeerConnector as _;
use vtstorage_raft::grpc::RemotePeers;

mod rejections;
mod shared_connection;
mod views;
mod write_stream;

/// The writes of this tenant stall in a [`FakeStorageNode`].
const STALLED_TENANT: TenantId = TenantId(99);

/// A write and, for a hint, its target and the generation of that node's stale marker.
type RecordedWrite = (ReplicaWrite, Option<(NodeId, u64)>);

/// A node that records writes and returns preset query results.
struct FakeStorageNode {
    writes: Mutex<Vec<RecordedWrite>>,
    /// The result of every query.
    parts: Mutex<Vec<Result<NodeResponsePart, QueryError>>>,
    /// If true, queries never finish, and notify `dropped` when they are dropped.
    endless: bool,
    /// Memory that each query holds until its result stream is dropped.
    memory_per_query: usize,
    dropped: Arc<Notify>,
    /// A write of [`STALLED_TENANT`] notifies `stalled`, and then waits for `resume`.
    stalled: Notify,
    resume: Notify,
    states: watch::Sender<Option<Arc<ClusterState>>>,
    /// The wire schemas that the node offers to callers.
    schemas: Mutex<Vec<u32>>,
    release: Mutex<&'static str>,
    is_addr_verified: bool,
    checkpoint: Mutex<Bytes>,
}

impl FakeStorageNode {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            writes: Mutex::default(),
            parts: Mutex::new(vec![Ok(NodeResponsePart::End { in_sync: true })]),
            endless: false,
            memory_per_query: 0,
            dropped: Arc::default(),
            stalled: Notify::new(),
            resume: Notify::new(),
            states: watch::Sender::new(None),
            schemas: Mutex::new(WireSchema::offered()),
            release: Mutex::new("1.2.3"),
            is_addr_verified: true,
            checkpoint: Mutex::default(),
        })
    }

    fn with_results(parts: Vec<Result<NodeResponsePart, QueryError>>) -> Arc<Self> {
        let fake = Self::new();
        *fake.parts.lock() = parts;
        fake
    }

    fn endless() -> Arc<Self> {
        let mut fake = Self::new();
        Arc::get_mut(&mut fake).unwrap().endless = true;
        fake
    }
}

/// Sends a notification when it is dropped.
struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

#[boxed_async]
impl StorageNode for FakeStorageNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        if write.epoch == Epoch(0) {
            return Err(WriteError::StaleEpoch(0));
        }
        if write.tenant == STALLED_TENANT {
            self.stalled.notify_one();
            self.resume.notified().await;
        }
        self.writes.lock().push((write, None));
        Ok(())
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        self.writes.lock().push((write, Some((target, generation))));
        Ok(())
    }

    async fn mark_stale(&self, target: NodeId) -> Result<u64, WriteError> {
        Ok(target.0 + 1)
    }

    async fn store_checkpoint(&self, checkpoint: Bytes) -> Result<(), WriteError> {
        *self.checkpoint.lock() = checkpoint;
        Ok(())
    }

    async fn load_checkpoint(&self) -> Result<Bytes, WriteError> {
        Ok(self.checkpoint.lock().clone())
    }

    async fn query(&self, _: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        context.check()?;
        context.reserve(self.memory_per_query, "a test")?;
        if self.endless {
            let drop_guard = NotifyOnDrop(self.dropped.clone());
            let silent = stream::pending().inspect(move |_| {
                let _ = (&drop_guard, &context);
            });
            let first = Ok(NodeResponsePart::Part(services_result(1)));
            return Ok(stream::iter([first]).chain(silent).boxed());
        }
        Ok(stream::iter(self.parts.lock().clone()).boxed())
    }
}

#[boxed_async]
impl PeerNode for FakeStorageNode {
    async fn pull(&self, pull: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        if pull.version == 0 {
            return Err(WriteError::Unavailable("not known yet".into()));
        }
        let writes = self.writes.lock().clone().into_iter();
        let mut items: Vec<_> = writes.map(|(write, _)| Ok(PullItem::Write(write))).collect();
        match pull.version {
            1 => items.push(Ok(PullItem::End)),
            _ => items.push(Err(WriteError::Storage("unreadable".into()))),
        }
        Ok(stream::iter(items).boxed())
    }

    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.writes.lock().push((write, None));
        Ok(())
    }

    async fn redirect_hint(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.writes.lock().push((write, Some((target, u64::MAX))));
        Ok(())
    }

    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError> {
        Ok(HintCount {
            hints: target.0,
            bytes: 5,
        })
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, WriteError> {
        Ok((target, generation, version) == (NodeId(1), 2, 3))
    }
}

impl StorageServiceHost for FakeStorageNode {
    fn handshake(&self) -> NodeHandshake {
        NodeHandshake {
            protocol: PROTOCOL_VERSION,
            release: (*self.release.lock()).to_owned(),
            commit: "1a2b3c4d".to_owned(),
            node: NodeId(u64::MAX),
            zone: "z".to_owned(),
            incarnation: Incarnation(3),
            cluster: self.states.borrow().as_ref().map(|state| state.cluster),
            version: 8,
            schemas: self.schemas.lock().clone(),
            seen: vec![NodeId(1), NodeId(u64::MAX)],
        }
    }

    fn is_addr_verified(&self) -> bool {
        self.is_addr_verified
    }

    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.states.subscribe()
    }
}

/// A gRPC server for a fake node, on its own port.
struct TestStorageServer {
    addr: SocketAddr,
    lifecycle: ServerLifecycle,
    task: JoinHandle<()>,
}

impl TestStorageServer {
    async fn start(fake: &Arc<FakeStorageNode>, credentials: NodeCredentials) -> Self {
        Self::start_with(fake, credentials, &ServerConfig::default()).await
    }

    async fn start_with(fake: &Arc<FakeStorageNode>, credentials: NodeCredentials, config: &ServerConfig) -> Self {
        let lifecycle = ServerLifecycle::new();
        let service = StorageService::new(fake.clone(), fake.clone(), lifecycle.clone(), config);
        let routes = routes(service, Routes::default(), credentials).await;
        Self::serve(routes, lifecycle).await
    }

    async fn serve(routes: Router, lifecycle: ServerLifecycle) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let mut limits = ConnectionLimits {
            idle_timeout: Duration::from_secs(60),
            drain_timeout: Duration::from_secs(60),
            max_connections: 1_000,
            ..ConnectionLimits::DEFAULT
        };
        ServerConfig::default().adjust_connection_limits(&mut limits);
        let task = tokio::spawn(serve(
            "test",
            listener,
            HttpApp::bare(routes),
            lifecycle.clone(),
            limits,
        ));
        Self { addr, lifecycle, task }
    }

    fn node(&self, credentials: NodeCredentials) -> StorageNodeClient {
        StorageNodeClient::new(&self.addr.to_string(), credentials).unwrap()
    }

    /// Shuts the server down, and waits until all requests in flight have finished.
    async fn drain(self) {
        self.lifecycle.enter(ServerPhase::Draining);
        self.task.await.unwrap();
    }
}

async fn start_and_connect(fake: &Arc<FakeStorageNode>) -> (TestStorageServer, StorageNodeClient) {
    let server = TestStorageServer::start(fake, NodeCredentials::default()).await;
    let node = server.node(NodeCredentials::default());
    (server, node)
}

fn secret(text: &str) -> NodeCredentials {
    NodeCredentials::new(SharedSecret::new(text.as_bytes()))
}

fn test_write(bytes: usize) -> ReplicaWrite {
    ReplicaWrite {
        tenant: TenantId(3),
        epoch: Epoch(1),
        parts: vec![RequestPart {
            id: RequestId(9),
            slots: [Slot(5)].into_iter().collect(),
            bytes: 4,
        }],
        length: 4,
        payload: (0..bytes).map(|n| (n % 253) as u8).collect::<Vec<_>>().into(),
        compressed: false,
    }
}

fn test_query() -> NodeQuery {
    NodeQuery {
        plan: QueryPlan::catalog(TenantId(3), CatalogQuery::Services),
        version: 1,
        extent: Extent::default(),
        last_resort: false,
    }
}

fn services_result(count: u64) -> QueryResult {
    // Strings that do not compress to less than one frame.
    let service_name = |n: u64| {
        let bits = u128::from(n + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        format!(
            "{bits:032x}{:032x}",
            bits.rotate_left(67).wrapping_mul(0x1000_0000_01b3)
        )
    };
    QueryResult::Services((0..count).map(|n| service_name(n).into()).collect())
}

async fn collect_results(node: &dyn StorageNode) -> Vec<Result<NodeResponsePart, QueryError>> {
    let results = node.query(test_query(), QueryContext::unlimited()).await.unwrap();
    results.collect().await
}

#[tokio::test]
async fn a_checkpoint_may_exceed_any_message_and_needs_the_secret() {
    let server = TestStorageServer::start(&FakeStorageNode::new(), secret("the secret of this cluster")).await;
    let node = server.node(secret("the secret of this cluster"));
    assert!(node.load_checkpoint().await.unwrap().is_empty());
    let checkpoint = test_write(common_server::rpc::MAX_STATE_MESSAGE_BYTES + 1).payload;
    node.store_checkpoint(checkpoint.clone()).await.unwrap();

    let stranger = server.node(NodeCredentials::default());
    assert!(stranger.store_checkpoint(Bytes::from_static(b"other")).await.is_err());
    assert!(stranger.load_checkpoint().await.is_err());
    let is_intact = node.load_checkpoint().await.unwrap() == checkpoint;
    assert!(is_intact);
}

#[tokio::test]
async fn calls_and_their_results_round_trip() {
    let fake = FakeStorageNode::new();
    let (_server, node) = start_and_connect(&fake).await;
    let handshake = node.hello().await.unwrap();
    assert_eq!(handshake, fake.handshake());

    node.write(test_write(10)).await.unwrap();
    node.hint(NodeId(6), 7, test_write(20)).await.unwrap();
    node.deliver_hint(test_write(30)).await.unwrap();
    node.redirect_hint(NodeId(8), test_write(40)).await.unwrap();
    let expected = [
        (test_write(10), None),
        (test_write(20), Some((NodeId(6), 7))),
        (test_write(30), None),
        (test_write(40), Some((NodeId(8), u64::MAX))),
    ];
    assert_eq!(*fake.writes.lock(), expected);

    let stale = ReplicaWrite {
        epoch: Epoch(0),
        ..test_write(1)
    };
    assert!(matches!(node.write(stale).await, Err(WriteError::StaleEpoch(0))));
    assert_eq!(node.mark_stale(NodeId(41)).await.unwrap(), 42);
    let count = node.hints_for(NodeId(4)).await.unwrap();
    assert_eq!((count.hints, count.bytes), (4, 5));
    assert!(node.confirm_no_hints(NodeId(1), 2, 3).await.unwrap());
    assert!(!node.confirm_no_hints(NodeId(1), 2, 4).await.unwrap());
}

/// The node runs a release that shares no wire schema with this one, until it is upgraded.
#[tokio::test]
async fn node_is_only_queried_in_a_schema_that_it_supports() {
    let fake = FakeStorageNode::new();
    *fake.schemas.lock() = vec![77];
    let (_server, node) = start_and_connect(&fake).await;
    let rejected = node.query(test_query(), QueryContext::unlimited()).await.map(drop);
    assert!(
        matches!(&rejected, Err(QueryError::Unsupported(reason)) if reason.contains("release 1.2.3")),
        "{rejected:?}"
    );
    *fake.schemas.lock() = vec![5, 77];
    assert_eq!(collect_results(&node).await.len(), 1);
}

#[tokio::test]
async fn a_node_that_is_too_old_is_named_although_it_shares_the_schema() {
    let fake = FakeStorageNode::new();
    *fake.release.lock() = "0.6.0";
    let (_server, node) = start_and_connect(&fake).await;
    let rejected = node.query(test_query(), QueryContext::unlimited()).await.map(drop);
    let expected = format!("{} runs release 0.6.0, which is too old", node.addr());
    assert!(
        matches!(&rejected, Err(QueryError::Unsupported(reason)) if reason.contains(&expected)),
        "{rejected:?}"
    );
    *fake.release.lock() = "0.7.0";
    assert_eq!(collect_results(&node).await.len(), 1);
}

#[tokio::test]
async fn a_node_that_is_too_old_gets_no_writes_and_is_not_joined() {
    let fake = FakeStorageNode::new();
    *fake.release.lock() = "0.6.0";
    let (_server, node) = start_and_connect(&fake).await;
    let peer = RemotePeers::new(NodeCredentials::default(), NodeCredentials::default()).peer_at(node.addr());
    let errors = [
        node.write(test_write(10)).await.unwrap_err().to_string(),
        node.hint(NodeId(1), 1, test_write(10)).await.unwrap_err().to_string(),
        node.mark_stale(NodeId(1)).await.unwrap_err().to_string(),
        peer.introduce().await.unwrap_err().to_string(),
        peer.forward(common_cluster::ClusterCommand::Barrier)
            .await
            .unwrap_err()
            .to_string(),
    ];
    let expected = format!("{} runs release 0.6.0, which is too old", node.addr());
    for error in errors {
        assert!(error.contains(&expected) && error.contains("stop all nodes"), "{error}");
    }
    assert!(fake.writes.lock().is_empty());
    *fake.release.lock() = "0.7.0";
    node.write(test_write(10)).await.unwrap();
}

#[tokio::test]
async fn large_writes_arrive_intact() {
    let fake = FakeStorageNode::new();
    let (_server, node) = start_and_connect(&fake).await;
    node.write(test_write(10 << 20)).await.unwrap();
    assert!(fake.writes.lock().as_slice() == [(test_write(10 << 20), None)]);
}

#[tokio::test]
async fn pulled_data_arrives_intact_with_its_end_marker() {
    let fake = FakeStorageNode::new();
    let (_server, node) = start_and_connect(&fake).await;
    let writes = [test_write(10), test_write(5 << 20), test_write(0)];
    for write in &writes {
        node.write(write.clone()).await.unwrap();
    }
    let slots: SlotSet = [Slot(3), Slot(900)].into_iter().collect();
    let pull = |version| SpanPullRequest {
        extent: Extent::for_slots(1024, slots.clone()),
        scope: PullScope::Day(Date(20_000)),
        version,
        accepts_partial: false,
    };
    let pulled: Vec<_> = node.pull(pull(1)).await.unwrap().collect().await;
    let expected: Vec<_> = writes
        .iter()
        .cloned()
        .map(PullItem::Write)
        .chain([PullItem::End])
        .collect();
    let received: Vec<_> = pulled.into_iter().map(Result::unwrap).collect();
    assert!(received == expected);

    let broken: Vec<_> = node.pull(pull(2)).await.unwrap().collect().await;
    assert!(matches!(broken.last(), Some(Err(WriteError::Storage(text))) if text == "unreadable"));
    assert!(matches!(node.pull(pull(0)).await, Err(WriteError::Unavailable(_))));
}

#[tokio::test]
async fn writes_beyond_the_memory_budget_cause_backpressure() {
    let fake = FakeStorageNode::new();
    let config = ServerConfig {
        storage_max_write_bytes_in_flight: common_base::config::ByteSize::mib(1),
        ..ServerConfig::default()
    };
    let server = TestStorageServer::start_with(&fake, NodeCredentials::default(), &config).await;
    let node = server.node(NodeCredentials::default());
    // A write larger than the budget is accepted if it is the only one.
    node.write(test_write(3 << 20)).await.unwrap();
    let budget = writes::WriteMemoryBudget::new(2 << 10);
    let _first = budget.reserve(1 << 10).unwrap();
    let rejected = budget.reserve(0);
    assert!(matches!(rejected, Err(WriteError::Overloaded { .. })), "{rejected:?}");
}

#[test]
fn large_writes_leave_memory_for_small_ones() {
    let budget = writes::WriteMemoryBudget::new(16 << 20);
    let _large = budget.reserve(14 << 20).unwrap();
    assert!(budget.reserve(3 << 19).is_err());
    budget.reserve(1 << 19).unwrap();
}

#[tokio::test]
async fn groups_are_announced_by_an_empty_part() {
    let mut query = test_query();
    query.plan.shape = QueryShape::Aggregate(AggregateQuery {
        by: Vec::new(),
        functions: Vec::new(),
    });
    let announcement = NodeResponsePart::Part(QueryResult::Groups {
        groups: AggregateGroups::default(),
        stats: ScanStats::default(),
    });
    let groups = NodeResponsePart::Part(QueryResult::empty_for(&query.plan));
    let end = NodeResponsePart::End { in_sync: false };
    for (sent, expected) in [
        (
            vec![groups.clone(), end.clone()],
            vec![announcement, groups, end.clone()],
        ),
        (vec![end.clone()], vec![end]),
    ] {
        let fake = FakeStorageNode::with_results(sent.into_iter().map(Ok).collect());
        let (_server, node) = start_and_connect(&fake).await;
        let response = node.query(query.clone(), QueryContext::unlimited()).await.unwrap();
        let received: Vec<_> = response.map(Result::unwrap).collect().await;
        assert_eq!(received, expected);
    }
}

#[tokio::test]
async fn large_results_arrive_intact() {
    let large = services_result(340_000);
    let parts = [
        NodeResponsePart::Part(large.clone()),
        NodeResponsePart::Part(services_result(3)),
        NodeResponsePart::End { in_sync: false },
    ];
    let encoded = common_server::rpc::result_frames::frames(parts[0].clone(), WireSchema::V5).unwrap();
    assert!(encoded.iter().map(|frame| frame.data.len()).sum::<usize>() > 4 << 20);
    assert!(encoded[0].length > 20 << 20);
    let fake = FakeStorageNode::with_results(parts.iter().cloned().map(Ok).collect());
    let (_server, node) = start_and_connect(&fake).await;
    let received: Vec<_> = collect_results(&node).await.into_iter().map(Result::unwrap).collect();
    assert!(received == parts);
}

#[tokio::test]
async fn failed_or_truncated_result_is_an_error() {
    let part = || Ok(NodeResponsePart::Part(services_result(2)));
    let failed = FakeStorageNode::with_results(vec![part(), Err(QueryError::Storage("a bad block".to_owned()))]);
    let (_server, node) = start_and_connect(&failed).await;
    let received = collect_results(&node).await;
    assert!(
        matches!(received.as_slice(), [Ok(_), Err(QueryError::Storage(text))] if text == "a bad block"),
        "{received:?}"
    );
    let short = FakeStorageNode::with_results(vec![part()]);
    let (_server, node) = start_and_connect(&short).await;
    let received = collect_results(&node).await;
    assert!(
        matches!(received.as_slice(), [Ok(_), Err(QueryError::Unavailable(_))]),
        "{received:?}"
    );
}

#[tokio::test]
async fn dropping_the_result_stream_cancels_the_query() {
    let fake = FakeStorageNode::endless();
    let (_server, node) = start_and_connect(&fake).await;
    let mut results = node.query(test_query(), QueryContext::unlimited()).await.unwrap();
    assert!(matches!(results.next().await, Some(Ok(NodeResponsePart::Part(_)))));
    drop(results);
    fake.dropped.notified().await;
}

#[tokio::test]
async fn deadlines_and_cancellation_end_a_wait() {
    let fake = FakeStorageNode::endless();
    let (_server, node) = start_and_connect(&fake).await;
    // Long enough for a busy machine to send the first part.
    let limit = Duration::from_secs(2);
    let late = node
        .query(test_query(), QueryContext::new(limit, usize::MAX))
        .await
        .unwrap();
    let received: Vec<_> = late.collect().await;
    assert!(
        matches!(received.as_slice(), [Ok(_), Err(QueryError::DeadlineExceeded(reported))] if *reported == limit),
        "{received:?}"
    );
    let context = QueryContext::unlimited();
    let mut cancelled = node.query(test_query(), context.clone()).await.unwrap();
    assert!(matches!(cancelled.next().await, Some(Ok(_))));
    context.cancel();
    assert!(matches!(cancelled.next().await, Some(Err(QueryError::Cancelled))));
    assert!(cancelled.next().await.is_none());
}

#[tokio::test]
async fn watches_end_when_the_node_drains() {
    let fake = FakeStorageNode::new();
    let (server, node) = start_and_connect(&fake).await;
    let mut frames = node.watch(0).await.unwrap();
    assert_eq!(frames.message().await.unwrap().unwrap().version, 0);
    server.lifecycle.enter(ServerPhase::Draining);
    // Only the stream keeps the connection open now, so nothing else can delay the server's shutdown.
    drop(node);
    while let Ok(Some(_)) = frames.message().await {}
    drop(frames);
    server.task.await.unwrap();
}

#[tokio::test]
async fn node_with_an_unverified_address_serves_no_cluster_state() {
    let mut fake = FakeStorageNode::new();
    Arc::get_mut(&mut fake).unwrap().is_addr_verified = false;
    let (_server, node) = start_and_connect(&fake).await;
    assert_eq!(node.snapshot(0).await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(node.watch(0).await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn empty_payload_arrives_empty() {
    let fake = FakeStorageNode::new();
    let (_server, node) = start_and_connect(&fake).await;
    let empty = ReplicaWrite {
        payload: Bytes::new(),
        parts: Vec::new(),
        ..test_write(0)
    };
    node.write(empty.clone()).await.unwrap();
    assert_eq!(*fake.writes.lock(), [(empty, None)]);
}
