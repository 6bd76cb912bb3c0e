//! The remote address of a request.

use axum::http::Extensions;
use std::fmt;
use std::net::SocketAddr;

/// The remote address of a request's connection: the client, or a proxy in front of this server. Stored in the request
/// extensions.
#[derive(Clone, Copy, Debug)]
pub struct PeerAddr(pub SocketAddr);

impl PeerAddr {
    /// Returns the address from a request's extensions, or `None` if the request did not arrive over a socket.
    pub fn from_extensions(extensions: &Extensions) -> Option<SocketAddr> {
        extensions.get::<Self>().map(|peer| peer.0)
    }
}

/// Formats an optional peer address for logs.
pub struct DisplayPeer(pub Option<SocketAddr>);

impl fmt::Display for DisplayPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.map(|peer| peer.ip().to_canonical()) {
            Some(ip) => ip.fmt(f),
            None => f.write_str("unknown"),
        }
    }
}
