//! Limits for connections and request bodies.

use std::time::Duration;

/// The limits of connections and of their requests.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Maximum idle time before a connection's first request and between HTTP/1 requests. Also the time limit for
    /// receiving the headers of a request.
    pub idle_timeout: Duration,
    /// Time that requests have to finish once the process starts draining. They are aborted afterward.
    pub drain_timeout: Duration,
    /// Maximum number of open connections per listener.
    pub max_connections: u32,
    /// Maximum number of concurrent requests per HTTP/2 connection. Further requests wait in the client.
    pub max_streams: u32,
    /// Limits for every request body, regardless of what its handler allows.
    pub body: RequestBodyLimits,
    /// Approximate age at which a connection stops accepting requests. The client then reconnects, possibly to another
    /// server.
    pub max_age: Duration,
    /// Budget for data that clients have sent but the server has not read yet, across all HTTP/2 connections.
    pub unread_bytes: u64,
}

/// The limits of a request body.
#[derive(Clone, Copy, Debug)]
pub struct RequestBodyLimits {
    /// Maximum time to receive the body, from when it is first awaited.
    pub timeout: Duration,
    pub max_bytes: u64,
}

impl ConnectionLimits {
    /// The default values of the flags, without a maximum connection age.
    pub const DEFAULT: Self = Self {
        idle_timeout: Duration::from_secs(60),
        drain_timeout: Duration::from_secs(7),
        max_connections: 10_000,
        max_streams: 200,
        body: RequestBodyLimits {
            timeout: Duration::from_secs(60),
            max_bytes: 64 << 20,
        },
        max_age: Duration::MAX,
        unread_bytes: 128 << 20,
    };
}

impl RequestBodyLimits {
    /// Returns the more permissive value of each limit.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            timeout: self.timeout.max(other.timeout),
            max_bytes: self.max_bytes.max(other.max_bytes),
        }
    }
}
