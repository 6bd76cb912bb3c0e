//! The real binaries with a mock identity provider over TLS: tokens of service accounts and load balancers, a provider
//! that hangs, and a login that spans two select nodes of a cluster. The browser side is tested in
//! `tests/ui/providers.test.js`.

mod login;
mod sessions;

use crate::access::export;
use crate::{path_flag, sha256};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
use common_server::access::{AccessConfig, ClusterSecrets};
use parking_lot::Mutex;
use rcgen::PublicKeyData as _;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, thread};
use tempfile::TempDir;
use tests::certificates::{CertificateValidity, TestAuthority};
use tests::cluster::{ClusterLayout, unique_loopback_ip};
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};
use tonic::Code;
use url::Url;

const SERVICES: &str = "/jaeger/api/services";

/// A mock identity provider that serves the documents that a test registers, by path.
struct MockProvider {
    url: String,
    key: rcgen::KeyPair,
    state: Arc<Mutex<MockProviderState>>,
    dir: TempDir,
}

#[derive(Default)]
struct MockProviderState {
    documents: HashMap<String, String>,
    /// The received requests, with headers and bodies.
    requests: Vec<String>,
    /// If set, new connections are parked here and get no response.
    hanging: Option<Vec<TcpStream>>,
}

impl MockProvider {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = TestAuthority::new();
        authority.write(dir.path(), "ca.crt");
        let files = authority.issue(dir.path(), "provider", CertificateValidity::Valid);
        let chain = vec![CertificateDer::from_pem_file(files.certificate).unwrap()];
        let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = Arc::new(
            tls.with_single_cert(chain, PrivateKeyDer::from_pem_file(files.key).unwrap())
                .unwrap(),
        );
        let listener = TcpListener::bind((unique_loopback_ip(), 0)).unwrap();
        let provider = Self {
            url: format!("https://{}", listener.local_addr().unwrap()),
            key: rcgen::KeyPair::generate().unwrap(),
            state: Arc::default(),
            dir,
        };
        let state = provider.state.clone();
        thread::spawn(move || {
            listener
                .incoming()
                .flatten()
                .for_each(|socket| drop(handle_connection(socket, &tls, &state)))
        });
        provider.publish_keys_and_discovery();
        provider
    }

    fn publish_keys_and_discovery(&self) {
        let url = &self.url;
        let signer = self.signer();
        let (x, y) = signer.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "kid": "k-1", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y)});
        self.serve("/keys", json!({"keys": [key]}).to_string());
        let description = json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/authorize"), "token_endpoint": format!("{url}/token"),
            "userinfo_endpoint": format!("{url}/userinfo"),
        });
        self.serve("/.well-known/openid-configuration", description.to_string());
    }

    fn serve(&self, path: &str, document: String) {
        self.state.lock().documents.insert(path.to_owned(), document);
    }

    fn requests(&self) -> Vec<String> {
        self.state.lock().requests.clone()
    }

    fn signer(&self) -> EcdsaKeyPair {
        EcdsaKeyPair::from_pkcs8(
            &ECDSA_P256_SHA256_FIXED_SIGNING,
            self.key.serialized_der(),
            &SystemRandom::new(),
        )
        .unwrap()
    }

    fn sign_jwt(&self, base64: &impl base64::Engine, header: &Value, claims: &Value) -> String {
        let text = format!(
            "{}.{}",
            base64.encode(header.to_string()),
            base64.encode(claims.to_string())
        );
        let signature = self.signer().sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        format!("{text}.{}", base64.encode(signature))
    }

    fn token(&self, subject: &str, nonce: Option<&str>) -> String {
        let claims = json!({"iss": self.url, "aud": ["vt"], "sub": subject, "exp": in_an_hour(), "nonce": nonce});
        self.sign_jwt(&URL_SAFE_NO_PAD, &json!({"alg": "ES256", "kid": "k-1"}), &claims)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    /// Writes an auth config and returns its flag. In it, this provider has `settings`, its user `ann` may write and
    /// read in tenant 1:0, and `local` is a static token.
    fn auth_config_flag(&self, settings: &str) -> String {
        let url = &self.url;
        let dir = self.dir.path().display();
        let local = sha256("local");
        let permissions = "permissions = ['insert', 'select']\ntenants = ['1:0']";
        let text = format!(
            "public_url = 'https://traces.invalid'\n\
             [[provider]]\nname = 'p'\nissuer = '{url}'\nca_file = '{dir}/ca.crt'\n{settings}\n\
             [[grant]]\nprovider = 'p'\nclaim = 'sub'\nvalue = 'ann'\n{permissions}\n\
             [[user]]\nname = 'local'\ntoken_sha256 = '{local}'\n{permissions}"
        );
        path_flag("auth.config", &self.write("users.toml", &text))
    }
}

fn handle_connection(socket: TcpStream, tls: &Arc<ServerConfig>, state: &Mutex<MockProviderState>) -> io::Result<()> {
    if let Some(hanging) = &mut state.lock().hanging {
        hanging.push(socket);
        return Ok(());
    }
    let mut stream = BufReader::new(StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), socket));
    let mut request = String::new();
    while stream.read_line(&mut request)? > 2 {}
    let length = request
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request)?;
    let document = state
        .lock()
        .documents
        .get(request.split(' ').nth(1).unwrap_or_default())
        .cloned();
    state.lock().requests.push(request);
    let (status, body) = document.map_or((404, String::new()), |body| (200, body));
    write!(
        stream.get_mut(),
        "HTTP/1.1 {status} X\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    )?;
    stream.get_mut().flush()
}

fn in_an_hour() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 3600
}

fn status_with_token(server: &Server, token: &str) -> u16 {
    server
        .with_headers(&[("authorization", &format!("Bearer {token}"))])
        .get(SERVICES)
        .0
}

fn wait_until(timeout_message: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "{timeout_message}");
        thread::sleep(Duration::from_millis(50));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_account_sends_over_grpc_and_reads_over_http() {
    let provider = MockProvider::start();
    let url = &provider.url;
    let token_file = provider.write("token", "of-the-pod\n");
    let settings = format!(
        "audiences = ['vt']\njwks_url = '{url}/keys'\njwks_token_file = '{}'",
        token_file.display()
    );
    let server = ServerOptions::default()
        .flag(provider.auth_config_flag(&settings))
        .start();
    let [ann, bob] = ["ann", "bob"].map(|name| format!("Bearer {}", provider.token(name, None)));
    assert_eq!(export(&server, Some(&ann), None).await, Code::Ok);
    // This token is as long as two tokens with 200 groups each.
    let long = format!("Bearer {}", provider.token("ann", Some(&"x".repeat(19_000))));
    assert_eq!(export(&server, Some(&long), None).await, Code::Ok);
    assert_eq!(export(&server, Some(&ann), Some("2")).await, Code::PermissionDenied);
    assert_eq!(export(&server, Some(&bob), None).await, Code::PermissionDenied);
    let forged = format!(
        "{}.{}",
        ann.rsplit_once('.').unwrap().0,
        bob.rsplit_once('.').unwrap().1
    );
    assert_eq!(export(&server, Some(&forged), None).await, Code::Unauthenticated);
    let services = server.with_headers(&[("authorization", &ann)]).get_json(SERVICES);
    assert_eq!(services["data"], json!(["shop"]));
    // The invalid signature causes a second fetch, because the provider may have replaced the key.
    let [fetch, _] = <[String; 2]>::try_from(provider.requests()).unwrap();
    assert!(fetch.contains("authorization: Bearer of-the-pod\r\n"), "{fetch}");
    assert!(!server.log().contains("eyJ") && !server.log().contains("of-the-pod"));
}

#[test]
fn a_dry_run_lists_no_values_from_a_tenant_in_which_the_user_may_only_erase() {
    let provider = MockProvider::start();
    let member = Server::new();
    let spans = tests::sample::trace("0af7651916cd43dd8448eb211c80319c", "payroll", 1);
    member.with_headers(&[("AccountID", "2")]).send_otlp_json(&spans);
    // Queries of 2:0 read the stored tenant 1:0, so an erasure in 1:0 searches the member's 2:0.
    let members = format!(
        "[[member]]\nname = 'local'\ntenants = {{ '2:0' = '1:0' }}\n[[member]]\nname = 'eu'\nurls = ['{}']",
        member.url("")
    );
    let members_flag = path_flag("federation.config", &provider.write("federation.toml", &members));
    for (permissions, is_listed) in [("['erase']", false), ("['erase', 'select']", true)] {
        let settings = format!(
            "audiences = ['vt']\njwks_url = '{}/keys'\n\
             [[grant]]\nprovider = 'p'\nclaim = 'sub'\nvalue = 'ann'\npermissions = {permissions}\ntenants = ['1:0', '2:0']",
            provider.url
        );
        let options = ServerOptions::default().flag(provider.auth_config_flag(&settings));
        let server = options.flag(members_flag.clone()).start();
        let ann = format!("Bearer {}", provider.token("ann", None));
        let client = server.with_headers(&[("authorization", &ann), ("AccountID", "1")]);
        let form = b"what=traces&query=*:payr*";
        let (status, dry_run) = client.post("/select/erase/count", "application/x-www-form-urlencoded", form);
        assert_eq!((status, dry_run.contains("payroll")), (200, is_listed), "{dry_run}");
    }
}

#[test]
fn aws_alb_tokens_are_padded_and_each_key_has_its_own_url() {
    let provider = MockProvider::start();
    let key = STANDARD.encode(provider.key.subject_public_key_info());
    provider.serve(
        "/alb/k-1",
        format!("-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----\n"),
    );
    let settings = format!(
        "header = 'x-amzn-oidc-data'\nalb_arn = 'arn:ours'\nalb_keys_url = '{}/alb'",
        provider.url
    );
    let server = ServerOptions::default()
        .flag(provider.auth_config_flag(&settings))
        .start();
    let status = |kid: &str, signer: Option<&str>| {
        let header = json!({"alg": "ES256", "kid": kid, "signer": signer, "iss": provider.url, "client": "c", "exp": in_an_hour()});
        let token = provider.sign_jwt(
            &URL_SAFE,
            &header,
            &json!({"sub": "ann", "iss": provider.url, "exp": in_an_hour()}),
        );
        assert!(token.ends_with("=="));
        server.with_headers(&[("x-amzn-oidc-data", &token)]).get(SERVICES).0
    };
    let trusted_signer = Some("arn:ours");
    assert_eq!(
        [status("k-1", trusted_signer), status("k-1", trusted_signer)],
        [200, 200]
    );
    assert_eq!(
        [
            status("k-1", Some("arn:theirs")),
            status("k-1", None),
            status("../keys", trusted_signer)
        ],
        [401; 3]
    );
    assert_eq!(provider.requests().len(), 1);
    assert_eq!(status("k-2", trusted_signer), 401);
}

#[test]
fn a_hanging_provider_blocks_only_its_own_tokens() {
    let provider = MockProvider::start();
    provider.state.lock().hanging = Some(Vec::new());
    let options = ServerOptions::default().flag(provider.auth_config_flag("audiences = ['vt']"));
    let server = options.start();
    let token = provider.token("ann", None);
    let client = server.with_headers(&[("authorization", &format!("Bearer {token}"))]);
    thread::scope(|scope| {
        let waiting: Vec<_> = (0..16).map(|_| scope.spawn(|| client.get(SERVICES).0)).collect();
        wait_until("the provider received no request", || {
            provider
                .state
                .lock()
                .hanging
                .as_ref()
                .is_some_and(|all| !all.is_empty())
        });
        assert_eq!(status_with_token(&server, "local"), 200);
        // Senders retry on this status.
        assert!(waiting.into_iter().all(|request| request.join().unwrap() == 503));
    });
    server.wait_for_log("timeout");
    provider.state.lock().hanging = None;
    wait_until("the request to the provider was not retried", || {
        status_with_token(&server, &token) == 200
    });
}

#[test]
fn a_provider_with_a_wrong_issuer_or_certificate_is_not_trusted() {
    let [misnamed, untrusted] = [MockProvider::start(), MockProvider::start()];
    misnamed.serve(
        "/.well-known/openid-configuration",
        json!({"issuer": "https://other.invalid"}).to_string(),
    );
    TestAuthority::new().write(untrusted.dir.path(), "ca.crt");
    for (provider, logged) in [
        (misnamed, "the provider reports its issuer as"),
        (untrusted, "invalid peer certificate"),
    ] {
        let server = ServerOptions::default()
            .flag(provider.auth_config_flag("audiences = ['vt']"))
            .start();
        assert_eq!(status_with_token(&server, &provider.token("ann", None)), 503);
        server.wait_for_log(logged);
    }
}

/// Sends a GET request. Returns the status, the redirect location and the cookies that the response sets.
fn visit(server: &Server, path: &str, cookie: &str) -> (u16, String, Vec<String>) {
    let client = tests::http::builder(None)
        .redirect(reqwest::redirect::Policy::none())
        .build()
        .unwrap();
    let response = client.get(server.url(path)).header("cookie", cookie).send().unwrap();
    let header_values = |name| {
        response
            .headers()
            .get_all(name)
            .iter()
            .map(|value| value.to_str().unwrap().to_owned())
    };
    (
        response.status().as_u16(),
        header_values("location").collect(),
        header_values("set-cookie").collect(),
    )
}

#[test]
fn a_select_node_completes_a_login_started_on_another() {
    let provider = MockProvider::start();
    let secret = path_flag("cluster.secretFile", &provider.write("secret", &"s".repeat(32)));
    let users = provider.auth_config_flag("client_id = 'vt'");
    let layout = ClusterLayout {
        storage: 1,
        insert: 0,
        select: 2,
        replication_factor: 1,
        storage_flags: vec![secret.clone()],
        select_flags: vec![secret.clone(), users],
        ..ClusterLayout::default()
    };
    let cluster = layout.start();
    let users_toml = fs::read_to_string(provider.dir.path().join("users.toml")).unwrap();
    let other = provider.write(
        "other.toml",
        &format!("session_key = '{}'\n{users_toml}", "k".repeat(32)),
    );
    let node_with_other_key = cluster.start_extra_select(&[secret, path_flag("auth.config", &other)]);

    let (_, location, cookies) = visit(&cluster.select[0], "/select/ui/session/p?to=/ui/map", "");
    let parameters: HashMap<String, String> = Url::parse(&location).unwrap().query_pairs().into_owned().collect();
    assert_eq!(
        parameters["redirect_uri"],
        "https://traces.invalid/select/ui/session/p/done"
    );
    assert!(
        cookies[0].starts_with("__Host-") && cookies[0].ends_with("SameSite=Lax; Secure"),
        "{cookies:?}"
    );
    provider.serve(
        "/token",
        json!({"id_token": provider.token("ann", Some(&parameters["nonce"]))}).to_string(),
    );
    let callback_path = format!("/select/ui/session/p/done?code=c&state={}", parameters["state"]);
    assert_eq!(visit(&node_with_other_key, &callback_path, &cookies[0]).0, 403);
    let (status, location, cookies) = visit(&cluster.select[1], &callback_path, &cookies[0]);
    assert_eq!((status, location.as_str()), (303, "https://traces.invalid/ui/map"));
    let session = &cookies[0];
    assert!(
        session.starts_with("__Host-vt_session=") && session.contains("Max-Age=43200"),
        "{session}"
    );
    let statuses = [&cluster.select[0], &cluster.select[1], &node_with_other_key]
        .map(|node| visit(node, "/select/ui/about", session).0);
    assert_eq!(statuses, [200, 200, 401]);
}

#[tokio::test]
async fn the_sso_examples_in_the_docs_are_valid() {
    let read =
        |name: &str| fs::read_to_string(format!("{}/../docs/security/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let pages = ["sso.md", "sso-clients.md"].map(read).concat();
    let blocks = pages.split("```toml\n").skip(1);
    let examples: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    assert!(examples.len() > 3);
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("users.toml");
    let authority = TestAuthority::new().write(dir.path(), "ca.crt");
    let text = examples.concat();
    fs::write(
        &users,
        text.replace(
            "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt",
            authority.to_str().unwrap(),
        ),
    )
    .unwrap();
    let config = AccessConfig {
        auth_config: Some(users),
        ..AccessConfig::default()
    };
    // Loading the config does not contact any provider.
    assert_eq!(
        config
            .load(ClusterSecrets::default())
            .err()
            .map(|error| error.to_string()),
        None
    );
}
