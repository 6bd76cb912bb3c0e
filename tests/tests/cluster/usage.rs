//! Storage usage as reported by the API, PromQL and `vtctl usage`, on a single node with users and in a cluster with
//! replicas.

use opentelemetry_proto::tonic::common::v1::any_value::Value::StringValue;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};
use tests::cluster::{ClusterLayout, acquire_cluster_permit};
use tests::load::{self, attribute, request_for_service};
use tests::process::{Client, Server, ServerOptions, TEST_TIMEOUT};
use tests::vtctl::vtctl;

const HOUR: u64 = 3_600;

/// Returns the start of a past hour, in seconds.
fn past_hour() -> u64 {
    (load::now() / 1_000_000_000 / HOUR - 3) * HOUR
}

/// Sends spans with a statement of `words` times 32 random bytes, alternating between `hour` and the following hour.
fn send(client: &Client, service: &str, spans: u64, words: u64, hour: u64) {
    let noise = |seed: String| common_model::erasure::sha256(format!("{service} {seed}").as_bytes());
    let span = |number: u64| {
        let start = (hour + number % 2 * HOUR + number) * 1_000_000_000;
        let statement: String = (0..words).map(|word| noise(format!("{number} {word}"))).collect();
        let customer = if number < 10 { "ann@example.com" } else { "others" };
        Span {
            trace_id: noise(number.to_string()).as_bytes()[..16].to_vec(),
            span_id: (number + 1).to_be_bytes().into(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000,
            attributes: vec![
                attribute("db.query.text", StringValue(statement)),
                attribute("customer", StringValue(customer.into())),
            ],
            ..Span::default()
        }
    };
    let request = request_for_service(service, (0..spans).map(span).collect()).encode_to_vec();
    assert_eq!(client.post("/v1/traces", "application/x-protobuf", &request).0, 200);
}

fn flush(node: &Client) {
    assert_eq!(node.post("/internal/force_flush", "application/json", b"").0, 200);
}

fn usage(client: &Client, query: &str) -> Value {
    client.get_json(&format!("/select/usage?{query}"))
}

/// Returns one field of every row.
fn column(report: &Value, field: &str) -> Value {
    let rows = report["rows"].as_array().unwrap().iter();
    rows.map(|row| row[field].clone()).collect()
}

fn bytes(row: &Value) -> f64 {
    row["bytes"].as_f64().unwrap()
}

#[track_caller]
fn assert_near(found: f64, expected: f64, tolerance: f64) {
    assert!(
        (found - expected).abs() <= expected * tolerance,
        "found {found}, expected {expected}"
    );
}

fn promql(client: &Client, path_and_query: &str) -> Value {
    client.get_json(&format!("/select/prometheus/api/v1/{path_and_query}"))["data"]["result"].clone()
}

fn number(sample: &Value) -> f64 {
    sample[1].as_str().unwrap().parse().unwrap()
}

fn run_vtctl(server: &Server, arguments: &[&str]) -> String {
    let finished = vtctl(&[arguments, &["--addr", &server.http_addr().to_string()]].concat(), &[]);
    assert!(finished.status.success(), "{finished:?}");
    finished.stdout
}

#[test]
fn the_api_promql_and_vtctl_agree() {
    let server = ServerOptions::default().flag("--usage.gigabytePrice=1000").start();
    let hour = past_hour();
    send(&server, "reports", 200, 30, hour);
    send(&server, "shop", 1_000, 1, hour);
    assert_eq!(usage(&server, "by=service")["total"]["spans_in_log"], 1_200);
    flush(&server);
    let services = usage(
        &server,
        &format!("by=service&step=1h&start={hour}&end={}", hour + 2 * HOUR),
    );
    assert_eq!(column(&services, "value").as_array().unwrap()[..2], ["reports", "shop"]);
    let reports = &services["rows"][0];
    let all = bytes(&services["total"]);
    assert_eq!(reports["steps"]["spans"], json!([100, 100]));
    assert_near(bytes(reports), 200.0 * 30.0 * 32.0, 0.2);
    assert_near(reports["monthly_cost"].as_f64().unwrap(), bytes(reports) / 1e6, 1e-9);
    for query in ["by=tenant", "by=key&limit=1", "by=customer", "by=operation"] {
        assert_near(bytes(&usage(&server, query)["total"]), all, 0.005);
    }
    let keys = usage(&server, "by=key&where=service=shop&limit=1");
    assert_eq!(column(&keys, "value"), json!(["db.query.text"]));
    assert_near(
        bytes(&keys["rows"][0]) + bytes(&keys["others"]),
        all - bytes(reports),
        0.005,
    );
    let senders = usage(&server, "by=service&where=key=db.query.text");
    assert_near(bytes(&senders["rows"][1]), bytes(&keys["rows"][0]), 0.005);
    assert_eq!(usage(&server, "by=service&where=customer=")["total"]["spans"], 0);

    let instant_query = |query: &str| number(&promql(&server, &format!("query?query={query}"))[0]["value"]);
    assert_near(instant_query("sum(traces_usage_stored_bytes)"), all, 0.005);
    assert_near(instant_query("sum(traces_usage_monthly_cost)"), all / 1e6, 0.005);
    let key_selector = "traces_usage_key_stored_bytes%7Bservice=%22shop%22,key=%22db.query.text%22%7D";
    assert_near(instant_query(key_selector), bytes(&keys["rows"][0]), 0.005);
    let hourly = |query: &str| {
        let range = format!("start={}&end={}&step=1h", hour + HOUR, hour + 2 * HOUR);
        let values = &promql(&server, &format!("query_range?query={query}&{range}"))[0]["values"];
        [number(&values[0]), number(&values[1])]
    };
    let stored = hourly("sum(traces_usage_stored_bytes)");
    let added = hourly("sum(increase(traces_usage_bytes_total%5B1h%5D))");
    assert_near(stored[0], added[0], 0.005);
    assert_near(stored[1], added[0] + added[1], 0.005);
    assert_near(added[1], all / 2.0, 0.1);

    let printed = run_vtctl(&server, &["usage", "key", "--where", "service=reports", "--limit", "1"]);
    let starts: Vec<&str> = printed.lines().filter_map(|line| line.split("  ").next()).collect();
    assert!(matches!(starts[..], ["key", "db.query.text", _, "total"]), "{printed}");
    assert!(run_vtctl(&server, &["usage"]).contains("\nreserve "));
}

#[test]
fn an_erased_value_does_not_survive_in_cached_results() {
    let server = ServerOptions::default().start();
    send(&server, "shop", 100, 1, past_hour());
    flush(&server);
    let has_ann = || usage(&server, "by=customer").to_string().contains("ann@");
    let ann_query = "by=service&where=customer=ann@example.com";
    assert!(has_ann() && usage(&server, ann_query)["total"]["spans"] == 10);
    let filter = "{ span.customer = \"ann@example.com\" }";
    run_vtctl(
        &server,
        &["erase", "spans", "--traceql", filter, "--count", "10", "--yes"],
    );
    assert!(!has_ann() && usage(&server, ann_query)["total"]["spans"] == 0);
}

#[test]
fn users_see_their_own_tenants_and_admins_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let user = |(name, permissions, tenants): (&str, &str, &str)| {
        let token = common_model::erasure::sha256(format!("the-token-of-{name}").as_bytes());
        format!(
            "[[user]]\nname = \"{name}\"\ntoken_sha256 = \"{token}\"\npermissions = {permissions}\ntenants = {tenants}\n"
        )
    };
    let users = [
        ("root", r#"["admin", "select", "insert"]"#, r#"["*"]"#),
        ("ann", r#"["select"]"#, r#"["1:0", "3:0"]"#),
    ];
    let file = folder.path().join("users.toml");
    std::fs::write(&file, format!("open = [\"health\"]\n{}", users.map(user).concat())).unwrap();
    let server = ServerOptions::default()
        .flag(format!("--auth.config={}", file.display()))
        .start();
    let client_for = |name: &str, account: &str| {
        let token = format!("Bearer the-token-of-{name}");
        server.with_headers(&[("Authorization", &token), ("AccountID", account)])
    };
    for (account, spans) in [("1", 300), ("2", 200), ("3", 100)] {
        send(
            &client_for("root", account),
            &format!("shop{account}"),
            spans,
            1,
            past_hour(),
        );
    }
    flush(&client_for("root", "1"));
    let all = usage(&client_for("root", "1"), "");
    let ann_usage = usage(&client_for("ann", "1"), "");
    assert_eq!(column(&all, "value"), json!(["1:0", "2:0", "3:0"]));
    assert_eq!(column(&ann_usage, "value"), json!(["1:0", "3:0"]));
    assert_eq!(
        (&ann_usage["total"]["spans"], &ann_usage["disk"]),
        (&json!(400), &Value::Null)
    );
    assert!(bytes(&all["disk"]) > bytes(&all["total"]));
    assert!(
        !usage(&client_for("ann", "1"), "by=service")
            .to_string()
            .contains("shop2")
    );
    assert_eq!(client_for("ann", "2").get("/select/usage?by=service").0, 403);
}

/// Returns the total size of the SST files in a data directory.
fn sst_bytes(data_dir: &Path) -> f64 {
    let files = std::fs::read_dir(data_dir.join("data")).unwrap().flatten();
    let tables = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
    tables
        .filter_map(|file| file.metadata().ok())
        .map(|file| file.len() as f64)
        .sum()
}

#[test]
fn a_cluster_counts_bytes_per_replica_and_spans_once() {
    let _turn = acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().start();
    cluster.wait_in_sync();
    send(&cluster.insert[0], "reports", 1_500, 30, past_hour());
    let select = cluster.select[0].with_headers(&[]);
    // On a busy machine any node may briefly be considered down, so queries are retried.
    let query_until = |query: &str, condition: &dyn Fn(u16, &str) -> bool| {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let (status, text) = select.get(&format!("/select/usage?{query}"));
            if condition(status, &text) {
                return serde_json::from_str::<Value>(&text).unwrap_or_default();
            }
            assert!(Instant::now() < deadline, "{query}: {status} {text}");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    let query_usage = |query: &str| query_until(query, &|status, _| status == 200);
    cluster.wait("both replicas are flushed to blocks", || {
        cluster.storage.iter().for_each(|node| flush(node));
        let total = &query_usage("by=service")["total"];
        total["spans"] == 1_500 && total["spans_in_log"] == 0
    });
    let stored = bytes(&query_usage("by=service")["total"]);
    assert_near(stored, 2.0 * 1_500.0 * 30.0 * 32.0, 0.2);
    assert_near(bytes(&query_usage("by=tenant")["total"]), stored, 0.005);
    cluster.wait("the size of the SST files matches the reported usage", || {
        let files: f64 = cluster.storage.iter().map(|node| sst_bytes(node.data_dir())).sum();
        (files - stored).abs() < 0.03 * files
    });
    cluster.wait("query time is attributed to the service", || {
        query_usage("by=service&where=service=reports")["rows"][0]["query_cpu_seconds"].as_f64() > Some(0.0)
    });

    let lost = cluster.storage[2].http_addr().to_string();
    cluster.storage[2].kill();
    query_until("", &|status, text| status == 502 && text.contains(&lost));
    let partial = query_usage("allow_partial_response=1");
    assert!(
        partial["partial"] == true && bytes(&partial["total"]) < 0.8 * stored,
        "{partial}"
    );
}
