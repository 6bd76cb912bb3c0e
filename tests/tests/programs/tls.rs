//! TLS between a listener and storage node clients: which certificates they trust, the errors they report otherwise,
//! and certificate rotation at run time.

use axum::Router;
use common_base::tls::{CallerTlsConfig, StorageNodeTlsConfig, TlsConfig, TrustedCertificates};
use common_plan::contract::QueryError;
use common_server::http::{ConnectionLimits, HttpApp, HttpListener, ServerLifecycle, serve};
use common_server::http_client::{self, DirectClient, root_cause};
use common_server::rpc::{NodeCredentials, StorageNodeClient, status, with_auth};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::certificates::{CertificateFiles, CertificateValidity, TestAuthority};
use tests::process::{ServerOptions, TEST_TIMEOUT};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tonic::{Code, Status};

fn server_config(files: &CertificateFiles) -> TlsConfig {
    TlsConfig {
        tls: true,
        tls_cert_file: Some(files.certificate.clone()),
        tls_key_file: Some(files.key.clone()),
        ..TlsConfig::default()
    }
}

fn client_config(authority: &Path) -> StorageNodeTlsConfig {
    StorageNodeTlsConfig {
        storage_node_tls: true,
        storage_node_tls_ca_file: Some(authority.to_owned()),
        ..StorageNodeTlsConfig::default()
    }
}

/// Starts a node that implements no RPCs. If `client_ca` is given, clients need a certificate issued by that CA.
async fn start(tls: &TlsConfig, client_ca: Option<&Path>) -> SocketAddr {
    start_with(tls, client_ca, TEST_TIMEOUT).await
}

async fn start_with(tls: &TlsConfig, client_ca: Option<&Path>, idle_timeout: Duration) -> SocketAddr {
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = tcp.local_addr().unwrap();
    let tls = tls.server(client_ca).unwrap();
    let credentials = NodeCredentials::default().with_required_certificates(client_ca.is_some());
    let app = HttpApp::bare(with_auth(Router::new(), credentials));
    let limits = ConnectionLimits {
        idle_timeout,
        drain_timeout: TEST_TIMEOUT,
        max_connections: 100,
        ..ConnectionLimits::DEFAULT
    };
    tokio::spawn(serve(
        "test",
        HttpListener { tcp, tls },
        app,
        ServerLifecycle::new(),
        limits,
    ));
    addr
}

/// Makes an RPC over a new connection, and returns its error status.
async fn call(addr: SocketAddr, client: &StorageNodeTlsConfig) -> Status {
    let credentials = NodeCredentials::default().with_tls(client.client().unwrap());
    let node = StorageNodeClient::new(&addr.to_string(), credentials).unwrap();
    let response = tokio::time::timeout(TEST_TIMEOUT, node.hello()).await;
    response
        .expect("a response before the timeout")
        .expect_err("the server implements no call")
}

/// True if the call reached the node, which then reports it as unimplemented.
fn is_reached(status: &Status) -> bool {
    status.code() == Code::Unimplemented
}

/// Returns the error message that a user would see for a failed call.
fn error_message(status: &Status) -> String {
    match status::to_query_error(status) {
        QueryError::Unavailable(reason) => reason,
        other => panic!("{other:?}"),
    }
}

struct CertificateFixture {
    dir: TempDir,
    authority: TestAuthority,
}

impl CertificateFixture {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            authority: TestAuthority::new(),
        }
    }

    fn issue(&self, name: &str, term: CertificateValidity) -> CertificateFiles {
        self.authority.issue(self.dir.path(), name, term)
    }

    fn client(&self) -> StorageNodeTlsConfig {
        client_config(&self.authority.write(self.dir.path(), "ca.crt"))
    }
}

#[tokio::test]
async fn a_certificate_of_the_authority_is_trusted() {
    let fixture = CertificateFixture::new();
    let addr = start(
        &server_config(&fixture.issue("server", CertificateValidity::Valid)),
        None,
    )
    .await;
    let status = call(addr, &fixture.client()).await;
    assert!(is_reached(&status), "{status}");
    let named = StorageNodeTlsConfig {
        storage_node_tls_server_name: Some("localhost".to_owned()),
        ..fixture.client()
    };
    assert!(is_reached(&call(addr, &named).await));
}

#[tokio::test]
async fn a_self_signed_certificate_is_accepted_only_if_it_is_trusted_and_valid() {
    let dir = tempfile::tempdir().unwrap();
    let create = |name, validity| CertificateFiles::self_signed(dir.path(), name, validity);
    let own = create("own", CertificateValidity::Valid);
    let other = create("other", CertificateValidity::Valid);
    let expired = create("expired", CertificateValidity::Expired);
    let client = |identity: &CertificateFiles| StorageNodeTlsConfig {
        storage_node_tls_cert_file: Some(identity.certificate.clone()),
        storage_node_tls_key_file: Some(identity.key.clone()),
        ..client_config(&own.certificate)
    };
    let addr = start(&server_config(&own), Some(&own.certificate)).await;
    assert!(is_reached(&call(addr, &client(&own)).await));
    assert!(!is_reached(&call(addr, &client(&other)).await));

    let other_name = StorageNodeTlsConfig {
        storage_node_tls_server_name: Some("vt.example".to_owned()),
        ..client(&own)
    };
    let expired_addr = start(&server_config(&expired), None).await;
    for (addr, client, expected) in [
        (addr, client_config(&other.certificate), "UnknownIssuer"),
        (addr, other_name, "not valid for name"),
        (expired_addr, client_config(&expired.certificate), "expired"),
    ] {
        let message = error_message(&call(addr, &client).await);
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clients_of_other_systems_accept_a_trusted_self_signed_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let files = CertificateFiles::self_signed(dir.path(), "own", CertificateValidity::Valid);
    let other = CertificateFiles::self_signed(dir.path(), "other", CertificateValidity::Valid);
    let listener = HttpListener {
        tcp: TcpListener::bind("127.0.0.1:0").await.unwrap(),
        tls: server_config(&files).server(None).unwrap(),
    };
    let url = format!("https://{}", listener.tcp.local_addr().unwrap());
    let app = HttpApp::bare(Router::new().fallback(async || (axum::http::StatusCode::FORBIDDEN, "reached")));
    let limits = ConnectionLimits::DEFAULT;
    tokio::spawn(serve("test", listener, app, ServerLifecycle::new(), limits));

    for (trusted, expected) in [(&files, "403"), (&other, "UnknownIssuer")] {
        // Single sign-on, Alertmanager and remote write
        let certificates = TrustedCertificates::from_file(&trusted.certificate).unwrap();
        let client = http_client::builder(common_base::tls::client_config(Some(certificates)).unwrap());
        let response = client.build().unwrap().get(&url).send().await;
        let error = response.map_or_else(|error| root_cause(&error), |response| response.status().to_string());
        assert!(error.contains(expected), "{error}");

        let bucket_client = ServerOptions::default()
            .flag("--storage.restoreFrom=s3://backups/monday")
            .flag(format!("--backup.endpoint={url}"))
            .flag("--backup.retryPeriod=0")
            .env("AWS_ACCESS_KEY_ID", "made-up")
            .env("AWS_SECRET_ACCESS_KEY", "made-up")
            .env("NO_PROXY", "*")
            .env("SSL_CERT_FILE", &trusted.certificate)
            .run();
        assert!(bucket_client.stderr.contains(expected), "{bucket_client:?}");
    }
}

#[tokio::test]
async fn a_direct_client_expects_the_server_name_keeps_the_host_and_notices_new_certificates() {
    let fixture = CertificateFixture::new();
    let names = ["vt.invalid", "127.0.0.2"];
    let files = fixture
        .authority
        .issue_for(&names, fixture.dir.path(), "server", CertificateValidity::Valid);
    let listener = HttpListener {
        tcp: TcpListener::bind("127.0.0.1:0").await.unwrap(),
        tls: server_config(&files).server(None).unwrap(),
    };
    let addr = listener.tcp.local_addr().unwrap();
    let echo = async |request: axum::extract::Request| {
        let host = request.headers().get("host").map(|host| host.to_str().unwrap());
        host.or(request.uri().authority().map(|host| host.as_str()))
            .unwrap()
            .to_owned()
    };
    let app = HttpApp::bare(Router::new().fallback(echo));
    tokio::spawn(serve(
        "test",
        listener,
        app,
        ServerLifecycle::new(),
        ConnectionLimits::DEFAULT,
    ));

    let url: url::Url = format!("https://{addr}/").parse().unwrap();
    let connect = |name: Option<&str>| {
        let config = CallerTlsConfig {
            tls_ca_file: Some(fixture.authority.write(fixture.dir.path(), "ca.crt")),
            tls_server_name: name.map(str::to_owned),
            ..CallerTlsConfig::default()
        };
        DirectClient::new(&url, Some(&config.client().unwrap()), |builder| builder).unwrap()
    };
    let request = || reqwest::Request::new(reqwest::Method::GET, url.clone());
    for name in names {
        let response = connect(Some(name)).send(request()).await.unwrap();
        assert_eq!(
            reqwest::Response::from(response).text().await.unwrap(),
            addr.to_string()
        );
    }
    for name in [None, Some("other.invalid")] {
        let error = root_cause(&connect(name).send(request()).await.unwrap_err());
        assert!(error.contains("not valid for name"), "{error}");
    }

    let client = connect(None);
    assert!(!client.is_outdated());
    TestAuthority::new().write(fixture.dir.path(), "ca.crt");
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !client.is_outdated() {
        assert!(Instant::now() < deadline, "the CA file is not reloaded");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_requests_follow_the_proxy_variables() {
    let refuse = async |text: &'static str| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let router = Router::new().fallback(move || async move { (axum::http::StatusCode::FORBIDDEN, text) });
        tokio::spawn(axum::serve(listener, router).into_future());
        addr
    };
    let bucket = refuse("the bucket responds").await;
    let proxy = refuse("the proxy responds").await;
    let tunnel_error = format!("the proxy http://{proxy} from https_proxy");
    for (scheme, no_proxy, expected) in [
        ("http", "other.invalid", "the proxy responds"),
        ("http", "*", "the bucket responds"),
        ("https", "other.invalid", tunnel_error.as_str()),
    ] {
        let output = ServerOptions::default()
            .flag("--storage.restoreFrom=s3://backups/monday")
            .flag(format!("--backup.endpoint={scheme}://{bucket}"))
            .flag("--backup.retryPeriod=0")
            .env("AWS_ACCESS_KEY_ID", "made-up")
            .env("AWS_SECRET_ACCESS_KEY", "made-up")
            .env(format!("{scheme}_proxy"), format!("http://ann:hidden@{proxy}"))
            .env("no_proxy", no_proxy)
            .run();
        assert!(output.stderr.contains(expected), "{output:?}");
        assert!(!output.stderr.contains("hidden"), "{output:?}");
    }
}

#[tokio::test]
async fn der_certificates_exported_by_windows_are_accepted() {
    let fixture = CertificateFixture::new();
    let files = fixture.issue("server", CertificateValidity::Valid);
    let certificate = CertificateDer::from_pem_file(&files.certificate).unwrap();
    let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();
    let pem = fs::read_to_string(&files.key).unwrap();
    fs::write(&files.certificate, &certificate).unwrap();
    fs::write(&files.key, key.secret_der()).unwrap();
    let addr = start(&server_config(&files), None).await;
    let status = call(addr, &fixture.client()).await;
    assert!(is_reached(&status), "{status}");

    fs::write(&files.key, pem.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY")).unwrap();
    let error = server_config(&files).server(None).err().unwrap().to_string();
    assert!(error.contains("openssl pkey"), "{error}");
    // The first bytes of a PKCS #12 file.
    fs::write(&files.certificate, b"\x30\x82\x09\x99\x02\x01\x03\x30").unwrap();
    let error = server_config(&files).server(None).err().unwrap().to_string();
    assert!(error.contains("openssl pkcs12"), "{error}");
}

#[tokio::test]
async fn a_node_resolved_by_host_name_may_present_a_certificate_for_that_name() {
    let fixture = CertificateFixture::new();
    for host in ["localhost", "127.0.0.1"] {
        let files = fixture
            .authority
            .issue_for(&[host], fixture.dir.path(), "server", CertificateValidity::Valid);
        let addr = start(&server_config(&files), None).await;
        let credentials = NodeCredentials::default().with_tls(fixture.client().client().unwrap());
        let found = credentials
            .resolve(&format!("localhost:{}", addr.port()))
            .await
            .unwrap();
        assert!(found.contains(&addr.to_string()), "{found:?}");
        let node = StorageNodeClient::new(&addr.to_string(), credentials).unwrap();
        let status = node.hello().await.expect_err("the server implements no call");
        assert!(is_reached(&status), "{host}: {status}");
    }
}

#[tokio::test]
async fn clients_that_stay_idle_after_the_handshake_are_disconnected() {
    let fixture = CertificateFixture::new();
    let config = server_config(&fixture.issue("server", CertificateValidity::Valid));
    let addr = start_with(&config, None, Duration::from_millis(10)).await;
    let client = fixture.client().client().unwrap().expect("TLS is enabled");
    let mut stream = client.connect_to_any("localhost", &[addr]).await.unwrap();
    let end = tokio::time::timeout(TEST_TIMEOUT, stream.read_u8()).await;
    assert!(end.expect("the connection stays open").is_err());
}

#[tokio::test]
async fn clients_report_why_they_do_not_trust_a_node() {
    let fixture = CertificateFixture::new();
    let addr = start(
        &server_config(&fixture.issue("server", CertificateValidity::Valid)),
        None,
    )
    .await;
    let other_ca = client_config(&TestAuthority::new().write(fixture.dir.path(), "other.crt"));
    let error = error_message(&call(addr, &other_ca).await);
    assert!(error.contains("UnknownIssuer"), "{error}");
    let renamed = StorageNodeTlsConfig {
        storage_node_tls_server_name: Some("example.com".to_owned()),
        ..fixture.client()
    };
    let error = error_message(&call(addr, &renamed).await);
    assert!(error.contains("example.com"), "{error}");
    let skip_verify = StorageNodeTlsConfig {
        storage_node_tls_insecure_skip_verify: true,
        ..other_ca
    };
    assert!(is_reached(&call(addr, &skip_verify).await));

    let addr = start(
        &server_config(&fixture.issue("old", CertificateValidity::Expired)),
        None,
    )
    .await;
    let error = error_message(&call(addr, &fixture.client()).await);
    assert!(error.contains("expired"), "{error}");
}

#[tokio::test]
async fn plaintext_clients_of_a_tls_node_get_a_clear_error() {
    let fixture = CertificateFixture::new();
    let addr = start(
        &server_config(&fixture.issue("server", CertificateValidity::Valid)),
        None,
    )
    .await;
    let request = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        stream.write_all(b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).map(|_| response)
    });
    let response = request.await.unwrap().unwrap();
    assert!(
        response.starts_with("HTTP/1.0 400 ") && response.contains("HTTPS only"),
        "{response}"
    );
    assert!(response.contains("\r\nx-error-code: tls_required\r\n"), "{response}");
    let status = call(addr, &StorageNodeTlsConfig::default()).await;
    assert!(!is_reached(&status), "{status}");
}

#[tokio::test]
async fn tls_clients_of_a_plaintext_node_get_a_clear_error() {
    let fixture = CertificateFixture::new();
    let addr = start(&TlsConfig::default(), None).await;
    let error = error_message(&call(addr, &fixture.client()).await);
    assert!(error.contains("does not use TLS"), "{error}");
}

#[tokio::test]
async fn clients_without_a_certificate_are_rejected_if_one_is_required() {
    let fixture = CertificateFixture::new();
    let server = server_config(&fixture.issue("server", CertificateValidity::Valid));
    let client = fixture.client();
    let addr = start(&server, client.storage_node_tls_ca_file.as_deref()).await;
    let status = call(addr, &client).await;
    assert_eq!(status.code(), Code::Unauthenticated, "{status}");
    let with = |files: CertificateFiles| StorageNodeTlsConfig {
        storage_node_tls_cert_file: Some(files.certificate),
        storage_node_tls_key_file: Some(files.key),
        ..client.clone()
    };
    let status = call(addr, &with(fixture.issue("client", CertificateValidity::Valid))).await;
    assert!(is_reached(&status), "{status}");
    for files in [
        TestAuthority::new().issue(fixture.dir.path(), "stranger", CertificateValidity::Valid),
        fixture.issue("old", CertificateValidity::Expired),
    ] {
        let status = call(addr, &with(files)).await;
        assert!(!is_reached(&status), "{status}");
    }
}

#[tokio::test]
async fn certificates_are_reloaded_when_they_change() {
    let fixture = CertificateFixture::new();
    let server = fixture.issue("server", CertificateValidity::Valid);
    let addr = start(&server_config(&server), None).await;
    let old = fixture.client();
    let next = TestAuthority::new();
    let new = client_config(&next.write(fixture.dir.path(), "next.crt"));
    assert!(is_reached(&call(addr, &old).await) && !is_reached(&call(addr, &new).await));
    // A client that is already running must pick up the new CA too.
    let credentials = NodeCredentials::default().with_tls(old.client().unwrap());
    let running = StorageNodeClient::new(&addr.to_string(), credentials).unwrap();
    fs::write(&server.key, "half a file").unwrap();
    assert!(is_reached(&call(addr, &old).await), "an invalid key must be ignored");
    next.issue(fixture.dir.path(), "server", CertificateValidity::Valid);
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !is_reached(&call(addr, &new).await) {
        assert!(Instant::now() < deadline, "the new certificate is not served");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    next.write(fixture.dir.path(), "ca.crt");
    while !is_reached(&running.hello().await.expect_err("the server implements no call")) {
        assert!(Instant::now() < deadline, "the new CA is not trusted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn invalid_files_are_reported_at_startup() {
    let fixture = CertificateFixture::new();
    let good = fixture.issue("good", CertificateValidity::Valid);
    let other = fixture.issue("other", CertificateValidity::Valid);
    let load_error = |certificate: &Path, key: &Path| {
        let files = CertificateFiles {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
        };
        let error = server_config(&files).server(None).err();
        error.expect("invalid files are rejected").to_string()
    };
    let missing = fixture.dir.path().join("missing");
    assert!(load_error(&missing, &good.key).contains("missing"));
    assert!(load_error(&good.certificate, &missing).contains("missing"));
    assert!(load_error(&good.key, &good.key).contains("no certificate"));
    assert!(load_error(&good.certificate, &good.certificate).contains("no private key"));
    assert!(load_error(&good.certificate, &other.key).contains("cannot be used"));
    let without_key = TlsConfig {
        tls_key_file: None,
        ..server_config(&good)
    };
    assert!(without_key.server(None).is_err());
}
