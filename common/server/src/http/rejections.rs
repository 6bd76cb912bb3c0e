//! Logs and counts requests that are rejected before they reach a handler, by access control or because the path is
//! unknown. Span exporters rarely report the responses that they get, and drop their spans.

use super::peer::{DisplayPeer, PeerAddr};
use crate::access::{AccessRequirement, Permission, RoutePermissions};
use axum::extract::Request;
use axum::http::{Method, Response, StatusCode};
use common_base::rpc_status::{BodyFormat, RequestRejection};
use common_base::telemetry::LogThrottle;

/// The metric label for paths that match no route.
const UNKNOWN_PATH_LABEL: &str = "*";

/// Counts an insert request that was rejected with `status`, if its sender will not retry it. Quotas and other limits
/// have metrics of their own.
pub fn count_lost_request(status: StatusCode) {
    let reason = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "credentials",
        StatusCode::PAYLOAD_TOO_LARGE => "too large",
        StatusCode::BAD_REQUEST | StatusCode::UNSUPPORTED_MEDIA_TYPE => "malformed",
        StatusCode::NOT_FOUND => "wrong path",
        _ => return,
    };
    metrics::counter!("vt_insert_requests_lost_total", "reason" => reason).increment(1);
}

/// The log of rejected requests. It reports each sender at most once a minute per status code.
#[derive(Default)]
pub(super) struct RejectedRequestLog(LogThrottle);

impl RejectedRequestLog {
    /// Counts a request that was rejected with `response`. Only POST requests are logged, because a rejected read loses
    /// no data.
    pub(super) fn record<B>(&self, request: &Request, permissions: Option<&RoutePermissions>, response: &Response<B>) {
        let Some(rejection) = response.extensions().get::<RequestRejection>() else {
            return;
        };
        let path = request.uri().path();
        let insert_route = permissions
            .and_then(|permissions| permissions.longest_match(path))
            .filter(|(_, requirement)| *requirement == AccessRequirement::Permission(Permission::Insert));
        if insert_route.is_some() && request.method() == Method::POST {
            count_lost_request(rejection.http);
        }
        let label = insert_route.filter(|(prefix, _)| prefix.len() > 1);
        let label = label.map_or(UNKNOWN_PATH_LABEL, |(prefix, _)| prefix);
        metrics::counter!("vt_http_requests_total", "path" => label).increment(1);
        metrics::counter!("vt_http_errors_total", "path" => label).increment(1);
        let sender = PeerAddr::from_extensions(request.extensions());
        // Load balancers probe servers by calling gRPC methods that exist nowhere.
        let is_probe =
            rejection.http == StatusCode::NOT_FOUND && BodyFormat::from_headers(request.headers()) == BodyFormat::Grpc;
        if request.method() == Method::POST
            && !is_probe
            && self.0.should_log((sender.map(|sender| sender.ip()), rejection.http))
        {
            let status = rejection.http.as_u16();
            tracing::warn!(sender = %DisplayPeer(sender), path, status, reason = rejection.message, "request rejected");
        }
    }
}
