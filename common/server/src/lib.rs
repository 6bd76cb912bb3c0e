//! The server infrastructure that all roles share: listeners, authentication, and calls between nodes.
//!
//! | Module | Contents |
//! |---|---|
//! | [`process`] | Startup, signals and shutdown |
//! | [`http`] | The HTTP and gRPC server, its limits and its operational endpoints |
//! | [`access`], [`tenancy`], [`audit`] | Users, SSO and permissions; tenant names and limits; the audit log |
//! | [`rpc`] | The gRPC messages and clients for calls to storage nodes |
//! | [`forward_proxy`], [`reverse_proxy`] | The proxy of an outgoing request; the defaults of proxies in front of a server |
//! | [`blocking_client`] | The HTTP client for SSO providers, Alertmanager and remote write |
//! | [`node_latency`] | The latency of storage nodes, and reports of outliers |
//! | [`api`] | Request and response types of the HTTP API, which `vtctl` also uses; the source of `/openapi.json` |
//! | [`running_queries`] | The registry through which queries are listed and cancelled |

pub mod access;
pub mod api;
pub mod audit;
pub mod blocking_client;
pub mod forward_proxy;
pub mod http;
pub mod node_latency;
mod original_uri;
pub mod process;
pub mod reverse_proxy;
pub mod rpc;
pub mod running_queries;
pub mod tenancy;
