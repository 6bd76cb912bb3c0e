//! The HTTP server code shared by all binaries: operational endpoints, path normalization, request metrics, and
//! graceful shutdown.
//!
//! A binary binds its sockets ([`bind`]), merges the routers of its components into one [`HttpApp`], and starts a
//! server for each socket ([`serve()`]). HTTP/1 and HTTP/2 with prior knowledge (and therefore gRPC) are detected
//! per connection. This module knows API paths only to explain misdirected requests.

mod access_end;
mod admin_guard;
mod app;
mod audit_layer;
mod body;
mod config;
mod cors;
mod count;
mod flow_control;
mod grpc;
mod known_apis;
mod lifecycle;
mod limits;
mod listen;
pub mod openapi;
mod operational;
mod path;
mod path_hints;
mod peer;
mod public_metrics;
mod rejected_exports;
mod rejections;
mod request_target;
pub mod serve;
mod stream;
mod stream_failure;
#[cfg(test)]
mod tests;
mod unread_body;
pub mod victoriatraces;
mod victoriatraces_routes;

pub use admin_guard::guard_admin_requests;
pub(crate) use admin_guard::require_admin_token;
pub use app::HttpApp;
pub(crate) use audit_layer::audit_admin_requests;
pub use body::BodyError;
pub use config::{ConnectionAgeConfig, HttpConfig};
pub use cors::{CorsPolicy, OriginPattern, OriginPatternError};
pub use count::count_requests;
pub use grpc::GrpcServices;
pub(crate) use known_apis::MAIN_LISTENER;
pub use lifecycle::{ServerLifecycle, ServerPhase};
pub use limits::{ConnectionLimits, RequestBodyLimits};
pub use listen::{ListenAddrList, bind};
pub(crate) use openapi::openapi_router;
pub use operational::{OPERATIONAL_REQUIRED_PERMISSIONS, OperationalState, health_router, operational_router};
pub use path::{PathPrefix, PathPrefixError, redirect_into_directory};
pub(crate) use path_hints::ListenerDirectory;
pub use peer::{DisplayPeer, PeerAddr};
pub use rejected_exports::RejectedExports;
pub use rejections::{count_lost_request, lost_request_counter};
pub use serve::{HttpListener, serve};
pub use stream_failure::append_stream_errors;
