//! HTTP server flags shared by all binaries. Each binary defines its own listen address.

use super::{ConnectionLimits, PathPrefix, RequestBodyLimits};
use crate::access::AccessConfig;
use crate::audit::AuditConfig;
use common_base::config::Period;
use common_base::open_files;
use common_base::tls::TlsConfig;

/// Flags for serving HTTP and for shutdown.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "HTTP")]
pub struct HttpConfig {
    /// Listen on all interfaces instead of 127.0.0.1 where an address has its default value. The container image and the
    /// systemd units set this
    #[arg(long = "listenOnAllInterfaces")]
    pub listen_on_all_interfaces: bool,
    /// Prefix of all HTTP paths, such as /traces. Set it if a proxy forwards paths with this prefix
    #[arg(long = "http.pathPrefix", default_value = "", value_name = "PATH")]
    pub http_path_prefix: PathPrefix,
    /// How long the server keeps accepting connections at shutdown after /health and /-/ready start returning 503. Set
    /// it to the time that load balancers need to notice
    #[arg(long = "http.shutdownDelay", default_value = "0s", value_parser = Period::parse_seconds, value_name = "PERIOD")]
    pub http_shutdown_delay: Period,
    /// How long running requests may take to finish when the server stops
    #[arg(
        long = "http.maxGracefulShutdownDuration",
        default_value = "7s",
        value_parser = Period::parse_seconds,
        value_name = "PERIOD"
    )]
    pub http_max_graceful_shutdown: Period,
    /// How long a connection may stay idle before its first request and between requests, and how long a client may
    /// take to send the headers of a request. 0: no limit. HTTP/2 connections stay open between requests as long as the
    /// client responds to pings
    #[arg(
        long = "http.idleConnTimeout",
        default_value = "1m",
        value_parser = Period::parse_seconds,
        value_name = "PERIOD"
    )]
    pub http_idle_conn_timeout: Period,
    /// How long a client may take to send the body of a request. 0: no limit. On components that receive spans,
    /// --insert.readTimeout applies to all requests instead if it is longer
    #[arg(
        long = "http.readTimeout",
        default_value = "1m",
        value_parser = Period::parse_seconds,
        value_name = "PERIOD"
    )]
    pub http_read_timeout: Period,
    /// Maximum number of open connections per listener. Further connections are closed immediately. The limit is capped
    /// at a fifth of the process's open file limit (ulimit -Hn)
    #[arg(long = "http.maxConnections", default_value_t = 10_000, value_name = "CONNECTIONS")]
    pub http_max_connections: u32,
    #[command(flatten)]
    pub tls: TlsConfig,
    #[command(flatten)]
    pub access: AccessConfig,
    #[command(flatten)]
    pub audit: AuditConfig,
}

/// Flags that limit the age of active connections.
#[derive(clap::Args, Clone, Copy, Debug)]
#[command(next_help_heading = "HTTP")]
pub struct ConnectionAgeConfig {
    /// Maximum age of a connection, plus or minus 10%. The client must then reconnect, which spreads load to new
    /// servers behind a load balancer. Requests in progress are completed. 0: no limit
    #[arg(
        long = "http.connTimeout",
        default_value = "2m",
        value_parser = Period::parse_seconds,
        value_name = "PERIOD"
    )]
    pub http_conn_timeout: Period,
}

/// The connections of one listener may use at most the open file limit divided by this. A store needs up to half of the
/// limit, and few processes have more than two busy listeners at a time.
const OPEN_FILES_DIVISOR: u64 = 5;

/// Caps the requested number of connections at a listener's share of the open file limit.
fn connection_limit(requested: u32, open_files: u64) -> u32 {
    requested.min(u32::try_from(open_files / OPEN_FILES_DIVISOR).unwrap_or(u32::MAX))
}

impl ConnectionAgeConfig {
    /// Sets the maximum connection age in `limits`.
    pub fn apply(self, limits: &mut ConnectionLimits) {
        limits.max_age = self.http_conn_timeout.as_limit();
    }
}

impl HttpConfig {
    /// Returns the limits that apply to each connection.
    pub fn connection_limits(&self) -> ConnectionLimits {
        ConnectionLimits {
            idle_timeout: self.http_idle_conn_timeout.as_limit(),
            drain_timeout: self.http_max_graceful_shutdown.as_duration(),
            max_connections: connection_limit(self.http_max_connections, open_files::limit()),
            body: RequestBodyLimits {
                timeout: self.http_read_timeout.as_limit(),
                ..ConnectionLimits::DEFAULT.body
            },
            ..ConnectionLimits::DEFAULT
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_base::config::{LoadOutcome, load};
    use std::ffi::OsString;
    use std::time::Duration;

    #[test]
    fn connections_may_be_idle_without_a_limit() {
        let args = ["test", "-http.idleConnTimeout=0"].map(OsString::from);
        let Ok(LoadOutcome::Run(config, _)) = load::<HttpConfig>(clap::Command::new("test"), args, []) else {
            panic!("0 must be rejected")
        };
        assert!(config.connection_limits().idle_timeout > Duration::from_secs(365 * 86_400));
    }

    #[test]
    fn connections_are_capped_by_the_open_file_limit() {
        assert_eq!(connection_limit(10_000, 1_024), 204);
        assert_eq!(connection_limit(10_000, 524_288), 10_000);
        assert_eq!(connection_limit(10_000, u64::MAX), 10_000);
    }
}
