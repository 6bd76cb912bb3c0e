//! Serves a bound socket until the process drains.

use super::stream::{Socket, Stream};
use super::unread::Unread;
use super::windows::Windows;
use super::{App, BodyLimits, ConnectionLimits, Lifecycle, Peer, Phase};
use crate::tls::{ServerTls, VerifiedClient};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Request};
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How often a silent HTTP/2 peer is asked whether it is still there.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Bytes of all headers of a request over HTTP/2. Grafana forwards two tokens of a user, each of which may name 200 groups.
const HEADERS_OF_HTTP2: u32 = 32 << 10;
/// The wait after a failed accept, which mostly means that there are no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bound socket, and how it is spoken with.
pub struct Listener {
    pub tcp: TcpListener,
    /// Without it, connections are not encrypted
    pub tls: Option<ServerTls>,
}

impl From<TcpListener> for Listener {
    fn from(tcp: TcpListener) -> Self {
        Self { tcp, tls: None }
    }
}

/// Serves `app` on `listener`, HTTP/1 and HTTP/2 alike, until `lifecycle` drains and all requests under way are
/// answered or `limits.drain_timeout` has passed. `name` is the listener's in metrics and logs.
pub async fn serve(
    name: &'static str,
    listener: impl Into<Listener>,
    app: App,
    lifecycle: Lifecycle,
    limits: ConnectionLimits,
) {
    let Listener { tcp, tls } = listener.into();
    let server = Server {
        name,
        tls,
        app,
        builder: connection_builder(limits),
        idle_timeout: limits.idle_timeout,
        body: limits.body,
        age: limits.age,
        windows: Windows::new(limits.unread_bytes),
        lifecycle: lifecycle.clone(),
    };
    let room = Arc::new(Semaphore::new(
        usize::try_from(limits.connections).unwrap_or(usize::MAX),
    ));
    let mut connections = JoinSet::new();
    let drain = lifecycle.reached(Phase::Draining);
    tokio::pin!(drain);
    loop {
        tokio::select! {
            () = &mut drain => break,
            accepted = tcp.accept() => match accepted {
                Ok((stream, peer)) => match room.clone().try_acquire_owned() {
                    Ok(place) => {
                        connections.spawn(server.clone().connection(stream, peer, place));
                    }
                    // The client sees that at once, and goes elsewhere or comes again.
                    Err(_) => metrics::counter!("vt_tcp_connections_refused_total", "listener" => name).increment(1),
                },
                Err(error) => {
                    tracing::warn!(listener = name, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
        while connections.try_join_next().is_some() {}
    }
    drop(tcp);
    let all_ended = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(limits.drain_timeout, all_ended).await.is_err() {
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
        .header_read_timeout(limits.idle_timeout);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(HEADERS_OF_HTTP2)
        .keep_alive_interval(PING_INTERVAL);
    builder
}

/// What all connections of a listener share.
#[derive(Clone)]
struct Server {
    name: &'static str,
    tls: Option<ServerTls>,
    app: App,
    builder: Builder<TokioExecutor>,
    idle_timeout: Duration,
    body: BodyLimits,
    age: Duration,
    windows: Arc<Windows>,
    lifecycle: Lifecycle,
}

impl Server {
    async fn connection(self, stream: TcpStream, peer: SocketAddr, _place: OwnedSemaphorePermit) {
        let name = self.name;
        let open = metrics::gauge!("vt_tcp_connections", "listener" => name);
        open.increment(1);
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(listener = name, %error, "cannot disable Nagle's algorithm");
        }
        if let Some(stream) = self.open(stream).await {
            self.talk(stream, peer).await;
        }
        open.decrement(1);
    }

    /// The connection once its client has begun to speak; `None` where it does not in time. One that has not yet does
    /// not hold up the end.
    async fn open(&self, stream: TcpStream) -> Option<Stream> {
        let spoken_to = async {
            let socket = self.secure(stream).await?;
            // Without this, clients that connect and say nothing would take all file descriptors in time.
            let stream = tokio::time::timeout(self.idle_timeout, Stream::spoken_to(socket)).await;
            let stream = stream.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()));
            stream
                .inspect_err(|error| tracing::debug!(listener = self.name, %error, "closed a connection on which the client sent nothing"))
                .ok()
        };
        tokio::select! {
            // Whoever has spoken is answered, also when the end has begun.
            biased;
            stream = spoken_to => stream,
            () = self.lifecycle.reached(Phase::Draining) => None,
        }
    }

    /// Agrees on keys where the listener speaks TLS.
    async fn secure(&self, stream: TcpStream) -> Option<Socket> {
        let Some(tls) = &self.tls else {
            return Some(Socket::Plain(stream));
        };
        match tls.accept(stream).await {
            Ok(stream) => Some(Socket::Tls(Box::new(stream))),
            Err(error) => {
                metrics::counter!("vt_tls_handshake_errors_total", "listener" => self.name).increment(1);
                tracing::debug!(listener = self.name, %error, "the TLS handshake with a client failed");
                None
            }
        }
    }

    async fn talk(mut self, stream: Stream, peer: SocketAddr) {
        let (is_http2, is_verified, requests) = (stream.is_http2(), stream.is_verified(), stream.requests());
        let window = is_http2.then(|| self.windows.open());
        if let Some(window) = &window {
            let mut http2 = self.builder.http2();
            http2.initial_connection_window_size(window.connection);
            http2.initial_stream_window_size(window.stream);
        }
        let (app, body, age) = (self.app, self.body, with_chance(self.age));
        let since = Instant::now();
        let service = service_fn(move |request: Request<Incoming>| {
            requests.read(request.body().size_hint().exact());
            let (mut request, unread) = Unread::of(request, body);
            request.extensions_mut().insert(Peer(peer));
            if is_verified {
                request.extensions_mut().insert(VerifiedClient);
            }
            let answer = app.clone().answer(request);
            async move {
                let mut answer = answer.await;
                if let Ok(answer) = &mut answer {
                    unread.discard(answer.status()).await;
                    if !is_http2 && since.elapsed() >= age {
                        answer
                            .headers_mut()
                            .insert(CONNECTION, HeaderValue::from_static("close"));
                    }
                }
                answer
            }
        });
        let connection = self.builder.serve_connection(TokioIo::new(stream), service);
        let leaving = async {
            tokio::select! {
                // An idle connection of HTTP/1 would end without a word, maybe while its client sends the next request.
                () = tokio::time::sleep(age), if is_http2 => {}
                () = self.lifecycle.reached(Phase::Draining) => {}
            }
        };
        let mut connection = pin!(connection);
        let ended = tokio::select! {
            biased;
            ended = connection.as_mut() => ended,
            () = leaving => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            // Clients go away in many ways; none is the server's fault.
            tracing::debug!(listener = self.name, error, "connection ended early");
        }
    }
}

/// A tenth more or less: clients that came together, as after a restart, shall not all come again together.
fn with_chance(age: Duration) -> Duration {
    let chance = RandomState::new().build_hasher().finish() % 1_000;
    age.checked_mul(900 + u32::try_from(chance / 5).unwrap_or_default())
        .map_or(age, |age| age / 1_000)
}
