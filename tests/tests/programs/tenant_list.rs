//! `/select/tenant_ids` with a tenants file, and with users.

use crate::{path_flag, sha256};
use tempfile::TempDir;
use tests::process::{Client, ServerOptions};
use tests::sample;

const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";

fn file_flag(dir: &TempDir, flag: &str, content: &str) -> String {
    let path = dir.path().join(flag);
    std::fs::write(&path, content).unwrap();
    path_flag(flag, &path)
}

fn listed(client: &Client) -> Vec<String> {
    let response = client.get_json("/select/tenant_ids");
    let ids = response.as_array().unwrap().iter();
    ids.map(|id| format!("{}:{}", id["account_id"], id["project_id"]))
        .collect()
}

#[test]
fn a_tenants_file_does_not_confine_the_list() {
    let dir = tempfile::tempdir().unwrap();
    let tenants = file_flag(&dir, "tenant.config", "[[tenant]]\nid = '1:0'\nnames = ['shop']\n");
    let server = ServerOptions::default().flag(tenants).start();
    let shop = server.with_headers(&[("X-Scope-OrgID", "shop")]);
    let second = server.with_headers(&[("AccountID", "2")]);
    shop.send_otlp_json(&sample::trace(TRACE, "shop", 1));
    second.send_otlp_json(&sample::trace(TRACE, "shop", 1));

    // These tenants run queries, but have no spans.
    for header in [("AccountID", "0"), ("AccountID", "3"), ("X-Scope-OrgID", "")] {
        let confined = server.with_headers(&[header]);
        assert_eq!(confined.get("/select/logsql/query?query=*").0, 200);
        assert!(listed(&confined).is_empty(), "{header:?}");
    }
    assert_eq!(listed(&shop), ["1:0"]);
    assert_eq!(listed(&server), ["1:0", "2:0"]);
}

#[test]
fn a_user_sees_the_tenants_that_it_may_read() {
    let dir = tempfile::tempdir().unwrap();
    let users = [
        ("root", "['select', 'insert']", "['*']"),
        ("account", "['select']", "['5:*']"),
        ("team", "['select']", "['3:0', '6:0']"),
        ("collector", "['insert']", "['*']"),
    ];
    let sections = users.map(|(name, rights, tenants)| {
        let digest = sha256(name);
        format!("[[user]]\nname = '{name}'\ntoken_sha256 = '{digest}'\npermissions = {rights}\ntenants = {tenants}\n")
    });
    let users = format!("open = ['health', 'metrics']\n{}", sections.concat());
    let server = ServerOptions::default()
        .flag(file_flag(&dir, "auth.config", &users))
        .start();
    let as_user = |name: &str| server.with_headers(&[("Authorization", &format!("Bearer {name}"))]);
    let in_tenant = |token: &str, account: &str, project: &str| {
        server.with_headers(&[("Authorization", token), ("AccountID", account), ("ProjectID", project)])
    };
    for (account, project) in [("0", "0"), ("5", "7"), ("6", "0")] {
        in_tenant("Bearer root", account, project).send_otlp_json(&sample::trace(TRACE, "shop", 1));
    }

    assert_eq!(listed(&as_user("root")), ["0:0", "5:7", "6:0"]);
    assert_eq!(listed(&as_user("account")), ["5:7"]);
    assert_eq!(listed(&as_user("team")), ["6:0"]);
    assert_eq!(as_user("collector").get("/select/tenant_ids").0, 403);
    assert_eq!(in_tenant("Bearer account", "6", "0").get("/select/tenant_ids").0, 403);
}
