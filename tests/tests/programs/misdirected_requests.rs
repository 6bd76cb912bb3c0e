//! Requests at the wrong port, path or component get a response and a log line that name the right one.

use crate::path_flag;
use std::fs;
use std::net::SocketAddr;
use tests::process::{ServerOptions, parse_listen_addr};

const JSON: &str = "application/json";

fn post(addr: SocketAddr, path: &str) -> (u16, String) {
    let request = tests::http::client()
        .post(format!("http://{addr}{path}"))
        .header("content-type", JSON);
    let response = request.body("{}").send().unwrap();
    (response.status().as_u16(), response.text().unwrap())
}

#[test]
fn every_listed_otlp_port_accepts_spans() {
    let server = ServerOptions::default()
        .flag("--otlpGRPCListenAddr=127.0.0.1:0,127.0.0.1:0")
        .start();
    server.wait_for_log("ready to serve");
    let log = server.log();
    let addrs = log.lines().filter_map(|line| parse_listen_addr(line, "otlp-grpc"));
    let statuses: Vec<u16> = addrs.map(|addr| post(addr, "/v1/traces").0).collect();
    assert_eq!(statuses, [200, 200]);
}

#[test]
fn spans_at_the_wrong_port_get_the_right_one() {
    let server = ServerOptions::default().flag("--zipkin.listenAddr=127.0.0.1:0").start();
    let zipkin = server.listener("zipkin");
    let zipkin_port = format!("port {} (--zipkin.listenAddr)", zipkin.port());
    let otlp_port = format!("port {} (--otlpGRPCListenAddr)", server.grpc_addr().port());
    for (addr, path, status, hint) in [
        (server.http_addr(), "/api/v2/spans", 404, zipkin_port.as_str()),
        (server.grpc_addr(), "/api/traces", 404, "--jaeger.httpListenAddr"),
        (zipkin, "/v1/traces", 400, otlp_port.as_str()),
    ] {
        let response = post(addr, path);
        assert!(response.0 == status && response.1.contains(hint), "{response:?}");
        server.wait_for_log(hint);
    }
}

#[test]
fn other_signals_are_logged_once_and_do_not_hide_lost_spans() {
    let server = ServerOptions::default().start();
    for path in [
        "/v1/metrics",
        "/v1/logs",
        "/otlp/v1/metrics",
        "/v1/logs",
        "/otlp/v1/traces",
    ] {
        assert_eq!(server.post(path, JSON, b"{}").0, 404, "{path}");
    }
    server.wait_for_log("The path for OTLP spans is /v1/traces");
    assert_eq!(server.log().matches("vt stores traces only").count(), 2);
}

#[test]
fn access_control_does_not_hide_the_hint() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("users.toml");
    // The digest of "let me in".
    let digest = "992db5e2595725ef68eb5066e014da8c7f6baca0afa96f1021b56b66782133f2";
    let user = format!(
        "[[user]]\nname = \"shop\"\ntoken_sha256 = \"{digest}\"\npermissions = [\"insert\"]\ntenants = [\"*\"]\n"
    );
    fs::write(&users, user).unwrap();
    let server = ServerOptions::default().flag(path_flag("auth.config", &users)).start();
    let (status, message) = server.post("/api/v2/spans", JSON, b"[]");
    assert!(
        status == 401 && message.contains("--zipkin.listenAddr"),
        "{status} {message}"
    );
}
