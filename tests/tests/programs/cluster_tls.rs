//! A cluster in which all nodes authenticate: TLS on every socket, mutual TLS between nodes, and a shared secret.

use crate::path_flag;
use common_base::tls::StorageNodeTlsConfig;
use common_server::rpc::{NodeCredentials, SecretConfig, SharedSecret, StorageNodeClient};
use tests::certificates::{CertificateFiles, CertificateValidity, TestAuthority};
use tests::cluster::ClusterLayout;
use tests::sample;
use tonic::Code;

const SECRET: &str = "sesame-of-the-cluster";

/// Returns the certificate and key flags that begin with `prefix`.
fn certificate_flags(prefix: &str, files: &CertificateFiles) -> [String; 2] {
    [
        path_flag(&format!("{prefix}CertFile"), &files.certificate),
        path_flag(&format!("{prefix}KeyFile"), &files.key),
    ]
}

#[test]
fn a_cluster_with_mutual_tls_and_a_secret_works_and_rejects_unauthenticated_clients() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestAuthority::new();
    let ca = authority.write(dir.path(), "ca.crt");
    let [storage, front] =
        ["storage", "front"].map(|name| authority.issue(dir.path(), name, CertificateValidity::Valid));
    let secret = dir.path().join("secret");
    std::fs::write(&secret, SECRET).unwrap();

    let common_flags = |files: &CertificateFiles| {
        let mut flags = vec!["--tls".to_owned(), path_flag("cluster.secretFile", &secret)];
        flags.extend(certificate_flags("tls", files));
        flags
    };
    let mut storage_flags = common_flags(&storage);
    storage_flags.extend(["--internal.tls".to_owned(), path_flag("internal.tlsCAFile", &ca)]);
    let mut front_flags = common_flags(&front);
    front_flags.extend(["--storageNode.tls".to_owned(), path_flag("storageNode.tlsCAFile", &ca)]);
    front_flags.extend(certificate_flags("storageNode.tls", &front));
    let layout = ClusterLayout {
        storage_flags,
        insert_flags: front_flags.clone(),
        select_flags: front_flags,
        ca_pem: Some(authority.pem().to_owned()),
        ..ClusterLayout::default()
    };
    let cluster = layout.start();

    let trace = "0af7651916cd43dd8448eb211c80319c";
    cluster.insert[0].send_otlp_json(&sample::trace(trace, "shop", 20));
    let found = cluster.select[0].get_json(&format!("/select/jaeger/api/traces/{trace}"));
    assert_eq!(found["data"][0]["spans"].as_array().unwrap().len(), 20);
    cluster.wait_for_equal_digests();

    let addr = cluster.storage[0].http_addr().to_string();
    let without_client_cert = StorageNodeTlsConfig {
        storage_node_tls: true,
        storage_node_tls_ca_file: Some(ca),
        ..StorageNodeTlsConfig::default()
    };
    let with_client_cert = StorageNodeTlsConfig {
        storage_node_tls_cert_file: Some(front.certificate),
        storage_node_tls_key_file: Some(front.key),
        ..without_client_cert.clone()
    };
    let secret_config = SecretConfig {
        cluster_secret_file: Some(secret),
    };
    let right_secret = || secret_config.credentials().unwrap();
    let wrong_secret = || NodeCredentials::new(SharedSecret::new(b"another"));
    let plain = StorageNodeTlsConfig::default();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        for (credentials, tls, code) in [
            (right_secret(), &with_client_cert, Code::Ok),
            (right_secret(), &without_client_cert, Code::Unauthenticated),
            (wrong_secret(), &with_client_cert, Code::Unauthenticated),
            (NodeCredentials::default(), &with_client_cert, Code::Unauthenticated),
            (right_secret(), &plain, Code::Unavailable),
        ] {
            let node = StorageNodeClient::new(&addr, credentials.with_tls(tls.client().unwrap())).unwrap();
            let response = node.hello().await;
            let got = response.as_ref().map_or_else(|status| status.code(), |_| Code::Ok);
            // The error that a client reports for a protocol mismatch varies.
            let is_expected = got == code || (code == Code::Unavailable && response.is_err());
            assert!(is_expected, "{tls:?}: {response:?}");
        }
    });
    for node in cluster.storage.iter().chain(&cluster.insert).chain(&cluster.select) {
        assert!(!node.log().contains(SECRET), "{}", node.log());
    }
}
