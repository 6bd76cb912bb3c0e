//! Tests of the binaries as senders, readers and operators use them: flags, ports, protocols, permissions, backups and
//! rejected input.

mod access;
mod admin_requests;
mod archive;
mod audit;
mod backup;
mod backup_location;
mod bad_connections;
mod bad_input;
mod bad_spans;
mod client_defaults;
mod closed_by_default;
mod cluster_tls;
mod cross_origin;
mod ended_access;
mod erasure;
mod error_codes;
mod federated_erasure;
mod genai;
mod help;
mod import;
mod isolation;
mod jaeger_and_zipkin;
mod json_schema;
mod load_balancing;
mod load_generator;
mod machine_sizes;
mod masking;
mod memory_budget;
mod memory_limits;
mod misdirected_requests;
mod notifier;
mod openapi;
mod operators;
mod ops_config;
mod ops_grpc;
mod ops_http;
mod ops_shutdown;
mod private_files;
mod retention_rules;
mod route_walk;
mod routes;
mod separate_clusters;
mod server_names;
mod silent_failures;
mod sso;
mod tenant_admin;
mod tenant_list;
mod tenant_names;
mod tenants;
mod tls;
mod too_many_open_files;
mod users_file;
mod verdict;
mod victoriatraces;
mod vtctl_addresses;
mod weights;

use serde_json::Value;
use std::fmt::Write as _;
use std::path::Path;
use tests::process::Server;

/// Formats a flag whose value is a path.
fn path_flag(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

/// Returns the SHA-256 digest in hex, the form in which a users file stores tokens.
fn sha256(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    digest.as_ref().iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").unwrap();
        hex
    })
}

/// Returns the number of spans that the server finds for a trace.
fn trace_span_count(server: &Server, trace: &str) -> usize {
    let (status, text) = server.get(&format!("/select/jaeger/api/traces/{trace}"));
    let response: Value = serde_json::from_str(&text).unwrap();
    match status {
        200 => response["data"][0]["spans"].as_array().map_or(0, Vec::len),
        _ => 0,
    }
}
