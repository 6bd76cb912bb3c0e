//! Remote sampling: SDKs that use the `jaeger_remote` sampler poll for the fraction of traces they should send.
//! Strategies come from a file in Jaeger's format, which is reloaded when it changes. Adaptive strategies are computed
//! from the rates of stored traces.

mod adaptive;
mod peer_counts;
mod probabilities_file;
mod response;
mod roots;
mod server;
mod strategies_file;

pub(crate) use server::{RemoteSamplingService, http_router};
pub(crate) use strategies_file::SamplingFileError;

use common_server::access::{AccessRequirement, Permission};

/// Permissions required for remote sampling, which is served on every HTTP path. Any client that may send spans may
/// fetch its strategy.
pub(crate) const REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    ("/", AccessRequirement::Permission(Permission::Insert)),
    ("", AccessRequirement::Permission(Permission::Insert)),
    (
        "/jaeger.api_v2.SamplingManager",
        AccessRequirement::Permission(Permission::Insert),
    ),
];
