//! Connections that bring no request to its end, or no request at all: others are served beside them.

use super::bad_input::{MIB, PROTOBUF, assert_unharmed, post_spans, span};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use tests::load::{Random, request_of};
use tests::process::{Options, PATIENCE, Server};

#[test]
fn slow_bodies() {
    let server = Options::default().flag("--insert.readTimeout=3s").start();
    let head =
        format!("POST /v1/traces HTTP/1.1\r\nHost: x\r\nContent-Type: {PROTOBUF}\r\nContent-Length: 1000\r\n\r\n");
    let begin = || {
        let mut stream = connect(server.http_addr());
        stream.write_all(head.as_bytes()).expect("send");
        stream.write_all(b"\x0a\x20").expect("send");
        stream
    };
    let slow: Vec<TcpStream> = (0..100).map(|_| begin()).collect();
    // Clients that go away in the middle.
    (0..50).for_each(|_| drop(begin()));
    // None of them is in the way of others.
    post_spans(&server, &[span(1)], &[]);
    for mut stream in slow {
        // It may have had its answer already.
        let _ = stream.shutdown(Shutdown::Write);
        let answer = read_to_end(&mut stream);
        let known = [
            "cannot read the request body",
            "the request body was not received within 3s",
        ];
        let refused = ["HTTP/1.1 400", "HTTP/1.1 504"]
            .iter()
            .any(|status| answer.starts_with(status))
            && known.iter().any(|text| answer.contains(text));
        assert!(refused || answer.is_empty(), "{answer}");
    }
    let answer = read_to_end(&mut begin());
    assert!(answer.starts_with("HTTP/1.1 504 "), "{answer}");
    let expected = "the request body was not received within 3s (--insert.readTimeout)";
    assert!(answer.contains(expected), "{answer}");
    assert_unharmed(server, &[1]);
}

fn connect(to: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(to).expect("connect");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream.set_write_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

/// All that comes until the other side ends or resets the connection.
fn read_to_end(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Ok(_) => {}
        Err(error) => assert_ne!(
            error.kind(),
            std::io::ErrorKind::WouldBlock,
            "the connection stays open"
        ),
    }
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn garbage_on_the_grpc_port() {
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
        // A frame of headers of 16 MiB
        [
            &preface[..],
            b"\0\0\0\x04\0\0\0\0\0",
            b"\xff\xff\xff\x01\x04\0\0\0\x01",
            &noise,
        ]
        .concat(),
        // 10,000 streams that are opened and reset
        [&preface[..], b"\0\0\0\x04\0\0\0\0\0", &resets(10_000)].concat(),
    ];
    for (number, bytes) in garbage.iter().enumerate() {
        let mut stream = connect(server.grpc_addr());
        // The other side may have had enough before the end.
        let _ = stream.write_all(bytes);
        let _ = stream.shutdown(Shutdown::Write);
        let answer = read_to_end(&mut stream);
        // "200 OK" alone is how gRPC says any error.
        let taken = answer.contains("200 OK") && !answer.contains("grpc-status: 12");
        assert!(!taken, "garbage {number}: {answer}");
    }
    // Connections that say nothing stay open meanwhile.
    let _silent: Vec<TcpStream> = (0..100).map(|_| connect(server.grpc_addr())).collect();
    grpc_requests(&server);
    assert_unharmed(server, &[1]);
}

/// Frames that open a stream each with no headers, and reset it.
fn resets(streams: u32) -> Vec<u8> {
    let frame = |n: u32| {
        let id = (2 * n + 1).to_be_bytes();
        [&b"\0\0\0\x01\x04"[..], &id, b"\0\0\x04\x03\0", &id, b"\0\0\0\x08"].concat()
    };
    (0..streams).flat_map(frame).collect()
}

/// Good, mixed and oversized requests by a real client.
fn grpc_requests(server: &Server) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let url = format!("http://{}", server.grpc_addr());
        let mut client = TraceServiceClient::connect(url).await.expect("connect");
        let mut bad = span(2);
        bad.trace_id.clear();
        let answer = client
            .export(request_of("bad-input", vec![span(1), bad]))
            .await
            .expect("success");
        let partial = answer.into_inner().partial_success.expect("a partial success");
        assert_eq!(partial.rejected_spans, 1);
        assert!(
            partial.error_message.contains("trace id must be 16 bytes"),
            "{}",
            partial.error_message
        );
        let mut large = span(3);
        large.name = "x".repeat(70 * MIB);
        let status = client
            .export(request_of("bad-input", vec![large]))
            .await
            .expect_err("too large");
        assert_eq!(status.code(), tonic::Code::InvalidArgument, "{status}");
        assert!(status.message().contains("the body is larger than 64MiB"), "{status}");
    });
}
