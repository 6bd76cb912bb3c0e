//! The service `vt.v1.Storage`.

use super::answer_stream::{self, FrameStream};
use super::config::ServerConfig;
use super::pull_stream::{self, PullStream};
use super::state_stream::{self, StateStream};
use super::writes;
use axum::Router;
use common::cluster::{ClusterState, NodeId, Notice, PeerNode, ReplicaWrite, StoreFigures};
use common::contract::{QueryError, SharedMemory, WriteError};
use common::http::{Lifecycle, Phase};
use common::ids::TenantId;
use common::process::{is_memory_nearly_full, memory_beside};
use common::rpc::proto;
use common::rpc::proto::storage_server::{Storage, StorageServer};
use common::rpc::proto::{
    ConfirmNoHintsRequest, ConfirmNoHintsResponse, Done, HelloRequest, HelloResponse, HintsForRequest,
    HintsForResponse, MarkRequest, MarkResponse, PullRequest, QueryRequest, SnapshotRequest, StateFrame, WriteFrame,
};
use common::rpc::{
    Credentials, Greeting, MAX_MESSAGE, MAX_STATE, NO_MARK, duty_of, duty_to, erase_frames, guarded, keep_calls,
    messages, pull_frames, state_frame, status, stock_to,
};
use common::running::{Caller, Queries};
use futures::stream::{self, BoxStream, StreamExt as _};
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tonic_health::ServingStatus;

/// What the node knows of itself and of its cluster.
pub trait Host: Send + Sync + 'static {
    /// Who it is, now.
    fn greeting(&self) -> Greeting;

    /// How its store is.
    fn store(&self) -> Option<StoreFigures> {
        None
    }

    /// The state that it has applied, and each newer one.
    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>>;

    /// A caller knows this version of the state. It may outlive all nodes that had it.
    fn hear_version(&self, _version: u64) {}
}

/// A node behind the service. Cheap to clone.
#[derive(Clone)]
pub struct StorageService {
    node: Arc<dyn PeerNode>,
    host: Arc<dyn Host>,
    lifecycle: Lifecycle,
    memory: Arc<SharedMemory>,
    queries: Arc<Semaphore>,
    at_work: Arc<Queries>,
    writes: Arc<writes::Room>,
}

/// The routes of the node's gRPC server: the storage service, `more` of the same cluster's services, and in front of
/// them the check of who calls; and the service `grpc.health.v1.Health`, which anybody may ask and which says that the
/// node serves until it begins to leave.
pub async fn routes(storage: StorageService, more: Routes, credentials: Credentials) -> Router {
    let (reporter, health) = tonic_health::server::health_reporter();
    let lifecycle = storage.lifecycle.clone();
    let storage = StorageServer::new(storage)
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_STATE);
    reporter.set_serving::<StorageServer<StorageService>>().await;
    tokio::spawn(async move {
        lifecycle.reached(Phase::Leaving).await;
        reporter.set_not_serving::<StorageServer<StorageService>>().await;
        reporter.set_service_status("", ServingStatus::NotServing).await;
    });
    let guarded = guarded(more.add_service(storage).into_axum_router(), credentials);
    Routes::new(health).into_axum_router().reset_fallback().merge(guarded)
}

fn figures(store: StoreFigures) -> proto::StoreFigures {
    proto::StoreFigures {
        disk_bytes: store.disk_bytes,
        free_bytes: store.free_bytes,
        data_bytes: store.data_bytes,
        spans: store.spans,
        days: store.days,
        damaged: store.damaged,
        read_only: store.is_read_only,
        bin: store.bin.map(|bin| proto::BinFigures {
            first_day: bin.first_day,
            last_day: bin.last_day,
            spans: bin.spans,
            bytes: bin.bytes,
            until: bin.until,
        }),
    }
}

impl StorageService {
    /// Puts the service in front of a node. Watches end when `lifecycle` drains.
    pub fn new(node: Arc<dyn PeerNode>, host: Arc<dyn Host>, lifecycle: Lifecycle, config: &ServerConfig) -> Self {
        let bytes = |size: common::config::ByteSize| usize::try_from(size.bytes()).unwrap_or(usize::MAX);
        let queries = config.concurrent_queries().min(Semaphore::MAX_PERMITS);
        let (all, each) = (config.storage_max_query_memory, config.storage_max_memory_per_query);
        let writes = config.storage_max_write_bytes_in_flight;
        let room = memory_beside(writes.bytes().saturating_add(config.head_bytes));
        let memory = SharedMemory::new(bytes(all), bytes(each), queries, "--storage.maxQueryMemory", room)
            .waiting_unless(is_memory_nearly_full);
        tracing::info!(
            all = memory.limit(),
            each = memory.per_query(),
            "memory limits for queries, in bytes"
        );
        Self {
            node,
            host,
            lifecycle,
            memory: Arc::new(memory),
            queries: Arc::new(Semaphore::new(queries)),
            at_work: Queries::new(),
            writes: Arc::new(writes::Room::new(bytes(writes))),
        }
    }

    /// The queries of other nodes that it answers.
    pub fn queries(&self) -> &Arc<Queries> {
        &self.at_work
    }

    /// Takes a write and has it done, to its end even if the caller goes away.
    async fn take<F, Fut>(&self, frames: Request<Streaming<WriteFrame>>, work: F) -> Result<Response<Done>, Status>
    where
        F: FnOnce(Arc<dyn PeerNode>, ReplicaWrite, Option<(NodeId, u64)>) -> Fut + Send + 'static,
        Fut: Future<Output = Result<(), WriteError>> + Send + 'static,
    {
        let taken = writes::take(frames.into_inner(), &self.writes).await?;
        let node = self.node.clone();
        let done = tokio::spawn(async move {
            let (write, hint, room) = taken;
            let outcome = work(node, write, hint).await;
            drop(room);
            outcome
        });
        let outcome = done.await.map_err(|error| Status::internal(error.to_string()))?;
        outcome
            .map(|()| Response::new(Done {}))
            .map_err(|error| status::of_write(&error))
    }
}

#[tonic::async_trait]
impl Storage for StorageService {
    async fn hello(&self, _: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        let Greeting {
            protocol,
            release,
            node,
            zone,
            incarnation,
            cluster,
            version,
            schemas,
            seen,
        } = self.host.greeting();
        Ok(Response::new(HelloResponse {
            protocol,
            release,
            node: node.0,
            incarnation: messages::id_to(incarnation.0),
            cluster: cluster.map(|cluster| messages::id_to(cluster.0)).unwrap_or_default(),
            version,
            schemas,
            seen: seen.into_iter().map(|node| node.0).collect(),
            zone,
            store: self.host.store().map(figures),
        }))
    }

    async fn write(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let write = |node: Arc<dyn PeerNode>, write, _| async move { node.write(write).await };
        self.take(frames, write).await
    }

    async fn hint(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let keep = |node: Arc<dyn PeerNode>, write, hint: Option<(NodeId, u64)>| async move {
            let (target, generation) =
                hint.ok_or_else(|| WriteError::Invalid("the hint has no target node".to_owned()))?;
            match generation {
                NO_MARK => node.relay(target, write).await,
                _ => node.hint(target, generation, write).await,
            }
        };
        self.take(frames, keep).await
    }

    async fn deliver(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let deliver = |node: Arc<dyn PeerNode>, write, _| async move { node.deliver(write).await };
        self.take(frames, deliver).await
    }

    async fn mark(&self, request: Request<MarkRequest>) -> Result<Response<MarkResponse>, Status> {
        let marked = self.node.mark(NodeId(request.into_inner().node)).await;
        let generation = marked.map_err(|error| status::of_write(&error))?;
        Ok(Response::new(MarkResponse { generation }))
    }

    async fn take_duty(&self, request: Request<proto::Duty>) -> Result<Response<proto::Duty>, Status> {
        let taken = self.node.take_duty(duty_of(request.into_inner())).await;
        let duty = taken.map_err(|error| status::of_write(&error))?;
        Ok(Response::new(duty_to(duty)))
    }

    type ExchangeStream = BoxStream<'static, Result<proto::Notice, Status>>;

    async fn exchange(&self, request: Request<proto::Notice>) -> Result<Response<Self::ExchangeStream>, Status> {
        let proto::Notice { sender, text } = request.into_inner();
        let others = self.node.exchange(Notice { sender, text }).await;
        let others = others.map_err(|error| status::of_write(&error))?.into_iter();
        let messages = others.map(|Notice { sender, text }| Ok(proto::Notice { sender, text }));
        Ok(Response::new(stream::iter(messages.collect::<Vec<_>>()).boxed()))
    }

    type QueryStream = FrameStream;

    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<FrameStream>, Status> {
        let refused = |error: QueryError| status::of_query(&error);
        let Ok(turn) = self.queries.clone().try_acquire_owned() else {
            let reason = format!(
                "storage node {} has reached its limit of concurrent queries (--storage.maxConcurrentQueries)",
                self.host.greeting().node
            );
            return Err(refused(QueryError::Overloaded(reason)));
        };
        let (query, schema, context) = messages::query_of(request.get_ref(), &self.memory).map_err(refused)?;
        // Whoever asked may go away before there is a stream.
        let guard = context.cancel_on_drop();
        let (tenant, plan) = (query.plan.tenant, query.plan.clone());
        let is_secret = context.is_for_erasure();
        let text = move || match is_secret {
            true => "an erasure".to_owned(),
            false => format!("{:?} of spans with {:?}", plan.shape, plan.filter),
        };
        let by = Caller::of(request.extensions());
        let listed = self.at_work.begin(tenant, by, Box::new(text), &context);
        let told = (
            context.thinned().clone(),
            context.cost().clone(),
            context.partial().clone(),
        );
        let parts = self.node.query(query, context).await.map_err(refused)?;
        let frames = answer_stream::frames(parts, schema, told, (guard, turn, listed));
        Ok(Response::new(answer_stream::begun(frames).await))
    }

    type EraseStream = BoxStream<'static, Result<proto::EraseFrame, Status>>;

    async fn erase(&self, call: Request<Streaming<proto::EraseFrame>>) -> Result<Response<Self::EraseStream>, Status> {
        let eraser = self.node.eraser();
        let eraser =
            eraser.ok_or_else(|| Status::unimplemented("this node's storage backend does not support erasure"))?;
        let frames = erase_frames::answer(&*eraser, call.into_inner()).await?;
        Ok(Response::new(stream::iter(frames).map(Ok).boxed()))
    }

    async fn keep(&self, call: Request<proto::KeepMessage>) -> Result<Response<proto::KeepMessage>, Status> {
        let taken = keep_calls::take_order(self.node.keeper(), call.into_inner());
        taken.await.map(Response::new)
    }

    async fn kept(&self, _: Request<proto::KeepMessage>) -> Result<Response<proto::KeepMessage>, Status> {
        keep_calls::report(self.node.keeper()).await.map(Response::new)
    }

    async fn hints_for(&self, request: Request<HintsForRequest>) -> Result<Response<HintsForResponse>, Status> {
        let counted = self.node.hints_for(NodeId(request.into_inner().node)).await;
        let count = counted.map_err(|error| status::of_write(&error))?;
        Ok(Response::new(HintsForResponse {
            hints: count.hints,
            bytes: count.bytes,
        }))
    }

    async fn stored(&self, request: Request<proto::StoredRequest>) -> Result<Response<proto::StoredResponse>, Status> {
        let tenants = request.into_inner().tenants.into_iter().map(TenantId).collect();
        let stock = self.node.stored(tenants).await;
        Ok(Response::new(stock_to(
            &stock.map_err(|error| status::of_write(&error))?,
        )))
    }

    async fn confirm_no_hints(
        &self,
        request: Request<ConfirmNoHintsRequest>,
    ) -> Result<Response<ConfirmNoHintsResponse>, Status> {
        let ConfirmNoHintsRequest {
            node,
            generation,
            version,
        } = request.into_inner();
        let confirmed = self.node.confirm_no_hints(NodeId(node), generation, version).await;
        let none = confirmed.map_err(|error| status::of_write(&error))?;
        Ok(Response::new(ConfirmNoHintsResponse { none }))
    }

    type PullStream = PullStream;

    async fn pull(&self, request: Request<PullRequest>) -> Result<Response<PullStream>, Status> {
        let refused = |error: WriteError| status::of_write(&error);
        let pull = pull_frames::request_of(request.get_ref()).map_err(refused)?;
        let pulls = self.node.pull(pull).await.map_err(refused)?;
        Ok(Response::new(pull_stream::frames(pulls)))
    }

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Result<Response<StateFrame>, Status> {
        let known = request.into_inner().version;
        self.host.hear_version(known);
        let state = self.host.states().borrow().clone();
        Ok(Response::new(state_frame(state.as_deref(), known)))
    }

    type WatchStream = StateStream;

    async fn watch(&self, request: Request<SnapshotRequest>) -> Result<Response<StateStream>, Status> {
        let known = request.into_inner().version;
        self.host.hear_version(known);
        let lifecycle = self.lifecycle.clone();
        let end = async move { lifecycle.reached(Phase::Draining).await };
        let frames = state_stream::frames(self.host.states(), known, end);
        Ok(Response::new(frames))
    }
}
