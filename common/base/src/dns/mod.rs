//! Name resolution for all outgoing connections.
//!
//! If the first name server is down, the system's resolver waits five seconds before it asks the next, which is longer
//! than most of our deadlines. So a lookup runs on its own thread, where no deadline cancels it, and its result is kept.
//! Each connection still starts a lookup, because addresses change. It uses the previous result only if the name server
//! is slow or fails, as RFC 8767 describes.

mod host;
#[cfg(test)]
mod tests;

use host::ResolvedHost;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The next address is tried in parallel after this long, as in RFC 8305.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The names come from the configuration and the cluster state, so there are few, and none is ever removed.
static HOSTS: Mutex<BTreeMap<String, Arc<ResolvedHost>>> = Mutex::new(BTreeMap::new());

/// Returns the addresses of `host`, which may be an IP address. Only the first call for a name waits for a slow name
/// server.
///
/// # Errors
/// Fails if the name does not exist, or has never been resolved.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match parse_ip(host) {
        Some(ip) => Ok(vec![SocketAddr::new(ip, port)]),
        None => {
            let host = find_host(host);
            host.refresh().await;
            host.addresses(port)
        }
    }
}

/// Starts a lookup of `host` unless it has addresses, so that they are at hand when the name server fails.
pub fn prefetch(host: &str) {
    if let Some(host) = without_addresses(host) {
        host.start_refresh();
    }
}

/// Waits for the first lookup of `host`. A caller with a short deadline does this before the deadline starts.
pub async fn wait_for_first_lookup(host: &str) {
    if let Some(host) = without_addresses(host) {
        host.refresh().await;
    }
}

/// Like [`wait_for_first_lookup`], but blocks.
pub fn block_for_first_lookup(host: &str) {
    if let Some(host) = without_addresses(host) {
        host.refresh_blocking();
    }
}

/// Completes when `host` has addresses, but none of the `former` ones. Never completes if `host` is an IP address.
pub async fn wait_until_moved(host: &str, former: &[SocketAddr]) {
    match parse_ip(host) {
        Some(_) => std::future::pending().await,
        None => find_host(host).wait_until_moved(former).await,
    }
}

/// Connects to the first of the addresses that accepts, and disables Nagle's algorithm.
///
/// # Errors
/// Fails with the error of the last attempt.
pub async fn connect_to_any(addrs: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut untried = addrs.iter();
    let mut attempts = JoinSet::new();
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        if let Some(addr) = untried.next() {
            attempts.spawn(TcpStream::connect(*addr));
        }
        let Ok(finished) = timeout(CONNECTION_ATTEMPT_DELAY, attempts.join_next()).await else {
            continue;
        };
        match finished.transpose()? {
            Some(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Some(Err(error)) => last_error = error,
            None => return Err(last_error),
        }
    }
}

/// Splits a `host:port` address.
pub fn split_address(addr: &str) -> Option<(&str, u16)> {
    let (host, port) = addr.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// True if `host` is a name, and not an IP address.
pub fn is_name(host: &str) -> bool {
    parse_ip(host).is_none()
}

/// True if `host` is `localhost` or a loopback address. No name is resolved, so the result never depends on a name server.
pub fn is_loopback(host: &str) -> bool {
    parse_ip(host).map_or(host.eq_ignore_ascii_case("localhost"), |ip| {
        ip.to_canonical().is_loopback()
    })
}

/// In URLs and `host:port` addresses, an IPv6 address has brackets.
fn without_brackets(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

fn parse_ip(host: &str) -> Option<IpAddr> {
    without_brackets(host).parse().ok()
}

fn without_addresses(host: &str) -> Option<Arc<ResolvedHost>> {
    let host = is_name(host).then(|| find_host(host));
    host.filter(|host| !host.has_addresses())
}

fn find_host(host: &str) -> Arc<ResolvedHost> {
    let name = without_brackets(host);
    let system_lookup = |name: &str| (name, 0).to_socket_addrs().map(Vec::from_iter);
    let mut hosts = HOSTS.lock();
    let host = hosts.entry(name.to_owned());
    host.or_insert_with(|| ResolvedHost::new(name, system_lookup)).clone()
}
