//! Erasing with `vtctl` and over HTTP, in a vtsingle: who may, what is asked first, and what can be done afterwards.

use serde_json::{Value, json};
use tests::load::now;
use tests::process::{Client, Finished, Options, Server};
use tests::vtctl::vtctl;

const FORM: &str = "application/x-www-form-urlencoded";
const DAY: u64 = 86_400_000_000_000;

/// A call and its answer, which share a span id. The answer has the user's address.
fn send(to: &Client, trace: u64, start: u64) {
    let span = |kind: u8, attributes: Value| {
        json!({"traceId": format!("{trace:032x}"), "spanId": "00000000000000aa", "name": "get", "kind": kind,
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 5).to_string(), "attributes": attributes})
    };
    let mail = json!([{"key": "mail", "value": {"stringValue": "ann@example.com"}}]);
    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]});
    let spans = json!([{"spans": [span(3, json!([])), span(2, mail)]}]);
    to.send_otlp_json(&json!({"resourceSpans": [{"resource": resource, "scopeSpans": spans}]}));
}

/// The kinds of all spans, ascending.
fn kinds(of: &Client) -> String {
    let (_, rows) = of.get("/select/logsql/query?query=*%20|%20sort%20by%20(kind)%20|%20fields%20kind");
    rows.chars().filter(char::is_ascii_digit).collect()
}

fn ctl(server: &Server, words: &[&str]) -> Finished {
    vtctl(&[words, &["--addr", &server.http_addr().to_string()]].concat(), &[])
}

fn done(server: &Server, words: &[&str]) -> String {
    let finished = ctl(server, words);
    assert!(finished.status.success(), "{finished:?}");
    finished.stdout
}

const ANN: [&str; 4] = ["erase", "spans", "--traceql", "{ span.mail = \"ann@example.com\" }"];

fn with<'w>(more: &[&'w str]) -> Vec<&'w str> {
    [&ANN, more].concat()
}

#[test]
fn spans_go_only_with_their_count_and_come_back_from_the_saved_file() {
    let (mut server, folder, start) = (Options::default().start(), tempfile::tempdir().unwrap(), now());
    let other_tenant = server.with_headers(&[("AccountID", "5")]);
    let [saved, list] = ["saved", "list"].map(|name| folder.path().join(name).display().to_string());
    send(&server, 1, start);
    send(&other_tenant, 1, start);
    done(&server, &["snapshot", "create", "monday"]);
    for unsure in [&[][..], &["--yes"], &["--count", "1"], &["--count", "2", "--yes"]] {
        let refused = ctl(&server, &with(unsure));
        assert!(
            !refused.status.success() && refused.stderr.contains("Nothing was changed"),
            "{refused:?}"
        );
        assert!(refused.stdout.contains("1 span of 1 trace") && refused.stdout.contains("monday"));
    }
    let (status, _) = server.order("/select/erase", FORM, b"what=spans&query=kind:2&count=1&list=another");
    assert_eq!((status, kinds(&server).as_str()), (409, "23"));

    let told = done(
        &server,
        &with(&["--count", "1", "--yes", "--save", &saved, "--reason", "asked"]),
    );
    assert!(told.contains("local: done") && told.contains("monday"), "{told}");
    assert_eq!([kinds(&server), kinds(&other_tenant)], ["3", "23"]);
    assert!(done(&server, &ANN).contains("No stored data matches"));
    assert_eq!(other_tenant.get("/select/erase/1").0, 404);
    assert!(!server.log().contains("ann@") && !server.get("/select/erase").1.contains("ann@"));

    // Order and doors outlive the process.
    server.kill();
    server.start_again();
    let spans = std::fs::read(&saved).unwrap();
    assert_eq!(server.post("/v1/traces", "application/json", &spans).0, 200);
    assert_eq!(kinds(&server), "3");
    assert!(done(&server, &["erase", "list"]).contains("\"asked\""));
    done(&server, &["erase", "export", "1", &list]);
    done(&server, &["erase", "withdraw", "1", "--yes"]);
    assert_eq!(server.post("/v1/traces", "application/json", &spans).0, 200);
    assert_eq!(kinds(&server), "23");
    assert!(done(&server, &["erase", "reapply", &list, "--yes"]).contains("Request 2"));
    assert_eq!(kinds(&server), "3");
}

#[test]
fn days_in_the_bin_are_searched_and_erased_and_a_range_is_kept_to() {
    let (server, start) = (Options::default().flag("--retentionPeriod=30d").start(), now());
    for (trace, days) in [(1, 20), (2, 10), (3, 0)] {
        send(&server, trace, start - days * DAY);
    }
    done(&server, &["settings", "retention=1d", "--yes"]);
    assert_eq!(kinds(&server), "23");
    let seconds = |days: u64| ((start - days * DAY) / 1_000_000_000).to_string();
    let logsql = ["erase", "traces", "--logsql", "\"span_attr:mail\":ann"];
    let range = ["--start", &seconds(15), "--end", &seconds(5), "--count", "1", "--yes"];
    done(&server, &[&logsql[..], &range].concat());
    done(&server, &with(&["--end", &seconds(5), "--count", "1", "--yes"]));
    done(&server, &["settings", "retention=30d", "--yes"]);
    assert_eq!(kinds(&server), "233");
}

#[test]
fn erasing_is_a_right_of_its_own_within_the_users_tenants() {
    let folder = tempfile::tempdir().unwrap();
    let user = |(name, rights): (&str, &str)| {
        let token = common::erasure::sha256(format!("the-token-of-{name}").as_bytes());
        format!("[[user]]\nname = \"{name}\"\ntoken_sha256 = \"{token}\"\nrights = {rights}\ntenants = [\"0:0\"]\n")
    };
    let users = [("root", r#"["admin", "select", "insert"]"#), ("eve", r#"["erase"]"#)].map(user);
    let file = folder.path().join("users.toml");
    std::fs::write(&file, format!("open = [\"health\"]\n{}", users.concat())).unwrap();
    let server = Options::default()
        .flag(format!("--auth.config={}", file.display()))
        .start();
    let of = |name: &str, account| {
        let token = format!("Bearer the-token-of-{name}");
        server.with_headers(&[("Authorization", &token), ("AccountID", account)])
    };
    send(&of("root", "0"), 1, now());
    let order = |by: &Client, path| by.post(path, FORM, b"what=traces&trace_id=1&count=1");
    assert_eq!(order(&server, "/select/erase").0, 401);
    assert_eq!(order(&of("root", "0"), "/select/erase").0, 403);
    assert_eq!(order(&of("eve", "5"), "/select/erase").0, 403);
    assert_eq!(order(&of("eve", "0"), "/select/erase/spans").0, 403);
    assert_eq!(order(&of("eve", "0"), "/select/erase?q=%7B%7D").0, 400);
    let (status, record) = order(&of("eve", "0"), "/select/erase");
    assert!(status == 200 && record.contains("\"user\":\"eve\""), "{record}");
}
