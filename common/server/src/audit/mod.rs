//! The audit log: one JSON line, with Elastic Common Schema field names, for each login, each rejected request,
//! each export, and each admin request that changes or deletes something. This module knows nothing about routes, users
//! or permissions: request handlers record the relevant facts in the request's [`AuditContext`].
//!
//! From the request itself it reads only the method, the path, the addresses and the user agent. It never sees a query
//! string, a body or credentials.

mod config;
mod context;
mod entry;
mod log;
mod output;
mod proxies;
mod rate_limit;

pub use config::{AuditConfig, AuditError};
pub use context::AuditContext;
pub use log::AuditLog;
