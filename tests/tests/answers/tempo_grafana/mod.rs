//! Tests the requests of Grafana's Tempo data source and its Traces Drilldown app, sent as they send them: searches
//! over gRPC on the HTTP port, suggestions and traces over HTTP. The messages are defined again here, so that their
//! field numbers are checked against the server's.

mod client;
mod drilldown;
mod node_down;

use client::{
    GrafanaSearchResponse, GrafanaTagValuesRequest, GrafanaTagValuesResponse, GrafanaTagsResponse, SearchTags,
    call_streaming, search,
};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};
use tests::process::{Server, ServerOptions};
use tonic::Code;

/// Returns a trace in which `shop` calls `cart`, which makes a failing database query.
fn trace(number: u64, seconds_ago: u64) -> Value {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64;
    let start = now - seconds_ago * 1_000_000_000;
    let span = |id: u64, parent: u64, name: &str, kind: u8, millis: u64, status: u32| {
        json!({
            "traceId": format!("{number:032x}"),
            "spanId": format!("{id:016x}"),
            "parentSpanId": if parent == 0 { String::new() } else { format!("{parent:016x}") },
            "name": name,
            "kind": kind,
            "startTimeUnixNano": (start + id * 1_000_000).to_string(),
            "endTimeUnixNano": (start + (id + millis) * 1_000_000).to_string(),
            "status": {"code": status},
            "attributes": [{"key": "http.status_code", "value": {"intValue": (status * 100 + 300).to_string()}}],
        })
    };
    let service = |name: &str, spans: Value| {
        json!({
            "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": name}}]},
            "scopeSpans": [{"scope": {"name": "lib"}, "spans": spans}],
        })
    };
    json!({"resourceSpans": [
        service("shop", json!([span(1, 0, "GET /cart", 2, 200, 0), span(2, 1, "cart", 3, 150, 0)])),
        service("cart", json!([span(3, 2, "Cart.Get", 2, 120, 0), span(4, 3, "select", 3, 100, 2)])),
    ]})
}

fn server() -> Server {
    let server = Server::new();
    for number in 1..=5 {
        server.send_otlp_json(&trace(number, number * 1_200));
    }
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_are_served_over_grpc_on_the_http_port() {
    let server = server();
    let found: Vec<GrafanaSearchResponse> = search(&server, &[], "{ status = error }", 20).await.unwrap();
    assert!(found.len() > 1, "results must be streamed in several parts: {found:?}");
    let traces: Vec<_> = found.iter().flat_map(|part| &part.traces).collect();
    let ids: Vec<&str> = traces.iter().map(|trace| trace.trace_id.as_str()).collect();
    let newest_first: Vec<String> = (1..=5).map(|number| format!("{number:032x}")).collect();
    assert_eq!(ids, newest_first);
    let first = traces[0];
    assert_eq!(
        (&*first.root_service_name, &*first.root_trace_name, first.duration_ms),
        ("shop", "GET /cart", 200)
    );
    let set = &first.span_sets[0];
    let status = set.spans[0].attributes[0].value.as_ref().unwrap();
    assert_eq!((set.matched, &*set.spans[0].span_id), (1, "0000000000000004"));
    assert_eq!(
        (&*set.spans[0].name, status.string.as_deref()),
        ("select", Some("error"))
    );
    assert_eq!(first.service_stats["cart"].error_count, 1);
    // The same search over HTTP.
    let response = server.get_json("/select/tempo/api/search?q=%7Bstatus%3Derror%7D");
    let over_http: Vec<&str> = response["traces"]
        .as_array()
        .unwrap()
        .iter()
        .map(|trace| trace["traceID"].as_str().unwrap())
        .collect();
    assert_eq!(over_http, ids);
}

#[tokio::test(flavor = "multi_thread")]
async fn suggestions_are_served_over_grpc() {
    let server = server();
    let names: Vec<GrafanaTagsResponse> = call_streaming(&server, &[], "SearchTagsV2", SearchTags::default())
        .await
        .unwrap();
    let tag_scope = |scope: &str| {
        names[0]
            .scopes
            .iter()
            .find(|tag_scope| tag_scope.name == scope)
            .unwrap()
    };
    assert_eq!(
        (&tag_scope("span").tags[..], &tag_scope("resource").tags[..]),
        (&["http.status_code".to_owned()][..], &["service.name".to_owned()][..])
    );
    let request = GrafanaTagValuesRequest {
        tag_name: "span.http.status_code".to_owned(),
        query: "{ resource.service.name = \"cart\" && status = error }".to_owned(),
        ..GrafanaTagValuesRequest::default()
    };
    let values: Vec<GrafanaTagValuesResponse> = call_streaming(&server, &[], "SearchTagValuesV2", request)
        .await
        .unwrap();
    let values: Vec<_> = values[0]
        .tag_values
        .iter()
        .map(|value| (&*value.kind, &*value.value))
        .collect();
    assert_eq!(values, [("int", "500")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn syntax_error_is_reported_in_the_grpc_status() {
    let server = Server::new();
    let error = search(&server, &[], "{ status = }", 20).await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);
    assert!(error.message().contains("line 1, column 12"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn query_over_its_memory_budget_reports_the_limit() {
    let server = ServerOptions::default()
        .flag("--search.maxMemoryPerQuery=64KiB")
        .flag("--search.logSlowQueryDuration=1ms")
        .start();
    // Many traces, because a single large one is evaluated in pieces.
    let trace = |number: u32| tests::sample::trace(&format!("{number:032x}"), "shop", 3)["resourceSpans"][0].take();
    server.send_otlp_json(&serde_json::json!({"resourceSpans": Vec::from_iter((1..=1_000).map(trace))}));
    let query = "{ } >> { }";
    let error = search(&server, &[], query, 1_000).await.unwrap_err();
    assert_eq!(error.code(), Code::ResourceExhausted, "{error}");
    let path = "/select/tempo/api/search?q=%7B+%7D+%3E%3E+%7B+%7D&limit=1000";
    let (status, body) = server.get(path);
    assert!(
        status == 422 && body.contains("memory budget of 65536 bytes"),
        "{status} {body}"
    );
    // Failed queries are also logged as slow if they take long enough.
    let is_logged = (0..1_000).any(|_| {
        server.get(path);
        server.metric("vt_slow_queries_total") > Some(0.0)
    });
    assert!(is_logged, "{}", server.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_uses_the_same_tenants_and_permissions_as_http() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let tenants = write(
        "tenants.toml",
        "[[tenant]]\nid = \"1:0\"\nnames = [\"alpha\"]\n[[tenant]]\nid = \"2:0\"\nnames = [\"beta\"]\n",
    );
    let user = |name: &str, token: &str, permission: &str| {
        let hash = ring::digest::digest(&ring::digest::SHA256, token.as_bytes());
        let hash: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let tenants = if permission == "select" {
            "[\"1:0\"]"
        } else {
            "[\"1:0\", \"2:0\"]"
        };
        format!(
            "[[user]]\nname = \"{name}\"\ntoken_sha256 = \"{hash}\"\npermissions = [\"{permission}\"]\ntenants = {tenants}\n"
        )
    };
    let users = [
        user("reader", "a-token-to-read-with", "select"),
        user("both", "a-token-for-both", "select").replace("[\"1:0\"]", "[\"1:0\", \"2:0\"]"),
        user("writer", "a-token-to-write-with", "insert"),
    ];
    let users = write("users.toml", &users.concat());
    let server = ServerOptions::default()
        .flag(format!("--tenant.config={tenants}"))
        .flag(format!("--auth.config={users}"))
        .start();
    let writer = |tenant| {
        server.with_headers(&[
            ("authorization", "Bearer a-token-to-write-with"),
            ("X-Scope-OrgID", tenant),
        ])
    };
    writer("alpha").send_otlp_json(&trace(1, 10));
    writer("beta").send_otlp_json(&trace(2, 10));
    let reader = ("authorization", "Bearer a-token-to-read-with");
    let multi_tenant_reader = ("authorization", "Bearer a-token-for-both");
    let found = search(&server, &[reader, ("x-scope-orgid", "alpha")], "{}", 20)
        .await
        .unwrap();
    let ids: Vec<_> = found
        .iter()
        .flat_map(|part| &part.traces)
        .map(|trace| &trace.trace_id)
        .collect();
    assert_eq!(ids, [&format!("{:032x}", 1)]);
    let both = search(
        &server,
        &[multi_tenant_reader, ("x-scope-orgid", "alpha|beta")],
        "{}",
        20,
    )
    .await
    .unwrap();
    assert_eq!(both.iter().map(|part| part.traces.len()).sum::<usize>(), 2);
    let multi_tenant_client = server.with_headers(&[multi_tenant_reader, ("X-Scope-OrgID", "beta|alpha")]);
    let found = multi_tenant_client.get_json("/select/tempo/api/search?q={}");
    assert_eq!(found["traces"].as_array().unwrap().len(), 2);
    assert_eq!(multi_tenant_client.get("/select/jaeger/api/services").0, 200);
    // Storage usage covers only one tenant per request.
    assert_eq!(multi_tenant_client.get("/select/usage").0, 400);
    for (headers, code) in [
        (vec![reader, ("x-scope-orgid", "alpha|beta")], Code::PermissionDenied),
        (vec![reader, ("x-scope-orgid", "beta")], Code::PermissionDenied),
        (vec![("x-scope-orgid", "alpha")], Code::Unauthenticated),
        (
            vec![
                ("authorization", "Bearer a-token-to-write-with"),
                ("x-scope-orgid", "alpha"),
            ],
            Code::PermissionDenied,
        ),
    ] {
        let error = search(&server, &headers, "{}", 20).await.unwrap_err();
        assert_eq!(error.code(), code, "{headers:?}: {error}");
    }
}

#[test]
fn grafana_health_and_capability_checks_succeed() {
    let server = server();
    assert_eq!(server.get("/select/tempo/api/echo"), (200, "echo\n".to_owned()));
    assert_eq!(server.get("/select/tempo/ready").0, 200);
    let version = server.get_json("/select/tempo/api/status/buildinfo")["version"].clone();
    let major: u32 = version.as_str().unwrap().split('.').next().unwrap().parse().unwrap();
    assert!(major >= 3, "{version}");
    // Tag names and values, with the parameters that Grafana sends.
    let names = server.get_json("/select/tempo/api/v2/search/tags?limit=5000&start=1&end=2000000000");
    assert!(names["scopes"].as_array().unwrap().len() >= 3, "{names}");
    let values = server.get_json("/select/tempo/api/v2/search/tag/resource.service.name/values?limit=5000");
    let expected = json!([{"type": "string", "value": "cart"}, {"type": "string", "value": "shop"}]);
    assert_eq!(values["tagValues"], expected);
}
