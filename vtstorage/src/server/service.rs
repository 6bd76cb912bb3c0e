//! The gRPC service `vt.v1.Storage`. The names of its calls and messages are part of the wire format, so some differ
//! from the terms used elsewhere.

use super::config::ServerConfig;
use super::pull_stream::{self, PullStream};
use super::result_stream::{self, QueryFrameStream, ResultMetadata};
use super::state_stream::{self, StateStream};
use super::write_stream::{self, OutcomeStream};
use super::writes::{self, ReceivedWrite, write_status};
use axum::Router;
use common_base::memory::{MemoryConsumer, is_memory_exhausted, is_memory_nearly_full};
use common_cluster::{ClusterState, InsertNodeNotice, NodeId, NodeOperation, PeerNode, ReplicaWrite, StoreStats};
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_plan::contract::{QueryError, QueryMemoryPool, WriteError};
use common_plan::wire::result_adapter;
use common_server::http::PeerAddr;
use common_server::http::{ServerLifecycle, ServerPhase};
use common_server::rpc::proto;
use common_server::rpc::proto::storage_server::{Storage, StorageServer};
use common_server::rpc::proto::{
    ConfirmNoHintsRequest, ConfirmNoHintsResponse, Done, HelloRequest, HelloResponse, HintsForRequest,
    HintsForResponse, MarkRequest, MarkResponse, PullRequest, QueryRequest, SnapshotRequest, StateFrame, WriteFrame,
};
use common_server::rpc::{
    MAX_MESSAGE_BYTES, MAX_STATE_MESSAGE_BYTES, NodeCredentials, NodeHandshake, RELAY_GENERATION, checkpoint_frames,
    downsampling_calls, erase_frames, lease_from_proto, lease_to_proto, messages, pull_frames, state_frame, status,
    tenant_usage_to_proto, with_auth,
};
use common_server::running_queries::{QueryCaller, RunningQueries};
use futures::stream::{self, BoxStream, StreamExt as _};
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tonic_health::ServingStatus;

/// Provides the service with information about this node and its cluster.
pub trait StorageServiceHost: Send + Sync + 'static {
    /// Returns the node's current identity, which is its response to `Hello`.
    fn handshake(&self) -> NodeHandshake;

    /// Returns statistics of the node's store.
    fn store_stats(&self) -> Option<StoreStats> {
        None
    }

    /// False while this process may be a clone that advertises the original's address.
    fn is_addr_verified(&self) -> bool {
        true
    }

    /// Subscribes to the applied cluster state.
    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>>;

    /// Records that a caller knows this version of the state. If no storage node has it, their disks were rolled back.
    fn record_client_version(&self, _version: u64) {}
}

/// Implements the gRPC service on top of a node. Cheap to clone.
#[derive(Clone)]
pub struct StorageService {
    node: Arc<dyn PeerNode>,
    host: Arc<dyn StorageServiceHost>,
    lifecycle: ServerLifecycle,
    memory: Arc<QueryMemoryPool>,
    query_permits: Arc<Semaphore>,
    running_queries: Arc<RunningQueries>,
    write_budget: Arc<writes::WriteMemoryBudget>,
}

/// Returns the routes of the node's gRPC server. The storage service and the `other_services` of the cluster require
/// authentication. The service `grpc.health.v1.Health` is open to everyone, and reports the node as serving until it
/// starts to shut down.
pub async fn routes(storage: StorageService, other_services: Routes, credentials: NodeCredentials) -> Router {
    let (reporter, health) = tonic_health::server::health_reporter();
    let lifecycle = storage.lifecycle.clone();
    let storage = StorageServer::new(storage)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_STATE_MESSAGE_BYTES);
    reporter.set_serving::<StorageServer<StorageService>>().await;
    tokio::spawn(async move {
        lifecycle.reached(ServerPhase::Leaving).await;
        reporter.set_not_serving::<StorageServer<StorageService>>().await;
        reporter.set_service_status("", ServingStatus::NotServing).await;
    });
    let authenticated = with_auth(other_services.add_service(storage).into_axum_router(), credentials);
    Routes::new(health)
        .into_axum_router()
        .reset_fallback()
        .merge(authenticated)
}

fn no_hint_target_error() -> WriteError {
    WriteError::Invalid("the hint has no target node".to_owned())
}

fn store_stats_to_proto(store: StoreStats) -> proto::StoreFigures {
    proto::StoreFigures {
        disk_bytes: store.disk_bytes,
        free_bytes: store.free_bytes,
        data_bytes: store.data_bytes,
        spans: store.spans,
        days: store.days,
        damaged: store.damaged,
        read_only: store.is_read_only,
        bin: store.bin.map(|trash| proto::BinFigures {
            first_day: trash.first_day.0,
            last_day: trash.last_day.0,
            spans: trash.spans,
            bytes: trash.bytes,
            until: trash.until,
        }),
    }
}

impl StorageService {
    /// Creates the service for `node`. Watch streams and write streams end when `lifecycle` drains.
    pub fn new(
        node: Arc<dyn PeerNode>,
        host: Arc<dyn StorageServiceHost>,
        lifecycle: ServerLifecycle,
        config: &ServerConfig,
    ) -> Self {
        let bytes = |size: common_base::config::ByteSize| usize::try_from(size.bytes()).unwrap_or(usize::MAX);
        let max_queries = config.concurrent_queries().min(Semaphore::MAX_PERMITS);
        let total_memory = config.storage_max_query_memory;
        let memory_per_query = config.storage_max_memory_per_query;
        let max_write_bytes = config.storage_max_write_bytes_in_flight;
        let memory = QueryMemoryPool::new(
            bytes(total_memory),
            bytes(memory_per_query),
            max_queries,
            "--storage.maxQueryMemory",
            Some(config.memory_budget.share(MemoryConsumer::Queries).bytes()),
        )
        .with_process_full_check(is_memory_nearly_full)
        .with_load_shedding(is_memory_exhausted)
        .with_usage_gauge(MemoryConsumer::Queries.usage_gauge());
        MemoryConsumer::Queries.report_limit(memory.limit() as u64);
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
            query_permits: Arc::new(Semaphore::new(max_queries)),
            running_queries: RunningQueries::new(),
            write_budget: Arc::new(writes::WriteMemoryBudget::new(bytes(max_write_bytes))),
        }
    }

    /// Returns the running queries from other nodes.
    pub fn running_queries(&self) -> &Arc<RunningQueries> {
        &self.running_queries
    }

    /// Receives a write and runs `work` on it. The work runs to completion even if the caller disconnects.
    async fn handle_write<F, Fut>(
        &self,
        frames: Request<Streaming<WriteFrame>>,
        work: F,
    ) -> Result<Response<Done>, Status>
    where
        F: FnOnce(Arc<dyn PeerNode>, ReplicaWrite, Option<(NodeId, u64)>) -> Fut + Send + 'static,
        Fut: Future<Output = Result<(), WriteError>> + Send + 'static,
    {
        let ReceivedWrite { write, hint, permit } =
            writes::receive_write(frames.into_inner(), &self.write_budget).await?;
        let node = self.node.clone();
        let task = tokio::spawn(async move {
            let outcome = work(node, write, hint).await;
            drop(permit);
            outcome
        });
        let outcome = task.await.map_err(|error| Status::internal(error.to_string()))?;
        outcome.map(|()| Response::new(Done {})).map_err(write_status)
    }
}

#[boxed_async]
impl Storage for StorageService {
    async fn hello(&self, _: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        let handshake = self.host.handshake();
        let cluster = handshake.cluster.map(|cluster| messages::id_to_bytes(cluster.0));
        Ok(Response::new(HelloResponse {
            protocol: handshake.protocol,
            release: handshake.release,
            commit: handshake.commit,
            node: handshake.node.0,
            incarnation: messages::id_to_bytes(handshake.incarnation.0),
            cluster: cluster.unwrap_or_default(),
            version: handshake.version,
            schemas: handshake.schemas,
            seen: handshake.seen.into_iter().map(|node| node.0).collect(),
            zone: handshake.zone,
            store: self.host.store_stats().map(store_stats_to_proto),
        }))
    }

    async fn write(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let write = |node: Arc<dyn PeerNode>, write, hint| async move {
            match hint {
                Some((target, _)) => node.redirect_hint(target, write).await,
                None => node.write(write).await,
            }
        };
        self.handle_write(frames, write).await
    }

    type WriteBatchesStream = OutcomeStream;

    async fn write_batches(
        &self,
        batches: Request<Streaming<proto::WriteBatch>>,
    ) -> Result<Response<OutcomeStream>, Status> {
        let budget = self.write_budget.clone();
        write_stream::serve(batches, self.node.clone(), budget, self.lifecycle.clone()).map(Response::new)
    }

    async fn hint(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let store_hint = |node: Arc<dyn PeerNode>, write, hint: Option<(NodeId, u64)>| async move {
            let (target, generation) = hint.ok_or_else(no_hint_target_error)?;
            // A relayed write has the frames of a hint, with a reserved generation.
            match generation {
                RELAY_GENERATION => node.relay(target, write).await,
                _ => node.hint(target, generation, write).await,
            }
        };
        self.handle_write(frames, store_hint).await
    }

    async fn mirrored_hint(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let store_hint = |node: Arc<dyn PeerNode>, write, hint: Option<(NodeId, u64)>| async move {
            let (target, generation) = hint.ok_or_else(no_hint_target_error)?;
            node.mirrored_hint(target, generation, write).await
        };
        self.handle_write(frames, store_hint).await
    }

    async fn report_slow(&self, request: Request<proto::ReportSlowRequest>) -> Result<Response<Done>, Status> {
        let proto::ReportSlowRequest { node, writes } = request.into_inner();
        let operation = if writes {
            NodeOperation::Write
        } else {
            NodeOperation::Read
        };
        let reported = self.node.report_slow(NodeId(node), operation).await;
        reported.map(|()| Response::new(Done {})).map_err(write_status)
    }

    async fn deliver(&self, frames: Request<Streaming<WriteFrame>>) -> Result<Response<Done>, Status> {
        let deliver = |node: Arc<dyn PeerNode>, write, _| async move { node.deliver_hint(write).await };
        self.handle_write(frames, deliver).await
    }

    async fn mark(&self, request: Request<MarkRequest>) -> Result<Response<MarkResponse>, Status> {
        let marked = self.node.mark_stale(NodeId(request.into_inner().node)).await;
        let generation = marked.map_err(write_status)?;
        Ok(Response::new(MarkResponse { generation }))
    }

    /// Acquires or renews the lease for Prometheus remote write.
    async fn take_duty(&self, request: Request<proto::Duty>) -> Result<Response<proto::Duty>, Status> {
        let result = self
            .node
            .acquire_remote_write_lease(lease_from_proto(request.into_inner()))
            .await;
        let lease = result.map_err(write_status)?;
        Ok(Response::new(lease_to_proto(lease)))
    }

    async fn store_checkpoint(
        &self,
        request: Request<Streaming<proto::CheckpointFrame>>,
    ) -> Result<Response<Done>, Status> {
        let checkpoint = checkpoint_frames::assemble(request.into_inner()).await?;
        let stored = self.node.store_checkpoint(checkpoint).await;
        stored.map(|()| Response::new(Done {})).map_err(write_status)
    }

    type LoadCheckpointStream = BoxStream<'static, Result<proto::CheckpointFrame, Status>>;

    async fn load_checkpoint(&self, _: Request<Done>) -> Result<Response<Self::LoadCheckpointStream>, Status> {
        let checkpoint = self.node.load_checkpoint().await.map_err(write_status)?;
        let frames = checkpoint_frames::frames(checkpoint);
        Ok(Response::new(stream::iter(frames).map(Ok).boxed()))
    }

    async fn revoke_sessions(&self, request: Request<proto::SessionRevocations>) -> Result<Response<Done>, Status> {
        let revoked = self.node.revoke_sessions(request.into_inner().into()).await;
        revoked.map(|()| Response::new(Done {})).map_err(write_status)
    }

    async fn bind_name(&self, request: Request<proto::TenantName>) -> Result<Response<proto::TenantName>, Status> {
        let proto::TenantName { tenant, name } = request.into_inner();
        let name = self.node.tenant_name(TenantId(tenant), name).await;
        let name = name.map_err(write_status)?;
        Ok(Response::new(proto::TenantName { tenant, name }))
    }

    type ExchangeStream = BoxStream<'static, Result<proto::Notice, Status>>;

    /// Stores an insert node's notice, and returns those of the others.
    async fn exchange(&self, request: Request<proto::Notice>) -> Result<Response<Self::ExchangeStream>, Status> {
        let notice = InsertNodeNotice::from(request.into_inner());
        let others = self.node.exchange_notices(notice).await;
        let others = others.map_err(write_status)?.into_iter();
        let messages = others.map(|notice| Ok(proto::Notice::from(notice)));
        Ok(Response::new(stream::iter(messages.collect::<Vec<_>>()).boxed()))
    }

    type QueryStream = QueryFrameStream;

    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryFrameStream>, Status> {
        let to_status = |error: QueryError| status::from_query_error(&error);
        let Ok(permit) = self.query_permits.clone().try_acquire_owned() else {
            let reason = format!(
                "storage node {} has reached its limit of concurrent queries (--storage.maxConcurrentQueries)",
                self.host.handshake().node
            );
            return Err(to_status(QueryError::Overloaded(reason)));
        };
        let (query, schema, context) =
            messages::query_from_proto(request.get_ref(), &self.memory).map_err(|error| {
                let peer = PeerAddr::from_extensions(request.extensions());
                tracing::warn!(?peer, %error, "rejected a query");
                to_status(error)
            })?;
        // Created now, so that the query is also canceled if the caller disconnects before the stream exists.
        let guard = context.cancel_on_drop();
        let tenant = query.plan.tenant;
        let plan = query.plan.clone();
        // The filter of an erasure contains the personal data that is being erased.
        let hide_filter = context.is_for_erasure();
        let describe = move || {
            if hide_filter {
                "an erasure".to_owned()
            } else {
                format!("{:?} of spans with {:?}", plan.shape, plan.filter)
            }
        };
        let caller = QueryCaller::from_extensions(request.extensions());
        let registration = self
            .running_queries
            .register(tenant, caller, Box::new(describe), &context);
        let metadata = ResultMetadata::from_context(&context);
        let adapt = result_adapter(&query.plan, schema);
        let parts = self.node.query(query, context).await.map_err(to_status)?;
        let frames = result_stream::frames(parts, adapt, schema, metadata, (guard, permit, registration));
        Ok(Response::new(result_stream::wait_for_first_frame(frames).await))
    }

    type EraseStream = BoxStream<'static, Result<proto::EraseFrame, Status>>;

    async fn erase(&self, call: Request<Streaming<proto::EraseFrame>>) -> Result<Response<Self::EraseStream>, Status> {
        let admin = self.node.erasure_admin();
        let admin =
            admin.ok_or_else(|| Status::unimplemented("this node's storage backend does not support erasure"))?;
        let frames = erase_frames::handle_request(&*admin, call.into_inner()).await?;
        Ok(Response::new(stream::iter(frames).map(Ok).boxed()))
    }

    /// Handles an admin request for downsampling.
    async fn keep(&self, call: Request<proto::KeepMessage>) -> Result<Response<proto::KeepMessage>, Status> {
        let response = downsampling_calls::handle_request(self.node.downsampling_admin(), call.into_inner());
        response.await.map(Response::new)
    }

    /// Returns the status of downsampling.
    async fn kept(&self, _: Request<proto::KeepMessage>) -> Result<Response<proto::KeepMessage>, Status> {
        downsampling_calls::handle_report(self.node.downsampling_admin())
            .await
            .map(Response::new)
    }

    async fn hints_for(&self, request: Request<HintsForRequest>) -> Result<Response<HintsForResponse>, Status> {
        let counted = self.node.hints_for(NodeId(request.into_inner().node)).await;
        let count = counted.map_err(write_status)?;
        Ok(Response::new(HintsForResponse {
            hints: count.hints,
            bytes: count.bytes,
        }))
    }

    /// Returns the storage usage of some tenants.
    async fn stored(&self, request: Request<proto::StoredRequest>) -> Result<Response<proto::StoredResponse>, Status> {
        let tenants = request.into_inner().tenants.into_iter().map(TenantId).collect();
        let usage = self.node.tenant_usage(tenants).await.map_err(write_status)?;
        Ok(Response::new(tenant_usage_to_proto(&usage)))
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
        let none = confirmed.map_err(write_status)?;
        Ok(Response::new(ConfirmNoHintsResponse { none }))
    }

    type PullStream = PullStream;

    async fn pull(&self, request: Request<PullRequest>) -> Result<Response<PullStream>, Status> {
        let pull = pull_frames::request_from_proto(request.get_ref()).map_err(write_status)?;
        let items = self.node.pull(pull).await.map_err(write_status)?;
        Ok(Response::new(pull_stream::frames(items)))
    }

    /// Returns the cluster state, if it is newer than the caller's.
    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Result<Response<StateFrame>, Status> {
        require_verified_addr(&*self.host)?;
        let known_version = request.into_inner().version;
        self.host.record_client_version(known_version);
        let state = self.host.states().borrow().clone();
        Ok(Response::new(state_frame(state.as_deref(), known_version)))
    }

    type WatchStream = StateStream;

    async fn watch(&self, request: Request<SnapshotRequest>) -> Result<Response<StateStream>, Status> {
        require_verified_addr(&*self.host)?;
        let known_version = request.into_inner().version;
        self.host.record_client_version(known_version);
        let lifecycle = self.lifecycle.clone();
        let end = async move { lifecycle.reached(ServerPhase::Draining).await };
        let frames = state_stream::frames(self.host.states(), known_version, end);
        Ok(Response::new(frames))
    }
}

/// The cluster state of a clone would lead the clone's insert and select nodes to the original's members.
fn require_verified_addr(host: &dyn StorageServiceHost) -> Result<(), Status> {
    if host.is_addr_verified() {
        return Ok(());
    }
    Err(Status::unavailable(
        "this node is not reachable at its --cluster.advertiseAddr yet",
    ))
}
