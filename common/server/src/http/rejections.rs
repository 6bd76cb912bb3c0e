//! Logs and counts requests that are rejected by access control, or because they were sent to the wrong place. Span
//! exporters rarely report the responses that they get, and drop their spans.

use super::known_apis::{ApiKind, KnownApi, RequestSummary};
use super::path_hints::PathHint;
use super::peer::DisplayPeer;
use crate::access::{AccessRequirement, Permission, RoutePermissions};
use axum::http::{Method, StatusCode};
use common_base::rpc_status::{BodyFormat, RequestRejection};
use common_base::telemetry::LogThrottle;
use parking_lot::Mutex;
use std::collections::HashSet;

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

/// True if the request sends spans, whether or not its path has a route.
pub(super) fn is_span_export(request: &RequestSummary, permissions: Option<&RoutePermissions>) -> bool {
    // The paths of some queries end like those of exports.
    let route = permissions.and_then(|permissions| permissions.longest_match(request.path()));
    route.is_none_or(|(_, requirement)| requirement == AccessRequirement::Permission(Permission::Insert))
        && request.api_of_unknown_path().is_some_and(KnownApi::receives_spans)
}

/// Counts a request that was rejected with `status` before it reached a handler.
pub(super) fn count_rejection(request: &RequestSummary, permissions: Option<&RoutePermissions>, status: StatusCode) {
    let insert_route = permissions
        .and_then(|permissions| permissions.longest_match(request.path()))
        .filter(|(_, requirement)| *requirement == AccessRequirement::Permission(Permission::Insert));
    if is_span_export(request, permissions) || (insert_route.is_some() && request.method == Method::POST) {
        count_lost_request(status);
    }
    let label = insert_route.filter(|(prefix, _)| prefix.len() > 1);
    let label = label.map_or(UNKNOWN_PATH_LABEL, |(prefix, _)| prefix);
    metrics::counter!("vt_http_requests_total", "path" => label).increment(1);
    metrics::counter!("vt_http_errors_total", "path" => label).increment(1);
}

/// The rate-limited log of rejected requests.
#[derive(Default)]
pub(super) struct RejectedRequestLog {
    throttle: LogThrottle,
    /// The signals other than traces that have been logged.
    other_signals: Mutex<HashSet<&'static str>>,
}

impl RejectedRequestLog {
    /// Logs a request for which there is no hint, at most once a minute per sender and status. Only POST requests are
    /// logged, because a rejected read loses no data.
    pub(super) fn log_unexplained(&self, request: &RequestSummary, rejection: &RequestRejection) {
        // Load balancers probe servers by calling gRPC methods that exist nowhere.
        let is_probe = rejection.http == StatusCode::NOT_FOUND && request.format == BodyFormat::Grpc;
        let key = (request.sender.map(|sender| sender.ip()), rejection.http);
        if request.method == Method::POST && !is_probe && self.throttle.should_log(key) {
            let sender = DisplayPeer(request.sender);
            let status = rejection.http.as_u16();
            tracing::warn!(%sender, path = request.path(), status, reason = rejection.message, "request rejected");
        }
    }

    /// Logs a request that was sent to the wrong place. Each API has its own limit, so that the metrics of a sender do
    /// not hide the loss of its spans.
    pub(super) fn log_misdirected(&self, request: &RequestSummary, rejection: &RequestRejection, hint: &PathHint) {
        let sender = DisplayPeer(request.sender);
        let path = request.path();
        let status = rejection.http.as_u16();
        let reason = rejection.message.as_str();
        match hint.api.map(|api| (api.kind, api.requests)) {
            Some((ApiKind::Spans(_), requests)) => {
                let key = (request.sender.map(|sender| sender.ip()), requests);
                if self.throttle.should_log(key) {
                    tracing::warn!(%sender, path, status, reason, "request rejected, its spans are lost");
                }
            }
            // SDKs send these by default, for as long as they run.
            Some((ApiKind::OtherSignal(_), requests)) => {
                let is_first = self.other_signals.lock().insert(requests);
                if is_first {
                    tracing::info!(%sender, path, status, reason, "{requests} are not stored; this is logged only once");
                }
            }
            // The client sees this error, and loses no data.
            other => {
                if self.throttle.should_log(other.map(|(_, requests)| requests)) {
                    tracing::info!(%sender, path, status, reason, "request for another port or path");
                }
            }
        }
    }
}
