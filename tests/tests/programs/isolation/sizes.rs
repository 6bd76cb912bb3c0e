//! Tenants share blocks, so the exact size of a tenant's spans depends on the values of the others.

use super::users::{Headers, TestUsers, bearer, owner, reader, sender};
use super::{OWN_TENANT, client, corpus, eventually};
use tests::process::ServerOptions;

#[test]
fn only_users_of_all_tenants_get_exact_sizes() {
    let users = TestUsers::new();
    let server = ServerOptions::default().flag(users.users_flag()).start();
    client(&server, &sender()).send_otlp_json(&corpus::traces(&OWN_TENANT, 0..3));
    let flushed = client(&server, &owner()).post("/internal/force_flush", "text/plain", b"");
    assert_eq!(flushed.0, 200, "{}", flushed.1);

    let sizes = |mut user: Headers| -> Vec<u64> {
        user.push(("accountid", "1".to_owned()));
        let usage = client(&server, &user).get_json("/select/usage?by=key");
        let rows = usage["rows"].as_array().unwrap();
        rows.iter().map(|row| row["bytes"].as_u64().unwrap()).collect()
    };
    let is_rounded = |bytes: &u64| bytes.is_multiple_of(4_096);
    let restricted = sizes(reader());
    assert!(
        !restricted.is_empty() && restricted.iter().all(is_rounded),
        "{restricted:?}"
    );
    assert!(!sizes(bearer("auditor")).iter().all(is_rounded));
    let headers = || server.metric("vt_header_bytes").unwrap_or(0.0) as u64;
    eventually(|| {
        (headers() > 0)
            .then_some(())
            .ok_or_else(|| "the gauge is still 0".to_owned())
    });
    assert!(is_rounded(&headers()), "{}", headers());
}
