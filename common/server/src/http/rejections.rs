//! Logs and counts requests that are rejected before they reach a handler, by access control or because the path is
//! unknown. Span exporters rarely report the responses that they get, and drop their spans.

use super::path_hints::is_export_path;
use super::peer::{DisplayPeer, PeerAddr};
use crate::access::{AccessRequirement, Permission, RoutePermissions};
use axum::extract::Request;
use axum::http::{Method, Response, StatusCode};
use common_base::rpc_status::{BodyFormat, RequestRejection};
use common_base::telemetry::LogThrottle;

/// The metric label for paths that match no route.
const UNKNOWN_PATH_LABEL: &str = "*";

/// The statuses after which senders drop their spans, by metric label. Storage quotas have metrics of their own.
const LOSS_REASONS: [(&str, &[StatusCode]); 4] = [
    ("credentials", &[StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]),
    ("too large", &[StatusCode::PAYLOAD_TOO_LARGE]),
    (
        "malformed",
        &[StatusCode::BAD_REQUEST, StatusCode::UNSUPPORTED_MEDIA_TYPE],
    ),
    ("wrong path", &[StatusCode::NOT_FOUND]),
];

/// Returns the counter of the insert requests whose spans are lost for this reason.
pub fn lost_request_counter(reason: &'static str) -> metrics::Counter {
    metrics::counter!("vt_insert_requests_lost_total", "reason" => reason)
}

/// An alert on a counter's increase would miss the first loss if the series began with it.
pub(super) fn register_lost_request_counters() {
    metrics::describe_counter!(
        "vt_insert_requests_lost_total",
        "insert requests that were rejected as a whole, and that their senders do not retry"
    );
    for (reason, _) in LOSS_REASONS {
        lost_request_counter(reason).increment(0);
    }
}

/// Counts an insert request that was rejected with `status`, if its sender will not retry it.
pub fn count_lost_request(status: StatusCode) {
    if let Some((reason, _)) = LOSS_REASONS.iter().find(|(_, statuses)| statuses.contains(&status)) {
        lost_request_counter(reason).increment(1);
    }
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
        if (insert_route.is_some() || is_export_path(path)) && request.method() == Method::POST {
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
