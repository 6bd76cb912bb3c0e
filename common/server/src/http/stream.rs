//! A client's connection, with or without TLS.

use super::request_target::{ParsedRequestTracker, RequestTargetEncoder};
use bytes::{BufMut as _, BytesMut};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

/// The first bytes of every HTTP/2 connection.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The first byte of a TLS handshake. No HTTP request starts with it.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

pub(super) struct ClientStream {
    socket: MaybeTlsStream,
    /// Bytes received from the client that the server has not read yet.
    unread: BytesMut,
    /// Set for HTTP/1 connections only.
    encoder: Option<RequestTargetEncoder>,
    requests: ParsedRequestTracker,
    output: Arc<ConnectionOutput>,
}

/// Lets a response observe and end the connection, which the HTTP server owns.
#[derive(Default)]
pub(super) struct ConnectionOutput {
    flushed: Notify,
    resets_on_drop: AtomicBool,
}

impl ConnectionOutput {
    /// Waits until the socket has all output. An HTTP/1 server flushes whenever it waits for a body.
    pub(super) async fn next_flush(&self) {
        self.flushed.notified().await;
    }

    /// Sets whether the client gets a TCP reset if the connection is dropped without a regular shutdown.
    pub(super) fn set_reset_on_drop(&self, resets: bool) {
        self.resets_on_drop.store(resets, Ordering::Relaxed);
    }
}

/// A plain connection on the left, or one with TLS on the right.
pub(super) type MaybeTlsStream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

impl ClientStream {
    /// Waits until the client has sent enough bytes to detect its HTTP version. After that, the HTTP server applies its
    /// own timeouts for each version; during the detection it has none.
    ///
    /// # Errors
    /// Fails if the connection breaks or the client closes it before the version is known. Fails with
    /// [`io::ErrorKind::InvalidData`] if the client begins a TLS handshake.
    pub(super) async fn detect_protocol(mut socket: MaybeTlsStream) -> io::Result<Self> {
        let mut first = [0; HTTP2_PREFACE.len()];
        let mut seen = 0;
        while HTTP2_PREFACE.starts_with(first.get(..seen).unwrap_or_default()) && seen < first.len() {
            match socket.read(first.get_mut(seen..).unwrap_or_default()).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                more => seen += more,
            }
        }
        if first.starts_with(&[TLS_HANDSHAKE_RECORD]) {
            // TLS libraries recognize this, and report that the server speaks plain HTTP.
            if let Either::Left(stream) = &mut socket {
                let _ = stream
                    .write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n")
                    .await;
            }
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the client uses TLS, but this port does not",
            ));
        }
        let requests = ParsedRequestTracker::default();
        let first = first.get(..seen).unwrap_or_default();
        let mut encoder = (first != HTTP2_PREFACE).then(|| RequestTargetEncoder::new(requests.clone()));
        let mut unread = BytesMut::new();
        match &mut encoder {
            Some(encoder) => encoder.encode(first, &mut unread),
            None => unread.put_slice(first),
        }
        Ok(Self {
            socket,
            unread,
            encoder,
            requests,
            output: Arc::default(),
        })
    }

    pub(super) fn output(&self) -> Arc<ConnectionOutput> {
        self.output.clone()
    }

    /// Returns the tracker to which the server must report every request that it parses.
    pub(super) fn request_tracker(&self) -> ParsedRequestTracker {
        self.requests.clone()
    }

    /// True if the client uses HTTP/2.
    pub(super) fn is_http2(&self) -> bool {
        self.encoder.is_none()
    }

    /// True if the client presented a certificate. An invalid one would have failed the handshake.
    pub(super) fn is_verified(&self) -> bool {
        match &self.socket {
            Either::Left(_) => false,
            Either::Right(stream) => stream.get_ref().1.peer_certificates().is_some(),
        }
    }
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        if !self.output.resets_on_drop.load(Ordering::Relaxed) {
            return;
        }
        let socket = match &self.socket {
            Either::Left(stream) => stream,
            Either::Right(stream) => stream.get_ref().0,
        };
        // This fails only if the connection is already closed.
        let _ = socket.set_zero_linger();
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self {
            socket,
            unread,
            encoder,
            ..
        } = self.get_mut();
        if unread.is_empty() {
            let Some(encoder) = encoder else {
                return Pin::new(socket).poll_read(cx, buf);
            };
            let is_request_line = encoder.expects_request_line();
            let before = buf.filled().len();
            ready!(Pin::new(socket).poll_read(cx, buf))?;
            let read = buf.filled().get(before..).unwrap_or_default();
            // Almost all requests need no encoding and stay in the read buffer, without a copy.
            if !(is_request_line && encoder.needs_encoding(read)) {
                encoder.advance(read);
                return Poll::Ready(Ok(()));
            }
            encoder.encode(read, unread);
            buf.set_filled(before);
        }
        let length = unread.len().min(buf.remaining());
        buf.put_slice(&unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, output, .. } = self.get_mut();
        ready!(Pin::new(socket).poll_flush(cx))?;
        output.flushed.notify_waiters();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.output.set_reset_on_drop(false);
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}
