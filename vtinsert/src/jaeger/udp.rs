//! UDP receiver for legacy Jaeger clients, which send one Thrift call per packet to a local agent. There are no
//! responses, so a packet is lost if there is no capacity for it.

use super::thrift::{BINARY_CALL, COMPACT_CALL};
use crate::decompress::ContentEncoding;
use crate::error::InsertError;
use crate::field_edits::FieldEdits;
use crate::metrics::ProtocolMetrics;
use crate::prepare::{PayloadFormat, ReceivedRequest};
use crate::receiver::SpanReceiver;
use bytes::Bytes;
use common_model::ids::TenantId;
use common_server::http::{ServerLifecycle, ServerPhase};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Upper bound on the size of a UDP packet.
const MAX_PACKET_BYTES: usize = 65_535;

/// Maximum number of packets held in memory. Clients send in bursts, and the socket buffer holds only a few.
const MAX_QUEUED_PACKETS: usize = 256;

/// Maximum number of packets being stored concurrently. This leaves concurrency permits for other clients.
const MAX_CONCURRENT_PACKETS: usize = 10;

/// Delay after a socket error, which cannot be fixed here.
const SOCKET_ERROR_DELAY: Duration = Duration::from_millis(100);
/// Nobody waits for a response to a packet, and nobody retries it.
const MIN_QUEUE_DURATION: Duration = Duration::from_secs(10);

/// Maximum time to drain the socket at shutdown. Clients keep sending, so its buffer may never become empty.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The Thrift protocol that an agent port expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JaegerAgentProtocol {
    Compact,
    Binary,
}

/// Replaces the Jaeger agent for clients that still send to one.
pub(crate) struct JaegerUdpAgent {
    format: PayloadFormat,
    path: &'static str,
    metrics: ProtocolMetrics,
    receiver: Arc<SpanReceiver>,
    concurrency: Semaphore,
}

impl JaegerUdpAgent {
    pub(crate) fn new(protocol: JaegerAgentProtocol, receiver: Arc<SpanReceiver>) -> Self {
        let (format, path, type_label) = match protocol {
            JaegerAgentProtocol::Compact => (
                PayloadFormat::Translated(&COMPACT_CALL),
                "udp/compact",
                "jaeger_thrift_compact",
            ),
            JaegerAgentProtocol::Binary => (
                PayloadFormat::Translated(&BINARY_CALL),
                "udp/binary",
                "jaeger_thrift_binary",
            ),
        };
        Self {
            format,
            path,
            metrics: ProtocolMetrics::new(path, type_label, "thrift"),
            receiver,
            concurrency: Semaphore::new(MAX_CONCURRENT_PACKETS),
        }
    }

    /// Receives packets and stores their spans. When `lifecycle` starts draining, it stores the packets already
    /// received and returns.
    pub(crate) async fn serve(self, socket: UdpSocket, lifecycle: ServerLifecycle) {
        let agent = Arc::new(self);
        let mut packets = JoinSet::new();
        let mut buffer = vec![0; MAX_PACKET_BYTES];
        let mut draining = pin!(lifecycle.reached(ServerPhase::Draining));
        loop {
            let received = tokio::select! {
                received = socket.recv_from(&mut buffer) => received,
                () = &mut draining => break,
            };
            match received {
                Ok((length, sender)) => {
                    let packet = buffer.get(..length).unwrap_or_default();
                    agent.spawn_store(&mut packets, packet, sender).await;
                }
                Err(error) => log_and_back_off(&error).await,
            }
        }
        let drain = agent.drain_socket(socket, packets, buffer);
        if tokio::time::timeout(DRAIN_TIMEOUT, drain).await.is_err() {
            tracing::warn!(
                path = agent.path,
                "dropped packets from Jaeger clients: they were still arriving at shutdown"
            );
        }
    }

    /// Stores a packet in a background task, so that reading can continue.
    async fn spawn_store(self: &Arc<Self>, packets: &mut JoinSet<()>, packet: &[u8], sender: SocketAddr) {
        while packets.try_join_next().is_some() {}
        if packets.len() >= MAX_QUEUED_PACKETS {
            let _ = packets.join_next().await;
        }
        let agent = self.clone();
        let packet = Bytes::copy_from_slice(packet);
        packets.spawn(async move { agent.store(packet, sender).await });
    }

    /// Stores the remaining packets. Reads from the OS socket directly, because the runtime learns of new packets
    /// slightly late.
    async fn drain_socket(self: &Arc<Self>, socket: UdpSocket, mut packets: JoinSet<()>, mut buffer: Vec<u8>) {
        if let Ok(socket) = socket.into_std() {
            while let Ok((length, sender)) = socket.recv_from(&mut buffer) {
                let packet = buffer.get(..length).unwrap_or_default();
                self.spawn_store(&mut packets, packet, sender).await;
            }
        }
        while packets.join_next().await.is_some() {}
    }

    async fn store(&self, packet: Bytes, sender: SocketAddr) {
        let _permit = self.concurrency.acquire().await;
        if let Err(error) = self.ingest(packet, sender).await {
            self.receiver.log_loss(sender, self.path, &error);
        }
    }

    async fn ingest(&self, packet: Bytes, sender: SocketAddr) -> Result<(), InsertError> {
        self.metrics.record_request();
        let mut memory = self.receiver.new_reservation(TenantId::default());
        memory.wait_at_least(MIN_QUEUE_DURATION);
        memory.grow_to(packet.len()).await?;
        let received = ReceivedRequest {
            tenant: TenantId::default(),
            name_claim: None,
            sender: Some(sender),
            format: self.format,
            encoding: ContentEncoding::Identity,
            body: packet,
            edits: FieldEdits::default(),
            memory,
        };
        self.receiver.ingest(received, &self.metrics).await.map(drop)
    }
}

async fn log_and_back_off(error: &io::Error) {
    tracing::warn!(%error, "cannot receive a packet from a Jaeger client");
    tokio::time::sleep(SOCKET_ERROR_DELAY).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{InsertConfig, RetentionWindow};
    use crate::thrift::ThriftProtocol;
    use crate::thrift::testing::{ThriftTestValue, encode_call};
    use common_plan::contract::{BatchWrite, SpanSink, WriteError};
    use tokio::sync::watch;

    /// A sink that counts started writes and never completes them.
    struct BlockingSink(watch::Sender<usize>);

    #[common_macros::boxed_async]
    impl SpanSink for BlockingSink {
        async fn write(&self, _: BatchWrite) -> Result<(), WriteError> {
            self.0.send_modify(|started| *started += 1);
            std::future::pending().await
        }
    }

    #[tokio::test]
    async fn packets_are_read_while_others_are_stored() {
        const PACKETS: usize = 3;
        let sink = Arc::new(BlockingSink(watch::Sender::new(0)));
        let unlimited = RetentionWindow {
            past: Duration::MAX,
            future: Duration::MAX,
        };
        let receiver = SpanReceiver::new(InsertConfig::default(), unlimited, sink.clone());
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let addr = socket.local_addr().unwrap();
        tokio::spawn(JaegerUdpAgent::new(JaegerAgentProtocol::Compact, receiver).serve(socket, ServerLifecycle::new()));

        let span = ThriftTestValue::Struct(vec![
            (1, ThriftTestValue::I64(5)),
            (3, ThriftTestValue::I64(6)),
            (8, ThriftTestValue::I64(1)),
        ]);
        let batch = ThriftTestValue::Struct(vec![(2, ThriftTestValue::List(vec![span]))]);
        let packet = encode_call(
            "emitBatch",
            &ThriftTestValue::Struct(vec![(1, batch)]),
            ThriftProtocol::Compact,
        );
        let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        for _ in 0..PACKETS {
            client.send_to(&packet, addr).await.unwrap();
        }
        let mut started = sink.0.subscribe();
        let all_started = started.wait_for(|started| *started == PACKETS);
        tokio::time::timeout(Duration::from_secs(60), all_started)
            .await
            .unwrap()
            .unwrap();
    }
}
