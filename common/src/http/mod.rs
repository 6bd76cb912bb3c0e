//! What every binary's HTTP server has in common: operational paths, paths' normal form, request metrics, serving with
//! a graceful end.
//!
//! A binary binds the sockets ([`bind`]), merges the routers of its parts into one [`App`], and starts a server for each
//! socket ([`Servers`]).
//! HTTP/1 and HTTP/2 with prior knowledge (so gRPC too) are told apart per connection. It knows no path of any API and
//! nothing of spans.

mod app;
mod audited;
mod body;
mod config;
mod count;
mod cross_origin;
mod grpc;
mod lifecycle;
mod limits;
mod listen;
mod operational;
mod orders;
mod path;
mod peer;
mod refusals;
mod serve;
mod servers;
mod stream;
mod targets;
#[cfg(test)]
mod tests;
mod unread;
mod windows;

pub use app::App;
pub(crate) use audited::audit_orders;
pub use body::BodyError;
pub use config::{ConnectionAgeConfig, HttpConfig};
pub use count::count_requests;
pub use cross_origin::{CrossOrigin, Site, SiteError};
pub use grpc::GrpcServices;
pub use lifecycle::{Lifecycle, Phase};
pub use limits::{BodyLimits, ConnectionLimits};
pub use listen::bind;
pub use operational::{OPERATIONAL_REQUIRED_RIGHTS, Operational, health_router, operational_router};
pub use orders::guard_orders;
pub use path::{PathPrefix, PathPrefixError, into_folder};
pub use peer::{Peer, ShownPeer};
pub use serve::{Listener, serve};
pub use servers::Servers;
