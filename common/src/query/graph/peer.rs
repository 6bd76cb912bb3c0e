//! The attributes by which a span names whom it calls, or who called it.
//!
//! A call is one of a database where one of the attributes [`DATABASE`] has a value, of the resource or else of the span. Its
//! name is the first that there is of [`PEERS`], [`SERVER`], [`ADDRESS`] with [`PORT`], and the first value of [`DATABASE`]. Any other
//! call goes to [`PEERS`] or, where a query asks for that, a client's to [`SERVER`]. Who calls a service and records nothing is named
//! by [`PEERS`], or else as a database but for [`NAMESPACE`].

/// The first that has a value names the database.
pub const DATABASE: [&str; 4] = [NAMESPACE, "db.name", "db.system", "db.system.name"];
pub const NAMESPACE: &str = "db.namespace";
/// The first that has a value counts: the usual name, and the one that newer conventions have.
pub const PEERS: [&str; 2] = ["peer.service", "service.peer.name"];
pub const SERVER: &str = "server.address";
pub const SERVER_PORT: &str = "server.port";
pub const ADDRESS: &str = "network.peer.address";
pub const PORT: &str = "network.peer.port";
