//! The audit log: a line of JSON, with the names of the Elastic Common Schema, for each sign-in, each refusal and each order that
//! changes or deletes something. It knows no path, no user and no right: whoever handles a request notes what matters on its
//! [`Trail`].
//!
//! Of a request it takes the method, the path, the addresses and the user agent. It never sees a query string, a body or credentials.

mod config;
mod entry;
mod log;
mod output;
mod proxies;
mod repeats;
mod trail;

pub use config::{AuditConfig, AuditError};
pub use log::Audit;
pub use proxies::{Network, NetworkError};
pub use trail::Trail;
