//! Without users, nobody on another host reads spans without the query token, and nodes authenticate each other.
//!
//! An exposed server listens on 0.0.0.0, and the tests call it at 127.0.0.1: the peer's address must not matter.

use crate::{path_flag, sha256, trace_span_count};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tests::cluster::{SECRET, next_loopback_addr};
use tests::process::{Client, Server, ServerBinary, ServerOptions};
use tests::sample;
use tests::vtctl::vtctl;
use tests::wait::eventually;

const EXPOSED: &str = "--httpListenAddr=0.0.0.0:0";
const QUERY: &str = "/select/jaeger/api/services";
const TRACE: &str = "5b8efff798038103d269b633813fc60c";

fn read_token(path: &Path) -> String {
    fs::read_to_string(path).unwrap().trim_end().to_owned()
}

fn with_token(server: &Server, token: &str) -> Client {
    server.with_headers(&[("Authorization", &format!("Bearer {token}"))])
}

/// Returns the file that the rejection of a query names.
fn token_file(server: &Server) -> PathBuf {
    let (status, message) = server.get(QUERY);
    assert!(
        status == 401 && message.contains("--auth.anonymousQueries"),
        "{message}"
    );
    let path = message.split(' ').find(|word| word.starts_with('/'));
    path.unwrap().into()
}

/// Returns the error with which the server refuses to start.
fn startup_error(options: ServerOptions) -> String {
    let finished = options.run();
    assert_eq!(finished.status.code(), Some(1), "{}", finished.stderr);
    finished.stderr.lines().last().unwrap().to_owned()
}

/// Signs in to the web UI, and returns the cookie.
fn sign_in(server: &Server, token: &str) -> Option<String> {
    let response = tests::http::client()
        .post(server.url("/select/ui/session"))
        .form(&[("password", token)])
        .send();
    let response = response.ok()?.error_for_status().ok()?;
    let cookie = response.headers()["set-cookie"].to_str().unwrap();
    cookie.split(';').next().map(str::to_owned)
}

#[test]
fn an_exposed_server_accepts_spans_from_anyone_and_queries_with_its_token() {
    let mut server = ServerOptions::default().flag(EXPOSED).start();
    // Exporters may have credentials that are meant for a proxy.
    with_token(&server, "for a proxy").send_otlp_json(&sample::trace(TRACE, "shop", 1));
    for path in ["/health", "/-/ready", "/metrics", "/ui/"] {
        assert_eq!(server.get(path).0, 200, "{path}");
    }
    let file = token_file(&server);
    assert_eq!(file, server.data_dir().join("query.token"));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let token = read_token(&file);
    let cookie = sign_in(&server, &token).unwrap();
    assert_eq!(sign_in(&server, ""), None);
    assert!(!server.log().contains(&token));

    assert!(server.stop().success());
    server.start_again();
    let basic = |password: &str| format!("Basic {}", STANDARD.encode(format!("anyone:{password}")));
    for (header, value, expected) in [
        ("Authorization", format!("Bearer {token}"), 200),
        ("Authorization", basic(&token), 200),
        ("Authorization", server.admin_authorization().unwrap(), 200),
        ("Cookie", cookie, 200),
        ("Authorization", format!("Bearer {token}0"), 401),
        ("Authorization", basic(""), 401),
        ("Authorization", "Operator 1.2 3".to_owned(), 401),
    ] {
        let (status, body) = server.with_headers(&[(header, &value)]).get(QUERY);
        assert_eq!(
            (status, body.contains("\"shop\"")),
            (expected, expected == 200),
            "{value}"
        );
    }

    let (status, message) = with_token(&server, &token).post("/internal/snapshot/create", "application/json", b"{}");
    assert!(status == 401 && message.contains("admin token"), "{message}");
    // On the server's host, vtctl signs with the admin token, which is not a rejection.
    let refused = || server.metric("vt_requests_refused_total{reason=\"unauthenticated\"}");
    let refused_before = refused();
    let addr = server.http_addr().to_string();
    for command in [&["get", QUERY][..], &["snapshot", "create", "monday"]] {
        let finished = vtctl(&[command, &["--addr", &addr]].concat(), &[]);
        assert!(finished.status.success(), "{}", finished.stderr);
    }
    assert_eq!(refused(), refused_before);
}

#[test]
fn one_exposed_query_listener_closes_all() {
    let server = ServerOptions::default().flag("--jaeger.listenAddr=0.0.0.0:0").start();
    assert_eq!(server.get(QUERY).0, 401);
}

#[test]
fn one_flag_opens_queries() {
    let options = ServerOptions::default().flag(EXPOSED);
    let server = options.flag("--auth.anonymousQueries").start();
    server.send_otlp_json(&sample::trace(TRACE, "shop", 1));
    assert_eq!(trace_span_count(&server, TRACE), 1);
    assert_eq!(
        server.post("/internal/snapshot/create", "application/json", b"{}").0,
        401
    );
}

#[test]
fn a_named_token_applies_on_loopback_and_a_new_one_ends_its_sessions() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    let options = ServerOptions::default().flag(path_flag("auth.queryTokenFile", &file));
    let server = options.clone().start();
    server.wait_for_log("generated a new query token");
    assert_eq!(token_file(&server), file);
    let old = read_token(&file);
    let browser = server.with_headers(&[("Cookie", &sign_in(&server, &old).unwrap())]);
    assert_eq!(browser.get(QUERY).0, 200);

    let new = "a new and long token";
    fs::write(&file, new).unwrap();
    eventually(|| with_token(&server, new).get_ok(QUERY));
    for (authorization, problem) in [(format!("Bearer {old}"), "the token is wrong"), (old, "Bearer TOKEN")] {
        let (status, message) = server.with_headers(&[("Authorization", &authorization)]).get(QUERY);
        assert!(status == 401 && message.contains(problem), "{message}");
    }
    assert_eq!(browser.get(QUERY).0, 401);

    for weak in ["", "hunter2"] {
        fs::write(&file, weak).unwrap();
        assert!(startup_error(options.clone()).contains("at least 16 characters"));
    }
}

#[test]
fn exposed_select_nodes_share_a_token_and_storage_nodes_hide_their_queries() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    fs::write(&secret, SECRET).unwrap();
    let exposed = |binary| ServerOptions::for_binary(binary).flag(path_flag("cluster.secretFile", &secret));
    let port = free_port();
    let node = exposed(ServerBinary::Storage)
        .flag(format!("--httpListenAddr=0.0.0.0:{port}"))
        .flag(format!("--cluster.advertiseAddr=127.0.0.1:{port}"))
        .flag("--replicationFactor=1")
        .flag("--debug.slots=4")
        .start();
    let select = exposed(ServerBinary::Select).flag(EXPOSED);
    let select = select.flag(format!("--storageNode=127.0.0.1:{port}"));
    let [first, second] = [select.clone().start(), select.start()];
    let token = read_token(&token_file(&first));
    for select in [&first, &second] {
        eventually(|| with_token(select, &token).get_ok(QUERY));
    }
    assert_eq!(with_token(&node, &token).get("/internal/queries").0, 401);
    assert_eq!(node.get("/cluster/members").0, 200);
    assert_eq!(node.get("/internal/queries").0, 401);
    let admin = node.with_headers(&[("Authorization", &node.admin_authorization().unwrap())]);
    assert_eq!(admin.get("/internal/queries").0, 200);
}

fn free_port() -> u16 {
    let listener = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
    listener.local_addr().unwrap().port()
}

#[test]
fn a_node_that_is_exposed_or_has_users_needs_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("users.toml");
    let user = format!(
        "[[user]]\nname = 'ann'\ntoken_sha256 = '{}'\npermissions = ['admin']",
        sha256("ann")
    );
    fs::write(&users, user).unwrap();
    let data = dir.path().join("data");
    let storage_node = format!("--storageNode={}", next_loopback_addr());
    for reason in [EXPOSED.to_owned(), path_flag("auth.config", &users)] {
        for (binary, flag) in [
            (ServerBinary::Storage, "--cluster.secretOptional"),
            (ServerBinary::Insert, storage_node.as_str()),
            (ServerBinary::Select, storage_node.as_str()),
        ] {
            let options = ServerOptions::for_binary(binary).data_dir(&data);
            let error = startup_error(options.flag(flag).flag(&reason));
            assert!(error.contains("set --cluster.secretFile"), "{error}");
        }
    }
    assert!(!data.exists(), "a refused start changes no data");
}

#[test]
fn a_node_of_a_cluster_on_other_hosts_does_not_start_on_loopback_by_default() {
    let storage = || ServerOptions::for_binary(ServerBinary::Storage);
    for options in [
        storage().flag("--cluster.peers=127.0.0.1:1,s2.invalid:1"),
        storage().flag("--cluster.advertiseAddr=s2.invalid:1"),
        ServerOptions::for_binary(ServerBinary::Insert).flag("--storageNode=s2.invalid:1"),
    ] {
        let error = startup_error(options.default_addrs());
        assert!(
            error.contains("s2.invalid:1") && error.contains("set --listenOnAllInterfaces"),
            "{error}"
        );
    }
}
