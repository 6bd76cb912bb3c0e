//! The `tenant_admin` permission is limited to its tenants. `admin` is not, and vt warns if it looks limited.

use crate::{path_flag, sha256};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::cluster::ClusterLayout;
use tests::process::{Client, Server, ServerOptions, TEST_TIMEOUT};
use tests::vtctl::vtctl;

const JSON: &str = "application/json";

/// Returns the flag for a users file in which each user's token is the user's name.
fn users_flag(dir: &TempDir) -> String {
    let users = [
        ("lead", "['select', 'tenant_admin']", "['1:0']"),
        ("root", "['select', 'admin']", "['*']"),
        ("legacy", "['select', 'admin']", "['1:0']"),
    ];
    let sections = users.map(|(name, rights, tenants)| {
        let digest = sha256(name);
        format!("[[user]]\nname = '{name}'\ntoken_sha256 = '{digest}'\npermissions = {rights}\ntenants = {tenants}\n")
    });
    let path = dir.path().join("users.toml");
    std::fs::write(&path, format!("open = ['health', 'metrics']\n{}", sections.concat())).unwrap();
    path_flag("auth.config", &path)
}

fn as_user(server: &Server, name: &str) -> Client {
    server.with_headers(&[("Authorization", &format!("Bearer {name}"))])
}

fn change_policy(client: &Client, request: &Value) -> (u16, String) {
    client.post("/cluster/tenants", JSON, request.to_string().as_bytes())
}

fn check_tenant_policies(server: &Server) {
    let lead = as_user(server, "lead");
    let root = as_user(server, "root");
    for tenant in ["1:0", "2:0"] {
        let (status, body) = change_policy(
            &root,
            &json!({"tenant": tenant, "retention": "20d", "max_bytes": "2GiB"}),
        );
        assert_eq!(status, 200, "{body}");
    }
    for (request, expected) in [
        (json!({"tenant": "2:0", "retention": "1d"}), 403),
        (json!({"tenant": "2:0", "retention": "1d", "dry_run": true}), 403),
        (json!({"tenant": "1:1", "retention": "1d"}), 403),
        (json!({"tenant": "1:0", "max_bytes": "3GiB"}), 403),
        (json!({"tenant": "1:0", "max_bytes": "none"}), 403),
        (json!({"tenant": "1:0", "max_bytes": "1GiB"}), 200),
        (json!({"tenant": "1", "retention": "10d"}), 200),
    ] {
        let (status, body) = change_policy(&lead, &request);
        assert_eq!(status, expected, "{request}: {body}");
        assert!(!body.contains("\"2:0\""), "{request}: {body}");
    }
    let policies = |client: &Client| -> Value {
        let listing = client.get_json("/cluster/tenants");
        let tenants = listing["tenants"].as_array().unwrap().iter();
        tenants
            .map(|tenant| json!([tenant["tenant_id"], tenant["retention_days"], tenant["max_bytes"]]))
            .collect()
    };
    assert_eq!(policies(&lead), json!([["1:0", 10, 1u64 << 30]]));
    assert_eq!(
        policies(&root),
        json!([["1:0", 10, 1u64 << 30], ["2:0", 20, 2u64 << 30]])
    );

    for path in ["/cluster/settings", "/cluster/status", "/flags", "/select/retention"] {
        assert_eq!(lead.get(path).0, 403, "{path}");
    }
    for path in ["/cluster/settings", "/internal/force_merge", "/internal/snapshot/list"] {
        assert_eq!(lead.post(path, JSON, b"{}").0, 403, "{path}");
    }
}

#[test]
fn a_tenant_admin_manages_only_the_policies_of_own_tenants() {
    let dir = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().flag(users_flag(&dir)).start();
    check_tenant_policies(&server);

    let token = dir.path().join("token");
    std::fs::write(&token, "lead").unwrap();
    let addr = server.http_addr().to_string();
    let token_flag = path_flag("bearerTokenFile", &token);
    let output = vtctl(
        &["tenants", "1:0", "retention=9d", "--yes", "--addr", &addr, &token_flag],
        &[],
    );
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn only_an_admin_extends_a_retention_beyond_the_cap() {
    let dir = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().flag(users_flag(&dir));
    let server = options.flag("--retention.maxForTenantAdmins=90d").start();
    for (user, request, expected) in [
        ("lead", json!({"tenant": "1:0", "retention": "90d"}), 200),
        ("lead", json!({"tenant": "1:0", "retention": "91d"}), 403),
        (
            "lead",
            json!({"tenant": "1:0", "retention": "91d", "dry_run": true}),
            403,
        ),
        ("root", json!({"tenant": "1:0", "retention": "300d"}), 200),
        ("lead", json!({"tenant": "1:0", "max_bytes": "1GiB"}), 200),
        ("lead", json!({"tenant": "1:0", "retention": "200d"}), 200),
        ("lead", json!({"tenant": "1:0", "retention": "300d"}), 403),
    ] {
        let (status, body) = change_policy(&as_user(&server, user), &request);
        assert_eq!(status, expected, "{user}, {request}: {body}");
        assert_eq!(body.contains("--retention.maxForTenantAdmins"), status == 403, "{body}");
    }
}

#[test]
fn a_storage_node_limits_tenant_admins_too() {
    let dir = tempfile::tempdir().unwrap();
    let layout = ClusterLayout {
        storage: 1,
        insert: 0,
        select: 0,
        replication_factor: 1,
        ..ClusterLayout::default()
    };
    let mut cluster = layout.with_secret(dir.path()).start();
    let node = &mut cluster.storage[0];
    node.stop();
    node.start_again_with_flag(users_flag(&dir));
    let deadline = Instant::now() + TEST_TIMEOUT;
    while node.get("/cluster/in_sync").0 != 200 {
        assert!(Instant::now() < deadline, "the node does not become ready");
        thread::sleep(Duration::from_millis(50));
    }
    check_tenant_policies(node);
    assert_eq!(as_user(node, "lead").get("/internal/queries").0, 200);
}

#[test]
fn a_tenant_admin_sees_and_cancels_only_the_queries_of_own_tenants() {
    let dir = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().flag(users_flag(&dir)).start();
    let _live_tails = [1, 2].map(|account| {
        let mut socket = TcpStream::connect(server.http_addr()).unwrap();
        let headers = format!("Host: localhost\r\nAuthorization: Bearer root\r\nAccountID: {account}");
        write!(socket, "GET /select/logsql/tail?query=* HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        socket
    });
    let queries = |user| {
        as_user(&server, user).get_json("/internal/queries")["queries"]
            .as_array()
            .unwrap()
            .clone()
    };
    let deadline = Instant::now() + TEST_TIMEOUT;
    while queries("root").len() < 2 {
        assert!(Instant::now() < deadline, "the live tails are not listed");
        thread::sleep(Duration::from_millis(20));
    }
    let [own] = <[Value; 1]>::try_from(queries("lead")).unwrap();
    assert_eq!(own["tenant"], "1:0");
    let other = queries("root")
        .into_iter()
        .find(|query| query["tenant"] == "2:0")
        .unwrap();
    let cancel = |user, query: &Value| {
        let body = json!({"id": query["id"]}).to_string();
        as_user(&server, user)
            .post("/internal/queries/end", JSON, body.as_bytes())
            .0
    };
    assert_eq!(
        [cancel("lead", &other), cancel("lead", &own), cancel("root", &other)],
        [404, 200, 200]
    );
}

#[test]
fn admin_with_a_tenant_list_stays_cluster_wide_and_causes_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().flag(users_flag(&dir)).start();
    let legacy = as_user(&server, "legacy");
    assert_eq!(
        change_policy(&legacy, &json!({"tenant": "2:0", "retention": "20d"})).0,
        200
    );

    assert!(server.wait_for_log("tenant_admin").contains("legacy"));
    let status = legacy.get_json("/select/ui/status");
    let texts = status["warnings"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|warning| warning["text"].as_str());
    let warnings: Vec<&str> = texts.filter(|text| text.contains("tenant_admin")).collect();
    assert!(
        matches!(warnings[..], [text] if text.starts_with("user \"legacy\"")),
        "{status}"
    );

    let lead = as_user(&server, "lead");
    assert_eq!(lead.get("/select/ui/status").0, 403);
    assert_eq!(
        lead.get_json("/select/ui/about")["rights"],
        json!(["select", "tenant_admin"])
    );
}
