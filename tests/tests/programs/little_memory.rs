//! Many heavy queries at once in a container with 1 GiB, on a host with many CPUs: they wait for each other or are refused, and
//! nobody is killed. `VT_TEST_CPUS` says how many CPUs the programs count on.

use super::bad_input::{PROTOBUF, span};
use prost::Message;
use std::ops::Range;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};
use tests::cgroup::MemoryGroup;
use tests::load::{attribute, request_of};
use tests::process::{Client, Options, PATIENCE, Program, Server};

const GIB: u64 = 1 << 30;
const QUERIES: usize = 40;
/// Each query holds the texts of all spans, and copies of them. With so many it has room alone, and forty need several GiB.
const FITTING: u64 = 10_000;
/// With so many, 200 MB, not even one has.
const SPANS: u64 = 50_000;
const TEXT: usize = 4_000;
/// So that it does not matter how fast the machine is.
const PATIENT: &str = "--search.maxQueryDuration=5m";

/// A flag that has a program count on many CPUs.
fn threads(flag: &str) -> String {
    let cpus = std::env::var("VT_TEST_CPUS").unwrap_or_else(|_| "16".to_owned());
    format!("--{flag}={cpus}")
}

/// Sends spans whose texts differ at their beginning.
fn load(to: &Client, ids: Range<u64>) {
    const AT_A_TIME: u64 = 1_000;
    for first in ids.step_by(AT_A_TIME as usize) {
        let spans = (first..first + AT_A_TIME).map(|id| {
            let mut span = span(id + 1);
            let text = format!("{id:08}{}", "x".repeat(TEXT));
            let text = opentelemetry_proto::tonic::common::v1::any_value::Value::StringValue(text);
            span.attributes.push(attribute("text", text));
            span
        });
        let body = request_of("heavy", spans.collect()).encode_to_vec();
        let deadline = Instant::now() + PATIENCE;
        loop {
            match to.post("/v1/traces", PROTOBUF, &body) {
                (200, _) => break,
                // As senders do: on a busy machine, blocks are written more slowly than this sends.
                (429 | 503, _) if Instant::now() < deadline => thread::sleep(Duration::from_millis(200)),
                (status, answer) => panic!("{status}: {answer}"),
            }
        }
    }
}

/// Has some queries at once group the spans by their texts, of which there are so many. Gives the number of answers; the others are
/// told why they get none.
fn answered_at_once(client: &Client, queries: usize, texts: u64) -> usize {
    let together = Barrier::new(queries);
    let ask = || {
        together.wait();
        let (status, body) =
            client.get("/select/logsql/query?query=*|stats+by+(%22span_attr:text%22)+count()+n|stats+count()+texts");
        let says_why = ["memory", "time limit"].iter().any(|why| body.contains(why));
        match status {
            200 => assert_eq!(body, format!("{{\"texts\":\"{texts}\"}}\n")),
            _ => assert!(says_why, "{status}: {body}"),
        }
        status
    };
    let statuses: Vec<u16> = thread::scope(|scope| {
        let asking: Vec<_> = (0..queries).map(|_| scope.spawn(ask)).collect();
        asking.into_iter().map(|one| one.join().expect("an answer")).collect()
    });
    println!("statuses with {texts} texts: {statuses:?}");
    statuses.into_iter().filter(|status| *status == 200).count()
}

/// First queries that fit one by one, then such that do not.
fn ask_heavily(insert: &Client, select: &Client) {
    load(insert, 0..FITTING);
    let answered = answered_at_once(select, QUERIES, FITTING);
    assert!(answered > QUERIES / 2, "{answered} of {QUERIES} were answered");
    load(insert, FITTING..SPANS);
    answered_at_once(select, tests::effort(8, QUERIES), SPANS);
}

/// Whoever asks next is answered as if nothing had been.
fn assert_unharmed(client: &Client, groups: &[&MemoryGroup], servers: &[&Server]) {
    for (group, server) in groups.iter().zip(servers) {
        assert_eq!(group.killed(), 0, "{}", server.log());
        assert_eq!(server.get("/health").0, 200);
    }
    let count = client.get("/select/logsql/query?query=*|stats+count()+n");
    assert_eq!(count, (200, format!("{{\"n\":\"{SPANS}\"}}\n")));
}

#[test]
fn a_single_node_answers_most_heavy_queries() {
    let Some(group) = MemoryGroup::new(GIB) else { return };
    let server = Options::default()
        .prefix(group.prefix())
        .flag(threads("storage.queryThreads"))
        .flag(PATIENT)
        .start();
    ask_heavily(&server, &server);
    assert_unharmed(&server, &[&group], &[&server]);
}

#[test]
fn storage_and_select_nodes_answer_most_heavy_queries() {
    let (Some(of_storage), Some(of_select)) = (MemoryGroup::new(GIB), MemoryGroup::new(GIB)) else {
        return;
    };
    let storage = Options::of(Program::Storage)
        .prefix(of_storage.prefix())
        .flag("--replicationFactor=1")
        .flag(threads("storage.queryThreads"))
        .start();
    let known = format!("--storageNode={}", storage.http_addr());
    let insert = Options::of(Program::Insert).flag(&known).start();
    let select = Options::of(Program::Select)
        .prefix(of_select.prefix())
        .flag(&known)
        .flag(threads("search.queryThreads"))
        .flag(PATIENT)
        .start();
    ask_heavily(&insert, &select);
    assert_unharmed(&select, &[&of_storage, &of_select], &[&storage, &select]);
}
