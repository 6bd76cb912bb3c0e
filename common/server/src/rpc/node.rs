//! The RPC client for one storage node.

use super::channel::{IdleKeepalive, connect_lazily};
use super::credentials::{CredentialsInterceptor, NodeCredentials, PROTOCOL_VERSION, check_response};
use super::port_probe::is_connection_refused;
use super::proto::storage_client::StorageClient;
use super::proto::{
    AnswerFrame, ConfirmNoHintsRequest, EraseFrame, HelloRequest, HelloResponse, HintsForRequest, KeepMessage,
    MarkRequest, PullFrame, SnapshotRequest, StateFrame, WriteBatch, WriteOutcomes,
};
use super::pull_frames::{self, PullAssembler};
use super::result_frames::{ReceivedResultItem, ResultAssembler};
use super::state::{lease_from_proto, lease_to_proto};
use super::tenant_messages::tenant_usage_from_proto;
use super::write_stream::WriteStreamClient;
use super::{MAX_MESSAGE_BYTES, MAX_STATE_MESSAGE_BYTES, checkpoint_frames, messages, proto, status, write_frames};
use bytes::Bytes;
use common_cluster::{
    ClusterId, ClusterState, DownsamplingAdmin, ErasureAdmin, HintCount, Incarnation, InsertNodeNotice, NodeId,
    NodeOperation, NodeQuery, NodeResponsePart, NodeResponseStream, NodeTenantUsage, PeerNode, PullItem,
    PullItemStream, RemoteWriteLease, ReplicaWrite, SessionRevocations, SpanPullRequest, StorageNode, StoreStats,
    TrashStats, WriteStreamOptions,
};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::otlp::ResourceCache;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{AggregateGroups, QueryResult, ScanStats};
use common_plan::wire::WireSchema;
use futures::channel::mpsc;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use semver::Version;
use std::sync::Arc;
use std::time::Duration;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

/// How often a waiting query checks whether it was cancelled.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Number of parts of one result that are decoded concurrently. A node's last parts arrive together.
const MAX_CONCURRENT_DECODES: usize = 4;

/// Stale marker generations start at 1. A hint with this generation is a write to relay immediately.
pub const RELAY_GENERATION: u64 = 0;

/// The oldest release whose storage nodes this binary works with. A wire schema alone does not rule out older ones.
const MIN_PEER_RELEASE: Version = Version::new(0, 7, 0);

type StorageGrpcClient = StorageClient<InterceptedService<Channel, CredentialsInterceptor>>;

/// A client for a remote storage node. Cheap to clone. Clones share the connection, which is opened on first use and
/// reopened when it is lost.
///
/// A call to an unreachable node fails within about a second. Writes have no deadline of their own: the caller sets
/// one, and dropping the future cancels the call.
#[derive(Clone)]
pub struct StorageNodeClient {
    addr: String,
    channel: Channel,
    client: StorageGrpcClient,
    resources: Arc<ResourceCache>,
    /// The negotiated wire schema. `None` before the handshake and after a failed query, because the node may come back
    /// running another release.
    schema: Arc<Mutex<Option<WireSchema>>>,
    /// Whether the node's release was too old at the last check. `None` before the first one.
    is_too_old: Arc<Mutex<Option<bool>>>,
    write_stream: WriteStreamClient,
}

/// The identity that a node reports in the handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeHandshake {
    pub protocol: u32,
    /// Version of its binary.
    pub release: String,
    /// Commit of its binary.
    pub commit: String,
    pub node: NodeId,
    pub zone: String,
    pub incarnation: Incarnation,
    /// `None` until the node belongs to a cluster.
    pub cluster: Option<ClusterId>,
    /// Version of the cluster state that it has applied.
    pub version: u64,
    /// Numbers of the wire schemas that it supports for plans and results.
    pub schemas: Vec<u32>,
    /// The nodes that it can see while it has no cluster, including itself.
    pub seen: Vec<NodeId>,
}

impl StorageNodeClient {
    /// Creates a client for the node at `host:port`, without connecting yet.
    ///
    /// # Errors
    /// Fails if `addr` is not a valid address.
    pub fn new(addr: &str, credentials: NodeCredentials) -> Result<Self, tonic::transport::Error> {
        Self::connect(addr, credentials, IdleKeepalive::Enabled)
    }

    /// Like [`Self::new`], with an explicit keepalive setting for idle connections.
    ///
    /// # Errors
    /// Fails if `addr` is not a valid address.
    pub fn connect(
        addr: &str,
        credentials: NodeCredentials,
        keepalive: IdleKeepalive,
    ) -> Result<Self, tonic::transport::Error> {
        let channel = connect_lazily(addr, credentials.tls(), keepalive)?;
        let client = StorageClient::with_interceptor(channel.clone(), CredentialsInterceptor(credentials))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        Ok(Self {
            addr: addr.to_owned(),
            channel,
            client,
            resources: Arc::default(),
            schema: Arc::default(),
            is_too_old: Arc::default(),
            write_stream: WriteStreamClient::default(),
        })
    }

    /// Makes the client decode results with a resource cache that other clients share.
    pub fn with_resource_cache(self, resources: Arc<ResourceCache>) -> Self {
        Self { resources, ..self }
    }

    /// The node's `host:port`.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// The connection, for use with other services of the same node.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Requests the node's identity. Works with any protocol version.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the credentials.
    pub async fn hello(&self) -> Result<NodeHandshake, Status> {
        let request = HelloRequest {
            protocol: PROTOCOL_VERSION,
        };
        handshake_from_proto(self.client.clone().hello(request).await?.into_inner())
    }

    /// Requests the node's identity and its store statistics, if it has any.
    ///
    /// # Errors
    /// Same as [`Self::hello`].
    pub async fn fetch_status(&self) -> Result<(NodeHandshake, Option<StoreStats>), Status> {
        let request = HelloRequest {
            protocol: PROTOCOL_VERSION,
        };
        let mut hello = self.client.clone().hello(request).await?.into_inner();
        let store = hello.store.take().map(|store| StoreStats {
            disk_bytes: store.disk_bytes,
            free_bytes: store.free_bytes,
            data_bytes: store.data_bytes,
            spans: store.spans,
            days: store.days,
            damaged: store.damaged,
            is_read_only: store.read_only,
            bin: store.bin.map(|trash| TrashStats {
                first_day: Date(trash.first_day),
                last_day: Date(trash.last_day),
                spans: trash.spans,
                bytes: trash.bytes,
                until: trash.until,
            }),
        });
        Ok((handshake_from_proto(hello)?, store))
    }

    /// Checks the node's release before a call that changes data or the cluster state. Once it has passed, this makes no
    /// request, because a node cannot be downgraded.
    ///
    /// # Errors
    /// Fails if the node is unreachable or too old.
    pub async fn check_release(&self) -> Result<(), Status> {
        if *self.is_too_old.lock() == Some(false) {
            return Ok(());
        }
        let problem = match self.hello().await {
            Ok(handshake) => self.describe_too_old(&handshake),
            Err(status) if status.code() == Code::Unavailable => return Err(status),
            // The node rejects the next call too, and gives the reason.
            Err(_) => return Ok(()),
        };
        let was_too_old = self.is_too_old.lock().replace(problem.is_some());
        let Some(problem) = problem else { return Ok(()) };
        if was_too_old.is_none() {
            tracing::error!("{problem}");
        }
        Err(Status::failed_precondition(problem))
    }

    fn describe_too_old(&self, handshake: &NodeHandshake) -> Option<String> {
        let release = Version::parse(&handshake.release).ok()?;
        (release < MIN_PEER_RELEASE).then(|| {
            format!(
                "the storage node at {} runs release {release}, which is too old for this node: stop all nodes, upgrade \
                 them, and start them",
                self.addr
            )
        })
    }

    /// Returns the client for a call of the write path.
    async fn write_client(&self) -> Result<StorageGrpcClient, WriteError> {
        let checked = self.check_release().await;
        checked.map_err(|status| status::to_write_error(&status))?;
        Ok(self.client.clone())
    }

    /// Makes a call for [`super::erase_frames`].
    pub(super) async fn erase(&self, frames: Vec<EraseFrame>) -> Result<Streaming<EraseFrame>, Status> {
        checked_body(self.client.clone().erase(stream::iter(frames)).await?)
    }

    /// Makes a call for [`super::write_stream`].
    pub(super) async fn open_write_stream(
        &self,
        batches: Request<mpsc::Receiver<WriteBatch>>,
    ) -> Result<Streaming<WriteOutcomes>, Status> {
        self.check_release().await?;
        checked_body(self.client.clone().write_batches(batches).await?)
    }

    /// Requests a report for [`super::downsampling_calls`].
    pub(super) async fn fetch_downsampling_report(&self) -> Result<KeepMessage, Status> {
        Ok(self.client.clone().kept(KeepMessage::default()).await?.into_inner())
    }

    /// Sends an admin request for [`super::downsampling_calls`].
    pub(super) async fn send_downsampling_request(&self, call: KeepMessage) -> Result<KeepMessage, Status> {
        Ok(self.client.clone().keep(call).await?.into_inner())
    }

    /// Returns the newest wire schema that both sides support.
    async fn negotiate_schema(&self) -> Result<WireSchema, QueryError> {
        if let Some(schema) = *self.schema.lock() {
            return Ok(schema);
        }
        let handshake = self.hello().await.map_err(|status| status::to_query_error(&status))?;
        if let Some(problem) = self.describe_too_old(&handshake) {
            return Err(QueryError::Unsupported(problem));
        }
        let schema = WireSchema::negotiate(&handshake.schemas);
        // A node with an older schema is asked each time, because it may be upgraded between two queries.
        *self.schema.lock() = schema.filter(|schema| *schema == WireSchema::NEWEST);
        schema.ok_or_else(|| {
            QueryError::Unsupported(format!(
                "the storage node at {} runs release {}, which is too new for this node: upgrade this node",
                self.addr, handshake.release
            ))
        })
    }

    /// Fetches the node's cluster state if it is newer than `version` (0 if the caller has none).
    ///
    /// # Errors
    /// Fails if the node is unreachable, rejects the call, or sends an invalid state.
    pub async fn snapshot(&self, version: u64) -> Result<Option<ClusterState>, Status> {
        let mut client = self.client.clone().max_decoding_message_size(MAX_STATE_MESSAGE_BYTES);
        let frame = checked_body(client.snapshot(SnapshotRequest { version }).await?)?;
        super::state_from_frame(frame)
    }

    /// Streams the node's cluster state if it is newer than `version`, and then every newer state. Frames without a
    /// state are heartbeats.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the call.
    pub async fn watch(&self, version: u64) -> Result<Streaming<StateFrame>, Status> {
        let mut client = self.client.clone().max_decoding_message_size(MAX_STATE_MESSAGE_BYTES);
        checked_body(client.watch(SnapshotRequest { version }).await?)
    }
}

/// Returns the body of a response after checking the node's protocol version.
fn checked_body<T>(response: Response<T>) -> Result<T, Status> {
    check_response(response.metadata())?;
    Ok(response.into_inner())
}

fn handshake_from_proto(hello: HelloResponse) -> Result<NodeHandshake, Status> {
    let id = |bytes: &[u8]| messages::id_from_bytes(bytes).ok_or_else(|| Status::data_loss("an id must have 16 bytes"));
    Ok(NodeHandshake {
        protocol: hello.protocol,
        release: hello.release,
        commit: hello.commit,
        node: NodeId(hello.node),
        zone: hello.zone,
        incarnation: Incarnation(id(&hello.incarnation)?),
        cluster: if hello.cluster.is_empty() {
            None
        } else {
            Some(ClusterId(id(&hello.cluster)?))
        },
        version: hello.version,
        schemas: hello.schemas,
        seen: hello.seen.into_iter().map(NodeId).collect(),
    })
}

impl From<InsertNodeNotice> for proto::Notice {
    fn from(notice: InsertNodeNotice) -> Self {
        Self {
            sender: notice.sender,
            topic: notice.topic,
            text: notice.payload,
        }
    }
}

impl From<proto::Notice> for InsertNodeNotice {
    fn from(notice: proto::Notice) -> Self {
        Self {
            sender: notice.sender,
            topic: notice.topic,
            payload: notice.text,
        }
    }
}

#[boxed_async]
impl StorageNode for StorageNodeClient {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, None)?);
        to_unit_result(self.write_client().await?.write(frames).await)
    }

    async fn write_streamed(
        &self,
        write: &ReplicaWrite,
        options: WriteStreamOptions,
    ) -> Option<Result<(), WriteError>> {
        self.write_stream.write(self, write, options).await
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, Some((target, generation)))?);
        to_unit_result(self.write_client().await?.hint(frames).await)
    }

    async fn relay(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.hint(target, RELAY_GENERATION, write).await
    }

    async fn mirrored_hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, Some((target, generation)))?);
        to_unit_result(self.write_client().await?.mirrored_hint(frames).await)
    }

    async fn report_slow(&self, target: NodeId, operation: NodeOperation) -> Result<(), WriteError> {
        let request = proto::ReportSlowRequest {
            node: target.0,
            writes: operation == NodeOperation::Write,
        };
        to_unit_result(self.client.clone().report_slow(request).await)
    }

    async fn mark_stale(&self, target: NodeId) -> Result<u64, WriteError> {
        let request = MarkRequest { node: target.0 };
        let response = to_write_result(self.write_client().await?.mark(request).await)?;
        Ok(response.generation)
    }

    async fn acquire_remote_write_lease(&self, lease: RemoteWriteLease) -> Result<RemoteWriteLease, WriteError> {
        let response = self.client.clone().take_duty(lease_to_proto(lease)).await;
        to_write_result(response).map(lease_from_proto)
    }

    async fn store_checkpoint(&self, checkpoint: Bytes) -> Result<(), WriteError> {
        let frames = checkpoint_frames::frames(checkpoint);
        match self.client.clone().store_checkpoint(stream::iter(frames)).await {
            // Release 0.7.0 keeps no checkpoint.
            Err(status) if status.code() == Code::Unimplemented => Ok(()),
            response => to_unit_result(response),
        }
    }

    async fn load_checkpoint(&self) -> Result<Bytes, WriteError> {
        let frames = match self.client.clone().load_checkpoint(proto::Done {}).await {
            Err(status) if status.code() == Code::Unimplemented => return Ok(Bytes::new()),
            response => to_write_result(response)?,
        };
        let checkpoint = checkpoint_frames::assemble(frames).await;
        checkpoint.map_err(|status| status::to_write_error(&status))
    }

    async fn revoke_sessions(&self, revocations: SessionRevocations) -> Result<(), WriteError> {
        let request = proto::SessionRevocations::from(&revocations);
        to_unit_result(self.client.clone().revoke_sessions(request).await)
    }

    async fn tenant_name(&self, tenant: TenantId, proposed: Option<String>) -> Result<Option<String>, WriteError> {
        let request = proto::TenantName {
            tenant: tenant.0,
            name: proposed,
        };
        Ok(to_write_result(self.client.clone().bind_name(request).await)?.name)
    }

    async fn exchange_notices(&self, notice: InsertNodeNotice) -> Result<Vec<InsertNodeNotice>, WriteError> {
        let others = to_write_result(self.client.clone().exchange(proto::Notice::from(notice)).await)?;
        let others = others.map_ok(InsertNodeNotice::from);
        others
            .try_collect()
            .await
            .map_err(|status| status::to_write_error(&status))
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        context.check()?;
        let schema = run_until_cancelled(&context, self.negotiate_schema()).await??;
        let request = messages::query_to_proto(&query, schema, &context)?;
        let mut client = self.client.clone();
        let response = run_until_cancelled(&context, client.query(request)).await?;
        let frames = response.and_then(checked_body).map_err(|status| {
            *self.schema.lock() = None;
            status::to_query_error(&status)
        })?;
        let assembler = ResultAssembler::new(context.clone(), self.resources.clone(), schema);
        let incoming = IncomingResult {
            frames,
            assembler,
            context,
            read_ahead: None,
            ended: false,
        };
        Ok(match QueryResult::empty_for(&query.plan) {
            QueryResult::Groups { .. } => stream::once(announced_result_stream(incoming)).flatten().boxed(),
            _ => result_stream(incoming).boxed(),
        })
    }

    fn erasure_admin(&self) -> Option<Arc<dyn ErasureAdmin>> {
        Some(Arc::new(self.clone()))
    }

    fn downsampling_admin(&self) -> Option<Arc<dyn DownsamplingAdmin>> {
        Some(Arc::new(self.clone()))
    }

    async fn has_exited(&self) -> bool {
        is_connection_refused(&self.addr).await
    }
}

#[boxed_async]
impl PeerNode for StorageNodeClient {
    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, None)?);
        to_unit_result(self.client.clone().deliver(frames).await)
    }

    async fn redirect_hint(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, Some((target, RELAY_GENERATION)))?);
        to_unit_result(self.write_client().await?.write(frames).await)
    }

    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError> {
        let request = HintsForRequest { node: target.0 };
        let count = to_write_result(self.client.clone().hints_for(request).await)?;
        Ok(HintCount {
            hints: count.hints,
            bytes: count.bytes,
        })
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, WriteError> {
        let request = ConfirmNoHintsRequest {
            node: target.0,
            generation,
            version,
        };
        let confirmed = to_write_result(self.client.clone().confirm_no_hints(request).await)?;
        Ok(confirmed.none)
    }

    async fn pull(&self, pull: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        let request = pull_frames::request_to_proto(&pull);
        let frames = to_write_result(self.client.clone().pull(request).await)?;
        Ok(pull_stream(frames).boxed())
    }

    async fn tenant_usage(&self, tenants: Vec<TenantId>) -> Result<NodeTenantUsage, WriteError> {
        let tenants = tenants.into_iter().map(|tenant| tenant.0).collect();
        to_write_result(self.client.clone().stored(proto::StoredRequest { tenants }).await).map(tenant_usage_from_proto)
    }
}

fn pull_stream(frames: Streaming<PullFrame>) -> impl futures::Stream<Item = Result<PullItem, WriteError>> + Send {
    let incoming = Some((frames, PullAssembler::default()));
    stream::unfold(incoming, |incoming| async move {
        let (mut frames, mut assembler) = incoming?;
        loop {
            let added = match frames.message().await {
                Ok(Some(frame)) => assembler.add(frame),
                Ok(None) => return None,
                Err(status) => Err(status::to_write_error(&status)),
            };
            match added {
                Ok(None) => {}
                Ok(Some(pulled)) => return Some((Ok(pulled), Some((frames, assembler)))),
                Err(error) => return Some((Err(error), None)),
            }
        }
    })
}

fn to_write_result<T>(response: Result<Response<T>, Status>) -> Result<T, WriteError> {
    response
        .and_then(checked_body)
        .map_err(|status| status::to_write_error(&status))
}

fn to_unit_result<T>(response: Result<Response<T>, Status>) -> Result<(), WriteError> {
    to_write_result(response).map(|_| ())
}

/// Awaits `work`, and fails if the query times out or is cancelled first.
async fn run_until_cancelled<T>(context: &QueryContext, work: impl Future<Output = T>) -> Result<T, QueryError> {
    tokio::pin!(work);
    loop {
        let pause = CANCEL_CHECK_INTERVAL.min(context.remaining() + Duration::from_millis(1));
        match tokio::time::timeout(pause, &mut work).await {
            Ok(outcome) => return Ok(outcome),
            Err(_) => context.check()?,
        }
    }
}

/// A query result that is being received. Dropping it resets the stream, which stops the query on the node.
struct IncomingResult {
    frames: Streaming<AnswerFrame>,
    assembler: ResultAssembler,
    context: QueryContext,
    /// An item that was received but not yet returned.
    read_ahead: Option<Result<ReceivedResultItem, QueryError>>,
    ended: bool,
}

/// Waits for the first frame of a result with groups. If it has data, the stream starts with an empty part, and decodes
/// nothing until it is polled again. The caller can thus tell that the node is ready, and choose when to spend memory.
async fn announced_result_stream(mut incoming: IncomingResult) -> NodeResponseStream {
    incoming.read_ahead = incoming.receive_frame().await.transpose();
    let has_data = matches!(incoming.read_ahead, None | Some(Ok(ReceivedResultItem::Part(_))));
    let empty = QueryResult::Groups {
        groups: AggregateGroups::default(),
        stats: ScanStats::default(),
    };
    let announcement: Option<NodeResultItem> = has_data.then_some(Ok(NodeResponsePart::Part(empty)));
    stream::iter(announcement).chain(result_stream(incoming)).boxed()
}

fn result_stream(incoming: IncomingResult) -> impl futures::Stream<Item = NodeResultItem> + Send {
    let received = stream::unfold(incoming, |mut incoming| async move {
        if incoming.ended {
            return None;
        }
        let received = incoming.next().await;
        incoming.ended = !matches!(received, Ok(ReceivedResultItem::Part(_)));
        Some((received, incoming))
    });
    received.map(decode_item).buffered(MAX_CONCURRENT_DECODES)
}

async fn decode_item(received: Result<ReceivedResultItem, QueryError>) -> NodeResultItem {
    match received? {
        ReceivedResultItem::Part(part) => part.decode().await.map(NodeResponsePart::Part),
        ReceivedResultItem::End { in_sync } => Ok(NodeResponsePart::End { in_sync }),
    }
}

type NodeResultItem = Result<NodeResponsePart, QueryError>;

impl IncomingResult {
    async fn next(&mut self) -> Result<ReceivedResultItem, QueryError> {
        if let Some(received) = self.read_ahead.take() {
            return received;
        }
        loop {
            if let Some(received) = self.receive_frame().await? {
                return Ok(received);
            }
        }
    }

    /// Returns the item that the next frame completes, if any.
    async fn receive_frame(&mut self) -> Result<Option<ReceivedResultItem>, QueryError> {
        let frame = run_until_cancelled(&self.context, self.frames.message()).await?;
        let frame = frame.map_err(|status| status::to_query_error(&status))?;
        let frame = frame.ok_or_else(|| QueryError::Unavailable("the response ended unexpectedly".to_owned()))?;
        self.assembler.add(frame)
    }
}
