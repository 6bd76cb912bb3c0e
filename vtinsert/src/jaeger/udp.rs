//! Packets of Jaeger's old clients, which send to an agent beside them: one Thrift call in each. Nobody is answered, so that a
//! packet is lost when there is no place for it.

use super::thrift::{BINARY_CALL, COMPACT_CALL};
use crate::decompress::Encoding;
use crate::delivery::{Delivery, Format};
use crate::error::InsertError;
use crate::metrics::ProtocolMetrics;
use crate::receiver::Receiver;
use bytes::Bytes;
use common::http::{Lifecycle, Phase};
use common::ids::TenantId;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The most that clients send, and a packet can hold.
const MOST_BYTES: usize = 65_535;

/// Packets that are in memory at a time. A client sends many at once, and the socket itself has room for a few.
const MOST_PACKETS: usize = 256;

/// Packets whose spans are stored at a time: the requests of other clients need places, too.
const STORED_AT_A_TIME: usize = 10;

/// After a failure of the socket, which has no cure here.
const PAUSE: Duration = Duration::from_millis(100);

/// How long the end may take: clients go on sending, and the socket's memory may never be empty.
const LONGEST_END: Duration = Duration::from_secs(5);

/// How the calls of an agent are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgentForm {
    Compact,
    Binary,
}

/// What an agent was, to clients that have none any more.
pub(crate) struct Agent {
    format: Format,
    path: &'static str,
    counts: ProtocolMetrics,
    receiver: Arc<Receiver>,
    turns: Semaphore,
}

impl Agent {
    pub(crate) fn new(form: AgentForm, receiver: Arc<Receiver>) -> Self {
        let (format, path, kind) = match form {
            AgentForm::Compact => (Format::Other(&COMPACT_CALL), "udp/compact", "jaeger_thrift_compact"),
            AgentForm::Binary => (Format::Other(&BINARY_CALL), "udp/binary", "jaeger_thrift_binary"),
        };
        Self {
            format,
            path,
            counts: ProtocolMetrics::new(path, kind, "thrift"),
            receiver,
            turns: Semaphore::new(STORED_AT_A_TIME),
        }
    }

    /// Stores the spans of packets. When `lifecycle` drains, those that have arrived are the last ones.
    pub(crate) async fn serve(self, socket: UdpSocket, lifecycle: Lifecycle) {
        let agent = Arc::new(self);
        let mut packets = JoinSet::new();
        let mut buffer = vec![0; MOST_BYTES];
        let mut draining = pin!(lifecycle.reached(Phase::Draining));
        loop {
            let received = tokio::select! {
                received = socket.recv_from(&mut buffer) => received,
                () = &mut draining => break,
            };
            match received {
                Ok((length, sender)) => {
                    let packet = buffer.get(..length).unwrap_or_default();
                    agent.begin(&mut packets, packet, sender).await;
                }
                Err(error) => wait_after(&error).await,
            }
        }
        let rest = agent.store_rest(socket, packets, buffer);
        if tokio::time::timeout(LONGEST_END, rest).await.is_err() {
            tracing::warn!(
                path = agent.path,
                "dropped packets from Jaeger clients: they were still arriving at shutdown"
            );
        }
    }

    /// Has a packet stored while the next ones are read.
    async fn begin(self: &Arc<Self>, packets: &mut JoinSet<()>, packet: &[u8], sender: SocketAddr) {
        while packets.try_join_next().is_some() {}
        if packets.len() >= MOST_PACKETS {
            let _ = packets.join_next().await;
        }
        let (agent, packet) = (self.clone(), Bytes::copy_from_slice(packet));
        packets.spawn(async move { agent.store(packet, sender).await });
    }

    /// The runtime learns of a packet a little late, so the system itself is asked for what is left.
    async fn store_rest(self: &Arc<Self>, socket: UdpSocket, mut packets: JoinSet<()>, mut buffer: Vec<u8>) {
        if let Ok(socket) = socket.into_std() {
            while let Ok((length, sender)) = socket.recv_from(&mut buffer) {
                let packet = buffer.get(..length).unwrap_or_default();
                self.begin(&mut packets, packet, sender).await;
            }
        }
        while packets.join_next().await.is_some() {}
    }

    async fn store(&self, packet: Bytes, sender: SocketAddr) {
        let _turn = self.turns.acquire().await;
        if let Err(error) = self.take(packet, sender).await {
            self.receiver.log_loss(sender, self.path, &error);
        }
    }

    async fn take(&self, packet: Bytes, sender: SocketAddr) -> Result<(), InsertError> {
        self.counts.request();
        let mut memory = self.receiver.reservation();
        memory.grow_to(packet.len()).await?;
        let delivery = Delivery {
            tenant: TenantId::default(),
            sender: Some(sender),
            format: self.format,
            encoding: Encoding::Identity,
            body: packet,
            memory,
        };
        self.receiver.deliver(delivery, &self.counts).await.map(drop)
    }
}

async fn wait_after(error: &io::Error) {
    tracing::warn!(%error, "cannot receive a packet from a Jaeger client");
    tokio::time::sleep(PAUSE).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{InsertConfig, TimeWindow};
    use crate::thrift::Form;
    use crate::thrift::testing::{Item, call};
    use common::contract::{BatchWrite, SpanSink, WriteError};
    use tokio::sync::watch;

    /// Counts the writes that have begun, of which none ends.
    struct Busy(watch::Sender<usize>);

    #[async_trait::async_trait]
    impl SpanSink for Busy {
        async fn write(&self, _: BatchWrite) -> Result<(), WriteError> {
            self.0.send_modify(|begun| *begun += 1);
            std::future::pending().await
        }
    }

    #[tokio::test]
    async fn packets_are_read_while_others_are_stored() {
        const PACKETS: usize = 3;
        let sink = Arc::new(Busy(watch::Sender::new(0)));
        let always = TimeWindow {
            past: Duration::MAX,
            future: Duration::MAX,
        };
        let receiver = Receiver::new(InsertConfig::default(), always, sink.clone());
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let addr = socket.local_addr().unwrap();
        tokio::spawn(Agent::new(AgentForm::Compact, receiver).serve(socket, Lifecycle::new()));

        let span = Item::Struct(vec![(1, Item::I64(5)), (3, Item::I64(6)), (8, Item::I64(1))]);
        let batch = Item::Struct(vec![(2, Item::List(vec![span]))]);
        let packet = call("emitBatch", &Item::Struct(vec![(1, batch)]), Form::Compact);
        let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        for _ in 0..PACKETS {
            client.send_to(&packet, addr).await.unwrap();
        }
        let mut begun = sink.0.subscribe();
        let all = begun.wait_for(|begun| *begun == PACKETS);
        tokio::time::timeout(Duration::from_secs(60), all)
            .await
            .unwrap()
            .unwrap();
    }
}
