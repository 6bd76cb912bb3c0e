//! Runs the contract suite over the network: a memory store behind a storage node's server, accessed through the
//! storage node client.

use common_cluster::{
    ClusterState, Extent, HintCount, Incarnation, NodeId, NodeQuery, NodeResponsePart, NodeResponseStream, PeerNode,
    PullItemStream, ReplicaWrite, RequestPart, SlotSet, SpanPullRequest, StorageNode,
};
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::Epoch;
use common_plan::contract::{
    BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink, SpanSource, WriteError,
};
use common_plan::query::QueryPlan;
use common_plan::wire::WireSchema;
use common_server::http::{ConnectionLimits, HttpApp, ServerLifecycle, serve};
use common_server::rpc::{NodeCredentials, NodeHandshake, PROTOCOL_VERSION, StorageNodeClient};
use futures::stream::{self, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tests::contract_suite::{self, StoreUnderTest};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tonic::service::Routes;
use vtstorage::server::{ServerConfig, StorageService, StorageServiceHost, routes};

/// A storage node that keeps spans in memory.
struct MemoryNode(MemoryStore);

#[boxed_async]
impl StorageNode for MemoryNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let batch = BatchWrite {
            tenant: write.tenant,
            request_id: write.parts[0].id,
            otlp: write.payload,
        };
        self.0.write(batch).await
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(WriteError::Unavailable("no hints here".to_owned()))
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        Err(WriteError::Unavailable("no marks here".to_owned()))
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let parts = self.0.query(query.plan, context).await?;
        let end = Ok(NodeResponsePart::End { in_sync: true });
        Ok(parts
            .map(|part| part.map(NodeResponsePart::Part))
            .chain(stream::iter([end]))
            .boxed())
    }
}

#[boxed_async]
impl PeerNode for MemoryNode {
    async fn pull(&self, _: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        Err(WriteError::Unavailable("nothing is moved here".to_owned()))
    }

    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.write(write).await
    }

    async fn hints_for(&self, _: NodeId) -> Result<HintCount, WriteError> {
        Ok(HintCount::default())
    }

    async fn confirm_no_hints(&self, _: NodeId, _: u64, _: u64) -> Result<bool, WriteError> {
        Ok(true)
    }
}

impl StorageServiceHost for MemoryNode {
    fn handshake(&self) -> NodeHandshake {
        NodeHandshake {
            protocol: PROTOCOL_VERSION,
            release: String::new(),
            commit: String::new(),
            node: NodeId(1),
            zone: String::new(),
            incarnation: Incarnation(1),
            cluster: None,
            version: 0,
            schemas: WireSchema::offered(),
            seen: Vec::new(),
        }
    }

    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        watch::Sender::new(None).subscribe()
    }
}

/// Adapts a storage node client to the sink and source contracts.
struct RemoteTestStore(StorageNodeClient);

#[boxed_async]
impl SpanSink for RemoteTestStore {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let length = u32::try_from(batch.otlp.len()).expect("a short message");
        let part = RequestPart {
            id: batch.request_id,
            slots: SlotSet::all(16),
            bytes: length,
        };
        let write = ReplicaWrite {
            tenant: batch.tenant,
            epoch: Epoch(1),
            parts: vec![part],
            length,
            payload: batch.otlp,
            compressed: false,
        };
        self.0.write(write).await
    }
}

#[boxed_async]
impl SpanSource for RemoteTestStore {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let query = NodeQuery {
            plan,
            version: 1,
            extent: Extent::default(),
            last_resort: false,
        };
        let parts = self.0.query(query, context).await?;
        let results = parts.filter_map(|part| async move {
            match part {
                Ok(NodeResponsePart::Part(result)) => Some(Ok(result)),
                Ok(NodeResponsePart::Encoded(part)) => {
                    panic!("the client must decode each part, but {} bytes are encoded", part.len())
                }
                Ok(NodeResponsePart::End { in_sync }) => {
                    assert!(in_sync);
                    None
                }
                Err(error) => Some(Err(error)),
            }
        });
        Ok(results.boxed())
    }
}

/// Stops the server when the store that uses it is dropped.
struct ServerTaskGuard(AbortHandle);

impl Drop for ServerTaskGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn store() -> StoreUnderTest {
    let node = Arc::new(MemoryNode(MemoryStore::new()));
    let lifecycle = ServerLifecycle::new();
    let service = StorageService::new(node.clone(), node, lifecycle.clone(), &ServerConfig::default());
    let app = HttpApp::bare(routes(service, Routes::default(), NodeCredentials::default()).await);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("an address");
    let limits = ConnectionLimits {
        idle_timeout: Duration::from_secs(60),
        drain_timeout: Duration::from_secs(60),
        max_connections: 1_000,
        ..ConnectionLimits::DEFAULT
    };
    let serving = tokio::spawn(serve("storage", listener, app, lifecycle, limits)).abort_handle();
    let node = StorageNodeClient::new(&addr.to_string(), NodeCredentials::default()).expect("an address");
    let remote = Arc::new(RemoteTestStore(node));
    StoreUnderTest::new(remote.clone(), remote).keep_alive(ServerTaskGuard(serving))
}

#[tokio::test]
async fn a_remote_store_keeps_the_contract() {
    contract_suite::run(store).await;
}

#[tokio::test]
async fn a_remote_store_agrees_with_a_local_one() {
    contract_suite::differential(store, 3_000, 4).await;
}
