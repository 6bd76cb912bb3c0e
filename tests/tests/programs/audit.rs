//! The audit log of running processes: which requests are logged, what each line contains, and what it must never
//! contain.

use crate::{path_flag, sha256};
use regex::Regex;
use serde_json::{Value, json};
use std::path::PathBuf;
use tempfile::TempDir;
use tests::cluster::ClusterLayout;
use tests::process::{Server, ServerBinary, ServerOptions};
use tests::sample;
use tests::vtctl::vtctl;

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";

/// The allowed fields, all from the Elastic Common Schema. Other fields are nested under `vt`.
const FIELDS: &str = "@timestamp ecs.version event.kind event.dataset event.category event.type event.action event.outcome \
                      event.reason user.name user.id source.ip client.ip http.request.method http.response.status_code \
                      url.path user_agent.original host.name process.name";

struct AuditLogFile {
    dir: TempDir,
    lines_read: usize,
}

impl AuditLogFile {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { dir, lines_read: 0 }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("audit.jsonl")
    }

    fn flag(&self) -> String {
        path_flag("audit.log", &self.path())
    }

    fn text(&self) -> String {
        std::fs::read_to_string(self.path()).unwrap()
    }

    /// Returns the lines written since the last call, and checks their field names.
    fn read_new_lines(&mut self) -> Vec<Value> {
        let text = self.text();
        let parse = |line| serde_json::from_str::<Value>(line).unwrap();
        let lines: Vec<Value> = text.lines().skip(self.lines_read).map(parse).collect();
        self.lines_read += lines.len();
        for line in &lines {
            check_field_names("", line);
        }
        lines
    }

    /// Asserts that exactly one line was written since the last call, with this action, outcome and user, and returns
    /// it.
    #[track_caller]
    fn expect_one(&mut self, action: &str, outcome: &str, user: Option<&str>) -> Value {
        let [line] = <[Value; 1]>::try_from(self.read_new_lines()).unwrap();
        let found = (
            &line["event"]["action"],
            &line["event"]["outcome"],
            &line["user"]["name"],
        );
        assert_eq!(found, (&json!(action), &json!(outcome), &json!(user)), "{line}");
        line
    }
}

fn check_field_names(path: &str, value: &Value) {
    match value.as_object() {
        _ if path == "vt" => {}
        Some(fields) => {
            for (name, field) in fields {
                check_field_names(format!("{path}.{name}").trim_start_matches('.'), field);
            }
        }
        None => assert!(FIELDS.split_whitespace().any(|field| field == path), "{path}"),
    }
}

/// Starts a server with two users: `ann` has a password, and `boss` has a token and all permissions.
fn start_with_users(log: &AuditLogFile) -> Server {
    let hash = bcrypt::hash("secret-password", 4).unwrap();
    let digest = sha256("secret-token");
    let users = format!(
        "[[user]]\nname = \"ann\"\npassword_hash = \"{hash}\"\npermissions = [\"select\"]\ntenants = [\"1:0\"]\n\
         [[user]]\nname = \"boss\"\ntoken_sha256 = \"{digest}\"\npermissions = [\"insert\", \"select\", \"erase\", \"admin\"]\ntenants = [\"1:0\"]"
    );
    let file = log.dir.path().join("users.toml");
    std::fs::write(&file, users).unwrap();
    let options = ServerOptions::default()
        .flag(log.flag())
        .flag(path_flag("auth.config", &file));
    options.flag("--audit.trustedProxies=127.0.0.0/8").start()
}

#[test]
fn logins_and_rejections_are_logged_once_without_secrets() {
    let mut log = AuditLogFile::new();
    let server = start_with_users(&log);
    let browser = server.with_headers(&[("X-Forwarded-For", "192.0.2.7"), ("User-Agent", "a \"browser\"")]);
    let login = |form: &str| browser.post("/select/ui/session", FORM, form.as_bytes()).0;
    assert_eq!(login("name=ann&password=secret-password"), 204);
    let line = log.expect_one("sign-in", "success", Some("ann"));
    assert_eq!(line["event"]["category"], json!(["authentication"]));
    assert_eq!(line["client"]["ip"], "192.0.2.7");
    assert_eq!(line["source"]["ip"], "127.0.0.1");
    assert_eq!(line["user_agent"]["original"], "a \"browser\"");
    assert_eq!(line["process"]["name"], "vtsingle");
    let time = Regex::new(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$").unwrap();
    assert!(time.is_match(line["@timestamp"].as_str().unwrap()), "{line}");
    assert_eq!(login("name=ann&password=secret-guess"), 403);
    log.expect_one("sign-in", "failure", Some("ann"));
    // The password is typed into the name field.
    assert_eq!(login("name=secret-password&password="), 403);
    log.expect_one("sign-in", "failure", None);

    let services = "/select/jaeger/api/services";
    // The web UI's requests before it shows the login form are not logged, unless they have credentials.
    let web_ui = ("X-Sign-In", "page");
    assert_eq!(server.with_headers(&[web_ui]).get(services).0, 401);
    assert_eq!(log.read_new_lines(), [Value::Null; 0]);
    for credentials in [
        ("Authorization", "Bearer secret-guess"),
        ("Cookie", "vt_session=YW5u.1.YQ.YQ"),
    ] {
        assert_eq!(server.with_headers(&[web_ui, credentials]).get(services).0, 401);
        log.expect_one("refused", "failure", None);
    }

    let unauthenticated = server.with_headers(&[("Authorization", "Bearer secret-guess")]);
    assert_eq!(
        unauthenticated.get(&format!("{services}?access_token=secret-token")).0,
        401
    );
    assert_eq!(log.expect_one("refused", "failure", None)["url"]["path"], services);
    unauthenticated.post("/jaeger.api_v3.QueryService/GetServices", "application/grpc", b"");
    assert!(log.expect_one("refused", "failure", None)["event"]["reason"].is_string());
    let boss = ("Authorization", "Bearer secret-token");
    assert_eq!(server.with_headers(&[boss, ("AccountID", "2")]).get(services).0, 403);
    assert_eq!(
        log.expect_one("refused", "failure", Some("boss"))["vt"]["tenant"],
        "2:0"
    );

    assert_eq!(server.with_headers(&[boss]).get(services).0, 200);
    assert_eq!(log.read_new_lines(), [Value::Null; 0]);
    assert!(!log.text().contains("secret"), "{}", log.text());
}

#[test]
fn exports_are_logged_without_their_filter() {
    let mut log = AuditLogFile::new();
    let server = start_with_users(&log);
    let boss = server.with_headers(&[("Authorization", "Bearer secret-token")]);
    boss.send_otlp_json(&sample::trace("0af7651916cd43dd8448eb211c80319c", "shop", 3));
    let start = "2020-01-01T00:00:00Z";
    let end = "2100-01-01T00:00:00Z";
    let export = format!("/select/export?start={start}&end={end}");
    assert_eq!(boss.get(&format!("{export}&q=%7Bname%3D%22secret%22%7D")).0, 200);
    assert_eq!(
        log.expect_one("export", "success", Some("boss"))["vt"],
        json!({"tenant": "1:0", "start": start, "end": end, "filtered": true, "bytes": 0})
    );
    assert_eq!(boss.get(&format!("{export}&max_bytes=1")).0, 422);
    assert_eq!(
        log.expect_one("export", "failure", Some("boss"))["vt"]["filtered"],
        false
    );
    assert!(!log.text().contains("secret"), "{}", log.text());
}

#[test]
fn admin_requests_and_erasures_are_logged_without_their_bodies() {
    let mut log = AuditLogFile::new();
    let server = start_with_users(&log);
    let boss = server.with_headers(&[("Authorization", "Bearer secret-token")]);
    boss.send_otlp_json(&sample::trace("0af7651916cd43dd8448eb211c80319c", "secret-shop", 3));
    let filter = "q={resource.service.name=\"secret-shop\"}&what=traces&reason=secret-customer";
    assert_eq!(boss.post("/select/erase/count", FORM, filter.as_bytes()).0, 200);
    assert_eq!(boss.post("/internal/snapshot/list", JSON, b"").0, 200);
    let dry_run = br#"{"retention":"30d","dry_run":true}"#;
    assert_eq!(boss.post("/cluster/settings", JSON, dry_run).0, 200);
    assert_eq!(boss.post("/internal/unknown", JSON, b"").0, 404);
    assert_eq!(boss.post("/flags", JSON, b"").0, 405);
    assert_eq!(log.read_new_lines(), [Value::Null; 0]);

    let erase = |count: u8| boss.post("/select/erase", FORM, format!("{filter}&count={count}").as_bytes());
    assert_eq!(erase(2).0, 409);
    log.expect_one("erase", "failure", Some("boss"));
    assert_eq!(erase(1).0, 200);
    let details = log.expect_one("erase", "success", Some("boss"))["vt"].take();
    let found = ["erasure", "tenant", "traces", "spans"].map(|name| details[name].clone());
    assert_eq!(found, [json!(1), json!("1:0"), json!(1), json!(3)]);
    assert_eq!(boss.post("/cluster/settings", JSON, br#"{"retention":"30d"}"#).0, 200);
    let effect = log.expect_one("cluster-settings", "success", Some("boss"))["vt"]["effect"].take();
    assert!(effect.as_str().unwrap().contains("30d instead of 7d"), "{effect}");
    for action in ["create", "delete"] {
        let path = format!("/internal/snapshot/{action}?name=monday");
        assert_eq!(boss.post(&path, JSON, b"").0, 200);
        let line = log.expect_one(&format!("snapshot-{action}"), "success", Some("boss"));
        assert_eq!(line["vt"]["snapshot"], "monday");
    }
    assert!(!log.text().contains("secret"), "{}", log.text());
}

#[test]
fn all_cluster_components_write_audit_lines_and_admin_requests_name_the_operator() {
    let mut log = AuditLogFile::new();
    let flags = vec![log.flag()];
    let layout = ClusterLayout {
        storage: 1,
        storage_flags: flags.clone(),
        insert_flags: flags.clone(),
        select_flags: flags,
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(1).start();
    let addr = cluster.storage[0].http_addr().to_string();
    let changed = vtctl(&["settings", "retention=30d", "--yes", "--addr", &addr], &[]);
    assert!(changed.status.success(), "{changed:?}");
    let [line] = <[Value; 1]>::try_from(log.read_new_lines()).unwrap();
    assert_eq!(line["event"]["action"], "cluster-settings");
    assert_eq!(line["user"]["name"], "operator");
    assert_eq!(line["process"]["name"], "vtstorage");

    assert_eq!(cluster.select[0].post("/internal/queries/end", JSON, b"{}").0, 401);
    assert_eq!(
        log.expect_one("refused", "failure", None)["process"]["name"],
        "vtselect"
    );
    let cross_site_client = cluster.insert[0].with_headers(&[("Sec-Fetch-Site", "cross-site")]);
    assert_eq!(cross_site_client.post("/flags", JSON, b"").0, 403);
    assert_eq!(
        log.expect_one("refused", "failure", None)["process"]["name"],
        "vtinsert"
    );
    assert!(!log.text().contains("vt-operator-"), "{}", log.text());
}

#[test]
fn a_flood_of_rejections_is_aggregated_and_fully_counted_at_shutdown() {
    let mut log = AuditLogFile::new();
    let mut server = start_with_users(&log);
    for _ in 0..100 {
        assert_eq!(server.get("/flags").0, 401);
    }
    assert!(server.stop().success());
    let lines = log.read_new_lines();
    let counted: u64 = lines.iter().map(|line| line["vt"]["count"].as_u64().unwrap_or(1)).sum();
    assert!(counted == 100 && lines.len() < 100, "{counted} in {}", lines.len());
}

#[test]
fn an_unwritable_log_fails_startup_but_does_not_block_admin_requests_later() {
    let log = AuditLogFile::new();
    let missing = path_flag("audit.log", &log.dir.path().join("no/such/folder"));
    let finished = ServerOptions::for_binary(ServerBinary::Storage).flag(missing).run();
    assert!(
        !finished.status.success() && finished.stderr.contains("--audit.log"),
        "{finished:?}"
    );

    let server = ServerOptions::default().flag(log.flag()).start();
    std::fs::remove_file(log.path()).unwrap();
    std::fs::create_dir(log.path()).unwrap();
    assert_eq!(
        server.admin_request("/internal/snapshot/create?name=a", JSON, b"").0,
        200
    );
    server.wait_for_log("cannot write the audit log");
    assert_eq!(server.metric("vt_audit_lost_total"), Some(1.0));
}
