//! The audit log of whole programs: which requests leave a line, what it says, and what it never says.

use crate::{flag, sha256};
use regex::Regex;
use serde_json::{Value, json};
use std::path::PathBuf;
use tempfile::TempDir;
use tests::cluster::Layout;
use tests::process::{Options, Program, Server};
use tests::sample;
use tests::vtctl::vtctl;

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";

/// The fields that lines have, all of them the Elastic Common Schema's. Others stand below `vt`.
const FIELDS: &str = "@timestamp ecs.version event.kind event.dataset event.category event.type event.action event.outcome \
                      event.reason user.name source.ip client.ip http.request.method http.response.status_code url.path \
                      user_agent.original host.name process.name";

struct Log {
    dir: TempDir,
    read: usize,
}

impl Log {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { dir, read: 0 }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("audit.jsonl")
    }

    fn flag(&self) -> String {
        flag("audit.log", &self.path())
    }

    fn text(&self) -> String {
        std::fs::read_to_string(self.path()).unwrap()
    }

    /// The lines since the last look.
    fn news(&mut self) -> Vec<Value> {
        let text = self.text();
        let read = |line| serde_json::from_str::<Value>(line).unwrap();
        let lines: Vec<Value> = text.lines().skip(self.read).map(read).collect();
        self.read += lines.len();
        for line in &lines {
            check_names("", line);
        }
        lines
    }

    /// The only line since the last look, which has this action, outcome and user.
    #[track_caller]
    fn only(&mut self, action: &str, outcome: &str, user: Option<&str>) -> Value {
        let [line] = <[Value; 1]>::try_from(self.news()).unwrap();
        let found = (
            &line["event"]["action"],
            &line["event"]["outcome"],
            &line["user"]["name"],
        );
        assert_eq!(found, (&json!(action), &json!(outcome), &json!(user)), "{line}");
        line
    }
}

fn check_names(path: &str, value: &Value) {
    match value.as_object() {
        _ if path == "vt" => {}
        Some(fields) => {
            for (name, field) in fields {
                check_names(format!("{path}.{name}").trim_start_matches('.'), field);
            }
        }
        None => assert!(FIELDS.split_whitespace().any(|field| field == path), "{path}"),
    }
}

/// Starts a server whose user `ann` has a password, and `boss` a token and all rights.
fn with_users(log: &Log) -> Server {
    let (hash, digest) = (bcrypt::hash("secret-password", 4).unwrap(), sha256("secret-token"));
    let users = format!(
        "[[user]]\nname = \"ann\"\npassword_hash = \"{hash}\"\nrights = [\"select\"]\ntenants = [\"1:0\"]\n\
         [[user]]\nname = \"boss\"\ntoken_sha256 = \"{digest}\"\nrights = [\"insert\", \"select\", \"erase\", \"admin\"]\ntenants = [\"1:0\"]"
    );
    let file = log.dir.path().join("users.toml");
    std::fs::write(&file, users).unwrap();
    let options = Options::default().flag(log.flag()).flag(flag("auth.config", &file));
    options.flag("--audit.trustedProxies=127.0.0.0/8").start()
}

#[test]
fn sign_ins_and_refusals_leave_one_line_each_and_no_secret() {
    let mut log = Log::new();
    let server = with_users(&log);
    let browser = server.with_headers(&[("X-Forwarded-For", "192.0.2.7"), ("User-Agent", "a \"browser\"")]);
    let sign_in = |form: &str| browser.post("/select/ui/session", FORM, form.as_bytes()).0;
    assert_eq!(sign_in("name=ann&password=secret-password"), 204);
    let line = log.only("sign-in", "success", Some("ann"));
    assert_eq!(line["event"]["category"], json!(["authentication"]));
    assert_eq!(line["client"]["ip"], "192.0.2.7");
    assert_eq!(line["source"]["ip"], "127.0.0.1");
    assert_eq!(line["user_agent"]["original"], "a \"browser\"");
    assert_eq!(line["process"]["name"], "vtsingle");
    let time = Regex::new(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$").unwrap();
    assert!(time.is_match(line["@timestamp"].as_str().unwrap()), "{line}");
    assert_eq!(sign_in("name=ann&password=secret-guess"), 403);
    log.only("sign-in", "failure", Some("ann"));
    // The password in the field of the name.
    assert_eq!(sign_in("name=secret-password&password="), 403);
    log.only("sign-in", "failure", None);

    let services = "/select/jaeger/api/services";
    let stranger = server.with_headers(&[("Authorization", "Bearer secret-guess")]);
    assert_eq!(stranger.get(&format!("{services}?access_token=secret-token")).0, 401);
    assert_eq!(log.only("refused", "failure", None)["url"]["path"], services);
    stranger.post("/jaeger.api_v3.QueryService/GetServices", "application/grpc", b"");
    assert!(log.only("refused", "failure", None)["event"]["reason"].is_string());
    let boss = ("Authorization", "Bearer secret-token");
    assert_eq!(server.with_headers(&[boss, ("AccountID", "2")]).get(services).0, 403);
    assert_eq!(log.only("refused", "failure", Some("boss"))["vt"]["tenant"], "2:0");

    assert_eq!(server.with_headers(&[boss]).get(services).0, 200);
    assert_eq!(log.news(), [Value::Null; 0]);
    assert!(!log.text().contains("secret"), "{}", log.text());
}

#[test]
fn orders_and_erasures_are_logged_without_their_bodies() {
    let mut log = Log::new();
    let server = with_users(&log);
    let boss = server.with_headers(&[("Authorization", "Bearer secret-token")]);
    boss.send_otlp_json(&sample::trace("0af7651916cd43dd8448eb211c80319c", "secret-shop", 3));
    let filter = "q={resource.service.name=\"secret-shop\"}&what=traces&reason=secret-customer";
    assert_eq!(boss.post("/select/erase/count", FORM, filter.as_bytes()).0, 200);
    assert_eq!(boss.post("/internal/snapshot/list", JSON, b"").0, 200);
    let dry_run = br#"{"retention":"30d","dry_run":true}"#;
    assert_eq!(boss.post("/cluster/settings", JSON, dry_run).0, 200);
    assert_eq!(boss.post("/internal/unknown", JSON, b"").0, 404);
    assert_eq!(boss.post("/flags", JSON, b"").0, 405);
    assert_eq!(log.news(), [Value::Null; 0]);

    let erase = |count: u8| boss.post("/select/erase", FORM, format!("{filter}&count={count}").as_bytes());
    assert_eq!(erase(2).0, 409);
    log.only("erase", "failure", Some("boss"));
    assert_eq!(erase(1).0, 200);
    let details = log.only("erase", "success", Some("boss"))["vt"].take();
    let found = ["erasure", "tenant", "traces", "spans"].map(|name| details[name].clone());
    assert_eq!(found, [json!(1), json!("1:0"), json!(1), json!(3)]);
    assert_eq!(boss.post("/cluster/settings", JSON, br#"{"retention":"30d"}"#).0, 200);
    let effect = log.only("cluster-settings", "success", Some("boss"))["vt"]["effect"].take();
    assert!(effect.as_str().unwrap().contains("30d instead of 7d"), "{effect}");
    for action in ["create", "delete"] {
        let path = format!("/internal/snapshot/{action}?name=monday");
        assert_eq!(boss.post(&path, JSON, b"").0, 200);
        let line = log.only(&format!("snapshot-{action}"), "success", Some("boss"));
        assert_eq!(line["vt"]["snapshot"], "monday");
    }
    assert!(!log.text().contains("secret"), "{}", log.text());
}

#[test]
fn all_programs_of_a_cluster_name_the_operator() {
    let mut log = Log::new();
    let flags = vec![log.flag()];
    let layout = Layout {
        storage: 1,
        storage_flags: flags.clone(),
        insert_flags: flags.clone(),
        select_flags: flags,
        ..Layout::default()
    };
    let cluster = layout.replication_factor(1).start();
    let addr = cluster.storage[0].http_addr().to_string();
    let changed = vtctl(&["settings", "retention=30d", "--yes", "--addr", &addr], &[]);
    assert!(changed.status.success(), "{changed:?}");
    let [order] = <[Value; 1]>::try_from(log.news()).unwrap();
    assert_eq!(order["event"]["action"], "cluster-settings");
    assert_eq!(order["user"]["name"], "operator");
    assert_eq!(order["process"]["name"], "vtstorage");

    assert_eq!(cluster.select[0].post("/internal/queries/end", JSON, b"{}").0, 401);
    assert_eq!(log.only("refused", "failure", None)["process"]["name"], "vtselect");
    let of_another_site = cluster.insert[0].with_headers(&[("Sec-Fetch-Site", "cross-site")]);
    assert_eq!(of_another_site.post("/flags", JSON, b"").0, 403);
    assert_eq!(log.only("refused", "failure", None)["process"]["name"], "vtinsert");
    assert!(!log.text().contains("vt-operator-"), "{}", log.text());
}

#[test]
fn a_flood_of_refusals_is_counted_up_to_the_end_of_the_program() {
    let mut log = Log::new();
    let mut server = with_users(&log);
    for _ in 0..100 {
        assert_eq!(server.get("/flags").0, 401);
    }
    assert!(server.stop().success());
    let lines = log.news();
    let counted: u64 = lines.iter().map(|line| line["vt"]["count"].as_u64().unwrap_or(1)).sum();
    assert!(counted == 100 && lines.len() < 100, "{counted} in {}", lines.len());
}

#[test]
fn a_log_that_cannot_be_opened_stops_the_start_and_one_that_fails_later_no_order() {
    let log = Log::new();
    let missing = flag("audit.log", &log.dir.path().join("no/such/folder"));
    let ended = Options::of(Program::Storage).flag(missing).run();
    assert!(
        !ended.status.success() && ended.stderr.contains("--audit.log"),
        "{ended:?}"
    );

    let server = Options::default().flag(log.flag()).start();
    std::fs::remove_file(log.path()).unwrap();
    std::fs::create_dir(log.path()).unwrap();
    assert_eq!(server.order("/internal/snapshot/create?name=a", JSON, b"").0, 200);
    server.wait_for_log("cannot write the audit log");
    assert_eq!(server.metric("vt_audit_lost_total"), Some(1.0));
}
