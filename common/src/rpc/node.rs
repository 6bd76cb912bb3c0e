//! A storage node on the other end of a connection.

use super::answer_frames::{Assembly, Received};
use super::channel::{WhileIdle, connect_lazily};
use super::credentials::{Credentials, PROTOCOL, Speaking, check_answer};
use super::proto::storage_client::StorageClient;
use super::proto::{
    AnswerFrame, ConfirmNoHintsRequest, EraseFrame, HelloRequest, HelloResponse, HintsForRequest, KeepMessage,
    MarkRequest, PullFrame, SnapshotRequest, StateFrame,
};
use super::pull_frames::{self, PullAssembly};
use super::refusal::is_refused;
use super::state::{duty_of, duty_to};
use super::tenant_messages::stock_of;
use super::{MAX_MESSAGE, MAX_STATE, messages, proto, status, write_frames};
use crate::cluster::{
    BinFigures, ClusterId, ClusterState, Duty, Eraser, HintCount, Incarnation, Keeper, NodeAnswers, NodeId, NodePart,
    NodeQuery, NodeStock, Notice, PeerNode, Pull, Pulled, Pulls, ReplicaWrite, StorageNode, StoreFigures,
};
use crate::contract::{QueryContext, QueryError, WriteError};
use crate::ids::TenantId;
use crate::otlp::SharedResources;
use crate::query::Plan;
use crate::wire::Schema;
use async_trait::async_trait;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

/// How often it is looked whether a query that waits was cancelled.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Parts of one answer that are decoded at a time: a node's last ones come together.
const DECODED_AT_ONCE: usize = 4;

/// Marks count from 1. A hint for none is a write to be passed on at once; earlier releases refuse it.
pub const NO_MARK: u64 = 0;

type Client = StorageClient<InterceptedService<Channel, Speaking>>;

/// A storage node, called over the network. Cheap to clone; clones share the connection, which is made when it is first
/// needed and again when it is lost.
///
/// A call to a node that cannot be reached fails within a second or so. Writes have no deadline of their own: whoever
/// writes sets one, and dropping the call gives it up.
#[derive(Clone)]
pub struct RemoteNode {
    addr: String,
    channel: Channel,
    client: Client,
    resources: Arc<SharedResources>,
    /// Schemas that the node has offered; none before it was greeted, and after a query that failed: it may run another release
    /// when it is back
    schemas: Arc<Mutex<Vec<u32>>>,
}

/// Who a node says that it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Greeting {
    pub protocol: u32,
    /// Version of its program
    pub release: String,
    pub node: NodeId,
    pub zone: String,
    pub incarnation: Incarnation,
    /// `None` before it has one
    pub cluster: Option<ClusterId>,
    /// Of the state that it has applied
    pub version: u64,
    /// Numbers of the schemas of plans and answers that it knows
    pub schemas: Vec<u32>,
    /// The nodes that it sees while it has no cluster, itself included
    pub seen: Vec<NodeId>,
}

impl RemoteNode {
    /// The node at `host:port`. Connects nowhere yet.
    ///
    /// # Errors
    /// When the text is no address.
    pub fn new(addr: &str, credentials: Credentials) -> Result<Self, tonic::transport::Error> {
        Self::connect(addr, credentials, WhileIdle::Ask)
    }

    /// As [`Self::new`], with what is said while no call is under way.
    ///
    /// # Errors
    /// When the text is no address.
    pub fn connect(
        addr: &str,
        credentials: Credentials,
        while_idle: WhileIdle,
    ) -> Result<Self, tonic::transport::Error> {
        let channel = connect_lazily(addr, credentials.tls(), while_idle)?;
        let client = StorageClient::with_interceptor(channel.clone(), Speaking(credentials))
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE);
        Ok(Self {
            addr: addr.to_owned(),
            channel,
            client,
            resources: Arc::default(),
            schemas: Arc::default(),
        })
    }

    /// The same, whose answers share `resources` with those of others.
    pub fn sharing(self, resources: Arc<SharedResources>) -> Self {
        Self { resources, ..self }
    }

    /// Its `host:port`.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// The connection, for other services of the same node.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Asks who the node is. Works with nodes of any protocol.
    ///
    /// # Errors
    /// When it cannot be reached or refuses strangers.
    pub async fn hello(&self) -> Result<Greeting, Status> {
        let request = HelloRequest { protocol: PROTOCOL };
        greeting(self.client.clone().hello(request).await?.into_inner())
    }

    /// Who the node is, and how its store is: nothing, if it runs a release that does not tell.
    ///
    /// # Errors
    /// As [`Self::hello`].
    pub async fn look(&self) -> Result<(Greeting, Option<StoreFigures>), Status> {
        let request = HelloRequest { protocol: PROTOCOL };
        let mut hello = self.client.clone().hello(request).await?.into_inner();
        let store = hello.store.take().map(|store| StoreFigures {
            disk_bytes: store.disk_bytes,
            free_bytes: store.free_bytes,
            data_bytes: store.data_bytes,
            spans: store.spans,
            days: store.days,
            damaged: store.damaged,
            is_read_only: store.read_only,
            bin: store.bin.map(|bin| BinFigures {
                first_day: bin.first_day,
                last_day: bin.last_day,
                spans: bin.spans,
                bytes: bin.bytes,
                until: bin.until,
            }),
        });
        Ok((greeting(hello)?, store))
    }

    /// Makes a call of [`super::erase_frames`].
    pub(super) async fn erase(&self, frames: Vec<EraseFrame>) -> Result<Streaming<EraseFrame>, Status> {
        opened(self.client.clone().erase(stream::iter(frames)).await?)
    }

    /// Asks for a report of [`super::keep_calls`].
    pub(super) async fn kept(&self) -> Result<KeepMessage, Status> {
        Ok(self.client.clone().kept(KeepMessage::default()).await?.into_inner())
    }

    /// Gives an order of [`super::keep_calls`].
    pub(super) async fn keep(&self, call: KeepMessage) -> Result<KeepMessage, Status> {
        Ok(self.client.clone().keep(call).await?.into_inner())
    }

    /// The newest schema that the node knows, too.
    async fn schema(&self, plan: &Plan) -> Result<Schema, QueryError> {
        if let Some(schema) = Schema::for_plan(plan, &self.schemas.lock()) {
            return Ok(schema);
        }
        let greeting = self.hello().await.map_err(|status| status::to_query(&status))?;
        let schema = Schema::for_plan(plan, &greeting.schemas);
        *self.schemas.lock() = greeting.schemas;
        schema.ok_or_else(|| {
            QueryError::Invalid(format!(
                "the storage node at {} runs release {}, which does not support this query: upgrade storage nodes \
                 before select nodes",
                self.addr, greeting.release
            ))
        })
    }

    /// The node's state of the cluster if it is newer than `version` (0 for none).
    ///
    /// # Errors
    /// When it cannot be reached, refuses, or sends what is no state.
    pub async fn snapshot(&self, version: u64) -> Result<Option<ClusterState>, Status> {
        let mut client = self.client.clone().max_decoding_message_size(MAX_STATE);
        let frame = opened(client.snapshot(SnapshotRequest { version }).await?)?;
        super::state_of_frame(frame).map_err(Status::data_loss)
    }

    /// The node's state of the cluster if it is newer than `version`, then each newer one, and in between frames without
    /// a state as signs of life.
    ///
    /// # Errors
    /// When it cannot be reached or refuses.
    pub async fn watch(&self, version: u64) -> Result<Streaming<StateFrame>, Status> {
        let mut client = self.client.clone().max_decoding_message_size(MAX_STATE);
        opened(client.watch(SnapshotRequest { version }).await?)
    }
}

/// What is in an answer, if the node speaks this protocol.
fn opened<T>(response: Response<T>) -> Result<T, Status> {
    check_answer(response.metadata())?;
    Ok(response.into_inner())
}

fn greeting(hello: HelloResponse) -> Result<Greeting, Status> {
    let id = |bytes: &[u8]| messages::id_of(bytes).ok_or_else(|| Status::data_loss("an id must have 16 bytes"));
    Ok(Greeting {
        protocol: hello.protocol,
        release: hello.release,
        node: NodeId(hello.node),
        zone: hello.zone,
        incarnation: Incarnation(id(&hello.incarnation)?),
        cluster: match hello.cluster.is_empty() {
            true => None,
            false => Some(ClusterId(id(&hello.cluster)?)),
        },
        version: hello.version,
        schemas: hello.schemas,
        seen: hello.seen.into_iter().map(NodeId).collect(),
    })
}

#[async_trait]
impl StorageNode for RemoteNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, None)?);
        done(self.client.clone().write(frames).await)
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, Some((target, generation)))?);
        done(self.client.clone().hint(frames).await)
    }

    async fn relay(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.hint(target, NO_MARK, write).await
    }

    async fn mark(&self, target: NodeId) -> Result<u64, WriteError> {
        let request = MarkRequest { node: target.0 };
        let marked = answered(self.client.clone().mark(request).await)?;
        Ok(marked.generation)
    }

    async fn take_duty(&self, duty: Duty) -> Result<Duty, WriteError> {
        let taken = self.client.clone().take_duty(duty_to(duty)).await;
        answered(taken).map(duty_of)
    }

    async fn exchange(&self, Notice { sender, text }: Notice) -> Result<Vec<Notice>, WriteError> {
        let notice = proto::Notice { sender, text };
        let others = answered(self.client.clone().exchange(notice).await)?;
        let others = others.map_ok(|proto::Notice { sender, text }| Notice { sender, text });
        others.try_collect().await.map_err(|status| status::to_write(&status))
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        context.check()?;
        let schema = within(&context, self.schema(&query.plan)).await??;
        let request = messages::query_request(&query, schema, &context)?;
        let mut client = self.client.clone();
        let response = within(&context, client.query(request)).await?;
        let frames = response.and_then(opened).map_err(|status| {
            self.schemas.lock().clear();
            status::to_query(&status)
        })?;
        let assembly = Assembly::new(context.clone(), self.resources.clone(), schema);
        Ok(answers(frames, assembly, context).boxed())
    }

    fn eraser(&self) -> Option<Arc<dyn Eraser>> {
        Some(Arc::new(self.clone()))
    }

    fn keeper(&self) -> Option<Arc<dyn Keeper>> {
        Some(Arc::new(self.clone()))
    }

    async fn has_ended(&self) -> bool {
        is_refused(&self.addr).await
    }
}

#[async_trait]
impl PeerNode for RemoteNode {
    async fn deliver(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let frames = stream::iter(write_frames::frames(write, None)?);
        done(self.client.clone().deliver(frames).await)
    }

    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError> {
        let request = HintsForRequest { node: target.0 };
        let count = answered(self.client.clone().hints_for(request).await)?;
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
        let confirmed = answered(self.client.clone().confirm_no_hints(request).await)?;
        Ok(confirmed.none)
    }

    async fn pull(&self, pull: Pull) -> Result<Pulls, WriteError> {
        let request = pull_frames::request(&pull);
        let frames = answered(self.client.clone().pull(request).await)?;
        Ok(pulls(frames).boxed())
    }

    async fn stored(&self, tenants: Vec<TenantId>) -> Result<NodeStock, WriteError> {
        let tenants = tenants.into_iter().map(|tenant| tenant.0).collect();
        answered(self.client.clone().stored(proto::StoredRequest { tenants }).await).map(stock_of)
    }
}

fn pulls(frames: Streaming<PullFrame>) -> impl futures::Stream<Item = Result<Pulled, WriteError>> + Send {
    let incoming = Some((frames, PullAssembly::default()));
    stream::unfold(incoming, |incoming| async move {
        let (mut frames, mut assembly) = incoming?;
        loop {
            let added = match frames.message().await {
                Ok(Some(frame)) => assembly.add(frame),
                Ok(None) => return None,
                Err(status) => Err(status::to_write(&status)),
            };
            match added {
                Ok(None) => {}
                Ok(Some(pulled)) => return Some((Ok(pulled), Some((frames, assembly)))),
                Err(error) => return Some((Err(error), None)),
            }
        }
    })
}

fn answered<T>(response: Result<Response<T>, Status>) -> Result<T, WriteError> {
    response.and_then(opened).map_err(|status| status::to_write(&status))
}

fn done<T>(response: Result<Response<T>, Status>) -> Result<(), WriteError> {
    answered(response).map(|_| ())
}

/// Waits until the query's deadline, or until it is cancelled.
async fn within<T>(context: &QueryContext, work: impl Future<Output = T>) -> Result<T, QueryError> {
    tokio::pin!(work);
    loop {
        let pause = CHECK_INTERVAL.min(context.remaining() + Duration::from_millis(1));
        match tokio::time::timeout(pause, &mut work).await {
            Ok(outcome) => return Ok(outcome),
            Err(_) => context.check()?,
        }
    }
}

/// An answer on its way in. Dropping it resets the call, so that the node stops.
struct Incoming {
    frames: Streaming<AnswerFrame>,
    assembly: Assembly,
    context: QueryContext,
    ended: bool,
}

fn answers(
    frames: Streaming<AnswerFrame>,
    assembly: Assembly,
    context: QueryContext,
) -> impl futures::Stream<Item = NodeItem> + Send {
    let incoming = Incoming {
        frames,
        assembly,
        context,
        ended: false,
    };
    let received = stream::unfold(incoming, |mut incoming| async move {
        if incoming.ended {
            return None;
        }
        let received = incoming.next().await;
        incoming.ended = !matches!(received, Ok(Received::Part(_)));
        Some((received, incoming))
    });
    received.map(decoded).buffered(DECODED_AT_ONCE)
}

async fn decoded(received: Result<Received, QueryError>) -> NodeItem {
    match received? {
        Received::Part(part) => part.decode().await.map(NodePart::Part),
        Received::End { in_sync } => Ok(NodePart::End { in_sync }),
    }
}

type NodeItem = Result<NodePart, QueryError>;

impl Incoming {
    async fn next(&mut self) -> Result<Received, QueryError> {
        loop {
            let frame = within(&self.context, self.frames.message()).await?;
            let frame = frame.map_err(|status| status::to_query(&status))?;
            let frame = frame.ok_or_else(|| QueryError::Unavailable("the response ended unexpectedly".to_owned()))?;
            if let Some(received) = self.assembly.add(frame)? {
                return Ok(received);
            }
        }
    }
}
