//! Tenants with a retention or a quota of their own, on a single node and in a cluster whose nodes die, join and leave.

use super::joined::layout;
use super::under_load;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Attribute;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tests::cluster::Cluster;
use tests::load::{self, attribute, request_of};
use tests::process::{Client, Options, Program, Server};
use tests::vtctl::{vtctl, vtctl_json};

const DAY: u64 = 86_400;
const SECOND: u64 = 1_000_000_000;
/// In days: on both sides of each retention.
const AGES: [u64; 7] = [0, 1, 2, 7, 8, 90, 91];
const SPANS_A_DAY: u64 = 24;
const PATIENCE: Duration = Duration::from_secs(120);

/// Where spans go, where they are read, and who takes orders.
struct Store {
    insert: Client,
    select: Client,
    operated: String,
    /// When the test began, in days since 1970
    first_today: u64,
}

fn today() -> u64 {
    load::now() / SECOND / DAY
}

/// Until `look` finds nothing wrong.
fn wait(mut look: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(wrong) = look() {
        assert!(Instant::now() < deadline, "{wrong}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn equal<T: PartialEq + std::fmt::Debug>(what: &str, found: T, expected: T) -> Result<(), String> {
    match found == expected {
        true => Ok(()),
        false => Err(format!("{what}: {found:?}, not {expected:?}")),
    }
}

/// Stands in every name and value of the spans of one day.
fn word(age: u64) -> String {
    format!("age{age}x")
}

fn trace_id(age: u64, number: u64) -> u128 {
    (u128::from(age + 1) << 64) | u128::from(number + 1)
}

fn of_tenant(client: &Client, tenant: u32) -> Client {
    client.with_headers(&[("AccountID", &tenant.to_string())])
}

impl Store {
    fn of(insert: &Server, select: &Server, operated: &Server) -> Self {
        Self {
            insert: insert.with_headers(&[]),
            select: select.with_headers(&[]),
            operated: operated.http_addr().to_string(),
            first_today: today(),
        }
    }

    fn order(&self, words: &str) -> Value {
        let words = format!("{words} --yes --addr {}", self.operated);
        vtctl_json(&words.split(' ').collect::<Vec<_>>())
    }

    fn listed(&self) -> Value {
        vtctl_json(&["tenants", "--addr", &self.operated])
    }

    /// Status and text of the answer to the spans of some days, in one request.
    fn send(&self, tenant: u32, ages: &[u64]) -> (u16, String) {
        let of_day = |age: &u64| {
            let start = (self.first_today - age) * DAY * SECOND;
            let span = |number: u64| Span {
                trace_id: trace_id(*age, number).to_be_bytes().into(),
                span_id: (number + 1).to_be_bytes().into(),
                name: word(*age),
                kind: 2,
                start_time_unix_nano: start + number + 1,
                end_time_unix_nano: start + 1_000_000,
                attributes: vec![
                    attribute(&word(*age), Attribute::IntValue(1)),
                    attribute("day", Attribute::StringValue(word(*age))),
                ],
                ..Span::default()
            };
            request_of(&word(*age), (0..SPANS_A_DAY).map(span).collect()).encode_to_vec()
        };
        let request: Vec<u8> = ages.iter().flat_map(of_day).collect();
        of_tenant(&self.insert, tenant).post_for_text("/v1/traces", &request)
    }

    /// Gives the tenants 1, 2 and 3 spans of all days up to the 90th.
    fn fill(&self) {
        for tenant in 1..=3 {
            self.order(&format!("tenants {tenant} retention=90d"));
            // An insert node hears of it a moment later. It says which days it takes when it rejects others.
            wait(|| match self.send(tenant, &[91]) {
                (200, told) if told.contains("its own retention of 90d") => Ok(()),
                answer => Err(format!("{answer:?}")),
            });
            assert_eq!(self.send(tenant, &AGES).0, 200);
        }
    }

    /// Those of [`AGES`] that are young enough, also if the test has run over midnight.
    fn ages_within(&self, days: u64) -> BTreeSet<u64> {
        let passed = today() - self.first_today;
        AGES.into_iter().filter(|age| age + passed <= days).collect()
    }

    /// The ages that an answer names.
    fn named(&self, tenant: u32, path: &str) -> Result<BTreeSet<u64>, String> {
        match of_tenant(&self.select, tenant).get(path) {
            (200, body) => Ok(AGES.into_iter().filter(|age| body.contains(&word(*age))).collect()),
            (404, _) => Ok(BTreeSet::new()),
            answer => Err(format!("{path}: {answer:?}")),
        }
    }

    /// The tenant sees so many days by each API, and no others.
    fn sees(&self, tenant: u32, days: u64) {
        let (start, end) = ((self.first_today - 100) * DAY, (self.first_today + 2) * DAY);
        let range = format!("start={start}&end={end}");
        let of_all_days = [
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
        let of_one_day = |age: u64| {
            let (id, service) = (format!("{:032x}", trace_id(age, 0)), word(age));
            [
                format!("/select/jaeger/api/traces/{id}"),
                format!("/select/tempo/api/v2/traces/{id}"),
                format!("/select/zipkin/api/v2/trace/{id}"),
                format!("/select/jaeger/api/services/{service}/operations"),
                format!("/select/jaeger/api/traces?service={service}&start={start}000000&end={end}000000"),
            ]
        };
        wait(|| {
            let expected = self.ages_within(days);
            for path in &of_all_days {
                equal(&format!("{path} of {tenant}"), &self.named(tenant, path)?, &expected)?;
            }
            for age in AGES {
                for path in of_one_day(age) {
                    let is_found = self.named(tenant, &path)?.contains(&age);
                    equal(&format!("{path} of {tenant}"), is_found, expected.contains(&age))?;
                }
            }
            self.counts(tenant, days)
        });
    }

    /// The tenant has all its spans of so many days.
    fn counts(&self, tenant: u32, days: u64) -> Result<(), String> {
        let (_, count) = of_tenant(&self.select, tenant).get("/select/logsql/query?query=*%7Ccount()n");
        let count = serde_json::from_str::<Value>(&count).unwrap_or_default();
        equal("spans", &count["n"], &json!(self.spans_within(days).to_string()))
    }

    fn spans_within(&self, days: u64) -> u64 {
        self.ages_within(days).len() as u64 * SPANS_A_DAY
    }

    fn shorten(&self) {
        self.order("tenants 1 retention=1d");
        self.order("tenants 2 retention=7d");
    }

    fn each_sees_its_days(&self) {
        for (tenant, days) in [(1, 1), (2, 7), (3, 90)] {
            self.sees(tenant, days);
        }
    }

    /// With so many copies of each span, once the bins are empty.
    fn stores_no_more(&self, nodes: &[&Server], copies: u64) {
        wait(|| {
            self.order("settings bin=empty");
            flush(nodes);
            let rows = nodes.iter().filter_map(|node| node.metric("vt_storage_rows"));
            let kept: u64 = [1, 7, 90].map(|days| self.spans_within(days)).iter().sum();
            equal("stored spans", rows.sum::<f64>(), (kept * copies) as f64)
        });
    }

    /// Tenant 3 has its spans refused, then its oldest days dropped, and gets them back. It is told so when it sends spans of this `age`.
    fn goes_by_quotas(&self, age: u64) {
        let of_third = |listing: &Value| listing["tenants"][2].clone();
        let mut bytes = 0;
        wait(|| {
            let listing = self.listed();
            bytes = of_third(&listing)["bytes"].as_u64().unwrap_or_default();
            equal("a doubt", &listing["note"], &Value::Null)?;
            equal("spans", &of_third(&listing)["spans"], &json!(self.spans_within(90)))
        });
        let answered = |status: u16, part: &str| {
            wait(|| match self.send(3, &[age]) {
                (found, text) if found == status && text.contains(part) => Ok(()),
                answer => Err(format!("{answer:?}, not {status} with {part:?}")),
            });
        };
        // At once, unless a node is too slow to tell what it stores.
        let stands = |quota: &str| wait(|| equal("quota", &of_third(&self.listed())["quota"], &json!(quota)));
        self.order(&format!("tenants 3 max_bytes={}", bytes * 3 / 4));
        stands("refusing");
        answered(402, "has reached its quota");
        assert_eq!(self.send(2, &[0]).0, 200);
        wait(|| self.counts(3, 90));

        self.order("tenants 3 at_limit=drop_oldest_day");
        stands("dropping");
        answered(200, "its oldest partitions are deleted");
        wait(|| {
            let seen = self.named(3, "/select/jaeger/api/services")?;
            equal(
                "today and the oldest days",
                [0, 8, 90].map(|age| seen.contains(&age)),
                [true, false, false],
            )
        });
        self.order("tenants 3 max_bytes=none");
        wait(|| self.counts(3, 90));
    }

    /// A tenant grows into its quota while nobody gives orders.
    fn notices_growth(&self, nodes: &[&Server]) {
        let listing = self.order("tenants 4 max_bytes=10");
        assert_eq!(listing["tenants"][3]["quota"], "within", "{listing}");
        assert_eq!(self.send(4, &[0]).0, 200);
        flush(nodes);
        wait(|| equal("status", self.send(4, &[0]).0, 402));
    }
}

fn flush(nodes: &[&Server]) {
    for node in nodes {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
}

#[test]
fn a_single_node_keeps_the_days_of_each_tenant_also_as_a_cluster() {
    let mut server = Options::default().start();
    let store = Store::of(&server, &server, &server);
    store.fill();
    let unsure = vtctl(&["tenants", "1", "retention=1d", "--addr", &store.operated], &[]);
    assert!(
        !unsure.status.success() && unsure.stderr.contains("will be deleted"),
        "{unsure:?}"
    );
    wait(|| store.counts(1, 90));
    store.shorten();
    // From the head, then from blocks that all three share.
    store.sees(1, 1);
    flush(&[&server]);
    server.kill();
    server.start_again();
    let store = Store {
        first_today: store.first_today,
        ..Store::of(&server, &server, &server)
    };
    store.each_sees_its_days();

    let undo = store.listed()["bin"][0]["undo"].as_str().expect("a command").to_owned();
    vtctl_json(&undo.split(' ').skip(1).collect::<Vec<_>>());
    wait(|| store.counts(1, 90));
    store.shorten();
    store.order("settings bin=empty");
    // Whenever a longer retention is taken, it shows nothing of what has left the bin.
    wait(|| {
        let done = vtctl(
            &["tenants", "1", "retention=90d", "--yes", "--addr", &store.operated],
            &[],
        );
        assert!(
            done.status.success() || done.stderr.contains("are being deleted"),
            "{done:?}"
        );
        equal(&done.stderr, done.status.success(), true)
    });
    store.sees(1, 1);
    store.shorten();
    store.stores_no_more(&[&server], 1);
    store.goes_by_quotas(0);
    store.notices_growth(&[&server]);

    assert!(server.stop().success(), "{}", server.log());
    server.start_again_with(Options::of(Program::Storage));
    wait(|| {
        let (_, listing) = server.get("/cluster/tenants");
        let listing = serde_json::from_str::<Value>(&listing).unwrap_or_default();
        equal(
            "its spans",
            &listing["tenants"][2]["spans"],
            &json!(store.spans_within(90)),
        )
    });
}

fn all_of(cluster: &Cluster) -> Vec<&Server> {
    cluster.storage.iter().collect()
}

#[test]
fn a_cluster_keeps_the_days_of_each_tenant_while_nodes_die_join_and_leave() {
    let _turn = under_load::turn();
    let layout = layout();
    let mut cluster = layout.clone().start();
    cluster.wait("the cluster has a day", || {
        !cluster.status("/cluster/settings")["today"].is_null()
    });
    let store = Store::of(&cluster.insert[0], &cluster.select[0], &cluster.storage[0]);
    store.fill();
    flush(&[&cluster.storage[0], &cluster.storage[2]]);
    store.shorten();

    // The bins move with the slots.
    cluster.join(&layout);
    cluster.wait_in_sync();
    cluster.wait_until_moved();
    store.order("tenants 1 retention=90d");
    wait(|| store.counts(1, 90));

    // A node is away while the others delete, and gets hints of days that are gone by then.
    cluster.storage[2].kill();
    cluster.wait("the others have a leader", || {
        cluster.leader().is_some_and(|leader| leader != 2)
    });
    wait(|| equal("status", store.send(1, &[8, 90]).0, 200));
    store.shorten();
    store.order("settings bin=empty");
    cluster.storage[2].start_again();
    let drained = cluster.storage[1].http_addr().to_string();
    cluster.wait_in_sync();
    cluster.order("/cluster/drain", &json!({ "node": drained }));
    cluster.wait("the node has left", || {
        cluster.status("/cluster/members")["members"].as_array().map(Vec::len) == Some(3)
    });
    cluster.storage.remove(1).kill();
    cluster.wait_until_moved();
    cluster.wait_for_equal_digests();
    store.each_sees_its_days();
    store.stores_no_more(&all_of(&cluster), 2);
    // Spans that it has would count twice under the new placement.
    store.goes_by_quotas(91);
    store.notices_growth(&all_of(&cluster));
}
