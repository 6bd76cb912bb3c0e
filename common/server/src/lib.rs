//! The server infrastructure that all roles share: listeners, authentication, and calls between nodes.
//!
//! | Module | Contents |
//! |---|---|
//! | [`process`] | Startup, signals and shutdown |
//! | [`http`] | The HTTP and gRPC server, its limits and its operational endpoints |
//! | [`access`], [`tenancy`], [`audit`] | Users, SSO and permissions; tenant names and limits; the audit log |
//! | [`rpc`] | The gRPC messages and clients for calls to storage nodes |
//! | [`http_client`] | The client for outgoing HTTP requests, and their forward proxies |
//! | [`reverse_proxy`] | The defaults of proxies in front of a server |
//! | [`node_latency`] | The latency of storage nodes, and reports of outliers |
//! | [`api`] | Request and response types of the HTTP API, which `vtctl` also uses; the source of `/openapi.json` |
//! | [`running_queries`] | The registry through which queries are listed and cancelled |
//! | [`checkpoint_file`] | The state of remote write in a data directory |

pub mod access;
pub mod api;
pub mod audit;
pub mod checkpoint_file;
pub mod http;
pub mod http_client;
pub mod node_latency;
mod original_uri;
pub mod process;
pub mod reverse_proxy;
pub mod rpc;
pub mod running_queries;
pub mod tenancy;
