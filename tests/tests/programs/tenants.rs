//! Multi-tenancy: in every call of every API, a tenant sees its own data and none of another tenant's, whichever header
//! names it. Rate limits apply per tenant.

use crate::path_flag;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use serde_json::Value;
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use tests::cluster::ClusterLayout;
use tests::process::{Client, Server, ServerOptions};
use tests::sample;
use tonic::{Code, Request};

/// Both tenants have spans of this trace, with the same ids.
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

const TENANTS: &str = r#"
[[tenant]]
id = "1:0"
names = ["alpha", "alpha-old"]
[[tenant]]
id = "2:5"
names = ["beta"]
[[tenant]]
id = "3:0"
names = ["slow"]
spans_per_second = 1
[[tenant]]
id = "4:0"
names = ["thin"]
bytes_per_second = "1KiB"
"#;

/// Requests whose responses contain the tenant's own data. `{me}` stands for the tenant's name.
const OWN_DATA_PATHS: &[&str] = &[
    "/select/jaeger/api/services",
    "/jaeger/api/services",
    "/jaeger/api/services/{me}-shop/operations",
    "/jaeger/api/operations?service={me}-shop",
    "/jaeger/api/traces?service={me}-shop",
    "/jaeger/api/traces/0af7651916cd43dd8448eb211c80319c",
    "/jaeger/api/traces?traceID=0af7651916cd43dd8448eb211c80319c",
    "/select/tempo/api/search?q=%7B%7D",
    "/select/tempo/api/traces/0af7651916cd43dd8448eb211c80319c",
    "/select/tempo/api/search/tags",
    "/select/tempo/api/search/tag/service.name/values",
    "/select/logsql/query?query=*",
    "/select/logsql/facets?query=*",
    "/select/logsql/hits?query=*&step=1d&field=name",
    "/select/logsql/stats_query?query=*|stats+by(name)count()",
    "/select/logsql/stats_query_range?query=*|stats+by(name)count()&step=1d",
    "/select/logsql/field_names?query=*",
    "/select/logsql/field_values?query=*&field=name",
    "/select/logsql/stream_field_values?query=*&field=name",
    "/select/logsql/streams?query=*",
    "/select/logsql/query?query=*|uniq+by(name)",
    "/select/logsql/query?query=name:in(*|fields+name)|fields+name",
];

/// Requests for the data of the other tenant, named by `{other}`. Their responses must contain none of it.
const OTHER_TENANT_PATHS: &[&str] = &[
    "/jaeger/api/services/{other}-shop/operations",
    "/jaeger/api/operations?service={other}-shop",
    "/jaeger/api/traces?service={other}-shop",
    "/jaeger/api/traces?tag={other}-key:1",
    "/select/tempo/api/search?tags=service.name%3D{other}-shop",
    "/select/logsql/query?query=name:{other}*",
    "/select/logsql/field_values?query=*&field=span_attr:{other}-key",
    "/select/logsql/stream_ids?query=*",
];

fn start(dir: &TempDir) -> Server {
    let path = dir.path().join("tenants.toml");
    std::fs::write(&path, TENANTS).unwrap();
    ServerOptions::default().flag(path_flag("tenant.config", &path)).start()
}

/// Returns spans whose service name, span names and attribute key contain the tenant's name.
fn spans(tenant: &str, count: u64) -> Value {
    let text = sample::trace(TRACE, &format!("{tenant}-shop"), count).to_string();
    let text = text
        .replace("operation-", &format!("{tenant}-operation-"))
        .replace("\"n\"", &format!("\"{tenant}-key\""));
    serde_json::from_str(&text).unwrap()
}

fn count(client: &Client) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 10;
    let response = client.get_json(&format!("/select/logsql/stats_query?query=*|count()+as+n&time={now}"));
    let result = &response["data"]["result"];
    result[0]["value"][1].as_str().unwrap_or("0").to_owned()
}

fn check_isolation(server: &Server) {
    let by_name = |header, value| server.with_headers(&[(header, value)]);
    let by_id = |account, project| server.with_headers(&[("AccountID", account), ("ProjectID", project)]);
    for (me, other, spans, client) in [
        ("alpha", "beta", "3", by_name("X-Scope-OrgID", "alpha")),
        ("alpha", "beta", "3", by_name("x-tenant", "alpha-old")),
        ("alpha", "beta", "3", by_id("1", "0")),
        ("beta", "alpha", "2", by_name("X-Scope-OrgID", "beta")),
        ("beta", "alpha", "2", by_id("2", "5")),
    ] {
        for template in OWN_DATA_PATHS {
            let path = template.replace("{me}", me);
            let (status, body) = client.get(&path);
            assert_eq!(status, 200, "{path}: {body}");
            assert!(body.contains(me), "{me} {path}: {body}");
            assert!(!body.contains(other), "{me} {path}: {body}");
        }
        for template in OTHER_TENANT_PATHS {
            let path = template.replace("{other}", other);
            let (_, body) = client.get(&path);
            assert!(!body.contains(&format!("{other}-operation")), "{me} {path}: {body}");
            assert!(!body.contains(&format!("\"{other}-key\"")), "{me} {path}: {body}");
        }
        assert_eq!(count(&client), spans, "{me}");
    }
    // The default tenant has no data, and neither do tenants with ids similar to those that have data.
    for client in [by_id("0", "0"), by_id("1", "5"), by_id("2", "0"), by_id("1", "1")] {
        for template in OWN_DATA_PATHS {
            let (_, body) = client.get(&template.replace("{me}", "alpha"));
            assert!(
                !body.contains("-operation-") && !body.contains("beta"),
                "{template}: {body}"
            );
        }
        assert_eq!(count(&client), "0");
    }
}

#[test]
fn a_tenant_never_sees_data_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir);
    let send = |name, spans: Value| server.with_headers(&[("X-Scope-OrgID", name)]).send_otlp_json(&spans);
    send("alpha", spans("alpha", 3));
    send("beta", spans("beta", 2));
    check_isolation(&server);
    assert_eq!(server.post("/internal/force_flush", "text/plain", b"").0, 200);
    assert_eq!(server.post("/internal/force_merge", "text/plain", b"").0, 200);
    check_isolation(&server);
}

#[test]
fn unknown_or_conflicting_tenant_names_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir);
    let body = spans("x", 1).to_string();
    for (headers, status) in [
        (vec![("X-Scope-OrgID", "alpha")], 200),
        (vec![("X-Scope-OrgID", "alpha"), ("x-tenant", "alpha-old")], 200),
        (vec![("X-Scope-OrgID", "gamma")], 400),
        (vec![("X-Scope-OrgID", "alpha"), ("x-tenant", "beta")], 400),
        (vec![("x-tenant", "alpha"), ("AccountID", "2")], 400),
    ] {
        let client = server.with_headers(&headers);
        let sent = client.post("/v1/traces", "application/json", body.as_bytes());
        assert_eq!(sent.0, status, "{headers:?}: {}", sent.1);
        assert_eq!(client.get("/jaeger/api/services").0, status, "{headers:?}");
    }
}

#[test]
fn a_rate_limited_tenant_gets_retry_after_and_others_are_unaffected() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir);
    let client = tests::http::client();
    let send = |name: &str| {
        let request = client.post(server.url("/v1/traces")).header("X-Scope-OrgID", name);
        let response = request
            .header("content-type", "application/json")
            .body(spans(name, 50).to_string())
            .send();
        let response = response.unwrap();
        let delay = response
            .headers()
            .get("retry-after")
            .map(|value| value.to_str().unwrap().parse::<u64>().unwrap());
        (response.status().as_u16(), delay)
    };
    for (name, limit) in [("slow", "spans per second"), ("thin", "bytes per second")] {
        let tenant_id = if name == "slow" { "3:0" } else { "4:0" };
        assert_eq!(send(name), (200, None), "{name}");
        let (status, delay) = send(name);
        assert!(
            status == 429 && delay.is_some_and(|delay| delay >= 5),
            "{name}: {status} {delay:?}"
        );
        assert_eq!(send("alpha").0, 200);
        let metric = format!("vt_tenant_limit_reached_total{{tenant=\"{tenant_id}\",limit=\"{limit}\"}}");
        assert_eq!(server.metric(&metric), Some(1.0));
    }
}

#[test]
fn insert_nodes_divide_a_cluster_limit_until_one_of_them_stops() {
    const SPANS: u64 = 1_500;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tenants.toml");
    std::fs::write(&path, "[limits]\ncluster_spans_per_second = 1").unwrap();
    let layout = ClusterLayout {
        storage: 1,
        insert: 2,
        insert_flags: vec![format!("--tenant.config={}", path.display())],
        ..ClusterLayout::default()
    };
    let mut cluster = layout.replication_factor(1).start();
    for node in &cluster.insert {
        node.send_otlp_json(&spans("busy", SPANS));
    }

    // At the whole rate, a node pays off its spans in at most `SPANS` seconds. A longer delay shows a smaller share.
    let client = tests::http::client();
    let retry_delay = |node: &Server| {
        let request = client
            .post(node.url("/v1/traces"))
            .header("content-type", "application/json");
        let response = request.body(spans("busy", 1).to_string()).send().unwrap();
        assert_eq!(response.status().as_u16(), 429);
        response.headers()["retry-after"]
            .to_str()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    cluster.wait("each node has about half of the limit", || {
        cluster.insert.iter().all(|node| retry_delay(node) > SPANS * 3 / 2)
    });
    cluster.insert[1].kill();
    cluster.wait("the remaining node has the whole limit", || {
        retry_delay(&cluster.insert[0]) <= SPANS
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_and_tenant_names_also_apply_to_grpc() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir);
    let mut client = TraceServiceClient::connect(format!("http://{}", server.grpc_addr()))
        .await
        .unwrap();
    let mut send = async |name: &'static str| {
        let spans = spans(name, 50);
        let mut request = Request::new(serde_json::from_value::<ExportTraceServiceRequest>(spans).unwrap());
        request.metadata_mut().insert("x-scope-orgid", name.parse().unwrap());
        client
            .export(request)
            .await
            .map_or_else(|status| status.code(), |_| Code::Ok)
    };
    assert_eq!(send("slow").await, Code::Ok);
    assert_eq!(send("slow").await, Code::ResourceExhausted);
    assert_eq!(send("beta").await, Code::Ok);
    assert_eq!(send("gamma").await, Code::InvalidArgument);
    let services = server
        .with_headers(&[("AccountID", "2"), ("ProjectID", "5")])
        .get_json("/jaeger/api/services");
    assert_eq!(services["data"], serde_json::json!(["beta-shop"]));
}
