//! The request options and routes of VictoriaTraces.

use serde_json::{Value, json};
use tests::process::ServerOptions;
use tests::sample;

const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";

fn attributes(keys: &[&str]) -> Value {
    keys.iter()
        .map(|key| json!({"key": key, "value": {"stringValue": "sent"}}))
        .collect()
}

#[test]
fn exactly_the_named_fields_are_dropped_or_added() {
    let server = ServerOptions::default().start();
    let mut request = sample::trace(TRACE, "shop", 1);
    let resource = &mut request["resourceSpans"][0];
    resource["resource"]["attributes"] = attributes(&["card", "env"]);
    let span = &mut resource["scopeSpans"][0]["spans"][0];
    span["attributes"] = attributes(&["card", "Card", "user.id"]);
    let event = json!({"name": "paid", "attributes": attributes(&["card"])});
    span["events"] = json!([event, event]);
    span["links"] = json!([{"traceId": TRACE, "spanId": "0102030405060708"}]);

    let client = server.with_headers(&[
        (
            "VT-Ignore-Fields",
            "span_attr:card, span_attr:user.*,event:event_attr:card:1",
        ),
        ("VL-Extra-Fields", "env=header,span_attr:team=a"),
    ]);
    let path = "/v1/traces?ignore_fields=link:*&extra_fields=env=url&_stream_fields=env&debug=0";
    assert_eq!(
        client.post(path, "application/json", request.to_string().as_bytes()).0,
        200
    );

    let mut row = server.get_json("/select/logsql/query?query=*");
    row.as_object_mut()
        .unwrap()
        .retain(|name, _| (name.contains("_attr:") || name.starts_with("link:")) && !name.ends_with("service.name"));
    let expected = json!({
        "resource_attr:card": "sent",
        "resource_attr:env": "url",
        "span_attr:Card": "sent",
        "span_attr:team": "a",
        "event:event_attr:card:0": "sent",
    });
    assert_eq!(row, expected);
}

#[test]
fn options_that_cannot_be_applied_are_rejected() {
    let server = ServerOptions::default().start();
    let request = sample::trace(TRACE, "shop", 1).to_string();
    for option in [
        "debug=1",
        "ignore_fields=*",
        "extra_fields=env",
        "extra_fields=span_attr:vt.stands_for=9",
    ] {
        let (status, _) = server.post(&format!("/v1/traces?{option}"), "application/json", request.as_bytes());
        assert_eq!(status, 400, "{option}");
    }
    assert_eq!(server.get("/select/logsql/query?query=*").1, "");

    for path in [
        "/select/jaeger/api/services",
        "/jaeger/api/services",
        "/select/tempo/api/search",
        "/select/zipkin/api/v2/services",
        "/select/prometheus/api/v1/labels",
    ] {
        for (option, replacement) in [
            ("hidden_fields_filters", "--mask.config"),
            ("extra_filters", "tenant"),
            ("extra_stream_filters", "tenant"),
        ] {
            let (status, message) = server.get(&format!("{path}?{option}=&{option}=x"));
            assert!(status == 400 && message.contains(replacement), "{path}: {message}");
            assert_eq!(
                server
                    .get(&format!("{path}?{option}=&disable_latency_offset=1&timeout=1m"))
                    .0,
                200,
                "{path}"
            );
        }
    }
    assert_eq!(server.get("/select/buildinfo?extra_filters=x").0, 200);
}

#[test]
fn tenants_are_listed_unless_a_proxy_confines_the_caller() {
    let server = ServerOptions::default().start();
    let other = server.with_headers(&[("AccountID", "5"), ("ProjectID", "7")]);
    server.send_otlp_json(&sample::trace(TRACE, "shop", 1));
    other.send_otlp_json(&sample::trace(TRACE, "shop", 1));
    let ids = [
        json!({"account_id": 0, "project_id": 0}),
        json!({"account_id": 5, "project_id": 7}),
    ];
    assert_eq!(server.get_json("/select/tenant_ids?start=1h"), json!(ids));
    assert_eq!(server.get_json("/select/tenant_ids?end=3d"), json!([]));
    assert_eq!(other.get_json("/select/tenant_ids"), json!([ids[1]]));
    assert_eq!(
        server
            .with_headers(&[("AccountID", "0")])
            .get_json("/select/tenant_ids"),
        json!([ids[0]])
    );
}
