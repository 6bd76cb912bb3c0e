//! Imports of several tenants, and the comparison of their counts. Another vt stands in for VictoriaTraces.

use super::{
    assert_counts, assert_fails_with, assert_same_spans, history, history_start, run_import, send, stored_in_account,
    stored_spans,
};
use crate::{path_flag, sha256};
use axum::Router;
use axum::extract::Query;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use common_model::span::Span;
use common_model::value::Attribute;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tests::process::{ProcessOutput, Server, ServerOptions};
use tests::vtctl::vtctl;
use tokio::runtime::Runtime;

/// Returns a server with three traces in tenant 0:0 and two in 9:0, and their spans.
fn start_source() -> (Server, [Vec<Span>; 2]) {
    let source = ServerOptions::default().start();
    let mut spans = [3, 2].map(|traces| history(history_start(), traces, 0));
    spans[1][0].attributes = vec![
        Attribute::new("http.response.status_code", 503_i64),
        Attribute::new("ratio", 1.5),
        Attribute::new("retried", true),
        Attribute::new("user.id", "123"),
        Attribute::new("zip", "01234"),
    ];
    send(&source, &spans[0]);
    send(&source.with_headers(&[("AccountID", "9")]), &spans[1]);
    (source, spans)
}

fn import(target: &Server, url: &str, arguments: &[&str]) -> ProcessOutput {
    let common = ["--victoriatraces", url, "--start", "now-3d"];
    run_import(target, &[&common, arguments].concat())
}

/// Serves the routes until the runtime is dropped, and returns their URL.
fn serve(routes: Router) -> (Runtime, String) {
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, routes).into_future());
    (runtime, url)
}

/// Returns the tenant and the two counts of each compared day.
fn compared(output: &ProcessOutput) -> Value {
    let printed: Value = serde_json::from_str(&output.stdout).unwrap();
    let days = printed["compared"].as_array().into_iter().flatten();
    Value::from_iter(days.map(|day| json!([day["tenant"], day["in_source"], day["in_vt"]])))
}

#[test]
fn one_command_imports_and_compares_all_tenants() {
    let (source, spans) = start_source();
    let target = ServerOptions::default().start();
    // An overlap with spans that were sent directly.
    send(&target, &spans[0][..2]);
    let output = import(&target, &source.url(""), &[]);
    assert_counts(&output, [10, 0, 0]);
    assert_eq!(compared(&output), json!([["0:0", 4, 4], ["0:0", 2, 2], ["9:0", 4, 4]]));
    assert_same_spans(&stored_spans(&target), &spans[0]);
    assert_same_spans(&stored_in_account(&target, "9"), &spans[1]);

    let addr = target.http_addr().to_string();
    let usage = vtctl(&["usage", "service", "--json", "--addr", &addr], &[]);
    let report: Value = serde_json::from_str(&usage.stdout).unwrap();
    assert_eq!(report["total"]["spans"], 10, "{usage:?}");
    assert!(usage.stderr.contains("covers the tenants 0:0, 9:0"), "{usage:?}");
    let verdict = vtctl(&["verdict", "shop", "--addr", &addr], &[]);
    assert!(verdict.stderr.contains("covers only tenant 0:0"), "{verdict:?}");
}

#[test]
fn spans_change_their_tenant_only_if_both_are_named() {
    let (source, spans) = start_source();
    let cases: [(&[&str], &str); 3] = [
        (&["--tenant", "9:0"], "9"),
        (&["--sourceHeader", "AccountID: 9"], "9"),
        (&["--sourceHeader", "AccountID: 9", "--tenant", "4:0"], "4"),
    ];
    for (flag, path) in [("--victoriatraces", ""), ("--jaeger", "/select/jaeger")] {
        for (arguments, account) in cases {
            let target = ServerOptions::default().start();
            let url = source.url(path);
            let common = [flag, &url, "--start", "now-3d"];
            assert_counts(&run_import(&target, &[&common, arguments].concat()), [4, 0, 0]);
            assert_same_spans(&stored_in_account(&target, account), &spans[1]);
        }
    }
    let target = ServerOptions::default().start();
    let url = source.url("/select/jaeger");
    let unknown_name = [
        "--jaeger",
        &url,
        "--start",
        "now-3d",
        "--sourceHeader",
        "x-tenant: shop",
    ];
    assert_fails_with(&run_import(&target, &unknown_name), "with --tenant");
}

#[test]
fn a_token_does_not_choose_the_tenant() {
    let (source, _) = start_source();
    let folder = tempfile::tempdir().unwrap();
    let [users, token] = ["users.toml", "token"].map(|name| folder.path().join(name));
    let user = format!(
        "open = ['health', 'metrics']\n[[user]]\nname = 'team'\ntoken_sha256 = '{}'\npermissions = ['insert']\n\
         tenants = ['9:0']\n",
        sha256("secret")
    );
    std::fs::write(&users, user).unwrap();
    std::fs::write(&token, "secret").unwrap();
    let target = ServerOptions::default().flag(path_flag("auth.config", &users)).start();
    let credentials = ["--bearerTokenFile", token.to_str().unwrap()];
    assert_fails_with(
        &import(&target, &source.url(""), &credentials),
        "cannot import tenant 0:0",
    );
    let own = import(
        &target,
        &source.url(""),
        &[&credentials[..], &["--tenant", "9:0"]].concat(),
    );
    assert_counts(&own, [4, 0, 0]);
    assert!(own.stderr.contains("cannot be compared"), "{own:?}");
}

#[test]
fn a_proxy_that_fixes_the_tenant_is_detected_and_a_shortfall_fails() {
    let start = history_start().0.to_string();
    // It lists no tenants, responds for 3:0, and counts a span more than it returns.
    let respond = move |Query(params): Query<HashMap<String, String>>| {
        let row = if params["query"].contains("| stats") {
            json!({"start_time_unix_nano": start, "spans": "2"})
        } else {
            json!({
                "_stream_id": format!("0000000300000000{:032x}", 1), "trace_id": "1", "span_id": "1", "name": "old",
                "start_time_unix_nano": start, "end_time_unix_nano": start,
            })
        };
        std::future::ready(row.to_string())
    };
    let (_runtime, url) = serve(Router::new().route("/select/logsql/query", get(respond)));

    let target = ServerOptions::default().start();
    let other = import(&target, &url, &["--tenant", "9:0"]);
    assert_fails_with(&other, "returns the spans of tenant 3:0");
    assert!(stored_in_account(&target, "9").is_empty());

    let [first, next] = [0, 1].map(|days| (history_start().day() + days).to_string());
    let output = run_import(&target, &["--victoriatraces", &url, "--start", &first, "--end", &next]);
    assert_fails_with(&output, "so only 3:0 is imported");
    assert_fails_with(&output, "fewer spans than the source");
    assert_eq!(compared(&output), json!([["3:0", 2, 1]]));
}

#[test]
fn an_import_of_several_tenants_resumes_at_the_unfinished_one() {
    let start = history_start().0.to_string();
    let refused_account = Arc::new(AtomicU32::new(5));
    let refused = refused_account.clone();
    // Each tenant has one span, which is named after its account.
    let respond = move |headers: HeaderMap, Query(params): Query<HashMap<String, String>>| {
        let account: u32 = headers["AccountID"].to_str().unwrap().parse().unwrap();
        std::future::ready(if params["query"].contains("| stats") {
            (
                StatusCode::OK,
                json!({"start_time_unix_nano": start, "spans": "1"}).to_string(),
            )
        } else if account == refused.load(Ordering::SeqCst) {
            (StatusCode::UNAUTHORIZED, "token expired".to_owned())
        } else {
            let row = json!({
                "trace_id": "1", "span_id": "1", "name": account.to_string(),
                "start_time_unix_nano": start, "end_time_unix_nano": start,
            });
            (StatusCode::OK, row.to_string())
        })
    };
    let tenants = Value::from_iter([3, 5, 7].map(|account| json!({"account_id": account, "project_id": 0})));
    let routes = Router::new()
        .route(
            "/select/tenant_ids",
            get(move || std::future::ready(tenants.to_string())),
        )
        .route("/select/logsql/query", get(respond));
    let (_runtime, url) = serve(routes);

    let target = ServerOptions::default().start();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("checkpoint");
    let [first, next] = [0, 1].map(|days| (history_start().day() + days).to_string());
    let arguments = [
        "--victoriatraces",
        &url,
        "--start",
        &first,
        "--end",
        &next,
        "--checkpoint",
        path.to_str().unwrap(),
    ];
    let names = |account: &str| {
        let spans = stored_in_account(&target, account);
        spans
            .iter()
            .map(|span| span.name.to_string())
            .collect::<Vec<_>>()
            .join(",")
    };
    assert_fails_with(&run_import(&target, &arguments), "again to resume");
    assert_eq!(["0", "3", "5", "7"].map(names), ["", "3", "", ""]);

    // Searching the finished tenant again would fail.
    refused_account.store(3, Ordering::SeqCst);
    let resumed = run_import(&target, &arguments);
    assert_counts(&resumed, [3, 0, 0]);
    assert_eq!(compared(&resumed), json!([["3:0", 1, 1], ["5:0", 1, 1], ["7:0", 1, 1]]));
    assert_eq!(["0", "3", "5", "7"].map(names), ["", "3", "5", "7"]);
    assert!(!path.exists());
}
