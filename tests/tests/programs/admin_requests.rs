//! Even without configured users or secrets, no request that changes or deletes data is accepted without credentials.
//! The tests try every route and gRPC method of every binary, as listed by the process itself. A new route that is open
//! to everyone must be listed here.

use crate::routes::{ALL_SOCKETS, LOG_ROUTES, grpc_methods, sockets};
use regex::Regex;
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use tests::cluster::ClusterLayout;
use tests::process::{Server, ServerBinary, ServerOptions, TEST_TIMEOUT};
use tests::vtctl::{vtctl, vtctl_json};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

/// Routes that are open to everyone, besides queries and ingestion, because they change no stored data.
const OPEN_ROUTES: &[&str] = &[
    "/internal/force_flush",
    "/internal/force_merge",
    "/internal/snapshot/list",
    "/select/ui/session",
    "/select/logsql",
    "/select/plan",
    // Like ingestion, it only adds spans.
    "/select/archive/{trace_id}",
    // Ingestion from exporters whose URL has no path, and from Zipkin clients, which may use any path.
    "/",
    "/{*path}",
    "/{*__private__axum_fallback}",
];

/// Path prefixes of the query and ingestion APIs.
const QUERY_AND_INGEST_PREFIXES: &[&str] = &[
    "/select/jaeger/",
    "/select/logsql/",
    "/select/mcp",
    "/.well-known/",
    "/select/prometheus/",
    "/select/tempo/",
    "/select/tenant_ids",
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
    // Calls between nodes are authenticated separately and tested below.
    "/vt.v1.",
];

/// The RPCs that storage nodes accept from insert nodes, select nodes and joining nodes, which have no credentials
/// unless a secret is configured. None of them deletes data.
const OPEN_NODE_RPCS: &[&str] = &[
    "Storage/Hello",
    "Storage/Write",
    "Storage/WriteBatches",
    "Storage/Hint",
    "Storage/MirroredHint",
    "Storage/ReportSlow",
    "Storage/Mark",
    "Storage/BindName",
    "Storage/TakeDuty",
    "Storage/StoreCheckpoint",
    "Storage/LoadCheckpoint",
    "Storage/RevokeSessions",
    "Storage/Exchange",
    "Storage/Query",
    "Storage/Kept",
    "Storage/Snapshot",
    "Storage/Watch",
    "Raft/Introduce",
    "Raft/Join",
];

/// Returns the status of a request without credentials.
fn unauthenticated_status(addr: SocketAddr, method: &str, path: &str) -> u16 {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let head = "Host: node\r\nContent-Type: application/json\r\nContent-Length: 2\r\nConnection: close";
    write!(stream, "{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{{}}").unwrap();
    let mut line = [0; 12];
    stream.read_exact(&mut line).unwrap();
    String::from_utf8_lossy(&line)[9..].parse().unwrap()
}

/// Tries all routes of a process, and returns those that rejected a request without credentials.
fn protected_routes(server: &Server) -> BTreeSet<String> {
    let parameter = Regex::new("\\{[^}]*\\}").unwrap();
    let mut protected = BTreeSet::new();
    let sockets = sockets(server).into_iter();
    for (addr, route) in sockets.flat_map(|socket| socket.routes.into_iter().map(move |route| (socket.addr, route))) {
        let is_open =
            OPEN_ROUTES.contains(&&*route) || QUERY_AND_INGEST_PREFIXES.iter().any(|start| route.starts_with(start));
        if is_open {
            continue;
        }
        let path = parameter.replace_all(&route, "x");
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            match unauthenticated_status(addr, method, &path) {
                404 | 405 => {}
                401 => _ = protected.insert(route.clone()),
                other => panic!("{method} {route} returned {other} without credentials"),
            }
        }
    }
    protected
}

#[test]
fn no_binary_accepts_admin_requests_without_credentials() {
    let to_set = |paths: &[&str]| -> BTreeSet<String> { paths.iter().map(|path| (*path).to_owned()).collect() };
    let single = ALL_SOCKETS
        .iter()
        .fold(ServerOptions::default().flag(LOG_ROUTES), ServerOptions::flag)
        .start();
    let protected = protected_routes(&single);
    let snapshots = [
        "/internal/snapshot/prepare",
        "/internal/snapshot/create",
        "/internal/snapshot/delete",
    ];
    let store_routes = ["/internal/damage/accept", "/internal/queries/end"];
    assert!(
        protected.is_superset(&to_set(&[&snapshots[..], &store_routes].concat())),
        "{protected:?}"
    );

    let flags = vec![LOG_ROUTES.to_owned()];
    let layout = ClusterLayout {
        storage: 1,
        storage_flags: flags.clone(),
        insert_flags: flags.clone(),
        select_flags: flags,
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(1).start();
    // The token changes when the members agree on a shared one.
    wait_for_member_key(&cluster.storage[0]);
    let protected = protected_routes(&cluster.storage[0]);
    let cluster_routes = [
        "/cluster/settings",
        "/cluster/drain",
        "/cluster/remove",
        "/cluster/repair",
        "/cluster/join",
    ];
    assert!(
        protected.is_superset(&to_set(&[&cluster_routes[..], &snapshots, &store_routes].concat())),
        "{protected:?}"
    );
    let erasure_suffixes = ["", "/count", "/spans", "/again", "/{number}/withdraw"];
    let mut select_routes: BTreeSet<String> = erasure_suffixes.map(|path| format!("/select/erase{path}")).into();
    let retention_actions = ["try", "set", "off", "undo", "redo", "confirm"];
    select_routes.extend(retention_actions.map(|path| format!("/select/retention/{path}")));
    select_routes.insert("/internal/queries/end".to_owned());
    assert_eq!(protected_routes(&cluster.select[0]), select_routes);
    // Without a secret, storage nodes cannot distinguish a select node from any other client.
    let (status, body) = cluster.select[0].get("/select/erase");
    assert!(status == 502 && body.contains("--cluster.secretFile"), "{body}");
    assert_eq!(protected_routes(&cluster.insert[0]), to_set(&[]));
}

/// Returns the status of an RPC from an unauthenticated client that knows the protocol version and the cluster id,
/// which is public.
async fn call_unauthenticated(server: &Server, method: &str) -> Code {
    let channel = Endpoint::from_shared(server.url("")).unwrap().connect().await.unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let status = server.get_json("/cluster/status");
    let mut request = Request::new(());
    request.metadata_mut().insert("vt-protocol", "1".parse().unwrap());
    request
        .metadata_mut()
        .insert("vt-cluster", status["cluster"].as_str().unwrap().parse().unwrap());
    let path = PathAndQuery::try_from(format!("/vt.v1.{method}")).unwrap();
    let response = client.unary::<(), (), _>(request, path, ProstCodec::default());
    match tokio::time::timeout(Duration::from_secs(5), response).await {
        Ok(response) => response.map_or_else(|status| status.code(), |_| Code::Ok),
        // An open stream means that the call was accepted, because rejections are immediate.
        Err(_) => Code::DeadlineExceeded,
    }
}

fn wait_for_member_key(server: &Server) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let deadline = Instant::now() + TEST_TIMEOUT;
    while runtime.block_on(call_unauthenticated(server, "Raft/Forward")) != Code::Unauthenticated {
        assert!(
            Instant::now() < deadline,
            "calls between members do not require authentication"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn storage_nodes_accept_admin_rpcs_only_from_members() {
    let node = ServerOptions::for_binary(ServerBinary::Storage).start();
    wait_for_member_key(&node);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let calls = grpc_methods("common/proto/vt/v1");
    assert!(calls.len() > 20, "{calls:?}");
    for name in calls.iter().map(|path| path.trim_start_matches("/vt.v1.")) {
        let is_rejected = runtime.block_on(call_unauthenticated(&node, name)) == Code::Unauthenticated;
        assert_eq!(is_rejected, !OPEN_NODE_RPCS.contains(&name), "{name}");
    }
}

#[test]
fn vtctl_finds_the_token_on_the_host_and_a_remote_client_does_not() {
    let cluster = ClusterLayout::default().start();
    cluster.wait_in_sync();
    // Use another address of the same host. The token of any member is valid there.
    let addr = cluster.storage[1].http_addr().to_string();
    let changed = vtctl(&["settings", "retention=30d", "--yes", "--addr", &addr], &[]);
    assert!(changed.status.success(), "{changed:?}");
    wait_for_member_key(&cluster.storage[0]);
    let created = vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
    assert_eq!(created["members"].as_array().map(Vec::len), Some(3), "{created}");

    // Send no token, like a client on another host, which cannot read the file.
    let token_file = |index: usize| cluster.storage[index].data_dir().join("operator.token");
    let token = std::fs::read_to_string(token_file(0)).unwrap();
    let (status, body) = cluster.storage[0].post("/cluster/settings", "text/plain", b"{\"retention\":\"1d\"}");
    assert!(
        status == 401 && body.contains(&token_file(0).display().to_string()),
        "{body}"
    );
    assert!(!body.contains(token.trim_end()), "{body}");
    // All members accept the same token, even without a secret.
    for node in &cluster.storage {
        let header = format!("Bearer {}", token.trim_end());
        let operator = node.with_headers(&[("Authorization", &header)]);
        assert_eq!(operator.post("/cluster/transfers/resume", "text/plain", b"").0, 200);
    }
}

#[test]
fn a_single_node_recreates_a_deleted_admin_token() {
    let node = Server::new();
    let addr = node.http_addr().to_string();
    let file = node.data_dir().join("operator.token");
    std::fs::remove_file(&file).unwrap();
    let created = vtctl(&["snapshot", "create", "monday", "--addr", &addr], &[]);
    assert!(created.status.success(), "{created:?}");
    assert!(file.exists());
    let listed = vtctl(&["snapshot", "list", "--addr", &addr], &[]);
    assert!(listed.stdout.contains("monday"), "{listed:?}");
}

#[test]
fn the_vtctl_handshake_is_not_counted_as_a_rejection_but_a_wrong_token_is() {
    let node = Server::new();
    let rejections = || {
        node.metric(r#"vt_requests_refused_total{reason="no operator"}"#)
            .unwrap_or(0.0)
    };
    let created = vtctl(
        &["snapshot", "create", "monday", "--addr", &node.http_addr().to_string()],
        &[],
    );
    assert!(created.status.success(), "{created:?}");
    assert_eq!(rejections(), 0.0);
    assert!(!node.log().contains("rejected a"), "{}", node.log());

    let delete = "/internal/snapshot/delete?name=monday";
    let handshake = ("vt-operator-handshake", "1");
    assert_eq!(node.with_headers(&[handshake]).post(delete, "text/plain", b"").0, 401);
    assert_eq!(rejections(), 0.0);
    let with_wrong_token = node.with_headers(&[handshake, ("Authorization", "Bearer wrong")]);
    assert_eq!(with_wrong_token.post(delete, "text/plain", b"").0, 401);
    assert_eq!(node.post(delete, "text/plain", b"").0, 401);
    assert_eq!(rejections(), 2.0);
}
