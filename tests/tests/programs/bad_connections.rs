//! Connections that never finish a request, or never send one. Other clients must still be served.

use super::bad_input::{MIB, PROTOBUF, assert_healthy, post_spans, span};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use tests::load::{Random, request_for_service};
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};

#[test]
fn slow_request_bodies_time_out_without_blocking_others() {
    let server = ServerOptions::default().flag("--insert.readTimeout=3s").start();
    let head =
        format!("POST /v1/traces HTTP/1.1\r\nHost: x\r\nContent-Type: {PROTOBUF}\r\nContent-Length: 1000\r\n\r\n");
    let start_request = || {
        let mut stream = connect(server.http_addr());
        stream.write_all(head.as_bytes()).expect("send");
        stream.write_all(b"\x0a\x20").expect("send");
        stream
    };
    let slow: Vec<TcpStream> = (0..100).map(|_| start_request()).collect();
    // Clients that disconnect in the middle of a request.
    (0..50).for_each(|_| drop(start_request()));
    // None of them blocks other clients.
    post_spans(&server, &[span(1)], &[]);
    for mut stream in slow {
        // The server may have responded already.
        let _ = stream.shutdown(Shutdown::Write);
        let response = read_to_end(&mut stream);
        let expected_messages = [
            "cannot read the request body",
            "the request body was not received within 3s",
        ];
        let is_rejected = ["HTTP/1.1 400", "HTTP/1.1 504"]
            .iter()
            .any(|status| response.starts_with(status))
            && expected_messages.iter().any(|text| response.contains(text));
        assert!(is_rejected || response.is_empty(), "{response}");
    }
    let response = read_to_end(&mut start_request());
    assert!(response.starts_with("HTTP/1.1 504 "), "{response}");
    let expected = "the request body was not received within 3s (--insert.readTimeout)";
    assert!(response.contains(expected), "{response}");
    assert_healthy(server, &[1]);
}

fn connect(addr: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(addr).expect("connect");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a timeout");
    stream.set_write_timeout(Some(TEST_TIMEOUT)).expect("a timeout");
    stream
}

/// Reads until the peer closes or resets the connection.
fn read_to_end(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    match stream.read_to_end(&mut response) {
        Ok(_) => {}
        Err(error) => assert_ne!(
            error.kind(),
            std::io::ErrorKind::WouldBlock,
            "the connection stays open"
        ),
    }
    String::from_utf8_lossy(&response).into_owned()
}

#[test]
fn garbage_on_the_grpc_port_is_rejected() {
    let server = Server::new();
    let mut random = Random::new(1);
    let noise: Vec<u8> = (0..100_000).map(|_| random.below(256) as u8).collect();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let garbage = [
        noise.clone(),
        b"\0".repeat(100_000),
        b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".to_vec(),
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(),
        preface[..10].to_vec(),
        [preface, &noise[..]].concat(),
        // A HEADERS frame of 16 MiB
        [
            &preface[..],
            b"\0\0\0\x04\0\0\0\0\0",
            b"\xff\xff\xff\x01\x04\0\0\0\x01",
            &noise,
        ]
        .concat(),
        // 10,000 streams that are opened and reset
        [&preface[..], b"\0\0\0\x04\0\0\0\0\0", &open_and_reset_frames(10_000)].concat(),
    ];
    for (number, bytes) in garbage.iter().enumerate() {
        let mut stream = connect(server.grpc_addr());
        // The server may close the connection before everything is written.
        let _ = stream.write_all(bytes);
        let _ = stream.shutdown(Shutdown::Write);
        let response = read_to_end(&mut stream);
        // gRPC also reports errors with "200 OK", so check `grpc-status`.
        let is_accepted = response.contains("200 OK") && !response.contains("grpc-status: 12");
        assert!(!is_accepted, "garbage {number}: {response}");
    }
    // Idle connections stay open during the following requests.
    let _idle: Vec<TcpStream> = (0..100).map(|_| connect(server.grpc_addr())).collect();
    check_grpc_requests(&server);
    assert_healthy(server, &[1]);
}

/// Returns HTTP/2 frames that open each stream with empty headers and then reset it.
fn open_and_reset_frames(streams: u32) -> Vec<u8> {
    let frame = |n: u32| {
        let id = (2 * n + 1).to_be_bytes();
        [&b"\0\0\0\x01\x04"[..], &id, b"\0\0\x04\x03\0", &id, b"\0\0\0\x08"].concat()
    };
    (0..streams).flat_map(frame).collect()
}

/// Sends a partly invalid request and an oversized one with a real gRPC client.
fn check_grpc_requests(server: &Server) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let url = format!("http://{}", server.grpc_addr());
        let mut client = TraceServiceClient::connect(url).await.expect("connect");
        let mut bad = span(2);
        bad.trace_id.clear();
        let response = client
            .export(request_for_service("bad-input", vec![span(1), bad]))
            .await
            .expect("success");
        let partial = response.into_inner().partial_success.expect("a partial success");
        assert_eq!(partial.rejected_spans, 1);
        assert!(
            partial.error_message.contains("trace id must be 16 bytes"),
            "{}",
            partial.error_message
        );
        let mut large = span(3);
        large.name = "x".repeat(70 * MIB);
        let status = client
            .export(request_for_service("bad-input", vec![large]))
            .await
            .expect_err("too large");
        assert_eq!(status.code(), tonic::Code::InvalidArgument, "{status}");
        assert!(status.message().contains("the body is larger than 64MiB"), "{status}");
    });
}
