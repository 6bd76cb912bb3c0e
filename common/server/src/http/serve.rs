//! Serves a bound socket until the process drains.

use super::flow_control::{Http2WindowBudget, http1_buffer_bytes};
use super::stream::{ClientStream, MaybeTlsStream};
use super::stream_failure::abort_if_failed;
use super::unread_body::UnreadBody;
use super::{ConnectionLimits, HttpApp, PeerAddr, RequestBodyLimits, ServerLifecycle, ServerPhase};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Request};
use common_base::telemetry::LogThrottle;
use common_base::tls::{ServerTls, VerifiedClient};
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::either::Either;

/// Interval between keep-alive pings to an idle HTTP/2 peer.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum total size of the headers of an HTTP/2 request, in bytes. Grafana forwards two tokens per user, each of
/// which may list 200 groups.
const MAX_HTTP2_HEADER_BYTES: u32 = 32 << 10;
/// Delay after a failed accept, which usually means that no file descriptors are left.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A bound socket and its TLS settings.
pub struct HttpListener {
    pub tcp: TcpListener,
    /// `None` for unencrypted connections.
    pub tls: Option<ServerTls>,
}

impl From<TcpListener> for HttpListener {
    fn from(tcp: TcpListener) -> Self {
        Self { tcp, tls: None }
    }
}

/// Serves `app` on `listener` over HTTP/1 and HTTP/2. Returns once `lifecycle` is draining and all requests in flight
/// have finished or `limits.drain_timeout` has elapsed. `name` identifies the listener in metrics and logs.
pub async fn serve(
    name: &'static str,
    listener: impl Into<HttpListener>,
    app: HttpApp,
    lifecycle: ServerLifecycle,
    limits: ConnectionLimits,
) {
    let HttpListener { tcp, tls } = listener.into();
    let server = HttpServer {
        name,
        tls,
        app,
        builder: connection_builder(limits),
        idle_timeout: limits.idle_timeout,
        body_limits: limits.body,
        max_age: limits.max_age,
        windows: Http2WindowBudget::new(limits.unread_bytes),
        failed_connections: Arc::default(),
        lifecycle: lifecycle.clone(),
    };
    let connection_permits = Arc::new(Semaphore::new(
        usize::try_from(limits.max_connections).unwrap_or(usize::MAX),
    ));
    let mut connections = JoinSet::new();
    let drain = lifecycle.reached(ServerPhase::Draining);
    tokio::pin!(drain);
    loop {
        tokio::select! {
            () = &mut drain => break,
            accepted = tcp.accept() => match accepted {
                Ok((stream, peer)) => match connection_permits.clone().try_acquire_owned() {
                    Ok(permit) => {
                        connections.spawn(server.clone().handle_connection(stream, peer, permit));
                    }
                    // The client sees the closed connection immediately, and can retry or try another server.
                    Err(_) => metrics::counter!("vt_tcp_connections_refused_total", "listener" => name).increment(1),
                },
                Err(error) => {
                    tracing::warn!(listener = name, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
        while connections.try_join_next().is_some() {}
    }
    drop(tcp);
    let all_closed = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(limits.drain_timeout, all_closed).await.is_err() {
        tracing::warn!(
            listener = name,
            connections = connections.len(),
            "aborting requests that did not finish in time"
        );
    }
    connections.shutdown().await;
}

fn connection_builder(limits: ConnectionLimits) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .max_buf_size(http1_buffer_bytes(limits.unread_bytes))
        .header_read_timeout(limits.idle_timeout);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.max_streams)
        .max_header_list_size(MAX_HTTP2_HEADER_BYTES)
        .keep_alive_interval(PING_INTERVAL);
    builder
}

/// The state shared by all connections of a listener.
#[derive(Clone)]
struct HttpServer {
    name: &'static str,
    tls: Option<ServerTls>,
    app: HttpApp,
    builder: Builder<TokioExecutor>,
    idle_timeout: Duration,
    body_limits: RequestBodyLimits,
    max_age: Duration,
    windows: Arc<Http2WindowBudget>,
    failed_connections: Arc<LogThrottle>,
    lifecycle: ServerLifecycle,
}

impl HttpServer {
    async fn handle_connection(self, stream: TcpStream, peer: SocketAddr, _permit: OwnedSemaphorePermit) {
        let name = self.name;
        let open = metrics::gauge!("vt_tcp_connections", "listener" => name);
        open.increment(1);
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(listener = name, %error, "cannot disable Nagle's algorithm");
        }
        if let Some(stream) = self.establish(stream, peer).await {
            self.serve_requests(stream, peer).await;
        }
        open.decrement(1);
    }

    /// Returns the connection once the client has sent its first bytes, or `None` if it does not do so in time. A
    /// connection that is still silent does not delay shutdown.
    async fn establish(&self, stream: TcpStream, peer: SocketAddr) -> Option<ClientStream> {
        let established = async {
            let socket = self.handshake(stream).await?;
            // Without this timeout, clients that connect and send nothing would eventually exhaust the file
            // descriptors.
            tokio::time::timeout(self.idle_timeout, ClientStream::detect_protocol(socket)).await?
        };
        tokio::select! {
            // A client that has already sent data is served even if shutdown has begun.
            biased;
            stream = established => stream.inspect_err(|error| self.report_failed_connection(peer, error)).ok(),
            () = self.lifecycle.reached(ServerPhase::Draining) => None,
        }
    }

    /// Performs the TLS handshake if the listener uses TLS.
    async fn handshake(&self, stream: TcpStream) -> io::Result<MaybeTlsStream> {
        Ok(match &self.tls {
            Some(tls) => Either::Right(Box::new(tls.accept(stream).await?)),
            None => Either::Left(stream),
        })
    }

    /// Many exporters report a wrong TLS setting only as a timeout, so the log must explain it.
    fn report_failed_connection(&self, peer: SocketAddr, error: &io::Error) {
        // Other errors come from health checks, which connect and send nothing.
        let is_misconfigured = error.kind() == io::ErrorKind::InvalidData;
        if is_misconfigured || self.tls.is_some() {
            metrics::counter!("vt_tls_handshake_errors_total", "listener" => self.name).increment(1);
        }
        if !is_misconfigured {
            tracing::debug!(listener = self.name, %error, "closed a connection without a request");
        } else if self.failed_connections.should_log(peer.ip()) {
            let advice = match self.tls {
                Some(_) => "the client must use https:// or enable TLS, and trust this server's certificate",
                None => "use http:// or `insecure: true` in the client, or enable TLS on this port",
            };
            tracing::warn!(listener = self.name, sender = %peer, reason = %error, "TLS handshake failed: {advice}");
        }
    }

    async fn serve_requests(mut self, stream: ClientStream, peer: SocketAddr) {
        let is_http2 = stream.is_http2();
        let is_verified = stream.is_verified();
        let requests = stream.request_tracker();
        let output = stream.output();
        let window = is_http2.then(|| self.windows.allocate());
        if let Some(window) = &window {
            let mut http2 = self.builder.http2();
            http2.initial_connection_window_size(window.connection);
            http2.initial_stream_window_size(window.stream);
        }
        let app = self.app;
        let body_limits = self.body_limits;
        let max_age = with_jitter(self.max_age);
        let opened_at = Instant::now();
        let service = service_fn(move |request: Request<Incoming>| {
            requests.record(request.body().size_hint().exact());
            let (mut request, unread) = UnreadBody::wrap(request, body_limits);
            request.extensions_mut().insert(PeerAddr(peer));
            if is_verified {
                request.extensions_mut().insert(VerifiedClient);
            }
            let version = request.version();
            let output = output.clone();
            let response = app.clone().handle(request);
            async move {
                let mut response = response.await;
                if let Ok(response) = &mut response {
                    unread.discard(response.status()).await;
                    if !is_http2 && opened_at.elapsed() >= max_age {
                        response
                            .headers_mut()
                            .insert(CONNECTION, HeaderValue::from_static("close"));
                    }
                }
                response.map(|response| abort_if_failed(response, version, output))
            }
        });
        let connection = self.builder.serve_connection(TokioIo::new(stream), service);
        let should_close = async {
            tokio::select! {
                // Only for HTTP/2: an idle HTTP/1 connection would close without notice, possibly while the client is
                // sending its next request.
                () = tokio::time::sleep(max_age), if is_http2 => {}
                () = self.lifecycle.reached(ServerPhase::Draining) => {}
            }
        };
        let mut connection = pin!(connection);
        let result = tokio::select! {
            biased;
            result = connection.as_mut() => result,
            () = should_close => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = result {
            // Clients disconnect in many ways, none of which is a server error.
            tracing::debug!(listener = self.name, error, "connection ended early");
        }
    }
}

/// Adds up to 10% of jitter in either direction, so that clients that connected together, as after a restart, do not
/// all reconnect together.
fn with_jitter(age: Duration) -> Duration {
    age.checked_mul(rand::random_range(900..1_100))
        .map_or(age, |age| age / 1_000)
}
