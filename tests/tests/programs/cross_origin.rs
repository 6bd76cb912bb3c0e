//! A web page from another site can neither read nor send spans through the browser of someone who can reach a server
//! without authentication.

use crate::routes::ALL_SOCKETS;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};

const SERVICES: &str = "/select/jaeger/api/services";
const BROWSER: &str = "Connection: keep-alive\r\nAccept-Language: en\r\nUser-Agent: Mozilla/5.0";

/// Sends a GET request, and returns the status line and headers of the response in lowercase.
fn get_response_head(server: &Server, path: &str, headers: &str) -> String {
    response_head(server.http_addr(), &format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n"))
}

fn response_head(addr: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        head.extend(byte);
    }
    String::from_utf8(head).unwrap().to_ascii_lowercase()
}

#[test]
fn only_configured_origins_can_read_responses() {
    let allowed = "Host: localhost\r\nOrigin: https://portal.example";
    let other = "Host: localhost\r\nOrigin: https://evil.example";
    let closed = Server::new();
    let open = ServerOptions::default()
        .flag("--http.corsOrigins=https://portal.example")
        .start();
    for (server, headers, is_shared) in [(&closed, allowed, false), (&open, other, false), (&open, allowed, true)] {
        for path in [
            SERVICES,
            "/jaeger/api/services",
            "/select/logsql/query?query=*",
            "/metrics",
            "/flags",
        ] {
            let response = get_response_head(server, path, headers);
            let is_shared = is_shared && !["/metrics", "/flags"].contains(&path);
            assert_eq!(
                &response[9..12],
                if is_shared { "200" } else { "403" },
                "{path}: {response}"
            );
            assert_eq!(
                response.contains("access-control-allow-origin: https://portal.example"),
                is_shared,
                "{path}: {response}"
            );
            assert!(
                !response.contains("access-control-allow-origin: *"),
                "{path}: {response}"
            );
        }
    }
}

#[test]
fn dns_rebinding_is_rejected() {
    let server = ServerOptions::default()
        .flag("--http.hostNames=traces.example.com")
        .start();
    let status = |host: &str, headers: &str| {
        get_response_head(&server, SERVICES, &format!("Host: {host}\r\n{headers}"))[9..12].to_owned()
    };
    assert_eq!(status("evil.example:10428", BROWSER), "421");
    for known in [
        "traces.example.com",
        "localhost:10428",
        "127.0.0.1",
        "vt.tracing.svc:10428",
    ] {
        assert_eq!(status(known, BROWSER), "200", "{known}");
    }
    // Non-browser clients may use any host name, because they only connect where their user tells them to.
    assert_eq!(status("other.example", "User-Agent: Grafana/12"), "200");
}

#[test]
fn only_configured_origins_can_send_spans_on_every_port() {
    let options = ServerOptions::default().flag("--http.corsOrigins=http://shop.example");
    let server = ALL_SOCKETS.iter().fold(options, ServerOptions::flag).start();
    // A Thrift batch with a process named `a` and no spans.
    let jaeger_batch = "\x0c\0\x01\x0b\0\x01\0\0\0\x01a\0\x0f\0\x02\x0c\0\0\0\0\0";
    for (listener, path, content_type, body) in [
        ("http", "/v1/traces", "application/json", "{}"),
        ("otlp-grpc", "/v1/traces", "application/json", "{}"),
        ("zipkin", "/api/v2/spans", "application/json", "[]"),
        ("jaeger-http", "/api/traces", "application/x-thrift", jaeger_batch),
    ] {
        // The sender does not depend on the host name under which it reaches the server.
        for (origin, expected) in [
            ("shop.example", "20"),
            ("evil.example", "403"),
            ("traces.example", "421"),
        ] {
            let request = format!(
                "POST {path} HTTP/1.1\r\nHost: traces.example\r\nOrigin: http://{origin}\r\n{BROWSER}\r\n\
                 Content-Type: {content_type}\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            let response = response_head(server.listener(listener), &request);
            assert!(response[9..].starts_with(expected), "{listener} {origin}: {response}");
            let is_shared = response.contains("access-control-allow-origin");
            assert_eq!(is_shared, origin == "shop.example", "{listener} {origin}: {response}");
        }
    }
}
