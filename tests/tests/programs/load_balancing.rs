//! An exporter keeps its connection open, and a load balancer only distributes new connections. Servers therefore close
//! connections after a maximum age, so that a new server gets its share.

use super::bad_input::span;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Instant;
use tests::load::request_for_service;
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};

const INGESTED_SPANS_METRIC: &str = r#"vt_rows_ingested_total{type="opentelemetry_traces_otlpgrpc"}"#;

/// Starts a TCP proxy that forwards connections to `servers` in round-robin order, and returns its address.
fn start_load_balancer(servers: Vec<SocketAddr>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addr = listener.local_addr().expect("an address");
    thread::spawn(move || {
        for (client, server) in listener.incoming().zip(servers.iter().cycle()) {
            let client = client.expect("a client");
            let server = TcpStream::connect(server).expect("a server");
            for (from, to) in [(&client, &server), (&server, &client)] {
                let from = from.try_clone();
                let to = to.try_clone();
                let mut from = from.expect("a socket");
                let mut to = to.expect("a socket");
                thread::spawn(move || {
                    // Either end may have closed the connection.
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    addr
}

#[test]
fn a_new_server_gets_its_share_of_exporters_that_stay_connected() {
    let start = || ServerOptions::default().flag("--http.connTimeout=1s").start();
    let servers = [start(), start()];
    let received = |server: &Server| server.metric(INGESTED_SPANS_METRIC).unwrap_or_default();
    let addr = start_load_balancer(servers.iter().map(Server::grpc_addr).collect());
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let sent = runtime.block_on(async {
        let mut client = TraceServiceClient::connect(format!("http://{addr}"))
            .await
            .expect("connect");
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut sent = 0;
        // The second server receives no spans until the first connection is closed.
        while received(&servers[1]) == 0.0 {
            assert!(Instant::now() < deadline, "all of {sent} exports went to one server");
            sent += 1;
            let request = request_for_service("balanced", vec![span(sent)]);
            client
                .export(request)
                .await
                .expect("no export fails because a connection ends");
        }
        sent
    });
    assert!(received(&servers[0]) > 0.0);
    let both: f64 = servers.iter().map(received).sum();
    assert_eq!(both, sent as f64, "each span must arrive once");
}
