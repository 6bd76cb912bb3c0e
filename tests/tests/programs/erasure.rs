//! Erasure in `vtsingle`, through `vtctl` and HTTP: permissions, the confirmation step, and the operations available
//! afterwards.

use common_plan::query::scalar::format_rfc3339;
use serde_json::{Value, json};
use tests::load::now;
use tests::process::{Client, ProcessOutput, Server, ServerOptions};
use tests::vtctl::vtctl;

const FORM: &str = "application/x-www-form-urlencoded";
const DAY: u64 = 86_400_000_000_000;

/// Sends a client span and a server span that share a span id. The server span has the user's email address.
fn send(client: &Client, trace: u64, start: u64) {
    let span = |kind: u8, attributes: Value| {
        json!({"traceId": format!("{trace:032x}"), "spanId": "00000000000000aa", "name": "get", "kind": kind,
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 5).to_string(), "attributes": attributes})
    };
    let mail = json!([{"key": "mail", "value": {"stringValue": "ann@example.com"}}]);
    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]});
    let spans = json!([{"spans": [span(3, json!([])), span(2, mail)]}]);
    client.send_otlp_json(&json!({"resourceSpans": [{"resource": resource, "scopeSpans": spans}]}));
}

/// Returns the kinds of all spans as digits, in ascending order.
fn span_kinds(client: &Client) -> String {
    let (_, rows) = client.get("/select/logsql/query?query=*%20|%20sort%20by%20(kind)%20|%20fields%20kind");
    rows.chars().filter(char::is_ascii_digit).collect()
}

fn run_vtctl(server: &Server, arguments: &[&str]) -> ProcessOutput {
    vtctl(&[arguments, &["--addr", &server.http_addr().to_string()]].concat(), &[])
}

fn run_vtctl_ok(server: &Server, arguments: &[&str]) -> String {
    let finished = run_vtctl(server, arguments);
    assert!(finished.status.success(), "{finished:?}");
    finished.stdout
}

const ERASE_ANN_SPANS: [&str; 4] = ["erase", "spans", "--traceql", "{ span.mail = \"ann@example.com\" }"];

fn erase_command<'w>(extra_arguments: &[&'w str]) -> Vec<&'w str> {
    [&ERASE_ANN_SPANS, extra_arguments].concat()
}

#[test]
fn trace_ids_select_only_what_the_other_arguments_leave() {
    let server = ServerOptions::default().start();
    let start = now();
    send(&server, 1, start);
    send(&server, 2, start);
    let erase = |arguments: &str| run_vtctl_ok(&server, &arguments.split(' ').collect::<Vec<_>>());
    let id = "a".repeat(31);
    for filter in [
        format!("--trace {id}"),
        format!("--logsql trace_id:{id}"),
        format!("--traceql {{trace:id=\"{id}\"}}"),
    ] {
        let cut_off = erase(&format!("erase traces {filter}"));
        assert!(cut_off.contains("may be cut off"), "{filter}: {cut_off}");
    }
    let later = erase(&format!("erase traces --trace {:032x} --start {}", 1, start + DAY));
    assert!(
        later.contains("No stored data matches") && !later.contains("cut off"),
        "{later}"
    );

    let erased = erase("erase attribute mail --trace 1 --count 1 --yes");
    assert!(!erased.contains("cut off"), "{erased}");
    let (_, rows) = server.get("/select/logsql/query?query=*");
    assert_eq!(
        (rows.matches("ann@").count(), span_kinds(&server).as_str()),
        (1, "2233")
    );
    erase("erase spans --trace 2 --count 2 --yes");
    assert_eq!(span_kinds(&server), "23");
}

#[test]
fn erasure_requires_the_exact_count_and_spans_can_be_restored_from_the_saved_file() {
    let mut server = ServerOptions::default().start();
    let folder = tempfile::tempdir().unwrap();
    let start = now();
    let other_tenant = server.with_headers(&[("AccountID", "5")]);
    let [saved, list] = ["saved", "list"].map(|name| folder.path().join(name).display().to_string());
    send(&server, 1, start);
    send(&other_tenant, 1, start);
    run_vtctl_ok(&server, &["snapshot", "create", "monday"]);
    for incomplete_confirmation in [&[][..], &["--yes"], &["--count", "1"], &["--count", "2", "--yes"]] {
        let rejected = run_vtctl(&server, &erase_command(incomplete_confirmation));
        assert!(
            !rejected.status.success() && rejected.stderr.contains("Nothing was changed"),
            "{rejected:?}"
        );
        assert!(rejected.stdout.contains("1 span of 1 trace") && rejected.stdout.contains("monday"));
    }
    let (status, _) = server.admin_request("/select/erase", FORM, b"what=spans&query=kind:2&count=1&list=another");
    assert_eq!((status, span_kinds(&server).as_str()), (409, "23"));

    let output = run_vtctl_ok(
        &server,
        &erase_command(&["--count", "1", "--yes", "--save", &saved, "--reason", "asked"]),
    );
    assert!(output.contains("local: done") && output.contains("monday"), "{output}");
    assert_eq!([span_kinds(&server), span_kinds(&other_tenant)], ["3", "23"]);
    assert!(run_vtctl_ok(&server, &ERASE_ANN_SPANS).contains("No stored data matches"));
    assert_eq!(other_tenant.get("/select/erase/1").0, 404);
    assert!(!server.log().contains("ann@") && !server.get("/select/erase").1.contains("ann@"));

    // The erasure request and its tombstones survive a restart.
    server.kill();
    server.start_again();
    let spans = std::fs::read(&saved).unwrap();
    assert_eq!(server.post("/v1/traces", "application/json", &spans).0, 200);
    assert_eq!(span_kinds(&server), "3");
    assert!(run_vtctl_ok(&server, &["erase", "list"]).contains("\"asked\""));
    run_vtctl_ok(&server, &["erase", "export", "1", &list]);
    run_vtctl_ok(&server, &["erase", "withdraw", "1", "--yes"]);
    assert_eq!(server.post("/v1/traces", "application/json", &spans).0, 200);
    assert_eq!(span_kinds(&server), "23");
    assert!(run_vtctl_ok(&server, &["erase", "reapply", &list, "--yes"]).contains("Request 2"));
    assert_eq!(span_kinds(&server), "3");
}

#[test]
fn the_dry_run_lists_the_values_that_matched() {
    let server = ServerOptions::default().start();
    let start = now();
    send(&server, 1, start);
    send(&server, 2, start);
    let mail = json!([{"key": "mail", "value": {"stringValue": "joann@example.com"}}]);
    let span = json!({"traceId": format!("{:032x}", 3), "spanId": "00000000000000aa", "name": "get",
        "startTimeUnixNano": start.to_string(), "endTimeUnixNano": start.to_string()});
    let spans = json!({"resource": {"attributes": mail}, "scopeSpans": [{"spans": [span]}]});
    server.send_otlp_json(&json!({"resourceSpans": [spans]}));

    for filter in [
        ["--logsql", r#"*:~"ann@""#],
        ["--traceql", r#"{ .mail =~ ".*ann@.*" }"#],
    ] {
        let preview = run_vtctl(&server, &["erase", "attribute", "mail", filter[0], filter[1]]).stdout;
        for line in [
            r#"span_attr:mail = "ann@example.com": 2 spans"#,
            r#"resource_attr:mail = "joann@example.com": 1 span"#,
            r#"the resource attribute "mail" matches too, and stays"#,
        ] {
            assert!(preview.contains(line), "{preview}");
        }
    }
    assert_eq!(
        server.get_json("/select/logsql/matches?query=*:~%22ann%40%22&limit=1"),
        json!({"values": [{"field": "span_attr:mail", "value": "ann@example.com", "spans": 2}],
            "truncated": true, "left_out": ["1 match of another value is not listed"]})
    );
}

#[test]
fn a_filter_erases_only_what_a_search_with_it_finds() {
    let server = ServerOptions::default().start();
    send(&server, 1, now() - DAY);
    for filter in [
        "options(global_filter=(kind:=3)) name:=get",
        "options(time_offset=1d) _time:1h",
        "options(ignore_global_time_filter=true) name:=get",
    ] {
        let rejected = run_vtctl(&server, &["erase", "spans", "--logsql", filter, "--count=2", "--yes"]);
        assert!(rejected.stderr.contains("write them as conditions"), "{rejected:?}");
    }
    // Only a span before the time range satisfies the subquery.
    let later = now();
    send(&server, 2, later);
    let filter = format!("name:in(trace_id:={:032x} | fields name)", 1);
    let start = later.to_string();
    let preview = run_vtctl_ok(&server, &["erase", "spans", "--logsql", &filter, "--start", &start]);
    assert!(preview.contains("No stored data matches"), "{preview}");
    let filter = filter.replace("in(", "in(options(ignore_global_time_filter=true) ");
    let preview = run_vtctl(&server, &["erase", "spans", "--logsql", &filter, "--start", &start]);
    assert!(preview.stdout.contains("Found 2 spans of 1 trace"), "{preview:?}");

    // Spans store the kind as a number, so without a translation this would match every span.
    run_vtctl_ok(
        &server,
        &["erase", "spans", "--logsql", "!kind:=server", "--count=2", "--yes"],
    );
    assert_eq!(span_kinds(&server), "22");
}

#[test]
fn a_time_in_a_filter_is_in_the_zone_of_the_server() {
    let server = ServerOptions::default().env("TZ", "EET-2").start();
    let start = now();
    send(&server, 1, start);
    let local_time = format_rfc3339((start + DAY / 12).cast_signed());
    let second = &local_time[.."2026-01-01T00:00:00".len()];
    let filter = format!("_time:[{second}, {second}]");
    run_vtctl_ok(&server, &["erase", "spans", "--logsql", &filter, "--count=2", "--yes"]);
}

#[test]
fn a_restored_snapshot_lacks_the_later_erased_spans_unless_the_request_was_revoked() {
    let server = ServerOptions::default().start();
    (1..=3).for_each(|trace| send(&server, trace, now()));
    run_vtctl_ok(&server, &["snapshot", "create", "monday"]);
    for trace in ["--trace=1", "--trace=2"] {
        run_vtctl_ok(&server, &["erase", "traces", trace, "--count=1", "--yes"]);
    }
    let restore = || {
        let flag = format!("--storage.restoreFrom={}/snapshots/monday", server.data_dir().display());
        span_kinds(&ServerOptions::default().flag(flag).start())
    };
    assert_eq!(restore(), "23");
    run_vtctl_ok(&server, &["erase", "withdraw", "1", "--yes"]);
    run_vtctl_ok(&server, &["erase", "withdraw", "2", "--allow-restore", "--yes"]);
    assert_eq!(restore(), "2233");
}

#[test]
fn only_the_selected_one_of_two_parallel_jobs_is_erased() {
    let server = ServerOptions::default().start();
    let start = now();
    let filters = [["--traceql", "{ status = error }"], ["--logsql", "status_code:=2"]];
    for (trace, filter) in (1_u64..).zip(filters) {
        let job = |seconds: u64, status: u8| {
            json!({"traceId": format!("{trace:032x}"), "spanId": "00000000000000aa", "name": "build", "kind": 1,
                "startTimeUnixNano": start.to_string(), "status": {"code": status},
                "endTimeUnixNano": (start + seconds * 1_000_000_000).to_string()})
        };
        server.send_otlp_json(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [job(5, 2), job(9, 1)]}]}]}));
        run_vtctl_ok(&server, &["erase", "spans", filter[0], filter[1], "--count=1", "--yes"]);
    }
    let (_, rows) = server.get("/select/logsql/query?query=*%20|%20fields%20status_code");
    assert_eq!(Vec::from_iter(rows.lines()), [r#"{"status_code":"1"}"#; 2]);
}

#[test]
fn named_traces_get_tombstones_even_if_they_are_not_found() {
    let server = ServerOptions::default().start();
    send(&server, 1, now());
    run_vtctl_ok(&server, &["erase", "traces", "--trace=1,2", "--count=1", "--yes"]);
    let record = server.get_json("/select/erase/1");
    assert_eq!([&record["count"], &record["entries"]], [1, 2]);

    assert!(run_vtctl_ok(&server, &["erase", "traces", "--trace=3,4", "--yes"]).contains("--count 0 --yes"));
    run_vtctl_ok(&server, &["erase", "traces", "--trace=3", "--count=0", "--yes"]);
    run_vtctl_ok(&server, &erase_command(&["--count=0", "--yes"]));
    let (status, _) = server.admin_request("/select/erase", FORM, b"what=spans&query=kind:2&count=0");
    assert_eq!(status, 400);
    assert_eq!(server.get_json("/select/erase")["orders"].as_array().unwrap().len(), 2);

    let ids = format!("--ids={:032x}", 4);
    for incomplete in [
        &[&ids, "--yes"][..],
        &[&ids, "--tenant=0"],
        &["--ids=4", "--tenant=0", "--yes"],
    ] {
        let rejected = run_vtctl(&server, &[&["erase", "traces"], incomplete].concat());
        assert!(!rejected.status.success(), "{rejected:?}");
    }
    (1..=4).for_each(|trace| send(&server, trace, now()));
    assert_eq!(span_kinds(&server), "23");
}

#[test]
fn erasure_covers_the_trash_and_respects_the_time_range() {
    let server = ServerOptions::default().flag("--retentionPeriod=30d").start();
    let start = now();
    for (trace, days) in [(1, 20), (2, 10), (3, 0)] {
        send(&server, trace, start - days * DAY);
    }
    run_vtctl_ok(&server, &["settings", "retention=1d", "--yes"]);
    assert_eq!(span_kinds(&server), "23");
    let preview = run_vtctl(&server, &ERASE_ANN_SPANS).stdout;
    assert!(preview.contains(r#""ann@example.com": 3 spans"#), "{preview}");
    let seconds = |days: u64| ((start - days * DAY) / 1_000_000_000).to_string();
    let logsql = ["erase", "traces", "--logsql", "\"span_attr:mail\":ann"];
    let range = ["--start", &seconds(15), "--end", &seconds(5), "--count", "1", "--yes"];
    run_vtctl_ok(&server, &[&logsql[..], &range].concat());
    run_vtctl_ok(
        &server,
        &erase_command(&["--end", &seconds(5), "--count", "1", "--yes"]),
    );
    run_vtctl_ok(&server, &["settings", "retention=30d", "--yes"]);
    assert_eq!(span_kinds(&server), "233");
}

#[test]
fn erasure_needs_its_own_permission_and_is_limited_to_the_users_tenants() {
    let folder = tempfile::tempdir().unwrap();
    let user = |(name, permissions): (&str, &str)| {
        let token = common_model::erasure::sha256(format!("the-token-of-{name}").as_bytes());
        format!(
            "[[user]]\nname = \"{name}\"\ntoken_sha256 = \"{token}\"\npermissions = {permissions}\ntenants = [\"0:0\"]\n"
        )
    };
    let users = [("root", r#"["admin", "select", "insert"]"#), ("eve", r#"["erase"]"#)].map(user);
    let file = folder.path().join("users.toml");
    std::fs::write(&file, format!("open = [\"health\"]\n{}", users.concat())).unwrap();
    let server = ServerOptions::default()
        .flag(format!("--auth.config={}", file.display()))
        .start();
    let client_for = |name: &str, account| {
        let token = format!("Bearer the-token-of-{name}");
        server.with_headers(&[("Authorization", &token), ("AccountID", account)])
    };
    send(&client_for("root", "0"), 1, now());
    let request_erasure = |client: &Client, path| client.post(path, FORM, b"what=traces&trace_id=1&count=1");
    assert_eq!(request_erasure(&server, "/select/erase").0, 401);
    assert_eq!(request_erasure(&client_for("root", "0"), "/select/erase").0, 403);
    assert_eq!(request_erasure(&client_for("eve", "5"), "/select/erase").0, 403);
    assert_eq!(request_erasure(&client_for("eve", "0"), "/select/erase/spans").0, 403);
    assert_eq!(
        request_erasure(&client_for("eve", "0"), "/select/erase?q=%7B%7D").0,
        400
    );
    let (status, dry_run) = client_for("eve", "0").post("/select/erase/count", FORM, b"what=traces&query=*:ann");
    assert!(
        status == 200 && dry_run.contains("requires the select permission"),
        "{dry_run}"
    );
    assert!(!dry_run.contains("ann@"), "{dry_run}");
    let (status, record) = request_erasure(&client_for("eve", "0"), "/select/erase");
    assert!(status == 200 && record.contains("\"user\":\"eve\""), "{record}");
}
