//! Two `vtsingle`s hold one span each of the same trace. A member that cannot be read must never look empty.

use super::{SECOND, member_config, response_header, send, start_federation};
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::UnixNanos;
use ring::digest::{SHA256, digest};
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tests::cluster::{acquire_cluster_permit, next_loopback_addr};
use tests::process::{Server, ServerBinary, ServerOptions, TEST_TIMEOUT};

const TOKEN: &str = "the-token-of-the-federating-node";
const TRACE: TraceId = TraceId([0xaa; 16]);
const UNKNOWN_TRACE: TraceId = TraceId([0xbb; 16]);
const COUNT: &str = "/select/logsql/query?query=*%7Cstats+count()+spans";

fn write_users(file: &Path) {
    let mut hash = String::new();
    for byte in digest(&SHA256, TOKEN.as_bytes()).as_ref() {
        write!(hash, "{byte:02x}").unwrap();
    }
    let users = format!(
        r#"
        [[user]]
        name = "federation"
        token_sha256 = "{hash}"
        permissions = ["insert", "federate"]
        tenants = ["0:0"]
        "#
    );
    std::fs::write(file, users).unwrap();
}

fn start_member(users: &Path, span_id: u8) -> Server {
    let server = ServerOptions::default()
        .addr(next_loopback_addr())
        .flag(format!("--auth.config={}", users.display()))
        .start();
    let start = UnixNanos::now().0 - 600 * SECOND;
    let span = Span {
        trace_id: TRACE,
        span_id: SpanId([span_id; 8]),
        name: "work".into(),
        start: UnixNanos(start),
        end: UnixNanos(start + SECOND),
        ..Span::default()
    };
    send(
        &server.with_headers(&[("Authorization", &format!("Bearer {TOKEN}"))]),
        &[span],
    );
    server
}

fn signal(server: &Server, signal: &str) {
    let status = Command::new("kill").args([signal, &server.pid().to_string()]).status();
    assert!(status.unwrap().success());
}

fn lookup(trace: TraceId) -> String {
    format!("/select/jaeger/api/traces/{trace}")
}

fn spans_in_trace(select: &Server) -> usize {
    select.get_json(&lookup(TRACE))["data"][0]["spans"]
        .as_array()
        .unwrap()
        .len()
}

fn wait_for_both_members(select: &Server) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while select.get(COUNT).0 != 200 {
        assert!(Instant::now() < deadline, "{:?}", select.get(COUNT));
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(select.get_json(COUNT)["spans"], "2");
    assert_eq!(spans_in_trace(select), 2);
    assert!(!select.is_partial(&lookup(TRACE)));
    assert_eq!(select.get(&lookup(UNKNOWN_TRACE)).0, 404);
}

fn assert_us_is_reported(select: &Server) {
    for path in [COUNT, &lookup(UNKNOWN_TRACE)] {
        let (status, body) = select.get(path);
        assert_eq!(status, 502, "{path}: {body}");
        assert!(body.contains("member us"), "{path}: {body}");
    }
    assert_eq!(spans_in_trace(select), 1);
    assert!(select.is_partial(&lookup(TRACE)));
    let warning = response_header(select, &lookup(TRACE), "x-partial-reason");
    assert!(warning.contains("member us"), "{warning}");
    assert_eq!(select.get_json(&format!("{COUNT}&members=eu"))["spans"], "1");
}

fn assert_counts_come_from(select: &Server, mirror: &str) {
    assert_eq!(select.get_json(COUNT)["spans"], "1");
    assert_eq!(response_header(select, COUNT, "x-query-mirrors"), mirror);
}

#[test]
fn a_failed_member_is_named_or_replaced_by_its_mirror() {
    let _permit = acquire_cluster_permit();
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name);
    write_users(&file("users.toml"));
    std::fs::write(file("valid.token"), TOKEN).unwrap();
    std::fs::write(file("wrong.token"), "a-token-that-no-member-knows").unwrap();
    let eu = start_member(&file("users.toml"), 1);
    let mut us = start_member(&file("users.toml"), 2);
    let member = |name: &str, mirrors: &[&Server], token: &str| {
        format!(
            "{}token_file = '{}'\n",
            member_config(name, mirrors),
            file(token).display()
        )
    };

    let members = [member("eu", &[&eu], "valid.token"), member("us", &[&us], "wrong.token")];
    assert_us_is_reported(&start_federation(&file("wrong.toml"), &members));

    // The multi-level form of VictoriaTraces.
    let multi_level = ServerOptions::for_binary(ServerBinary::Select)
        .flag(format!("--storageNode={},{}", eu.http_addr(), us.http_addr()))
        .flag(format!(
            "--storageNode.bearerTokenFile={}",
            file("valid.token").display()
        ))
        .start();
    wait_for_both_members(&multi_level);

    let mirrored = start_federation(&file("mirrors.toml"), &[member("both", &[&us, &eu], "valid.token")]);
    assert_counts_come_from(&mirrored, "both=1");
    assert_eq!(spans_in_trace(&mirrored), 2);

    let members = [member("eu", &[&eu], "valid.token"), member("us", &[&us], "valid.token")];
    let select = start_federation(&file("regions.toml"), &members);
    wait_for_both_members(&select);

    signal(&us, "-STOP");
    assert_us_is_reported(&select);
    signal(&us, "-CONT");
    wait_for_both_members(&select);

    us.kill();
    assert_us_is_reported(&select);
    assert_eq!(multi_level.get(COUNT).0, 502);
    assert_counts_come_from(&mirrored, "both=2");
}
