//! Masking in the real programs: what reaches their disks and logs, a file of rules that changes, and `vtctl mask`.

use crate::other_protocols::{call, now_micros, packet_named, post, until};
use crate::{flag, spans_of};
use common::otlp::json::to_protobuf;
use serde_json::{Value, json};
use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use tests::cluster::Layout;
use tests::process::{Options, Server};
use tests::sample;
use tests::vtctl::{vtctl, vtctl_json};

const SECRET: &str = "ann.lee@example.com";
const ALL: &str = "builtin = \"all\"\n";
const MASKED: &str = r#"vt_masked_total{rule="email",action="mask"}"#;

/// A trace of one span with a note.
fn noting(trace: u8, note: &str) -> Value {
    let mut request = sample::trace(&format!("{trace:032x}"), "shop", 1);
    let span = &mut request["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
    span["attributes"] = json!([{"key": "note", "value": {"stringValue": note}}]);
    request
}

fn trace(server: &Server, trace: u8) -> String {
    server.get(&format!("/select/jaeger/api/traces/{trace:x}")).1
}

fn has_text(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_text(&entry.path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[test]
fn no_receiver_lets_a_secret_reach_the_disk_the_log_or_an_answer() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(&rules, ALL).unwrap();
    let server = Options::default()
        .flag(flag("mask.config", &rules))
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .flag("--jaeger.binaryListenAddr=127.0.0.1:0")
        .start();
    let protobuf = |trace| to_protobuf(noting(trace, SECRET).to_string().as_bytes()).unwrap().otlp;
    server.send_otlp_json(&noting(1, SECRET));
    assert_eq!(server.post("/v1/traces", "application/x-protobuf", &protobuf(2)).0, 200);
    let group = common::otlp::view::resource_spans(&protobuf(3))
        .next()
        .unwrap()
        .unwrap()
        .to_vec();
    let export = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    call::<()>(&server, "otlp-grpc", export, group).unwrap();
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
        .send_to(&packet_named(5, SECRET), server.listener("jaeger-agent"))
        .unwrap();
    until(&server, || server.metric(MASKED) == Some(5.0));
    assert!((1..=5).all(|id| trace(&server, id).contains("[masked:email]")));

    // Messages cite what cannot be read: here the half of an address, which no rule would find.
    let mut odd = noting(6, "x");
    odd["resourceSpans"][0]["resource"]["attributes"][0]["value"]["stringValue"] = json!(SECRET);
    odd["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["traceId"] = json!("ann.lee@");
    let (_, in_part) = server.post("/v1/traces", "application/json", odd.to_string().as_bytes());
    assert!(in_part.contains("traceId") && !in_part.contains("ann.lee"), "{in_part}");
    let (status, refused) = zipkin("ann.lee@");
    assert!(status == 400 && !refused.contains("ann.lee"), "{refused}");
    server.wait_for_log("request rejected");
    assert!(!server.log().contains("ann.lee"), "{}", server.log());
    assert!(has_text(server.data_dir(), "[masked:email]") && !has_text(server.data_dir(), "ann.lee"));
}

#[test]
fn a_changed_file_is_taken_over_and_a_broken_one_switches_nothing_off() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    let replace = |text: &str| {
        fs::write(dir.path().join("new"), text).unwrap();
        fs::rename(dir.path().join("new"), &rules).unwrap();
    };
    let options = || Options::default().flag(flag("mask.config", &rules));
    replace("");
    let refused = options().run();
    assert!(
        !refused.status.success() && refused.stderr.contains("the file has no rules"),
        "{refused:?}"
    );

    replace(ALL);
    let server = options().start();
    let first = noting(1, &format!("{SECRET} 1234"));
    server.send_otlp_json(&first);
    replace("builtin = \"al");
    server.wait_for_log("cannot reload the masks, keeping the previous version");
    server.send_otlp_json(&noting(2, SECRET));
    assert!(trace(&server, 2).contains("[masked:email]"));

    replace(&format!("{ALL}[[rule]]\nname = 'pin'\npattern = '1234'"));
    server.wait_for_log("reloaded the masks");
    server.send_otlp_json(&noting(3, "1234"));
    assert!(trace(&server, 3).contains("[masked:pin]"));
    // Under other rules it is another request, but the same span.
    server.send_otlp_json(&first);
    assert_eq!(spans_of(&server, "1"), 1);
}

#[test]
fn an_insert_node_masks_before_storage_nodes_see_anything() {
    let dir = tempfile::tempdir().unwrap();
    let (rules, key) = (dir.path().join("mask.toml"), dir.path().join("key"));
    fs::write(&rules, "[[rule]]\nbuiltin = 'email'\naction = 'hash'").unwrap();
    fs::write(&key, "a key for the tests\n").unwrap();
    let layout = Layout {
        storage: 1,
        insert_flags: vec![flag("mask.config", &rules), flag("mask.hashKeyFile", &key)],
        ..Layout::default()
    };
    let cluster = layout.replication_factor(1).start();
    let request = noting(1, SECRET);
    cluster.insert[0].send_otlp_json(&request);
    cluster.insert[0].send_otlp_json(&request);
    assert_eq!(spans_of(&cluster.select[0], "1"), 1);
    let disk = cluster.storage[0].data_dir();
    assert!(has_text(disk, "[hashed:") && !has_text(disk, "ann.lee"));
}

#[test]
fn rules_are_tried_on_stored_spans() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(
        &rules,
        format!("{ALL}[[rule]]\nname = 'numbers'\nattributes = 'n'\naction = 'hash'"),
    )
    .unwrap();
    let server = Server::new();
    server.send_otlp_json(&noting(1, &format!("to {SECRET}")));
    server.send_otlp_json(&noting(2, "pkg@1.2.3"));
    server.send_otlp_json(&sample::trace(&format!("{:032x}", 3), "busy & loud", 1_200));
    let addr = format!("--addr={}", server.http_addr());
    let line = |more: &[&'static str]| [&["mask", "try", rules.to_str().unwrap(), addr.as_str()][..], more].concat();

    let found = vtctl_json(&line(&["spans=1100"]));
    let counts = ["services_read", "spans_read", "spans_changed"].map(|name| found[name].as_u64().unwrap());
    assert_eq!(counts, [2, 1_102, 1_101]);
    let place = json!({
        "rule": "email", "attribute": "note", "found": 1, "trace_id": format!("{:032x}", 1), "example": "to [masked:email]"
    });
    assert_eq!(found["places"][1], place);
    assert!(!vtctl(&line(&["service=shop"]), &[]).stdout.contains(SECRET));
    assert!(
        vtctl(&line(&["service=shop", "show=found"]), &[])
            .stdout
            .contains(SECRET)
    );
    let of_nobody = vtctl(&line(&["tenant=7"]), &[]);
    assert!(of_nobody.stderr.contains("nothing was tried"), "{of_nobody:?}");
    assert!(trace(&server, 1).contains(SECRET));
}
