//! Imports of files, including those that `vtctl export` writes.

use super::{
    assert_counts, assert_fails_with, assert_same_spans, history, history_start, run_import, send, stored_spans,
};
use crate::jaeger_and_zipkin::{now_micros, post};
use crate::{path_flag, sha256};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::json;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};
use tests::contract_suite::{SpanGenerator, encode};
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};
use tests::sample;
use tests::vtctl::{vtctl, vtctl_json};

fn write(folder: &Path, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = folder.join(name);
    fs::write(&path, content).unwrap();
    path.display().to_string()
}

/// Exports the last week, and returns the directory of the files.
fn export(server: &Server, folder: &Path, format: &str) -> String {
    let today = UnixNanos::now().day();
    let days = format!("{}..{today}", today - 7);
    let out = folder.join(format).display().to_string();
    let addr = server.http_addr().to_string();
    vtctl_json(&["export", &days, "--format", format, "--out", &out, "--addr", &addr]);
    out
}

#[test]
fn an_export_is_imported_exactly_and_only_once() {
    let folder = tempfile::tempdir().unwrap();
    let source = ServerOptions::default().start();
    let mut spans = SpanGenerator::new(1).spans(1_500);
    // A JSON parser that is not exact gets this number wrong.
    spans[0].attributes = vec![Attribute::new("ratio", 0.300_000_000_000_000_04 / 7e11)];
    source.post_protobuf("/v1/traces", &encode(&spans));
    let expected = stored_spans(&source);
    assert!(expected.len() > 1_000);
    let [parquet, otlp] = ["parquet", "otlp"].map(|format| export(&source, folder.path(), format));
    for [first, second] in [[&parquet, &otlp], [&otlp, &parquet]] {
        let mut target = ServerOptions::default().start();
        assert_counts(&run_import(&target, &[first]), [expected.len(), 0, 0]);
        assert_same_spans(&stored_spans(&target), &expected);
        target.stop();
        target.start_again();
        assert_counts(&run_import(&target, &[second]), [expected.len(), 0, 0]);
        assert_eq!(stored_spans(&target).len(), expected.len());
    }
}

#[test]
fn a_renamed_export_is_not_mixed_with_that_of_another_tenant() {
    let folder = tempfile::tempdir().unwrap();
    let source = ServerOptions::default().start();
    let addr = source.http_addr().to_string();
    let start = history_start();
    let day = start.day().to_string();
    let out = folder.path().to_str().unwrap();
    for tenant in ["5", "7"] {
        send(&source.with_headers(&[("AccountID", tenant)]), &history(start, 1, 1));
        vtctl_json(&["export", &day, "--tenant", tenant, "--out", out, "--addr", &addr]);
    }
    let renamed = folder.path().join("shop.parquet");
    fs::rename(folder.path().join(format!("spans-5-0-{day}.parquet")), &renamed).unwrap();
    let target = ServerOptions::default().start();
    assert_fails_with(&run_import(&target, &[out]), "several tenants: 5:0, 7:0");
    assert_fails_with(&run_import(&target, &[out, "--tenant", "5:0"]), "several tenants");
    let alone = renamed.to_str().unwrap();
    assert_fails_with(&run_import(&target, &[alone]), "pass --tenant 5:0");
    assert_counts(&run_import(&target, &[alone, "--tenant", "5:0"]), [2, 0, 0]);
    let count_in = |tenant: &str| {
        let client = target.with_headers(&[("AccountID", tenant)]);
        client.get_json("/select/logsql/query?query=*%7Cstats+count()+n")["n"].clone()
    };
    assert_eq!(["0", "5", "7"].map(count_in), ["0", "2", "0"]);
}

/// Starts a node whose only partition is downsampled, and therefore read-only.
fn start_downsampled(folder: &Path, start: UnixNanos) -> Server {
    let server = ServerOptions::default().start();
    let mut spans = history(start, 600, 0);
    spans.retain(|span| span.start.day() == start.day());
    send(&server, &spans);
    let rules = write(folder, "rules.toml", "keep = []\nrest = { full = \"2d\", one_in = 4 }");
    let addr = server.http_addr().to_string();
    let day = start.day().to_string();
    vtctl_json(&[
        "downsampling",
        "set",
        &rules,
        "--day",
        &day,
        "--yes",
        "--force",
        "--addr",
        &addr,
    ]);
    let deadline = Instant::now() + TEST_TIMEOUT;
    while stored_spans(&server).len() == spans.len() {
        assert!(Instant::now() < deadline, "the partition is not downsampled");
        std::thread::sleep(Duration::from_millis(100));
    }
    server
}

#[test]
fn a_downsampled_partition_keeps_its_weights() {
    let folder = tempfile::tempdir().unwrap();
    let start = (UnixNanos::now().day() - 5).start();
    let source = start_downsampled(folder.path(), start);
    let expected = stored_spans(&source);
    assert!(expected.len() > 100 && expected.iter().all(|span| span.weight() == 4));
    // Weights do not apply within a trace, so its usage is no estimate.
    let transcript = source.url(&format!("/select/ui/conversation?trace_id={}", expected[0].trace_id));
    let response = tests::http::get_ok(&transcript).unwrap();
    assert!(!response.headers().contains_key("x-estimated-response"));
    let totals = |server: &Server| server.get_json("/select/logsql/query?query=*%7Cstats+count()+n,sum(duration)+d");
    assert_eq!(totals(&source)["n"], (4 * expected.len()).to_string());
    for format in ["parquet", "otlp"] {
        let files = export(&source, folder.path(), format);
        let target = ServerOptions::default().start();
        assert_counts(&run_import(&target, &[&files]), [expected.len(), 0, 0]);
        assert_same_spans(&stored_spans(&target), &expected);
        assert_eq!(totals(&target), totals(&source));
        assert_eq!(target.admin_request("/internal/force_flush", "text/plain", b"").0, 200);
        assert_eq!(totals(&target), totals(&source));
    }

    // The first file could be stored, but nothing is sent because the second cannot.
    let recent = write(
        folder.path(),
        "recent.json",
        sample::trace(&"ab".repeat(16), "shop", 2).to_string(),
    );
    let old = write(folder.path(), "old.pb", encode(&history(start, 1, 0)));
    let fix = format!("Run `vtctl reopen {}` first", start.day());
    assert_fails_with(&run_import(&source, &[&recent, &old]), &fix);
    assert_eq!(stored_spans(&source).len(), expected.len());
    let yesterday = (UnixNanos::now().day() - 1).to_string();
    assert_counts(&run_import(&source, &[&recent, &old, "--start", &yesterday]), [2, 0, 0]);
    assert_counts(&run_import(&source, &[&recent, &old, "--start", "now-1d"]), [2, 0, 0]);
}

#[test]
fn weights_require_the_admin_permission() {
    let folder = tempfile::tempdir().unwrap();
    let user = |name: &str, rights: &str| {
        let digest = sha256(name);
        format!(
            "[[user]]\nname = \"{name}\"\ntoken_sha256 = \"{digest}\"\npermissions = [{rights}]\ntenants = [\"*\"]\n"
        )
    };
    let users = user("app", r#""insert""#) + &user("operator", r#""insert", "select", "admin""#);
    let users = write(folder.path(), "users.toml", users);
    let server = ServerOptions::default()
        .flag(path_flag("auth.config", Path::new(&users)))
        .start();
    let mut spans = history(history_start(), 1, 0);
    spans.iter_mut().for_each(|span| span.set_weight(20));
    let file = write(folder.path(), "spans.pb", encode(&spans));
    let import_as = |name: &str| {
        let token = write(folder.path(), "token", name);
        run_import(&server, &[&file, "--tenant", "5:0", "--bearerTokenFile", &token])
    };
    let count_in = |tenant: &str| {
        let operator = server.with_headers(&[("Authorization", "Bearer operator"), ("AccountID", tenant)]);
        operator.get_json("/select/logsql/query?query=*%7Cstats+count()+n")["n"].clone()
    };
    assert_fails_with(&import_as("app"), "requires the \"admin\" permission");
    assert_counts(&import_as("operator"), [2, 0, 0]);
    assert_eq!([count_in("5"), count_in("0")], ["40", "0"]);

    // The node does not rely on the check in vtctl.
    let mut request = sample::trace(&"ab".repeat(16), "shop", 1);
    let weight = json!([{"key": "vt.stands_for", "value": {"intValue": "20"}}]);
    request["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["attributes"] = weight;
    let app = server.with_headers(&[("Authorization", "Bearer app")]);
    let response = app.post("/insert/import", "application/json", request.to_string().as_bytes());
    assert_eq!((response.0, count_in("0")), (200, json!("1")));
}

#[test]
fn losses_are_counted_and_located() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerOptions::default()
        .flag("--opentelemetry.traces.maxRequestSize=8KiB")
        .start();
    let mut request = sample::trace(&"ab".repeat(16), "shop", 100);
    let spans = &mut request["resourceSpans"][0]["scopeSpans"][0]["spans"];
    spans[0]["startTimeUnixNano"] = "1000000000000000000".into();
    spans[1]["name"] = "n".repeat(10_000).into();
    let file = write(
        folder.path(),
        "spans.jsonl",
        format!("\u{feff}{request}\r\n{{\"resourceSpans\":[{{"),
    );
    let output = run_import(&server, &[&file]);
    assert_counts(&output, [98, 2, 1]);
    assert_fails_with(&output, "spans.jsonl: line 2: the record is truncated");
    assert_fails_with(&output, "1 span: start time is older than --retentionPeriod");
    assert_fails_with(&output, "it is larger than --opentelemetry.traces.maxRequestSize");
    assert_eq!(stored_spans(&server).len(), 98);

    assert_fails_with(&run_import(&server, &[&file, "missing.json"]), "No such file");
    assert_fails_with(
        &run_import(&server, &[&write(folder.path(), "none.json", "{}")]),
        "no span was found",
    );
    assert_fails_with(
        &run_import(&server, &[&file, "--checkpoint", &file]),
        "not an import checkpoint",
    );
    let truncated = write(folder.path(), "spans.parquet", "PAR1 and nothing else");
    assert_fails_with(&run_import(&server, &[&truncated]), "truncated or damaged");
    let usage_error = vtctl(&["import", "--jaeger", "http://127.0.0.1:1"], &[]);
    assert_fails_with(&usage_error, "--start");
}

#[test]
fn a_tree_with_logs_and_other_files_is_imported_without_errors() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().start();
    for minute in ["04", "05"] {
        let leaf = folder.path().join(format!("hour=09/minute={minute}"));
        fs::create_dir_all(&leaf).unwrap();
        let request = sample::trace(&minute.repeat(16), "shop", 1);
        write(&leaf, "shop.log", format!("starting\nINFO: {request}\n"));
        write(&leaf, "_SUCCESS", "");
    }
    let notes = write(folder.path(), "notes.txt", "Traces of the outage");
    let root = folder.path().to_str().unwrap();
    let output = run_import(&server, &[root]);
    assert_counts(&output, [2, 0, 0]);
    for warning in [
        "shop.log: warning: line 1: skipped 1 line without spans",
        "notes.txt: warning: line 1: not a trace file",
    ] {
        assert!(output.stderr.contains(warning), "{output:?}");
    }
    write(folder.path(), "trace.json", "Access denied");
    assert_counts(&run_import(&server, &[&notes, root]), [2, 0, 2]);
}

#[test]
fn a_zipkin_file_adds_nothing_to_the_spans_that_the_receiver_stored() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().flag("--zipkin.listenAddr=127.0.0.1:0").start();
    let now = now_micros();
    let span = |service: &str, kind: &str, id: &str, parent: Option<&str>, shared: bool| {
        json!({
            "traceId": "1", "id": id, "parentId": parent, "name": "call", "kind": kind, "shared": shared,
            "timestamp": now, "duration": 5, "tags": {"error": "timeout"},
            "localEndpoint": {"serviceName": service, "ipv4": "192.0.2.1"},
            "remoteEndpoint": {"serviceName": "peer", "port": 80},
            "annotations": [{"timestamp": now, "value": "retry"}],
        })
    };
    let shop = [
        span("shop", "SERVER", "1", None, true),
        span("shop", "CLIENT", "2", Some("1"), false),
    ];
    let cart = [
        span("cart", "SERVER", "2", Some("1"), true),
        span("cart", "CLIENT", "3", Some("2"), false),
    ];
    // A root span whose client span comes from the same process, and one whose client span comes from another.
    let batch = [
        span("batch", "SERVER", "4", None, true),
        span("batch", "CLIENT", "4", None, false),
    ];
    let mail = [
        span("mail", "SERVER", "5", None, true),
        span("mail", "CLIENT", "6", Some("5"), false),
    ];
    let cron = [
        span("cron", "CLIENT", "5", None, false),
        span("cron", "CLIENT", "7", None, false),
    ];
    let processes = [shop, cart, batch, mail, cron];
    for process in &processes {
        let body = json!(process).to_string();
        assert_eq!(
            post(&server, "zipkin", "/api/v2/spans", "application/json", body.as_bytes()).0,
            202
        );
    }
    let received = stored_spans(&server);
    let file = write(folder.path(), "trace.json", json!(processes.concat()).to_string());
    assert_counts(&run_import(&server, &[&file]), [10, 0, 0]);
    assert_same_spans(&stored_spans(&server), &received);
}
