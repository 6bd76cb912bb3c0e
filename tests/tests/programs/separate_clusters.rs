//! Storage nodes that were started without knowing each other are used as if they formed one cluster.

use tests::process::{Server, ServerBinary, ServerOptions};
use tests::vtctl::vtctl_json;
use tests::wait::{ensure, eventually};

/// Returns the number of warnings about several clusters in the status that `vtctl` gets through `node`.
fn status_warnings(node: &Server) -> usize {
    let status = vtctl_json(&["status", "--addr", &node.http_addr().to_string()]);
    status["warnings"].to_string().matches("form several clusters").count()
}

#[test]
fn insert_and_select_nodes_warn_that_they_use_only_one() {
    let storage: Vec<Server> = (0..2)
        .map(|_| ServerOptions::for_binary(ServerBinary::Storage).start())
        .collect();
    let addrs: Vec<String> = storage.iter().map(|node| node.http_addr().to_string()).collect();
    for binary in [ServerBinary::Insert, ServerBinary::Select] {
        let node = ServerOptions::for_binary(binary)
            .flag(format!("--storageNode={}", addrs.join(",")))
            .start();
        let warning = node.wait_for_log("belong to several clusters");
        assert!(addrs.iter().all(|addr| warning.contains(addr)), "{warning}");
        assert_eq!(node.metric("vt_unused_clusters"), Some(1.0));
        assert_eq!(status_warnings(&node), 1);
        if matches!(binary, ServerBinary::Select) {
            let response = tests::http::client()
                .get(node.url("/select/jaeger/api/services"))
                .send()
                .unwrap();
            assert!(
                response.headers()["x-query-warning"]
                    .to_str()
                    .unwrap()
                    .contains("several clusters")
            );
        }
    }
}

#[test]
fn storage_nodes_warn_once_an_authenticated_node_lists_both() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, tests::cluster::SECRET).unwrap();
    let options = |binary| ServerOptions::for_binary(binary).flag(format!("--cluster.secretFile={}", secret.display()));
    let storage = [(); 2].map(|()| options(ServerBinary::Storage).start());
    let insert = options(ServerBinary::Insert)
        .flag(format!(
            "--storageNode={},{}",
            storage[0].http_addr(),
            storage[1].http_addr()
        ))
        .start();
    insert.wait_for_log("belong to several clusters");
    for node in [&storage[0], &storage[1], &insert] {
        eventually(|| ensure(status_warnings(node) == 1, "not exactly one warning"));
    }
}
