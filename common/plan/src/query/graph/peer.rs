//! The attribute keys that identify the peer of a span: its callee or its caller.
//!
//! A call is a database call if one of the [`DATABASE_KEYS`] has a value, in the resource or else in the span. The
//! database is named by [`PEER_SERVICE_KEYS`], or else by [`stored_database_name`](super::stored_database_name). Its
//! host is the first available of [`SERVER_ADDRESS_KEY`], [`PEER_ADDRESS_KEY`] with [`PEER_PORT_KEY`], and
//! [`OLD_HOST_KEYS`]. The target of any other call is named by [`PEER_SERVICE_KEYS`] or, for a client span and if the
//! query requests it, by its derived peer. A caller that records no spans is named by [`PEER_SERVICE_KEYS`], or else by
//! [`DATABASE_KEYS`] without [`DB_NAMESPACE_KEY`].
//!
//! The names of databases are those of the service graph metrics. [`ServiceEdge`](super::ServiceEdge) replaces them with the
//! derived peer, so that one rollup serves both.

/// The first of these keys that has a value names the database.
pub const DATABASE_KEYS: [&str; 4] = [DB_NAMESPACE_KEY, "db.name", "db.system", "db.system.name"];
pub const DATABASE_SYSTEM_KEYS: [&str; 2] = ["db.system", "db.system.name"];
pub const DB_NAMESPACE_KEY: &str = "db.namespace";
/// The common key and the key of newer conventions. The first one that has a value is used.
pub const PEER_SERVICE_KEYS: [&str; 2] = ["peer.service", "service.peer.name"];
pub const SERVER_ADDRESS_KEY: &str = "server.address";
pub const SERVER_PORT_KEY: &str = "server.port";
pub const PEER_ADDRESS_KEY: &str = "network.peer.address";
pub const PEER_PORT_KEY: &str = "network.peer.port";
/// The host of a peer under earlier conventions.
pub const OLD_HOST_KEYS: [&str; 4] = ["net.peer.name", "peer.hostname", "net.sock.peer.addr", "net.peer.ip"];
pub const PORT_KEYS: [&str; 4] = [SERVER_PORT_KEY, "net.peer.port", PEER_PORT_KEY, "net.sock.peer.port"];
