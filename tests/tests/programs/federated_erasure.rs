//! An erasure selects traces across the members of a federation, and prints the commands that finish it in them.

use crate::path_flag;
use serde_json::{Value, json};
use std::process::Command;
use tempfile::TempDir;
use tests::load::now;
use tests::process::{Client, Server, ServerBinary, ServerOptions, binary_path};
use tests::vtctl::vtctl;

const ANN: &str = r#"{ span.user = "ann" }"#;

/// Sends one span, whose name also determines its id.
fn send(client: &Client, trace: u64, name: char, user: Option<&str>) {
    let attribute = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let attributes = Vec::from_iter(user.map(|user| attribute("user", user)));
    let start = now();
    let span = json!({"traceId": format!("{trace:032x}"), "spanId": format!("{:016x}", u32::from(name)), "name": name,
        "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 5).to_string(), "attributes": attributes});
    let resource = json!({"attributes": [attribute("service.name", "shop")]});
    client.send_otlp_json(&json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": [span]}]}]}));
}

/// Returns the spans in a deployment's own storage, each as its trace, name and user.
fn stored(client: &Client) -> Vec<String> {
    let rows = client.get_ok("/select/logsql/query?query=*&members=local").unwrap();
    let describe = |line: &str| {
        let row: Value = serde_json::from_str(line).unwrap();
        let field = |name: &str| row[name].as_str().unwrap_or_default();
        let trace = field("trace_id").trim_start_matches('0');
        format!("{trace}{} {}", field("name"), field("span_attr:user"))
    };
    let mut spans: Vec<String> = rows.lines().map(|line| describe(line).trim().to_owned()).collect();
    spans.sort();
    spans
}

fn member(name: &str, mirrors: &[&Server], more_keys: &str) -> String {
    let urls = Vec::from_iter(mirrors.iter().map(|mirror| mirror.url("")));
    format!("[[member]]\nname = \"{name}\"\nurls = {urls:?}\n{more_keys}\n")
}

fn federating(binary: ServerBinary, folder: &TempDir, config: &str) -> ServerOptions {
    let path = folder.path().join("federation.toml");
    std::fs::write(&path, config).unwrap();
    ServerOptions::for_binary(binary).flag(path_flag("federation.config", &path))
}

fn erase(server: &Server, arguments: &[&str]) -> String {
    let addr = server.http_addr().to_string();
    let finished = vtctl(&[&["erase"], arguments, &["--addr", &addr]].concat(), &[]);
    assert!(finished.status.success(), "{finished:?}");
    finished.stdout
}

/// Runs the printed commands in a shell, and then those that they print. Returns their number.
fn follow(output: &str) -> usize {
    let mut commands = 0;
    for arguments in output.lines().filter_map(|line| line.strip_prefix("  vtctl ")) {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("\"$0\" {arguments}")])
            .arg(binary_path("vtctl"));
        let finished = shell.output().unwrap();
        assert!(finished.status.success(), "{finished:?}");
        commands += 1 + follow(&String::from_utf8_lossy(&finished.stdout));
    }
    commands
}

#[test]
fn the_commands_reach_mirrors_mapped_tenants_and_members_outside_their_window() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second, old] = [(); 3].map(|()| Server::new());
    // Only the old member may be searched like the local storage.
    let old_keys = format!(
        "until = \"2020-01-01T00:00:00Z\"\ntoken_file = \"{}/operator.token\"",
        old.data_dir().display()
    );
    let config =
        member("eu", &[&first, &second], r#"tenants = { "0:0" = "7:0" }"#) + &member("old", &[&old], &old_keys);
    let us = federating(ServerBinary::Single, &folder, &config).start();
    let mirrors = [&first, &second].map(|mirror| mirror.with_headers(&[("AccountID", "7")]));
    // The match of each trace is in another place, and the last one is bob's.
    for (trace, place) in (1..).zip([&*us, &mirrors[0], &mirrors[1], &*old]) {
        send(place, trace, 'a', Some("ann"));
    }
    send(&us, 5, 'a', Some("bob"));
    for trace in 1..=5 {
        send(&us, trace, 'b', None);
        mirrors.iter().for_each(|mirror| send(mirror, trace, 'c', None));
        send(&old, trace, 'd', None);
    }
    send(&first, 1, 'e', Some("ann"));

    let addr = us.http_addr().to_string();
    for filter in [["--traceql", ANN], ["--logsql", r#""span_attr:user":=ann"#]] {
        let dry_run = vtctl(&["erase", "traces", filter[0], filter[1], "--addr", &addr], &[]);
        assert!(dry_run.stderr.contains("--count 4 --yes"), "{dry_run:?}");
        assert_eq!(dry_run.stdout.matches("has 4 matching traces").count(), 3);
        assert_eq!(follow(&dry_run.stdout), 0);
    }
    let output = erase(
        &us,
        &["traces", "--traceql", ANN, "--count=4", "--yes", "--reason=case 117"],
    );
    assert!(!output.contains("ann\""), "{output}");
    assert_eq!(stored(&old).len(), 6);

    // The operator has closed the terminal.
    assert_eq!(follow(&erase(&us, &["show", "1"])), 3);
    assert_eq!(stored(&us), ["5a bob", "5b"]);
    assert_eq!([stored(&mirrors[0]), stored(&mirrors[1])], [["5c"], ["5c"]]);
    assert_eq!([stored(&old), stored(&first)], [["5d"], ["1e ann"]]);
    assert!(erase(&old, &["list"]).contains("case 117"));
    assert_eq!(follow(&erase(&us, &["show", "1"])), 0);
}

#[test]
fn filters_see_whole_traces_also_on_a_node_that_only_federates() {
    let folder = tempfile::tempdir().unwrap();
    let eu = Server::new();
    let us = federating(ServerBinary::Single, &folder, &member("eu", &[&eu], "")).start();
    for (trace, user) in [(1, "ann"), (2, "bob"), (3, "eve")] {
        send(&us, trace, 'a', Some(user));
        send(&eu, trace, 'b', Some(user));
    }
    send(&eu, 1, 'c', None);
    send(&us, 4, 'a', None);

    // Every local fragment has one span, but only one whole trace does.
    let output = erase(&us, &["traces", "--traceql", "{} | count() = 1", "--count=1", "--yes"]);
    follow(&output);
    let both_members = r#"{ name = "a" } && { name = "c" }"#;
    let output = erase(&us, &["traces", "--traceql", both_members, "--count=1", "--yes"]);
    assert_eq!(follow(&output), 1);
    let bob = r#"{ span.user = "bob" }"#;
    let output = erase(&us, &["attribute", "user", "--traceql", bob, "--count=1", "--yes"]);
    assert_eq!(follow(&output), 1);
    assert_eq!([stored(&us), stored(&eu)], [["2a", "3a eve"], ["2b", "3b eve"]]);

    let front_folder = tempfile::tempdir().unwrap();
    let config = member("us", &[&us], "") + &member("eu", &[&eu], "");
    let secret = front_folder.path().join("secret");
    std::fs::write(&secret, "a secret from which vtctl derives the admin token").unwrap();
    let secret_flag = path_flag("cluster.secretFile", &secret);
    let front = federating(ServerBinary::Select, &front_folder, &config)
        .flag(secret_flag.clone())
        .start();
    let filter = r#"{ name = "a" && span.user = "eve" }"#;
    follow(&erase(&front, &["traces", "--traceql", filter, &secret_flag]));
    assert_eq!([stored(&us), stored(&eu)], [["2a"], ["2b"]]);
}

#[test]
fn a_member_that_is_down_fails_a_filter_and_gets_a_command_that_leads_to_its_archive() {
    let [eu_folder, us_folder] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let archive = Server::new();
    let config = format!(
        "[archive]\nurl = \"{}\"\ntoken_file = \"{}/operator.token\"",
        archive.url(""),
        archive.data_dir().display()
    );
    let mut eu = federating(ServerBinary::Single, &eu_folder, &config).start();
    let us = federating(ServerBinary::Single, &us_folder, &member("eu", &[&eu], "")).start();
    send(&us, 1, 'a', Some("ann"));
    send(&eu, 1, 'b', None);
    send(&us, 2, 'a', Some("bob"));
    // These have expired in the member.
    send(&archive, 1, 'c', None);
    send(&archive, 2, 'c', None);

    let bob = r#"{ span.user = "bob" }"#;
    erase(&us, &["traces", "--traceql", bob, "--count=1", "--yes"]);
    assert_eq!(follow(&erase(&us, &["show", "1"])), 2);

    let same_address = federating(ServerBinary::Single, &eu_folder, &config).addr(eu.http_addr());
    eu.stop();
    let (status, refusal) = us.admin_request(
        "/select/erase",
        "application/x-www-form-urlencoded",
        b"what=traces&query=name:a&count=1",
    );
    assert!(status == 502 && refusal.contains("member eu cannot be"), "{refusal}");
    assert_eq!(stored(&us), ["1a ann"]);
    let output = erase(&us, &["traces", "--trace=1", "--count=1", "--yes"]);
    assert!(output.contains("repeat this erasure here"), "{output}");
    eu.start_again_with(same_address);
    assert_eq!(follow(&output), 2);
    assert!([&us, &eu, &archive].iter().all(|server| stored(server).is_empty()));
}
