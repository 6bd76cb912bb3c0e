//! Storage nodes that were started without knowing each other are used as if they formed one cluster.

use tests::process::{Server, ServerBinary, ServerOptions};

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
