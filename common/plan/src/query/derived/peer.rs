//! The peer of a span: the service, host, database or queue that it calls.

use super::{Alternatives, first_text, has_kind, span_attributes};
use crate::query::graph::{DATABASE_KEYS, PEER_ADDRESS_KEY, PEER_SERVICE_KEYS, PORT_KEYS, SERVER_ADDRESS_KEY};
use crate::query::{Column, ColumnAccess};
use common_model::span::SpanKind;
use std::net::IpAddr;

static SERVICE: Alternatives = Alternatives::new(|| span_attributes(&PEER_SERVICE_KEYS));
static HOST: Alternatives =
    Alternatives::new(|| span_attributes(&[SERVER_ADDRESS_KEY, "net.peer.name", "peer.hostname"]));
static URL: Alternatives = Alternatives::new(|| span_attributes(&["url.full", "http.url"]));
static SOCKET_ADDRESS: Alternatives =
    Alternatives::new(|| span_attributes(&[PEER_ADDRESS_KEY, "net.sock.peer.addr", "net.peer.ip"]));
static PORT: Alternatives = Alternatives::new(|| span_attributes(&PORT_KEYS));
static DATABASE: Alternatives = Alternatives::new(|| span_attributes(&DATABASE_KEYS));
static DESTINATION: Alternatives =
    Alternatives::new(|| span_attributes(&["messaging.destination.name", "messaging.destination"]));

pub(super) fn inputs() -> Vec<Column> {
    let all = [&SERVICE, &HOST, &URL, &SOCKET_ADDRESS, &PORT, &DATABASE, &DESTINATION];
    all.into_iter().flat_map(|columns| columns.iter().cloned()).collect()
}

/// Returns what a client span calls, or the queue of a producer or consumer span. Other spans have no peer: their
/// addresses are their own, or those of their callers.
///
/// A callee is named by its service, else by its host, else by the name of the database.
pub fn peer(span: &dyn ColumnAccess) -> Option<String> {
    if has_kind(span, SpanKind::CLIENT) {
        let service = first_text(span, &SERVICE);
        service
            .or_else(|| address(span))
            .or_else(|| first_text(span, &DATABASE))
    } else if has_kind(span, SpanKind::PRODUCER) || has_kind(span, SpanKind::CONSUMER) {
        destination(span).or_else(|| first_text(span, &SERVICE))
    } else {
        None
    }
}

/// Returns the queue or topic of a message.
pub fn destination(span: &dyn ColumnAccess) -> Option<String> {
    first_text(span, &DESTINATION)
}

/// Returns the host that a span calls.
fn address(span: &dyn ColumnAccess) -> Option<String> {
    let url = || first_text(span, &URL).and_then(|url| host_and_port(&url));
    let host = first_text(span, &HOST)
        .or_else(|| Some(url()?.0))
        .or_else(|| first_text(span, &SOCKET_ADDRESS))?;
    Some(with_loopback_port(host, || {
        first_text(span, &PORT).or_else(|| url()?.1)
    }))
}

/// Appends the port to a loopback host, because only that tells its servers apart.
pub(in crate::query) fn with_loopback_port(host: String, port: impl FnOnce() -> Option<String>) -> String {
    match is_loopback(&host).then(port).flatten() {
        Some(port) if host.contains(':') => format!("[{host}]:{port}"),
        Some(port) => format!("{host}:{port}"),
        None => host,
    }
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Returns the host and the port of an absolute URL, without its credentials.
fn host_and_port(url: &str) -> Option<(String, Option<String>)> {
    let (scheme, rest) = url.split_once("://")?;
    // A relative URL may have an absolute one in its query.
    if scheme.contains(['/', '?']) {
        return None;
    }
    let authority = rest.split(['/', '?', '#']).next()?;
    let address = authority.rsplit('@').next()?;
    let (host, port) = match address.strip_prefix('[') {
        Some(ipv6) => ipv6
            .split_once(']')
            .map(|(host, rest)| (host, rest.strip_prefix(':')))?,
        None => address
            .split_once(':')
            .map_or((address, None), |(host, port)| (host, Some(port))),
    };
    (!host.is_empty()).then(|| (host.to_owned(), port.map(str::to_owned)))
}
