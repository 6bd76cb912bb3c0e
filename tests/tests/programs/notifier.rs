//! With `--notifier.url`, anomalies reach Alertmanager's API. `tests/e2e/alertmanager.sh` uses a real Alertmanager.

use common_model::time::UnixNanos;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;
use tests::process::{Server, ServerOptions};
use tests::vtctl::vtctl;

/// Limits on waiting for a request, and for a request with alerts.
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_REQUESTS: usize = 120;

/// A request to the mock.
struct AlertsRequest {
    /// The request line and the headers
    head: String,
    alerts: Vec<Value>,
}

/// Starts a mock of Alertmanager that responds with `status`.
fn mock_alertmanager(status: u16) -> (SocketAddr, Receiver<AlertsRequest>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let (sender, requests) = sync_channel(MAX_REQUESTS);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            // The server may be stopped in the middle of a request.
            let Some(request) = read_request(&stream) else { continue };
            let _ = write!(
                stream,
                "HTTP/1.1 {status} Mock\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            );
            let _ = sender.try_send(request);
        }
    });
    (addr, requests)
}

fn read_request(stream: &TcpStream) -> Option<AlertsRequest> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head).ok()? > "\r\n".len() {}
    let lowercase = head.to_lowercase();
    let length = lowercase
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "))?;
    let mut body = vec![0; length.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    let alerts = serde_json::from_slice(&body).ok()?;
    Some(AlertsRequest { head, alerts })
}

fn next_with_alerts(requests: &Receiver<AlertsRequest>) -> AlertsRequest {
    (0..MAX_REQUESTS)
        .map(|_| requests.recv_timeout(TIMEOUT).expect("a request in every interval"))
        .find(|request| !request.alerts.is_empty())
        .expect("a request with alerts")
}

/// One request per second for 40 minutes. Those of the last five minutes fail.
fn failing_service() -> Value {
    let now = UnixNanos::now();
    let span = |age: u64| {
        let start = now.saturating_sub(Duration::from_secs(age)).0;
        let status = if age <= 300 { 2 } else { 0 };
        json!({
            "traceId": format!("{:032x}", u128::from(age) * 0x9e37_79b9_7f4a_7c15),
            "spanId": format!("{age:016x}"),
            "name": "POST /checkout",
            "kind": 2,
            "startTimeUnixNano": start.to_string(),
            "endTimeUnixNano": (start + 20_000_000).to_string(),
            "status": {"code": status},
        })
    };
    let spans: Vec<Value> = (1..=2_400).map(span).collect();
    let attributes = [
        ("service.name", "orders"),
        ("service.namespace", "shop"),
        ("deployment.environment.name", "live"),
    ]
    .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}));
    let resource = json!({"attributes": attributes});
    json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]})
}

#[test]
fn a_finding_of_a_selected_tenant_reaches_every_alertmanager() {
    let (broken_addr, broken) = mock_alertmanager(500);
    let (healthy_addr, healthy) = mock_alertmanager(200);
    let server = ServerOptions::default()
        .flag(format!(
            "--notifier.url=http://ann:hunter2@{broken_addr},http://ann:hunter2@{healthy_addr}/am"
        ))
        .flag("--notifier.interval=1s")
        .flag("--notifier.allFindings")
        .flag("--notifier.tenants=7:*")
        .flag("--notifier.labels=env=test")
        .flag("--notifier.externalUrl=https://traces.example/")
        .start();
    server.send_otlp_json(&failing_service());
    let tenant = server.with_headers(&[("AccountID", "7")]);
    tenant.send_otlp_json(&failing_service());

    let first = next_with_alerts(&healthy);
    assert!(first.head.starts_with("POST /am/api/v2/alerts "), "{}", first.head);
    assert!(first.head.contains("Basic YW5uOmh1bnRlcjI="), "{}", first.head);
    let annotation = |name: &str| first.alerts[0]["annotations"][name].as_str().unwrap();
    assert!(annotation("summary").contains("orders"), "{:?}", first.alerts);
    assert!(annotation("evidence_url").starts_with("https://traces.example/ui/?tenant=7:0&from="));
    let trace = annotation("trace_url")
        .strip_prefix("https://traces.example/ui/trace/")
        .unwrap();
    let (trace_id, _) = trace.split_once('?').unwrap();
    assert_eq!(tenant.get(&format!("/select/jaeger/api/traces/{trace_id}")).0, 200);

    // The alert is sent again in every interval, also after a failure.
    let labels = json!({"alertname": "VtAnomaly", "tenant": "7:0", "suspect": "orders", "env": "test"});
    for requests in [&healthy, &broken, &healthy, &broken, &healthy, &broken] {
        let alerts = next_with_alerts(requests).alerts;
        let sent: Vec<&Value> = alerts.iter().map(|alert| &alert["labels"]).collect();
        assert_eq!(sent, [&labels]);
    }
    assert_eq!(server.metric("vt_notifier_alerts"), Some(1.0));
    assert_eq!(server.metric("vt_notifier_evaluation_errors_total"), Some(0.0));
    assert!(server.metric("vt_notifier_request_errors_total").unwrap() >= 1.0);

    server.wait_for_log("cannot send alerts to Alertmanager");
    assert_eq!(server.metric("vt_notifier_failing_urls"), Some(1.0));
    assert!(!server.log().contains("hunter2"));
    let flags = server.get("/flags").1;
    assert!(flags.contains("notifier.url") && !flags.contains("hunter2"), "{flags}");
}

#[test]
fn an_outage_is_sent_with_routing_labels_and_hidden_credentials() {
    let (addr, requests) = mock_alertmanager(200);
    let server = ServerOptions::default()
        .flag(format!("--notifier.url=http://{addr}"))
        .flag("--notifier.interval=1s")
        .flag("--notifier.bearerToken=hunter2")
        .flag("--notifier.headers=X-Scope-OrgID: a,b^^X-Api-Key:hunter3")
        .start();
    server.send_otlp_json(&failing_service());

    let request = next_with_alerts(&requests);
    for header in [
        "authorization: bearer hunter2",
        "x-scope-orgid: a,b",
        "x-api-key: hunter3",
    ] {
        assert!(request.head.to_lowercase().contains(header), "{}", request.head);
    }
    let labels = json!({
        "alertname": "VtAnomaly", "tenant": "0:0", "suspect": "orders",
        "severity": "critical", "outage": "true", "environment": "live", "namespace": "shop",
    });
    let alert = &request.alerts[0];
    assert_eq!(alert["labels"], labels);
    assert!(alert["annotations"]["harm"].is_string(), "{alert}");
    let link = alert["generatorURL"].as_str().unwrap();
    assert!(link.ends_with("&env=live&suspect=orders"), "{link}");
    assert!(!server.log().contains("hunter"));
    assert!(!server.get("/flags").1.contains("hunter"));
}

#[test]
fn vtctl_previews_alerts_with_other_settings_and_without_an_alertmanager() {
    let server = Server::new();
    server.send_otlp_json(&failing_service());
    let addr = format!("--addr={}", server.http_addr());
    for (flag, status, output) in [
        ("--notifier.interval=1m", 0, "critical (outage)"),
        ("--json", 0, r#""is_resolved":false"#),
        ("--notifier.nonProduction=LIVE", 0, "0 critical, 1 other"),
        ("--notifier.allFindings=true", 0, "0 critical, 1 other"),
        ("--end=now-6m", 0, "0 critical, 0 other"),
        ("--tenant=7:0", 0, "0 critical, 0 other"),
        ("--tenant=7:0", 0, "tenant 7:0 has no spans"),
        ("--notifier.criticalPercent=101", 2, ""),
    ] {
        let finished = vtctl(&[addr.as_str(), "preview-alerts", "--start=now-10m", flag], &[]);
        assert_eq!(finished.status.code(), Some(status), "{flag}: {finished:?}");
        assert!(finished.stdout.contains(output), "{flag}: {finished:?}");
    }
}
