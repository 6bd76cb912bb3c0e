//! More idle clients connect than the process has file descriptors.

use crate::trace_span_count;
use std::net::TcpStream;
use std::time::Instant;
use tests::process::{ServerOptions, TEST_TIMEOUT};
use tests::sample;

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
/// Equal to the open file limit of the process.
const CLIENTS: usize = 300;

#[test]
fn idle_connections_do_not_exhaust_file_descriptors() {
    let limit = format!("--nofile={CLIENTS}");
    let server = ServerOptions::default().prefix(["prlimit", &limit]).start();
    server.send_otlp_json(&sample::trace(TRACE, "shop", 5));
    // Some of them are disconnected immediately.
    let idle: Vec<_> = (0..CLIENTS).map(|_| TcpStream::connect(server.http_addr())).collect();
    drop(idle);
    let deadline = Instant::now() + TEST_TIMEOUT;
    while server.try_get("/health").is_none() {
        assert!(Instant::now() < deadline, "{}", server.log());
        std::thread::yield_now();
    }
    let (status, body) = server.post("/internal/force_flush", "", b"");
    assert_eq!(status, 200, "{body}");
    assert_eq!(trace_span_count(&server, TRACE), 5);
    let log = server.log();
    assert!(
        !log.contains("cannot accept a connection"),
        "the server ran out of file descriptors: {log}"
    );
}
