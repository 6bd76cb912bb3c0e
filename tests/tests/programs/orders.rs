//! Without users and secrets, nothing that changes or deletes is taken from who shows nothing: each route and call of each program is
//! tried, as the program itself names them. Whoever adds one that is for everybody lists it here.

use crate::routes::{ALL_SOCKETS, LOG_ROUTES, calls, sockets};
use regex::Regex;
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use tests::cluster::Layout;
use tests::process::{Options, PATIENCE, Program, Server};
use tests::vtctl::{vtctl, vtctl_json};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

/// What everybody may send, beside questions and spans: it changes nothing that is kept.
const HARMLESS: &[&str] = &[
    "/internal/force_flush",
    "/internal/force_merge",
    "/internal/snapshot/list",
    "/select/ui/session",
    "/select/logsql",
    // Spans of exporters whose URL has no path, and those that Zipkin's clients send to any.
    "/",
    "/{*path}",
    "/{*__private__axum_fallback}",
];

/// Where questions are asked and spans are sent, by the beginnings of paths.
const QUESTIONS_AND_SPANS: &[&str] = &[
    "/select/jaeger/",
    "/select/logsql/",
    "/select/mcp",
    "/.well-known/",
    "/select/prometheus/",
    "/select/tempo/",
    "/select/ui/",
    "/jaeger/",
    "/api/",
    "/insert/",
    "/v1/",
    "/v1development/",
    "/opentelemetry.proto.collector.",
    "/jaeger.api_v2.",
    "/jaeger.api_v3.",
    "/jaeger.storage.v2.",
    "/tempopb.StreamingQuerier/",
    "/zipkin.proto3.SpanService/",
    "/grpc.health.v1.Health/",
    // Nodes have a guard of their own: see below.
    "/vt.v1.",
];

/// What storage nodes take from insert and select nodes, and from nodes that are to be members, which have nothing to show without a
/// secret. None of it deletes anything.
const OF_OTHER_NODES: &[&str] = &[
    "Storage/Hello",
    "Storage/Write",
    "Storage/Hint",
    "Storage/Mark",
    "Storage/TakeDuty",
    "Storage/Exchange",
    "Storage/Query",
    "Storage/Kept",
    "Storage/Snapshot",
    "Storage/Watch",
    "Raft/Introduce",
    "Raft/Join",
];

/// The status of a request that shows nothing.
fn ask(addr: SocketAddr, method: &str, path: &str) -> u16 {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = "Host: node\r\nContent-Type: application/json\r\nContent-Length: 2\r\nConnection: close";
    write!(stream, "{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{{}}").unwrap();
    let mut line = [0; 12];
    stream.read_exact(&mut line).unwrap();
    String::from_utf8_lossy(&line)[9..].parse().unwrap()
}

/// Tries all routes of a program; gives those that refused an order.
fn try_all(server: &Server) -> BTreeSet<String> {
    let parameter = Regex::new("\\{[^}]*\\}").unwrap();
    let mut refused = BTreeSet::new();
    let sockets = sockets(server).into_iter();
    for (addr, route) in sockets.flat_map(|socket| socket.routes.into_iter().map(move |route| (socket.addr, route))) {
        let is_for_all =
            HARMLESS.contains(&&*route) || QUESTIONS_AND_SPANS.iter().any(|start| route.starts_with(start));
        if is_for_all {
            continue;
        }
        let path = parameter.replace_all(&route, "x");
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            match ask(addr, method, &path) {
                404 | 405 => {}
                401 => _ = refused.insert(route.clone()),
                other => panic!("{method} {route} is answered with {other} to who shows nothing"),
            }
        }
    }
    refused
}

#[test]
fn no_program_takes_orders_from_who_shows_nothing() {
    let own = |paths: &[&str]| -> BTreeSet<String> { paths.iter().map(|path| (*path).to_owned()).collect() };
    let single = ALL_SOCKETS
        .iter()
        .fold(Options::default().flag(LOG_ROUTES), Options::flag)
        .start();
    let refused = try_all(&single);
    let snapshots = [
        "/internal/snapshot/prepare",
        "/internal/snapshot/create",
        "/internal/snapshot/delete",
    ];
    let of_store = ["/internal/damage/accept", "/internal/queries/end"];
    assert!(
        refused.is_superset(&own(&[&snapshots[..], &of_store].concat())),
        "{refused:?}"
    );

    let flags = vec![LOG_ROUTES.to_owned()];
    let layout = Layout {
        storage: 1,
        storage_flags: flags.clone(),
        insert_flags: flags.clone(),
        select_flags: flags,
        ..Layout::default()
    };
    let cluster = layout.replication_factor(1).start();
    // Until the members have a token of all, snapshots are open.
    wait_for_key(&cluster.storage[0]);
    let refused = try_all(&cluster.storage[0]);
    let orders = [
        "/cluster/settings",
        "/cluster/drain",
        "/cluster/remove",
        "/cluster/repair",
        "/cluster/join",
    ];
    assert!(
        refused.is_superset(&own(&[&orders[..], &snapshots, &of_store].concat())),
        "{refused:?}"
    );
    let erasing = ["", "/count", "/spans", "/again", "/{number}/withdraw"];
    let mut of_select: BTreeSet<String> = erasing.map(|path| format!("/select/erase{path}")).into();
    let keeping = ["try", "set", "off", "undo", "redo", "confirm"];
    of_select.extend(keeping.map(|path| format!("/select/retention/{path}")));
    of_select.insert("/internal/queries/end".to_owned());
    assert_eq!(try_all(&cluster.select[0]), of_select);
    // Without a secret, storage nodes cannot tell a select node from a stranger.
    let (status, refused) = cluster.select[0].get("/select/erase");
    assert!(status == 502 && refused.contains("--cluster.secretFile"), "{refused}");
    assert_eq!(try_all(&cluster.insert[0]), own(&[]));
}

/// How a storage node answers a stranger who knows the protocol and the cluster, which it tells everybody.
async fn call(server: &Server, call: &str) -> Code {
    let channel = Endpoint::from_shared(server.url("")).unwrap().connect().await.unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let status = server.get_json("/cluster/status");
    let mut request = Request::new(());
    request.metadata_mut().insert("vt-protocol", "1".parse().unwrap());
    request
        .metadata_mut()
        .insert("vt-cluster", status["cluster"].as_str().unwrap().parse().unwrap());
    let path = PathAndQuery::try_from(format!("/vt.v1.{call}")).unwrap();
    let answer = client.unary::<(), (), _>(request, path, ProstCodec::default());
    match tokio::time::timeout(Duration::from_secs(5), answer).await {
        Ok(answer) => answer.map_or_else(|status| status.code(), |_| Code::Ok),
        // A stream that goes on: whoever is refused is told at once.
        Err(_) => Code::DeadlineExceeded,
    }
}

fn wait_for_key(server: &Server) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let deadline = Instant::now() + PATIENCE;
    while runtime.block_on(call(server, "Raft/Forward")) != Code::Unauthenticated {
        assert!(Instant::now() < deadline, "the members demand no key of each other");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn storage_nodes_take_orders_of_members_only() {
    let node = Options::of(Program::Storage).start();
    wait_for_key(&node);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let calls = calls("common/proto/vt/v1");
    assert!(calls.len() > 20, "{calls:?}");
    for name in calls.iter().map(|path| path.trim_start_matches("/vt.v1.")) {
        let is_refused = runtime.block_on(call(&node, name)) == Code::Unauthenticated;
        assert_eq!(is_refused, !OF_OTHER_NODES.contains(&name), "{name}");
    }
}

#[test]
fn vtctl_finds_the_token_on_the_host_and_a_stranger_does_not() {
    let cluster = Layout::default().start();
    cluster.wait_in_sync();
    // By another address of the host, where the token of another member is as good.
    let addr = cluster.storage[1].http_addr().to_string();
    let changed = vtctl(&["settings", "retention=30d", "--yes", "--addr", &addr], &[]);
    assert!(changed.status.success(), "{changed:?}");
    wait_for_key(&cluster.storage[0]);
    let made = vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
    assert_eq!(made["members"].as_array().map(Vec::len), Some(3), "{made}");

    // As on another host, where the file is not.
    let file = |at: usize| cluster.storage[at].data_dir().join("operator.token");
    let token = std::fs::read_to_string(file(0)).unwrap();
    let (status, refused) = cluster.storage[0].post("/cluster/settings", "text/plain", b"{\"retention\":\"1d\"}");
    assert!(
        status == 401 && refused.contains(&file(0).display().to_string()),
        "{refused}"
    );
    assert!(!refused.contains(token.trim_end()), "{refused}");
    // All members take the same one, also without a secret.
    for node in &cluster.storage {
        let header = format!("Bearer {}", token.trim_end());
        let operator = node.with_headers(&[("Authorization", &header)]);
        assert_eq!(operator.post("/cluster/transfers/resume", "text/plain", b"").0, 200);
    }
}

#[test]
fn a_lost_token_is_made_anew_and_single_nodes_have_one_too() {
    let node = Server::new();
    let (addr, file) = (node.http_addr().to_string(), node.data_dir().join("operator.token"));
    std::fs::remove_file(&file).unwrap();
    let made = vtctl(&["snapshot", "create", "monday", "--addr", &addr], &[]);
    assert!(made.status.success(), "{made:?}");
    assert!(file.exists());
    let listed = vtctl(&["snapshot", "list", "--addr", &addr], &[]);
    assert!(listed.stdout.contains("monday"), "{listed:?}");
}

#[test]
fn scripts_without_the_token_work_for_as_long_as_an_operator_lets_them() {
    let node = Options::default().flag("--auth.operatorTokenOptional").start();
    let create = "/internal/snapshot/create?name=monday";
    assert_eq!(node.post(create, "text/plain", b"").0, 200);
    assert_eq!(node.metric("vt_orders_without_token_total"), Some(1.0));
}

#[test]
fn the_handshake_of_vtctl_is_no_refusal_but_a_wrong_token_is() {
    let node = Server::new();
    let refusals = || {
        node.metric(r#"vt_requests_refused_total{reason="no operator"}"#)
            .unwrap_or(0.0)
    };
    let made = vtctl(
        &["snapshot", "create", "monday", "--addr", &node.http_addr().to_string()],
        &[],
    );
    assert!(made.status.success(), "{made:?}");
    assert_eq!(refusals(), 0.0);
    assert!(!node.log().contains("rejected a"), "{}", node.log());

    let delete = "/internal/snapshot/delete?name=monday";
    let handshake = ("vt-operator-handshake", "1");
    assert_eq!(node.with_headers(&[handshake]).post(delete, "text/plain", b"").0, 401);
    assert_eq!(refusals(), 0.0);
    let with_wrong_token = node.with_headers(&[handshake, ("Authorization", "Bearer wrong")]);
    assert_eq!(with_wrong_token.post(delete, "text/plain", b"").0, 401);
    assert_eq!(node.post(delete, "text/plain", b"").0, 401);
    assert_eq!(refusals(), 2.0);
}
