//! RPCs between hosts over the simulated network. Each call uses its own TCP connection, so calls can be reordered. The
//! connection carries only the call's ticket (its id) and a completion byte; the request and the response are passed in
//! memory. The server sends keepalives, as in production. A caller that receives nothing for a while times out, without
//! knowing the outcome of its call.

use common_cluster::{
    ClusterCommand, HintCount, NewMember, NodeId, NodeOperation, NodeQuery, NodeResponsePart, NodeResponseStream,
    PeerNode, PullItemStream, ReplicaWrite, SpanPullRequest, StorageNode,
};
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};
use turmoil::net::{TcpListener, TcpStream};
use vtstorage::local_node::LocalNode;
use vtstorage_raft::{
    ClusterNode, ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseReply, LeaseRequest, NodeIntroduction, Peer,
    PeerConnector, PeerError,
};

pub const PORT: u16 = 10_491;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Latency of a call when there is no simulated network.
const ROUND_TRIP: Duration = Duration::from_millis(2);
const KEEPALIVE: u8 = 0;
const DONE: u8 = 1;

/// The components of a storage node that handle calls.
pub struct RpcHandler {
    pub cluster: Arc<ClusterNode>,
    pub local: Arc<LocalNode>,
}

type AnyResponse = Box<dyn Any + Send>;
type BoxedCall = Box<dyn FnOnce(Arc<RpcHandler>) -> BoxFuture<'static, AnyResponse> + Send>;

#[derive(Default)]
struct NetworkState {
    last_ticket: u64,
    requests: BTreeMap<u64, BoxedCall>,
    responses: BTreeMap<u64, AnyResponse>,
    /// Addresses of the running processes.
    running: BTreeSet<String>,
    /// How late the slow nodes respond, by address.
    delays: BTreeMap<String, Duration>,
    /// The handler for each address, if there is no simulated network.
    direct_handlers: Option<BTreeMap<String, Arc<RpcHandler>>>,
    calls: CallCounts,
    /// Number of node reports in lease responses.
    reports: u64,
}

/// Number of calls between nodes, by target address and method name.
pub type CallCounts = BTreeMap<(String, &'static str), u64>;

/// The RPC transport that all hosts share.
#[derive(Clone, Default)]
pub struct SimNetwork(Arc<Mutex<NetworkState>>);

impl SimNetwork {
    /// Creates a transport for hosts that share one runtime, in which every call arrives after a short delay. The
    /// simulated network visits all pairs of hosts for each host and tick, which is too slow for hundreds of hosts.
    pub fn direct() -> Self {
        let network = Self::default();
        network.0.lock().direct_handlers = Some(BTreeMap::new());
        network
    }

    /// Returns and resets the call counts.
    pub fn take_calls(&self) -> CallCounts {
        std::mem::take(&mut self.0.lock().calls)
    }

    /// Returns and resets the number of node reports in lease responses.
    pub fn take_reports(&self) -> u64 {
        std::mem::take(&mut self.0.lock().reports)
    }

    fn count(&self, addr: &str, name: &'static str) {
        *self.0.lock().calls.entry((addr.to_owned(), name)).or_default() += 1;
    }

    /// Runs `work` on the node at `addr`.
    pub async fn call<T, F, Fut>(&self, addr: &str, work: F) -> io::Result<T>
    where
        T: Send + 'static,
        F: FnOnce(Arc<RpcHandler>) -> Fut + Send + 'static,
        Fut: Future<Output = T> + Send + 'static,
    {
        let handler = self.0.lock().direct_handlers.as_ref().map(|all| all.get(addr).cloned());
        if let Some(handler) = handler {
            sleep(ROUND_TRIP).await;
            let handler = handler.ok_or(io::ErrorKind::ConnectionRefused)?;
            return Ok(tokio::spawn(work(handler)).await?);
        }
        let mut stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(addr)).await??;
        let delay = self.0.lock().delays.get(addr).copied();
        let work: BoxedCall = Box::new(move |handler| {
            Box::pin(async move {
                let response = work(handler).await;
                if let Some(delay) = delay {
                    sleep(delay).await;
                }
                Box::new(response) as AnyResponse
            })
        });
        let ticket = {
            let mut state = self.0.lock();
            state.last_ticket += 1;
            let ticket = state.last_ticket;
            state.requests.insert(ticket, work);
            ticket
        };
        stream.write_u64(ticket).await?;
        while timeout(KEEPALIVE_TIMEOUT, stream.read_u8()).await?? != DONE {}
        let boxed_response = self.0.lock().responses.remove(&ticket);
        let response = boxed_response.and_then(|boxed_response| boxed_response.downcast().ok());
        Ok(*response.expect("a response to this call"))
    }

    /// Serves calls to this host.
    pub async fn serve(&self, addr: String, handler: Arc<RpcHandler>) -> io::Result<()> {
        let is_direct = (self.0.lock().direct_handlers.as_mut())
            .map(|all| all.insert(addr, handler.clone()))
            .is_some();
        if is_direct {
            return std::future::pending().await;
        }
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            tokio::spawn(self.clone().handle_connection(handler.clone(), stream));
        }
    }

    /// Handles one call. It runs to completion even if the caller has stopped waiting.
    async fn handle_connection(self, handler: Arc<RpcHandler>, mut stream: TcpStream) -> io::Result<()> {
        let ticket = stream.read_u64().await?;
        let Some(work) = self.0.lock().requests.remove(&ticket) else {
            return Ok(());
        };
        let mut task = tokio::spawn(work(handler));
        loop {
            tokio::select! {
                boxed_response = &mut task => {
                    self.0.lock().responses.insert(ticket, boxed_response?);
                    return stream.write_u8(DONE).await;
                }
                () = sleep(KEEPALIVE_INTERVAL) => stream.write_u8(KEEPALIVE).await?,
            }
        }
    }

    /// Records that the process at `addr` has started or exited.
    pub fn set_running(&self, addr: String, is_running: bool) {
        let running = &mut self.0.lock().running;
        if is_running {
            running.insert(addr)
        } else {
            running.remove(&addr)
        };
    }

    /// Delays the responses of the node at `addr`, or stops doing so.
    pub fn set_delay(&self, addr: String, delay: Option<Duration>) {
        let delays = &mut self.0.lock().delays;
        match delay {
            Some(delay) => delays.insert(addr, delay),
            None => delays.remove(&addr),
        };
    }

    pub fn client(&self, addr: &str) -> Arc<SimNodeClient> {
        Arc::new(SimNodeClient {
            network: self.clone(),
            addr: addr.to_owned(),
        })
    }
}

impl PeerConnector for SimNetwork {
    fn peer_at(&self, addr: &str) -> Arc<dyn Peer> {
        self.client(addr)
    }
}

/// A client for one node.
pub struct SimNodeClient {
    network: SimNetwork,
    addr: String,
}

macro_rules! peer_calls {
    ($($name:ident($($arg:ident: $type:ty),*) -> $answer:ty;)*) => {
        #[boxed_async]
        impl Peer for SimNodeClient {
            $(async fn $name(&self $(, $arg: $type)*) -> Result<$answer, PeerError> {
                self.network.count(&self.addr, stringify!($name));
                let called = self.network.call(&self.addr, move |callee| async move {
                    callee.cluster.peer().$name($($arg),*).await
                });
                let answer = called.await.unwrap_or_else(|error| Err(PeerError::Unreachable(error.to_string())))?;
                if let Some(reply) = (&answer as &dyn Any).downcast_ref::<LeaseReply>() {
                    self.network.0.lock().reports += reply.live.len() as u64;
                }
                Ok(answer)
            })*
        }
    };
}
peer_calls! {
    introduce() -> NodeIntroduction;
    consensus(message: ConsensusMessage) -> Vec<u8>;
    lease(request: LeaseRequest) -> LeaseReply;
    forward(command: ClusterCommand) -> ForwardOutcome;
    join(member: NewMember) -> JoinAccepted;
    hints_for(target: NodeId) -> u64;
    confirm_no_hints(target: NodeId, generation: u64, version: u64) -> bool;
}

macro_rules! node_calls {
    ($contract:ident $({ $($own:tt)* })?: $($name:ident($($arg:ident: $type:ty),*) -> $answer:ty, $error:ident;)*) => {
        #[boxed_async]
        impl $contract for SimNodeClient {
            $($($own)*)?
            $(async fn $name(&self $(, $arg: $type)*) -> Result<$answer, $error> {
                self.network.count(&self.addr, stringify!($name));
                let called = self.network.call(&self.addr, move |callee| async move {
                    callee.$name($($arg),*).await
                });
                called.await.unwrap_or_else(|error| Err($error::Unavailable(error.to_string())))
            })*
        }
    };
}
node_calls! {
    StorageNode {
        /// As in production, an exited process can be distinguished from an unreachable one, because its port refuses
        /// connections.
        async fn has_exited(&self) -> bool {
            !self.network.0.lock().running.contains(&self.addr)
        }
    }:
    write(write: ReplicaWrite) -> (), WriteError;
    hint(target: NodeId, generation: u64, write: ReplicaWrite) -> (), WriteError;
    mirrored_hint(target: NodeId, generation: u64, write: ReplicaWrite) -> (), WriteError;
    report_slow(target: NodeId, operation: NodeOperation) -> (), WriteError;
    mark_stale(target: NodeId) -> u64, WriteError;
    query(query: NodeQuery, context: QueryContext) -> NodeResponseStream, QueryError;
}
node_calls! {
    PeerNode:
    deliver_hint(write: ReplicaWrite) -> (), WriteError;
    hints_for(target: NodeId) -> HintCount, WriteError;
    confirm_no_hints(target: NodeId, generation: u64, version: u64) -> bool, WriteError;
    pull(pull: SpanPullRequest) -> PullItemStream, WriteError;
}

/// Forwards calls to the local node. The streamed results of a query or a pull are collected before they are sent.
impl RpcHandler {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.local.write(write).await
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        self.local.hint(target, generation, write).await
    }

    async fn mirrored_hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        self.local.mirrored_hint(target, generation, write).await
    }

    async fn report_slow(&self, target: NodeId, operation: NodeOperation) -> Result<(), WriteError> {
        self.local.report_slow(target, operation).await
    }

    async fn mark_stale(&self, target: NodeId) -> Result<u64, WriteError> {
        self.local.mark_stale(target).await
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let parts: Vec<Result<NodeResponsePart, QueryError>> = self.local.query(query, context).await?.collect().await;
        Ok(stream::iter(parts).boxed())
    }

    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.local.deliver_hint(write).await
    }

    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError> {
        PeerNode::hints_for(&*self.local, target).await
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, WriteError> {
        PeerNode::confirm_no_hints(&*self.local, target, generation, version).await
    }

    async fn pull(&self, pull: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        let pulled: Vec<_> = self.local.pull(pull).await?.collect().await;
        Ok(stream::iter(pulled).boxed())
    }
}
