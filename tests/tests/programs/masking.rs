//! Masking in the real binaries: the data that reaches their disks and logs, reloading of the rules file, and
//! `vtctl mask`.

use crate::jaeger_and_zipkin::{agent_packet_with_name, call_grpc, now_micros, post, wait_until};
use crate::{path_flag, trace_span_count};
use common_model::otlp::json::to_protobuf;
use serde_json::{Value, json};
use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use tests::cluster::ClusterLayout;
use tests::process::{Server, ServerOptions};
use tests::sample;
use tests::vtctl::{vtctl, vtctl_json, vtctl_with_input};

const SECRET: &str = "ann.lee@example.com";
const ALL_BUILTIN_RULES: &str = "builtin = \"all\"\n";
const MASKED_EMAILS_METRIC: &str = r#"vt_masked_total{rule="email",action="mask"}"#;

/// Returns a request with a single span that has a `note` attribute.
fn request_with_note(trace: u8, note: &str) -> Value {
    let mut request = sample::trace(&format!("{trace:032x}"), "shop", 1);
    let span = &mut request["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
    span["attributes"] = json!([{"key": "note", "value": {"stringValue": note}}]);
    request
}

fn fetch_trace(server: &Server, trace: u8) -> String {
    server.get(&format!("/select/jaeger/api/traces/{trace:x}")).1
}

fn any_file_contains(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| any_file_contains(&entry.path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[test]
fn no_receiver_lets_a_secret_reach_the_disk_the_log_or_a_response() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(&rules, ALL_BUILTIN_RULES).unwrap();
    let server = ServerOptions::default()
        .flag(path_flag("mask.config", &rules))
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .flag("--jaeger.binaryListenAddr=127.0.0.1:0")
        .start();
    let protobuf = |trace| {
        to_protobuf(request_with_note(trace, SECRET).to_string().as_bytes())
            .unwrap()
            .otlp
    };
    server.send_otlp_json(&request_with_note(1, SECRET));
    assert_eq!(server.post("/v1/traces", "application/x-protobuf", &protobuf(2)).0, 200);
    let group = common_model::otlp::view::resource_spans(&protobuf(3))
        .next()
        .unwrap()
        .unwrap()
        .to_vec();
    let export = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    call_grpc::<()>(&server, "otlp-grpc", export, group).unwrap();
    let zipkin = |id: &str| {
        let spans = json!([{"traceId": "4", "id": id, "name": SECRET, "timestamp": now_micros(), "duration": 5}]);
        post(
            &server,
            "zipkin",
            "/api/v2/spans",
            "application/json",
            spans.to_string().as_bytes(),
        )
    };
    assert_eq!(zipkin("1").0, 202);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .send_to(&agent_packet_with_name(5, SECRET), server.listener("jaeger-agent"))
        .unwrap();
    wait_until(&server, || server.metric(MASKED_EMAILS_METRIC) == Some(5.0));
    assert!((1..=5).all(|id| fetch_trace(&server, id).contains("[masked:email]")));

    // Error messages normally quote unparsable input. Here that is half of an email address, which no rule would match.
    let mut invalid = request_with_note(6, "x");
    invalid["resourceSpans"][0]["resource"]["attributes"][0]["value"]["stringValue"] = json!(SECRET);
    invalid["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["traceId"] = json!("ann.lee@");
    let (_, partial_success) = server.post("/v1/traces", "application/json", invalid.to_string().as_bytes());
    assert!(
        partial_success.contains("traceId") && !partial_success.contains("ann.lee"),
        "{partial_success}"
    );
    let (status, rejection) = zipkin("ann.lee@");
    assert!(status == 400 && !rejection.contains("ann.lee"), "{rejection}");
    server.wait_for_log("request rejected");
    assert!(!server.log().contains("ann.lee"), "{}", server.log());
    assert!(any_file_contains(server.data_dir(), "[masked:email]") && !any_file_contains(server.data_dir(), "ann.lee"));
}

#[test]
fn evident_credentials_are_masked_without_a_file() {
    let server = ServerOptions::default().flag("--zipkin.listenAddr=127.0.0.1:0").start();
    // The second URL is too long for the fast path of the validator.
    let urls = [0, 200].map(|padding| format!("/{}?access_token=hunter2&to={SECRET}", "a".repeat(padding)));
    let request = |trace, url: &str| {
        let text = request_with_note(trace, url).to_string();
        text.replace("\"note\"", "\"url.full\"")
    };
    for (path, body) in [
        ("/v1/traces", request(1, &urls[0])),
        ("/insert/import", request(2, &urls[1])),
        (
            "/insert/opentelemetry/v1/traces?extra_fields=span_attr:x-api-key=hunter2",
            request_with_note(3, SECRET).to_string(),
        ),
    ] {
        let (status, response) = server.post(path, "application/json", body.as_bytes());
        assert_eq!(status, 200, "{path}: {response}");
    }
    let tags = json!({"http.url": urls[0]});
    let spans = json!([{"traceId": "4", "id": "1", "timestamp": now_micros(), "duration": 5, "tags": tags}]);
    let body = spans.to_string();
    assert_eq!(
        post(&server, "zipkin", "/api/v2/spans", "application/json", body.as_bytes()).0,
        202
    );
    for trace in (1..=4).map(|id| fetch_trace(&server, id)) {
        assert!(
            trace.contains("[masked:credential]") && trace.contains(SECRET),
            "{trace}"
        );
    }
    assert!(!any_file_contains(server.data_dir(), "hunter2"));
    let metric = r#"vt_masked_total{rule="credential",action="mask"}"#;
    assert_eq!(server.metric(metric), Some(4.0));
}

#[test]
fn a_changed_rules_file_is_reloaded_and_an_invalid_one_does_not_disable_masking() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    let replace = |text: &str| {
        fs::write(dir.path().join("new"), text).unwrap();
        fs::rename(dir.path().join("new"), &rules).unwrap();
    };
    let options = || ServerOptions::default().flag(path_flag("mask.config", &rules));
    replace("");
    let finished = options().run();
    assert!(
        !finished.status.success() && finished.stderr.contains("the file has no rules"),
        "{finished:?}"
    );

    replace(ALL_BUILTIN_RULES);
    let server = options().start();
    let first = request_with_note(1, &format!("{SECRET} 1234"));
    server.send_otlp_json(&first);
    replace("builtin = \"al");
    server.wait_for_log("cannot reload the masks, keeping the previous version");
    server.send_otlp_json(&request_with_note(2, SECRET));
    assert!(fetch_trace(&server, 2).contains("[masked:email]"));

    replace(&format!("{ALL_BUILTIN_RULES}[[rule]]\nname = 'pin'\npattern = '1234'"));
    server.wait_for_log("reloaded the masks");
    server.send_otlp_json(&request_with_note(3, "1234"));
    assert!(fetch_trace(&server, 3).contains("[masked:pin]"));
    // With different rules the request gets a different id, but it is still the same span.
    server.send_otlp_json(&first);
    assert_eq!(trace_span_count(&server, "1"), 1);
}

#[test]
fn an_insert_node_masks_before_storage_nodes_see_anything() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    let key = dir.path().join("key");
    fs::write(&rules, "[[rule]]\nbuiltin = 'email'\naction = 'hash'").unwrap();
    fs::write(&key, "a key for the tests\n").unwrap();
    let layout = ClusterLayout {
        storage: 1,
        insert_flags: vec![path_flag("mask.config", &rules), path_flag("mask.hashKeyFile", &key)],
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(1).start();
    let request = request_with_note(1, SECRET);
    cluster.insert[0].send_otlp_json(&request);
    cluster.insert[0].send_otlp_json(&request);
    assert_eq!(trace_span_count(&cluster.select[0], "1"), 1);
    let disk = cluster.storage[0].data_dir();
    assert!(any_file_contains(disk, "[hashed:") && !any_file_contains(disk, "ann.lee"));
}

#[test]
fn rules_are_tried_on_stored_spans() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(
        &rules,
        format!("{ALL_BUILTIN_RULES}[[rule]]\nname = 'numbers'\nattributes = 'n'\naction = 'hash'"),
    )
    .unwrap();
    let server = Server::new();
    server.send_otlp_json(&request_with_note(1, &format!("to {SECRET}")));
    server.send_otlp_json(&request_with_note(2, "pkg@1.2.3"));
    server.send_otlp_json(&sample::trace(&format!("{:032x}", 3), "busy & loud", 1_200));
    let addr = format!("--addr={}", server.http_addr());
    let command = |extra_arguments: &[&'static str]| {
        [
            &["mask", "try", rules.to_str().unwrap(), addr.as_str()][..],
            extra_arguments,
        ]
        .concat()
    };

    let found = vtctl_json(&command(&["spans=1100"]));
    let counts = ["services_read", "spans_read", "spans_changed"].map(|name| found[name].as_u64().unwrap());
    assert_eq!(counts, [2, 1_102, 1_101]);
    let expected_match = json!({
        "rule": "email", "attribute": "note", "found": 1, "trace_id": format!("{:032x}", 1), "example": "to [masked:email]"
    });
    assert_eq!(found["places"][1], expected_match);
    assert!(!vtctl(&command(&["service=shop"]), &[]).stdout.contains(SECRET));
    assert!(
        vtctl(&command(&["service=shop", "show=found"]), &[])
            .stdout
            .contains(SECRET)
    );
    let empty_tenant = vtctl(&command(&["tenant=7"]), &[]);
    assert!(empty_tenant.stderr.contains("nothing was tried"), "{empty_tenant:?}");
    assert!(fetch_trace(&server, 1).contains(SECRET));
}

#[test]
fn standard_input_may_be_in_utf16() {
    let dir = tempfile::tempdir().unwrap();
    let [rules, input] = ["mask.toml", "input"].map(|name| dir.path().join(name));
    fs::write(&rules, ALL_BUILTIN_RULES).unwrap();
    let text = format!("\u{feff}to {SECRET}\r\n");
    fs::write(&input, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let arguments = ["mask", "text", rules.to_str().unwrap(), "note"];
    let output = vtctl_with_input(&arguments, &[], fs::File::open(input).unwrap());
    assert_eq!(output.stdout, "to [masked:email]\n", "{output:?}");
}
