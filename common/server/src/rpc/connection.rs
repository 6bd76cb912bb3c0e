//! One connection to a storage node. It ends when the node's name moves to another address, because the old address may
//! by then belong to another node, which would keep the connection open.

use common_base::dns;
use common_base::tls::ClientTls;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse, FusedFuture as _};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;

/// Timeout for connecting and for the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// The gRPC client treats it as a plaintext connection, so it does not have to deal with certificates.
pub(super) struct NodeConnection {
    stream: Box<dyn ByteStream>,
    host_moved: Fuse<BoxFuture<'static, ()>>,
}

impl NodeConnection {
    pub(super) async fn open(host: String, port: u16, tls: Option<ClientTls>) -> io::Result<Self> {
        let addrs = dns::resolve(&host, port).await?;
        let connected = timeout(CONNECT_TIMEOUT, connect(&host, &addrs, tls)).await;
        let stream = connected.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "connection timed out"))??;
        let host_moved = async move { dns::wait_until_moved(&host, &addrs).await };
        Ok(Self {
            stream,
            host_moved: host_moved.boxed().fuse(),
        })
    }
}

async fn connect(host: &str, addrs: &[SocketAddr], tls: Option<ClientTls>) -> io::Result<Box<dyn ByteStream>> {
    Ok(match tls {
        Some(tls) => Box::new(tls.connect_to_any(host, addrs).await?),
        None => Box::new(dns::connect_to_any(addrs).await?),
    })
}

impl AsyncRead for NodeConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.host_moved.is_terminated() || self.host_moved.poll_unpin(cx).is_ready() {
            let reason = "the node's name now resolves to another address";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason)));
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for NodeConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
