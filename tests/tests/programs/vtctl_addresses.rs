//! `vtctl` with the address of any component, with tenant names, and the help for its output.

use crate::path_flag;
use serde_json::Value;
use std::collections::BTreeSet;
use tests::cluster::ClusterLayout;
use tests::process::{ServerBinary, ServerOptions};
use tests::vtctl::{vtctl, vtctl_json};

const TENANTS: &str = "[[tenant]]\nid = \"5:0\"\nnames = [\"shop\", \"cart\"]\n";

#[track_caller]
fn assert_fails(arguments: &[&str], expected: &str) {
    let finished = vtctl(arguments, &[]);
    assert_eq!(finished.status.code(), Some(1), "{finished:?}");
    assert!(
        finished.stderr.contains(expected) && finished.stdout.is_empty(),
        "{finished:?}"
    );
}

#[test]
fn any_component_leads_to_the_node_that_serves_a_command() {
    let dir = tempfile::tempdir().unwrap();
    let tenants = dir.path().join("tenants.toml");
    std::fs::write(&tenants, TENANTS).unwrap();
    let layout = ClusterLayout {
        storage: 1,
        select_flags: vec![path_flag("tenant.config", &tenants)],
        ..ClusterLayout::default()
    };
    let mut cluster = layout.with_secret(dir.path()).replication_factor(1).start();
    let storage = cluster.storage[0].http_addr().to_string();
    let insert = cluster.insert[0].http_addr().to_string();
    let select = cluster.select[0].http_addr().to_string();

    for addr in [&storage, &insert, &select] {
        assert_eq!(vtctl_json(&["members", "--addr", addr])["members"][0]["addr"], storage);
        assert!(vtctl_json(&["queries", "--addr", addr])["queries"].is_array());
    }
    let snapshot = vtctl_json(&["snapshot", "create", "monday", "--addr", &select]);
    assert_eq!(snapshot["members"][0]["addr"], storage);
    assert_fails(&["get", "/cluster/members", "--addr", &select], "status 404");

    // A storage node without --selectNode, like one of an earlier release, knows no select node.
    assert_fails(&["erase", "list", "--addr", &insert], "--selectNode");
    vtctl_json(&["erase", "list", "--addr", &format!("{storage},{select}")]);

    let set_quota = ["tenants", "shop", "max_bytes=1GiB", "--yes", "--addr", select.as_str()];
    cluster.wait("the quota is set", || vtctl(&set_quota, &[]).status.success());
    let listed = vtctl_json(&["tenants", "--addr", &insert]);
    assert_eq!(listed["tenants"][0]["tenant_id"], "5:0");
    assert_fails(
        &["tenants", "bank", "max_bytes=1GiB", "--addr", &select],
        "cannot look up the tenant \"bank\"",
    );

    cluster.storage[0].kill();
    assert_fails(&["status", "--addr", &select], &storage);
    cluster.storage[0].start_again_with_flag(format!("--selectNode={select}"));
    cluster.wait_in_sync();
    for addr in [&storage, &insert] {
        cluster.wait("the select node has reconnected", || {
            let finished = vtctl(&["usage", "service", "--tenant", "cart", "--json", "--addr", addr], &[]);
            assert!(finished.stderr.contains(&format!("Using {select}")), "{finished:?}");
            finished.status.success() && finished.stdout.contains("\"tenant\":\"5:0\"")
        });
    }

    // The node of another cluster has a copy of that flag.
    let copy = ServerOptions::for_binary(ServerBinary::Storage)
        .flag(format!("--selectNode={select}"))
        .start();
    assert_fails(
        &["erase", "list", "--addr", &copy.http_addr().to_string()],
        "does not belong to that node's cluster",
    );
}

/// Such a node ignores a name in a request, and would erase spans of tenant 0:0.
#[test]
fn a_tenant_name_is_an_error_on_a_node_without_names() {
    let node = ServerOptions::for_binary(ServerBinary::Single).start();
    let addr = node.http_addr().to_string();
    assert_fails(
        &[
            "erase",
            "traces",
            "--traceql",
            "{}",
            "--tenant",
            "shop",
            "--addr",
            &addr,
        ],
        "--tenant.config",
    );
}

#[test]
fn a_single_node_has_a_status_but_no_cluster_commands() {
    let node = ServerOptions::default().flag("--retentionPeriod=30d").start();
    let addr = node.http_addr().to_string();
    let status = vtctl_json(&["status", "--addr", &addr]);
    assert_eq!(status["healthy"], true, "{status}");
    assert_eq!(status["app_version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(status["retention_seconds"], 30 * 86_400);
    assert_eq!(status["failing_jobs"], serde_json::json!([]));
    assert!(status["disk"]["free_bytes"].as_u64() > Some(0), "{status}");
    let table = vtctl(&["status", "--addr", &addr], &[]).stdout;
    assert!(table.split_whitespace().take(2).eq(["healthy", "true"]), "{table}");

    for command in [
        "members",
        "slots",
        "raft",
        "transfers pause",
        "drain n1:1",
        "discard-lost-spans --yes",
    ] {
        let arguments: Vec<&str> = command.split(' ').chain(["--addr", addr.as_str()]).collect();
        assert_fails(&arguments, "is a single node");
    }
}

/// Includes the names of nested fields.
fn collect_field_names(value: &Value, names: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            names.extend(fields.keys().cloned());
            fields.values().for_each(|value| collect_field_names(value, names));
        }
        Value::Array(list) => list.iter().for_each(|value| collect_field_names(value, names)),
        _ => {}
    }
}

#[test]
fn the_help_of_each_command_explains_its_output() {
    let node = ServerOptions::for_binary(ServerBinary::Storage).start();
    let addr = node.http_addr().to_string();
    for command in ["status", "members", "slots", "settings", "tenants", "transfers", "raft"] {
        let mut output = vtctl_json(&[command, "--addr", &addr]);
        // The help of `settings` explains the first, and the keys of the second are node ids.
        for nested in ["/settings", "/matched"] {
            if let Some(value) = output.pointer_mut(nested) {
                *value = Value::Null;
            }
        }
        let mut names = BTreeSet::new();
        collect_field_names(&output, &mut names);
        let help = vtctl(&[command, "--help"], &[]).stdout;
        let (_, explanation) = help.split_once("\nOutput").expect("a section about the output");
        let words: BTreeSet<&str> = explanation.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        names.retain(|name| !words.contains(name.as_str()));
        assert!(names.is_empty(), "{command}: {names:?}");
    }
}
