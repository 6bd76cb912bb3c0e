//! A response that leaves out members names them.

use super::{member_config, response_header, start_federation};
use std::path::Path;
use tests::cluster::acquire_cluster_permit;
use tests::process::{Server, ServerOptions};

fn warning(server: &Server, path: &str) -> String {
    response_header(server, path, "x-query-warning")
}

fn count_warning(server: &Server, time_filter: &str) -> String {
    let path = format!("/select/logsql/query?query={time_filter}%7Cstats+count()");
    warning(server, &path)
}

fn start_with_members(file: &Path, members: &str) -> Server {
    std::fs::write(file, members).unwrap();
    ServerOptions::default()
        .flag(format!("--federation.config={}", file.display()))
        .start()
}

#[test]
fn members_of_members_and_local_routes_have_a_caveat() {
    let _permit = acquire_cluster_permit();
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name);
    let old = ServerOptions::default().start();
    let retired = format!("{}until = '2020-01-01T00:00:00Z'\n", member_config("old", &[&old]));
    let eu = start_with_members(&file("eu.toml"), &retired);

    let only_eu = start_federation(&file("only-eu.toml"), &[member_config("eu", &[&eu])]);
    assert!(count_warning(&only_eu, "*").contains("member eu also queries its own member old"));
    assert!(!count_warning(&only_eu, "_time:5m").contains("member old"));
    let members = [member_config("eu", &[&eu]), member_config("old", &[&old])];
    let both = start_federation(&file("both.toml"), &members);
    assert!(!count_warning(&both, "*").contains("member old"));

    for path in ["/select/tenant_ids", "/select/usage"] {
        assert!(warning(&eu, path).contains("for its own (old)"), "{path}");
        assert_eq!(warning(&old, path), "", "{path}");
    }
}
