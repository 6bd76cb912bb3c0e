//! Authentication and authorization for every kind of credentials, over HTTP and gRPC. `route_walk` covers all routes.

use crate::{path_flag, sha256};
use base64::Engine as _;
use common_server::access::{AccessConfig, ClusterSecrets};
use common_server::tenancy::TenantConfig;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};
use tests::sample;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request};

/// The access that an endpoint requires.
#[derive(Clone, Copy, PartialEq, Debug)]
enum RequiredAccess {
    Public,
    AnyUser,
    Insert,
    Select,
    Metrics,
    Admin,
}
use RequiredAccess::{Admin, AnyUser, Insert, Metrics, Public, Select};

/// One endpoint for each kind of access, and paths that no router lists.
const ENDPOINTS: &[(&str, &str, RequiredAccess)] = &[
    ("GET", "/", Public),
    ("GET", "/ui/", Public),
    ("GET", "/health", AnyUser),
    ("GET", "/metrics", Metrics),
    ("POST", "/internal/force_flush", Admin),
    ("GET", "/unknown", Admin),
    ("POST", "/v1/traces/v1/traces", Insert),
    ("POST", "//insert///opentelemetry/v1/traces", Insert),
    ("GET", "/select/unknown", Select),
    ("GET", "//jaeger//api/services", Select),
    ("POST", "/select/jaeger/api/archive/1", Select),
];

/// A client with its credentials and the permissions that they grant.
struct TestCaller {
    name: &'static str,
    header: Option<String>,
    permissions: &'static [RequiredAccess],
    /// True if the credentials belong to a configured user.
    is_authenticated: bool,
}

/// Each permission, with the token of the user who has only that permission.
const TOKENS: [(&str, &str); 4] = [
    ("insert", "insert-token"),
    ("select", "select-token"),
    ("metrics", "metrics-token"),
    ("admin", "admin-token"),
];

pub(crate) fn basic_auth(name: &str, password: &str) -> String {
    let pair = base64::engine::general_purpose::STANDARD.encode(format!("{name}:{password}"));
    format!("Basic {pair}")
}

/// Returns a users file with one user per permission, and one user with a password who may insert and select in a
/// separate tenant.
fn users_toml(open: &str) -> String {
    let mut text = format!("open = [{open}]\n");
    for (permission, token) in TOKENS {
        let digest = sha256(token);
        let user = format!("name = \"{permission}\"\ntoken_sha256 = \"{digest}\"\npermissions = [\"{permission}\"]");
        writeln!(text, "[[user]]\n{user}\ntenants = [\"0:0\"]").unwrap();
    }
    let hash = bcrypt::hash("open sesame", 4).unwrap();
    let user = format!("name = \"other\"\npassword_hash = \"{hash}\"\npermissions = [\"insert\", \"select\"]");
    writeln!(text, "[[user]]\n{user}\ntenants = [\"7:1\", \"7:*\"]").unwrap();
    text
}

fn callers() -> Vec<TestCaller> {
    let authenticated = |name, header: String, permissions| TestCaller {
        name,
        header: Some(header),
        permissions,
        is_authenticated: true,
    };
    let unauthenticated = |name, header: Option<String>| TestCaller {
        name,
        header,
        permissions: &[],
        is_authenticated: false,
    };
    vec![
        unauthenticated("nobody", None),
        unauthenticated("wrong token", Some("Bearer wrong".to_owned())),
        unauthenticated("wrong password", Some(basic_auth("other", "shut"))),
        unauthenticated("unknown user", Some(basic_auth("admin", "open sesame"))),
        unauthenticated(
            "a digest is no token",
            Some(format!("Bearer {}", sha256("admin-token"))),
        ),
        unauthenticated("another scheme", Some("Digest username=\"admin\"".to_owned())),
        authenticated("insert", "Bearer insert-token".to_owned(), &[Insert]),
        authenticated("select", "bearer select-token".to_owned(), &[Select]),
        authenticated("metrics", "Bearer metrics-token".to_owned(), &[Metrics]),
        authenticated("admin", "Bearer admin-token".to_owned(), &[Admin]),
        authenticated("other", basic_auth("other", "open sesame"), &[Insert, Select]),
    ]
}

/// Returns the expected rejection status, 401 or 403, or `None` if the request is allowed.
fn expected_rejection(caller: &TestCaller, required: RequiredAccess) -> Option<u16> {
    match (required, caller.is_authenticated) {
        (Public, _) => None,
        (_, false) => Some(401),
        (AnyUser, true) => None,
        (required, true) if caller.permissions.contains(&required) => None,
        _ => Some(403),
    }
}

fn request_status(server: &Server, method: &str, path: &str, headers: &[(&str, &str)]) -> u16 {
    let client = server.with_headers(headers);
    match method {
        "GET" => client.get(path).0,
        _ => client.post(path, "application/json", b"{}").0,
    }
}

fn check_endpoints(server: &Server) {
    for caller in callers() {
        let header = caller.header.as_deref().map(|value| ("Authorization", value));
        let headers: Vec<_> = header.into_iter().collect();
        for (method, path, required) in ENDPOINTS {
            let status = request_status(server, method, path, &headers);
            let rejection = Some(status).filter(|status| [401, 403].contains(status));
            assert_eq!(
                rejection,
                expected_rejection(&caller, *required),
                "{method} {path} by {}: {status}",
                caller.name
            );
        }
    }
}

struct ConfigDir {
    dir: TempDir,
}

impl ConfigDir {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { dir }
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    fn write_users(&self, open: &str) -> PathBuf {
        self.write("users.toml", &users_toml(open))
    }
}

#[test]
fn only_valid_credentials_with_the_permission_are_admitted() {
    let config_dir = ConfigDir::new();
    let server = ServerOptions::default()
        .flag(path_flag("auth.config", &config_dir.write_users("")))
        .start();
    check_endpoints(&server);
    let log = server.log();
    assert!(!log.contains("sesame") && !log.contains("-token"), "{log}");
    let flags = server
        .with_headers(&[("Authorization", "Bearer admin-token")])
        .get("/flags")
        .1;
    assert!(!flags.contains("sesame") && flags.contains("auth.config"), "{flags}");
}

#[test]
fn health_and_metrics_can_be_made_public_separately() {
    for (open, health, metrics) in [("", 401, 401), ("\"health\"", 200, 401), ("\"metrics\"", 401, 200)] {
        let config_dir = ConfigDir::new();
        let server = ServerOptions::default()
            .flag(path_flag("auth.config", &config_dir.write_users(open)))
            .start();
        let statuses = (
            server.get("/health").0,
            server.get("/metrics").0,
            server.get("/flags").0,
        );
        assert_eq!(statuses, (health, metrics, 401), "open = [{open}]");
    }
}

#[test]
fn users_can_access_only_their_own_tenants() {
    let config_dir = ConfigDir::new();
    let server = ServerOptions::default()
        .flag(path_flag("auth.config", &config_dir.write_users("")))
        .start();
    let other = basic_auth("other", "open sesame");
    let status = |account, project, path: &str| {
        let headers = [
            ("Authorization", other.as_str()),
            ("AccountID", account),
            ("ProjectID", project),
        ];
        let (method, path) = path.split_once(' ').unwrap();
        request_status(&server, method, path, &headers)
    };
    for path in [
        "GET /jaeger/api/services",
        "GET /select/logsql/streams?query=*",
        "POST /v1/traces",
    ] {
        assert_eq!(status("7", "1", path), 200, "{path}");
        assert_eq!(status("7", "9", path), 200, "{path}");
        assert_eq!(status("0", "0", path), 403, "{path}");
        assert_eq!(status("8", "1", path), 403, "{path}");
        assert_eq!(status("x", "1", path), 400, "{path}");
    }
    // A request without tenant headers uses the user's default tenant.
    let headers = [("Authorization", other.as_str())];
    let default_tenant = server.with_headers(&headers);
    default_tenant.send_otlp_json(&sample::trace("0af7651916cd43dd8448eb211c80319c", "shop", 1));
    let explicit_tenant = server.with_headers(&[headers[0], ("AccountID", "7"), ("ProjectID", "1")]);
    for client in [default_tenant, explicit_tenant] {
        let services = client.get_json("/jaeger/api/services");
        assert_eq!(services["data"], serde_json::json!(["shop"]));
    }
}

#[test]
fn the_users_file_is_reloaded_without_a_restart() {
    let config_dir = ConfigDir::new();
    let path = config_dir.write_users("");
    let server = ServerOptions::default().flag(path_flag("auth.config", &path)).start();
    let status = |token: &str| request_status(&server, "GET", "/jaeger/api/services", &[("Authorization", token)]);
    assert_eq!(status("Bearer select-token"), 200);
    fs::write(
        &path,
        users_toml("").replace(&sha256("select-token"), &sha256("new-token")),
    )
    .unwrap();
    let deadline = Instant::now() + TEST_TIMEOUT;
    while status("Bearer new-token") != 200 {
        assert!(Instant::now() < deadline, "the new user is not known");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(status("Bearer select-token"), 401);
    // An invalid file changes nothing.
    fs::write(&path, "[[user]]\nname = \"x\"\npassword = \"open sesame\"\n").unwrap();
    let line = server.wait_for_log("cannot reload the users, keeping the previous version");
    assert!(line.contains("line 3") && !line.contains("sesame"), "{line}");
    assert_eq!(status("Bearer new-token"), 200);
}

#[test]
fn an_invalid_users_file_fails_startup() {
    let config_dir = ConfigDir::new();
    let missing = config_dir.dir.path().join("missing");
    let bad = config_dir.write("bad.toml", "[[user]]\nname = \"x\"\n");
    for path in [missing, bad] {
        let finished = ServerOptions::default().flag(path_flag("auth.config", &path)).run();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        assert!(!finished.status.success());
        let output = finished.stdout + &finished.stderr;
        assert!(output.contains(&name), "{output}");
    }
}

pub(crate) async fn export(server: &Server, authorization: Option<&str>, tenant: Option<&str>) -> Code {
    let url = format!("http://{}", server.grpc_addr());
    let mut client = TraceServiceClient::connect(url).await.unwrap();
    let spans = sample::trace("0af7651916cd43dd8448eb211c80319c", "shop", 1);
    let mut request = Request::new(serde_json::from_value::<ExportTraceServiceRequest>(spans).unwrap());
    let metadata = request.metadata_mut();
    if let Some(value) = authorization {
        metadata.insert("authorization", MetadataValue::try_from(value).unwrap());
    }
    if let Some(value) = tenant {
        metadata.insert("accountid", MetadataValue::try_from(value).unwrap());
    }
    client
        .export(request)
        .await
        .map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_exports_require_the_same_permissions() {
    let config_dir = ConfigDir::new();
    let server = ServerOptions::default()
        .flag(path_flag("auth.config", &config_dir.write_users("")))
        .start();
    let other = basic_auth("other", "open sesame");
    for (authorization, tenant, code) in [
        (None, None, Code::Unauthenticated),
        (Some("Bearer wrong"), None, Code::Unauthenticated),
        (Some(basic_auth("other", "shut").as_str()), None, Code::Unauthenticated),
        (Some("Bearer select-token"), None, Code::PermissionDenied),
        (Some("Bearer insert-token"), None, Code::Ok),
        (Some("Bearer insert-token"), Some("7"), Code::PermissionDenied),
        (Some("Bearer insert-token"), Some("x"), Code::InvalidArgument),
        (Some(other.as_str()), Some("7"), Code::Ok),
        (Some(other.as_str()), None, Code::Ok),
    ] {
        assert_eq!(
            export(&server, authorization, tenant).await,
            code,
            "{authorization:?} {tenant:?}"
        );
    }
}

#[test]
fn an_unauthenticated_request_gets_a_challenge() {
    let config_dir = ConfigDir::new();
    let server = ServerOptions::default()
        .flag(path_flag("auth.config", &config_dir.write_users("")))
        .start();
    let client = tests::http::client();
    let response = client.get(server.url("/jaeger/api/services")).send().unwrap();
    let challenge = response.headers()["www-authenticate"].to_str().unwrap();
    assert!(challenge.starts_with("Basic realm="), "{challenge}");
    // Exporters read the response body if it is in the OTLP error format.
    let request = client
        .post(server.url("/v1/traces"))
        .header("Content-Type", "application/json");
    let body = request.body("{}").send().unwrap().text().unwrap();
    let expected = serde_json::json!({"code": 16, "message": "credentials are required"});
    assert_eq!(serde_json::from_str::<serde_json::Value>(&body).unwrap(), expected);
}

#[test]
fn cors_preflight_requests_need_no_credentials() {
    let config_dir = ConfigDir::new();
    let server = ServerOptions::default()
        .flag(path_flag("auth.config", &config_dir.write_users("")))
        .flag("--http.corsOrigins=https://shop.example")
        .start();
    let client = tests::http::client();
    let send = |method: &str, path: &str, origin: &str| {
        let request = client.request(method.parse().unwrap(), server.url(path));
        let request = request
            .header("origin", origin)
            .header("content-type", "application/json")
            .header("access-control-request-method", "POST")
            .header("access-control-request-headers", "authorization,accountid");
        let response = request.body("{}").send().unwrap();
        let headers = ["access-control-allow-origin", "access-control-allow-headers"];
        let [origin, allowed] =
            headers.map(|name| response.headers().get(name).map(|v| v.to_str().unwrap().to_owned()));
        (response.status().as_u16(), origin, allowed)
    };
    let shop = "https://shop.example";
    let other = "https://other.example";
    let headers = Some("authorization,accountid".to_owned());
    for (path, origin, allowed) in [
        ("/select/jaeger/api/traces", other, Some("*")),
        ("/v1/traces", shop, Some(shop)),
        ("/v1/traces", other, None),
        ("/", shop, Some(shop)),
        ("/internal/force_flush", shop, None),
    ] {
        let allowed = allowed.map(str::to_owned);
        let (status, origin_allowed, headers_allowed) = send("OPTIONS", path, origin);
        assert_eq!(origin_allowed, allowed, "{path} {origin}");
        if allowed.is_some() {
            assert_eq!((status, &headers_allowed), (200, &headers), "{path} {origin}");
        }
        // The web page can read that credentials are required. Other origins and admin requests are forbidden.
        let (status, origin_allowed, _) = send("POST", path, origin);
        let expected_status = if allowed.is_some() { 401 } else { 403 };
        assert_eq!((status, origin_allowed), (expected_status, allowed), "{path} {origin}");
    }
}

#[tokio::test]
async fn the_config_examples_in_the_docs_are_valid() {
    let only_example = |name: &str| {
        let page = fs::read_to_string(format!("{}/../docs/security/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let blocks = page.split("```toml\n").skip(1);
        let examples: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
        assert_eq!(examples.len(), 1, "{name}");
        examples[0].to_owned()
    };
    let users = &only_example("users-rbac.md");
    let tenants = &only_example("multi-tenancy.md");
    let config_dir = ConfigDir::new();
    let access = |users: &str| AccessConfig {
        auth_config: Some(config_dir.write("users.toml", users)),
        ..AccessConfig::default()
    };
    // An unedited copy of the example must be rejected, so that nobody runs with publicly known secrets.
    let read = |users: &str| access(users).load(ClusterSecrets::default());
    assert!(read(users).is_err());
    let filled = users
        .replace("SHA-256 OF THE ADMIN TOKEN", &"0".repeat(64))
        .replace("SHA-256 OF THE COLLECTOR TOKEN", &"1".repeat(64))
        .replace("ADMIN PASSWORD", "PASSWORD")
        .replace(
            "HASH OF THE PASSWORD",
            "$2y$10$mmp1Zh4ZxrwOSVTqVLgsyuwOWTdWLyaRhPtqPLMHQ1gvm0GfNpm5u",
        );
    assert!(read(&filled).is_ok(), "{:?}", read(&filled).err());
    let tenancy = TenantConfig {
        tenant_config: Some(config_dir.write("tenants.toml", tenants)),
    };
    assert!(tenancy.tenants().is_ok(), "{:?}", tenancy.tenants().err());
}

#[tokio::test]
async fn the_provider_examples_in_the_docs_are_valid() {
    let page = fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/security/sso-providers.md"
    ))
    .unwrap();
    let blocks = page.split("```toml\n").skip(1);
    let examples: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    assert_eq!(examples.len(), 4);
    let config_dir = ConfigDir::new();
    let secret = config_dir.write("client-secret", "x");
    for example in examples {
        let users = example.replace("/etc/vt/client-secret", secret.to_str().unwrap());
        let config = AccessConfig {
            auth_config: Some(config_dir.write("users.toml", &users)),
            ..AccessConfig::default()
        };
        let read = config.load(ClusterSecrets::default());
        assert!(read.is_ok(), "{:?} in\n{example}", read.err());
    }
}
