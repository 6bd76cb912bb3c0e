//! Per-tenant retention and quotas, on a single node and in a cluster whose nodes crash, join and leave.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Attribute;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tests::cluster::Cluster;
use tests::load::{self, attribute, request_for_service};
use tests::process::{Client, Server, ServerBinary, ServerOptions};
use tests::vtctl::{vtctl, vtctl_json};

const DAY: u64 = 86_400;
const SECOND: u64 = 1_000_000_000;
/// Partition ages in days, on both sides of each retention limit.
const AGES: [u64; 7] = [0, 1, 2, 7, 8, 90, 91];
const SPANS_PER_DAY: u64 = 24;
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// The endpoints for ingestion, queries and admin requests.
struct TenantHarness {
    insert: Client,
    select: Client,
    admin_addr: String,
    /// The day on which the test began, in days since 1970.
    start_day: u64,
}

fn today() -> u64 {
    load::now() / SECOND / DAY
}

/// Polls `check` until it succeeds. Panics with its last error on timeout.
fn eventually(mut check: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while let Err(error) = check() {
        assert!(Instant::now() < deadline, "{error}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn ensure_eq<T: PartialEq + std::fmt::Debug>(label: &str, found: T, expected: T) -> Result<(), String> {
    if found == expected {
        Ok(())
    } else {
        Err(format!("{label}: {found:?}, not {expected:?}"))
    }
}

/// Returns the marker that appears in every name and value of the spans of one day.
fn day_marker(age: u64) -> String {
    format!("age{age}x")
}

fn trace_id(age: u64, number: u64) -> u128 {
    (u128::from(age + 1) << 64) | u128::from(number + 1)
}

fn tenant_client(client: &Client, tenant: u32) -> Client {
    client.with_headers(&[("AccountID", &tenant.to_string())])
}

impl TenantHarness {
    fn new(insert: &Server, select: &Server, admin: &Server) -> Self {
        Self {
            insert: insert.with_headers(&[]),
            select: select.with_headers(&[]),
            admin_addr: admin.http_addr().to_string(),
            start_day: today(),
        }
    }

    fn run_admin_command(&self, command: &str) -> Value {
        let command = format!("{command} --yes --addr {}", self.admin_addr);
        vtctl_json(&command.split(' ').collect::<Vec<_>>())
    }

    fn list_tenants(&self) -> Value {
        vtctl_json(&["tenants", "--addr", &self.admin_addr])
    }

    /// Sends the spans of the given days in one request. Returns the status and body of the response.
    fn send(&self, tenant: u32, ages: &[u64]) -> (u16, String) {
        let encode_day = |age: &u64| {
            let start = (self.start_day - age) * DAY * SECOND;
            let span = |number: u64| Span {
                trace_id: trace_id(*age, number).to_be_bytes().into(),
                span_id: (number + 1).to_be_bytes().into(),
                name: day_marker(*age),
                kind: 2,
                start_time_unix_nano: start + number + 1,
                end_time_unix_nano: start + 1_000_000,
                attributes: vec![
                    attribute(&day_marker(*age), Attribute::IntValue(1)),
                    attribute("day", Attribute::StringValue(day_marker(*age))),
                ],
                ..Span::default()
            };
            request_for_service(&day_marker(*age), (0..SPANS_PER_DAY).map(span).collect()).encode_to_vec()
        };
        let request: Vec<u8> = ages.iter().flat_map(encode_day).collect();
        tenant_client(&self.insert, tenant).post_protobuf("/v1/traces", &request)
    }

    /// Sends spans of all ages up to 90 days for tenants 1, 2 and 3.
    fn fill(&self) {
        for tenant in 1..=3 {
            self.run_admin_command(&format!("tenants {tenant} retention=90d"));
            // An insert node learns of the change a moment later. It names the retention in effect when it rejects
            // older spans.
            eventually(|| match self.send(tenant, &[91]) {
                (200, body) if body.contains("its own retention of 90d") => Ok(()),
                response => Err(format!("{response:?}")),
            });
            assert_eq!(self.send(tenant, &AGES).0, 200);
        }
    }

    /// Returns the [`AGES`] within a retention of `days`, even if the test has run past midnight.
    fn ages_within(&self, days: u64) -> BTreeSet<u64> {
        let passed = today() - self.start_day;
        AGES.into_iter().filter(|age| age + passed <= days).collect()
    }

    /// Returns the ages whose marker appears in the response.
    fn ages_in_response(&self, tenant: u32, path: &str) -> Result<BTreeSet<u64>, String> {
        match tenant_client(&self.select, tenant).get(path) {
            (200, body) => Ok(AGES
                .into_iter()
                .filter(|age| body.contains(&day_marker(*age)))
                .collect()),
            (404, _) => Ok(BTreeSet::new()),
            response => Err(format!("{path}: {response:?}")),
        }
    }

    /// Waits until every API shows the tenant exactly the data of the last `days` days.
    fn assert_visible_days(&self, tenant: u32, days: u64) {
        let start = (self.start_day - 100) * DAY;
        let end = (self.start_day + 2) * DAY;
        let range = format!("start={start}&end={end}");
        let all_days_paths = [
            "/select/logsql/query?query=*".to_owned(),
            "/select/logsql/query?query=*%7Cstats%20by(name)count()".to_owned(),
            "/select/logsql/field_names?query=*".to_owned(),
            "/select/logsql/field_values?query=*&field=span_attr:day".to_owned(),
            "/select/jaeger/api/services".to_owned(),
            "/select/zipkin/api/v2/services".to_owned(),
            format!("/select/tempo/api/search?q=%7B%7D&limit=500&{range}"),
            format!("/select/tempo/api/v2/search/tags?{range}"),
            format!("/select/tempo/api/v2/search/tag/span.day/values?{range}"),
            format!("/select/tempo/api/metrics/query?q=%7B%7D%7Ccount_over_time()by(name)&{range}"),
            format!("/select/prometheus/api/v1/label/service_name/values?{range}"),
        ];
        let one_day_paths = |age: u64| {
            let id = format!("{:032x}", trace_id(age, 0));
            let service = day_marker(age);
            [
                format!("/select/jaeger/api/traces/{id}"),
                format!("/select/tempo/api/v2/traces/{id}"),
                format!("/select/zipkin/api/v2/trace/{id}"),
                format!("/select/jaeger/api/services/{service}/operations"),
                format!("/select/jaeger/api/traces?service={service}&start={start}000000&end={end}000000"),
            ]
        };
        eventually(|| {
            let expected = self.ages_within(days);
            for path in &all_days_paths {
                ensure_eq(
                    &format!("{path} of {tenant}"),
                    &self.ages_in_response(tenant, path)?,
                    &expected,
                )?;
            }
            for age in AGES {
                for path in one_day_paths(age) {
                    let is_found = self.ages_in_response(tenant, &path)?.contains(&age);
                    ensure_eq(&format!("{path} of {tenant}"), is_found, expected.contains(&age))?;
                }
            }
            self.check_span_count(tenant, days)
        });
    }

    /// Succeeds if the tenant has exactly its spans of the last `days` days.
    fn check_span_count(&self, tenant: u32, days: u64) -> Result<(), String> {
        let (_, count) = tenant_client(&self.select, tenant).get("/select/logsql/query?query=*%7Ccount()n");
        let count = serde_json::from_str::<Value>(&count).unwrap_or_default();
        ensure_eq("spans", &count["n"], &json!(self.spans_within(days).to_string()))
    }

    fn spans_within(&self, days: u64) -> u64 {
        self.ages_within(days).len() as u64 * SPANS_PER_DAY
    }

    fn shorten_retentions(&self) {
        self.run_admin_command("tenants 1 retention=1d");
        self.run_admin_command("tenants 2 retention=7d");
    }

    fn assert_each_retention_applies(&self) {
        for (tenant, days) in [(1, 1), (2, 7), (3, 90)] {
            self.assert_visible_days(tenant, days);
        }
    }

    /// Empties the trash and waits until the nodes store only the retained spans, with this many replicas of each.
    fn assert_expired_spans_are_deleted(&self, nodes: &[&Server], replicas: u64) {
        eventually(|| {
            self.run_admin_command("discard-trash");
            flush(nodes);
            let rows = nodes.iter().filter_map(|node| node.metric("vt_storage_rows"));
            let kept: u64 = [1, 7, 90].map(|days| self.spans_within(days)).iter().sum();
            ensure_eq("stored spans", rows.sum::<f64>(), (kept * replicas) as f64)
        });
    }

    /// Puts tenant 3 over its quota. First its spans are rejected, then its oldest partitions are dropped, and finally
    /// they are restored. Exports of spans of this `age` check that the sender is informed.
    fn assert_quotas_are_enforced(&self, age: u64) {
        let third_tenant = |listing: &Value| listing["tenants"][2].clone();
        let mut bytes = 0;
        eventually(|| {
            let listing = self.list_tenants();
            bytes = third_tenant(&listing)["bytes"].as_u64().unwrap_or_default();
            ensure_eq("the listing's note", &listing["note"], &Value::Null)?;
            ensure_eq("spans", &third_tenant(&listing)["spans"], &json!(self.spans_within(90)))
        });
        let wait_for_response = |status: u16, part: &str| {
            eventually(|| match self.send(3, &[age]) {
                (found, text) if found == status && text.contains(part) => Ok(()),
                response => Err(format!("{response:?}, not {status} with {part:?}")),
            });
        };
        // The state changes immediately, unless a node is too slow to report its usage.
        let wait_for_quota_state = |quota: &str| {
            eventually(|| ensure_eq("quota", &third_tenant(&self.list_tenants())["quota"], &json!(quota)));
            eventually(|| {
                let about = tenant_client(&self.select, 3).get_json("/select/ui/about");
                ensure_eq("quota in the web UI", &about["quota"]["state"], &json!(quota))
            });
        };
        self.run_admin_command(&format!("tenants 3 max_bytes={}", bytes * 3 / 4));
        wait_for_quota_state("refusing");
        wait_for_response(402, "has reached its quota");
        assert_eq!(self.send(2, &[0]).0, 200);
        let warnings = self.select.get_json("/select/ui/status")["warnings"].to_string();
        assert!(
            warnings.contains("tenant 3:0 has used up its storage quota"),
            "{warnings}"
        );
        eventually(|| self.check_span_count(3, 90));

        self.run_admin_command("tenants 3 at_limit=drop_oldest_day");
        wait_for_quota_state("dropping");
        wait_for_response(200, "its oldest partitions are deleted");
        eventually(|| {
            let seen = self.ages_in_response(3, "/select/jaeger/api/services")?;
            ensure_eq(
                "today and the oldest days",
                [0, 8, 90].map(|age| seen.contains(&age)),
                [true, false, false],
            )
        });
        self.run_admin_command("tenants 3 max_bytes=none");
        eventually(|| self.check_span_count(3, 90));
    }

    /// Checks that a tenant that grows past its quota is detected without any admin request.
    fn assert_growth_past_quota_is_detected(&self, nodes: &[&Server]) {
        let listing = self.run_admin_command("tenants 4 max_bytes=10");
        assert_eq!(listing["tenants"][3]["quota"], "within", "{listing}");
        assert_eq!(self.send(4, &[0]).0, 200);
        flush(nodes);
        eventually(|| ensure_eq("status", self.send(4, &[0]).0, 402));
    }
}

fn flush(nodes: &[&Server]) {
    for node in nodes {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
}

#[test]
fn a_single_node_applies_tenant_retention_and_keeps_it_after_becoming_a_cluster() {
    let mut server = ServerOptions::default().start();
    let store = TenantHarness::new(&server, &server, &server);
    store.fill();
    let unconfirmed = vtctl(&["tenants", "1", "retention=1d", "--addr", &store.admin_addr], &[]);
    assert!(
        !unconfirmed.status.success() && unconfirmed.stderr.contains("will be deleted"),
        "{unconfirmed:?}"
    );
    eventually(|| store.check_span_count(1, 90));
    store.shorten_retentions();
    // Query the head first, then blocks that all three tenants share.
    store.assert_visible_days(1, 1);
    flush(&[&server]);
    server.kill();
    server.start_again();
    let store = TenantHarness {
        start_day: store.start_day,
        ..TenantHarness::new(&server, &server, &server)
    };
    store.assert_each_retention_applies();

    let undo = store.list_tenants()["bin"][0]["undo"]
        .as_str()
        .expect("a command")
        .to_owned();
    vtctl_json(&undo.split(' ').skip(1).collect::<Vec<_>>());
    eventually(|| store.check_span_count(1, 90));
    store.shorten_retentions();
    store.run_admin_command("discard-trash");
    // Whenever a longer retention is accepted, data that was purged from the trash must not reappear.
    eventually(|| {
        let finished = vtctl(
            &["tenants", "1", "retention=90d", "--yes", "--addr", &store.admin_addr],
            &[],
        );
        assert!(
            finished.status.success() || finished.stderr.contains("are being deleted"),
            "{finished:?}"
        );
        ensure_eq(&finished.stderr, finished.status.success(), true)
    });
    store.assert_visible_days(1, 1);
    store.shorten_retentions();
    store.assert_expired_spans_are_deleted(&[&server], 1);
    store.assert_quotas_are_enforced(0);
    store.assert_growth_past_quota_is_detected(&[&server]);

    assert!(server.stop().success(), "{}", server.log());
    server.start_again_with(ServerOptions::for_binary(ServerBinary::Storage));
    eventually(|| {
        let (_, listing) = server.get("/cluster/tenants");
        let listing = serde_json::from_str::<Value>(&listing).unwrap_or_default();
        ensure_eq(
            "the tenant's spans",
            &listing["tenants"][2]["spans"],
            &json!(store.spans_within(90)),
        )
    });
}

fn storage_nodes(cluster: &Cluster) -> Vec<&Server> {
    cluster.storage.iter().collect()
}

#[test]
fn a_cluster_applies_tenant_retention_while_nodes_crash_join_and_leave() {
    let _turn = under_load::acquire_cluster_permit();
    let layout = fast_rebalancing_layout();
    let mut cluster = layout.clone().start();
    cluster.wait("the cluster has agreed on the day", || {
        !cluster.status("/cluster/settings")["today"].is_null()
    });
    let store = TenantHarness::new(&cluster.insert[0], &cluster.select[0], &cluster.storage[0]);
    store.fill();
    flush(&[&cluster.storage[0], &cluster.storage[2]]);
    store.shorten_retentions();

    // Rebalancing also moves the data in the trash.
    cluster.join(&layout);
    cluster.wait_in_sync();
    cluster.wait_until_rebalanced();
    store.run_admin_command("tenants 1 retention=90d");
    eventually(|| store.check_span_count(1, 90));

    // A node is down while the others delete, and later receives hints for partitions that are gone by then.
    cluster.storage[2].kill();
    cluster.wait("the other nodes have elected a leader", || {
        cluster.leader().is_some_and(|leader| leader != 2)
    });
    eventually(|| ensure_eq("status", store.send(1, &[8, 90]).0, 200));
    store.shorten_retentions();
    store.run_admin_command("discard-trash");
    cluster.storage[2].start_again();
    let drained = cluster.storage[1].http_addr().to_string();
    cluster.wait_in_sync();
    cluster.admin_request("/cluster/drain", &json!({ "node": drained }));
    cluster.wait("the node has left", || {
        cluster.status("/cluster/members")["members"].as_array().map(Vec::len) == Some(3)
    });
    cluster.storage.remove(1).kill();
    cluster.wait_until_rebalanced();
    cluster.wait_for_equal_digests();
    store.assert_each_retention_applies();
    store.assert_expired_spans_are_deleted(&storage_nodes(&cluster), 2);
    // Spans that the tenant already has would count twice under the new placement.
    store.assert_quotas_are_enforced(91);
    store.assert_growth_past_quota_is_detected(&storage_nodes(&cluster));
}
