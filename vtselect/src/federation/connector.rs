//! Opens the connections of a client with [`ClientTls`], which reloads certificates when their files change.

use axum::http::Uri;
use common_base::dns;
use common_base::tls::ClientTls;
use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use std::io;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tower::Service;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

#[derive(Clone)]
pub(super) struct RemoteConnector {
    pub tls: Option<ClientTls>,
}

/// A connection with or without TLS.
pub(super) trait RemoteStream: AsyncRead + AsyncWrite + Send + Unpin {
    fn is_http2(&self) -> bool;
}

impl RemoteStream for TcpStream {
    fn is_http2(&self) -> bool {
        false
    }
}

impl RemoteStream for TlsStream<TcpStream> {
    fn is_http2(&self) -> bool {
        self.get_ref().1.alpn_protocol() == Some(b"h2".as_slice())
    }
}

impl Connection for Box<dyn RemoteStream + '_> {
    fn connected(&self) -> Connected {
        if self.is_http2() {
            Connected::new().negotiated_h2()
        } else {
            Connected::new()
        }
    }
}

impl Service<Uri> for RemoteConnector {
    type Response = TokioIo<Box<dyn RemoteStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(connect(self.tls.clone(), uri))
    }
}

async fn connect(tls: Option<ClientTls>, uri: Uri) -> io::Result<TokioIo<Box<dyn RemoteStream>>> {
    // The URI includes the brackets around an IPv6 address.
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let stream: Box<dyn RemoteStream> = match tls {
        Some(tls) => Box::new(tls.connect(host, uri.port_u16().unwrap_or(HTTPS_PORT)).await?),
        None => Box::new(dns::connect(host, uri.port_u16().unwrap_or(HTTP_PORT)).await?),
    };
    Ok(TokioIo::new(stream))
}
