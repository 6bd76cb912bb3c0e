//! A `vtsingle` with a second one as its archive: copying, old links, permissions, outages and erasure.

use crate::{path_flag, sha256, trace_span_count};
use serde_json::{Value, json};
use std::net::TcpListener;
use std::process::Command;
use tempfile::TempDir;
use tests::load::now;
use tests::process::{Client, Server, ServerOptions, binary_path};
use tests::vtctl::vtctl;

const JSON: &str = "application/json";
const DAY: u64 = 86_400_000_000_000;
const TRACE: &str = "5b8efff798038103d269b633813fc60c";
const OTHER_TRACE: &str = "6c9f0008a9149214e37ac7449240d71d";
const ARCHIVE_DAYS: u32 = 400;
const FILTER: &str = r#"{ span.customer = "O'Neil $HOME" }"#;

/// Sends a model call with the span id `span`.
fn send(client: &Client, trace: &str, span: u64, start: u64) {
    let attribute = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let attributes = [
        attribute("customer", "O'Neil $HOME"),
        attribute("gen_ai.operation.name", "chat"),
        attribute("gen_ai.request.model", "checkout-model"),
    ];
    let span = json!({"traceId": trace, "spanId": format!("{span:016x}"), "name": "checkout", "kind": 3,
        "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 5_000).to_string(), "attributes": attributes});
    let resource = json!({"attributes": [attribute("service.name", "shop")]});
    client.send_otlp_json(&json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": [span]}]}]}));
}

fn start_archive() -> Server {
    ServerOptions::default()
        .flag(format!("--retentionPeriod={ARCHIVE_DAYS}d"))
        .start()
}

fn file_flag(folder: &TempDir, flag: &str, content: &str) -> String {
    let path = folder.path().join(flag);
    std::fs::write(&path, content).unwrap();
    path_flag(flag, &path)
}

fn live_options(folder: &TempDir, archive_url: &str, more_config: &str) -> ServerOptions {
    let config = format!("[archive]\nurl = \"{archive_url}\"\n{more_config}");
    ServerOptions::default()
        .flag("--retentionPeriod=30d")
        .flag(file_flag(folder, "federation.config", &config))
}

fn run_vtctl(server: &Server, arguments: &[&str]) -> String {
    let finished = vtctl(&[arguments, &["--addr", &server.http_addr().to_string()]].concat(), &[]);
    assert!(finished.status.success(), "{finished:?}");
    finished.stdout
}

fn add(client: &Client, trace: &str) -> (u16, String) {
    client.post(&format!("/select/archive/{trace}"), JSON, b"")
}

#[track_caller]
fn assert_response((status, body): (u16, String), expected_status: u16, text: &str) {
    assert!(status == expected_status && body.contains(text), "{status} {body}");
}

/// Returns the paths that open a trace, and must fail if they cannot tell whether it exists.
fn links(trace: &str) -> Vec<String> {
    vec![
        format!("/select/jaeger/api/traces/{trace}"),
        format!("/select/jaeger/api/traces/{trace}?raw=true"),
        format!("/select/jaeger/api/traces?traceID={trace}"),
        format!("/select/jaeger/api/v3/traces/{trace}"),
        format!("/select/tempo/api/traces/{trace}"),
        format!("/select/tempo/api/v2/traces/{trace}"),
        format!("/select/zipkin/api/v2/trace/{trace}"),
        format!("/select/ui/outline?trace_id={trace}&explain=1"),
        format!("/select/ui/compare?a={trace}&b={trace}"),
    ]
}

fn open_in_every_api(live: &Server) -> Vec<String> {
    let mut paths = links(TRACE);
    paths.push(format!("/select/ui/spans?trace_id={TRACE}&span_id=0000000000000001"));
    paths.push(format!("/select/ui/conversation?trace_id={TRACE}"));
    let mut bodies = Vec::new();
    for path in paths {
        let (status, body) = live.get(&path);
        assert!(status == 200 && body.contains("checkout"), "{path}: {status} {body}");
        bodies.push(body);
    }
    let find = format!("/select/ui/find?trace_id={TRACE}&query=duration:%3E%3D0");
    assert_response(live.get(&find), 200, "0000000000000001");
    assert_response(live.get(&format!("/select/ui/unusual?trace_id={TRACE}")), 200, "causes");
    for params in [
        json!({"name": "explain_trace", "arguments": {"trace_id": TRACE}}),
        json!({"name": "read_spans", "arguments": {"trace_id": TRACE, "span_ids": ["0000000000000001"]}}),
    ] {
        let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params});
        assert_response(
            live.post("/select/mcp", JSON, call.to_string().as_bytes()),
            200,
            "checkout",
        );
    }
    bodies
}

fn count_rows(server: &Server) -> usize {
    let (status, rows) = server.get(&format!("/select/logsql/query?query=trace_id:%3D{TRACE}"));
    assert_eq!(status, 200, "{rows}");
    rows.lines().count()
}

#[test]
fn old_links_work_after_expiry_and_no_count_changes() {
    let folder = tempfile::tempdir().unwrap();
    let archive = start_archive();
    let live = live_options(&folder, &archive.url(""), "").start();
    let start = now() - 10 * DAY;
    send(&live, TRACE, 1, start);
    send(&live, OTHER_TRACE, 1, start);
    let responses = open_in_every_api(&live);
    assert_response(live.get(&format!("/select/archive/{TRACE}")), 404, "not archived");

    let expiry = common_model::time::UnixNanos(start).day() + ARCHIVE_DAYS + 1;
    let expected = json!({"trace_id": TRACE, "spans": 1, "expires_on": expiry.to_string()});
    for action in ["add", "add", "show"] {
        let output = run_vtctl(&live, &["archive", action, TRACE, "--json"]);
        assert_eq!(serde_json::from_str::<Value>(&output).unwrap(), expected);
    }
    assert_eq!(open_in_every_api(&live), responses);
    assert_eq!([count_rows(&live), count_rows(&archive)], [1, 1]);

    run_vtctl(&live, &["settings", "retention=1d", "--yes"]);
    assert_eq!(count_rows(&live), 0);
    assert_eq!(open_in_every_api(&live), responses);
    assert_eq!(live.get(&links(OTHER_TRACE)[0]).0, 404);
    assert_eq!(live.with_headers(&[("AccountID", "5")]).get(&links(TRACE)[0]).0, 404);
    assert_response(add(&live, TRACE), 200, r#""spans":1"#);
    assert_response(add(&live, OTHER_TRACE), 404, "trace not found");

    // Each side now has a span that the other lacks.
    send(&live, TRACE, 2, now());
    assert_eq!(trace_span_count(&live, TRACE), 2);
    assert_response(
        live.post(&format!("/select/jaeger/api/archive/{TRACE}"), JSON, b""),
        200,
        r#""data":[]"#,
    );
    assert_eq!(trace_span_count(&archive, TRACE), 2);
}

#[test]
fn an_erasure_prints_the_command_for_the_archive_whose_tombstone_then_fails_a_copy() {
    let folder = tempfile::tempdir().unwrap();
    let mut archive = ServerOptions::default()
        .flag("--search.logSlowQueryDuration=1ms")
        .start();
    let token = format!("token_file = \"{}/operator.token\"", archive.data_dir().display());
    let live = live_options(&folder, &archive.url(""), &token).start();
    send(&live, TRACE, 1, now());
    assert_response(add(&live, TRACE), 200, TRACE);
    let dry_run = ["erase", "traces", "--traceql", FILTER];
    let misspelled = run_vtctl(&live, &["erase", "traces", "--traceql", r#"{ .usr = "x" }"#]);
    assert!(misspelled.contains(r#"has the attribute "usr""#), "{misspelled}");
    let output = run_vtctl(&live, &[&dry_run[..], &["--count=1", "--yes"]].concat());
    assert!(output.contains("The archive has 1 matching trace"), "{output}");

    let output = run_vtctl(&live, &dry_run);
    assert!(output.contains("The archive has 1 matching trace"), "{output}");
    let arguments = output.lines().find_map(|line| line.strip_prefix("  vtctl ")).unwrap();
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("\"$0\" {arguments}")])
        .arg(binary_path("vtctl"));
    let finished = shell.output().unwrap();
    assert!(finished.status.success(), "{finished:?}");
    assert_eq!(live.get(&links(TRACE)[0]).0, 404);
    assert!(run_vtctl(&live, &dry_run).contains("The archive has no matches"));

    run_vtctl(&live, &["erase", "withdraw", "1", "--yes"]);
    send(&live, TRACE, 2, now());
    assert_response(add(&live, TRACE), 409, "did not store 1 of 1 spans");

    archive.kill();
    let form = "application/x-www-form-urlencoded";
    let refusal = live.admin_request("/select/erase", form, b"what=traces&query=*&count=1");
    assert_response(refusal, 502, "the archive cannot be searched");
    let output = run_vtctl(&live, &["erase", "traces", "--trace", TRACE, "--count=1", "--yes"]);
    assert!(output.contains("the archive was not checked"), "{output}");
    assert!(!live.log().contains("Neil") && !archive.log().contains("Neil"));
}

#[test]
fn copying_needs_the_permission_and_is_audited() {
    let folder = tempfile::tempdir().unwrap();
    let archive = start_archive();
    let user = |name: &str, permissions: &str| {
        let digest = sha256(&format!("{name}-token"));
        format!(
            "[[user]]\nname = \"{name}\"\ntoken_sha256 = \"{digest}\"\npermissions = [{permissions}]\ntenants = [\"1:0\"]\n"
        )
    };
    let users = user("reader", r#""select""#) + &user("editor", r#""insert", "select", "archive""#);
    let live = live_options(&folder, &archive.url(""), "")
        .flag(file_flag(&folder, "auth.config", &users))
        .flag(file_flag(&folder, "audit.log", ""))
        .start();
    let editor_token = ("Authorization", "Bearer editor-token");
    let editor = live.with_headers(&[editor_token]);
    let reader = live.with_headers(&[("Authorization", "Bearer reader-token")]);
    let other_site = live.with_headers(&[editor_token, ("Sec-Fetch-Site", "cross-site")]);
    send(&editor, TRACE, 1, now());

    let path = format!("/select/archive/{TRACE}");
    assert_response(add(&reader, TRACE), 403, "no permission to archive");
    assert_eq!(
        reader.post(&format!("/select/jaeger/api/archive/{TRACE}"), JSON, b"").0,
        403
    );
    assert_response(add(&other_site, TRACE), 403, "cross-site");
    assert_eq!(reader.get(&path).0, 404);
    assert_response(add(&editor, TRACE), 200, TRACE);
    assert_eq!(reader.get(&path).0, 200);
    assert_eq!(add(&editor, OTHER_TRACE).0, 404);

    let log = std::fs::read_to_string(folder.path().join("audit.log")).unwrap();
    let summarize = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap();
        let event = &line["event"];
        json!([
            event["action"],
            event["outcome"],
            line["user"]["name"],
            line["vt"]["trace_id"]
        ])
    };
    let entries: Vec<Value> = log.lines().map(summarize).collect();
    let expected = [
        json!(["refused", "failure", "reader", TRACE]),
        json!(["refused", "failure", "reader", TRACE]),
        // A cross-site request is rejected before its credentials are read.
        json!(["refused", "failure", null, null]),
        json!(["archive", "success", "editor", TRACE]),
        json!(["archive", "failure", "editor", OTHER_TRACE]),
    ];
    assert_eq!(entries, expected);
}

#[test]
fn a_silent_archive_marks_live_traces_and_fails_other_lookups() {
    let folder = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let live = live_options(&folder, &format!("http://{}", silent.local_addr().unwrap()), "").start();
    send(&live, TRACE, 1, now());
    assert_response(live.get(&links(TRACE)[0]), 200, "the archive cannot be read");
    for path in links(OTHER_TRACE) {
        assert_response(live.get(&path), 502, "the archive cannot be read");
    }
    for path in links(TRACE) {
        assert_response(live.get(&path), 200, "checkout");
        assert!(live.is_partial(&path), "{path}");
    }
    assert_response(add(&live, TRACE), 502, "archive");
    assert!(!live.is_partial("/select/jaeger/api/traces?service=shop"));
}

#[test]
fn a_deployment_cannot_be_its_own_archive() {
    let folder = tempfile::tempdir().unwrap();
    let mut live = Server::new();
    send(&live, TRACE, 1, now());
    let options = live_options(&folder, &live.url(""), "").addr(live.http_addr());
    live.stop();
    live.start_again_with(options);
    assert_response(add(&live, TRACE), 502, "this deployment itself");
}

#[test]
fn copies_and_erasures_name_the_members_that_they_do_not_cover() {
    let folder = tempfile::tempdir().unwrap();
    let archive = start_archive();
    let remote = Server::new();
    let member = format!("[[member]]\nname = \"eu\"\nurls = [\"{}\"]", remote.url(""));
    let live = live_options(&folder, &archive.url(""), &member).start();
    send(&live, TRACE, 1, now());
    send(&remote, TRACE, 2, now());
    let uncovered = r#""uncovered_members":["eu"]"#;
    assert_response(add(&live, TRACE), 200, uncovered);
    assert_response(live.get(&format!("/select/archive/{TRACE}")), 200, uncovered);
    let jaeger_response = live.post(&format!("/select/jaeger/api/archive/{TRACE}"), "text/plain", b"");
    assert_response(jaeger_response, 409, "the others in: eu");
    assert_eq!(trace_span_count(&archive, TRACE), 1);
    let output = run_vtctl(&live, &["erase", "traces", "--trace", OTHER_TRACE]);
    assert!(output.contains("federation members: eu"), "{output}");
    // Without the admin token, nobody may search the trash of the archive.
    assert!(
        output.contains("the archive was not checked") && output.contains("erase permission"),
        "{output}"
    );
}

#[test]
fn a_trace_across_members_is_covered_once_each_has_archived_its_spans() {
    let [eu_folder, us_folder] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [eu_archive, us_archive] = [(); 2].map(|()| start_archive());
    let eu = live_options(&eu_folder, &eu_archive.url(""), "").start();
    let member = format!("[[member]]\nname = \"eu\"\nurls = [\"{}\"]", eu.url(""));
    let us = live_options(&us_folder, &us_archive.url(""), &member).start();
    let show = |trace: &str| us.get(&format!("/select/archive/{trace}"));
    let press_jaeger_button = |trace: &str| us.post(&format!("/select/jaeger/api/archive/{trace}"), JSON, b"").0;
    send(&us, TRACE, 1, now());
    send(&eu, TRACE, 2, now());
    send(&eu, OTHER_TRACE, 1, now());
    assert_eq!([TRACE, OTHER_TRACE].map(press_jaeger_button), [409, 409]);
    assert_eq!(show(OTHER_TRACE).0, 404);

    for trace in [TRACE, OTHER_TRACE] {
        assert_eq!(add(&eu, trace).0, 200);
        assert_eq!(press_jaeger_button(trace), 200);
        assert_response(show(trace), 200, r#""archived_members":["eu"]}"#);
    }
    send(&eu, TRACE, 3, now());
    assert_response(show(TRACE), 200, r#""uncovered_members":["eu"]"#);
    assert_eq!(trace_span_count(&us_archive, TRACE), 1);
}
