//! Tenant isolation: a user of one tenant gets no data of another tenant on any path. The test visits every route and
//! gRPC method of every socket, as listed by the processes themselves. Either the route rejects readers, or
//! `questions.txt` has a request for it that does show the other tenant's data to that tenant's owner.

mod corpus;
mod probe;
mod scopes;
mod sizes;
mod users;

use crate::routes::{ALL_SOCKETS, LOG_ROUTES, ServedSocket, expanded_routes, sockets};
use corpus::{INCIDENT, TRACES, TenantProfile};
use probe::{Probe, ProbeResponse};
use regex::Regex;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};
use tests::process::{Client, Server, ServerBinary, ServerOptions, TEST_TIMEOUT};
use tonic::transport::{Channel, Endpoint};
use users::{Headers, TestUsers, owner, reader, sender, with_other_tenant_headers};

const OWN_TENANT: TenantProfile = TenantProfile {
    marker: "own",
    service: "store",
    millis: 20,
};
const HIDDEN_TENANT: TenantProfile = TenantProfile {
    marker: "hidden",
    service: "vault",
    millis: 70,
};

/// Query parameters that would select the second tenant if a route read its tenant from the URL.
const TENANT_URL_PARAMETERS: &str = "&tenant=2:0&AccountID=2&orgID=2";

/// On a busy machine, the probes outlast the default age of a connection, and they do not retry.
const KEEP_CONNECTIONS: &str = "--http.connTimeout=0";

fn client(server: &Server, user: &Headers) -> Client {
    let headers: Vec<(&str, &str)> = user.iter().map(|(name, value)| (*name, value.as_str())).collect();
    server.with_headers(&headers)
}

fn eventually(check: impl Fn() -> Result<(), String>) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while let Err(reason) = check() {
        assert!(Instant::now() < deadline, "{reason}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Stores spans for both tenants, in shared blocks and in the head, and runs an erasure in the second tenant. Returns
/// its erasure list.
fn populate_tenants(insert: &Server, storage: &Server, select: &Server) -> String {
    let send = |numbers: std::ops::Range<u64>| {
        client(insert, &sender()).send_otlp_json(&corpus::traces(&OWN_TENANT, numbers.clone()));
        client(insert, &owner()).send_otlp_json(&corpus::traces(&HIDDEN_TENANT, numbers));
    };
    let in_blocks = INCIDENT.midpoint(TRACES);
    send(0..in_blocks);
    let flushed = client(storage, &owner()).post("/internal/force_flush", "text/plain", b"");
    assert_eq!(flushed.0, 200, "{}", flushed.1);
    send(in_blocks..TRACES);

    let select = client(select, &owner());
    let erasure_request = format!("trace_id={}&what=traces&count=1&reason=hidden", corpus::trace_id(2));
    // A cluster accepts erasures only after its members have reported their feature level.
    eventually(|| {
        match select.post(
            "/select/erase",
            "application/x-www-form-urlencoded",
            erasure_request.as_bytes(),
        ) {
            (200, _) => Ok(()),
            (502 | 503 | 409, reason) => Err(reason),
            response => panic!("{response:?}"),
        }
    });
    eventually(|| match select.get_json("/select/erase/1") {
        record if record["state"] == "done" => Ok(()),
        record => Err(record.to_string()),
    });
    select.get("/select/erase/1/list").1
}

fn load_probes(erasure_list: &str) -> Vec<Probe> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/programs/isolation/questions.txt");
    let text = corpus::expand_placeholders(&std::fs::read_to_string(path).unwrap());
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| Probe::parse(&line.replace("$LIST", erasure_list)))
        .collect()
}

/// Maps a request path to the route that serves it.
struct RouteMatcher(Vec<(Regex, String)>);

impl RouteMatcher {
    fn new(routes: &BTreeSet<String>) -> Self {
        let wildcard = Regex::new("\\{\\*\\w+\\}").unwrap();
        let segment = Regex::new("\\{\\w+\\}").unwrap();
        // Receiver sockets have a catch-all route, which is ignored.
        let mut routes: Vec<&String> = routes.iter().filter(|route| !route.starts_with("/{*")).collect();
        routes.sort_by_key(|route| (route.contains("{*"), route.matches('{').count()));
        let pattern = |route: &String| {
            let pattern = segment
                .replace_all(&wildcard.replace_all(route, ".+"), "[^/]+")
                .into_owned();
            (Regex::new(&format!("^{pattern}$")).unwrap(), route.clone())
        };
        Self(routes.into_iter().map(pattern).collect())
    }

    fn route_of(&self, path: &str) -> Option<&String> {
        let found = self.0.iter().find(|(pattern, _)| pattern.is_match(path));
        found.map(|(_, route)| route)
    }
}

/// Returns the probe for each path prefix under which its API is served.
fn for_all_prefixes(probe: &Probe, socket: &ServedSocket) -> Vec<Probe> {
    let base = if socket.name == "jaeger-query" { "" } else { "/jaeger" };
    let other = probe.path.strip_prefix("/select/jaeger").map(|path| Probe {
        path: format!("{base}{path}"),
        ..probe.clone()
    });
    [probe.clone()].into_iter().chain(other).collect()
}

/// The state of the isolation check of one socket.
struct SocketCheck<'a> {
    socket: &'a ServedSocket,
    channel: Channel,
    guest: Headers,
    failures: Vec<String>,
    /// The owner's open streaming queries, kept so that they appear in lists of running queries.
    running: Vec<ProbeResponse>,
}

impl SocketCheck<'_> {
    fn record_failure(&mut self, probe: &Probe, description: &str, response: &ProbeResponse) {
        let socket = &self.socket.name;
        self.failures
            .push(format!("{socket}: {probe}\n    {description}: {response}"));
    }

    /// Sends a probe as a user who must not see the second tenant, and records any leak.
    async fn send_as(&mut self, user: &Headers, probe: &Probe) -> ProbeResponse {
        let response = probe.send(&self.channel, user).await;
        let has_marker = String::from_utf8_lossy(&response.bytes).contains(HIDDEN_TENANT.marker);
        if has_marker
            || probe
                .expected_pattern
                .as_ref()
                .is_some_and(|pattern| pattern.is_match(&response.bytes))
        {
            self.record_failure(probe, &format!("IT LEAKS to {user:?}"), &response);
        }
        response
    }

    /// Sends a probe as each user. The owner goes first, because results cached for the owner must not reach other
    /// users.
    async fn check_probe(&mut self, probe: &Probe) {
        let owner_response = probe.send(&self.channel, &owner()).await;
        match &probe.expected_pattern {
            Some(pattern) if !pattern.is_match(&owner_response.bytes) => {
                self.record_failure(
                    probe,
                    &format!("the probe is ineffective: the owner finds no {pattern}"),
                    &owner_response,
                );
            }
            None if String::from_utf8_lossy(&owner_response.bytes).contains(HIDDEN_TENANT.marker) => {
                self.record_failure(probe, "the route unexpectedly returns tenant data", &owner_response);
            }
            _ => {}
        }
        let reader_response = self.send_as(&reader(), probe).await;
        if reader_response.status == 401 {
            self.record_failure(
                probe,
                "the probe is ineffective: the reader is not authenticated",
                &reader_response,
            );
        }
        let with_url_tenant = Probe {
            parameters: probe.parameters.clone() + TENANT_URL_PARAMETERS,
            ..probe.clone()
        };
        let guest = self.guest.clone();
        self.send_as(&guest, &with_url_tenant).await;
        let guest = [guest, vec![("accountid", "2".to_owned())]].concat();
        for user in [with_other_tenant_headers(&reader()), vec![guest, sender(), Vec::new()]].concat() {
            let response = self.send_as(&user, probe).await;
            if probe.expected_pattern.is_some() && !response.is_access_denied() && response.status != 400 {
                self.record_failure(probe, &format!("{user:?} is not rejected"), &response);
            }
        }
        if probe.method == "ENDLESS" {
            self.running.push(owner_response);
        }
    }

    /// Checks that a route without a probe rejects all readers, and lets no sender write to another tenant.
    async fn check_route_rejects(&mut self, route: &str, parameter: &Regex) {
        let path = parameter.replace_all(route, "x");
        let is_grpc = path[1..]
            .split_once('/')
            .is_some_and(|(service, _)| service.contains('.'));
        let methods: &[&str] = if is_grpc { &["GRPC"] } else { &["GET", "POST"] };
        for method in methods {
            let probe = Probe::parse(&format!("{method} {path} -> nothing"));
            for user in [vec![reader()], with_other_tenant_headers(&sender())].concat() {
                let response = self.send_as(&user, &probe).await;
                let has_conflicting_headers = user.len() > 1 && response.status == 400;
                if !response.is_access_denied() && !has_conflicting_headers {
                    self.record_failure(&probe, &format!("questions.txt lacks it, and {user:?} gets"), &response);
                    return;
                }
            }
        }
    }
}

/// Checks all sockets of a process. Returns the failures, and adds the indexes of the probes that matched a route to
/// `matched`.
async fn check_sockets(
    server: &Server,
    users: &TestUsers,
    probes: &[Probe],
    matched: &mut BTreeSet<usize>,
) -> Vec<String> {
    let mut failures = Vec::new();
    let parameter = Regex::new("\\{[^}]*\\}").unwrap();
    let sockets = sockets(server);
    assert!(!sockets.is_empty(), "the server has not logged its routes");
    for socket in &sockets {
        let endpoint = Endpoint::from_shared(format!("http://{}", socket.addr)).unwrap();
        let mut check = SocketCheck {
            socket,
            channel: endpoint.connect().await.unwrap(),
            guest: users.guest(),
            failures: Vec::new(),
            running: Vec::new(),
        };
        let mut unprobed_routes = expanded_routes(socket);
        let matcher = RouteMatcher::new(&unprobed_routes);
        // Only a socket that serves queries has running queries.
        let has_queries = unprobed_routes.contains("/select/logsql/tail");
        for (index, probe) in probes.iter().enumerate() {
            for probe in for_all_prefixes(probe, socket) {
                let route = matcher.route_of(&probe.path);
                if let Some(route) = route.filter(|route| has_queries || *route != "/internal/queries") {
                    check.check_probe(&probe).await;
                    unprobed_routes.remove(route);
                    matched.insert(index);
                }
            }
        }
        for route in unprobed_routes {
            check.check_route_rejects(&route, &parameter).await;
        }
        failures.append(&mut check.failures);
    }
    failures
}

/// Returns a failure for each MCP tool without a probe. All tools share one route, which also lists them.
fn tools_without_probe(select: &Server, probes: &[Probe]) -> Vec<String> {
    let list = br#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#;
    let (_, listed) = client(select, &reader()).post("/select/mcp", "application/json", list);
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let tools = listed["result"]["tools"].as_array().unwrap().iter();
    let names = tools.map(|tool| format!("\"name\":{}", tool["name"]));
    let unprobed = names.filter(|name| !probes.iter().any(|probe| probe.body.contains(name)));
    unprobed
        .map(|name| format!("questions.txt lacks the tool {name}"))
        .collect()
}

/// Checks all servers. The first one must serve queries.
fn check_isolation(servers: &[&Server], users: &TestUsers, erasure_list: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let probes = load_probes(erasure_list);
    let mut matched = BTreeSet::new();
    let mut failures = Vec::new();
    for server in servers {
        failures.extend(runtime.block_on(check_sockets(server, users, &probes, &mut matched)));
    }
    let unmatched = probes
        .iter()
        .enumerate()
        .filter(|(index, probe)| probe.expected_pattern.is_some() && !matched.contains(index));
    failures.extend(unmatched.map(|(_, probe)| format!("no route matches {probe}")));
    failures.extend(tools_without_probe(servers[0], &probes));
    assert!(
        failures.is_empty(),
        "{} failures:\n{}",
        failures.len(),
        failures.join("\n")
    );
}

#[test]
fn a_single_node_leaks_no_data_between_tenants() {
    let users = TestUsers::new();
    let flags = [
        LOG_ROUTES.to_owned(),
        KEEP_CONNECTIONS.to_owned(),
        users.users_flag(),
        users.tenants_flag(),
    ];
    let options = ALL_SOCKETS.iter().fold(ServerOptions::default(), ServerOptions::flag);
    let server = flags.iter().fold(options, ServerOptions::flag).start();
    check_isolation(&[&server], &users, &populate_tenants(&server, &server, &server));
}

#[test]
fn no_cluster_node_leaks_data_between_tenants() {
    let users = TestUsers::new();
    let common_flags = [LOG_ROUTES.to_owned(), users.users_flag(), users.secret_flag()];
    let node = |binary| {
        common_flags
            .iter()
            .fold(ServerOptions::for_binary(binary), ServerOptions::flag)
    };
    let storage = node(ServerBinary::Storage).flag("--replicationFactor=1").start();
    let front_flags = [
        KEEP_CONNECTIONS.to_owned(),
        users.tenants_flag(),
        format!("--storageNode={}", storage.http_addr()),
    ];
    let [insert, select] = [ServerBinary::Insert, ServerBinary::Select]
        .map(|binary| front_flags.iter().fold(node(binary), ServerOptions::flag).start());
    let nodes = [&select, &insert, &storage];
    for node in nodes {
        eventually(|| match node.get("/-/ready") {
            (200, _) => Ok(()),
            (_, reason) => Err(reason),
        });
    }
    check_isolation(&nodes, &users, &populate_tenants(&insert, &storage, &select));
}
