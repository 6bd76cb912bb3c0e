//! The programs as senders, readers and operators meet them: flags, ports, protocols, rights, backups, and what is refused.

mod access;
mod audit;
mod backup;
mod bad_connections;
mod bad_input;
mod bad_spans;
mod balanced;
mod cluster_tls;
mod erasure;
mod genai;
mod import_loop;
mod isolation;
mod keep_rules;
mod little_memory;
mod load_generator;
mod masking;
mod operators;
mod ops_config;
mod ops_grpc;
mod ops_http;
mod ops_shutdown;
mod orders;
mod other_protocols;
mod other_sites;
mod private_files;
mod providers;
mod routes;
mod separate_clusters;
mod silences;
mod tenants;
mod tls;
mod too_many_open_files;
mod vtctl_addresses;
mod weights;

use serde_json::Value;
use std::fmt::Write as _;
use std::path::Path;
use tests::process::Server;

/// A flag whose value is a path.
fn flag(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

/// As files of users have tokens.
fn sha256(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    digest.as_ref().iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").unwrap();
        hex
    })
}

/// How many spans of a trace the server finds.
fn spans_of(server: &Server, trace: &str) -> usize {
    let (status, text) = server.get(&format!("/select/jaeger/api/traces/{trace}"));
    let answer: Value = serde_json::from_str(&text).unwrap();
    match status {
        200 => answer["data"][0]["spans"].as_array().map_or(0, Vec::len),
        _ => 0,
    }
}
