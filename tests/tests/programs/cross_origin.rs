//! A web page from another site cannot read spans through the browser of someone who can reach a server without
//! authentication.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};

const SERVICES: &str = "/select/jaeger/api/services";

/// Sends a GET request, and returns the status line and headers of the response in lowercase.
fn get_response_head(server: &Server, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(server.http_addr()).unwrap();
    stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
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
            assert!(response.starts_with("http/1.1 200"), "{path}: {response}");
            let is_shared = is_shared && !["/metrics", "/flags"].contains(&path);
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
    const BROWSER: &str = "Connection: keep-alive\r\nAccept-Language: en\r\nUser-Agent: Mozilla/5.0";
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
