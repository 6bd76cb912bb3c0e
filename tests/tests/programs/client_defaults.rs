//! Clients with their default headers and settings, and with the usual mistakes.

use std::io::Write as _;
use std::net::TcpStream;
use tests::process::{Server, ServerOptions};
use tests::sample;

const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";
const BROWSER_ENCODINGS: &str = "gzip, deflate, br, zstd";

fn content_encoding(server: &Server, path: &str, accepted: &str) -> String {
    let response = tests::http::client()
        .get(server.url(path))
        .header("accept-encoding", accepted)
        .send()
        .unwrap()
        .error_for_status()
        .unwrap();
    let encoding = response.headers().get("content-encoding");
    encoding.map_or("", |value| value.to_str().unwrap()).to_owned()
}

#[test]
fn grafana_can_decode_the_responses_to_a_browsers_header() {
    let server = ServerOptions::default().start();
    server.send_otlp_json(&sample::trace(TRACE, "shop", 20));
    for (path, expected) in [
        ("/select/jaeger/api/services", ""),
        ("/select/jaeger/api/services/shop/operations", ""),
        ("/select/jaeger/api/v3/operations?service=shop", ""),
        ("/select/jaeger/api/traces?service=shop", "gzip"),
        ("/select/prometheus/api/v1/label/span_name/values", "gzip"),
        ("/select/tempo/api/v2/search/tags", "gzip"),
        ("/select/logsql/query?query=*", "gzip"),
    ] {
        assert_eq!(content_encoding(&server, path, BROWSER_ENCODINGS), expected, "{path}");
        for accepted in ["zstd", "gzip;q=0, zstd"] {
            assert_eq!(content_encoding(&server, path, accepted), "zstd", "{path}");
        }
    }
}

#[test]
fn wrong_urls_get_a_diagnosis() {
    let server = ServerOptions::default().start();
    for (path, prefix) in [
        ("/api/traces?service=shop", "/select/jaeger"),
        ("/select/api/services", "/select/jaeger"),
        ("/api/echo", "/select/tempo"),
        ("/api/v1/query?query=1", "/select/prometheus"),
    ] {
        let (_, message) = server.get(path);
        assert!(message.contains(prefix), "{path}: {message}");
    }

    let lost = || server.metric(r#"vt_insert_requests_lost_total{reason="wrong path"}"#);
    assert_eq!(lost(), Some(0.0));
    assert_eq!(server.post("/otlp/v1/traces", "application/json", b"{}").0, 404);
    assert_eq!(lost(), Some(1.0));

    let mut stream = TcpStream::connect(server.grpc_addr()).unwrap();
    stream.write_all(b"\x16\x03\x01\x02\x00\x01").unwrap();
    server.wait_for_log("the client uses TLS, but this port does not");
}

#[test]
fn csv_is_fully_escaped_only_for_browsers_and_on_request() {
    let server = ServerOptions::default().start();
    server.send_otlp_json(&sample::trace(TRACE, "@scope/shop", 1));
    for (agent, parameter, expected) in [
        ("curl/8", "", "@scope/shop"),
        ("curl/8", "&raw=0", "'@scope/shop"),
        ("Mozilla/5.0", "", "'@scope/shop"),
        ("Mozilla/5.0", "&raw=1", "@scope/shop"),
    ] {
        let path = format!("/select/logsql/query?format=csv&query=*%7Cfields+resource_attr:service.name{parameter}");
        let (_, csv) = server.with_headers(&[("user-agent", agent)]).get(&path);
        assert_eq!(csv.lines().last(), Some(expected), "{agent}{parameter}");
    }
}
