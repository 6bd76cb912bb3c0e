//! Isolation with several tenants in one request, and with a remote member. Each probe first runs for a user who may see
//! the hidden tenant, so that a cache would have its data.

use super::probe::Probe;
use super::users::{Headers, TestUsers, bearer, owner, reader, sender, with_other_tenant_headers};
use super::{HIDDEN_TENANT, OWN_TENANT, RouteMatcher, SocketCheck, client, corpus, for_all_prefixes, load_probes};
use crate::routes::{ALL_SOCKETS, LOG_ROUTES, expanded_routes, sockets};
use tests::process::{Server, ServerOptions};
use tonic::transport::Endpoint;

const MEMBER: &str = "faraway";
const SERVICES: &str = "/select/jaeger/api/services";
const FORM: &str = "application/x-www-form-urlencoded";

/// Parts of the paths that serve only one tenant of one deployment.
const LOCAL_PATHS: [&str; 6] = [
    "/select/erase",
    "/select/usage",
    "/select/tenant_ids",
    "/select/alerts",
    "/archive/",
    "/ArchiveTrace",
];

fn is_local(probe: &Probe) -> bool {
    LOCAL_PATHS.iter().any(|path| probe.path.contains(path))
}

fn reads_spans(probe: &Probe) -> bool {
    let describes_process = ["/internal/queries", "/select/ui/about"].contains(&probe.path.as_str());
    let pattern = probe.expected_pattern.as_ref().map(|pattern| pattern.as_str());
    let is_scan_statistic = |pattern: &str| pattern.contains("blocks_pruned") || pattern.contains("inspectedSpans");
    pattern.is_some_and(|pattern| !is_scan_statistic(pattern)) && !describes_process && !is_local(probe)
}

fn with_tenants(user: &str, list: &str) -> Headers {
    [bearer(user), vec![("accountid", list.to_owned())]].concat()
}

fn options(users: &TestUsers) -> ServerOptions {
    let options = ALL_SOCKETS.iter().fold(ServerOptions::default(), ServerOptions::flag);
    options
        .flag(LOG_ROUTES)
        .flag(users.users_flag())
        .flag(users.tenants_flag())
}

fn start_with_spans(users: &TestUsers) -> Server {
    let server = options(users).start();
    client(&server, &sender()).send_otlp_json(&corpus::traces(&OWN_TENANT, 0..corpus::TRACES));
    client(&server, &owner()).send_otlp_json(&corpus::traces(&HIDDEN_TENANT, 0..corpus::TRACES));
    server
}

fn start_federating(users: &TestUsers, member: &Server, user: &str) -> Server {
    let url = format!("http://{}", member.http_addr());
    options(users).flag(users.federation_flag(MEMBER, &url, user)).start()
}

/// Calls `visit` for each probe on each socket that serves it, and asserts that it has recorded no failure.
fn for_each_probe(server: &Server, visit: impl AsyncFn(&mut SocketCheck<'_>, &Probe)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let probes = load_probes("{}");
    let sockets = sockets(server);
    assert!(!sockets.is_empty(), "the server has not logged its routes");
    let mut failures = Vec::new();
    for socket in &sockets {
        let endpoint = Endpoint::from_shared(format!("http://{}", socket.addr)).unwrap();
        let mut check = SocketCheck {
            socket,
            channel: runtime.block_on(endpoint.connect()).unwrap(),
            guest: Vec::new(),
            failures: Vec::new(),
            running: Vec::new(),
        };
        let matcher = RouteMatcher::new(&expanded_routes(socket));
        for probe in probes.iter().flat_map(|probe| for_all_prefixes(probe, socket)) {
            if matcher.route_of(&probe.path).is_some() {
                runtime.block_on(visit(&mut check, &probe));
            }
        }
        failures.append(&mut check.failures);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

impl SocketCheck<'_> {
    async fn expect_hidden_data(&mut self, user: &Headers, probe: &Probe) {
        let response = probe.send(&self.channel, user).await;
        if !probe.expected_pattern.as_ref().unwrap().is_match(&response.bytes) {
            self.record_failure(probe, &format!("{user:?} does not get the data"), &response);
        }
    }

    async fn expect_bad_request(&mut self, user: &Headers, probe: &Probe, word: &str) {
        let response = probe.send(&self.channel, user).await;
        if response.status != 400 || !String::from_utf8_lossy(&response.bytes).contains(word) {
            self.record_failure(probe, &format!("{user:?} gets no error about {word:?}"), &response);
        }
    }
}

#[test]
fn every_route_reads_all_listed_tenants_or_rejects_the_list() {
    let users = TestUsers::new();
    let server = start_with_spans(&users);
    // The first tenant is empty, and is the only one of the outsider.
    let auditor = with_tenants("auditor", "3|2");
    for_each_probe(&server, async |check, probe| {
        if is_local(probe) {
            check.expect_bad_request(&auditor, probe, "several").await;
            let mut with_members = probe.clone();
            with_members.parameters.push_str("&members=local");
            check.expect_bad_request(&owner(), &with_members, "members").await;
        } else if reads_spans(probe) {
            check.expect_hidden_data(&auditor, probe).await;
            check.send_as(&with_tenants("outsider", "3|2"), probe).await;
            // The live tail of an empty tenant never responds.
            let other = if probe.method == "ENDLESS" {
                reader()
            } else {
                bearer("outsider")
            };
            check.send_as(&other, probe).await;
        }
    });
    let (status, body) = client(&server, &with_tenants("all-federator", "2|1")).get("/select/plan");
    assert!(status == 400 && body.contains("several tenants"), "{body}");
    // Retention rules apply to all tenants, so a list has no bearing on them.
    let with_names = [owner(), vec![("x-scope-orgid", "own-team|hidden-team".to_owned())]].concat();
    assert_eq!(client(&server, &with_names).get("/select/retention").0, 200);
}

#[test]
fn nobody_reads_a_remote_tenant_that_this_deployment_denies() {
    let users = TestUsers::new();
    let member = start_with_spans(&users);
    let server = start_federating(&users, &member, "all-federator");
    for_each_probe(&server, async |check, probe| {
        if !reads_spans(probe) {
            return;
        }
        check.expect_hidden_data(&owner(), probe).await;
        for user in [vec![reader()], with_other_tenant_headers(&reader())].concat() {
            check.send_as(&user, probe).await;
        }
    });

    let owner = client(&server, &owner());
    for (path, query) in [
        ("/select/logsql/streams", "*"),
        ("/select/prometheus/api/v1/query", "traces_spanmetrics_calls_total"),
    ] {
        for (name, expected) in [(MEMBER, (200, true)), ("local", (200, false)), ("typo", (400, false))] {
            let params = format!("query={query}&members={name}");
            for (status, body) in [
                owner.get(&format!("{path}?{params}")),
                owner.post(path, FORM, params.as_bytes()),
            ] {
                assert_eq!((status, body.contains("vault")), expected, "{path}?{params}: {body}");
            }
        }
    }
    for path in [
        "/select/usage?by=service",
        "/select/prometheus/api/v1/query?query=traces_usage_stored_bytes",
    ] {
        let (status, body) = owner.get(path);
        assert!(status == 200 && !body.contains("vault"), "{path}: {body}");
    }
}

#[test]
fn nobody_reads_a_remote_tenant_that_the_member_denies() {
    let users = TestUsers::new();
    let member = start_with_spans(&users);
    let server = start_federating(&users, &member, "own-federator");
    for_each_probe(&server, async |check, probe| {
        if !reads_spans(probe) {
            return;
        }
        for user in [owner(), with_tenants("auditor", "1|2")] {
            let response = check.send_as(&user, probe).await;
            if !String::from_utf8_lossy(&response.bytes).contains(MEMBER) {
                check.record_failure(probe, "the member is not named", &response);
            }
        }
    });
    // The denial of one tenant does not affect the others.
    let (_, services) = client(&server, &reader()).get(SERVICES);
    assert!(services.contains("\"store\""), "{services}");
    assert_eq!(client(&member, &bearer("own-federator")).get(SERVICES).0, 403);
}

#[test]
fn without_users_and_names_a_list_is_applied_or_reported() {
    let server = ServerOptions::default().flag(LOG_ROUTES).start();
    let hidden = server.with_headers(&[("accountid", "2")]);
    hidden.send_otlp_json(&corpus::traces(&HIDDEN_TENANT, 0..1));
    let list = |tenants: &str| vec![("x-scope-orgid", tenants.to_owned())];
    let ids = vec![("accountid", "1|2".to_owned())];
    // A proxy confines its clients by setting or removing this header.
    let confined = [list("1:0|2:0"), vec![("accountid", "1".to_owned())]].concat();
    let paths = [
        SERVICES,
        "/jaeger.api_v2.QueryService/GetServices",
        "/tempopb.StreamingQuerier/SearchTags",
    ];
    for_each_probe(&server, async |check, probe| {
        if !paths.contains(&probe.path.as_str()) {
            return;
        }
        check.expect_hidden_data(&ids, probe).await;
        for user in [list("a|b"), list("1|2"), list("1:0|2:0"), confined.clone()] {
            let response = check.send_as(&user, probe).await;
            if response.status != 200 || !String::from_utf8_lossy(&response.bytes).contains("tenant name is ignored") {
                check.record_failure(probe, &format!("{user:?} gets no warning"), &response);
            }
        }
    });
}
