//! What the metrics mean that every program has. Those of one part of a program are described where they are counted.

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram};

/// Goes to the recorder that is installed.
pub(super) fn describe() {
    describe_counter!("vt_http_requests_total", "Requests by path; * stands for unknown paths");
    describe_counter!(
        "vt_http_errors_total",
        "Requests answered with an error (status 400 or higher) by path"
    );
    describe_histogram!(
        "vt_http_request_duration_seconds",
        Unit::Seconds,
        "Time from a request's head to its answer"
    );
    describe_counter!(
        "vt_requests_refused_total",
        "Requests refused because of who sent them: no or wrong credentials, a missing right, a web page of another site"
    );
    describe_counter!(
        "vt_provider_errors_total",
        "Requests to providers of sign-ins that failed: for their keys, their endpoints or a token. The log says why"
    );
    describe_gauge!("vt_tcp_connections", "Open connections by listener");
    describe_counter!(
        "vt_tcp_connections_refused_total",
        "Connections closed at once because --http.maxConnections were open"
    );
    describe_counter!(
        "vt_tls_handshake_errors_total",
        "Connections on which client and server did not agree on TLS"
    );
    describe_counter!(
        "vt_calls_without_secret_total",
        "Calls of nodes that showed no cluster secret and were let in because of --cluster.secretOptional"
    );
    describe_counter!(
        "vt_orders_without_token_total",
        "Orders that were carried out without the operator's token: because of --auth.operatorTokenOptional, or before a cluster has one"
    );
    describe_counter!(
        "vt_file_reloads_total",
        "Changes of files (certificates, users, tenants, masks, the cluster's secret) that were taken over"
    );
    describe_counter!(
        "vt_file_reload_errors_total",
        "Changes of files that were not taken over because something in them is wrong: see the log"
    );
    describe_counter!(
        "vt_audit_lost_total",
        "Lines of the audit log that could not be written, as when its disk is full"
    );
    describe_counter!("vt_log_messages_total", "Log lines by level");
    // There from the start: a rate needs a value before the first one that matters, and a panel shows that there are none.
    counter!("vt_audit_lost_total").increment(0);
    for level in ["ERROR", "WARN"] {
        counter!("vt_log_messages_total", "level" => level).increment(0);
    }
}
