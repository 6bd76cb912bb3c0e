//! Connections to storage nodes.

use super::connection::NodeConnection;
use axum::http::Uri;
use common_base::tls::ClientTls;
use futures::TryFutureExt as _;
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint, Error};
use tower::service_fn;

/// The ports used for addresses that have none.
const DEFAULT_HTTP_PORT: u16 = 80;
const DEFAULT_HTTPS_PORT: u16 = 443;

/// How often a silent node is pinged, so that a network partition is detected even if no call fails.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// Long enough for a busy machine, and short enough that callers do not wait long for a dead one.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of unread bytes per call. With a round trip of 2 ms, as between zones, it allows over 100 MB/s.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// Once this many bytes are unread, all calls on the connection stall. So it must cover many slow readers.
const CONNECTION_WINDOW_BYTES: u32 = 64 * STREAM_WINDOW_BYTES;

/// Selects whether keepalive pings are sent while no call is in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IdleKeepalive {
    /// Send pings, so that a dead connection is detected before the next call.
    Enabled,
    /// Send no pings. Used for the connections from each node to all others, which are so numerous that pings would be
    /// a large share of an idle node's work.
    Disabled,
}

/// Creates a channel to `host:port`, over `tls` if given. It connects on first use, and reconnects when the connection
/// is lost.
///
/// # Errors
/// Fails if `addr` is not a valid address.
pub fn connect_lazily(addr: &str, tls: Option<&ClientTls>, keepalive: IdleKeepalive) -> Result<Channel, Error> {
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))?
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(keepalive == IdleKeepalive::Enabled)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    let default_port = tls.map_or(DEFAULT_HTTP_PORT, |_| DEFAULT_HTTPS_PORT);
    let tls = tls.cloned();
    let connect = move |uri: Uri| {
        // The URI includes the brackets around an IPv6 address.
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let port = uri.port_u16().unwrap_or(default_port);
        NodeConnection::open(host, port, tls.clone()).map_ok(TokioIo::new)
    };
    // The endpoint has no connect timeout, because it would include the name lookup.
    Ok(endpoint.connect_with_connector_lazy(service_fn(connect)))
}
