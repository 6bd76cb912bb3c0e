//! A client's connection, with or without TLS.

use super::targets::{Requests, Targets};
use bytes::{BufMut as _, BytesMut};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// What a connection of HTTP/2 begins with.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(super) struct Stream {
    socket: Socket,
    /// What the client has sent and the server has not read yet
    unread: BytesMut,
    /// In HTTP/1
    targets: Option<Targets>,
    requests: Requests,
}

pub(super) enum Socket {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Returns when the client has said enough to tell its version of HTTP. From then on the server has a timer of its
    /// own for each version; while it waits for that, it has none.
    ///
    /// # Errors
    /// When the connection breaks, or the client ends it without a word.
    pub(super) async fn spoken_to(mut socket: Socket) -> io::Result<Self> {
        let (mut first, mut seen) = ([0; HTTP2_PREFACE.len()], 0);
        while HTTP2_PREFACE.starts_with(first.get(..seen).unwrap_or_default()) && seen < first.len() {
            match socket.read(first.get_mut(seen..).unwrap_or_default()).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                more => seen += more,
            }
        }
        let (requests, first) = (Requests::default(), first.get(..seen).unwrap_or_default());
        let mut targets = (first != HTTP2_PREFACE).then(|| Targets::new(requests.clone()));
        let mut unread = BytesMut::new();
        match &mut targets {
            Some(targets) => targets.encode(first, &mut unread),
            None => unread.put_slice(first),
        }
        Ok(Self {
            socket,
            unread,
            targets,
            requests,
        })
    }

    /// To be told of each request that is read.
    pub(super) fn requests(&self) -> Requests {
        self.requests.clone()
    }

    /// Whether the client speaks HTTP/2.
    pub(super) fn is_http2(&self) -> bool {
        self.targets.is_none()
    }

    /// Whether the client has shown a certificate; a bad one ends the handshake.
    pub(super) fn is_verified(&self) -> bool {
        match &self.socket {
            Socket::Plain(_) => false,
            Socket::Tls(stream) => stream.get_ref().1.peer_certificates().is_some(),
        }
    }
}

macro_rules! with {
    ($socket:expr, $inner:ident => $answer:expr) => {
        match $socket {
            Socket::Plain(stream) => {
                let $inner = Pin::new(stream);
                $answer
            }
            Socket::Tls(stream) => {
                let $inner = Pin::new(&mut **stream);
                $answer
            }
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        with!(self.get_mut(), stream => stream.poll_read(cx, buf))
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self {
            socket,
            unread,
            targets,
            ..
        } = self.get_mut();
        if unread.is_empty() {
            let Some(targets) = targets else {
                return Pin::new(socket).poll_read(cx, buf);
            };
            let is_request_line = targets.are_next();
            let before = buf.filled().len();
            ready!(Pin::new(socket).poll_read(cx, buf))?;
            let read = buf.filled().get(before..).unwrap_or_default();
            // Nearly all requests stay where they were read, without a copy.
            if !(is_request_line && targets.needs_encoding(read)) {
                targets.pass(read);
                return Poll::Ready(Ok(()));
            }
            targets.encode(read, unread);
            buf.set_filled(before);
        }
        let length = unread.len().min(buf.remaining());
        buf.put_slice(&unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        with!(&mut self.get_mut().socket, stream => stream.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        with!(&mut self.get_mut().socket, stream => stream.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.socket {
            Socket::Plain(stream) => stream.is_write_vectored(),
            Socket::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with!(&mut self.get_mut().socket, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with!(&mut self.get_mut().socket, stream => stream.poll_shutdown(cx))
    }
}
