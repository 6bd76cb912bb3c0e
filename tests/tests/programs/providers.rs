//! Whole programs and a provider that speaks TLS: tokens of machines and load balancers, a provider that hangs, and a sign-in across the
//! select nodes of a cluster. What a browser meets is tested in `tests/ui/providers.test.js`.

use crate::access::export;
use crate::{flag, sha256};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
use common::access::{AccessConfig, ClusterSecrets};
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
use tests::certificates::{Authority, Term};
use tests::cluster::{Layout, own_host};
use tests::process::{Options, PATIENCE, Server};
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};
use tonic::Code;
use url::Url;

const SERVICES: &str = "/jaeger/api/services";

/// Answers paths with the documents that a test gives it.
struct Provider {
    url: String,
    key: rcgen::KeyPair,
    state: Arc<Mutex<State>>,
    dir: TempDir,
}

#[derive(Default)]
struct State {
    documents: HashMap<String, String>,
    /// Heads and bodies
    requests: Vec<String>,
    /// While there is a list, connections go there and get no answer
    hanging: Option<Vec<TcpStream>>,
}

impl Provider {
    fn start() -> Self {
        let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
        authority.write(dir.path(), "ca.crt");
        let files = authority.issue(dir.path(), "provider", Term::Good);
        let chain = vec![CertificateDer::from_pem_file(files.certificate).unwrap()];
        let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = Arc::new(
            tls.with_single_cert(chain, PrivateKeyDer::from_pem_file(files.key).unwrap())
                .unwrap(),
        );
        let listener = TcpListener::bind((own_host(), 0)).unwrap();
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
                .for_each(|socket| drop(answer(socket, &tls, &state)))
        });
        provider.publish();
        provider
    }

    fn publish(&self) {
        let (url, signer) = (&self.url, self.signer());
        let (x, y) = signer.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "kid": "k-1", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y)});
        self.serve("/keys", json!({"keys": [key]}).to_string());
        let description = json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/authorize"), "token_endpoint": format!("{url}/token"),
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

    fn signed(&self, base64: &impl base64::Engine, header: &Value, claims: &Value) -> String {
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
        self.signed(&URL_SAFE_NO_PAD, &json!({"alg": "ES256", "kid": "k-1"}), &claims)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    /// The flag for a file in which this provider has `settings`, its user `ann` may send and read in 1:0, and `local` is a token.
    fn users(&self, settings: &str) -> String {
        let (url, dir, local) = (&self.url, self.dir.path().display(), sha256("local"));
        let rights = "rights = ['insert', 'select']\ntenants = ['1:0']";
        let text = format!(
            "public_url = 'https://traces.invalid'\n\
             [[provider]]\nname = 'p'\nissuer = '{url}'\nca_file = '{dir}/ca.crt'\n{settings}\n\
             [[grant]]\nprovider = 'p'\nclaim = 'sub'\nvalue = 'ann'\n{rights}\n\
             [[user]]\nname = 'local'\ntoken_sha256 = '{local}'\n{rights}"
        );
        flag("auth.config", &self.write("users.toml", &text))
    }
}

fn answer(socket: TcpStream, tls: &Arc<ServerConfig>, state: &Mutex<State>) -> io::Result<()> {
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

fn status_of(server: &Server, token: &str) -> u16 {
    server
        .with_headers(&[("authorization", &format!("Bearer {token}"))])
        .get(SERVICES)
        .0
}

fn wait(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        thread::sleep(Duration::from_millis(50));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_account_sends_over_grpc_and_reads_over_http() {
    let provider = Provider::start();
    let (url, own) = (&provider.url, provider.write("token", "of-the-pod\n"));
    let settings = format!(
        "audiences = ['vt']\njwks_url = '{url}/keys'\njwks_token_file = '{}'",
        own.display()
    );
    let server = Options::default().flag(provider.users(&settings)).start();
    let [ann, bob] = ["ann", "bob"].map(|name| format!("Bearer {}", provider.token(name, None)));
    assert_eq!(export(&server, Some(&ann), None).await, Code::Ok);
    // As long as two tokens with 200 groups each.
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
    let [fetch] = <[String; 1]>::try_from(provider.requests()).unwrap();
    assert!(fetch.contains("authorization: Bearer of-the-pod\r\n"), "{fetch}");
    assert!(!server.log().contains("eyJ") && !server.log().contains("of-the-pod"));
}

#[test]
fn a_load_balancer_of_aws_pads_and_has_an_address_for_each_key() {
    let provider = Provider::start();
    let key = STANDARD.encode(provider.key.subject_public_key_info());
    provider.serve(
        "/alb/k-1",
        format!("-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----\n"),
    );
    let settings = format!(
        "header = 'x-amzn-oidc-data'\nalb_arn = 'arn:ours'\nalb_keys_url = '{}/alb'",
        provider.url
    );
    let server = Options::default().flag(provider.users(&settings)).start();
    let status = |kid: &str, signer: Option<&str>| {
        let header = json!({"alg": "ES256", "kid": kid, "signer": signer, "iss": provider.url, "client": "c", "exp": in_an_hour()});
        let token = provider.signed(
            &URL_SAFE,
            &header,
            &json!({"sub": "ann", "iss": provider.url, "exp": in_an_hour()}),
        );
        assert!(token.ends_with("=="));
        server.with_headers(&[("x-amzn-oidc-data", &token)]).get(SERVICES).0
    };
    let ours = Some("arn:ours");
    assert_eq!([status("k-1", ours), status("k-1", ours)], [200, 200]);
    assert_eq!(
        [
            status("k-1", Some("arn:theirs")),
            status("k-1", None),
            status("../keys", ours)
        ],
        [401; 3]
    );
    assert_eq!(provider.requests().len(), 1);
    assert_eq!(status("k-2", ours), 401);
}

#[test]
fn a_provider_that_hangs_holds_up_only_its_own_tokens() {
    let provider = Provider::start();
    provider.state.lock().hanging = Some(Vec::new());
    let options = Options::default().flag(provider.users("audiences = ['vt']"));
    let (server, token) = (options.start(), provider.token("ann", None));
    let client = server.with_headers(&[("authorization", &format!("Bearer {token}"))]);
    thread::scope(|scope| {
        let waiting: Vec<_> = (0..16).map(|_| scope.spawn(|| client.get(SERVICES).0)).collect();
        wait("nobody asks the provider", || {
            provider
                .state
                .lock()
                .hanging
                .as_ref()
                .is_some_and(|all| !all.is_empty())
        });
        assert_eq!(status_of(&server, "local"), 200);
        // Senders try again at this status.
        assert!(waiting.into_iter().all(|request| request.join().unwrap() == 503));
    });
    server.wait_for_log("timeout");
    provider.state.lock().hanging = None;
    wait("the provider is not asked again", || status_of(&server, &token) == 200);
}

#[test]
fn a_provider_is_not_believed_under_another_name_or_certificate() {
    let [misnamed, untrusted] = [Provider::start(), Provider::start()];
    misnamed.serve(
        "/.well-known/openid-configuration",
        json!({"issuer": "https://other.invalid"}).to_string(),
    );
    Authority::new().write(untrusted.dir.path(), "ca.crt");
    for (provider, logged) in [
        (misnamed, "the provider reports its issuer as"),
        (untrusted, "invalid peer certificate"),
    ] {
        let server = Options::default().flag(provider.users("audiences = ['vt']")).start();
        assert_eq!(status_of(&server, &provider.token("ann", None)), 503);
        server.wait_for_log(logged);
    }
}

/// The status of a GET, where it leads, and the cookies that it sets.
fn visit(server: &Server, path: &str, cookie: &str) -> (u16, String, Vec<String>) {
    let config = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0);
    let agent = config.timeout_global(Some(PATIENCE)).build().new_agent();
    let answer = agent.get(server.url(path)).header("cookie", cookie).call().unwrap();
    let all = |name| {
        answer
            .headers()
            .get_all(name)
            .iter()
            .map(|value| value.to_str().unwrap().to_owned())
    };
    (
        answer.status().as_u16(),
        all("location").collect(),
        all("set-cookie").collect(),
    )
}

#[test]
fn a_select_node_ends_the_sign_in_that_another_began() {
    let provider = Provider::start();
    let secret = flag("cluster.secretFile", &provider.write("secret", &"s".repeat(32)));
    let users = provider.users("client_id = 'vt'");
    let layout = Layout {
        storage: 1,
        insert: 0,
        select: 2,
        replication_factor: 1,
        storage_flags: vec![secret.clone()],
        select_flags: vec![secret.clone(), users],
        ..Layout::default()
    };
    let cluster = layout.start();
    let same = fs::read_to_string(provider.dir.path().join("users.toml")).unwrap();
    let other = provider.write("other.toml", &format!("session_key = '{}'\n{same}", "k".repeat(32)));
    let stranger = cluster.another_select(&[secret, flag("auth.config", &other)]);

    let (_, location, cookies) = visit(&cluster.select[0], "/select/ui/session/p?to=/ui/map", "");
    let asked: HashMap<String, String> = Url::parse(&location).unwrap().query_pairs().into_owned().collect();
    assert_eq!(asked["redirect_uri"], "https://traces.invalid/select/ui/session/p/done");
    assert!(
        cookies[0].starts_with("__Host-") && cookies[0].ends_with("SameSite=Lax; Secure"),
        "{cookies:?}"
    );
    provider.serve(
        "/token",
        json!({"id_token": provider.token("ann", Some(&asked["nonce"]))}).to_string(),
    );
    let done = format!("/select/ui/session/p/done?code=c&state={}", asked["state"]);
    assert_eq!(visit(&stranger, &done, &cookies[0]).0, 403);
    let (status, location, cookies) = visit(&cluster.select[1], &done, &cookies[0]);
    assert_eq!((status, location.as_str()), (303, "https://traces.invalid/ui/map"));
    let session = &cookies[0];
    assert!(
        session.starts_with("__Host-vt_session=") && session.contains("Max-Age=43200"),
        "{session}"
    );
    let statuses =
        [&cluster.select[0], &cluster.select[1], &stranger].map(|node| visit(node, "/select/ui/about", session).0);
    assert_eq!(statuses, [200, 200, 401]);
}

#[tokio::test]
async fn the_examples_of_the_manual_are_taken() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/security/sso.md")).unwrap();
    let blocks = page.split("```toml\n").skip(1);
    let examples: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    assert!(examples.len() > 3);
    let dir = tempfile::tempdir().unwrap();
    let (users, authority) = (
        dir.path().join("users.toml"),
        Authority::new().write(dir.path(), "ca.crt"),
    );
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
    // Reading asks no provider.
    assert_eq!(
        config
            .access(ClusterSecrets::default())
            .err()
            .map(|error| error.to_string()),
        None
    );
}
