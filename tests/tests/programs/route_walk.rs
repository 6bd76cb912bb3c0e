//! Calls every route and gRPC method of every socket: without credentials, with ended ones, without the permission and
//! from another origin. The processes list their routes themselves, so a new route cannot escape. It must require the
//! admin permission, unless [`REQUIRED_ACCESS`] says otherwise.

use crate::path_flag;
use crate::routes::{ALL_SOCKETS, LOG_ROUTES, ServedSocket, expanded_routes, sockets};
use crate::users_file::{UsersFile, password_user, sign_in, sign_in_with, sign_out, token_user};
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use std::collections::BTreeSet;
use std::fs;
use tests::process::{Server, ServerBinary, ServerOptions, TEST_TIMEOUT};
use tests::wait::{ensure, eventually};
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

const PERMISSIONS: [&str; 7] = [
    "insert",
    "select",
    "metrics",
    "admin",
    "tenant_admin",
    "erase",
    "federate",
];
/// The token of the user who has all permissions.
const ROOT: Header<'static> = ("authorization", "Bearer root");
const OTHER_ORIGIN: Header<'static> = ("origin", "https://page.example");
/// On a busy machine, the walk outlasts the default age of a connection.
const KEEP_CONNECTIONS: &str = "--http.connTimeout=0";

type Header<'a> = (&'a str, &'a str);

#[derive(Clone, Copy, PartialEq, Debug)]
enum RequiredAccess {
    Public,
    AnyUser,
    Permission(&'static str),
    ClusterSecret,
}
use RequiredAccess::{AnyUser, ClusterSecret, Permission, Public};

/// The prefixes of the routes that need each kind of access. The longest prefix counts.
const REQUIRED_ACCESS: &[(RequiredAccess, &str)] = &[
    (Public, "/robots.txt /ui /select/vmui /select/ui/session /.well-known/"),
    (
        AnyUser,
        "/health /-/ /ping /insert/ready /cluster/in_sync /grpc.health.v1.",
    ),
    (ClusterSecret, "/vt.v1."),
    (
        Permission("insert"),
        "/insert/ /v1/ /v1development/ /opentelemetry.proto.",
    ),
    (Permission("select"), "/select/ /jaeger /api/ /tempopb."),
    (Permission("metrics"), "/metrics"),
    (Permission("tenant_admin"), "/cluster/tenants /internal/queries"),
    (Permission("erase"), "/select/erase"),
    (Permission("federate"), "/select/plan"),
    (
        Permission("admin"),
        "/select/retention /select/federation /select/ui/status",
    ),
];

/// The sockets on which all routes but the health checks receive spans or serve sampling strategies.
const RECEIVER_SOCKETS: [&str; 4] = ["jaeger-grpc", "jaeger-http", "zipkin", "sampling"];

fn required_access(socket: &ServedSocket, route: &str) -> RequiredAccess {
    let prefixes = REQUIRED_ACCESS
        .iter()
        .flat_map(|(access, prefixes)| prefixes.split(' ').map(|prefix| (*access, prefix)));
    let matching = prefixes.filter(|(_, prefix)| route.starts_with(prefix));
    match matching.max_by_key(|(_, prefix)| prefix.len()) {
        Some((AnyUser, _)) => AnyUser,
        _ if RECEIVER_SOCKETS.contains(&&*socket.name) || route == "/" => Permission("insert"),
        Some((access, _)) => access,
        None => Permission("admin"),
    }
}

/// Returns the users whose credentials stay valid. `only-X` has the permission X, and `without-X` has all others.
fn lasting_users() -> String {
    let mut text = token_user("root", &PERMISSIONS) + &password_user("ann", &PERMISSIONS);
    for permission in PERMISSIONS {
        let implies_it = |other: &str| other == permission || (other, permission) == ("admin", "tenant_admin");
        let others = Vec::from_iter(PERMISSIONS.into_iter().filter(|other| !implies_it(other)));
        text += &token_user(&format!("only-{permission}"), &[permission]);
        text += &token_user(&format!("without-{permission}"), &others);
    }
    text
}

/// Returns the routes of a socket, including those of the OpenAPI description.
fn all_routes(server: &Server, socket: &ServedSocket, root: Header<'_>) -> BTreeSet<String> {
    let mut routes = expanded_routes(socket);
    assert!(
        routes.contains("/health"),
        "the routes of {} are not logged",
        socket.name
    );
    // Every router logs the root path, as its fallback. Only OTLP and the receivers that accept any path serve it.
    if !routes.contains("/v1/traces") && !routes.contains("/{*path}") {
        routes.remove("/");
    }
    if socket.name == "http" {
        let document = server.with_headers(&[root]).get_json("/openapi.json");
        routes.extend(document["paths"].as_object().unwrap().keys().cloned());
    }
    routes
}

fn path_of(route: &str) -> String {
    route.replace(['{', '}', '*'], "")
}

/// Sends requests for one route over HTTP/2.
struct RouteClient<'a> {
    runtime: &'a Runtime,
    channel: &'a Channel,
    socket: &'a ServedSocket,
    route: &'a str,
    /// Credentials that every route accepts, except those between nodes.
    root: Header<'a>,
    failures: &'a mut Vec<String>,
}

impl RouteClient<'_> {
    fn is_grpc(&self) -> bool {
        let service = self.route[1..].split_once('/');
        service.is_some_and(|(service, _)| service.contains('.') && !service.starts_with('.'))
    }

    /// Returns the status, or the equivalent of a gRPC rejection, and the headers.
    fn send(&self, method: &str, headers: &[(&str, &str)]) -> (u16, HeaderMap) {
        let mut request = Request::builder().method(method).uri(path_of(self.route));
        if self.is_grpc() {
            request = request
                .header("content-type", "application/grpc")
                .header("vt-protocol", "1");
        }
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value));
        let exchange = async {
            let request = request.body(tonic::body::Body::empty()).unwrap();
            let (head, body) = self.channel.clone().oneshot(request).await.unwrap().into_parts();
            to_bytes(Body::new(body), usize::MAX).await.unwrap();
            head
        };
        let head = self
            .runtime
            .block_on(async { tokio::time::timeout(TEST_TIMEOUT, exchange).await });
        let head = head.unwrap_or_else(|_| panic!("{method} {} {headers:?} does not end", self.route));
        let status = match head.headers.get("grpc-status").map(|status| status.as_bytes()) {
            Some(b"16") => 401,
            Some(b"7") => 403,
            _ => head.status.as_u16(),
        };
        (status, head.headers)
    }

    /// `rejection` is `None` if the request must be admitted.
    fn expect(&mut self, method: &str, headers: &[Header<'_>], rejection: Option<u16>) {
        let (status, _) = self.send(method, headers);
        if Some(status).filter(|status| [401, 403].contains(status)) != rejection {
            self.failures.push(format!(
                "{method} {} on {} with {headers:?}: status {status}, expected rejection {rejection:?}",
                self.route, self.socket.name
            ));
        }
    }

    /// Returns the methods that the route serves.
    fn methods(&self) -> Vec<String> {
        // No route supports `TRACE`, so nothing is executed and the response lists the methods.
        let (_, headers) = self.send("TRACE", &[self.root]);
        let allowed = headers.get("allow").map_or("POST", |value| value.to_str().unwrap());
        let methods = allowed.split(',').map(|method| method.trim().to_owned());
        // The root path redirects everybody to the web UI.
        methods
            .filter(|method| method != "HEAD" && (self.route != "/" || method != "GET"))
            .collect()
    }

    /// Checks all methods from other sites and, unless the route is open, without valid credentials.
    fn check_rejections(&mut self, is_open: bool, ended_credentials: &[Header<'_>]) {
        let root = self.root;
        let is_query = required_access(self.socket, self.route) == Permission("select");
        for method in self.methods() {
            let embedding_page = [root, ("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "no-cors")];
            self.expect(&method, &embedding_page, Some(403));
            // With users, any origin may query with its own credentials.
            if method != "GET" && !is_query {
                self.expect(&method, &[root, OTHER_ORIGIN], Some(403));
            }
            if !is_open {
                self.expect(&method, &[], Some(401));
                for credentials in ended_credentials {
                    self.expect(&method, &[*credentials], Some(401));
                }
            }
        }
        if is_open {
            self.expect("TRACE", &[], None);
        }
    }

    fn expect_for_token(&mut self, token: &str, rejection: Option<u16>) {
        self.expect("TRACE", &[("authorization", &format!("Bearer {token}"))], rejection);
    }
}

/// Calls `check` for every route of the servers, and reports all failures together.
fn walk(servers: &[&Server], root: Header<'_>, check: impl Fn(&mut RouteClient<'_>, RequiredAccess)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let mut failures = Vec::new();
    for server in servers {
        let sockets = sockets(server);
        assert!(!sockets.is_empty(), "the server has not logged its routes");
        for socket in &sockets {
            let endpoint = Endpoint::from_shared(format!("http://{}", socket.addr)).unwrap();
            let channel = runtime.block_on(endpoint.connect()).unwrap();
            for route in all_routes(server, socket, root) {
                let mut client = RouteClient {
                    runtime: &runtime,
                    channel: &channel,
                    socket,
                    route: &route,
                    root,
                    failures: &mut failures,
                };
                check(&mut client, required_access(socket, &route));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Waits until all servers answer `path` with this status for each of the credentials.
fn wait_for_status(servers: &[&Server], path: &str, credentials: &[Header<'_>], expected: u16) {
    for server in servers {
        for header in credentials {
            eventually(|| {
                let response = server.with_headers(&[*header]).get(path);
                ensure(response.0 == expected, format!("{header:?}: {response:?}"))
            });
        }
    }
}

/// Ends a session at the first server and removes a user, and then walks all servers.
fn walk_with_users(users: &UsersFile, lasting_users: &str, servers: &[&Server]) {
    let cookie = sign_in(servers[0], "ann");
    let ended_credentials = [("cookie", cookie.as_str()), ("authorization", "Bearer removed")];
    wait_for_status(servers, "/-/ready", &ended_credentials, 200);
    sign_out(servers[0], &cookie);
    users.replace(lasting_users, servers);
    wait_for_status(servers, "/-/ready", &ended_credentials, 401);

    walk(servers, ROOT, |client, access| {
        client.check_rejections(access == Public, &ended_credentials);
        match access {
            Public => {}
            AnyUser => client.expect_for_token("only-metrics", None),
            ClusterSecret => client.expect_for_token("root", Some(401)),
            Permission(permission) => {
                client.expect_for_token(&format!("only-{permission}"), None);
                client.expect_for_token(&format!("without-{permission}"), Some(403));
            }
        }
    });
}

fn single_node() -> ServerOptions {
    let options = ServerOptions::default().flag(LOG_ROUTES).flag(KEEP_CONNECTIONS);
    ALL_SOCKETS.iter().fold(options, ServerOptions::flag)
}

#[test]
fn every_route_of_a_single_node_is_protected() {
    let lasting_users = lasting_users();
    let users = UsersFile::new(&(token_user("removed", &PERMISSIONS) + &lasting_users));
    let server = single_node().flag(users.flag()).start();
    assert!(sockets(&server).len() > ALL_SOCKETS.len() + 1);
    walk_with_users(&users, &lasting_users, &[&server]);
}

#[test]
fn every_route_of_a_cluster_is_protected() {
    let lasting_users = lasting_users();
    let users = UsersFile::new(&(token_user("removed", &PERMISSIONS) + &lasting_users));
    let node = |binary| {
        let options = ServerOptions::for_binary(binary).flag(LOG_ROUTES);
        options.flag(users.flag()).flag(users.secret_flag())
    };
    let storage = node(ServerBinary::Storage).flag("--replicationFactor=1").start();
    let [insert, select] = [ServerBinary::Insert, ServerBinary::Select].map(|binary| {
        let options = node(binary).flag(format!("--storageNode={}", storage.http_addr()));
        options.flag(KEEP_CONNECTIONS).start()
    });
    walk_with_users(&users, &lasting_users, &[&select, &insert, &storage]);
}

#[test]
fn with_a_query_token_only_ingestion_and_monitoring_are_open() {
    const TOKEN: &str = "the-current-query-token";
    const OLD_TOKEN: &str = "the-previous-query-token";
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("query.token");
    fs::write(&file, format!("{TOKEN}\n{OLD_TOKEN}\n")).unwrap();
    let server = single_node().flag(path_flag("auth.queryTokenFile", &file)).start();
    let cookie = sign_in_with(&server, "", TOKEN);
    let old_bearer = format!("Bearer {OLD_TOKEN}");
    let ended_credentials = [("cookie", cookie.as_str()), ("authorization", old_bearer.as_str())];
    wait_for_status(&[&server], "/select/ui/about", &ended_credentials, 200);
    sign_out(&server, &cookie);
    fs::write(&file, TOKEN).unwrap();
    wait_for_status(&[&server], "/select/ui/about", &ended_credentials, 401);

    let admin = server.admin_authorization().unwrap();
    walk(&[&server], ("authorization", &admin), |client, access| {
        let is_open = matches!(access, Public | AnyUser | Permission("insert" | "metrics"));
        client.check_rejections(is_open, &ended_credentials);
        if access == Permission("select") {
            client.expect_for_token(TOKEN, None);
            client.expect("GET", &[("authorization", &admin), OTHER_ORIGIN], Some(403));
        }
    });
}

#[test]
fn without_users_no_route_serves_another_site() {
    let server = single_node().start();
    let client = tests::http::client();
    for socket in sockets(&server) {
        for route in all_routes(&server, &socket, ROOT) {
            // In the second case, the page's own name resolves to the server.
            for (host, expected) in [("localhost", 403), ("page.example", 421)] {
                let request = client.post(format!("http://{}{}", socket.addr, path_of(&route)));
                let request = request
                    .header("host", host)
                    .header("origin", "http://page.example")
                    .header("connection", "keep-alive")
                    .header("accept-language", "en");
                let response = request.send().unwrap();
                let status = response.status();
                let body = response.text().unwrap();
                assert_eq!(status, expected, "{route} on {} as {host}: {body}", socket.name);
            }
        }
    }
}
