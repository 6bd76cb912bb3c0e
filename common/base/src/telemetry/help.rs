//! Help texts for the metrics that all binaries have. The metrics of a specific component are described where they are
//! recorded.

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram};

/// Registers the descriptions with the installed recorder.
pub(super) fn describe() {
    describe_counter!("vt_http_requests_total", "Requests by path; * stands for unknown paths");
    describe_counter!(
        "vt_http_errors_total",
        "Requests that returned an error (status 400 or higher) by path"
    );
    describe_histogram!(
        "vt_http_request_duration_seconds",
        Unit::Seconds,
        "Time from receiving the request headers to the response"
    );
    describe_counter!(
        "vt_requests_refused_total",
        "Requests rejected by access control: missing or invalid credentials, a missing permission, or a cross-site request"
    );
    describe_counter!(
        "vt_provider_errors_total",
        "Failed requests to SSO providers for their keys, their endpoints or a token. See the log for the cause"
    );
    describe_gauge!("vt_tcp_connections", "Open connections by listener");
    describe_counter!(
        "vt_tcp_connections_refused_total",
        "Connections closed immediately because the --http.maxConnections limit was reached"
    );
    describe_counter!(
        "vt_tls_handshake_errors_total",
        "Connections whose TLS handshake failed"
    );
    describe_counter!(
        "vt_calls_without_secret_total",
        "Requests from nodes without a cluster secret that were accepted because of --cluster.secretOptional"
    );
    describe_counter!(
        "vt_file_reloads_total",
        "Successful reloads of changed files (certificates, users, tenants, masking rules, the cluster secret)"
    );
    describe_counter!(
        "vt_file_reload_errors_total",
        "Failed reloads of changed files. See the log for the cause"
    );
    describe_counter!(
        "vt_audit_lost_total",
        "Audit log entries that could not be written, for example because the disk is full"
    );
    describe_counter!("vt_log_messages_total", "Log lines by level");
    // Initialize these counters, because a rate needs a sample before the first increment, and so that dashboards show
    // zero.
    counter!("vt_audit_lost_total").increment(0);
    for level in ["ERROR", "WARN"] {
        counter!("vt_log_messages_total", "level" => level).increment(0);
    }
}
